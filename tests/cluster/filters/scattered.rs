//! An absent consumer that wants few events: its backlog is stored thinly, and stays whole.

use std::collections::BTreeSet;
use std::time::Instant;

use serde_json::json;

use super::steps::{ledger, receive_all, run};
use crate::support::{SOON, secured_cluster, seqs};

/// How a state begins that has thin chunks.
const THIN_STATE: &[u8] = b"AQMS\x0f";

#[tokio::test]
async fn a_scattered_backlog_survives_a_snapshot_transfer_and_restarts() {
    // With protocol 16 every state has a later version, which does not show whether it is thin.
    let settings = "snapshot_log_bytes = \"2MiB\"\nprotocol_version_max = 15";
    let mut cluster = secured_cluster(3, settings).await;
    run(&cluster, "qos set default history_events=10").await;
    run(&cluster, "proxy create default rare --type rare").await;
    let absent = cluster.leader().await % 3 + 1;
    cluster.audit().await;
    cluster.local.node(absent).unwrap().kill().await.unwrap();

    let (mut wanted, mut published, deadline) = (BTreeSet::new(), 0, Instant::now() + 2 * SOON);
    let is_thin = |backup: &[u8]| backup.windows(THIN_STATE.len()).any(|at| at == THIN_STATE);
    while published < 30_000 || !is_thin(&cluster.run(&["backup", "-"]).await.stdout) {
        assert!(Instant::now() < deadline, "no snapshot has thin chunks");
        run(&cluster, "pub default --count 2998 --size 256").await;
        wanted.extend(seqs(&run(&cluster, "pub default --count 2 --type rare").await));
        published += 3000;
    }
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
