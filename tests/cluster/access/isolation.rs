//! A user learns nothing of other channels, and gets nothing from another user's ids.

use std::time::Instant;

use aqueduct::types::{Code, LaneId, ProxyId, Rejection};
use aqueduct::unstable::wire::{LaneTarget, Service};
use serde_json::{Value, json};

use super::connections::{
    Admin, Wire, ack, durable, leader_and_follower, name, open_lane, subscriber,
};
use crate::support::{
    CLIENT_TOKEN, CLUSTER_TOKEN, Cluster, SOON, both, json_lines, secured_cluster,
};

/// A value that only events have.
const VALUE: &str = "card-4711";

async fn run(cluster: &Cluster, line: &str) -> Vec<Value> {
    cluster.lines(&line.split(' ').collect::<Vec<_>>()).await
}

/// Creates a channel with one event, on which the filter of its proxy `picky` fails, so that the event
/// becomes a dead letter. It stays pending for the proxy `all`.
async fn channel_with_dead_letter(cluster: &Cluster, channel: &str) {
    run(cluster, &format!("channel create {channel}")).await;
    run(cluster, &format!("proxy create {channel} all")).await;
    let picky = "picky --filter card>1 --qos on_filter_error=dead_letter";
    run(cluster, &format!("proxy create {channel} {picky}")).await;
    run(cluster, &format!("pub {channel} x --field card={VALUE}")).await;
    let is_dead = |found: &Value| found["name"] == format!("{channel}.dead");
    let has_letter =
        |status: &Value| status["channels"].as_array().is_some_and(|all| all.iter().any(is_dead));
    cluster.until("the event is a dead letter", has_letter).await;
}

/// Everything that a refusal says, with the name of the channel taken out.
fn text<T>(outcome: Result<T, Rejection>, channel: &str) -> String {
    format!("{:?}", outcome.err().expect("a refusal")).replace(channel, "CHANNEL")
}

/// The refusals of all kinds of request about a channel.
async fn refusals(addr: &str, token: &str, channel: &str) -> Vec<String> {
    let mut wire = Wire::open(addr, token).await.expect("connect");
    let mut texts = vec![
        text(wire.lane(open_lane(channel, LaneTarget::Fresh)).await, channel),
        text(wire.attach(subscriber(channel, 1)).await, channel),
        text(wire.attach(durable(channel, "all")).await, channel),
    ];
    let admin = Admin::open(addr, token).await.expect("connect");
    let target = json!({"proxy": {"channel": channel, "proxy": "all"}});
    for (operation, arguments) in [
        ("Channel", json!({"name": channel})),
        ("CreateChannel", json!({"name": channel, "qos": {}})),
        ("Qos", json!({"target": target})),
        ("Event", json!({"channel": channel, "seq": 1})),
        ("Explain", json!({"channel": channel})),
        ("DeadLetters", json!({"channel": channel, "from": 1, "limit": 9})),
        ("DeadLetter", json!({"channel": channel, "seq": 1})),
    ] {
        texts.push(text(admin.call(operation, &arguments).await, channel));
    }
    texts
}

