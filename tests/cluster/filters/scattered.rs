//! An absent consumer that wants few events: its backlog is stored thinly, and stays whole.

use std::collections::BTreeSet;

use serde_json::json;

use super::steps::{ledger, receive_all, run};
use crate::support::{secured_cluster, seqs};

#[tokio::test]
async fn a_scattered_backlog_survives_a_snapshot_transfer_and_restarts() {
    let mut cluster = secured_cluster(3, "snapshot_log_bytes = \"2MiB\"").await;
    run(&cluster, "qos set default history_events=10").await;
    run(&cluster, "proxy create default rare --type rare").await;
    let absent = cluster.leader().await % 3 + 1;
    cluster.audit().await;
    cluster.local.node(absent).unwrap().kill().await.unwrap();

    let (mut wanted, mut published) = (BTreeSet::new(), 0);
    // One event in 1,500 stays, so every chunk behind the history is thinned.
    while published < 30_000 {
        run(&cluster, "pub default --count 2998 --size 256").await;
        wanted.extend(seqs(&run(&cluster, "pub default --count 2 --type rare").await));
        published += 3000;
    }
    assert!(cluster.run(&["backup", "-"]).await.status.success(), "this takes a snapshot");
    cluster.restart(absent).await;
    cluster.audit().await;
    for id in 1..=3 {
        cluster.local.node(id).unwrap().kill().await.unwrap();
        cluster.restart(id).await;
        cluster.audit().await;
    }

    assert_eq!(receive_all(&cluster, "default", "rare").await, wanted);
    let counts = json!({"acked": wanted.len(), "filtered": published - wanted.len()});
    ledger(&cluster, "default", "rare", counts).await;
    cluster.audit().await;
}
