//! The Rust client with filters, and with proxies that an operator changes or moves.

use std::future::Future;

use aqueduct::client::{
    AckRange, Client, LaneChoice, Options, PublishError, PublishOptions, PublishOutcome, Source,
    SubscribeOptions, Subscriber,
};
use aqueduct::types::{Code, Event, EventBytes, Name, Seq};

use crate::support::{Cluster, SOON, cluster};

async fn connect(cluster: &Cluster) -> Client {
    Client::connect(Options::new(cluster.servers().split(','))).await.unwrap()
}

async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, work).await.expect("it happens in time")
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn event(n: i64) -> Event {
    Event::of_body(format!(r#"{{"n":{n}}}"#))
}

async fn publish(client: &Client, numbers: &[i64]) {
    let publisher = client.publisher(name("default"), LaneChoice::Fresh).await.unwrap();
    publisher.publish_all(&numbers.iter().copied().map(event).collect::<Vec<_>>()).await.unwrap();
}

/// Receives and acknowledges `count` events.
async fn receive(subscriber: &mut Subscriber, count: usize) -> Vec<Seq> {
    let mut seqs = Vec::new();
    while seqs.len() < count {
        seqs.push(soon(subscriber.next()).await.unwrap().seq);
    }
    subscriber.ack(&seqs).await.unwrap();
    soon(subscriber.flush()).await.unwrap();
    seqs
}

#[tokio::test]
async fn consumers_continue_after_a_filter_change_and_a_failover() {
    let mut cluster = cluster(3, &[]).await;
    let client = connect(&cluster).await;
    let subscribe =
        |options: SubscribeOptions| client.subscribe(name("default"), options.filter("data.n > 0"));
    let mut durable = subscribe(SubscribeOptions::durable(name("w"))).await.unwrap();
    let mut plain = subscribe(SubscribeOptions::default()).await.unwrap();
    publish(&client, &[-1, 1]).await;
    assert_eq!((receive(&mut durable, 1).await, receive(&mut plain, 1).await), (vec![2], vec![2]));

    cluster.lines(&["filter", "set", "default", "data.n < 0", "--proxy", "w", "--yes"]).await;
    cluster.replace_leader().await;
    publish(&client, &[1, -1, 1]).await;
    assert_eq!(receive(&mut durable, 1).await, [4]);
    assert_eq!(receive(&mut plain, 2).await, [3, 5]);

    let publisher = client.publisher(name("default"), LaneChoice::Fresh).await.unwrap();
    publisher.publish(&Event::of_body("no JSON")).await.unwrap();
    let reported = async {
        while plain.filter_errors().count == 0 {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    soon(reported).await;
    assert_eq!(plain.filter_errors().latest.unwrap().seq, 6);
}

#[tokio::test]
async fn consumers_follow_a_seek_and_end_at_a_deletion() {
    let cluster = cluster(1, &[]).await;
    let client = connect(&cluster).await;
    let durable = |text| SubscribeOptions::durable(name(text));
    let mut pushed = client.subscribe(name("default"), durable("push")).await.unwrap();
    let mut puller = client.puller(name("default"), durable("pull")).await.unwrap();
    publish(&client, &[1, 2, 3]).await;
    assert_eq!(receive(&mut pushed, 2).await, [1, 2]);
    let held = soon(pushed.next()).await.unwrap();
    assert_eq!(puller.fetch(10, SOON).await.unwrap().len(), 3);

    let seek = async |proxy| {
        cluster.lines(&["proxy", "seek", "default", proxy, "--from", "2", "--yes"]).await;
    };
    seek("push").await;
    pushed.ack(&[held.seq]).await.unwrap();
    assert_eq!(soon(pushed.flush()).await.unwrap().already, 1);
    assert_eq!(receive(&mut pushed, 2).await, [2, 3]);
    assert_eq!(pushed.settlements().settled, 4);

    let (fetched, ()) = tokio::join!(puller.fetch(10, SOON), seek("pull"));
    assert_eq!(fetched.unwrap().iter().map(|event| event.seq).collect::<Vec<_>>(), [2, 3]);
    puller.ack(&[2, 3]).await.unwrap();
    assert_eq!(soon(puller.flush()).await.unwrap().settled, 2);

    cluster.lines(&["proxy", "rm", "default", "push"]).await;
    assert_eq!(soon(pushed.next()).await.unwrap_err().code, Code::UnknownProxy);
    cluster.audit().await;
}

/// Offers its events once, and records the lane sequences of those that are refused.
struct Batch<'a> {
    events: std::vec::IntoIter<EventBytes>,
    refused: &'a mut Vec<u64>,
}

impl Source for Batch<'_> {
    async fn take(&mut self, most: usize) -> Option<Vec<EventBytes>> {
        (self.events.len() > 0).then(|| self.events.by_ref().take(most).collect())
    }

    fn answered(&mut self, ranges: &[AckRange]) {
        for range in ranges.iter().filter(|r| matches!(r.fate, PublishOutcome::Refused(_))) {
            self.refused.extend(range.first_sequence..range.end());
        }
    }
}

#[tokio::test]
async fn a_supplier_admin_refuses_exactly_the_events_that_do_not_pass() {
    let cluster = cluster(1, &[]).await;
    let client = connect(&cluster).await;
    cluster.lines(&["channel", "create", "fast", "--qos", "event_reliability=best_effort"]).await;
    let events: Vec<EventBytes> = (1..=300).map(|n| event(n).encode().unwrap()).collect();
    let expected: Vec<u64> = (1..=100).map(|n| 3 * n).collect();
    for channel in ["default", "fast"] {
        let filter = ["--supplier", "--filter", "data.n % 3 != 0"];
        cluster.lines(&[&["admin", "create", channel, "strict"][..], &filter].concat()).await;
        let options = PublishOptions { admin: Some(name("strict")), ..PublishOptions::default() };
        let mut all = client.subscribe(name(channel), SubscribeOptions::default()).await.unwrap();

        let publisher = client.publisher(name(channel), options.clone()).await.unwrap();
        let mut receipts = Vec::new();
        for event in &events {
            receipts.push(publisher.send(event.clone()).await.unwrap());
        }
        let mut refused = Vec::new();
        for (n, receipt) in (1..).zip(receipts) {
            match soon(receipt).await {
                Ok(ack) => assert!(!ack.duplicate),
                Err(PublishError::Refused(why)) if why.message.contains("strict") => {
                    refused.push(n)
                }
                Err(error) => panic!("{error}"),
            }
        }
        assert_eq!(refused, expected, "{channel}");

        let supplier = client.pull_supplier(name(channel), options).await.unwrap();
        let mut refused = Vec::new();
        let source = Batch { events: events.clone().into_iter(), refused: &mut refused };
        soon(supplier.serve(source)).await.unwrap();
        assert_eq!(refused, expected, "{channel}, polled");

        for n in (1..=300).chain(1..=300).filter(|n| n % 3 != 0) {
            assert_eq!(soon(all.next()).await.unwrap().event.body(), &event(n).body[..]);
        }
    }
}
