//! The one answer for the state of a job, and the Rust queue that shows it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::{
    Client, Handlers, Job, JobError, JobPhase, JobRef, JobStage, Options, Queue, QueueError,
    QueueOptions, SubscribeOptions,
};
use aqueduct::types::{Code, Event, Name};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, cluster, secured_cluster};

async fn run(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&Vec::from_iter(line.split(' '))).await.pop().unwrap_or_default()
}

fn with_results() -> QueueOptions {
    QueueOptions::default().keep_results(Duration::from_secs(3600))
}

async fn queue(cluster: &Cluster, token: &str, options: QueueOptions) -> Queue {
    let client = Client::connect(Options::new(cluster.local.servers()).token(token)).await.unwrap();
    client.queue(Name::new("q").unwrap(), options)
}

fn job(id: &str, data: impl serde::Serialize) -> Event {
    Event::of_json(&data).unwrap().with_id(id)
}

async fn phase(queue: &Queue, job: impl Into<JobRef>) -> JobPhase {
    queue.status(job).await.unwrap().phase
}

/// Runs the pending jobs. Their data is their result, unless it is a word for something else.
async fn work(queue: &Queue) {
    let handle = async |job: Job| match job.data::<String>()?.as_str() {
        "bad" => Err(JobError::give_up("no such customer")),
        "large" => Ok("x".repeat(2 << 20)),
        other => Ok(other.to_string()),
    };
    let worked = queue.worker().until_empty().run_handlers(Handlers::new().otherwise(handle));
    tokio::time::timeout(SOON, worked).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_worker_creates_its_removed_channel_of_results_again_or_else_ends() {
    let cluster = secured_cluster(1, "").await;
    let own = queue(&cluster, CLIENT_TOKEN, with_results()).await;
    let token = cluster.add_user("worker", &["--consume", "q", "--publish", "q.results"]).await;
    let limited = queue(&cluster, &token, with_results()).await;
    let work_through_a_removal = async |queue: &Queue| {
        let (started, mut starts) = mpsc::unbounded_channel();
        let handle = move |job: Job| {
            let (end, may_end) = tokio::sync::oneshot::channel::<()>();
            started.send(end).unwrap();
            async move {
                may_end.await?;
                Ok::<_, JobError>(job.delivery.delivery)
            }
        };
        let worked = queue.worker().until_empty().run_handlers(Handlers::new().otherwise(handle));
        let remove = async {
            let end = starts.recv().await.unwrap();
            cluster.lines(&["channel", "rm", "q.results", "--yes"]).await;
            end.send(()).unwrap();
        };
        tokio::time::timeout(SOON, futures::future::join(worked, remove)).await.unwrap().0
    };

    own.enqueue(&job("a", 1)).await.unwrap();
    work_through_a_removal(&own).await.unwrap();
    assert_eq!(own.result::<u32>("a", SOON).await.unwrap(), 1);

    own.enqueue(&job("b", 2)).await.unwrap();
    assert_eq!(work_through_a_removal(&limited).await.unwrap_err().code, Code::UnknownChannel);
    assert_eq!(own.backlog().await.unwrap().ready, 1);
}

#[tokio::test]
async fn a_job_that_publishes_under_the_id_of_another_event_is_given_up() {
    let cluster = cluster(1, &[]).await;
    let queue = queue(&cluster, "", with_results()).await;
    queue.enqueue(&job("a", "first")).await.unwrap();
    let handle = async |running: Job| {
        running.publish(Name::new("q").unwrap(), &job("a", "other"))?;
        Ok::<_, JobError>(())
    };
    let worked = queue.worker().until_empty().run(handle);
    tokio::time::timeout(SOON, worked).await.unwrap().unwrap();
    let status = queue.status("a").await.unwrap();
    assert_eq!((status.phase, status.attempts), (JobPhase::Failed, Some(1)));
    assert!(status.reason.unwrap().contains("event 1, which was accepted"));
}

#[tokio::test]
async fn a_queue_that_keeps_an_order_has_no_limit_of_attempts() {
    let cluster = cluster(1, &[]).await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    for (is_new, update) in [(true, false), (false, false), (false, true)] {
        if !is_new {
            run(&cluster, "channel rm q --yes").await;
            queue(&cluster, "", QueueOptions::default()).await.ensure().await.unwrap();
        }
        let ordered = QueueOptions::default().qos("order_by_key", true).update(update);
        queue(&cluster, "", ordered).await.ensure().await.unwrap();
        let proxy = http.get("/v1/channels/q/proxies/workers").await.json(200);
        let mut properties = proxy["properties"].as_array().unwrap().iter();
        let attempts = properties.find(|of| of["property"] == "max_deliveries").unwrap();
        assert_eq!(attempts["effective"], 0, "{is_new} {update}");
    }
}

/// A queue with results, whose channel keeps no event that has been settled.
async fn queue_without_history(cluster: &Cluster) -> Queue {
    let queue = queue(cluster, "", with_results().channel_qos("history_events", 0)).await;
    queue.ensure().await.unwrap();
    queue
}

const WORKERS: &str = "/v1/channels/q/proxies/workers";

/// Leases the next job, and returns the token of its delivery.
async fn pull(http: &Http) -> Value {
    let pulled = http.json("POST", &format!("{WORKERS}/pull"), json!({"wait_ms": 30_000})).await;
    pulled.json(200)["deliveries"][0]["token"].clone()
}

/// Fails a delivery, so that its job waits ten minutes for the next try.
async fn fail(http: &Http, token: Value, reason: &str) {
    let nack = json!({"nack": [token], "delay_ms": 600_000, "reason": reason});
    http.json("POST", &format!("{WORKERS}/settle"), nack).await.json(200);
}

#[tokio::test]
async fn a_job_has_each_phase_in_turn() {
    let cluster = cluster(1, &[]).await;
    let queue = queue_without_history(&cluster).await;
    run(&cluster, "pub q x --id later --start-time +1h").await;
    assert_eq!(phase(&queue, "later").await, JobPhase::Delayed);
    assert_eq!(queue.cancel("later").await.unwrap(), JobStage::Waiting);
    queue.enqueue(&job("a", "one")).await.unwrap();
    assert_eq!(phase(&queue, "a").await, JobPhase::Waiting);

    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let token = pull(&http).await;
    let running = http.get(&format!("{WORKERS}/jobs/status?id=a")).await.json(200);
    assert_eq!((&running["phase"], &running["attempts"]), (&json!("running"), &json!(1)));
    fail(&http, token, "no").await;
    let waited = queue.result::<String>("a", Duration::from_millis(50)).await;
    assert!(
        matches!(waited, Err(QueueError::Timeout { phase: JobPhase::Retrying, .. })),
        "{waited:?}"
    );
    run(&cluster, "jobs retry q workers --all").await;
    work(&queue).await;
    assert_eq!(phase(&queue, "a").await, JobPhase::Succeeded);
}

#[tokio::test]
async fn jobs_show_names_the_next_try_and_escapes_the_reason() {
    let cluster = cluster(1, &[]).await;
    queue_without_history(&cluster).await.enqueue(&job("a", "one")).await.unwrap();
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    fail(&http, pull(&http).await, "no\u{1b}[2J").await;
    let shown = both(&cluster.run(&["jobs", "show", "q", "workers", "--id", "a"]).await);
    assert!(
        shown.contains("retrying") && shown.contains("next try") && !shown.contains('\u{1b}'),
        "{shown}"
    );
    assert_eq!(run(&cluster, "jobs show q workers 1").await["id"], "a");
}

#[tokio::test]
async fn jobs_show_exits_with_3_if_the_job_outlasts_the_wait() {
    let cluster = cluster(1, &[]).await;
    queue_without_history(&cluster).await.enqueue(&job("a", "one")).await.unwrap();
    let late = cluster.run(&["jobs", "show", "q", "workers", "--id", "a", "--wait", "10ms"]).await;
    assert_eq!(late.status.code(), Some(3), "{}", both(&late));
}

#[tokio::test]
async fn the_end_of_a_job_is_known_without_a_history_after_a_failover() {
    let mut cluster = cluster(3, &[]).await;
    let queue = queue_without_history(&cluster).await;
    run(&cluster, "pub q x --id later --start-time +1h").await;
    queue.cancel("later").await.unwrap();
    let first = queue.enqueue(&job("a", "one")).await.unwrap();
    for (id, data) in [("b", "bad"), ("c", "large")] {
        queue.enqueue(&job(id, data)).await.unwrap();
    }
    work(&queue).await;
    cluster.replace_leader().await;
    assert_eq!(queue.result::<String>(first, SOON).await.unwrap(), "one");
    assert_eq!(queue.result::<String>("a", SOON).await.unwrap(), "one");
    for (id, why) in
        [("later", "was cancelled"), ("b", "no such customer"), ("c", "could not be stored")]
    {
        let error = queue.result::<String>(id, SOON).await.unwrap_err().to_string();
        assert!(error.contains(why), "{id}: {error}");
    }
    run(&cluster, "dead drop q --all --yes").await;
    let stored = queue.status("b").await.unwrap().reason;
    assert_eq!(stored.as_deref(), Some("terminated by consumer: no such customer"));
    let unknown = queue.result::<String>("d", Duration::from_millis(50)).await;
    assert!(matches!(unknown, Err(QueueError::UnknownJob { .. })), "{unknown:?}");
    cluster.audit().await;
}

#[tokio::test]
async fn a_sequence_only_chooses_among_the_jobs_with_an_id() {
    let cluster = cluster(1, &[]).await;
    let queue =
        queue(&cluster, "", with_results().channel_qos("on_same_subject", "keep_first")).await;
    let morning = queue.enqueue(&job("export", "morning")).await.unwrap();
    work(&queue).await;
    let evening = queue
        .enqueue(&job("export", "evening").with_source("/other").with_subject("ada"))
        .await
        .unwrap();
    assert_eq!(phase(&queue, "export").await, JobPhase::Waiting);
    assert_eq!(queue.result::<String>(&morning, SOON).await.unwrap(), "morning");
    assert_eq!(queue.cancel(&morning).await.unwrap(), JobStage::Ended);

    // A restore can give a job's sequence to another.
    let mut stranger = JobRef::from("reminder");
    stranger.seq = evening.seq;
    assert_eq!(phase(&queue, &stranger).await, JobPhase::Unknown);
    assert_eq!(queue.cancel(&stranger).await.unwrap(), JobStage::Ended);

    let repeat = queue.enqueue(&job("again", "night").with_subject("ada")).await.unwrap();
    assert!(repeat.duplicate);
    assert_eq!(queue.status(&repeat).await.unwrap().id, "export");
    assert_eq!(queue.cancel(&repeat).await.unwrap(), JobStage::Waiting);
    assert_eq!(phase(&queue, "export").await, JobPhase::Cancelled);
}

#[tokio::test]
async fn a_replay_is_followed_and_a_replay_for_another_proxy_is_not() {
    let cluster = cluster(1, &[]).await;
    let queue = queue(&cluster, "", with_results()).await;
    queue.ensure().await.unwrap();
    run(&cluster, "proxy create q other").await;
    let first = queue.enqueue(&job("a", "one")).await.unwrap();
    for proxy in ["workers", "other"] {
        run(&cluster, &format!("jobs give-up q {proxy} 1")).await;
    }
    run(&cluster, "dead replay q 2").await;
    assert_eq!([phase(&queue, &first).await, phase(&queue, "a").await], [JobPhase::Failed; 2]);
    run(&cluster, "dead replay q 1").await;
    let replay = queue.status(&first).await.unwrap();
    assert_eq!((replay.phase, replay.seq), (JobPhase::Waiting, Some(3)));
    work(&queue).await;
    assert_eq!(queue.result::<String>(first, SOON).await.unwrap(), "one");
}

#[tokio::test]
async fn a_publisher_sees_the_phase_but_no_reason_and_no_result() {
    let cluster = secured_cluster(1, "").await;
    let owned = queue(&cluster, CLIENT_TOKEN, with_results()).await;
    owned.enqueue_batch(&[job("a", "secret"), job("b", "bad")]).await.unwrap();
    work(&owned).await;
    let token = cluster.add_user("web", &["--publish", "q"]).await;
    let published = queue(&cluster, &token, with_results()).await;
    let done = published.status("a").await.unwrap();
    assert_eq!((done.phase, done.result), (JobPhase::Succeeded, None));
    let failed = published.status("b").await.unwrap();
    assert_eq!(failed.reason.as_deref(), Some("the job has become a dead letter"));
    let refused = published.result::<String>("a", SOON).await.unwrap_err().to_string();
    assert!(refused.contains("q.results"), "{refused}");
}

#[tokio::test]
async fn an_id_is_found_in_a_backlog_that_changes_between_questions() {
    let cluster = cluster(1, &[]).await;
    let queue = queue(&cluster, "", QueueOptions::default().channel_qos("history_events", 0)).await;
    for round in 0..3 {
        let jobs =
            Vec::from_iter((0..5000).map(|number| job(&format!("{round}-{number}"), number)));
        queue.enqueue_batch(&jobs).await.unwrap();
        for number in [0, 4999] {
            let found = queue.status(format!("{round}-{number}")).await.unwrap();
            assert_eq!(
                (found.phase, found.seq),
                (JobPhase::Waiting, Some(5000 * round + number + 1))
            );
        }
        run(&cluster, "proxy purge q workers").await;
        assert_eq!(phase(&queue, format!("{round}-7")).await, JobPhase::Unknown);
    }
}

#[tokio::test]
async fn a_rust_job_reports_progress_carries_its_trace_and_is_interrupted_by_its_cancellation() {
    const TRACE: &str = "00-5b8aa5a2d2c872e8321cf37308d69df2-051581bf3cb55c13-01";
    let cluster = cluster(1, &[]).await;
    let parents = Arc::new(Mutex::new(Vec::new()));
    let seen = parents.clone();
    let options = with_results().trace(
        |carrier: &mut HashMap<_, _>| drop(carrier.insert("traceparent".into(), TRACE.into())),
        move |_, carrier| seen.lock().push(carrier["traceparent"].clone()),
    );
    let queue = queue(&cluster, "", options).await;
    let newer = queue.enqueue(&job("newer", ()).with_type("unknown")).await.unwrap();
    let export = queue.enqueue(&Event::of_body("").with_type("export")).await.unwrap();
    let (told, mut interruptions) = mpsc::unbounded_channel();
    let handlers = Handlers::new().on("export", move |job: Job| {
        let told = told.clone();
        async move {
            (1..=3).for_each(|done| job.progress(&done));
            Ok(told.send(job.cancelled().await)?)
        }
    });
    let worker = tokio::spawn(queue.worker().until_empty().run_handlers(handlers));
    let reported = async { while queue.progress(&export).await.unwrap() != Some(3) {} };
    tokio::time::timeout(SOON, reported).await.unwrap();
    let snoozed = queue.status(&newer).await.unwrap();
    assert_eq!((snoozed.phase, snoozed.attempts), (JobPhase::Retrying, Some(0)));
    queue.cancel(newer).await.unwrap();
    assert_eq!(queue.cancel(export).await.unwrap(), JobStage::Running);
    assert_eq!(interruptions.recv().await, Some(aqueduct::client::Interruption::Cancelled));
    tokio::time::timeout(SOON, worker).await.unwrap().unwrap().unwrap();
    assert_eq!(parents.lock()[..2], [TRACE; 2]);
    // The other languages read both as attributes.
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    assert_eq!(http.get("/v1/channels/q/events/1").await.json(200)["event"]["traceparent"], TRACE);
    let stored = http.get("/v1/channels/q.results/subjects").await.json(200);
    assert_eq!(stored["events"][0]["event"]["aqueductjob"], "q/2");
}

#[tokio::test]
async fn a_rust_queue_changes_its_settings_only_on_request() {
    let cluster = cluster(1, &[]).await;
    let attempts = async || {
        let shown = run(&cluster, "qos get q --proxy workers").await;
        let properties = shown["properties"].as_array().unwrap();
        properties.iter().find(|of| of["property"] == "max_deliveries").unwrap()["effective"]
            .clone()
    };
    let first = queue(&cluster, "", QueueOptions::default()).await;
    first.enqueue(&job("a", 1)).await.unwrap();
    run(&cluster, "channel rm q --yes").await;
    first.ensure().await.unwrap();
    assert_eq!(first.enqueue(&job("a", 1)).await.unwrap().seq, Some(1));
    assert_eq!(first.backlog().await.unwrap().ready, 1);
    // Nobody has chosen the first value, 25.
    for (given, update, expected) in [(5, false, 5), (3, false, 5), (3, true, 3)] {
        let options = QueueOptions::default().qos("max_deliveries", given).update(update);
        queue(&cluster, "", options).await.ensure().await.unwrap();
        assert_eq!(attempts().await, expected);
    }
    let other = queue(&cluster, "", QueueOptions::default().qos("max_deliveries", 4)).await;
    let refusal = other.worker().until_empty().run(|_| async { Ok(()) }).await.unwrap_err();
    assert_eq!(refusal.code, Code::ProxyExists);

    first.enqueue(&job("b", 1)).await.unwrap();
    let limited = QueueOptions::default().qos("max_events_per_consumer", 1).update(true);
    let unconsenting = queue(&cluster, "", limited.clone()).await;
    unconsenting.enqueue(&job("c", 1)).await.unwrap();
    let refusal = unconsenting.worker().until_empty().run(|_| async { Ok(()) }).await.unwrap_err();
    assert!(refusal.to_string().contains("consent"), "{refusal}");
    assert_eq!(first.backlog().await.unwrap().ready, 3);
    queue(&cluster, "", limited.accept_losses(true)).await.ensure().await.unwrap();
}

#[tokio::test]
async fn a_rust_worker_finds_a_late_channel_of_results_and_waits_for_room_there() {
    let cluster = cluster(1, &[]).await;
    let plain = queue(&cluster, "", QueueOptions::default()).await;
    let (ran, mut runs) = mpsc::unbounded_channel();
    let handle = move |job: Job| {
        let _ = ran.send(job.delivery.delivery);
        async { Ok::<_, JobError>(42) }
    };
    let worker = tokio::spawn(plain.worker().run_handlers(Handlers::new().otherwise(handle)));
    plain.enqueue(&job("early", 1)).await.unwrap();
    assert_eq!(runs.recv().await, Some(1));

    let keeping = queue(&cluster, "", with_results()).await;
    let first = keeping.enqueue(&job("first", 1)).await.unwrap();
    assert_eq!(keeping.result::<u32>(first, SOON).await.unwrap(), 42);
    run(&cluster, "qos set q.results max_subjects=1 --yes").await;
    let second = keeping.enqueue(&job("second", 1)).await.unwrap();
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let waits = async {
        while http.get(WORKERS).await.json(200)["activity"]["waiting_for_room"] != 1 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(SOON, waits).await.unwrap();
    run(&cluster, "qos set q.results max_subjects=2").await;
    assert_eq!(keeping.result::<u32>(second, SOON).await.unwrap(), 42);
    assert_eq!((runs.recv().await, runs.recv().await, runs.len()), (Some(1), Some(1), 0));
    worker.abort();
}

#[tokio::test]
async fn a_plain_rust_worker_stores_the_results_of_a_queue() {
    let cluster = cluster(1, &[]).await;
    let queue = queue(&cluster, "", with_results()).await;
    let job = queue.enqueue(&job("a", 1)).await.unwrap();
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    let options = SubscribeOptions::durable(Name::new("workers").unwrap());
    let worker = client.worker(queue.name().clone(), options).until_empty();
    let handlers = Handlers::new().otherwise(|_: Job| async { Ok::<_, JobError>(42) });
    tokio::time::timeout(SOON, worker.run_handlers(handlers)).await.unwrap().unwrap();
    assert_eq!(queue.result::<u32>(job, Duration::ZERO).await.unwrap(), 42);
}

#[tokio::test]
async fn the_dead_letters_and_results_of_a_removed_queue_name_no_job_of_its_successor() {
    let cluster = cluster(1, &[]).await;
    let queue = queue(&cluster, "", with_results()).await;
    queue.enqueue_batch(&[job("a", "bad"), job("b", "one")]).await.unwrap();
    work(&queue).await;
    run(&cluster, "channel rm q --yes").await;
    queue.ensure().await.unwrap();
    queue.enqueue_batch(&[job("c", "two"), job("d", "three")]).await.unwrap();
    for (id, expected) in [("a", JobPhase::Unknown), ("b", JobPhase::Succeeded)] {
        assert_eq!(queue.cancel(id).await.unwrap(), JobStage::Ended);
        assert_eq!(phase(&queue, id).await, expected);
    }
    assert_eq!(queue.backlog().await.unwrap().ready, 2);
}

#[tokio::test]
async fn repeated_cancellations_reach_more_jobs_with_one_id_than_one_request_takes() {
    let cluster = cluster(1, &[]).await;
    let queue = queue(&cluster, "", QueueOptions::default()).await;
    let jobs = (0..1500).map(|number| job("same", number).with_source(format!("/{number}")));
    queue.enqueue_batch(&Vec::from_iter(jobs)).await.unwrap();
    for was in [JobStage::Waiting, JobStage::Waiting, JobStage::Ended] {
        assert_eq!(queue.cancel("same").await.unwrap(), was);
    }
    assert_eq!(queue.backlog().await.unwrap().ready, 0);
}

#[tokio::test]
async fn a_seek_past_a_job_that_has_ended_leaves_its_state() {
    let cluster = cluster(1, &[]).await;
    let queue = queue(&cluster, "", with_results()).await;
    queue.ensure().await.unwrap();
    run(&cluster, "pub q x --id later --start-time +1h").await;
    queue.enqueue_batch(&[job("a", "one"), job("b", "bad")]).await.unwrap();
    let working = queue.clone();
    let worker = tokio::spawn(async move { work(&working).await });
    queue.result::<String>("b", SOON).await.unwrap_err();
    run(&cluster, "proxy seek q workers --from new --yes").await;
    worker.await.unwrap();
    assert_eq!(queue.result::<String>("a", SOON).await.unwrap(), "one");
    assert_eq!(
        [phase(&queue, "later").await, phase(&queue, "b").await],
        [JobPhase::Cancelled, JobPhase::Failed]
    );
}
