//! Consuming over HTTP: pull and settle here, listings and streams in `reading`.

mod reading;
mod repeats;
mod settling_pulls;

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::client::{Answer, Http};
use crate::support::{CLIENT_TOKEN, Cluster, cluster, secured_cluster};

const PULL: &str = "/v1/channels/jobs/proxies/work/pull";
const SETTLE: &str = "/v1/channels/jobs/proxies/work/settle";

/// A client of each node, by id from 1.
fn nodes(cluster: &Cluster) -> Vec<Http> {
    cluster.local.http_addrs().into_iter().map(Http::new).collect()
}

/// A client of a node that does not lead.
async fn follower(cluster: &Cluster) -> Http {
    nodes(cluster).swap_remove(cluster.leader().await as usize % 3)
}

/// Runs a command whose words have no spaces.
async fn run(cluster: &Cluster, command: &str) -> Vec<Value> {
    cluster.lines(&command.split(' ').collect::<Vec<_>>()).await
}

/// Creates the channel `jobs` and its proxy `work`, with these further flags.
async fn define(cluster: &Cluster, flags: &str) {
    run(cluster, "channel create jobs").await;
    run(cluster, format!("proxy create jobs work {flags}").trim()).await;
}

async fn publish(cluster: &Cluster, count: u64) {
    run(cluster, &format!("pub jobs --count {count} --size 32")).await;
}

/// Waits until a number in the status of the proxy `work` is `wanted`.
async fn until_proxy(cluster: &Cluster, field: &str, wanted: u64) {
    let has_it = |status: &Value| {
        let channels = status["channels"].as_array().into_iter().flatten();
        let mut proxies = channels.flat_map(|c| c["proxies"].as_array().into_iter().flatten());
        proxies.any(|proxy| proxy["name"] == "work" && proxy[field] == wanted)
    };
    cluster.until(&format!("{field} is {wanted}"), has_it).await;
}

fn list(value: &Value) -> Vec<Value> {
    value.as_array().unwrap_or_else(|| panic!("not a list: {value}")).clone()
}

fn column(rows: &[Value], field: &str) -> Vec<Value> {
    rows.iter().map(|row| row[field].clone()).collect()
}

async fn pull(http: &Http, request: Value) -> Vec<Value> {
    list(&http.json("POST", PULL, request).await.json(200)["deliveries"])
}

/// Starts a poll that waits as long as it may.
fn poll(http: &Http, mut request: Value) -> JoinHandle<Answer> {
    let http = http.clone();
    request["wait_ms"] = 60_000.into();
    tokio::spawn(async move { http.json("POST", PULL, request).await })
}

/// For each token `ok`, or the code of its error.
async fn settle_at(http: &Http, path: &str, request: Value) -> Vec<String> {
    outcomes(&http.json("POST", path, request).await.json(200))
}

fn outcomes(answer: &Value) -> Vec<String> {
    let results = list(&answer["results"]);
    let word = |result: &Value| {
        assert_eq!(result["ok"], result["error"].is_null(), "{result}");
        result["error"]["code"].as_str().unwrap_or("ok").to_string()
    };
    results.iter().map(word).collect()
}

async fn settle(http: &Http, request: Value) -> Vec<String> {
    settle_at(http, SETTLE, request).await
}

#[tokio::test]
async fn each_verdict_is_given_by_token_at_another_node() {
    let cluster = cluster(3, &[]).await;
    define(&cluster, "").await;
    publish(&cluster, 4).await;
    let nodes = nodes(&cluster);
    let pulled = list(&nodes[0].send("POST", PULL, "").await.json(200)["deliveries"]);
    assert_eq!(column(&pulled, "seq"), [1, 2, 3, 4]);
    let printed = run(&cluster, "events ls jobs --cloud-events").await;
    assert_eq!(column(&pulled, "event"), printed);

    let t = column(&pulled, "token");
    let verdicts = json!({
        "ack": [t[0], "junk"], "nack": [t[1]], "touch": [t[2]], "give_up": [t[3]], "reason": "no stock"
    });
    assert_eq!(settle(&nodes[1], verdicts.clone()).await, ["ok", "bad_request", "ok", "ok", "ok"]);
    let again = pull(&nodes[2], json!({"wait_ms": 30_000})).await;
    assert_eq!(
        (column(&again, "seq"), column(&again, "delivery")),
        (vec![json!(2)], vec![json!(2)])
    );
    let repeated = ["already_settled", "bad_request", "lease_ended", "ok", "already_settled"];
    assert_eq!(settle(&nodes[2], verdicts).await, repeated);

    // One message acknowledges these, and still each gets its own result.
    let never = t[0].as_str().unwrap().replacen("-1-", "-99-", 1);
    let acks = json!({"ack": [t[0], t[1], never, t[2]]});
    assert_eq!(settle(&nodes[0], acks).await, ["already_settled", "ok", "lease_ended", "ok"]);
    until_proxy(&cluster, "pending", 0).await;
    let letter = nodes[0].get("/v1/channels/jobs.dead/events/1").await.json(200);
    assert!(letter["dead_letter"]["reason"].as_str().unwrap().contains("no stock"), "{letter}");
    cluster.audit().await;
}

