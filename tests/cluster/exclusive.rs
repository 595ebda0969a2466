//! Exclusive proxies: one consumer holds them, its token fences off those before, and both are facts
//! that the next leader knows.

use std::collections::BTreeMap;
use std::time::Duration;

use aqueduct::client::{Client, DeliveryToken, Options, SubscribeOptions, Subscriber, Verdict};
use aqueduct::types::{Code, Lease, Name, Qos, QosKey, Start, Tenure};
use aqueduct::unstable::types::limits::SESSION_STALL_MS;
use serde_json::{Value, json};

use crate::support::{Cluster, SOON};

async fn client(cluster: &Cluster, name: &str) -> Client {
    Client::connect(Options::new(cluster.local.servers()).name(name)).await.expect("connect")
}

/// Consumes from the exclusive proxy `w`.
async fn consumer(client: &Client) -> Subscriber {
    let options = SubscribeOptions {
        qos: Qos::from([(QosKey::EXCLUSIVE_CONSUMER, 1)]),
        from: Start::All,
        ..SubscribeOptions::durable(Name::new("w").expect("a name"))
    };
    client.subscribe(Name::default_channel(), options).await.expect("attach")
}

/// The next `count` events as sequence and token.
async fn take(subscriber: &mut Subscriber, count: usize) -> BTreeMap<u64, u64> {
    let mut taken = BTreeMap::new();
    while taken.len() < count {
        let batch = tokio::time::timeout(SOON, subscriber.next_batch()).await;
        let batch = batch.expect("events come").expect("it goes on");
        taken.extend(batch.iter().map(|delivery| (delivery.seq, delivery.fencing)));
    }
    taken
}

/// `proxy show` of the proxy.
async fn shown(cluster: &Cluster) -> Value {
    cluster.lines(&["proxy", "show", "default", "w"]).await.remove(0)
}

#[tokio::test]
async fn one_holds_it_through_a_change_of_leader_and_a_stale_token_settles_nothing() {
    let mut cluster = crate::support::cluster(3, &[]).await;
    let (one, two) = (client(&cluster, "one").await, client(&cluster, "two").await);
    let mut first = consumer(&one).await;
    let mut second = consumer(&two).await;
    cluster.lines(&["pub", "default", "--count", "10"]).await;
    let before = take(&mut first, 10).await;
    let token = before[&1];
    assert!(token > 0 && before.values().all(|t| *t == token), "{before:?}");
    first.ack(&[1, 2]).await.expect("room");
    first.flush().await.expect("confirmed");
    let show = shown(&cluster).await;
    assert_eq!((&show["fencing_token"], &show["exclusive"]), (&json!(token), &json!(true)));
    assert_eq!(show["standby"].as_array().map(Vec::len), Some(1), "{show:#}");

    // The holder comes back to the next leader, and is the same under the same token. It keeps its
    // leases, which a transfer has recorded for certain.
    cluster.lines(&["cluster", "transfer"]).await;
    let killed = cluster.kill_leader().await;
    cluster.until("another leads", |s| s["leader"].as_u64().is_some_and(|l| l != killed)).await;
    cluster.lines(&["pub", "default", "one more"]).await;
    assert_eq!(take(&mut first, 1).await, [(11, token)].into());
    let none = tokio::time::timeout(Duration::from_millis(300), second.next_batch()).await;
    assert!(none.is_err(), "one that stands by gets nothing: {none:?}");
    assert_eq!(shown(&cluster).await["holder"], show["holder"]);

    // It goes, and the other has all that it left, under a higher token.
    let proxy = first.proxy().expect("a durable one");
    let lease = Some(Lease { tenure: Tenure(1), delivery: 1 });
    let stale = DeliveryToken { proxy, seq: 5, lease, fencing: token };
    drop(first);
    let rest = take(&mut second, 9).await;
    let next = rest[&3];
    assert!(next > token && rest.values().all(|t| *t == next), "{rest:?} after {token}");
    let third = client(&cluster, "three").await;
    let refused = third.settle_token(stale, Verdict::Ack).await.expect_err("it is stale");
    assert_eq!(refused.code, Code::Fenced, "{refused}");
    let (code, error) = cluster.failure(&["ack", "default", "w", &stale.to_string()]).await;
    assert_eq!((code, &error["code"]), (3, &json!("fenced")));
    let show = shown(&cluster).await;
    assert_eq!(
        (&show["acked"], &show["pending"]),
        (&json!(2), &json!(9)),
        "none counted: {show:#}"
    );
    assert_eq!(show["fencing_token"], next);

    // A token of the present holder counts, whoever names it.
    let good = DeliveryToken { fencing: next, ..stale };
    let settled = third.settle_token(good, Verdict::Ack).await.expect("it is the current one");
    assert_eq!(settled.settled, 1);
    let seqs: Vec<u64> = rest.keys().copied().collect();
    second.ack(&seqs).await.expect("room");
    second.flush().await.expect("confirmed");
    cluster.restart(killed).await;
    cluster.audit().await;
    let show = shown(&cluster).await;
    assert_eq!((&show["acked"], &show["pending"]), (&json!(11), &json!(0)));
}

