//! Changes of users hold for open connections, on every node, and after failures.

use std::time::{Duration, Instant};

use aqueduct::types::{Code, TokenDigest};
use aqueduct::unstable::wire::{LaneTarget, Service};
use serde_json::json;

use super::connections::{Admin, Wire, leader_and_follower, open_lane, subscriber};
use crate::support::{CLIENT_TOKEN, both, secured_cluster};

const RIGHTS: [&str; 4] = ["--publish", "default", "--consume", "default"];

/// An idle push consumer and an idle publisher at each address, and with `admin` an admin connection.
async fn idle_connections(addrs: &[String], token: &str, admin: bool) -> Vec<Wire> {
    let mut wires = Vec::new();
    for addr in addrs {
        let mut consumer = Wire::open(addr, token).await.expect("connect");
        consumer.attach(subscriber("default", 100)).await.expect("it may consume");
        let mut publisher = Wire::open(addr, token).await.expect("connect");
        publisher.lane(open_lane("default", LaneTarget::Fresh)).await.expect("it may publish");
        wires.extend([consumer, publisher]);
        if admin {
            wires.push(Wire::to(Service::Admin, addr, token).await.expect("connect"));
        }
    }
    wires
}

async fn closed_within_a_second(wires: Vec<Wire>, since: Instant) {
    for (number, mut wire) in wires.into_iter().enumerate() {
        wire.closed().await;
        let took = since.elapsed();
        assert!(took < Duration::from_secs(1), "connection {number} was closed after {took:?}");
    }
}

async fn assert_unauthorized(addrs: &[String], token: &str) {
    for addr in addrs {
        for service in [Service::Data, Service::Admin] {
            let refusal = Wire::to(service, addr, token).await.err().map(|why| why.code);
            assert_eq!(refusal, Some(Code::Unauthorized), "{service:?} at {addr}");
        }
    }
}

#[tokio::test]
async fn a_removed_user_is_disconnected_and_others_are_not() {
    let cluster = secured_cluster(2, "").await;
    let addrs = leader_and_follower(&cluster).await;
    let (ann, bob) =
        (cluster.add_user("ann", &RIGHTS).await, cluster.add_user("bob", &RIGHTS).await);
    let of_ann = idle_connections(&addrs, &ann, true).await;
    let of_bob = idle_connections(&addrs, &bob, false).await;

    cluster.lines(&["user", "rm", "ann", "--yes"]).await;
    closed_within_a_second(of_ann, Instant::now()).await;
    assert_unauthorized(&addrs, &ann).await;
    for mut wire in of_bob {
        wire.drain().await;
    }
    cluster.add_user("ann", &RIGHTS).await;
    assert_unauthorized(&addrs, &ann).await;
}

#[tokio::test]
async fn rights_are_widened_at_once_and_narrowed_within_a_second() {
    let cluster = secured_cluster(2, "").await;
    let addrs = leader_and_follower(&cluster).await;
    cluster.lines(&["channel", "create", "news"]).await;
    let token = cluster.add_user("ann", &RIGHTS).await;
    let mut wires = idle_connections(&addrs, &token, false).await;
    let mut admins = Vec::new();
    for addr in &addrs {
        admins.push(Admin::open(addr, &token).await.expect("connect"));
    }
    let news = json!({"name": "news"});

    cluster.lines(&["user", "set", "ann", "--publish", "default", "--publish", "news"]).await;
    for wire in &mut wires {
        wire.lane(open_lane("news", LaneTarget::Fresh)).await.expect("the new right holds");
    }
    for admin in &admins {
        admin.call("Channel", &news).await.expect("the new right holds");
    }

    cluster.lines(&["user", "set", "ann", "--publish", "other", "--consume", "other"]).await;
    let narrowed = Instant::now();
    for admin in &admins {
        assert_eq!(
            admin.call("Channel", &news).await.map_err(|why| why.code),
            Err(Code::NotAllowed)
        );
    }
    closed_within_a_second(wires, narrowed).await;
    let output = cluster.run_as(&token, &["sub", "default"]).await;
    assert_eq!(output.status.code(), Some(3));
    assert!(both(&output).contains("lacks the right `consume`"), "{}", both(&output));
}

#[tokio::test]
async fn both_tokens_work_until_a_rotation_ends() {
    let cluster = secured_cluster(2, "").await;
    let addrs = leader_and_follower(&cluster).await;
    let old = cluster.add_user("ann", &RIGHTS).await;
    let (new, digest) = TokenDigest::of_new_user([3; 32]);
    let root = Admin::open(&addrs[0], CLIENT_TOKEN).await.expect("connect");

    let (overlap, asked) = (Duration::from_secs(3), Instant::now());
    let rotation = json!({"name": "ann", "token": digest, "overlap_ms": overlap.as_millis()});
    root.call("RotateUser", &rotation).await.expect("a rotation");
    let ends = Instant::now() + overlap;
    let mut with_old = idle_connections(&addrs, &old, true).await;
    let with_new = idle_connections(&addrs, &new, false).await;

    with_old[0].closed().await;
    assert!(asked.elapsed() >= overlap, "the old token ended early");
    closed_within_a_second(with_old, ends).await;
    assert_unauthorized(&addrs, &old).await;
    for mut wire in with_new {
        wire.drain().await;
    }
}

#[tokio::test]
async fn a_new_user_works_at_once_through_a_follower() {
    let cluster = secured_cluster(3, "").await;
    let [leader, follower] = leader_and_follower(&cluster).await;
    let root = Admin::open(&leader, CLIENT_TOKEN).await.expect("connect");
    for number in 0..20 {
        let (token, digest) = TokenDigest::of_new_user([number; 32]);
        let (name, rights) = (format!("user{number}"), json!({"consume": ["default"]}));
        let user = json!({"name": name, "rights": rights, "token": digest});
        root.call("AddUser", &user).await.expect("a new user");
        if number % 2 == 0 {
            let mut wire = Wire::open(&follower, &token).await.expect("connect");
            wire.attach(subscriber("default", 1)).await.expect("it may consume");
        } else {
            let admin = Admin::open(&follower, &token).await.expect("connect");
            assert_eq!(admin.call("Whoami", &json!({})).await.expect("an answer")["name"], name);
        }
    }
}

#[tokio::test]
async fn users_survive_a_failover_and_a_restart() {
    let mut cluster = secured_cluster(3, "").await;
    let ann = cluster.add_user("ann", &["--publish", "default"]).await;
    let bob = cluster.add_user("bob", &["--publish", "default"]).await;
    let eve = cluster.add_user("eve", &["--publish", "default"]).await;
    cluster.lines(&["user", "rm", "eve", "--yes"]).await;
    let publish = ["pub", "default", "x", "--lane", "till"];
    assert!(cluster.run_as(&ann, &publish).await.status.success());

    for restarts_all in [false, true] {
        if restarts_all {
            for node in &mut cluster.local.nodes {
                node.kill().await.expect("kill the node");
            }
            for id in 1..=3 {
                cluster.restart(id).await;
            }
        } else {
            cluster.replace_leader().await;
        }
        for (token, words, said) in [
            (&ann, &publish[..], "accepted"),
            (&ann, &["sub", "default"], "lacks the right `consume`"),
            (&bob, &publish, "belongs to another user"),
            (&eve, &publish, "no user has this token"),
        ] {
            let output = cluster.run_as(token, words).await;
            assert_eq!(output.status.success(), said == "accepted", "{}", both(&output));
            assert!(output.status.success() || both(&output).contains(said), "{}", both(&output));
        }
    }
    cluster.audit().await;
}