#[tokio::test]
async fn many_tokens_share_their_commits() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "").await;
    publish(&cluster, 1000).await;
    let http = &nodes(&cluster)[0];
    let applied = async || {
        let status = cluster.status().await.unwrap();
        status["nodes"][0]["applied"].as_u64().unwrap_or_else(|| panic!("{status}"))
    };
    for (action, entries_max) in [("ack", 5), ("give_up", 200)] {
        let tokens = column(&pull(http, json!({"max": 500})).await, "token");
        let before = applied().await;
        assert_eq!(settle(http, json!({ action: tokens })).await, ["ok"; 500]);
        let entries = applied().await - before;
        assert!(entries <= entries_max, "{action} took {entries} entries");
    }
    until_proxy(&cluster, "pending", 0).await;
}

#[tokio::test]
async fn wrong_requests_are_refused_and_create_nothing() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "").await;
    let http = &nodes(&cluster)[0];
    for (path, body, status) in [
        ("/v1/channels/jobs/proxies/typo/pull", json!({}), 404),
        ("/v1/channels/typo/proxies/work/pull", json!({}), 404),
        ("/v1/channels/jobs/proxies/typo/settle", json!({"ack": ["1-1-1-1"]}), 404),
        (PULL, json!({"max": 0}), 400),
        (PULL, json!({"max": 1001}), 400),
        (PULL, json!({"wait_ms": 60_001}), 400),
        (PULL, json!({"wait": 1}), 400),
        (PULL, json!({"settle": {"acks": []}}), 400),
        (PULL, json!({"settle": {"snooze": ["17-4211-93-1"]}}), 400),
        (SETTLE, json!({"acks": []}), 400),
        (SETTLE, json!({"delay_ms": 604_800_001}), 400),
        (SETTLE, json!({"snooze": ["17-4211-93-1"]}), 400),
        (SETTLE, json!({"ack": vec!["1-1-1-1"; 10_001]}), 400),
    ] {
        assert!(http.json("POST", path, body).await.json(status)["error"]["message"].is_string());
    }
    let waiting = poll(http, json!({}));
    until_proxy(&cluster, "clients", 1).await;
    run(&cluster, "proxy rm jobs work").await;
    assert_eq!(waiting.await.unwrap().json(404)["error"]["code"], "unknown_proxy");
    http.send("POST", PULL, "").await.json(404);
    let status = cluster.status().await.unwrap();
    assert!(list(&status["channels"]).iter().all(|c| c["proxies"] == json!([])), "{status}");
}

