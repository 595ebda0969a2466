//! `Client::switch_to`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use aqueduct::client::{Client, LaneChoice, Options, Publisher, SubscribeOptions, Subscriber};
use aqueduct::transport::Network;
use aqueduct::types::{Code, Event, Name};
use aqueduct::unstable::cli::local::LocalCluster;
use aqueduct::unstable::env::TokioRuntime;

use super::{ADAPTERS, servers, until_listed};
use crate::support::{CLIENT_TOKEN, Cluster, SOON, binary, tls_cluster};

const BATCH: u64 = 100;

async fn connect(cluster: &Cluster, adapter: &str, connect_timeout: Duration) -> Client {
    let network = Network::with_ca_file(cluster.path("certs/ca.pem")).unwrap();
    let options = Options::new(servers(&cluster.local, adapter)).token(CLIENT_TOKEN).name("mover");
    let options = Options { connect_timeout, ..options };
    Client::connect_with(network, TokioRuntime::new(), options).await.unwrap()
}

#[derive(Default)]
struct Progress {
    received: AtomicU64,
    stop: AtomicBool,
}

/// Publishes the numbers from 1 on, and returns the last. The channel is new, so event `n` must get
/// sequence `n`: any loss or repeat would shift all later ones.
async fn supply(publisher: Publisher, progress: Arc<Progress>) -> u64 {
    let mut last = 0;
    while !progress.stop.load(Ordering::Relaxed) {
        let numbers = last + 1..=last + BATCH;
        let events: Vec<_> = numbers.clone().map(|n| Event::of_body(n.to_string())).collect();
        let acks = publisher.publish_all(&events).await.unwrap();
        assert!(acks.iter().map(|ack| ack.seq).eq(numbers), "after {last}: {acks:?}");
        last += BATCH;
    }
    last
}

/// Receives and acknowledges events until the one whose body is `end`, and returns how many others
/// there were.
async fn consume(mut subscriber: Subscriber, progress: Arc<Progress>) -> u64 {
    let mut seen = BTreeSet::new();
    let mut end = None;
    while end != Some(seen.len() as u64) {
        let deliveries = subscriber.next_batch().await.unwrap();
        for delivery in &deliveries {
            let body = delivery.event.body();
            if body == "end" {
                end = Some(delivery.seq);
            } else {
                assert_eq!(body, delivery.seq.to_string());
            }
            let is_marked = delivery.delivery > 1 || delivery.maybe_redelivered;
            assert!(seen.insert(delivery.seq) || is_marked, "{}", delivery.seq);
        }
        subscriber.ack(&deliveries.iter().map(|d| d.seq).collect::<Vec<_>>()).await.unwrap();
        progress.received.store(seen.len() as u64, Ordering::Relaxed);
    }
    subscriber.flush().await.unwrap();
    seen.len() as u64 - 1
}

async fn until_more_arrive(progress: &Progress) {
    let received = || progress.received.load(Ordering::Relaxed);
    let (wanted, deadline) = (received() + 5 * BATCH, Instant::now() + SOON);
    while received() < wanted {
        assert!(Instant::now() < deadline, "the events have stopped at {}", received());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn until_it_uses(cluster: &Cluster, adapter: &str) {
    until_listed(cluster, SOON, |open| {
        let mut own = open.iter().filter(|connection| connection["name"] == "mover").peekable();
        own.peek().is_some() && own.all(|connection| connection["adapter"] == adapter)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_client_goes_through_all_adapters_and_leader_kills() {
    let mut cluster = tls_cluster(3, &format!("{ADAPTERS}tls_mode = \"optional\"\n")).await;
    let (client, channel) = (connect(&cluster, "tcp", SOON).await, Name::default_channel());
    let worker = SubscribeOptions::durable(Name::new("worker").unwrap());
    let subscriber = client.subscribe(channel.clone(), worker).await.unwrap();
    let publisher = client.publisher(channel.clone(), LaneChoice::Fresh).await.unwrap();
    let progress = Arc::<Progress>::default();
    let supplier = tokio::spawn(supply(publisher, progress.clone()));
    let consumer = tokio::spawn(consume(subscriber, progress.clone()));

    for adapter in ["quic", "rpc", "tls", "tcp"] {
        until_more_arrive(&progress).await;
        client.switch_to(servers(&cluster.local, adapter)).await.unwrap();
        until_it_uses(&cluster, adapter).await;
    }
    // Each kill meets a connection of one new adapter, and the switch meets the election.
    client.switch_to(servers(&cluster.local, "quic")).await.unwrap();
    for adapter in ["rpc", "quic"] {
        until_more_arrive(&progress).await;
        let killed = cluster.kill_leader().await;
        client.switch_to(servers(&cluster.local, adapter)).await.unwrap();
        until_more_arrive(&progress).await;
        cluster.restart(killed).await;
        until_it_uses(&cluster, adapter).await;
    }
    // Without a switch, the client finds the next leader over QUIC.
    cluster.replace_leader().await;
    until_more_arrive(&progress).await;

    progress.stop.store(true, Ordering::Relaxed);
    let published = supplier.await.unwrap();
    let last = client.publisher(channel, LaneChoice::Fresh).await.unwrap();
    assert_eq!(last.publish(&Event::of_body("end")).await.unwrap().seq, published + 1);
    assert_eq!(tokio::time::timeout(SOON, consumer).await.unwrap().unwrap(), published);
    cluster.audit().await;
}

#[tokio::test]
async fn wrong_addresses_leave_the_client_as_it_was() {
    let cluster = tls_cluster(1, ADAPTERS).await;
    let config = cluster.path("node.toml");
    let flags = ["--config", config.to_str().unwrap()];
    let mut other = LocalCluster::start(binary(), &cluster.path("other"), 1, &flags).await.unwrap();
    let client = connect(&cluster, "tls", Duration::from_secs(3)).await;
    let publisher = client.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
    let at = |adapter| servers(&cluster.local, adapter).remove(0);
    let foreign = servers(&other, "quic").remove(0);
    let refuses = async |addresses: Vec<String>, code, text: &str| {
        let refused = client.switch_to(&addresses).await.unwrap_err();
        assert_eq!(refused.code, code, "{addresses:?}: {refused}");
        assert!(refused.message.contains(text), "{addresses:?}: {refused}");
        publisher.publish(&Event::of_body("still here")).await.unwrap();
    };
    refuses(vec![], Code::BadRequest, "no server").await;
    refuses(vec![at("quic"), at("quic").replace("quic", "qiuc")], Code::BadRequest, "qiuc").await;
    refuses(vec![at("rpc").replace("rpc", "tls")], Code::NotAllowed, "rpc port").await;
    refuses(vec![at("tcp")], Code::Unauthorized, "only TLS").await;
    refuses(vec![at("quic"), foreign.clone()], Code::WrongCluster, &foreign).await;
    other.nodes[0].kill().await.unwrap();
    let why = if cfg!(target_os = "linux") { "nothing listens" } else { "does not answer" };
    refuses(vec![foreign.clone()], Code::NoLeader, why).await;
    until_it_uses(&cluster, "tls").await;

    // A node that is down does not prevent a switch.
    client.switch_to([foreign, at("rpc")]).await.unwrap();
    publisher.publish(&Event::of_body("moved")).await.unwrap();
    until_it_uses(&cluster, "rpc").await;
    client.close();
    assert_eq!(client.switch_to([at("tls")]).await.unwrap_err().code, Code::ShuttingDown);
}
