//! What a channel does with ids, and how many it remembers, on real nodes.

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
async fn another_event_under_a_known_id_is_refused_unless_its_sender_cannot_be_changed() {
    let cluster = cluster(1, &[]).await;
    let events = "/v1/channels/default/events";
    let http = first_node(&cluster).header("content-type", "application/cloudevents-batch+json");
    let event = |id: &str, kind: &str| json!({"specversion": "1.0", "id": id, "source": "/s", "type": kind});
    let batch =
        json!([event("1", "placed"), event("1", "paid"), event("2", "paid"), event("1", "placed")]);
    let answer = http.send("POST", events, batch.to_string()).await.json(409);
    let results = &answer["results"];
    assert_eq!(results[1]["error"]["cause"], json!({"kind": "id_conflict", "seq": 1}), "{answer}");
    assert_eq!([&results[2]["seq"], &results[3]["seq"]], [2, 1], "{answer}");
    let answer =
        http.send("POST", events, json!([event("2", "placed")]).to_string()).await.json(409);
    assert_eq!(answer["error"]["code"], "id_conflict");

    let hook = first_node(&cluster).header("content-type", "text/plain").header("x-delivery", "7");
    for (body, is_duplicate) in [("first", false), ("second", true)] {
        let answer =
            hook.send("POST", &format!("{events}?id_header=x-delivery"), body.to_string()).await;
        assert_eq!(answer.json(200)["accepted"], json!([{"seq": 3, "duplicate": is_duplicate}]));
    }
    let refused = cluster.run(&["pub", "default", "third", "--id", "7"]).await;
    assert!(!refused.status.success() && both(&refused).contains("event 3, which was accepted"));
}

#[tokio::test]
async fn a_cancelled_job_can_be_enqueued_again_under_its_id() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["proxy", "create", "default", "w"]).await;
    for seq in 1..=2 {
        let accepted = cluster.lines(&["pub", "default", "x", "--id", "7"]).await.remove(0);
        assert_eq!((&accepted["seq"], &accepted["duplicate"]), (&json!(seq), &json!(false)));
        cluster.lines(&["jobs", "cancel", "default", "w", "--id", "7"]).await;
    }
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