#[tokio::test]
async fn a_token_opens_only_its_own_proxy_for_its_own_user() {
    let cluster = secured_cluster(1, "").await;
    define(&cluster, "").await;
    run(&cluster, "proxy create jobs other").await;
    run(&cluster, "channel create mail").await;
    run(&cluster, "proxy create mail work").await;
    publish(&cluster, 2).await;
    let http = &nodes(&cluster)[0];
    let ann = http.token(&cluster.add_user("ann", &["--consume", "*"]).await);
    let bob = http.token(&cluster.add_user("bob", &["--consume", "jobs"]).await);
    let eve = http.token(&cluster.add_user("eve", &["--publish", "jobs"]).await);
    let t = column(&pull(&ann, json!({"max": 1})).await, "token");
    let all = json!({"ack": t, "nack": t, "touch": t, "give_up": t});
    for path in ["/v1/channels/jobs/proxies/other/settle", "/v1/channels/mail/proxies/work/settle"]
    {
        assert_eq!(settle_at(&ann, path, all.clone()).await, ["unknown_proxy"; 4]);
    }
    assert_eq!(settle(&bob, all.clone()).await, ["not_allowed"; 4]);
    eve.json("POST", SETTLE, all).await.json(403);
    eve.send("POST", PULL, "").await.json(403);
    eve.get("/v1/channels/jobs/events").await.json(403);
    let own = column(&pull(&bob, json!({})).await, "token");
    assert_eq!(settle(&bob, json!({"ack": [t[0], own[0]]})).await, ["not_allowed", "ok"]);
    assert_eq!(settle(&ann, json!({"ack": t})).await, ["ok"]);

    until_proxy(&cluster, "clients", 0).await;
    let waiting = poll(&bob, json!({}));
    until_proxy(&cluster, "clients", 1).await;
    run(&cluster, "user rm bob --yes").await;
    waiting.await.unwrap().json(401);
    assert!(pull(&http.token(CLIENT_TOKEN), json!({})).await.is_empty());
}

#[tokio::test]
async fn a_cancelled_poll_takes_nothing_and_a_vanished_worker_loses_its_lease() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "--qos ack_wait=1s").await;
    let http = &nodes(&cluster)[0];
    let waiting = poll(http, json!({}));
    until_proxy(&cluster, "clients", 1).await;
    waiting.abort();
    until_proxy(&cluster, "clients", 0).await;
    publish(&cluster, 1).await;
    for (delivery, marked) in [(1, false), (2, true)] {
        let pulled = pull(http, json!({"wait_ms": 30_000})).await;
        assert_eq!(column(&pulled, "delivery"), [delivery]);
        assert_eq!(column(&pulled, "maybe_redelivered"), [marked]);
    }
}

#[tokio::test]
async fn an_exclusive_proxy_stays_with_one_named_worker() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "--qos exclusive_consumer=true --qos ack_wait=8s").await;
    publish(&cluster, 3).await;
    let http = &nodes(&cluster)[0];
    http.send("POST", PULL, "").await.json(400);
    let request = json!({"consumer": "a", "max": 1, "wait_ms": 30_000});
    let first = pull(http, request.clone()).await;
    let standby = poll(http, json!({"consumer": "b"}));
    until_proxy(&cluster, "clients", 2).await;
    let second = pull(http, request).await;
    assert_eq!((&second[0]["seq"], &second[0]["fencing"]), (&json!(2), &first[0]["fencing"]));
    http.json("POST", PULL, json!({"consumer": "b"})).await.json(429);
    assert_eq!(settle(http, json!({"ack": column(&first, "token")})).await, ["ok"]);

    // The holder vanishes, and its lease ends.
    let taken_over = list(&standby.await.unwrap().json(200)["deliveries"]);
    assert_eq!(column(&taken_over, "seq"), [2, 3]);
    assert!(taken_over[0]["fencing"].as_u64() > first[0]["fencing"].as_u64());
    assert_eq!(settle(http, json!({"ack": column(&second, "token")})).await, ["fenced"]);
}

#[tokio::test]
async fn no_event_passes_one_that_an_exclusive_worker_has_nacked() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "--qos exclusive_consumer=true").await;
    publish(&cluster, 2).await;
    let http = &nodes(&cluster)[0];
    let request = json!({"consumer": "a", "max": 1, "wait_ms": 30_000});
    let mut events = pull(http, request.clone()).await;
    for mut nack in [json!({}), json!({"delay_ms": 0})] {
        nack["nack"] = json!(column(&events, "token"));
        assert_eq!(settle(http, nack).await, ["ok"]);
        events = pull(http, request.clone()).await;
        assert_eq!(column(&events, "seq"), [1]);
    }
}

#[tokio::test]
async fn an_exclusive_worker_may_pause_after_a_handover_until_its_last_lease_would_end() {
    let cluster = cluster(3, &[]).await;
    define(&cluster, "--qos exclusive_consumer=true --qos ack_wait=2m").await;
    publish(&cluster, 2).await;
    let nodes = nodes(&cluster);
    let request = json!({"consumer": "a", "max": 1, "wait_ms": 30_000});
    let first = pull(&nodes[0], request.clone()).await;
    assert_eq!(settle(&nodes[0], json!({"ack": column(&first, "token")})).await, ["ok"]);
    run(&cluster, "cluster transfer").await;
    until_proxy(&cluster, "clients", 1).await;

    assert!(pull(&nodes[1], json!({"consumer": "b", "wait_ms": 4_000})).await.is_empty());
    assert_eq!(pull(&nodes[0], request).await[0]["fencing"], first[0]["fencing"]);
}

