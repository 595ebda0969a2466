//! Kills and pauses: nothing acknowledged is lost, and a client sees a pause, not an error.

use std::collections::BTreeMap;

use aqueduct::client::{Client, Options};
use rustix::process::Signal;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::{Cluster, cluster, finish, nothing_lost, seqs};

/// Each lane sequence has one place in the channel, however often it was sent.
fn published_once(deliveries: &[Value]) {
    let mut places = BTreeMap::new();
    for line in deliveries {
        let event = (line["lane"].to_string(), line["sequence"].to_string());
        let seq = line["seq"].as_u64().expect("a delivery has a seq");
        let before = places.insert(event.clone(), seq);
        assert!(before.is_none_or(|b| b == seq), "{event:?} lies at {before:?} and at {seq}");
    }
}

#[tokio::test]
async fn killing_the_leader_under_load_loses_nothing() {
    let mut cluster = cluster(3, &[]).await;
    cluster.consumer("default", "all").await;
    let publisher = cluster.publisher("default", "load", 30_000);
    for _ in 0..3 {
        let before = cluster.until("events flow", |s| s["channels"][0]["accepted"] != 0).await;
        let accepted = before["channels"][0]["accepted"].as_u64();
        let killed = cluster.kill_leader().await;
        cluster.until("another leads", |s| s["leader"].as_u64().is_some_and(|l| l != killed)).await;
        cluster.restart(killed).await;
        cluster
            .until("events go on or are all there", |s| {
                let now = s["channels"][0]["accepted"].as_u64();
                now > accepted || now == Some(30_000)
            })
            .await;
    }
    let acks = finish(publisher).await;
    let closing = acks.last().expect("a closing line");
    assert_eq!((closing["acked"].as_u64(), closing["unknown"].as_u64()), (Some(30_000), Some(0)));
    let deliveries = cluster.drain("default", "all", "3").await;
    nothing_lost(&acks, &deliveries);
    published_once(&deliveries);
    assert_eq!(seqs(&deliveries).len(), 30_000, "published twice or not at all");
    cluster.audit().await;
}

#[tokio::test]
async fn killing_all_nodes_keeps_what_was_acknowledged() {
    let mut cluster = cluster(3, &[]).await;
    cluster.consumer("default", "all").await;
    let acks = cluster.lines(&["pub", "default", "--count", "5000", "--size", "100"]).await;
    for id in 1..=3 {
        cluster.local.node(id).expect("three nodes").kill().await.expect("kill");
    }
    // A quorum is needed before any of them reports ready, so all start at once.
    let restarts = cluster.local.nodes.iter_mut().map(|node| node.restart());
    for outcome in futures::future::join_all(restarts).await {
        outcome.expect("restart");
    }
    let deliveries = cluster.drain("default", "all", "3").await;
    nothing_lost(&acks, &deliveries);
    cluster.audit().await;
}

#[tokio::test]
async fn a_node_without_a_majority_is_not_taken_for_one_that_does_not_answer() {
    let mut cluster = cluster(3, &[]).await;
    for id in [2, 1] {
        cluster.local.node(id).expect("three nodes").kill().await.expect("kill");
    }
    let (exit, error) = cluster.failure(&["status", "--timeout", "5"]).await;
    assert_eq!((exit, error["code"].as_str()), (4, Some("no_leader")), "{error}");
}

#[tokio::test]
async fn a_rolling_restart_under_load_is_a_pause() {
    let mut cluster = cluster(3, &[]).await;
    cluster.consumer("default", "all").await;
    let publisher = cluster.publisher("default", "load", 20_000);
    for id in 1..=3 {
        let node = cluster.local.node(id).expect("three nodes");
        assert_eq!(node.terminate().await.expect("terminate"), Some(0), "SIGTERM ends well");
        cluster.restart(id).await;
        cluster
            .until("all are back", |s| {
                s["nodes"].as_array().is_some_and(|n| n.iter().all(|n| n["state"] == "healthy"))
            })
            .await;
    }
    let acks = finish(publisher).await;
    let deliveries = cluster.drain("default", "all", "3").await;
    nothing_lost(&acks, &deliveries);
    published_once(&deliveries);
    cluster.audit().await;
}

