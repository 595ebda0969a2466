//! The lists of a proxy's jobs in each state, their progress, and the stack traces of their failures.

use std::time::Duration;

use serde_json::{Value, json};

use crate::http::client::Http;
use crate::support::{Cluster, both, cluster, secured_cluster};

const PROXY: &str = "/v1/channels/q/proxies/workers";

async fn run(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&Vec::from_iter(line.split(' '))).await.pop().unwrap_or_default()
}

async fn text(cluster: &Cluster, line: &str) -> String {
    both(&cluster.run(&Vec::from_iter(line.split(' '))).await)
}

async fn queue(nodes: usize) -> (Cluster, Http) {
    let cluster = cluster(nodes, &[]).await;
    run(&cluster, "channel create q").await;
    run(&cluster, "proxy create q workers").await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    (cluster, http)
}

/// Takes the next job, and returns its token.
async fn pull(http: &Http) -> Value {
    let request = json!({"max": 1, "wait_ms": 30_000, "lease_ms": 600_000, "consumer": "ada"});
    http.json("POST", &format!("{PROXY}/pull"), request).await.json(200)["deliveries"][0]["token"]
        .take()
}

async fn settle(http: &Http, request: Value) {
    let answer = http.json("POST", &format!("{PROXY}/settle"), request).await.json(200);
    assert_eq!(answer["results"][0]["ok"], true, "{answer}");
}

async fn seqs(cluster: &Cluster, flags: &str) -> Value {
    let page = run(cluster, &format!("jobs ls q workers {flags}")).await;
    page["jobs"].as_array().unwrap().iter().map(|job| job["seq"].clone()).collect()
}

async fn report_progress(http: &Http, id: &str, seq: u64, data: Value) {
    let event = json!({
        "specversion": "1.0", "source": "/test", "id": fastrand::u64(..).to_string(),
        "type": "aqueduct.progress", "subject": format!("{id}.progress"),
        "aqueductjob": format!("q/{seq}"), "datacontenttype": "application/json", "data": data,
    });
    let answer = http.json("POST", "/v1/channels/q.results/events/batch", json!([event])).await;
    assert!(answer.status < 300, "{answer:?}");
}

#[tokio::test]
async fn each_job_is_in_the_list_of_its_state() {
    let (cluster, http) = queue(1).await;
    run(&cluster, "pub q x --count 8").await;
    run(&cluster, "pub q x --start-time +1h").await;
    run(&cluster, "pub q x --count 2").await;
    settle(&http, json!({"ack": [pull(&http).await]})).await;
    settle(&http, json!({"give_up": [pull(&http).await]})).await;
    settle(&http, json!({"ack": [pull(&http).await]})).await;
    settle(&http, json!({"nack": [pull(&http).await], "delay_ms": 600_000})).await;
    pull(&http).await;
    settle(&http, json!({"ack": [pull(&http).await]})).await;
    run(&cluster, "jobs cancel q workers 7").await;
    for (flags, expected) in [
        ("--max 100", json!([4, 5, 9])),
        ("--state waiting", json!([8, 10, 11])),
        ("--state waiting --from 9 --max 1", json!([10])),
        ("--state finished", json!([6, 3, 1])),
        ("--state finished --from 5 --max 1", json!([3])),
        ("--state finished --from 1", json!([1])),
    ] {
        assert_eq!(seqs(&cluster, flags).await, expected, "{flags}");
    }
    let listed = text(&cluster, "jobs ls q workers").await;
    assert!(listed.contains("1 running, 1 retrying, 1 delayed, 3 waiting, 3 finished"), "{listed}");
    let overview = http.get("/v1/overview?search=q").await.json(200);
    let channel = &overview["channels"][0];
    assert_eq!(
        (&channel["condition"], &channel["workers"]),
        (&json!("ok"), &json!(1)),
        "{channel}"
    );

    run(&cluster, "pub q x --count 20000 --quiet").await;
    run(&cluster, "proxy purge q workers").await;
    let page = http.get(&format!("{PROXY}/jobs?state=finished")).await.json(200);
    assert_eq!(page["jobs"][0]["seq"], 6, "one page passes over a purge");
}

