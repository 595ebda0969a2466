//! Clients, bridges and agents follow a cluster whose members are replaced.

use std::net::SocketAddr;
use std::time::Duration;

use aqueduct::client::{
    AdminClient, AdminError, AdminOptions, Client, ConnectionEvent, LaneChoice, Options,
};
use aqueduct::transport::Network;
use aqueduct::types::{Event, Name};
use aqueduct::unstable::cli::forwarder::Forwarder;
use aqueduct::unstable::client::KnownMembers;
use aqueduct::unstable::env::TokioRuntime;
use serde_json::Value;
use tokio::sync::mpsc::Receiver;
use tokio::time::timeout;

use crate::agent::process::{AGENT, Agent, host, until};
use crate::http::client::Http;
use crate::support::{
    CLIENT_TOKEN, Cluster, SOON, both, cluster, clusters, command, secured_cluster, tls_cluster,
};

/// Adds a node, and returns its client address when it votes.
async fn grow(cluster: &mut Cluster) -> String {
    let added = cluster.local.grow().await.expect("add a node").ready.clone();
    let votes = |node: &Value| node["id"] == added.node_id && node["role"] == "follower";
    let nodes = |status: &Value| status["nodes"].as_array().cloned().unwrap_or_default();
    cluster.until("the new node votes", |status| nodes(status).iter().any(votes)).await;
    added.client_addr
}

/// Removes the oldest node, and waits until its process has ended.
async fn retire(cluster: &mut Cluster) {
    let id = cluster.local.nodes[0].ready.node_id.to_string();
    let output = cluster.run(&["cluster", "remove", &id]).await;
    assert!(output.status.success(), "{}", both(&output));
    let mut node = cluster.local.nodes.remove(0);
    if node.running() {
        node.kill().await.expect("kill the removed node");
    }
}

async fn next_server(events: &mut Receiver<ConnectionEvent>) -> String {
    loop {
        let event = timeout(SOON, events.recv()).await.expect("a connection in time");
        if let ConnectionEvent::Connected { server, .. } = event.expect("an open client") {
            return server;
        }
    }
}

async fn learns(members: &KnownMembers, address: &str) {
    let has = |learned: &Vec<String>| learned.iter().any(|known| known == address);
    until("the address is learned", async || members.learned(), has).await;
}

#[tokio::test]
async fn clients_outlive_every_node_that_they_knew_and_keep_tls() {
    let mut cluster = tls_cluster(1, "").await;
    let token = cluster.add_user("shop", &["--publish", "default"]).await;
    let network = Network::with_ca_file(cluster.path("certs/ca.pem")).unwrap();
    let given = format!("tls://{}", cluster.servers());
    let options = Options::new([&given]).token(&token);
    let client = Client::connect_with(network.clone(), TokioRuntime::new(), options).await.unwrap();
    let publisher = client.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
    let options = AdminOptions { token, ..AdminOptions::new([&given]) };
    let members = KnownMembers::new(&options.servers);
    let admin = AdminClient::over(network.clone(), options.clone()).knowing(members.clone());
    let member = admin.cluster_info().await.unwrap().members.remove(0);
    assert_eq!([member.client_addr, member.peer_addr], [cluster.servers(), String::new()]);

    let mut events = client.observe();
    for seq in 1..=2 {
        let added = format!("tls://{}", grow(&mut cluster).await);
        learns(&members, &added).await;
        retire(&mut cluster).await;
        assert_eq!(publisher.publish(&Event::of_body("x")).await.unwrap().seq, seq);
        while next_server(&mut events).await != added {}
        assert_eq!(admin.channels().await.unwrap().value.channels.len(), 1);
    }

    // These are about the given node, so no other may answer them, even to an operator.
    let (token, patience) = (CLIENT_TOKEN.into(), Duration::from_secs(1));
    let root = AdminClient::over(network, AdminOptions { token, patience, ..options });
    let root = root.knowing(members);
    until("a member answers", async || root.status(false).await.ok(), Option::is_some).await;
    let errors = tokio::join!(root.leave(), root.status(true), root.backup_begin());
    for error in [errors.0.err(), errors.1.err(), errors.2.err()] {
        assert!(matches!(error, Some(AdminError::Unreachable { .. })), "{error:?}");
    }
}

