//! Acknowledging and publishing in one step, over HTTP and from the Rust worker.

use std::collections::BTreeSet;
use std::sync::Arc;

use aqueduct::client::{Client, Job, JobError, Options, SubscribeOptions, Transaction};
use aqueduct::types::{Code, Event};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use crate::access::connections::name;
use crate::http::client::{Answer, Http};
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, cluster, secured_cluster};

async fn run(cluster: &Cluster, commands: &[&str]) {
    for command in commands {
        cluster.lines(&command.split(' ').collect::<Vec<_>>()).await;
    }
}

/// Pulls a job from the proxy `w`, and returns the item that acknowledges it.
async fn pull(http: &Http, channel: &str) -> Value {
    let path = format!("/v1/channels/{channel}/proxies/w/pull");
    let pulled = http.json("POST", &path, json!({"max": 1, "wait_ms": 20_000})).await.json(200);
    let token = pulled["deliveries"][0]["token"].as_str().expect("a job");
    json!({"channel": channel, "proxy": "w", "token": token})
}

fn event(channel: &str, id: &str) -> Value {
    json!({"channel": channel, "event": {"specversion": "1.0", "id": id, "source": "/t", "type": "t", "data": {"of": id}}})
}

async fn transact(http: &Http, request: &Value) -> Answer {
    http.json("POST", "/v1/transactions", request.clone()).await
}

async fn data_in(http: &Http, channel: &str) -> Vec<Value> {
    let page = http.get(&format!("/v1/channels/{channel}/events")).await.json(200);
    page["events"]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| entry["event"]["data"]["of"].clone())
        .collect()
}

fn ledger<'a>(status: &'a Value, channel: &str) -> &'a Value {
    let mut channels = status["channels"].as_array().into_iter().flatten();
    channels
        .find(|report| report["name"] == channel)
        .map_or(&Value::Null, |report| &report["proxies"][0])
}

#[tokio::test]
async fn a_refusal_names_its_item_and_keeps_the_lease_and_a_repeat_survives_a_restore() {
    let mut cluster = secured_cluster(1, "").await;
    run(
        &cluster,
        &[
            "channel create jobs",
            "proxy create jobs w --qos max_in_flight=1 --qos ack_wait=5m",
            "pub jobs job --count 2",
            "channel create out",
            "channel create out-lossy --qos event_reliability=best_effort",
            "channel create out-full --qos max_queue_length=1",
            "proxy create out-full w",
            "pub out-full first",
        ],
    )
    .await;
    cluster
        .lines(&["filter", "set", "out", "--supplier", "--admin", "default", "id <> 'bad'"])
        .await;
    let http = Http::new(cluster.local.http_addrs().remove(0));
    let rights = ["--consume", "jobs", "--publish", "out*"];
    let token = cluster.add_user("ann", &rights).await;
    let ann = http.token(&token);
    let bob = http.token(&cluster.add_user("bob", &rights).await);
    let job = pull(&ann, "jobs").await;
    let with =
        |second: Value| json!({"id": "1", "ack": [job], "publish": [event("out", "a"), second]});
    for (second, status, code) in [
        (event("out-full", "b"), 429, "channel_full"),
        (event("out-typo", "b"), 404, "unknown_channel"),
        (event("out-lossy", "b"), 403, "not_allowed"),
        (event("default", "b"), 403, "not_allowed"),
        (event("out", "bad"), 400, "bad_request"),
        (json!({"channel": "out", "event": {"id": "b"}}), 400, "bad_request"),
    ] {
        let answer = transact(&ann, &with(second)).await.json(status);
        assert_eq!(answer["error"]["code"], code, "{answer}");
        assert_eq!(answer["at"], json!({"publish": 1}), "{answer}");
    }
    let request = with(event("out", "b"));
    assert_eq!(transact(&bob, &request).await.json(403)["at"], json!({"ack": 0}));
    let mut misnamed = request.clone();
    misnamed["ack"][0]["proxy"] = "other".into();
    assert_eq!(transact(&ann, &misnamed).await.json(404)["at"], json!({"ack": 0}));
    let bare = transact(&ann, &json!({"ack": ["1-2-3-4"]})).await.json(400).to_string();
    assert!(bare.contains("an object with channel, proxy and token"), "{bare}");
    for malformed in [json!({}), json!({"id": "", "ack": [job]}), json!({"ack": vec![&job; 1001]})]
    {
        transact(&ann, &malformed).await.json(400);
    }
    assert_eq!(ledger(&cluster.status().await.unwrap(), "jobs")["in_flight"], 1);

    let first = transact(&ann, &request).await.json(200);
    assert_eq!(
        first,
        json!({"accepted": [{"seq": 1, "duplicate": false}, {"seq": 2, "duplicate": false}]})
    );
    let rival = json!({"id": "2", "ack": [job], "publish": [event("out", "c")]});
    assert_eq!(transact(&ann, &rival).await.json(409)["error"]["code"], "already_settled");
    let next = pull(&ann, "jobs").await;
    transact(&ann, &json!({"id": "1", "ack": [next]})).await.json(400);
    assert_eq!(ledger(&cluster.status().await.unwrap(), "jobs")["acked"], 1);
    let explained = both(&cluster.run(&["explain", "jobs", "1"]).await);
    assert!(explained.contains("acked"), "{explained}");

    let file = cluster.path("it.backup").display().to_string();
    let dir = cluster.path("restored").display().to_string();
    cluster.lines(&["backup", &file]).await;
    cluster.lines(&["restore", &file, "--data-dir", &dir]).await;
    let node = &mut cluster.local.nodes[0];
    node.kill().await.unwrap();
    node.data_dir = dir.into();
    node.restart().await.unwrap();
    cluster.lines(&["cluster", "release", "--yes"]).await;
    let http = Http::new(cluster.local.http_addrs().remove(0));
    let repeat = transact(&http.token(&token), &request).await;
    assert_eq!(repeat.json(200), first);
    assert_eq!(repeat.headers["aqueduct-repeated"], "true");
    assert_eq!(data_in(&http.token(CLIENT_TOKEN), "out").await, ["a", "b"]);
}

