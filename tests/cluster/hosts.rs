//! Hosts on real nodes. The agents here are tasks that report loads of the test's choosing.

use std::time::{Duration, Instant};

use aqueduct::client::{AdminClient, AdminError, AdminOptions};
use aqueduct::unstable::types::{Code, HOST_DOWN_AFTER_MS, HostLoad};
use aqueduct::wire::admin::HostReport;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, cluster, secured_cluster};

const DOWN_AFTER: Duration = Duration::from_millis(HOST_DOWN_AFTER_MS);
const POLL: Duration = Duration::from_millis(50);

fn client(cluster: &Cluster, token: &str) -> AdminClient {
    let options = AdminOptions::new(cluster.local.servers());
    AdminClient::new(AdminOptions { token: token.into(), ..options })
}

fn http(cluster: &Cluster, node: u64) -> Http {
    Http::new(&cluster.local.http_addrs()[node as usize - 1]).token(CLIENT_TOKEN)
}

fn report(name: &str, cpu: u8) -> HostReport {
    let mut report = HostReport::new(name.parse().unwrap());
    report.pool = Some("web".parse().unwrap());
    report.load = HostLoad::new(Some(cpu), Some(10), None);
    report
}

/// Sends this report again and again.
fn repeat(cluster: &Cluster, token: &str, report: HostReport) -> impl Future<Output = ()> + use<> {
    let options =
        AdminOptions { token: token.into(), ..AdminOptions::new(cluster.local.servers()) };
    let admin = AdminClient::new(AdminOptions { patience: Duration::from_millis(500), ..options });
    async move {
        loop {
            // It fails while there is no leader.
            let _ = admin.report_host(&report).await;
            sleep(POLL * 4).await;
        }
    }
}

/// The name, state and weight of each host of an answer.
fn weights(answer: &Value) -> Value {
    let hosts = answer["hosts"].as_array().into_iter().flatten();
    hosts.map(|host| json!([host["name"], host["state"], host["weight"]])).collect()
}

async fn until(http: &Http, path: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + SOON;
    loop {
        let answer = http.get(path).await;
        let value = answer.json(answer.status);
        if answer.status == 200 && wanted(&value) {
            return value;
        }
        assert!(Instant::now() < deadline, "{path} is still {value:#}");
        sleep(POLL).await;
    }
}

/// Waits until `@system` has these events about a host, and no others.
async fn announced(http: &Http, host: &str, states: &[&str]) {
    let wanted: Vec<_> =
        states.iter().map(|state| json!(format!("aqueduct.host.{state}"))).collect();
    until(http, "/v1/channels/@system/events?max=1000", |page| {
        let events = page["events"].as_array().unwrap().iter().map(|found| &found["event"]);
        let is_of_hosts = |event: &&Value| event["type"].as_str().unwrap().contains(".host.");
        let events = events.filter(is_of_hosts).filter(|event| event["subject"] == host);
        events.map(|event| &event["type"]).eq(&wanted)
    })
    .await;
}