#[tokio::test]
async fn only_a_member_under_any_name_leads_to_the_others_and_it_stays_preferred() {
    let [mut cluster, other] = clusters([3, 1]).await;
    let [first, second, _] = &cluster.local.servers()[..] else { panic!("not three nodes") };
    let (first, second) = (first.parse::<SocketAddr>().unwrap(), second.clone());
    let connect = async |given: String, members: &KnownMembers| {
        let options = Options { members: Some(members.clone()), ..Options::new([given]) };
        Client::connect(options).await.unwrap()
    };
    let forwarder = Forwarder::start(vec![first.to_string()]).await.unwrap();
    let behind = KnownMembers::new(&[forwarder.addr().into()]);
    let client = connect(forwarder.addr().into(), &behind).await;
    client.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();

    let name = format!("localhost:{}", first.port());
    let members = KnownMembers::new(std::slice::from_ref(&name));
    let client = connect(name.clone(), &members).await;
    learns(&members, &second).await;
    assert!(behind.learned().is_empty());
    let mut events = client.observe();
    cluster.local.nodes[0].kill().await.unwrap();
    assert_ne!(next_server(&mut events).await, name);
    cluster.restart(1).await;
    cluster.audit().await;
    let back = async || {
        let listed = cluster.lines(&["connections", "ls"]).await.remove(0);
        let mut all = listed["connections"].as_array().expect("a list").iter();
        let is_ours = |connection: &&Value| connection["name"] == "client";
        while let Some(id) = all.find(is_ours).and_then(|connection| connection["id"].as_str()) {
            cluster.run(&["connections", "close", id]).await;
        }
    };
    back().await;
    // On a busy machine a learned address can be quicker, in spite of the head start.
    let returned = async {
        while next_server(&mut events).await != name {
            back().await;
        }
    };
    timeout(SOON, returned).await.expect("the client returns to the given address");

    // A learned address that has passed to another cluster is not used.
    let stale = KnownMembers::new(&["127.0.0.1:1".into()]);
    let stale = stale.restore(client.cluster().unwrap(), &other.local.servers());
    let options =
        Options { connect_timeout: Duration::from_secs(3), ..Options::new(["127.0.0.1:1"]) };
    let refused = Client::connect(Options { members: Some(stale), ..options }).await.err();
    assert!(
        refused.as_ref().is_some_and(|r| r.message.contains("belongs to cluster")),
        "{refused:?}"
    );
}

#[tokio::test]
async fn a_bridge_finds_its_peer_again_after_a_restart_of_its_own_cluster() {
    let [mut home, mut peer] = clusters([1, 1]).await;
    home.lines(&["bridge", "add", "hq", "--to", &peer.servers(), "--export", "default"]).await;
    home.until("the bridge runs", |status| status["bridges"][0]["state"] == "running").await;
    let added = grow(&mut peer).await;
    let log = home.local.nodes[0].data_dir.clone();
    until("the address is recorded", async || has_text(&log, &added), |found| *found).await;
    home.local.nodes[0].terminate().await.unwrap();
    retire(&mut peer).await;
    home.restart(1).await;
    home.lines(&["pub", "default", "after"]).await;
    let pulled = peer.lines(&["pull", "default", "--name", "w", "--from", "all", "--wait", "60"]);
    assert_eq!(pulled.await.len(), 1);
}

/// Whether a file under `path` contains `text`.
fn has_text(path: &std::path::Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_text(&entry.path(), text)),
        Err(_) if path.ends_with("ballast") => false,
        Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).contains(text),
    }
}

#[tokio::test]
async fn an_agent_reports_and_relays_when_its_server_is_gone() {
    let mut cluster = secured_cluster(2, "").await;
    let given = cluster.local.servers().remove(0);
    let start = async |flags| {
        let mut agent = command(&given, &AGENT);
        agent.env("AQUEDUCT_TOKEN_FILE", cluster.path("client.token"));
        Agent::start(agent, flags).await
    };
    let agent = start("--name web1 --pool web").await;
    retire(&mut cluster).await;
    cluster.lines(&["hosts", "forget", "web1"]).await;
    until("it reports again", async || host(&cluster, "web1").await, |host| !host.is_null()).await;
    let options = Options::new([&agent.client_addr]).token(CLIENT_TOKEN);
    let client = Client::connect(options).await.expect("the relay finds the other node");
    let publisher = client.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
    publisher.publish(&Event::of_body("x")).await.unwrap();
}

#[tokio::test]
async fn an_event_whose_stop_time_has_passed_is_refused_and_its_lane_goes_on() {
    let cluster = cluster(1, &[]).await;
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    let publisher = client.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
    let stopping = |stop_ms| Event { stop_ms, ..Event::of_body("x") };
    publisher.publish_all(&[0, u64::MAX].map(stopping)).await.unwrap();
    let refused = publisher.publish(&stopping(5)).await.unwrap_err();
    assert!(refused.rejection().message.contains("has passed"), "{refused}");
    assert_eq!(publisher.publish(&stopping(0)).await.unwrap().seq, 3);
    assert_eq!(publisher.expired_on_arrival(), None);

    let event = |id: &str, stop: &str| serde_json::json!({"specversion": "1.0", "id": id, "source": "/s", "type": "t", "aqstopms": stop});
    let batch = Value::from([event("1", "4000000000000"), event("2", "5")]).to_string();
    let http = Http::new(&cluster.local.http_addrs()[0]);
    let http = http.header("content-type", "application/cloudevents-batch+json");
    let answer = http.send("POST", "/v1/channels/default/events", batch).await.json(409);
    assert_eq!(answer["results"][0]["seq"], 4, "{answer}");
    assert_eq!(answer["results"][1]["error"]["code"], "bad_request", "{answer}");
}