#[tokio::test]
async fn a_channel_without_rights_looks_like_a_missing_one() {
    let cluster = secured_cluster(2, "").await;
    channel_with_dead_letter(&cluster, "shop").await;
    channel_with_dead_letter(&cluster, "shop.eu").await;
    // The pattern fits the name `shop.dead`, but those are the events of `shop`.
    let rights = ["--publish", "shop.*", "--consume", "shop.*", "--manage", "shop.*"];
    let user = cluster.add_user("eu", &rights).await;
    let member = run(&cluster, "clusters add far --publish shop.eu --consume shop.eu").await;
    let member = member[0]["token"].as_str().expect("a token");

    for addr in leader_and_follower(&cluster).await {
        let admin = Admin::open(&addr, &user).await.expect("connect");
        let listed = admin.call("Channels", &json!({})).await.expect("a list");
        let names: Vec<_> =
            listed["channels"].as_array().into_iter().flatten().map(|c| &c["name"]).collect();
        assert_eq!(names, ["shop.eu", "shop.eu.dead"]);
        let typo = text(admin.call("Channel", &json!({"name": "shop.e"})).await, "shop.e");
        assert!(typo.contains("UnknownChannel") && !typo.contains("shop"), "{typo}");

        let mut root = Wire::open(&addr, CLIENT_TOKEN).await.expect("connect");
        let lane = root.lane(open_lane("shop", LaneTarget::Fresh)).await.expect("a lane").lane;
        let proxy = root.attach(durable("shop", "all")).await.expect("a proxy").proxy;
        for token in [user.as_str(), member] {
            for (hidden, missing) in [("shop", "nothing"), ("shop.dead", "nothing.dead")] {
                assert_eq!(
                    refusals(&addr, token, hidden).await,
                    refusals(&addr, token, missing).await
                );
            }
            let mut wire = Wire::open(&addr, token).await.expect("connect");
            let hidden = wire.settle(ack(proxy.expect("an id"))).await;
            assert!(
                hidden.as_ref().is_err_and(|why| !format!("{why:?}").contains("shop")),
                "{hidden:?}"
            );
            let missing = wire.settle(ack(ProxyId(999_999))).await;
            // A bridge must be able to tell that its proxy was removed.
            assert!(token == member || hidden == missing, "{hidden:?} {missing:?}");
            let by_id = |lane| open_lane("shop.eu", LaneTarget::Existing(lane));
            let hidden = wire.lane(by_id(lane)).await;
            assert!(hidden.is_err());
            assert_eq!(hidden, wire.lane(by_id(LaneId { index: 999_999, position: 0 })).await);
        }
    }
    assert_eq!(run(&cluster, "proxy show shop all").await[0]["pending"], 1);
}

#[tokio::test]
async fn only_consumers_see_values_of_events() {
    let cluster = secured_cluster(1, "").await;
    channel_with_dead_letter(&cluster, "orders").await;
    // The bridge's peer is this cluster's HTTP port, so it never connects.
    let nowhere = &cluster.local.nodes[0].ready.http_addr;
    run(&cluster, &format!("bridge add up --to {nowhere} --export orders --filter card>1")).await;
    run(&cluster, &format!("pub orders x --field card={VALUE}")).await;

    let orders = json!({"channel": "orders"});
    let quoting = [
        ("Filters", orders.clone()),
        ("BridgeFilters", json!({})),
        ("DeadLetters", json!({"channel": "orders", "from": 1, "limit": 9})),
        ("Purge", json!({"channel": "orders", "proxy": "all", "filter": "card > 1"})),
        ("Explain", json!({"channel": "orders", "seq": 1})),
    ];
    let addr = &cluster.servers();
    let root = Admin::open(addr, CLIENT_TOKEN).await.expect("connect");
    let deadline = Instant::now() + SOON;
    for (operation, arguments) in &quoting {
        while !format!("{:?}", root.call(operation, arguments).await).contains(VALUE) {
            assert!(Instant::now() < deadline, "{operation} quotes no value");
        }
    }

    let others = [
        ("Status", json!({"stale": false})),
        ("Channel", json!({"name": "orders.dead"})),
        ("Explain", orders),
        ("Bridges", json!({})),
        ("Connections", json!({})),
    ];
    for (user, rights) in [
        ("monitor", ["--role", "monitor"]),
        ("manager", ["--manage", "orders"]),
        ("publisher", ["--publish", "orders"]),
    ] {
        let admin =
            Admin::open(addr, &cluster.add_user(user, &rights).await).await.expect("connect");
        for (operation, arguments) in quoting.iter().chain(&others) {
            let answer = format!("{:?}", admin.call(operation, arguments).await);
            assert!(!answer.contains(VALUE), "{user} reads a value in {operation}: {answer}");
        }
    }
}

