//! The flags, settings, metrics, routes and JSON fields that release f96c17d2 adds to a67930a8.

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::node::{Node, aqueduct, json_lines};
use crate::stored::assert_contains;

const COMMANDS: &[&str] = &[
    "admin rm --dry-run",
    "admin subscribe --dry-run",
    "admin unsubscribe --dry-run",
    "apply --check",
    "bench history --spawn 3 --channel c --count 100000 --seconds 2m --size 4KiB",
    "bridge rm --dry-run",
    "bridge set --dry-run",
    "channel create --retention 7d",
    "channel rm --dry-run",
    "events ls --from last:2 --for-rescue",
    "filter set --dry-run",
    "jobs cancel --id a",
    "proxy create --from -2h",
    "proxy rm --dry-run",
    "proxy seek --from last:2 --dry-run",
    "proxy subscribe --dry-run",
    "proxy unsubscribe --dry-run",
    "pull --from last:2",
    "qos set --dry-run",
    "qos unset --admin a --proxy p --supplier-admin s --lane l --yes --dry-run",
    "qos unset -y",
    "quota set --yes --dry-run",
    "quota set -y",
    "sub --from -2h --until now --interrupt --job-timeout 5m",
    "user add --read c",
    "user rm --dry-run",
    "user set --read c --yes --dry-run",
    "user set -y",
];

const SETTINGS: &str = r#"
    erase_within = "12h"
    event_records_max = 500000
    exit_if_removed = false
    memory_bytes_max = "8GiB"
    protocol_version_max = 17
"#;

const SERIES: &[&str] = &[
    "aqueduct_erased_timestamp_seconds",
    "aqueduct_event_records{channel=\"jobs\"}",
    "aqueduct_history_age_seconds{channel=\"jobs\"}",
    "aqueduct_memory_short",
    "aqueduct_memory_threshold_bytes",
    "aqueduct_memory_used_bytes",
    "aqueduct_page_seals_refused_total",
    "aqueduct_pages_loaded_total",
    "aqueduct_pages_unreadable_total",
];

/// A node with the new settings. Three jobs in the channel `jobs` wait for the proxy `workers`.
async fn setup() -> (TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    std::fs::write(&file, SETTINGS).unwrap();
    let flags = ["--bootstrap", "--config", file.to_str().unwrap()];
    let node = Node::start(&dir.path().join("data"), &flags).await;
    ask(&node, "channel create jobs").await;
    ask(&node, "proxy create jobs workers").await;
    for id in ["a", "b", "c"] {
        ask(&node, &format!("pub jobs body --id {id}")).await;
    }
    (dir, node)
}

async fn ask(node: &Node, words: &str) -> Value {
    json_lines(aqueduct().args(words.split(' ')).args(["--servers", &node.addr])).await.remove(0)
}

/// An unknown flag is refused even if `--help` follows it.
#[tokio::test]
async fn the_released_flags_are_known() {
    let is_known = async |words: &str| {
        aqueduct().args(words.split(' ')).arg("--help").output().await.unwrap().status.success()
    };
    assert!(!is_known("apply --unknown").await);
    for words in COMMANDS {
        assert!(is_known(words).await, "{words}");
    }
}

#[tokio::test]
async fn a_node_with_the_released_settings_has_the_released_metrics() {
    let (_dir, node) = setup().await;
    let metrics = node.request("GET /metrics", "Accept: text/plain", "").await;
    for series in SERIES {
        assert!(metrics.contains(&format!("\n{series} ")), "{series} is missing:\n{metrics}");
    }
}

#[tokio::test]
async fn commands_and_routes_answer_with_the_released_fields() {
    let (_dir, node) = setup().await;
    let check = async |route: &str, body: &str, released: Value| {
        assert_contains(&node.call(route, body).await, &released, route);
    };

    let records = json!({"in_memory": 3, "on_disk": 0, "pages": 0});
    assert_contains(&ask(&node, "channel show jobs").await["records"], &records, "channel show");
    assert_contains(&node.call("GET /v1/channels/jobs", "").await["records"], &records, "channel");
    let second = json!({"events": [{"seq": 2}]});
    check("GET /v1/channels/jobs/events?from=last:2&until=2", "", second).await;

    let proxy = "/v1/channels/jobs/proxies/workers";
    let forecast = json!({"dry_run": true, "losses": [
        {"kind": "pending", "channel": "jobs", "name": "workers", "events": 3, "exact": true},
    ]});
    assert_contains(&ask(&node, "proxy rm jobs workers --dry-run").await, &forecast, "proxy rm");
    check(&format!("DELETE {proxy}"), r#"{"dry_run": true}"#, forecast.clone()).await;
    check(&format!("POST {proxy}/seek"), r#"{"from": "new", "dry_run": true}"#, forecast).await;

    let pulled = node.call(&format!("POST {proxy}/pull"), r#"{"max": 1}"#).await;
    assert!(pulled["deliveries"][0]["accepted_us"].is_u64(), "{pulled}");
    let cancel = format!("POST {proxy}/jobs/cancel");
    let running = json!({"jobs": [{"seq": 1, "was": "running"}]});
    check(&cancel, r#"{"seqs": [1]}"#, running).await;
    let waiting = json!({"jobs": [{"seq": 2, "was": "waiting"}]});
    check(&cancel, r#"{"id": "b", "from": 1}"#, waiting).await;
    let ended = json!({"jobs": [{"seq": 2, "was": "ended", "outcome": "skipped"}]});
    assert_contains(&ask(&node, "jobs cancel jobs workers 2").await, &ended, "jobs cancel");
}
