//! Steps that the tests of filters and of `explain` share.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::support::{Cluster, SOON, both, seqs};

/// Splits a command line at spaces, except inside double quotes.
pub fn words(line: &str) -> Vec<&str> {
    let parts = line.split('"').enumerate();
    let split = |(n, part)| match n % 2 {
        0 => str::split_whitespace(part).collect(),
        _ => vec![part],
    };
    parts.flat_map(split).collect()
}

/// Runs a command line, which must succeed, and returns its JSON lines.
pub async fn run(cluster: &Cluster, line: &str) -> Vec<Value> {
    cluster.lines(&words(line)).await
}

/// Runs a command line that must end with this exit code and mention `cause`.
pub async fn fails(cluster: &Cluster, line: &str, exit: i32, cause: &str) {
    let output = cluster.run(&words(line)).await;
    assert_eq!(output.status.code(), Some(exit), "{line}: {}", both(&output));
    assert!(both(&output).contains(cause), "{line}: no {cause:?} in {}", both(&output));
}

/// Whether `actual` has all that `expected` has; objects may have more fields.
pub fn includes(actual: &Value, expected: &Value) -> bool {
    match expected {
        Value::Object(fields) => fields.iter().all(|(name, value)| includes(&actual[name], value)),
        Value::Array(items) => actual.as_array().is_some_and(|actual| {
            actual.len() == items.len() && actual.iter().zip(items).all(|(a, e)| includes(a, e))
        }),
        _ => actual == expected,
    }
}

/// Repeats a command line until its answer [includes] `expected`, and returns that answer.
pub async fn until(cluster: &Cluster, line: &str, expected: Value) -> Value {
    let deadline = Instant::now() + SOON;
    loop {
        let answer = run(cluster, line).await.remove(0);
        if includes(&answer, &expected) {
            return answer;
        }
        assert!(Instant::now() < deadline, "{line}: expected {expected}, but got {answer:#}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until `proxy show` has these values.
pub async fn ledger(cluster: &Cluster, channel: &str, proxy: &str, expected: Value) -> Value {
    until(cluster, &format!("proxy show {channel} {proxy}"), expected).await
}

/// Publishes CloudEvents, adding the required attributes. Returns their sequences in order.
pub async fn publish(
    cluster: &Cluster,
    channel: &str,
    events: impl IntoIterator<Item = Value>,
) -> Vec<u64> {
    static IDS: AtomicU64 = AtomicU64::new(0);
    let complete = |mut event: Value| {
        let id = IDS.fetch_add(1, Ordering::Relaxed).to_string();
        for (name, value) in [("specversion", "1.0"), ("source", "/shop"), ("id", &id)] {
            event[name] = value.into();
        }
        if event["type"].is_null() {
            event["type"] = "order".into();
        }
        event.to_string()
    };
    let lines: Vec<String> = events.into_iter().map(complete).collect();
    let file = tempfile::NamedTempFile::new().expect("make a temporary file");
    std::fs::write(&file, lines.join("\n")).expect("write the events");
    let line = format!("pub {channel} --cloud-event --file \"{}\"", file.path().display());
    let accepted = Vec::from_iter(seqs(&run(cluster, &line).await));
    assert_eq!(accepted.len(), lines.len(), "every event is accepted");
    accepted
}

/// The region of order `n`.
pub fn region(n: usize) -> &'static str {
    ["eu", "uk", "us", "jp"][n % 4]
}

/// Orders whose attribute `region` cycles and whose `data.total` is their number plus a half.
pub fn orders(count: usize) -> impl Iterator<Item = Value> {
    (0..count).map(|n| json!({"region": region(n), "data": {"total": n as f64 + 0.5}}))
}

/// The sequences of those published events whose number is `wanted`.
pub fn those(published: &[u64], wanted: impl Fn(usize) -> bool) -> BTreeSet<u64> {
    published.iter().enumerate().filter(|(n, _)| wanted(*n)).map(|(_, seq)| *seq).collect()
}

/// The sequences of deliveries, in their order.
pub fn order(deliveries: &[Value]) -> Vec<u64> {
    deliveries.iter().filter_map(|line| line["seq"].as_u64()).collect()
}

/// Pulls and acknowledges until nothing is pending for the proxy. Returns what it received.
pub async fn receive_all(cluster: &Cluster, channel: &str, proxy: &str) -> BTreeSet<u64> {
    let (deadline, mut received) = (Instant::now() + SOON, BTreeSet::new());
    loop {
        let pull = format!("pull {channel} --name {proxy} --batch 4000 --wait 100ms");
        received.extend(seqs(&run(cluster, &pull).await));
        let shown = run(cluster, &format!("proxy show {channel} {proxy}")).await.remove(0);
        if shown["pending"] == 0 {
            return received;
        }
        assert!(Instant::now() < deadline, "events stay pending: {shown:#}");
    }
}
