//! Leases of real consumers through every change of leader, their lengths, and repeats.

use std::time::{Duration, Instant};

use aqueduct::unstable::types::limits::CLAIM_WAIT_MS;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::http::client::Http;
use crate::support::{Cluster, Running, SOON, both, cluster, finish};
use crate::webhooks::receiver::{Receiver, Reply, status};

const PULL: &str = "/v1/channels/default/proxies/w/pull";
const SETTLE: &str = "/v1/channels/default/proxies/w/settle";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

async fn ask(cluster: &Cluster, line: &str) -> Vec<Value> {
    cluster.lines(&words(line)).await
}

/// The message of a command that must fail.
async fn refusal(cluster: &Cluster, line: &str) -> String {
    let output = cluster.run(&words(line)).await;
    assert!(!output.status.success(), "{line}: {}", both(&output));
    both(&output)
}

/// Pulls one event of the proxy `w` with these flags, and returns its token.
async fn token(cluster: &Cluster, flags: &str) -> String {
    let line = format!("pull default --name w --batch 1 --wait 20 --ack manual {flags}");
    ask(cluster, line.trim_end()).await[0]["token"].as_str().expect("a token").to_string()
}

/// What another worker gets of a proxy in more time than a new leader waits for claims.
async fn left_for_others(cluster: &Cluster, proxy: &str) -> Vec<Value> {
    let wait = CLAIM_WAIT_MS / 1000 + 2;
    ask(cluster, &format!("pull default --name {proxy} --batch 9 --wait {wait}")).await
}

/// A command that notes its start, and lasts until [`end_jobs`] or the end of the test.
fn job(cluster: &Cluster) -> String {
    let (started, end) = (cluster.path("started"), cluster.path("end"));
    format!(
        "echo $EVENT_SEQ >>{started:?}; until [ -e {end:?} ] || [ ! -e {started:?} ]; do sleep 0.1; done"
    )
}

/// Starts a worker for one job.
fn worker(cluster: &Cluster, proxy: &str) -> Running {
    cluster.spawn(&["sub", "default", "--name", proxy, "--max", "1", "--exec", &job(cluster)])
}

