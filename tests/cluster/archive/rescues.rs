//! What a repeated rescue adds, and what it says about that.

use serde_json::json;

use crate::filters::steps::{ledger, run, words};
use crate::support::{Cluster, both, cluster};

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
    let file = live.path("orders.jsonl");
    std::fs::write(&file, lines.join("\n")).unwrap();
    let line = format!(
        "pub orders --cloud-event --rescued --only-proxy {proxy} --quiet --output table --file {}",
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