#[tokio::test]
async fn polls_and_settlements_wait_through_the_death_of_the_leader() {
    let mut cluster = cluster(3, &[]).await;
    define(&cluster, "").await;
    let http = follower(&cluster).await;
    publish(&cluster, 1).await;
    let early = column(&pull(&http, json!({})).await, "token");
    assert_eq!(settle(&http, json!({"ack": early})).await, ["ok"]);
    until_proxy(&cluster, "clients", 0).await;
    let polls: Vec<_> = (0..20).map(|_| poll(&http, json!({"max": 1}))).collect();
    until_proxy(&cluster, "clients", 20).await;
    cluster.kill_leader().await;
    publish(&cluster, 20).await;
    let mut pulled = Vec::new();
    for poll in polls {
        pulled.extend(list(&poll.await.unwrap().json(200)["deliveries"]));
    }
    let seqs: BTreeSet<u64> = crate::support::seqs(&pulled);
    assert_eq!(seqs, (2..=21).collect());

    // The tokens outlast the leader that made them.
    let stopped = (1..=3).find(|id| !cluster.local.node(*id).unwrap().running()).unwrap();
    cluster.restart(stopped).await;
    cluster.audit().await;
    let http = follower(&cluster).await;
    cluster.kill_leader().await;
    assert_eq!(settle(&http, json!({"ack": column(&pulled, "token")})).await, ["ok"; 20]);
    until_proxy(&cluster, "acked", 21).await;
}

#[tokio::test]
async fn a_pull_warns_of_a_filter_that_fails() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "--filter total>1 --qos on_filter_error=dead_letter").await;
    run(&cluster, r#"pub jobs {"total":5}"#).await;
    let deadline = std::time::Instant::now() + crate::support::SOON;
    while run(&cluster, "proxy show jobs work").await[0]["dead_lettered"] != 1 {
        assert!(std::time::Instant::now() < deadline, "the event is not evaluated");
    }
    let pulled = nodes(&cluster)[0].json("POST", PULL, json!({})).await.json(200);
    assert!(pulled["warnings"].to_string().contains("but it has data.total"), "{pulled}");
}

#[tokio::test]
async fn a_pull_that_prefers_it_gets_each_body_once() {
    let cluster = cluster(1, &[]).await;
    define(&cluster, "").await;
    let http = nodes(&cluster).swap_remove(0);
    let sent = [
        ("application/json", " \"a\"\n", "json"),
        ("application/json", "null", "json"),
        ("text/plain", "\"a\"", "text"),
        ("application/json", "{", "binary"),
        ("text/plain", "", "none"),
    ];
    for (media, body, _) in sent {
        let sender = http.header("content-type", media);
        sender.send("POST", "/v1/channels/jobs/events", body).await.json(200);
    }
    until_proxy(&cluster, "pending", 5).await;
    let pulled = pull(&http.header("prefer", "body-once"), json!({"body_base64": true})).await;
    assert_eq!(column(&pulled, "data_format"), sent.map(|(_, _, format)| format));
    assert_eq!(pulled[0]["body_base64"], "ICJhIgo=");
    for event in column(&pulled, "event") {
        assert_eq!((event.get("data"), event.get("data_base64")), (None, None), "{event}");
        assert_eq!(event["specversion"], "1.0");
    }
}

#[tokio::test]
async fn only_the_node_of_an_exclusive_worker_takes_its_instance() {
    let cluster = cluster(3, &[]).await;
    define(&cluster, "--qos exclusive_consumer=true").await;
    let request = json!({"consumer": "w"});
    let answer = nodes(&cluster)[0].json("POST", PULL, request.clone()).await.json(200);
    let instance = answer["instance"].as_str().unwrap();
    for (node, status) in nodes(&cluster).iter().zip([200, 421, 421]) {
        let http = node.header("aqueduct-instance", instance);
        http.json("POST", PULL, request.clone()).await.json(status);
        http.json("POST", SETTLE, json!({})).await.json(status);
    }
}
