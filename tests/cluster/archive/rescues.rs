//! What a repeated rescue adds, and what it says about that.

use serde_json::json;

use super::steps::{Archiver, log_index, restore, start_on, until_archived, url};
use crate::filters::steps::{ledger, publish, run, until, words};
use crate::support::{Cluster, both, cluster, clusters};

/// A cluster whose proxies `billing` and `audit` wait for three events.
async fn with_orders() -> Cluster {
    let live = cluster(1, &[]).await;
    run(&live, "channel create orders").await;
    run(&live, "proxy create orders billing").await;
    run(&live, "proxy create orders audit").await;
    run(&live, "pub orders --count 3 --quiet").await;
    live
}

async fn save(live: &Cluster, from: &str) -> Vec<String> {
    let line = format!("events ls orders --proxy billing --for-rescue --from {from}");
    let saved = live.run(&words(&line)).await;
    assert!(saved.status.success() && !both(&saved).contains("warning"), "{}", both(&saved));
    String::from_utf8(saved.stdout).unwrap().lines().map(str::to_string).collect()
}

/// Gives saved lines to a proxy, and asserts that the command says this.
async fn rescue(live: &Cluster, lines: &[String], proxy: &str, expected: &str) {
    rescue_with(live, lines, &format!("--only-proxy {proxy}"), expected).await;
}

async fn rescue_with(live: &Cluster, lines: &[String], flags: &str, expected: &str) {
    let file = live.path("orders.jsonl");
    std::fs::write(&file, lines.join("\n")).unwrap();
    let line = format!(
        "pub orders --cloud-event --rescued {flags} --quiet --output table --file {}",
        file.display()
    );
    let said = both(&live.run(&words(&line)).await);
    assert!(said.contains(expected), "no {expected:?} in {said}");
}

#[tokio::test]
async fn a_rescue_counts_what_is_new_and_begins_again_for_another_proxy() {
    let live = with_orders().await;
    let (saved, other) = (save(&live, "all").await, save(&live, "1").await);
    let all_new = "3 new, 0 published before";
    rescue(&live, &saved, "billing", all_new).await;
    run(&live, "proxy purge orders billing --yes").await;
    rescue(&live, &saved, "billing", "0 new, 3 published before").await;
    rescue(&live, &saved, "billing", "such as --from 1").await;
    rescue(&live, &other, "billing", all_new).await;
    ledger(&live, "orders", "billing", json!({"pending": 3})).await;

    rescue(&live, &saved, "audit", all_new).await;
    ledger(&live, "orders", "audit", json!({"pending": 6})).await;

    run(&live, "proxy rm orders billing --yes").await;
    run(&live, "proxy create orders billing").await;
    rescue(&live, &saved, "billing", all_new).await;
    ledger(&live, "orders", "billing", json!({"pending": 3})).await;
}

#[tokio::test]
async fn the_hint_for_an_event_that_a_rescue_passed_over_gets_it_published() {
    let live = with_orders().await;
    let (saved, rest) = (save(&live, "all").await, save(&live, "2").await);
    run(&live, "proxy purge orders billing --yes").await;
    rescue(&live, &[saved[0].clone(), saved[2].clone()], "billing", "2 new").await;
    rescue(&live, &saved, "billing", "with another --from, such as this sequence").await;
    rescue(&live, &rest[..1], "billing", "1 new").await;
    ledger(&live, "orders", "billing", json!({"pending": 3})).await;
}

/// Restores a moment of the live cluster into `copy`, and saves what `billing` waited for.
async fn save_from(live: &Cluster, copy: &mut Cluster, moment: u64) -> Vec<String> {
    let url = url(live);
    until_archived(live, &url).await;
    start_on(copy, &restore(live, &format!("{url} --until index:{moment} --as-copy")).await).await;
    save(copy, "all").await
}

#[tokio::test]
async fn a_rescue_refuses_a_file_that_is_older_than_an_erasure_and_goes_on_with_a_newer_one() {
    let [live, mut copy] = clusters([1, 1]).await;
    let _archiver = Archiver::start(&live, &url(&live));
    until_archived(&live, &url(&live)).await;
    run(&live, "channel create orders --qos history_events=0").await;
    run(&live, "proxy create orders billing").await;
    publish(&live, "orders", ["bob", "ann", "cy"].map(|key| json!({"partitionkey": key}))).await;
    let moment = log_index(&live).await;
    run(&live, "proxy purge orders billing --yes").await;
    let older = save_from(&live, &mut copy, moment).await;
    rescue(&live, &older[..1], "billing", "1 new").await;

    run(&live, "events erase orders --key ann --yes").await;
    rescue(&live, &older, "billing", "has had an erasure that the saved events have not").await;
    ledger(&live, "orders", "billing", json!({"pending": 1})).await;
    run(&copy, "events erase orders --key cy --yes").await;
    rescue(&live, &save(&copy, "all").await, "billing", "has had an erasure").await;
    let newer = save_from(&live, &mut copy, moment).await;
    rescue(&live, &newer, "billing", "1 new, 1 published before").await;
    let pending = run(&live, "events ls orders --proxy billing --cloud-events").await;
    assert_eq!(Vec::from_iter(pending.iter().map(|event| &event["partitionkey"])), ["bob", "cy"]);

    run(&live, "proxy create orders audit").await;
    rescue(&live, &older, "audit --with-erased", "3 new").await;
}

#[tokio::test]
async fn an_erasure_stops_a_rescue_that_is_under_way() {
    let live = cluster(1, &[]).await;
    run(&live, "channel create orders --qos history_events=0").await;
    run(&live, "proxy create orders billing").await;
    publish(&live, "orders", ["bob", "cy", "ann"].map(|key| json!({"partitionkey": key}))).await;
    let saved = save(&live, "all").await;
    run(&live, "proxy purge orders billing --yes").await;
    run(&live, "qos set orders max_queue_length=1").await;

    let erase = async {
        until(&live, "proxy show orders billing", json!({"pending": 1})).await;
        run(&live, "events erase orders --key ann --yes").await;
        run(&live, "qos set orders max_queue_length=9").await;
    };
    tokio::join!(rescue(&live, &saved, "billing", "has had an erasure"), erase);
    ledger(&live, "orders", "billing", json!({"pending": 1})).await;

    // No erasure fences a lane that the user has named.
    publish(&live, "orders", [json!({"partitionkey": "dan"})]).await;
    let saved = save(&live, "all").await;
    run(&live, "proxy purge orders billing --yes").await;
    run(&live, "qos set orders max_queue_length=1").await;
    let erase = async {
        until(&live, "proxy show orders billing", json!({"pending": 1})).await;
        run(&live, "events erase orders --key dan --yes").await;
    };
    let on_own_lane = "--lane own --timeout forever";
    tokio::join!(rescue_with(&live, &saved, on_own_lane, "began during this run"), erase);
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn a_line_in_the_first_of_very_many_gaps_is_not_taken_for_published() {
    let live = with_orders().await;
    run(&live, "pub orders --count 16597 --quiet").await;
    let saved = save(&live, "all").await;
    run(&live, "proxy purge orders billing --yes").await;
    let scattered = Vec::from_iter(saved.iter().step_by(2).cloned());
    rescue(&live, &scattered, "billing", "8300 new").await;
    rescue(&live, &scattered, "billing", "0 new, 8300 published before").await;
    rescue(&live, &saved[..3], "billing", "2 acked, 1 refused").await;
    ledger(&live, "orders", "billing", json!({"pending": 8300})).await;
}
