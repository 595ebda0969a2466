//! Order by key: consumers that share a proxy get the events of one key one at a time, and the next
//! leader goes on where that was.

use std::collections::BTreeMap;
use std::time::Duration;

use aqueduct::client::{Client, Options, SubscribeOptions, Subscriber};
use aqueduct::types::{Name, Qos, QosKey, Start};

use crate::support::{Cluster, SOON};

/// Another client of the proxy `w`.
async fn consumer(cluster: &Cluster, client: &str) -> (Client, Subscriber) {
    let client = Options::new(cluster.local.servers()).name(client);
    let client = Client::connect(client).await.expect("connect");
    let options = SubscribeOptions {
        qos: Qos::from([(QosKey::ORDER_BY_KEY, 1)]),
        from: Start::All,
        ..SubscribeOptions::durable(Name::new("w").expect("a name"))
    };
    let subscriber = client.subscribe(Name::default_channel(), options).await.expect("attach");
    (client, subscriber)
}

/// What comes next to either of them, and to which.
async fn next(consumers: &mut [Subscriber; 2]) -> (usize, Vec<u64>) {
    let [one, two] = consumers;
    let (whose, batch) = tokio::select! {
        batch = one.next_batch() => (0, batch),
        batch = two.next_batch() => (1, batch),
    };
    (whose, batch.expect("it goes on").iter().map(|delivery| delivery.seq).collect())
}

#[tokio::test]
async fn one_event_of_a_key_is_out_at_a_time_through_a_change_of_leader() {
    const EACH: u64 = 20;
    let mut cluster = crate::support::cluster(3, &[]).await;
    let (_one, first) = consumer(&cluster, "one").await;
    let (_two, second) = consumer(&cluster, "two").await;
    let mut consumers = [first, second];
    for key in ["a", "b"] {
        cluster.lines(&["pub", "default", "--key", key, "--count", &EACH.to_string()]).await;
    }
    let mut out = Vec::new();
    while out.len() < 2 {
        let (_, seqs) = tokio::time::timeout(SOON, next(&mut consumers)).await.expect("they come");
        out.extend(seqs);
    }
    out.sort_unstable();
    assert_eq!(out, [1, EACH + 1], "one of each key");
    let more = tokio::time::timeout(Duration::from_millis(300), next(&mut consumers)).await;
    assert!(more.is_err(), "nothing is settled, and there is {more:?}");

    let killed = cluster.kill_leader().await;
    cluster.until("another leads", |s| s["leader"].as_u64().is_some_and(|l| l != killed)).await;
    // By key: the latest that came.
    let mut latest = BTreeMap::from([(0, 1), (1, EACH + 1)]);
    while latest.values().sum::<u64>() < 3 * EACH {
        let came = tokio::time::timeout(SOON, next(&mut consumers)).await;
        let (whose, seqs) = came.expect("the rest comes");
        for seq in seqs {
            let latest = latest.entry((seq - 1) / EACH).or_default();
            assert!(seq == *latest || seq == *latest + 1, "{seq} comes after {latest}");
            *latest = seq;
            consumers[whose].ack(&[seq]).await.expect("room");
        }
    }
    for consumer in &mut consumers {
        consumer.flush().await.expect("confirmed");
    }
    let show = cluster.lines(&["proxy", "show", "default", "w"]).await.remove(0);
    assert_eq!((show["acked"].as_u64(), show["pending"].as_u64()), (Some(2 * EACH), Some(0)));
    cluster.restart(killed).await;
    cluster.audit().await;
}