#[tokio::test]
async fn a_delivery_belongs_to_the_user_who_got_it() {
    let cluster = secured_cluster(1, "").await;
    let ann = cluster.add_user("ann", &["--consume", "default"]).await;
    let bob = cluster.add_user("bob", &["--consume", "default"]).await;
    let eve = cluster.add_user("eve", &["--consume", "other"]).await;
    run(&cluster, "pub default x").await;
    let pull =
        ["pull", "default", "--name", "work", "--ack", "manual", "--wait", "60", "-o", "jsonl"];
    let pulled = json_lines(&cluster.run_as(&ann, &pull).await);
    let token = pulled[0]["token"].as_str().expect("a delivery token");

    for (user, verb) in [(&bob, "ack"), (&bob, "nack"), (&bob, "touch"), (&eve, "ack")] {
        let output = cluster.run_as(user, &[verb, "default", "work", token]).await;
        assert_eq!(output.status.code(), Some(3), "{verb}: {}", both(&output));
    }
    // Without the token, by its sequence.
    let mut wire = Wire::open(&cluster.servers(), &bob).await.expect("connect");
    let proxy = wire.attach(durable("default", "work")).await.expect("users share a proxy").proxy;
    let settled = wire.settle(ack(proxy.expect("an id"))).await;
    assert!(matches!(settled, Ok(0) | Err(_)), "{settled:?}");
    assert_eq!(run(&cluster, "proxy show default work").await[0]["in_flight"], 1);

    let output = cluster.run_as(&ann, &["ack", "default", "work", token]).await;
    assert!(output.status.success(), "{}", both(&output));
    assert_eq!(run(&cluster, "proxy show default work").await[0]["acked"], 1);
}

#[tokio::test]
async fn a_lane_belongs_to_the_user_who_made_it() {
    let cluster = secured_cluster(1, "").await;
    let connect = async |user, rights: &[&str]| {
        Wire::open(&cluster.servers(), &cluster.add_user(user, rights).await)
            .await
            .expect("connect")
    };
    let mut ann = connect("ann", &["--publish", "default"]).await;
    let mut bob = connect("bob", &["--publish", "default"]).await;
    let mut boss = connect("boss", &["--publish", "default", "--manage", "default"]).await;
    let mut root = Wire::open(&cluster.servers(), CLIENT_TOKEN).await.expect("connect");

    for (owner, lane) in [(&mut ann, "of-ann"), (&mut root, "of-root")] {
        let named = || open_lane("default", LaneTarget::Named(name(lane)));
        let first = named();
        let opened = owner.lane(first.clone()).await.expect("a new lane");
        for (target, code) in [
            (first.target, Code::NotAllowed),
            (LaneTarget::Existing(opened.lane), Code::UnknownLane),
            (LaneTarget::Reopened(opened.lane), Code::UnknownLane),
        ] {
            // Not even with the owner's client id.
            let mut open = open_lane("default", target);
            (open.opener.client, open.opener.attempt) = (first.opener.client, 2);
            let refusal = bob.lane(open).await.expect_err("it is not bob's");
            assert_eq!(refusal.code, code, "{lane}: {refusal}");
        }
        assert_eq!(owner.lane(named()).await.expect("its own lane").epoch, opened.epoch + 1);
        boss.lane(named()).await.expect("`manage` takes a lane over");
    }
}

#[tokio::test]
async fn a_client_cannot_pass_for_a_relaying_node() {
    let cluster = secured_cluster(1, "").await;
    let user = cluster.add_user("ann", &[]).await;
    let node = &cluster.local.nodes[0].ready;
    for service in [Service::RelayData, Service::RelayAdmin, Service::Peer] {
        for (addr, token) in [
            (&node.client_addr, user.as_str()),
            (&node.client_addr, CLUSTER_TOKEN),
            (&node.admin_addr, &user),
            (&node.peer_addr, &user),
            (&node.peer_addr, CLIENT_TOKEN),
        ] {
            assert!(Wire::to(service, addr, token).await.is_err(), "{service:?} at {addr}");
        }
    }
}