#[tokio::test]
async fn a_host_speaks_only_for_itself_and_is_drained_down_and_forgotten() {
    let cluster = secured_cluster(2, "").await;
    let leader = cluster.leader().await;
    let (at_leader, http) = (http(&cluster, leader), http(&cluster, leader % 2 + 1));
    let nodes = until(&http, "/v1/hosts", |list| list["hosts"][1]["disk"].is_u64()).await;
    assert_eq!(
        (&nodes["hosts"][1]["name"], &nodes["hosts"][1]["node"]),
        (&json!("node.2"), &json!(2))
    );
    assert_eq!(http.get("/v1/traffic/web").await.json(404)["error"]["code"], "unknown_pool");

    let user = http.json("POST", "/v1/users", json!({"name": "web1", "hosts": ["web1"]})).await;
    let token = user.json(201)["token"].as_str().unwrap().to_string();
    let agent = client(&cluster, &token);
    let refusal = async |report| match agent.report_host(&report).await {
        Err(AdminError::Refused(why)) => why,
        other => panic!("{other:?}"),
    };
    let foreign = refusal(report("web2", 0)).await;
    assert!(
        foreign.code == Code::NotAllowed && foreign.to_string().contains("'web2'"),
        "{foreign}"
    );
    assert_eq!(refusal(report("web1", 101)).await.code, Code::BadRequest);
    for (method, path) in [("GET", "/v1/hosts"), ("POST", "/v1/hosts/web1/drain")] {
        let http = Http::new(&cluster.local.http_addrs()[0]).token(&token);
        http.send(method, path, "").await.json(403);
    }

    let reporting = tokio::spawn(repeat(&cluster, &token, report("web1", 25)));
    let answer = agent.report_host(&report("web1", 25)).await.unwrap();
    assert_eq!((answer.host.weight, answer.pool.unwrap().hosts[0].weight), (75, 75));
    let traffic = async || weights(&http.get("/v1/traffic/web").await.json(200));
    assert_eq!(traffic().await, json!([["web1", "up", 75]]));
    let metrics = String::from_utf8_lossy(&at_leader.get("/metrics").await.body).into_owned();
    assert!(metrics.contains(r#"aqueduct_host_weight{host="web1",pool="web"} 75"#), "{metrics}");
    http.send("POST", "/v1/hosts/web1/drain", "").await.json(200);
    assert_eq!(traffic().await, json!([["web1", "draining", 0]]));
    assert_eq!(http.send("POST", "/v1/hosts/web1/resume", "").await.json(200)["weight"], 75);

    reporting.abort();
    let sent = Instant::now();
    agent.report_host(&report("web1", 25)).await.unwrap();
    let list = until(&http, "/v1/hosts", |list| list["hosts"][2]["state"] == "down").await;
    let (host, silent) = (&list["hosts"][2], sent.elapsed());
    assert!((DOWN_AFTER..DOWN_AFTER * 3).contains(&silent), "down after {silent:?}");
    assert!(host["cpu"] == 25 && host["age_ms"].as_u64() >= Some(HOST_DOWN_AFTER_MS), "{host}");
    http.send("DELETE", "/v1/hosts/web1", "").await.json(200);
    let unknown = http.send("DELETE", "/v1/hosts/web1", "").await.json(404);
    assert_eq!(unknown["error"]["code"], "unknown_host");
    announced(&http, "web1", &["up", "draining", "up", "down"]).await;

    http.json("PATCH", "/v1/users/web1", json!({"hosts": ["web2"]})).await.json(200);
    assert_eq!(refusal(report("web1", 0)).await.code, Code::NotAllowed);
    agent.report_host(&report("web2", 0)).await.unwrap();
    cluster.audit().await;
}

#[tokio::test]
async fn a_failover_marks_nobody_down_and_weights_hold_without_a_leader() {
    let mut cluster = cluster(3, &[]).await;
    let mut agents = JoinSet::new();
    for (name, cpu) in [("busy", 90), ("drained", 0), ("idle", 0)] {
        client(&cluster, "").report_host(&report(name, cpu)).await.unwrap();
        agents.spawn(repeat(&cluster, "", report(name, cpu)));
    }
    cluster.lines(&["hosts", "drain", "drained"]).await;
    let wanted = json!([["busy", "up", 10], ["drained", "draining", 0], ["idle", "up", 100]]);
    let hold = async |http: &Http, time: Duration| {
        let start = Instant::now();
        loop {
            let answer = http.get("/v1/traffic/web").await.json(200);
            assert_eq!(weights(&answer), wanted);
            if start.elapsed() > time {
                return answer;
            }
            sleep(POLL).await;
        }
    };
    let first = cluster.leader().await;
    let others = [first % 3 + 1, (first + 1) % 3 + 1];
    // A node's copy is the answer to its own report, so wait for one that is newer than the drain.
    let drained = Instant::now();
    until(&http(&cluster, first), "/v1/hosts", |list| {
        let since = drained.elapsed().saturating_sub(POLL * 4).as_millis() as u64;
        others.iter().all(|id| list["hosts"][*id as usize - 1]["age_ms"].as_u64() < Some(since))
    })
    .await;

    cluster.local.node(first).unwrap().kill().await.unwrap();
    hold(&http(&cluster, others[0]), DOWN_AFTER + POLL * 10).await;
    let is_down = |list: &Value| list["hosts"][first as usize - 1]["state"] == "down";
    until(&http(&cluster, others[0]), "/v1/hosts", is_down).await;

    let second = cluster.leader().await;
    let last = http(&cluster, others.into_iter().find(|id| *id != second).unwrap());
    cluster.local.node(second).unwrap().signal(Signal::STOP).unwrap();
    let held = hold(&last, DOWN_AFTER + POLL * 10).await;
    assert!(held["stale_ms"].as_u64() >= Some(HOST_DOWN_AFTER_MS), "{held}");
    cluster.local.node(second).unwrap().signal(Signal::CONT).unwrap();
    until(&last, "/v1/traffic/web", |answer| answer["stale_ms"].as_u64() < Some(500)).await;
    hold(&last, POLL * 10).await;

    // Events are in order, so none about the failovers follows this one.
    cluster.lines(&["hosts", "resume", "drained"]).await;
    announced(&last, "drained", &["up", "draining", "up"]).await;
    announced(&last, "busy", &["up"]).await;
    announced(&last, "idle", &["up"]).await;
}
