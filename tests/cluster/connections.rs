//! Who is connected: listing and closing connections, their limit per user, and whose deliveries
//! they may settle.

use std::future::Future;
use std::time::Duration;

use aqueduct::client::{
    AdminClient, AdminError, AdminOptions, Client, ConnectionEvent, LaneChoice, Options,
    SubscribeOptions, Verdict,
};
use aqueduct::types::{Cause, Code, Name, NodeId, Rejection};
use aqueduct::wire::admin::{ConnectionList, ConnectionReport};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, cluster, secured_cluster};

async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, work).await.expect("it happens in time")
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn addr(cluster: &Cluster, node: u64) -> String {
    cluster.local.nodes[node as usize - 1].ready.client_addr.clone()
}

/// The leader and its two followers.
async fn roles(cluster: &Cluster) -> [u64; 3] {
    let leader = cluster.leader().await;
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

async fn connect(cluster: &Cluster, node: u64, token: &str, name: &str) -> Client {
    Client::connect(Options::new([addr(cluster, node)]).token(token).name(name)).await.unwrap()
}

fn admin(cluster: &Cluster, node: u64, token: &str, name: &str) -> AdminClient {
    let (token, name) = (token.into(), name.into());
    AdminClient::new(AdminOptions { token, name, ..AdminOptions::new([addr(cluster, node)]) })
}

/// Waits until the list satisfies `wanted`, and returns it.
async fn list(admin: &AdminClient, wanted: impl Fn(&ConnectionList) -> bool) -> ConnectionList {
    soon(async {
        loop {
            match admin.connections().await.unwrap().value {
                list if wanted(&list) => return list,
                _ => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    })
    .await
}

/// The one connection of this name.
fn named<'a>(list: &'a ConnectionList, name: &str) -> &'a ConnectionReport {
    let found: Vec<_> = list.connections.iter().filter(|open| open.name == name).collect();
    let [found] = found[..] else { panic!("not one '{name}' in {list:#?}") };
    found
}

async fn refusal_to_close(admin: &AdminClient, id: &str) -> Rejection {
    match admin.close_connection(id).await {
        Err(AdminError::Refused(refusal)) => refusal,
        other => panic!("closing {id}: {other:?}"),
    }
}

#[tokio::test]
async fn every_client_is_listed_once_through_any_node() {
    let cluster = secured_cluster(3, "").await;
    let shop = cluster.add_user("shop", &["--publish", "default"]).await;
    let billing = cluster.add_user("billing", &["--consume", "default"]).await;
    let [leader, follower, other] = roles(&cluster).await;
    let till = connect(&cluster, leader, &shop, "till").await;
    let lane = till.publisher(name("default"), LaneChoice::Named(name("one"))).await.unwrap();
    let worker = connect(&cluster, follower, &billing, "worker").await;
    let durable = SubscribeOptions::durable(name("bills"));
    let mut bills = worker.subscribe(name("default"), durable).await.unwrap();
    let _plain = worker.subscribe(name("default"), SubscribeOptions::default()).await.unwrap();
    cluster.lines(&["pub", "default", "--count", "3"]).await;
    for _ in 0..3 {
        soon(bills.next()).await.unwrap();
    }

    let admins =
        [leader, other].map(|node| admin(&cluster, node, CLIENT_TOKEN, &format!("at {node}")));
    for admin in &admins {
        admin.node_status().await.unwrap();
    }
    for admin in &admins {
        let list =
            list(admin, |list| list.connections.len() == 4 && list.unanswered.is_empty()).await;
        let place = |name: &str| {
            let open = named(&list, name);
            assert!(open.addr.starts_with("127.0.0.1:") && open.adapter == "tcp", "{open:?}");
            (open.user.as_str(), open.kind.as_str(), open.node.0, open.via)
        };
        assert_eq!(place("till"), ("shop", "data", leader, None));
        assert_eq!(place("worker"), ("billing", "data", leader, Some(NodeId(follower))));
        assert_eq!(place(&format!("at {leader}")), ("root", "admin", leader, None));
        assert_eq!(place(&format!("at {other}")), ("root", "admin", other, None));

        let (till, worker) = (named(&list, "till"), named(&list, "worker"));
        let lanes = json!([{"channel": "default", "lane": lane.lane().to_string(), "name": "one"}]);
        assert_eq!((json!(till.publishes), till.lanes, till.consumers), (lanes, 1, 0));
        let consumers = json!([
            {"channel": "default", "proxy": "bills", "in_flight": 3},
            {"channel": "default", "proxy": null, "in_flight": 0},
        ]);
        assert_eq!((json!(worker.consumes), worker.consumers, worker.in_flight), (consumers, 2, 3));
    }

    let printed = cluster.lines(&["connections", "ls"]).await.remove(0);
    let mut printed = printed["connections"].as_array().unwrap().iter();
    let worker = printed.find(|open| open["name"] == "worker").unwrap();
    assert_eq!((&worker["user"], &worker["adapter"]), (&json!("billing"), &json!("tcp")));
    assert!(worker["id"].is_string() && worker["addr"].is_string(), "{worker}");
}

#[tokio::test]
async fn a_closed_client_hears_why_and_gets_its_events_again() {
    let cluster = cluster(3, &[]).await;
    // A failed attempt would make a dead letter of the event.
    cluster.lines(&["qos", "set", "default", "max_deliveries=1"]).await;
    let [leader, follower, other] = roles(&cluster).await;
    let operator = admin(&cluster, other, "", "operator");
    for (seq, node) in [(1, leader), (2, follower)] {
        let own = format!("worker {seq}");
        let worker = connect(&cluster, node, "", &own).await;
        let durable = SubscribeOptions::durable(name(&format!("p{seq}")));
        let mut subscriber = worker.subscribe(name("default"), durable).await.unwrap();
        cluster.lines(&["pub", "default", "event"]).await;
        assert_eq!(soon(subscriber.next()).await.unwrap().seq, seq);
        let (mut events, before) = (worker.observe(), list(&operator, |_| true).await);
        let id = &named(&before, &own).id;

        let closed = operator.close_connection(id).await.unwrap().value;
        assert_eq!((&closed.id, closed.in_flight), (id, 1));
        let (reason, cause) = loop {
            if let ConnectionEvent::Reconnecting { reason, cause, .. } =
                soon(events.recv()).await.unwrap()
            {
                break (reason, cause);
            }
        };
        assert_eq!(cause, Some(Cause::ClosedByOperator), "{reason}");
        let again = soon(subscriber.next()).await.unwrap();
        assert_eq!((again.seq, again.delivery), (seq, 2));
        list(&operator, |list| list.connections.iter().all(|open| open.id != *id)).await;
        assert!(refusal_to_close(&operator, id).await.message.contains("there is no connection"));
    }

    let script = admin(&cluster, follower, "", "script");
    let id = named(&list(&script, |list| list.unanswered.is_empty()).await, "script").id.clone();
    cluster.lines(&["connections", "close", &id]).await;
    list(&operator, |list| list.connections.iter().all(|open| open.id != id)).await;
    for (id, told) in [("9-0-1", "there is no connection 9-0-1"), ("worker", "is not the id")] {
        let output = cluster.run(&["connections", "close", id]).await;
        assert!(!output.status.success() && both(&output).contains(told), "{}", both(&output));
    }
}

#[tokio::test]
async fn a_node_that_is_down_is_named_and_its_old_ids_stay_unknown() {
    let mut cluster = cluster(3, &[]).await;
    let [leader, follower, _] = roles(&cluster).await;
    let operator = admin(&cluster, leader, "", "operator");
    let is_missing =
        |list: &ConnectionList| matches!(&list.unanswered[..], [one] if one.node.0 == follower);
    let mut ids = Vec::new();
    for _ in 0..2 {
        cluster.local.node(follower).unwrap().kill().await.unwrap();
        list(&operator, is_missing).await;
        cluster.restart(follower).await;
        let script = admin(&cluster, follower, "", "script");
        ids.push(
            named(&list(&script, |list| list.unanswered.is_empty()).await, "script").id.clone(),
        );
    }
    let incarnation = |id: &str| id.rsplit_once('-').unwrap().0.to_string();
    assert_ne!(incarnation(&ids[0]), incarnation(&ids[1]));
    assert_eq!(refusal_to_close(&operator, &ids[0]).await.code, Code::BadRequest);
}

#[tokio::test]
async fn a_user_at_its_limit_keeps_nobody_else_out() {
    let cluster = secured_cluster(3, "").await;
    let greedy = cluster.add_user("greedy", &["--publish", "*", "--max-connections", "2"]).await;
    let shop = cluster.add_user("shop", &["--publish", "*"]).await;
    let nodes = roles(&cluster).await;
    let first = connect(&cluster, nodes[1], &greedy, "first").await;
    let _second = connect(&cluster, nodes[2], &greedy, "second").await;
    for node in nodes {
        let mut options = Options::new([addr(&cluster, node)]).token(&greedy);
        options.connect_timeout = Duration::from_secs(2);
        let refusal = Client::connect(options).await.map(drop).unwrap_err();
        assert!(refusal.message.contains("its limit of 2 connections"), "node {node}: {refusal}");
        for token in [&shop, CLIENT_TOKEN] {
            let client = connect(&cluster, node, token, "other").await;
            client.publisher(name("default"), LaneChoice::Fresh).await.unwrap();
        }
    }
    first.close();
    connect(&cluster, nodes[2], &greedy, "third").await;
}

#[tokio::test]
async fn a_delivery_token_serves_only_its_user() {
    let mut cluster = secured_cluster(3, "").await;
    let anna = cluster.add_user("anna", &["--consume", "default"]).await;
    let bert = cluster.add_user("bert", &["--consume", "default"]).await;
    cluster.consumer("default", "jobs").await;
    cluster.lines(&["pub", "default", "--count", "3"]).await;
    let [_, follower, other] = roles(&cluster).await;
    let client = connect(&cluster, follower, &anna, "puller").await;
    let mut puller =
        client.puller(name("default"), SubscribeOptions::durable(name("jobs"))).await.unwrap();
    let deliveries = puller.fetch(3, SOON).await.unwrap();
    let tokens: Vec<_> =
        deliveries.iter().map(|one| puller.settler().token(one).unwrap()).collect();
    puller.leave(&[]).await.unwrap();

    let bert = connect(&cluster, other, &bert, "bert").await;
    let give_up = Verdict::Terminate { reason: "not mine".into() };
    for verdict in [Verdict::Ack, Verdict::Nack { delay_ms: 0 }, Verdict::Touch, give_up] {
        let refusal = soon(bert.settle_token(tokens[0], verdict)).await.unwrap_err();
        assert!(
            refusal.code == Code::NotAllowed && refusal.message.contains("another user"),
            "{refusal}"
        );
    }
    let ack = async |cluster: &Cluster, token: &str, index: usize| {
        let client = connect(cluster, other, token, "settler").await;
        soon(client.settle_token(tokens[index], Verdict::Ack)).await.unwrap().settled
    };
    assert_eq!((ack(&cluster, &anna, 0).await, ack(&cluster, CLIENT_TOKEN, 1).await), (1, 1));
    cluster.replace_leader().await;
    assert_eq!(ack(&cluster, &anna, 2).await, 1);
}

#[tokio::test]
async fn an_http_client_is_listed_with_its_address_and_can_be_closed() {
    let cluster = cluster(1, &[]).await;
    let root = admin(&cluster, 1, "", "operator");
    let mut socket = TcpStream::connect(&cluster.local.nodes[0].ready.http_addr).await.unwrap();
    let request = "GET /v1/channels/default/events HTTP/1.1\r\nHost: localhost\r\n\
        User-Agent: leaky\r\nAccept: text/event-stream\r\n\r\n";
    socket.write_all(request.as_bytes()).await.unwrap();
    let has_http = |list: &ConnectionList| list.connections.iter().any(|open| open.name == "leaky");
    let listed = list(&root, has_http).await;
    let open = named(&listed, "leaky");
    assert_eq!(open.addr, socket.local_addr().unwrap().to_string());
    assert_eq!([&open.kind, &open.user], ["http", "root"]);

    cluster.lines(&["connections", "close", &open.id]).await;
    soon(socket.read_to_end(&mut Vec::new())).await.unwrap();
    list(&root, |list| !has_http(list)).await;
}
