//! A restored cluster beside its original: the imports of bridges.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::bridge::{caught_up, until_bridge};
use crate::support::{Cluster, both, clusters};

/// Makes a backup, and returns its path.
pub async fn back_up(cluster: &Cluster) -> String {
    let saved = cluster.lines(&["backup", &cluster.local.dir.display().to_string()]).await;
    saved[0]["file"].as_str().expect("a path").into()
}

/// Like [`restore_held`], and releases the cluster.
pub async fn restore_into(cluster: &mut Cluster, file: &str, flags: &[&str]) -> Value {
    let report = restore_held(cluster, file, flags).await;
    cluster.lines(&["cluster", "release", "--yes"]).await;
    report
}

/// Starts the only node of `cluster` on a restored backup, and returns the report.
pub async fn restore_held(cluster: &mut Cluster, file: &str, flags: &[&str]) -> Value {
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
    let bridge = json!({"name": "hq", "servers": [hub.servers()], "paused": false});
    assert_eq!(report["bridges"], json!([bridge]));
    [hub, original, copy]
}

#[tokio::test]
async fn a_copy_imports_through_proxies_of_its_own() {
    let [hub, original, copy] = hub_original_and_copy(&["--as-copy"]).await;
    until_bridge(&copy, "it waits for a reseed", |b| b["state"] == "replaced").await;
    copy.lines(&["bridge", "reseed", "hq"]).await;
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
