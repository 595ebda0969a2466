//! One suite of faults for the queues of all four languages.
//!
//! Each language has a small program in `job_faults`, which runs a list of steps with one client and prints a line
//! of JSON for each. `program.rs` describes them. In each test, all languages meet the same fault side by side.

mod languages;
mod program;

use std::time::Duration;

use futures::future::join_all;
use rustix::process::Signal;
use serde_json::{Value, json};

use self::languages::{LANGUAGES, Program, Programs};
use crate::http::client::Http;
use crate::support::{Cluster, cluster, secured_cluster};

/// Longer than any client repeats a single request.
const OUTAGE: Duration = Duration::from_secs(33);

fn enqueue(queue: &str, id: &str, kind: &str) -> Value {
    json!({"do": "enqueue", "queue": queue, "id": id, "kind": kind})
}

fn work(queue: &str, until_empty: bool) -> Value {
    json!({"do": "work", "queue": queue, "concurrency": 8, "until_empty": until_empty})
}

/// The step `result`, `status` or `cancel`.
fn ask(what: &str, queue: &str, id: &str) -> Value {
    json!({"do": what, "queue": queue, "id": id})
}

fn with(mut step: Value, field: &str, value: impl Into<Value>) -> Value {
    step[field] = value.into();
    step
}

async fn run(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&Vec::from_iter(line.split(' '))).await.pop().unwrap_or_default()
}

/// The ids of a follower and of the leader.
async fn follower_and_leader(cluster: &Cluster) -> [u64; 2] {
    let leader = cluster.leader().await;
    let mut ids = cluster.local.nodes.iter().map(|node| node.ready.node_id);
    [ids.find(|id| *id != leader).unwrap(), leader]
}

#[tokio::test]
async fn a_finished_job_with_a_result_runs_once_through_a_long_outage() {
    let Some(programs) = Programs::build() else { return };
    let mut cluster = cluster(1, &[]).await;
    let hold = cluster.path("hold");
    std::fs::write(&hold, "").unwrap();
    let mut workers = LANGUAGES.map(|queue| {
        let work = with(work(queue, true), "hold", hold.to_str());
        let steps = [enqueue(queue, "a", "number"), work, ask("result", queue, "a")];
        programs.start(queue, &cluster, &[1], ("", 5), &steps)
    });
    for worker in &mut workers {
        worker.expect("enqueued").await;
        worker.expect("ran").await;
    }
    cluster.kill_leader().await;
    std::fs::remove_file(&hold).unwrap();
    tokio::time::sleep(OUTAGE).await;
    cluster.restart(1).await;
    for worker in &mut workers {
        worker.expect("worked").await;
        assert_eq!(worker.expect("value").await, "json:42");
    }
}

#[tokio::test]
async fn a_caller_with_short_deadlines_leaves_a_node_that_hangs() {
    let Some(programs) = Programs::build() else { return };
    let mut cluster = cluster(3, &[]).await;
    let nodes = follower_and_leader(&cluster).await;
    let mut callers = LANGUAGES.map(|queue| {
        let mut steps = vec![enqueue(queue, "a", "number"), work(queue, true)];
        steps.extend([ask("result", queue, "a"), json!({"do": "await", "line": true})]);
        steps.extend(vec![with(ask("result", queue, "a"), "deadline", 1.5); 6]);
        programs.start(queue, &cluster, &nodes, ("", 60), &steps)
    });
    for caller in &mut callers {
        for field in ["enqueued", "ran", "worked", "value"] {
            caller.expect(field).await;
        }
    }
    cluster.local.node(nodes[0]).unwrap().signal(Signal::STOP).unwrap();
    for caller in &mut callers {
        caller.go_on().await;
    }
    for (language, lines) in LANGUAGES.iter().zip(join_all(callers.map(Program::rest)).await) {
        assert!(lines.iter().any(|line| line["value"] == "json:42"), "{language}: {lines:?}");
    }
}

