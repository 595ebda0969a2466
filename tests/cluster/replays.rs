//! The replay of a dead letter is a delivery to some proxies, and no part of the history.

use serde_json::json;

use crate::filters::steps::{fails, ledger, order, publish, receive_all, run, until};
use crate::support::{Cluster, both, secured_cluster};

async fn fail_and_replay(cluster: &Cluster, seq: u64) {
    run(cluster, &format!("jobs give-up default mailer {seq}")).await;
    run(cluster, "dead replay default --all").await;
}

/// Event 1 with the key `ada`, and its replays 2 and 3. The last is pending for the proxy `mailer`.
async fn replayed_twice(settings: &str) -> Cluster {
    let cluster = secured_cluster(1, settings).await;
    run(&cluster, "qos set default retention=forever index_keys=true").await;
    run(&cluster, "proxy create default mailer").await;
    run(&cluster, "pub default deposit --key ada --expect 0").await;
    fail_and_replay(&cluster, 1).await;
    fail_and_replay(&cluster, 2).await;
    cluster
}

async fn seqs(cluster: &Cluster, line: &str) -> Vec<u64> {
    order(&run(cluster, line).await)
}

#[tokio::test]
async fn a_key_has_its_event_once_and_keeps_its_version() {
    let cluster = replayed_twice("").await;
    assert_eq!(seqs(&cluster, "keys get default ada").await, [1]);
    fails(&cluster, "pub default x --key bob --expect 3", 3, "has version 0").await;
    run(&cluster, "pub default second --key ada --expect 1").await;
    fails(&cluster, "pub default x --key ada --expect 3", 3, "has version 4").await;
}

#[tokio::test]
async fn a_replay_stands_for_the_version_only_if_its_original_is_the_last_event() {
    let cluster = replayed_twice("").await;
    run(&cluster, "pub default second --key ada --expect 3").await;
    fail_and_replay(&cluster, 3).await;
    // The replay 5 follows event 4, but its consumer has seen only event 1.
    fails(&cluster, "pub default x --key ada --expect 5", 3, "has version 4").await;
    run(&cluster, "pub default third --key ada --expect 4").await;
    assert_eq!(seqs(&cluster, "keys get default ada").await, [1, 4, 6]);
}

#[tokio::test]
async fn a_replay_stays_hidden_when_its_original_is_trimmed() {
    let cluster = replayed_twice("").await;
    run(&cluster, "qos set default retention=inherit history_events=1 --yes").await;
    assert_eq!(seqs(&cluster, "events ls default").await, [3]);
    assert_eq!(seqs(&cluster, "keys get default ada").await, [0; 0]);
}

#[tokio::test]
async fn only_listings_and_the_proxy_that_waits_for_a_replay_show_it() {
    let cluster = replayed_twice("").await;
    assert_eq!(seqs(&cluster, "sub default --from all --until now").await, [1]);
    assert_eq!(seqs(&cluster, "sub default --from 2 --until now").await, [0; 0]);

    let listed = run(&cluster, "events ls default").await;
    let originals = Vec::from_iter(listed.iter().map(|event| event["replay_of"].as_u64()));
    assert_eq!(originals, [None, Some(1), Some(1)]);
    let text = both(&cluster.run(&["events", "show", "default", "3"]).await);
    assert!(text.contains("[replay of 1]"), "{text}");
    assert_eq!(run(&cluster, "events ls default --for-rescue").await.len(), 1);
    assert_eq!(run(&cluster, "events ls default --for-rescue --proxy mailer").await.len(), 1);

    run(&cluster, "proxy seek default mailer --from all --yes").await;
    assert_eq!(Vec::from_iter(receive_all(&cluster, "default", "mailer").await), [1, 3]);
}

#[tokio::test]
async fn the_last_events_are_counted_without_replays() {
    let cluster = replayed_twice("").await;
    run(&cluster, "pub default second --key ada").await;
    fail_and_replay(&cluster, 3).await;
    assert_eq!(seqs(&cluster, "sub default --from last:1 --until now").await, [4]);
    assert_eq!(seqs(&cluster, "sub default --from last:2 --until now").await, [1, 4]);
    assert_eq!(seqs(&cluster, "sub default --from all --until last:2").await, [1]);
    assert_eq!(seqs(&cluster, "keys get default ada --from last:2").await, [1, 4]);
    assert_eq!(seqs(&cluster, "events ls default --from last:1").await, [4, 5]);
    run(&cluster, "proxy create default model --from last:2").await;
    assert_eq!(Vec::from_iter(receive_all(&cluster, "default", "model").await), [1, 4]);
}

#[tokio::test]
async fn sealed_replays_are_passed_over_and_erased() {
    let cluster = replayed_twice("event_records_max = 1000\n").await;
    run(&cluster, "proxy purge default mailer --yes").await;
    publish(&cluster, "default", (0..2700).map(|n| json!({"data": n}))).await;
    until(&cluster, "channel show default", json!({"records": {"on_disk": 2048}})).await;
    assert_eq!(seqs(&cluster, "keys get default ada").await, [1]);
    run(&cluster, "proxy create default model --from all").await;
    ledger(&cluster, "default", "model", json!({"pending": 2701, "skipped": 2})).await;
    assert_eq!(seqs(&cluster, "sub default --from all --max 2").await, [1, 4]);

    run(&cluster, "events erase default --key ada --yes").await;
    assert_eq!(seqs(&cluster, "events ls default --max 1").await, [4]);
}

#[tokio::test]
async fn a_letter_in_a_dead_letter_channel_is_history_there() {
    let cluster = secured_cluster(1, "").await;
    run(&cluster, "channel create failed --qos retention=forever,index_keys=true").await;
    run(&cluster, "proxy create failed first").await;
    run(&cluster, "proxy create default mailer --qos dead_letter_channel=failed").await;
    run(&cluster, "pub default deposit --key ada").await;
    run(&cluster, "jobs give-up default mailer 1").await;
    assert_eq!(seqs(&cluster, "sub failed --from all --max 1").await, [1]);
    assert_eq!(seqs(&cluster, "keys get failed ada").await, [1]);
    run(&cluster, "proxy create failed later --from all").await;
    ledger(&cluster, "failed", "later", json!({"pending": 1})).await;
}
