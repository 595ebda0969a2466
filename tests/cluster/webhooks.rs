//! Webhooks of real nodes, calling receivers on loopback.

mod failures;
mod guards;
mod posting;
pub mod receiver;

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::{Cluster, SOON, cluster};

/// A cluster that may call the receivers.
async fn calling_cluster(nodes: usize) -> Cluster {
    cluster(nodes, &["--webhook-allow", "127.0.0.1"]).await
}

/// Creates a webhook on the default channel, and returns its secret.
async fn create(cluster: &Cluster, name: &str, url: &str, flags: &[&str]) -> String {
    let words = [&["proxy", "create", "default", name, "--webhook", url], flags].concat();
    cluster.lines(&words).await[0]["secret"].as_str().expect("a new secret").to_string()
}

async fn publish(cluster: &Cluster, count: usize) {
    cluster.lines(&["pub", "default", "--count", &count.to_string(), "--quiet"]).await;
}

/// Waits until `proxy show` satisfies `wanted`, and returns it.
async fn shown(cluster: &Cluster, name: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + SOON;
    loop {
        let shown = cluster.lines(&["proxy", "show", "default", name]).await.remove(0);
        if wanted(&shown) {
            return shown;
        }
        assert!(Instant::now() < deadline, "not within {SOON:?}; the proxy is {shown:#}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn acked(cluster: &Cluster, name: &str, count: usize) -> Value {
    shown(cluster, name, |proxy| proxy["acked"] == count && proxy["pending"] == 0).await
}

async fn in_state(cluster: &Cluster, name: &str, state: &str) -> Value {
    shown(cluster, name, |proxy| proxy["webhook"]["state"] == state).await
}

/// Waits until the last answer of a webhook has this text in it.
async fn answered(cluster: &Cluster, name: &str, text: &str) -> Value {
    let last = |proxy: &Value| proxy["webhook"]["last_answer"]["text"].to_string();
    shown(cluster, name, |proxy| last(proxy).contains(text)).await
}
