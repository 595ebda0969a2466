//! Orders, keys, limits and start times concern only the events that pass the filter.

use std::cmp::Reverse;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;

use super::steps::{ledger, order, orders, publish, receive_all, region, run, those};
use crate::support::cluster;

const EU: &str = r#"--filter "region = 'eu'""#;

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_millis() as u64
}

#[tokio::test]
async fn a_new_filter_delivers_a_large_backlog_by_priority_and_by_deadline() {
    let cluster = cluster(1, &[]).await;
    // The most urgent events come last, so nothing may go before the whole backlog is evaluated.
    let events = (0..7000).map(|n| {
        let timeout_ms = (10 - n / 1000) * 3_600_000;
        json!({"region": region(n), "aqpriority": n / 1000, "aqtimeoutms": timeout_ms.to_string()})
    });
    let published = publish(&cluster, "default", events).await;
    let mut expected = Vec::from_iter(those(&published, |n| region(n) == "eu"));
    expected.sort_by_key(|seq| Reverse((seq - 1) / 1000));
    for policy in ["priority", "deadline"] {
        let sub = format!("sub default --name {policy} --qos order_policy={policy} --from all");
        let received = run(&cluster, &format!("{sub} --max 1750 --idle-exit 60 {EU}")).await;
        assert_eq!(order(&received), expected, "by {policy}");
        ledger(&cluster, "default", policy, json!({"acked": 1750, "filtered": 5250})).await;
    }
}

#[tokio::test]
async fn an_event_waits_only_for_passing_events_of_its_key() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, &format!("proxy create default p --qos order_by_key=true {EU}")).await;
    let events = [("a", "us"), ("a", "eu"), ("b", "us"), ("a", "us"), ("a", "eu"), ("b", "eu")];
    let events = events.map(|(key, region)| json!({"partitionkey": key, "region": region}));
    publish(&cluster, "default", events).await;
    let held = run(&cluster, "sub default --name p --ack manual --max 2 --idle-exit 60").await;
    assert_eq!(order(&held), [2, 6]);
    assert_eq!(order(&run(&cluster, "pull default --name p --wait 0").await), [0; 0]);
    let token = held[0]["token"].as_str().expect("a token");
    run(&cluster, &format!("ack default p {token}")).await;
    assert_eq!(order(&run(&cluster, "pull default --name p --wait 60").await), [5]);
}

#[tokio::test]
async fn max_events_per_consumer_counts_only_events_that_pass() {
    let cluster = cluster(1, &[]).await;
    let limited = format!("--qos max_events_per_consumer=100 {EU}");
    run(&cluster, &format!("proxy create default live {limited}")).await;
    let mut published = publish(&cluster, "default", orders(400)).await;
    let full = json!({"pending": 100, "filtered": 300, "discarded": 0});
    ledger(&cluster, "default", "live", full).await;

    published.extend(publish(&cluster, "default", orders(40)).await);
    run(&cluster, &format!("proxy create default late --from all {limited}")).await;
    for name in ["live", "late"] {
        let over = json!({"pending": 100, "filtered": 330, "discarded": 10});
        ledger(&cluster, "default", name, over).await;
        let newest = those(&published, |n| n >= 40 && region(n) == "eu");
        assert_eq!(receive_all(&cluster, "default", name).await, newest, "{name}");
    }
}

#[tokio::test]
async fn an_event_that_passes_waits_for_its_start_time() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, &format!("proxy create default p {EU}")).await;
    let (soon, never) = (now_ms() + 2_000, now_ms() + 3_600_000);
    let events = [("eu", never), ("us", never), ("eu", soon), ("us", soon), ("eu", 1)];
    let events = events.map(|(region, at)| json!({"region": region, "aqstartms": at.to_string()}));
    publish(&cluster, "default", events).await;
    let received = async |consumer: &str| {
        let sub = format!("sub default {consumer} --from all --max 2 --idle-exit 60 {EU}");
        let mut received = order(&run(&cluster, &sub).await);
        assert!(now_ms() >= soon, "event 3 came before its start time");
        received.sort();
        received
    };
    assert_eq!(tokio::join!(received("--name p"), received("")), (vec![3, 5], vec![3, 5]));
    ledger(&cluster, "default", "p", json!({"acked": 2, "filtered": 2, "pending": 1})).await;
}