/// How many clients the nodes hand on to the leader, by their own count.
async fn relayed(cluster: &Cluster) -> f64 {
    let mut sum = 0.0;
    for node in &cluster.local.nodes {
        let mut stream = TcpStream::connect(&node.ready.http_addr).await.expect("connect");
        let request = "GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        stream.write_all(request.as_bytes()).await.expect("ask");
        let mut text = String::new();
        stream.read_to_string(&mut text).await.expect("an answer");
        let name = "aqueduct_connections{kind=\"relayed\"} ";
        let count = text.lines().find_map(|line| line.strip_prefix(name)).expect("a count");
        sum += count.parse::<f64>().expect("a number");
    }
    sum
}

#[tokio::test]
async fn who_knows_all_nodes_is_served_by_the_leader_itself() {
    let cluster = cluster(3, &[]).await;
    let leader = cluster.leader().await;
    // On a busy machine a handshake may take so long that another node has to do; but not always.
    let mut direct = false;
    for _ in 0..5 {
        let mut clients = Vec::new();
        for _ in 0..8 {
            let options = Options::new(cluster.local.servers());
            clients.push(Client::connect(options).await.expect("connect"));
        }
        direct |= relayed(&cluster).await == 0.0;
    }
    assert!(direct, "some of eight clients went through a follower, each time");
    let follower = cluster.local.nodes.iter().find(|node| node.ready.node_id != leader);
    let options = Options::new([&follower.expect("there are two").ready.client_addr]);
    let _client = Client::connect(options).await.expect("connect");
    assert!(relayed(&cluster).await >= 1.0, "who knows a follower alone goes through it");
}

#[tokio::test]
async fn a_paused_follower_holds_nobody_up_and_catches_up() {
    let mut cluster = cluster(3, &[]).await;
    let leader = cluster.leader().await;
    let follower = (1..=3).find(|id| *id != leader).expect("there are followers");
    cluster.local.node(follower).expect("ours").signal(Signal::STOP).expect("pause");
    let leader_addr = cluster.local.node(leader).expect("ours").ready.client_addr.clone();
    let acks = cluster
        .lines(&["pub", "default", "--count", "3000", "--size", "64", "--servers", &leader_addr])
        .await;
    assert_eq!(acks.last().expect("a closing line")["acked"], 3000);
    cluster.local.node(follower).expect("ours").signal(Signal::CONT).expect("resume");
    cluster.audit().await;
}

#[tokio::test]
async fn a_lone_node_killed_again_and_again_keeps_its_word() {
    let mut cluster = cluster(1, &[]).await;
    cluster.consumer("default", "all").await;
    let mut acks = Vec::new();
    for round in 0..6 {
        let lane = format!("round{round}");
        let publisher = cluster.publisher("default", &lane, 4_000);
        cluster
            .until("some of it is accepted", |s| {
                s["channels"][0]["accepted"].as_u64() > Some(round * 4_000)
            })
            .await;
        cluster.kill_leader().await;
        cluster.restart(1).await;
        acks.extend(finish(publisher).await);
    }
    let deliveries = cluster.drain("default", "all", "2").await;
    nothing_lost(&acks, &deliveries);
    published_once(&deliveries);
    assert_eq!(seqs(&deliveries).len(), 24_000, "published twice or not at all");
    cluster.audit().await;
}

/// Otherwise a node of another test can take one, and the restart fails.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_ports_of_a_killed_node_stay_reserved_and_refuse_connections() {
    use std::io::ErrorKind::{AddrInUse, ConnectionRefused};

    let mut cluster = cluster(1, &[]).await;
    cluster.kill_leader().await;
    let ready = cluster.local.nodes[0].ready.clone();
    for address in [ready.client_addr, ready.peer_addr, ready.admin_addr, ready.http_addr] {
        let bound = tokio::net::TcpSocket::new_v4().unwrap().bind(address.parse().unwrap());
        assert_eq!(bound.unwrap_err().kind(), AddrInUse, "{address}");
        assert_eq!(TcpStream::connect(&address).await.unwrap_err().kind(), ConnectionRefused);
    }
    cluster.restart(1).await;
    cluster.audit().await;
}