#[tokio::test]
async fn a_stop_during_a_hang_costs_no_job_an_attempt() {
    let Some(programs) = Programs::build() else { return };
    let mut cluster = cluster(3, &[]).await;
    let nodes = follower_and_leader(&cluster).await;
    for queue in LANGUAGES {
        run(&cluster, &format!("channel create {queue}")).await;
        run(
            &cluster,
            &format!("proxy create {queue} workers --qos max_deliveries=1 --qos ack_wait=15s"),
        )
        .await;
    }
    let mut workers = LANGUAGES.map(|queue| {
        let steps = [enqueue(queue, "first", "number"), work(queue, false)];
        programs.start(queue, &cluster, &nodes, ("", 60), &steps)
    });
    for (queue, worker) in LANGUAGES.iter().zip(&mut workers) {
        worker.expect("enqueued").await;
        worker.expect("ran").await;
        let first = run(&cluster, &format!("jobs show {queue} workers --id first --wait 60")).await;
        assert_eq!(first["phase"], "succeeded", "{queue}");
    }
    let leader = Http::new(&cluster.local.node(nodes[1]).unwrap().ready.http_addr);
    cluster.local.node(nodes[0]).unwrap().signal(Signal::STOP).unwrap();
    // The leader gives these jobs to the pulls that wait, whose answers then never arrive.
    let event = |id: u8| json!({"specversion": "1.0", "source": "/test", "type": "job", "id": id.to_string(), "data": id});
    for (queue, worker) in LANGUAGES.iter().zip(&workers) {
        let path = format!("/v1/channels/{queue}/events/batch");
        let answer = leader.json("POST", &path, json!([1, 2, 3, 4].map(event))).await;
        assert!(answer.status < 300, "{answer:?}");
        worker.terminate();
    }
    let before = join_all(workers.map(Program::rest)).await;
    let successors = LANGUAGES.map(|queue| {
        programs.start(queue, &cluster, &nodes[1..], ("", 60), &[work(queue, true)]).rest()
    });
    for (language, lines) in
        LANGUAGES.iter().zip(before.into_iter().zip(join_all(successors).await))
    {
        assert_eq!(lines.0.last(), Some(&json!({"worked": true})), "{language}");
        let mut ran =
            Vec::from_iter(lines.0.iter().chain(&lines.1).filter_map(|line| line["ran"].as_str()));
        ran.sort_unstable();
        assert_eq!(ran, ["1", "2", "3", "4"], "{language}: {lines:?}");
    }
}

#[tokio::test]
async fn a_worker_names_the_right_that_its_results_need() {
    let Some(programs) = Programs::build() else { return };
    let cluster = secured_cluster(1, "").await;
    join_all(LANGUAGES.map(async |queue| {
        let results = format!("{queue}.results");
        let start = |token: &str, steps: &[Value]| {
            programs.start(queue, &cluster, &[1], (token, 60), steps)
        };
        start(crate::support::CLIENT_TOKEN, &[enqueue(queue, "a", "number")])
            .expect("enqueued")
            .await;
        let token = cluster.add_user(queue, &["--consume", queue]).await;
        for more in ["", &format!(" --consume {results}")] {
            run(&cluster, &format!("user set {queue} --consume {queue}{more}")).await;
            let error = start(&token, &[work(queue, true)]).expect("error").await.to_string();
            assert!(error.contains(&format!("--publish {results}")), "{queue}: {error}");
        }
        run(&cluster, &format!("user set {queue} --consume {queue} --publish {results}")).await;
        start(&token, &[work(queue, true)]).rest().await;
        let job = run(&cluster, &format!("jobs show {queue} workers --id a")).await;
        assert_eq!(job["result"]["event"]["data"], 42, "{queue}: {job}");
    }))
    .await;
}

