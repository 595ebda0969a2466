//! A right on a proxy: what it allows, what it keeps from its user, and how it is changed.

use aqueduct::client::{Client, Job, JobError, Options, SubscribeOptions};
use aqueduct::types::{Code, Start};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::connections::{Admin, Wire, ack, durable, leader_and_follower, name, subscriber};
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, SOON, both, secured_cluster};

/// The path of something in the channel `default`.
fn path(rest: &str) -> String {
    format!("/v1/channels/default/{rest}")
}

/// Creates a proxy, makes its first event a dead letter, and returns the token of its second.
async fn fail_one_and_hold_one(http: &Http, proxy: &str) -> Value {
    let route = path(&format!("proxies/{proxy}"));
    http.json("PUT", &route, json!({"from": "all"})).await.json(201);
    let mut tokens = Vec::new();
    for _ in 0..2 {
        let pull = json!({"max": 1, "wait_ms": 20_000, "lease_ms": 600_000});
        let pulled = http.json("POST", &format!("{route}/pull"), pull).await.json(200);
        tokens.push(pulled["deliveries"][0]["token"].clone());
    }
    let give_up = json!({"give_up": [tokens[0]], "reason": proxy});
    http.json("POST", &format!("{route}/settle"), give_up).await.json(200);
    tokens.remove(1)
}

#[tokio::test]
async fn a_right_on_a_proxy_reaches_its_events_and_no_others() {
    let cluster = secured_cluster(1, "").await;
    let token = cluster.add_user("ann", &["--consume", "default/mine*"]).await;
    let http = Http::new(&cluster.local.http_addrs()[0]);
    let root = http.token(CLIENT_TOKEN);
    let ann = http.token(&token);
    for _ in 0..3 {
        root.json("POST", &path("events?type=salary"), json!(7)).await.json(200);
    }
    let theirs = fail_one_and_hold_one(&root, "theirs").await;
    let mine = fail_one_and_hold_one(&ann, "mine").await;

    for rest in [
        "events",
        "events/1",
        "subjects",
        "subjects/a",
        "explain?seq=1",
        "explain?seq=1&proxy=theirs",
        "dead-letters/1",
        "dead-letters?proxy=theirs",
    ] {
        assert_eq!(ann.get(&path(rest)).await.status, 403, "{rest}");
    }
    let stream = ann.header("accept", "text/event-stream");
    assert_eq!(stream.get(&path("events")).await.status, 403);
    let transaction = |proxy: &str, token: &Value| json!({"ack": [{"channel": "default", "proxy": proxy, "token": token}]});
    for (method, route, body) in [
        ("PUT", path("proxies/new"), json!({})),
        ("PUT", path("proxies/mine2"), json!({"webhook": {"url": "http://127.0.0.1:1/"}})),
        ("PUT", "/v1/channels/default.dead/proxies/mine".into(), json!({})),
        ("POST", path("proxies/theirs/pull"), json!({})),
        ("POST", path("proxies/theirs/settle"), json!({"ack": [theirs]})),
        ("POST", "/v1/transactions".into(), transaction("theirs", &theirs)),
        ("POST", "/v1/transactions".into(), transaction("mine", &theirs)),
    ] {
        assert_eq!(ann.json(method, &route, body).await.status, 403, "{method} {route}");
    }
    ann.json("POST", &path("proxies/mine/settle"), json!({"ack": [theirs]})).await.json(200);
    assert_eq!(root.get(&path("proxies/theirs")).await.json(200)["acked"], 0);

    let letters = ann.get(&path("dead-letters")).await.json(200);
    assert_eq!(letters["matched"], 1, "{letters}");
    assert_eq!(letters["letters"][0]["reason"], "terminated by consumer: mine", "{letters}");
    assert_eq!(letters["letters"][0]["type"], "salary", "{letters}");
    assert_eq!(ann.get(&path("dead-letters/2")).await.json(200)["event"]["data"], 7);
    let explained = ann.get(&path("explain?seq=1&proxy=mine")).await.json(200);
    assert_eq!(explained["proxies"][0]["state"], "dead_lettered", "{explained}");
    let other_type = json!({"from": "all", "types": ["other"]});
    ann.json("PUT", &path("proxies/mine3"), other_type).await.json(201);
    for (rest, shows_type) in [
        ("proxies/mine/jobs", true),
        ("proxies/theirs/jobs", false),
        ("explain?seq=3&proxy=mine3", false),
    ] {
        let answer = ann.get(&path(rest)).await.json(200).to_string();
        assert_eq!(answer.contains("salary"), shows_type, "{rest}: {answer}");
    }
    ann.json("POST", "/v1/transactions", transaction("mine", &mine)).await.json(200);

    let addr = &cluster.local.servers()[0];
    let admin = Admin::open(addr, &token).await.expect("connect");
    for (channel, count) in [("default", 0), ("default.dead", 1)] {
        let page = admin.call("Identities", &json!({"channel": channel, "seqs": [1, 2]})).await;
        assert_eq!(page.expect("a page").to_string().matches("salary").count(), count, "{channel}");
    }
    let mut of_root = Wire::open(addr, CLIENT_TOKEN).await.expect("connect");
    let id = of_root.attach(durable("default", "theirs")).await.expect("root attaches").proxy;
    let mut wire = Wire::open(addr, &token).await.expect("connect");
    for refusal in [
        wire.attach(subscriber("default", 1)).await.err(),
        wire.attach(durable("default", "theirs")).await.err(),
        wire.settle(ack(id.expect("a durable proxy"))).await.err(),
    ] {
        let refusal = refusal.expect("it is refused");
        assert_eq!(refusal.code, Code::NotAllowed, "{refusal}");
        assert!(refusal.message.contains("default/mine*"), "{refusal}");
    }
}

