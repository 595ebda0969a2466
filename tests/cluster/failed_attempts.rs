//! Suspects, and the reasons and holders of attempts, for each way of consuming.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use aqueduct::client::{Client, Job, JobError, Options, SubscribeOptions};
use aqueduct::types::Name;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::http::client::Http;
use crate::support::{Cluster, SOON, cluster};

/// A cluster whose proxy `w` has this QoS and so many jobs.
async fn with_jobs(nodes: usize, qos: &str, count: &str) -> Cluster {
    let cluster = cluster(nodes, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", qos]).await;
    cluster.lines(&["pub", "default", "job", "--count", count]).await;
    cluster
}

fn jobs() -> SubscribeOptions {
    SubscribeOptions::durable(Name::new("w").unwrap())
}

async fn post(cluster: &Cluster, route: &str, body: Value) -> Value {
    let http = Http::new(cluster.local.http_addrs().remove(0));
    http.json("POST", &format!("/v1/channels/default/proxies/w/{route}"), body).await.json(200)
}

async fn pull(cluster: &Cluster, mut body: Value) -> Vec<Value> {
    body["wait_ms"] = json!(20_000);
    post(cluster, "pull", body).await["deliveries"].as_array().unwrap().clone()
}

/// The reasons of the dead letters by their events' order, once no job is pending.
async fn reasons(cluster: &Cluster) -> Vec<String> {
    cluster.until("all jobs end", |s| s["channels"][0]["proxies"][0]["pending"] == 0).await;
    let listed = cluster.lines(&["dead", "ls", "default"]).await;
    let mut letters = listed[0]["letters"].as_array().unwrap().clone();
    letters.sort_by_key(|letter| letter["origin_seq"].as_u64());
    letters.iter().map(|letter| letter["reason"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn http_marks_suspects_and_dead_letters_have_the_last_reason() {
    let cluster = with_jobs(1, "max_deliveries=2,ack_wait=5m,redelivery_delay=0", "4").await;
    let first = pull(&cluster, json!({"lease_ms": 1})).await;
    assert!(first.len() == 4 && first.iter().all(|job| job.get("suspect").is_none()), "{first:?}");
    let mut tokens = Vec::new();
    for lease_ms in [300_000, 300_000, 1] {
        let alone = pull(&cluster, json!({"lease_ms": lease_ms})).await;
        assert!(alone.len() == 1 && alone[0]["suspect"] == true, "{alone:?}");
        tokens.push(alone[0]["token"].as_str().unwrap().to_owned());
    }
    let nack = json!({"nack": [tokens[0]], "reason": "é".repeat(5000)});
    assert_eq!(post(&cluster, "settle", nack).await.get("warnings"), None);
    cluster.lines(&["nack", "default", "w", &tokens[1], "--reason", "no stock"]).await;
    cluster.lines(&["sub", "default", "--name", "w", "--max", "1", "--exec", "exit 3"]).await;
    let cut = "é".repeat(112) + "…";
    let expected =
        [cut.as_str(), "no stock", "the lease expired", "the command failed (exit status: 3)"];
    assert_eq!(
        reasons(&cluster).await,
        expected.map(|why| format!("max deliveries (2) reached: {why}"))
    );
}

#[tokio::test]
async fn a_command_that_kills_sub_takes_no_buffered_job_with_it() {
    let cluster = with_jobs(1, "max_deliveries=2", "8").await;
    let script = r#"[ "$EVENT_SEQ" != 1 ] || kill -KILL "$PPID""#;
    let sub = ["sub", "default", "--name", "w", "--prefetch", "8", "--max", "7", "--exec", script];
    for survives in [false, false, true] {
        assert_eq!(cluster.run(&sub).await.status.success(), survives);
        cluster.until("it is gone", |s| s["channels"][0]["proxies"][0]["clients"] == 0).await;
    }
    assert_eq!(
        reasons(&cluster).await,
        ["max deliveries (2) reached: the worker's connection was lost"]
    );
}

#[tokio::test]
async fn a_snooze_is_no_attempt_and_http_and_exec_back_off() {
    let cluster = with_jobs(1, "max_deliveries=3,ack_wait=5m", "1").await;
    let token = async || pull(&cluster, json!({})).await[0]["token"].clone();
    for _ in 0..3 {
        let snooze = json!({"snooze": [token().await], "delay_ms": 1});
        assert_eq!(post(&cluster, "settle", snooze).await["results"][0]["ok"], true);
    }
    let nack = json!({"nack": [token().await], "back_off": true, "delay_ms": 604_800_000});
    let began = std::time::Instant::now();
    assert_eq!(post(&cluster, "settle", nack).await["results"][0]["ok"], true);
    cluster.lines(&["sub", "default", "--name", "w", "--max", "2", "--exec", "exit 3"]).await;
    // The pauses are one second and two, by the cluster's clock.
    assert!(began.elapsed() > Duration::from_millis(2600));
    assert_eq!(
        reasons(&cluster).await,
        ["max deliveries (3) reached: the command failed (exit status: 3)"]
    );
}

#[tokio::test]
async fn a_nack_without_back_off_keeps_a_pause_that_was_set_and_a_delay_of_0_does_not() {
    let cluster = with_jobs(1, "ack_wait=5m,redelivery_delay=1h", "2").await;
    let both = pull(&cluster, json!({})).await;
    let keeps = json!({"nack": [both[0]["token"]], "back_off": false});
    let declines = json!({"nack": [both[1]["token"]], "delay_ms": 0});
    for nack in [keeps, declines] {
        assert_eq!(post(&cluster, "settle", nack).await["results"][0]["ok"], true);
    }
    let again = pull(&cluster, json!({})).await;
    assert!(again.len() == 1 && again[0]["seq"] == both[1]["seq"], "{again:?}");
}

#[tokio::test]
async fn rates_and_rounded_delays_are_compared_as_they_are_stored() {
    let cluster = with_jobs(1, "rate_limit=30/m,redelivery_delay=125s/1d", "1").await;
    let http = Http::new(cluster.local.http_addrs().remove(0));
    let path = "/v1/channels/default/proxies/w";
    let same = json!({"qos": {"rate_limit": "30/60s", "redelivery_delay": "125s/24h"}});
    http.json("PUT", path, same).await.json(200);
    let faster = json!({"qos": {"rate_limit": 30}});
    http.json("PUT", path, faster.clone()).await.json(409);
    let set = ["qos", "set", "default", "--proxy", "w", "rate_limit=30", "redelivery_delay=125s"];
    let notes = String::from_utf8(cluster.run(&set).await.stderr).unwrap();
    assert!(notes.contains("rounded: 125s to 2m 10s"), "{notes}");
    http.json("PUT", path, faster).await.json(200);
}

#[tokio::test]
async fn a_rust_worker_with_a_hung_job_and_a_suspect_goes_on_and_gives_jobs_spans() {
    let cluster = with_jobs(1, "max_deliveries=2,ack_wait=5m,redelivery_delay=0", "2").await;
    // With only one subscriber, `tracing` would let another test's thread turn a call site off.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let log = std::fs::File::create(cluster.path("worker.log")).unwrap();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(log).finish();
    let _logging = tracing::subscriber::set_default(subscriber);
    // Job 1 hangs, and job 2 is a suspect on its last attempt.
    let first = pull(&cluster, json!({"max": 1})).await;
    pull(&cluster, json!({"max": 1, "lease_ms": 1})).await;
    let suspect = pull(&cluster, json!({})).await;
    assert_eq!(suspect[0]["suspect"], true);
    post(&cluster, "settle", json!({"release": [first[0]["token"], suspect[0]["token"]]})).await;
    cluster.lines(&["pub", "default", "job", "--type", "mail", "--id", "m-3"]).await;
    let third_has_run = Arc::new(tokio::sync::Notify::new());
    let handler = move |job: Job| {
        let third_has_run = third_has_run.clone();
        async move {
            match (job.delivery.seq, job.delivery.delivery) {
                (1, _) => third_has_run.notified().await,
                (3, 1 | 2) => return Err(JobError::snooze(Duration::from_millis(1))),
                (3, _) => {
                    third_has_run.notify_one();
                    return Err(JobError::give_up("no address"));
                }
                _ => {}
            }
            Ok(())
        }
    };
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    let worker =
        tokio::spawn(client.worker(Name::default_channel(), jobs()).concurrency(8).run(handler));
    assert_eq!(reasons(&cluster).await, ["terminated by consumer: no address"]);
    worker.abort();
    let log = std::fs::read_to_string(cluster.path("worker.log")).unwrap();
    let span = r#"job{channel="default" proxy="w" seq=3 attempt=3 type="mail" id="m-3"}"#;
    assert!(log.contains(span), "{log}");
}

#[tokio::test]
async fn a_rust_worker_runs_suspects_alone_and_reports_its_errors() {
    let cluster = with_jobs(1, "max_deliveries=2,ack_wait=5m,redelivery_delay=0", "6").await;
    // Job 1 is no suspect, and runs when the suspects 2 to 4 arrive.
    let first = pull(&cluster, json!({"max": 1})).await;
    pull(&cluster, json!({"max": 3, "lease_ms": 1})).await;
    post(&cluster, "settle", json!({"nack": [first[0]["token"]]})).await;
    let running = Arc::new(AtomicUsize::new(0));
    let handler = move |job: Job| {
        let running = running.clone();
        async move {
            let at_start = running.fetch_add(1, SeqCst);
            sleep(Duration::from_millis(200)).await;
            let others = at_start + running.fetch_sub(1, SeqCst) - 1;
            match job.delivery.seq {
                2 | 3 => Err(JobError::from(format!("{others} others"))),
                4 => panic!("{others} others"),
                _ => Ok(()),
            }
        }
    };
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    let worker =
        tokio::spawn(client.worker(Name::default_channel(), jobs()).concurrency(8).run(handler));
    let expected = ["0 others", "0 others", "the handler panicked: 0 others"];
    assert_eq!(
        reasons(&cluster).await,
        expected.map(|why| format!("max deliveries (2) reached: {why}"))
    );
    worker.abort();
}

#[tokio::test]
async fn a_new_leader_learns_the_holders_from_claims_and_renewals() {
    let mut cluster = with_jobs(3, "ack_wait=5m", "2").await;
    let options = Options { name: "sculptor".into(), ..Options::new(cluster.local.servers()) };
    let client = Client::connect(options).await.unwrap();
    let one = SubscribeOptions { credit_events: 1, ..jobs() };
    let mut subscriber = client.subscribe(Name::default_channel(), one).await.unwrap();
    subscriber.withhold_credit();
    timeout(SOON, subscriber.next()).await.unwrap().unwrap();
    let pulled = pull(&cluster, json!({"consumer": "painter", "commit_lease": true})).await;
    let former = cluster.kill_leader().await;
    cluster.restart(former).await;
    cluster.leader().await;
    post(&cluster, "settle", json!({"touch": [pulled[0]["token"]], "consumer": "painter"})).await;
    for (seq, holder) in [("1", "sculptor at 127."), ("2", "painter at 127.")] {
        let is_named = async || {
            let explained = cluster.lines(&["explain", "default", seq]).await;
            explained[0]["proxies"][0]["consumer"].to_string().contains(holder)
        };
        timeout(SOON, async { while !is_named().await {} }).await.expect(holder);
    }
}
