//! Events that a filter cannot evaluate: their outcome, their count, and their cost to others.

use std::time::{Duration, Instant};

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::steps::{fails, includes, ledger, order, publish, receive_all, run, until};
use crate::support::{Cluster, both, cluster};

const POLICIES: [&str; 3] = ["skip", "deliver", "dead_letter"];

/// The leader's metric of a proxy's evaluation errors.
async fn errors_in_metrics(cluster: &Cluster, proxy: &str) -> Option<f64> {
    let leader = cluster.leader().await;
    let node = cluster.local.nodes.iter().find(|node| node.ready.node_id == leader)?;
    let mut stream = TcpStream::connect(&node.ready.http_addr).await.expect("connect");
    let request = "GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await.expect("ask");
    let mut text = String::new();
    stream.read_to_string(&mut text).await.expect("an answer");
    let label = format!("consumer=\"{proxy}\"");
    let mut lines = text.lines().filter(|line| line.contains("filter_errors_total{"));
    lines.find(|line| line.contains(&label))?.rsplit(' ').next()?.parse().ok()
}

/// Of each four events one passes, one does not, one fails, and one is unknown.
async fn publish_four(cluster: &Cluster) {
    let events = [json!({"size": 11}), json!({"size": "big"}), json!({"size": 1}), json!({})];
    publish(cluster, "default", events).await;
}

/// Checks ledgers, error counts and metrics after `rounds` times [`publish_four`].
async fn check_counts(cluster: &Cluster, rounds: u64) {
    let outcomes = [(1, 3, 0), (3, 1, 0), (1, 1, 2)];
    for (name, (pending, filtered, dead_lettered)) in POLICIES.into_iter().zip(outcomes) {
        // An unknown result is an error only where such events are to be kept.
        let (errors, seq, kind) = match name {
            "skip" => (rounds, 4 * rounds - 2, "cast"),
            _ => (2 * rounds, 4 * rounds, "missingAttribute"),
        };
        let expected = json!({
            "pending": pending * rounds,
            "filtered": filtered * rounds,
            "dead_lettered": dead_lettered * rounds,
            "on_filter_error": name,
            "filter_errors": errors,
            "last_filter_error": {"seq": seq, "kind": kind},
        });
        let shown = ledger(cluster, "default", name, expected).await;
        let message = shown["last_filter_error"]["message"].to_string();
        assert!(message.contains("size"), "{message}");
        assert_eq!(errors_in_metrics(cluster, name).await, Some(errors as f64), "{name}");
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
    run(&cluster, r#"proxy create default other --from new --filter "n = 1""#).await;
    let term = cluster.status().await.expect("a status")["term"].take();

    let pattern = format!("'{}%b'", "%a".repeat(30));
    let costly = format!("data.text LIKE {pattern} OR data.text LIKE '%a_a_a_c%'");
    let create = "proxy create default costly --from all --qos on_filter_error=skip";
    run(&cluster, &format!("{create} --filter \"{costly}\"")).await;
    let started = Instant::now();
    let good = json!({"n": 1, "data": {"text": format!("{}b", "a".repeat(30))}});
    assert_eq!(publish(&cluster, "default", [good]).await, [5]);
    assert_eq!(order(&run(&cluster, "pull default --name other --wait 60").await), [5]);
    assert!(started.elapsed() < Duration::from_secs(10), "it took {:?}", started.elapsed());

    assert_eq!(receive_all(&cluster, "default", "costly").await, [5].into());
    let shown = ledger(&cluster, "default", "costly", json!({"acked": 1, "filtered": 4})).await;
    assert!(shown["filter_errors"].as_u64() >= Some(1), "{shown:#}");
    assert_eq!(cluster.status().await.expect("a status")["term"], term);
}

#[tokio::test]
async fn by_default_an_unknown_result_is_filtered_and_an_error_makes_a_dead_letter() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, r#"proxy create default p --filter "coupon = 'VIP' OR size > 10""#).await;
    publish_four(&cluster).await;
    let outcomes = json!({"pending": 1, "filtered": 2, "dead_lettered": 1, "filter_errors": 1});
    ledger(&cluster, "default", "p", outcomes).await;
    assert_eq!(receive_all(&cluster, "default", "p").await, [1].into());
    let mixed = r#"proxy create default q --filter "size = 1 OR size > 5 AND size < 9""#;
    fails(&cluster, mixed, 3, "parentheses").await;
}

#[tokio::test]
async fn a_name_that_no_event_has_is_refused_or_makes_its_proxy_failing() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "proxy create default early --filter sise>1").await;
    run(&cluster, "proxy create default chosen --filter sise>1 --qos on_filter_error=skip").await;
    run(&cluster, "pub default x --type box --field size=5").await;
    run(&cluster, "pub default x --type box --count 100").await;
    let file = cluster.path("typo.toml");
    std::fs::write(&file, "[channels.default.proxies.p]\nfilter = 'sise > 1'\n").unwrap();
    for line in [
        "proxy create default p --filter sise>1",
        "pull default --name p --filter sise>1",
        "admin create default a --filter sise>1",
        r#"filter set default "size > 1 OR sise > 1" --proxy early --yes"#,
        &format!("bridge add b --to {} --export default --filter sise>1", cluster.servers()),
        &format!("apply {} --dry-run", file.display()),
    ] {
        fails(&cluster, line, 3, "reads sise, which none of the newest 101 events").await;
    }
    for line in [
        "proxy create default early --filter sise>1",
        "proxy create default oldest --filter size>1",
        "proxy create default typed --type letter --filter sise>1",
        r#"proxy create default optional --filter "EXISTS sise AND sise > 1""#,
    ] {
        run(&cluster, line).await;
    }

    let early = json!({"proxy": "early", "condition": "failing", "filter_lacks_name": true});
    until(&cluster, "status", json!({"troubled_proxies": [early]})).await;
    let text = both(&cluster.run(&["explain", "default", "--proxy", "early"]).await);
    assert!(text.contains("Its filter reads sise"), "{text}");
    run(&cluster, "pub default x --field sise=0").await;
    until(&cluster, "status", json!({"troubled_proxy_count": 0})).await;
}

#[tokio::test]
async fn a_proxy_that_discards_events_for_which_its_filter_fails_is_failing() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create live --qos event_reliability=best_effort").await;
    run(&cluster, "proxy create live p --filter size>1").await;
    run(&cluster, "pub live x --field size=big").await;

    let proxy = json!({"proxy": "p", "condition": "failing", "filter_discards": true});
    until(&cluster, "status", json!({"troubled_proxies": [proxy]})).await;
    ledger(&cluster, "live", "p", json!({"discarded": 1, "filter_errors": 1})).await;
    let text = both(&cluster.run(&["explain", "live", "--proxy", "p"]).await);
    assert!(text.contains("It discards events for which its filter fails"), "{text}");
    run(&cluster, "qos set live --proxy p on_filter_error=deliver").await;
    until(&cluster, "status", json!({"troubled_proxy_count": 0})).await;
}