#[tokio::test]
async fn a_worker_publishes_once_for_each_job_through_failures_a_hang_and_a_kill() {
    let mut cluster = cluster(3, &[]).await;
    run(
        &cluster,
        &[
            "channel create out",
            "proxy create out w",
            "proxy create default w --qos redelivery_delay=10ms",
        ],
    )
    .await;
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    let mut batch = Transaction::new();
    for n in 0..60 {
        batch.publish(name("default"), Event::of_body(n.to_string()).encode().unwrap());
    }
    assert_eq!(client.transact(&batch).await.unwrap().accepted.len(), 60);

    let may_end = Arc::new(Semaphore::new(0));
    let permits = may_end.clone();
    let (started, mut starts) = mpsc::unbounded_channel();
    let handler = move |job: Job| {
        let permits = permits.clone();
        started.send(job.clone()).unwrap();
        async move {
            job.publish(name("out"), &job.event)?;
            match (job.delivery.seq, job.delivery.delivery) {
                (1, 1) => return Err(JobError::from("it fails after publishing")),
                (2, 1) => job.publish(name("typo"), &job.event)?,
                _ => permits.acquire().await?.forget(),
            }
            Ok(())
        }
    };
    let worker = client.worker(name("default"), SubscribeOptions::durable(name("w")));
    let worker = tokio::spawn(worker.concurrency(8).run(handler));
    may_end.add_permits(20);
    cluster.until("20 are done", |s| ledger(s, "default")["acked"] == 20).await;
    let hung = cluster.leader().await;
    cluster.local.node(hung).unwrap().signal(Signal::STOP).unwrap();
    may_end.add_permits(20);
    let first = starts.recv().await.unwrap();
    while may_end.available_permits() > 0 {
        timeout(SOON, starts.recv()).await.expect("jobs go on without the hung leader");
        tokio::task::yield_now().await;
    }
    cluster.local.node(hung).unwrap().signal(Signal::CONT).unwrap();
    let leader = cluster.leader().await;
    may_end.add_permits(1000);
    cluster.local.node(leader).unwrap().kill().await.unwrap();
    cluster.until("all are done", |s| ledger(s, "default")["acked"] == 60).await;
    worker.abort();
    let results = cluster.drain("out", "w", "1").await;
    let bodies: BTreeSet<_> =
        results.iter().map(|result| result["body_base64"].to_string()).collect();
    assert_eq!((results.len(), bodies.len()), (60, 60));
    assert_eq!(first.publish(name("out"), &first.event).unwrap_err().code, Code::BadRequest);
}