#[tokio::test]
async fn a_right_on_a_proxy_serves_consumers_until_it_is_withdrawn() {
    let cluster = secured_cluster(2, "").await;
    let token = cluster.add_user("ann", &["--consume", "news,default/mine*"]).await;
    cluster.lines(&["pub", "default", "hello"]).await;

    let client = Client::connect(Options::new(cluster.local.servers()).token(&token)).await;
    let jobs = SubscribeOptions::durable(name("mine")).from(Start::All);
    let (stop, stopped) = oneshot::channel::<()>();
    let worker = client.expect("connect").worker(name("default"), jobs).until(stopped);
    let worker = tokio::spawn(worker.run(|_: Job| async { Ok::<(), JobError>(()) }));
    cluster.until("the job is done", |s| s["channels"][0]["proxies"][0]["acked"] == 1).await;
    drop(stop);
    tokio::time::timeout(SOON, worker).await.expect("the worker stops").unwrap().unwrap();
    let sub = ["sub", "default", "--name", "mine2", "--from", "all", "--max", "1"];
    let output = cluster.run_as(&token, &sub).await;
    assert!(output.status.success() && both(&output).contains("hello"), "{}", both(&output));

    // A released client writes back only what it knows.
    let root = Http::new(&cluster.local.http_addrs()[0]).token(CLIENT_TOKEN);
    for (consume, proxies) in [
        (json!(["news"]), json!(["default/mine*"])),
        (json!(["news", "a/b", "default/mine*"]), json!(["a/b", "default/mine*"])),
    ] {
        let user = root.json("PATCH", "/v1/users/ann", json!({"consume": consume})).await.json(200);
        assert_eq!(user["rights"]["consume"], json!(["news"]));
        assert_eq!(user["rights"]["consume_proxies"], proxies);
    }
    let shown = both(&cluster.run_as(&token, &["user", "whoami"]).await);
    assert!(shown.contains("default/mine*"), "{shown}");

    let mut wires = Vec::new();
    for addr in leader_and_follower(&cluster).await {
        let mut wire = Wire::open(&addr, &token).await.expect("connect");
        wire.attach(durable("default", "mine")).await.expect("it may consume");
        wires.push(wire);
    }
    cluster.lines(&["user", "set", "ann", "--consume", "news"]).await;
    for mut wire in wires {
        wire.closed().await;
    }
    let refused = both(&cluster.run_as(&token, &sub).await);
    assert!(refused.contains("lacks the right `consume`"), "{refused}");
}
