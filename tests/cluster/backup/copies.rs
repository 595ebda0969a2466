//! A restored cluster beside its original: webhooks, and the imports of bridges.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::bridge::{caught_up, until_bridge};
use crate::support::{Cluster, both, cluster, clusters};
use crate::webhooks::receiver::Receiver;

/// Makes a backup, and returns its path.
pub async fn back_up(cluster: &Cluster) -> String {
    let saved = cluster.lines(&["backup", &cluster.local.dir.display().to_string()]).await;
    saved[0]["file"].as_str().expect("a path").into()
}

/// Starts the only node of `cluster` on a restored backup, and returns the report.
pub async fn restore_into(cluster: &mut Cluster, file: &str, flags: &[&str]) -> Value {
    let dir = format!("{file}.restored");
    let report =
        cluster.lines(&[&["restore", file, "--data-dir", &dir], flags].concat()).await.remove(0);
    let node = &mut cluster.local.nodes[0];
    node.kill().await.expect("kill");
    node.data_dir = dir.into();
    node.restart().await.expect("start on the restored directory");
    cluster.leader().await;
    report
}

async fn until_accepted(cluster: &Cluster, count: u64) {
    cluster.until("the events have arrived", |s| s["channels"][0]["accepted"] == count).await;
}

/// Waits until the bridge runs, and has asked the hub about its import.
async fn until_importing(cluster: &Cluster) {
    let has_asked = |s: &Value| s["bridge_details"]["hq"]["lag_known"] == true;
    cluster.until("it imports", |s| caught_up(&s["bridges"][0]) && has_asked(s)).await;
}

/// A hub, a cluster that imports from it, and a restored backup of that cluster.
async fn hub_original_and_copy(flags: &[&str]) -> [Cluster; 3] {
    let [hub, original, mut copy] = clusters([1; 3]).await;
    original.lines(&["bridge", "add", "hq", "--to", &hub.servers(), "--import", "default"]).await;
    until_importing(&original).await;
    let report = restore_into(&mut copy, &back_up(&original).await, flags).await;
    let bridge = json!({"name": "hq", "servers": [hub.servers()], "paused": !flags.is_empty()});
    assert_eq!(report["bridges"], json!([bridge]));
    [hub, original, copy]
}

#[tokio::test]
async fn the_reports_name_webhooks_and_a_copy_posts_only_when_resumed() {
    let mut cluster = cluster(1, &["--webhook-allow", "127.0.0.1"]).await;
    let receiver = Receiver::accepting().await;
    let origin = format!("http://127.0.0.1:{}", receiver.port);
    cluster
        .lines(&["proxy", "create", "default", "hook", "--webhook", &format!("{origin}/secret")])
        .await;
    let file = back_up(&cluster).await;
    let old = cluster.local.nodes[0].data_dir.display().to_string();
    let report = restore_into(&mut cluster, &file, &["--as-copy"]).await;
    let webhook =
        json!({"channel": "default", "proxy": "hook", "url": origin, "pending": 0, "paused": true});
    assert_eq!(report["webhooks"], json!([webhook]));

    let other = cluster.path("other").display().to_string();
    for words in [&["restore", &file, "--data-dir", &other][..], &["recover", &old, "--dry-run"]] {
        let text = both(&cluster.run(words).await);
        let line = format!("default hook to {origin}, 0 pending: posts as soon as the node starts");
        assert!(text.contains(&line) && text.contains("--as-copy"), "{text}");
    }
    let refusal = both(&cluster.run(&["recover", &old, "--as-copy"]).await);
    assert!(refusal.contains("only one of the copies"), "{refusal}");
    cluster.lines(&["recover", &old, "--as-copy", "--yes-data-may-be-lost"]).await;
    let recovered = cluster.lines(&["recover", &old, "--dry-run"]).await;
    assert_eq!(recovered[0]["webhooks"], report["webhooks"]);

    // A webhook that is made later shows that the paused one had the time to post.
    cluster.lines(&["pub", "default", "trial"]).await;
    let own = Receiver::accepting().await;
    cluster
        .lines(&["proxy", "create", "default", "own", "--from", "all", "--webhook", &own.url])
        .await;
    own.after(1).await;
    assert_eq!(receiver.posts().len(), 0);
    cluster.lines(&["proxy", "resume", "default", "hook"]).await;
    receiver.after(1).await;
}

#[tokio::test]
async fn a_copy_imports_through_proxies_of_its_own() {
    let [hub, original, copy] = hub_original_and_copy(&["--as-copy"]).await;
    until_bridge(&copy, "it is paused", |b| b["state"] == "paused").await;
    copy.lines(&["bridge", "reseed", "hq"]).await;
    copy.lines(&["bridge", "resume", "hq"]).await;
    assert_eq!(until_bridge(&copy, "it runs", caught_up).await["proxies_lost"], 0);
    hub.lines(&["pub", "default", "--count", "20"]).await;
    until_accepted(&copy, 20).await;
    copy.lines(&["bridge", "rm", "hq"]).await;
    hub.lines(&["pub", "default", "one more"]).await;
    until_accepted(&original, 21).await;
    assert_eq!(until_bridge(&original, "it runs", caught_up).await["proxies_lost"], 0);
}

#[tokio::test]
async fn a_reseed_is_refused_until_the_original_stops_importing() {
    let [hub, original, copy] = hub_original_and_copy(&[]).await;
    let refused = copy.run(&["bridge", "reseed", "hq"]).await;
    assert_eq!(refused.status.code(), Some(3), "{}", both(&refused));
    assert!(both(&refused).contains("would take its imports"), "{}", both(&refused));

    original.lines(&["bridge", "pause", "hq"]).await;
    until_bridge(&original, "it is paused", |b| b["state"] == "paused").await;
    hub.lines(&["pub", "default", "--count", "20"]).await;
    copy.lines(&["bridge", "reseed", "hq"]).await;
    until_accepted(&copy, 20).await;
    until_bridge(&copy, "it runs", caught_up).await;
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn an_original_that_returns_and_its_copy_name_each_other() {
    for hangs in [false, true] {
        let [_hub, mut original, copy] = hub_original_and_copy(&[]).await;
        let node = &mut original.local.nodes[0];
        if hangs {
            node.signal(Signal::STOP).expect("stop the process");
        } else {
            node.kill().await.expect("kill");
        }
        copy.lines(&["bridge", "reseed", "hq"]).await;
        until_importing(&copy).await;
        if hangs {
            node.signal(Signal::CONT).expect("continue the process");
        } else {
            node.restart().await.expect("start");
        }
        for (one, other) in [(&original, &copy), (&copy, &original)] {
            let wanted = format!("cluster {} has imported", other.local.nodes[0].ready.cluster_id);
            let names_it = |b: &Value| {
                b["state"] == "blocked" && b["last_error"].to_string().contains(&wanted)
            };
            until_bridge(one, "it names the other cluster", names_it).await;
        }
        copy.lines(&["bridge", "pause", "hq"]).await;
        until_bridge(&original, "it runs again", caught_up).await;
    }
}
