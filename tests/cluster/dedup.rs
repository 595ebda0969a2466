//! How many ids a channel remembers, on real nodes.

use std::ops::Range;

use serde_json::{Value, json};

use crate::http::client::Http;
use crate::support::{Cluster, both, cluster};

/// Publishes an event for each id, and returns how many were repeats.
async fn repeats(http: &Http, ids: Range<u64>) -> usize {
    let http = http.header("content-type", "application/cloudevents-batch+json");
    let event =
        |id: &u64| json!({"specversion": "1.0", "id": id.to_string(), "source": "/s", "type": "t"});
    let mut count = 0;
    for ids in Vec::from_iter(ids).chunks(1000) {
        let body = Value::from_iter(ids.iter().map(event)).to_string();
        let answer = http.send("POST", "/v1/channels/default/events", body).await.json(200);
        count += answer["accepted"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|a| a["duplicate"] == true)
            .count();
    }
    count
}

fn first_node(cluster: &Cluster) -> Http {
    Http::new(&cluster.local.http_addrs()[0])
}

/// Waits until a metric of the channel has this value.
async fn until_metric(cluster: &Cluster, name: &str, value: u64) {
    let line = format!("aqueduct_{name}{{channel=\"default\"}} {value}.0\n");
    let deadline = std::time::Instant::now() + crate::support::SOON;
    loop {
        let metrics = first_node(cluster).get("/metrics").await.body;
        let metrics = String::from_utf8_lossy(&metrics);
        if metrics.contains(&line) {
            return;
        }
        assert!(std::time::Instant::now() < deadline, "{line} is missing in:\n{metrics}");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn ids_beyond_the_limit_are_forgotten_and_counted() {
    let cluster = cluster(1, &[]).await;
    let http = first_node(&cluster);
    cluster.lines(&["qos", "set", "default", "dedup_ids=10000", "dedup_window=1h"]).await;
    assert_eq!(repeats(&http, 0..10_500).await, 0);
    until_metric(&cluster, "dedup_ids_forgotten_early_total", 500).await;
    let shown = both(&cluster.run(&["channel", "show", "default", "-o", "table"]).await);
    assert!(shown.contains("500 forgotten before the end of dedup_window (1h)"), "{shown}");
    assert_eq!(repeats(&http, 500..501).await, 1);
    assert_eq!(repeats(&http, 499..500).await, 0);
}

#[tokio::test]
async fn a_channel_that_is_busy_over_http_remembers_more_ids() {
    let cluster = cluster(1, &[]).await;
    let http = first_node(&cluster);
    let limit = async || http.get("/v1/channels/default/dedup").await.json(200)["ids_max"].clone();
    assert_eq!(repeats(&http, 0..999).await, 0);
    assert_eq!(limit().await, 10_000);
    assert_eq!(repeats(&http, 999..12_000).await, 0);
    assert_eq!(repeats(&http, 0..1000).await, 1000);
    assert_eq!(limit().await, 1_000_000);
}

#[tokio::test]
async fn more_ids_survive_a_failover_and_a_lower_limit_frees_them() {
    let mut cluster = cluster(3, &[]).await;
    cluster.lines(&["qos", "set", "default", "dedup_ids=1000000", "dedup_window=1h"]).await;
    assert_eq!(repeats(&first_node(&cluster), 0..25_000).await, 0);
    cluster.replace_leader().await;
    cluster.audit().await;
    assert_eq!(repeats(&first_node(&cluster), 0..25_000).await, 25_000);
    until_metric(&cluster, "dedup_ids_forgotten_early_total", 0).await;

    cluster.lines(&["qos", "set", "default", "dedup_ids=100"]).await;
    until_metric(&cluster, "dedup_ids", 100).await;
    assert_eq!(repeats(&first_node(&cluster), 24_900..25_000).await, 100);
    cluster.audit().await;
}
