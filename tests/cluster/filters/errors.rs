//! Events that a filter cannot evaluate: their outcome, their count, and their cost to others.

use std::time::{Duration, Instant};

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::steps::{includes, ledger, order, publish, receive_all, run};
use crate::support::{Cluster, cluster};

const POLICIES: [&str; 3] = ["skip", "deliver", "dead_letter"];

/// The leader's metric of a proxy's evaluation errors.
async fn errors_in_metrics(cluster: &Cluster, proxy: &str) -> Option<f64> {
    let leader = cluster.leader().await;
    let node = cluster.local.nodes.iter().find(|node| node.ready.node_id == leader)?;
    let mut stream = TcpStream::connect(&node.ready.http_addr).await.expect("connect");
    let request = "GET /metrics HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await.expect("ask");
    let mut text = String::new();
    stream.read_to_string(&mut text).await.expect("an answer");
    let label = format!("consumer=\"{proxy}\"");
    let mut lines = text.lines().filter(|line| line.contains("filter_errors_total{"));
    lines.find(|line| line.contains(&label))?.rsplit(' ').next()?.parse().ok()
}

/// Of each four events one passes, one does not, and two cannot be evaluated.
async fn publish_four(cluster: &Cluster) {
    let events = [json!({"size": 11}), json!({"size": "big"}), json!({"size": 1}), json!({})];
    publish(cluster, "default", events).await;
}

/// Checks ledgers, error counts and metrics after `rounds` times [`publish_four`].
async fn check_counts(cluster: &Cluster, rounds: u64) {
    let outcomes = [(1, 3, 0), (3, 1, 0), (1, 1, 2)];
    for (name, (pending, filtered, dead_lettered)) in POLICIES.into_iter().zip(outcomes) {
        let expected = json!({
            "pending": pending * rounds,
            "filtered": filtered * rounds,
            "dead_lettered": dead_lettered * rounds,
            "on_filter_error": name,
            "filter_errors": 2 * rounds,
            "last_filter_error": {"seq": 4 * rounds, "kind": "missingAttribute"},
        });
        let shown = ledger(cluster, "default", name, expected).await;
        let message = shown["last_filter_error"]["message"].to_string();
        assert!(message.contains("size"), "{message}");
        assert_eq!(errors_in_metrics(cluster, name).await, Some(2.0 * rounds as f64), "{name}");
    }
}

#[tokio::test]
async fn errors_are_counted_once_through_a_failover_and_a_restart() {
    let mut cluster = cluster(3, &[]).await;
    for name in POLICIES {
        let create = format!("proxy create default {name} --qos on_filter_error={name}");
        run(&cluster, &format!("{create} --filter \"size > 10\"")).await;
    }
    publish_four(&cluster).await;
    check_counts(&cluster, 1).await;

    publish_four(&cluster).await;
    cluster.replace_leader().await;
    check_counts(&cluster, 2).await;

    for node in &mut cluster.local.nodes {
        node.kill().await.expect("kill the node");
    }
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    check_counts(&cluster, 2).await;
    publish_four(&cluster).await;
    check_counts(&cluster, 3).await;

    let passing = [1, 5, 9].into();
    assert_eq!(receive_all(&cluster, "default", "skip").await, passing);
    assert_eq!(receive_all(&cluster, "default", "dead_letter").await, passing);
    let delivered = receive_all(&cluster, "default", "deliver").await;
    assert_eq!(delivered, [1, 2, 4, 5, 6, 8, 9, 10, 12].into());
    let letters = run(&cluster, "dead ls default").await.remove(0)["letters"].take();
    let origins = [2, 4, 6, 8, 10, 12].map(|seq| json!({"origin_seq": seq}));
    assert!(includes(&letters, &json!(origins)), "{letters:#}");
    assert!(letters[1]["reason"].to_string().contains("size"), "{letters:#}");
    cluster.audit().await;
}

#[tokio::test]
async fn hostile_bodies_and_patterns_do_not_hold_up_another_proxy() {
    let dir = tempfile::tempdir().expect("make a temporary directory");
    let config = dir.path().join("node.toml");
    std::fs::write(&config, "event_bytes_max = \"8MiB\"").expect("write the settings");
    let cluster = cluster(1, &["--config", &config.to_string_lossy()]).await;
    run(&cluster, "qos set default history_bytes=64MiB").await;
    let bodies = [
        b"\xff\x00 not JSON".to_vec(),
        format!("{{\"text\":{}0{}}}", "[".repeat(10_000), "]".repeat(10_000)).into_bytes(),
        format!("{{\"items\":[{}0],\"text\":\"b\"}}", "1,".repeat((4 << 20) - 100)).into_bytes(),
        format!("{{\"text\":\"{}\"}}", "a".repeat((8 << 20) - 200)).into_bytes(),
    ];
    for body in bodies {
        let path = dir.path().join("body");
        std::fs::write(&path, body).expect("write the body");
        run(&cluster, &format!("pub default --field n=0 --file \"{}\"", path.display())).await;
    }
    run(&cluster, r#"proxy create default other --filter "n = 1""#).await;
    let term = cluster.status().await.expect("a status")["term"].take();

    let pattern = format!("'{}%b'", "%a".repeat(30));
    let costly = format!("data.text LIKE {pattern} OR data.text LIKE '%a_a_a_c%'");
    run(&cluster, &format!("proxy create default costly --from all --filter \"{costly}\"")).await;
    let started = Instant::now();
    let good = json!({"n": 1, "data": {"text": format!("{}b", "a".repeat(30))}});
    assert_eq!(publish(&cluster, "default", [good]).await, [5]);
    assert_eq!(order(&run(&cluster, "pull default --name other --wait 60").await), [5]);
    assert!(started.elapsed() < Duration::from_secs(10), "it took {:?}", started.elapsed());

    assert_eq!(receive_all(&cluster, "default", "costly").await, [5].into());
    let shown = ledger(&cluster, "default", "costly", json!({"acked": 1, "filtered": 4})).await;
    assert!(shown["filter_errors"].as_u64() >= Some(2), "{shown:#}");
    assert_eq!(cluster.status().await.expect("a status")["term"], term);
}