/// Waits until at least `count` jobs have started, and returns their sequences, sorted.
async fn started(cluster: &Cluster, count: usize) -> Vec<u64> {
    let deadline = Instant::now() + SOON;
    loop {
        let text = std::fs::read_to_string(cluster.path("started")).unwrap_or_default();
        let mut seqs: Vec<u64> = text.lines().map(|seq| seq.parse().expect("a number")).collect();
        if seqs.len() >= count {
            seqs.sort_unstable();
            return seqs;
        }
        assert!(Instant::now() < deadline, "only the jobs {seqs:?} have started");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn end_jobs(cluster: &Cluster) {
    std::fs::write(cluster.path("end"), "").expect("write a file");
}

async fn ledger(cluster: &Cluster, proxy: &str) -> [Value; 2] {
    let shown = ask(cluster, &format!("proxy show default {proxy}")).await.remove(0);
    ["acked", "pending"].map(|key| shown[key].clone())
}

async fn stop_and_start(cluster: &mut Cluster, id: u64) {
    let node = cluster.local.node(id).expect("a member");
    assert_eq!(node.terminate().await.expect("terminate"), Some(0));
    cluster.restart(id).await;
    let healthy = |node: &Value| node["state"] == "healthy";
    let all = |status: &Value| status["nodes"].as_array().is_some_and(|n| n.iter().all(healthy));
    cluster.until("all are healthy", all).await;
}

#[tokio::test]
async fn jobs_start_once_through_a_transfer_a_rolling_restart_a_crash_and_a_pause() {
    let mut cluster = cluster(3, &[]).await;
    ask(&cluster, "proxy create default jobs").await;
    ask(&cluster, "proxy create default w --max-in-flight 1").await;
    ask(&cluster, "pub default --count 2").await;
    let workers = [(); 2].map(|()| worker(&cluster, "jobs"));
    let token = token(&cluster, "--lease 30m").await;
    started(&cluster, 2).await;
    let idle = worker(&cluster, "jobs");

    ask(&cluster, "cluster transfer").await;
    for id in 1..=3 {
        stop_and_start(&mut cluster, id).await;
    }
    cluster.replace_leader().await;
    let paused = cluster.leader().await;
    cluster.local.node(paused).expect("a member").signal(Signal::STOP).expect("pause");
    cluster.until("another leads", |s| s["leader"].as_u64().is_some_and(|id| id != paused)).await;
    assert_eq!(left_for_others(&cluster, "w").await, [] as [Value; 0]);
    cluster.local.node(paused).expect("a member").signal(Signal::CONT).expect("continue");

    ask(&cluster, &format!("touch default w {token} --lease 1h")).await;
    ask(&cluster, &format!("ack default w {token}")).await;
    end_jobs(&cluster);
    for worker in workers {
        finish(worker).await;
    }
    drop(idle);
    assert_eq!(started(&cluster, 2).await, [1, 2]);
    assert_eq!(ledger(&cluster, "jobs").await, [2, 0]);
    cluster.audit().await;
}

#[tokio::test]
async fn a_job_outlasts_the_restart_of_the_only_node() {
    let mut cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w").await;
    ask(&cluster, "pub default --count 2").await;
    let token = token(&cluster, "--lease 30m").await;
    let worker = worker(&cluster, "w");
    started(&cluster, 1).await;
    stop_and_start(&mut cluster, 1).await;
    assert_eq!(left_for_others(&cluster, "w").await, [] as [Value; 0]);
    ask(&cluster, &format!("ack default w {token}")).await;
    end_jobs(&cluster);
    finish(worker).await;
    assert_eq!(ledger(&cluster, "w").await, [2, 0]);
}

#[tokio::test]
async fn a_pulled_lease_that_ends_during_an_outage_can_still_be_renewed() {
    let mut cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w").await;
    ask(&cluster, "pub default job").await;
    let token = token(&cluster, "--commit-lease --lease 2s").await;
    let lease_ends = tokio::time::Instant::now() + Duration::from_secs(2);
    cluster.local.node(1).expect("a member").kill().await.expect("kill");
    // The cluster's time makes up only for an outage of over a second.
    tokio::time::sleep_until(lease_ends + Duration::from_secs(1)).await;
    cluster.restart(1).await;
    assert_eq!(ask(&cluster, "pull default --name w --wait 0.5").await, [] as [Value; 0]);
    ask(&cluster, &format!("touch default w {token} --lease 1m")).await;
    ask(&cluster, &format!("ack default w {token}")).await;
    assert_eq!(ledger(&cluster, "w").await, [1, 0]);
}

#[tokio::test]
async fn a_worker_that_dies_with_the_leader_holds_its_job_for_seconds() {
    let mut cluster = cluster(3, &[]).await;
    ask(&cluster, "proxy create default w --ack-wait-ms 1h").await;
    ask(&cluster, "pub default job").await;
    let worker = worker(&cluster, "w");
    started(&cluster, 1).await;
    // After a transfer the lease has its record for certain.
    ask(&cluster, "cluster transfer").await;
    let leader = cluster.leader().await;
    let leader = cluster.local.node(leader).expect("a member");
    leader.signal(Signal::STOP).expect("pause");
    drop(worker);
    leader.kill().await.expect("kill");
    let again = ask(&cluster, "pull default --name w --batch 1 --wait 20").await;
    assert_eq!(again[0]["delivery"], 2);
}

#[tokio::test]
async fn a_committed_lease_outlives_a_leader_that_is_killed_at_once() {
    let mut cluster = cluster(3, &[]).await;
    ask(&cluster, "proxy create default w --ack-wait-ms 1s --qos order_by_key=true").await;
    ask(&cluster, "pub default --key a --count 2").await;
    let leader = cluster.leader().await;
    let http = Http::new(&cluster.local.http_addrs()[leader as usize % 3]);
    let terms = json!({"wait_ms": 20_000, "lease_ms": 1_800_000, "commit_lease": true});
    let mut pulled = http.json("POST", PULL, terms).await.json(200);
    cluster.local.node(leader).expect("a member").kill().await.expect("kill");

    assert_eq!(left_for_others(&cluster, "w").await, [] as [Value; 0], "it holds its key too");
    let token = pulled["deliveries"][0]["token"].take();
    let ended = http.json("POST", SETTLE, json!({"touch": [token], "lease_ms": 0})).await.json(200);
    assert_eq!(ended["results"][0]["ok"], true, "{ended}");
    let again = http.json("POST", PULL, json!({"wait_ms": 20_000})).await.json(200);
    let again = &again["deliveries"][0];
    assert_eq!([&again["seq"], &again["delivery"]], [1, 2]);
}

#[tokio::test]
async fn a_pull_and_a_touch_choose_the_length_of_a_lease() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w --ack-wait-ms 1h --qos redelivery_delay=0").await;
    ask(&cluster, "pub default job").await;
    token(&cluster, "--lease 0").await;
    token(&cluster, "--lease 200ms").await;
    let longest = token(&cluster, "--lease 12h").await;
    ask(&cluster, &format!("touch default w {longest} --lease 0.2")).await;
    assert_eq!(ask(&cluster, "pull default --name w --batch 1 --wait 20").await[0]["delivery"], 4);

    for (length, cause) in [("13h", "at most 12h"), ("0", "--ack manual")] {
        let said = refusal(&cluster, &format!("pull default --name w --lease {length}")).await;
        assert!(said.contains(cause), "{said}");
    }
    let http = Http::new(&cluster.local.http_addrs()[0]);
    let refused = http.json("POST", PULL, json!({"lease_ms": 43_200_001})).await.json(400);
    assert!(refused["error"]["message"].to_string().contains("lease_ms"), "{refused}");
}

#[tokio::test]
async fn a_handover_waits_for_an_open_webhook_request() {
    let cluster = cluster(3, &["--webhook-allow", "127.0.0.1"]).await;
    let slow = Receiver::start(|_, _| Reply { after: Duration::from_secs(1), ..status(204) }).await;
    cluster.lines(&["proxy", "create", "default", "hook", "--webhook", &slow.url]).await;
    ask(&cluster, "pub default first").await;
    slow.after(1).await;
    ask(&cluster, "cluster transfer").await;
    ask(&cluster, "pub default second").await;
    cluster.until("both are acknowledged", |s| s["channels"][0]["proxies"][0]["acked"] == 2).await;
    assert_eq!(slow.posts().iter().map(|post| post.seq()).collect::<Vec<_>>(), [1, 2]);
}

#[tokio::test]
async fn a_seek_marks_its_repeats_and_is_named_to_who_settles_late() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w").await;
    ask(&cluster, "pub default old").await;
    let token = token(&cluster, "").await;
    for _ in 0..2 {
        ask(&cluster, "proxy seek default w --from all").await;
    }
    let said = refusal(&cluster, &format!("ack default w {token}")).await;
    assert!(said.contains("a seek has moved"), "{said}");
    let http = Http::new(&cluster.local.http_addrs()[0]);
    let settled = http.json("POST", SETTLE, json!({"ack": [token]})).await.json(200);
    assert_eq!(settled["results"][0]["error"]["code"], "lease_ended", "{settled}");

    ask(&cluster, "pub default new").await;
    let events = ask(&cluster, "sub default --name w --max 2").await;
    let marks: Vec<_> = events.iter().map(|event| &event["maybe_redelivered"]).collect();
    assert_eq!(marks, [true, false]);
}