#[tokio::test]
async fn no_token_has_two_holders_while_leaders_and_consumers_go() {
    let mut cluster = crate::support::cluster(3, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "exclusive_consumer=true"]).await;
    let sub = |max: &'static str| {
        cluster.spawn(&["sub", "default", "--name", "w", "--max", max, "--idle-exit", "20"])
    };
    // Two that end after some are there before the one that could take all, and before any event.
    let brief = [sub("500"), sub("1000")];
    let attached = |s: &serde_json::Value| {
        let channels = s["channels"].as_array().into_iter().flatten();
        let mut proxies = channels.flat_map(|c| c["proxies"].as_array().into_iter().flatten());
        proxies.any(|proxy| proxy["name"] == "w" && proxy["clients"] == 2)
    };
    cluster.until("two are attached", attached).await;
    let [first, second] = brief;
    let consumers = [first, second, sub("6000")];
    let publisher = cluster.publisher("default", "steady", 6_000);
    let killed = cluster.kill_leader().await;
    cluster.until("another leads", |s| s["leader"].as_u64().is_some_and(|l| l != killed)).await;
    let acks = crate::support::finish(publisher).await;
    let mut holders: BTreeMap<u64, usize> = BTreeMap::new();
    let mut all = Vec::new();
    for (number, consumer) in consumers.into_iter().enumerate() {
        let lines = crate::support::finish(consumer).await;
        let tokens: Vec<u64> =
            lines.iter().map(|line| line["fencing_token"].as_u64().expect("a token")).collect();
        assert!(tokens.is_sorted(), "tokens of one consumer rise");
        for token in tokens {
            assert_eq!(*holders.entry(token).or_insert(number), number, "two held {token}");
        }
        all.extend(lines);
    }
    assert!(holders.len() >= 2, "it changed hands: {holders:?}");
    crate::support::nothing_lost(&acks, &all);
    cluster.restart(killed).await;
    cluster.audit().await;
}

#[tokio::test]
async fn a_holder_that_does_not_pull_is_replaced_once_its_connection_is_silent() {
    let cluster = crate::support::cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "exclusive_consumer=true"]).await;
    let durable = || SubscribeOptions::durable(Name::new("w").expect("a name"));
    // Without pings, a client looks like one whose host has lost power.
    let never = Duration::MAX;
    let options = Options {
        ping_after: never,
        silence_timeout: never,
        ..Options::new(cluster.local.servers())
    };
    let silent = Client::connect(options).await.expect("connect");
    let _holder = silent.puller(Name::default_channel(), durable()).await.expect("attach");
    let is_held = |status: &Value| status["channels"][0]["proxies"][0]["clients"] == 1;
    cluster.until("the silent client is the first", is_held).await;
    cluster.lines(&["pub", "default", "one"]).await;

    // The node would end the silent connection only after `SESSION_STALL_MS`.
    let heard = client(&cluster, "heard").await;
    let mut next = heard.puller(Name::default_channel(), durable()).await.expect("attach");
    let fetched = next.fetch(1, Duration::from_millis(SESSION_STALL_MS / 2)).await.expect("pull");
    assert_eq!(fetched.len(), 1, "the standby takes over");
    next.ack(&[1]).await.expect("room");
    next.flush().await.expect("confirmed");

    let last = client(&cluster, "last").await;
    let mut standby = consumer(&last).await;
    cluster.lines(&["pub", "default", "two"]).await;
    let none = tokio::time::timeout(Duration::from_secs(3), standby.next_batch()).await;
    assert!(none.is_err(), "a holder that pings may pause: {none:?}");
    drop(next);
    assert!(take(&mut standby, 1).await.contains_key(&2));
}