#[tokio::test]
async fn a_reused_id_is_refused_with_other_contents_but_not_with_other_ids_times_or_traces() {
    let cluster = secured_cluster(1, "").await;
    let http = Http::new(cluster.local.http_addrs().remove(0)).token(CLIENT_TOKEN);
    let request = json!({"id": "1", "publish": [event("default", "a"), event("default", "b")]});
    transact(&http, &request).await.json(200);
    let with = |attribute: &str, value: &str| {
        let mut changed = request.clone();
        changed["publish"][1]["event"][attribute] = value.into();
        changed
    };
    for attribute in ["data", "type", "subject", "partitionkey", "region"] {
        let answer = transact(&http, &with(attribute, "other")).await.json(400).to_string();
        assert!(answer.contains("belongs to a committed transaction"), "{attribute}: {answer}");
    }
    for (attribute, value) in [
        ("id", "other"),
        ("time", "2026-01-01T00:00:00Z"),
        ("aqstartms", "1801396800000"),
        ("traceparent", "00-11111111111111111111111111111111-2222222222222222-01"),
    ] {
        let repeat = transact(&http, &with(attribute, value)).await;
        repeat.json(200);
        assert_eq!(repeat.headers["aqueduct-repeated"], "true", "{attribute}");
    }
}

#[tokio::test]
async fn no_event_is_left_out_for_a_different_one_of_its_transaction() {
    let cluster = secured_cluster(1, "").await;
    run(
        &cluster,
        &[
            "channel create all --qos dedup_window=0",
            "channel create unique --qos on_same_subject=keep_first",
            "proxy create unique w",
        ],
    )
    .await;
    let http = Http::new(cluster.local.http_addrs().remove(0)).token(CLIENT_TOKEN);
    let entry = |channel: &str, id: &str, amount: i32| {
        let mut entry = event(channel, id);
        entry["event"]["subject"] = "account".into();
        entry["event"]["data"]["of"] = amount.into();
        entry
    };
    for (channel, id, cause) in [("default", "a", "same id"), ("unique", "b", "same subject")] {
        let request = json!({"publish": [entry(channel, "a", -42), entry(channel, id, 42)]});
        let answer = transact(&http, &request).await.json(400);
        assert_eq!(answer["at"], json!({"publish": 1}));
        assert!(answer.to_string().contains(cause), "{answer}");
    }
    let request = json!({"publish": [
        entry("default", "a", 1), entry("default", "a", 1), entry("default", "b", 2),
        entry("unique", "a", 3), entry("unique", "b", 3),
        entry("all", "a", 4), entry("all", "a", 5),
    ]});
    transact(&http, &request).await.json(200);
    assert_eq!(data_in(&http, "default").await, [1, 2]);
    assert_eq!(data_in(&http, "unique").await, [3]);
    assert_eq!(data_in(&http, "all").await, [4, 5]);
}

#[tokio::test]
async fn a_repeat_tells_a_supplier_the_stored_ids_of_its_own_events_only() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, &["qos set default on_same_subject=keep_first", "proxy create default w"]).await;
    let http = Http::new(cluster.local.http_addrs().remove(0)).token(CLIENT_TOKEN);
    let ann = http.token(&cluster.add_user("ann", &["--publish", "default"]).await);
    let unique = |id: &str| {
        let mut entry = event("default", id);
        entry["event"]["subject"] = "s".into();
        entry
    };
    transact(&http, &json!({"publish": [unique("foreign")]})).await.json(200);
    let mut request =
        json!({"id": "1", "publish": [event("default", "a"), event("default", "b"), unique("c")]});
    transact(&ann, &request).await.json(200);
    request["publish"][1]["event"]["id"] = "other".into();
    assert_eq!(
        transact(&ann, &request).await.json(200)["accepted"],
        json!([
            {"seq": 2, "duplicate": false},
            {"seq": 3, "duplicate": false, "id": "b"},
            {"seq": 1, "duplicate": true, "id": null},
        ])
    );
}

#[tokio::test]
async fn a_worker_logs_an_event_that_is_left_out_as_a_duplicate() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, &["channel create out", "proxy create default w", "pub default job --id a"])
        .await;
    let path = cluster.path("worker.log");
    let file = std::fs::File::create(&path).unwrap();
    let log = tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(file)).finish();
    let _log = tracing::subscriber::set_default(log);
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    let worker = client.worker(name("default"), SubscribeOptions::durable(name("w")));
    let worker = tokio::spawn(worker.run(|job: Job| async move {
        job.publish(name("out"), &job.event)?;
        job.publish(name("out"), &job.event)?;
        Ok::<(), JobError>(())
    }));
    let line = "left out as a duplicate seq=1 index=1 channel=out duplicate_of=1";
    cluster.until("it is logged", |_| std::fs::read_to_string(&path).unwrap().contains(line)).await;
    worker.abort();
}