#[tokio::test]
async fn a_worker_with_max_1_takes_one_event() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w").await;
    ask(&cluster, "pub default --count 2").await;
    let _worker = worker(&cluster, "w");
    started(&cluster, 1).await;
    let other = ask(&cluster, "pull default --name w --batch 1 --wait 20").await;
    assert_eq!([&other[0]["seq"], &other[0]["delivery"]], [2, 1]);
}

#[tokio::test]
async fn a_busy_worker_takes_no_second_job_even_from_the_next_leader() {
    let cluster = cluster(2, &[]).await;
    ask(&cluster, "proxy create default w").await;
    ask(&cluster, "pub default --count 3").await;
    let sub = words("sub default --name w --max 2 --exec");
    let worker = cluster.spawn(&[&sub[..], &[&job(&cluster)]].concat());
    started(&cluster, 1).await;
    ask(&cluster, "cluster transfer").await;
    cluster.until("it is back", |s| s["channels"][0]["proxies"][0]["clients"] == 1).await;
    let other = ask(&cluster, "pull default --name w --batch 1 --wait 20").await;
    assert_eq!([&other[0]["seq"], &other[0]["delivery"]], [2, 1]);
    end_jobs(&cluster);
    finish(worker).await;
    assert_eq!(started(&cluster, 2).await, [1, 3]);
}