/// A value as the programs print it, without the differences between their ways to write JSON.
fn value_in(printed: &Value) -> Value {
    let text = printed.as_str().unwrap_or_default();
    let json = text.strip_prefix("json:").and_then(|json| serde_json::from_str::<Value>(json).ok());
    json.map_or_else(|| printed.clone(), |json| json!({"json": json}))
}

#[tokio::test]
async fn each_kind_of_value_passes_from_each_language_to_each_other() {
    let Some(programs) = Programs::build() else { return };
    let cluster = cluster(1, &[]).await;
    let start =
        |language, steps: &[Value]| programs.start(language, &cluster, &[1], ("", 60), steps);
    let mut kinds =
        Vec::from_iter(program::json_values().map(|(kind, value)| (kind, json!({"json": value}))));
    kinds.push(("bytes", json!("bytes:00ff0a")));
    // Each language sends a job of each kind to the queue of each, whose worker returns the job's data.
    let jobs = |sender: &str| {
        let of_queue = |queue| {
            Vec::from_iter(
                kinds.iter().map(|(kind, value)| (queue, format!("{sender}-{kind}"), *kind, value)),
            )
        };
        LANGUAGES.map(of_queue).concat()
    };
    let senders = LANGUAGES.map(|sender| {
        let steps = jobs(sender).into_iter().map(|(queue, id, kind, _)| enqueue(queue, &id, kind));
        start(sender, &Vec::from_iter(steps)).rest()
    });
    let sent = join_all(senders).await.concat();
    assert!(sent.iter().all(|line| line["enqueued"].is_string()), "{sent:?}");
    let ran = join_all(LANGUAGES.map(|queue| start(queue, &[work(queue, true)]).rest())).await;
    let readers = LANGUAGES.map(|sender| {
        let steps = jobs(sender).into_iter().map(|(queue, id, ..)| ask("result", queue, &id));
        start(sender, &Vec::from_iter(steps)).rest()
    });
    let mut wrong = Vec::new();
    for (sender, results) in LANGUAGES.into_iter().zip(join_all(readers).await) {
        assert_eq!(results.len(), jobs(sender).len(), "{sender}");
        for ((queue, id, _, expected), result) in jobs(sender).into_iter().zip(results) {
            let worker = LANGUAGES.iter().position(|language| *language == queue).unwrap();
            let given =
                ran[worker].iter().find(|line| line["ran"] == id).cloned().unwrap_or_default();
            if [&given, &result].iter().any(|line| value_in(&line["value"]) != *expected) {
                wrong.push(format!(
                    "{id} to {queue}: the handler got {given}, and the sender {result}"
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn all_languages_show_the_same_states() {
    let Some(programs) = Programs::build() else { return };
    let cluster = cluster(1, &[]).await;
    join_all(LANGUAGES.map(async |queue| {
        let script = [
            (enqueue(queue, "a", "number"), json!({"enqueued": "a"})),
            (enqueue(queue, "b", "number"), json!({"enqueued": "b"})),
            (ask("status", queue, "a"), json!({"phase": "waiting"})),
            (ask("cancel", queue, "a"), json!({"was": "waiting"})),
            (ask("cancel", queue, "a"), json!({"was": "ended"})),
            (ask("status", queue, "a"), json!({"phase": "cancelled"})),
            (ask("status", queue, "c"), json!({"phase": "unknown"})),
            (ask("cancel", queue, "c"), json!({"was": "ended"})),
            (work(queue, true), json!({"worked": true})),
            (ask("status", queue, "b"), json!({"phase": "succeeded"})),
        ];
        let (mut steps, expected): (Vec<Value>, Vec<Value>) = script.into_iter().unzip();
        steps.push(ask("result", queue, "a"));
        let mut lines = programs.start(queue, &cluster, &[1], ("", 60), &steps).rest().await;
        lines.retain(|line| line["ran"] != "b");
        let error = lines.pop().unwrap_or_default()["error"].to_string();
        assert_eq!(lines, expected, "{queue}");
        assert!(error.contains("cancelled"), "{queue}: {error}");
    }))
    .await;
}