#[tokio::test]
async fn a_stack_trace_and_a_reason_are_cut_with_a_mark_and_outlast_their_leader() {
    let (mut cluster, http) = queue(3).await;
    run(&cluster, "pub q x --count 3").await;
    let long = "é".repeat(3000);
    let retried = json!({"nack": [pull(&http).await], "delay_ms": 600_000, "reason": "no", "stack_trace": "at one\n\u{1b}[2Jat two"});
    settle(&http, retried).await;
    settle(&http, json!({"give_up": [pull(&http).await], "reason": long, "stack_trace": long}))
        .await;
    cluster.replace_leader().await;
    let shown = text(&cluster, "explain q 1").await;
    assert!(shown.contains("\n    at one\n") && !shown.contains('\u{1b}'), "{shown}");
    let trace = run(&cluster, "explain q 2").await["proxies"][0]["stack_trace"].take();
    assert_eq!(trace, "é".repeat(2046) + "…");
    let reason = run(&cluster, "dead ls q").await["letters"][0]["reason"].take();
    assert_eq!(reason, format!("terminated by consumer: {}…", "é".repeat(114)));
    assert_eq!(run(&cluster, "explain q 3").await["proxies"][0].get("stack_trace"), None);
    cluster.audit().await;
}

#[tokio::test]
async fn progress_is_shown_as_a_bar_and_ends_with_its_attempt() {
    let (cluster, http) = queue(1).await;
    run(&cluster, "channel create q.results --qos keep_last=true").await;
    run(&cluster, "pub q x --id export").await;
    pull(&http).await;
    report_progress(&http, "export", 1, json!("2 of 5")).await;
    let listed = text(&cluster, "jobs ls q workers").await;
    assert!(listed.contains("[####      ] 2 of 5"), "{listed}");

    let progress = async || {
        let mut status = http.get(&format!("{PROXY}/jobs/status?id=export")).await.json(200);
        status["progress"].take()
    };
    assert_eq!(progress().await["event"]["data"], "2 of 5");
    run(&cluster, "jobs retry q workers 1").await;
    assert_eq!(progress().await, Value::Null, "while the job waits for its next attempt");
    pull(&http).await;
    assert_eq!(progress().await, Value::Null, "in the next attempt");
    for line in ["jobs ls q workers", "jobs show q workers --id export"] {
        let shown = text(&cluster, line).await;
        assert!(shown.contains("running") && !shown.contains("2 of 5"), "{shown}");
    }
    report_progress(&http, "export", 1, json!("1 of 5")).await;
    assert_eq!(progress().await["event"]["data"], "1 of 5");
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn only_a_job_without_progress_is_called_stuck() {
    let (cluster, http) = queue(1).await;
    run(&cluster, "channel create q.results --qos keep_last=true").await;
    run(&cluster, "pub q x --id busy").await;
    run(&cluster, "pub q x --id silent").await;
    pull(&http).await;
    report_progress(&http, "busy", 1, json!(1)).await;
    let silent = pull(&http).await;
    let condition =
        async || run(&cluster, "jobs ls q workers").await["activity"]["condition"].take();
    let stuck = async {
        while condition().await != "stuck" {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), stuck).await.unwrap();
    let listed = text(&cluster, "jobs ls q workers").await;
    let marked = Vec::from_iter(listed.lines().filter(|line| line.contains("(stuck)")));
    assert!(matches!(marked[..], [line] if line.contains("silent")), "{listed}");
    settle(&http, json!({"ack": [silent]})).await;
    assert_eq!(condition().await, "ok");
}

#[tokio::test]
async fn the_right_to_publish_cancels_a_job_only_by_an_id_of_its_own() {
    let cluster = secured_cluster(1, "").await;
    let token = cluster.add_user("shop", &["--publish", "default"]).await;
    run(&cluster, "proxy create default w").await;
    run(&cluster, "pub default x --count 1 --quiet").await;
    run(&cluster, "pub default x --id 2").await;
    for (job, code) in [("1..2", 3), ("--id=1", 3), ("--id=2", 0)] {
        let output = cluster.run_as(&token, &["jobs", "cancel", "default", "w", job]).await;
        assert_eq!(output.status.code(), Some(code), "{job}: {output:?}");
    }
    assert_eq!(run(&cluster, "proxy show default w").await["pending"], 1);
}