#[tokio::test]
async fn jobs_that_always_fail_hold_up_no_other() {
    let cluster = cluster(1, &[]).await;
    ask(&cluster, "proxy create default w --qos redelivery_delay=0").await;
    ask(&cluster, "pub default --count 10").await;
    ask(&cluster, "pub default good").await;
    let sub = words("sub default --name w --max 40 --exec");
    cluster.run(&[&sub[..], &["[ $EVENT_SEQ = 11 ]"]].concat()).await;
    assert_eq!(ledger(&cluster, "w").await, [1, 10]);
}

/// Two nodes that have not met the third, which is down. The proxy `w` has two events, and the log has no
/// command of protocol version 14.
async fn without_the_third_node() -> (Cluster, Http) {
    let mut cluster = cluster(3, &[]).await;
    let http = Http::new(&cluster.local.http_addrs()[0]);
    ask(&cluster, "proxy create default w --ack-wait-ms 1h").await;
    for _ in 0..2 {
        http.json("POST", "/v1/channels/default/events", json!("job")).await.json(200);
    }
    for node in &mut cluster.local.nodes {
        node.kill().await.expect("kill");
    }
    let [first, second, _] = &mut cluster.local.nodes[..] else { unreachable!("three nodes") };
    tokio::try_join!(first.restart(), second.restart()).expect("restart");
    (cluster, http)
}

#[tokio::test]
async fn a_lease_is_committed_while_a_member_that_the_leader_has_not_met_is_down() {
    let (cluster, _) = without_the_third_node().await;
    let token = token(&cluster, "--commit-lease").await;
    ask(&cluster, "cluster transfer").await;
    ask(&cluster, &format!("ack default w {token}")).await;
    assert_eq!(ledger(&cluster, "w").await, [1, 1]);
}

#[tokio::test]
async fn a_pull_with_an_id_commits_its_lease_while_a_member_that_the_leader_has_not_met_is_down() {
    let (mut cluster, http) = without_the_third_node().await;
    ask(&cluster, "cluster transfer 1").await;
    let pull = async |id: &str| {
        let pull = json!({"id": id, "max": 1, "wait_ms": 10_000});
        http.json("POST", PULL, pull).await.json(200)["deliveries"][0]["seq"].clone()
    };
    assert_eq!(pull("first").await, 1);
    let leader = cluster.local.node(1).expect("a member");
    leader.kill().await.expect("kill");
    leader.restart().await.expect("restart");
    ask(&cluster, "cluster transfer 2").await;
    assert_eq!(pull("second").await, 2);
    assert_eq!(pull("first").await, 1);
}
