//! Nodes whose state or settings differ, and voters that are missing.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use aqueduct::client::{AdminClient, AdminOptions};
use futures::future::try_join_all;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{http, scrape_until};
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, secured_cluster};

const SETTINGS: &str = "stay_if_overloaded = true\naudit_interval = '1s'\n";

async fn until_leader_reports(cluster: &Cluster, metric: &str, wanted: f64) {
    let leader = http(cluster, cluster.leader().await as usize - 1);
    scrape_until(&leader, |series| {
        let found = series.get(metric);
        (found != Some(&wanted)).then(|| format!("{metric} is {found:?}, not {wanted}"))
    })
    .await;
}

async fn until_announced(cluster: &Cluster, kind: &str, subject: &str) {
    let filter = format!("type = '{kind}' AND subject = '{subject}'");
    let words = ["sub", "@system", "--from", "all", "--max", "1", "--filter", &filter];
    assert_eq!(cluster.lines(&words).await.len(), 1);
}

fn messages(status: &Value) -> Vec<&str> {
    let differences = status["differences"].as_array().unwrap().iter();
    differences.map(|difference| difference["message"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn a_setting_that_differs_is_reported_until_all_nodes_have_it() {
    let cluster = secured_cluster(2, &format!("{SETTINGS}cluster_name = 'staging'\n")).await;
    until_leader_reports(&cluster, "aqueduct_settings_differing", 0.0).await;
    let settings = std::fs::read_to_string(cluster.path("node.toml")).unwrap();
    std::fs::write(cluster.path("node.toml"), settings + "webhook_allow = ['127.0.0.1']").unwrap();
    cluster.local.nodes[1].signal(Signal::HUP).unwrap();

    let message = "the setting webhook_allow differs: unset on node 1; 127.0.0.1 on node 2";
    cluster.until("it is reported", |status| messages(status) == [message]).await;
    let text = both(&cluster.run(&["status", "--output", "table"]).await);
    assert!(text.contains(message) && text.contains("cluster staging ("), "{text}");
    until_leader_reports(&cluster, "aqueduct_settings_differing", 1.0).await;
    until_announced(&cluster, "aqueduct.setting.differs", "webhook_allow").await;
    assert!(cluster.logs().contains(message));

    cluster.local.nodes[0].signal(Signal::HUP).unwrap();
    cluster.until("nothing differs", |status| messages(status).is_empty()).await;
    until_leader_reports(&cluster, "aqueduct_settings_differing", 0.0).await;
}

#[tokio::test]
async fn a_voter_that_hangs_or_is_dead_is_missing_and_does_not_differ() {
    let mut cluster = secured_cluster(3, SETTINGS).await;
    let follower = if cluster.leader().await == 3 { 2 } else { 3 };
    for (signal, missing) in [(Signal::STOP, 1.0), (Signal::CONT, 0.0), (Signal::KILL, 1.0)] {
        cluster.local.node(follower).unwrap().signal(signal).unwrap();
        cluster.lines(&["pub", "default", "--count", "100"]).await;
        until_leader_reports(&cluster, "aqueduct_voters_missing", missing).await;
    }
    cluster.lines(&["cluster", "remove", &follower.to_string()]).await;
    until_leader_reports(&cluster, "aqueduct_voters_missing", 0.0).await;
    assert!(!cluster.logs().contains("differs"), "{}", cluster.logs());
}

#[tokio::test]
async fn many_audits_cause_a_snapshot_so_that_a_restart_does_not_repeat_them() {
    audit_until_snapshots(&secured_cluster(1, "").await).await;
}

/// Makes enough checkpoints for a snapshot, and waits until every node has one that covers them.
async fn audit_until_snapshots(cluster: &Cluster) {
    let options = AdminOptions::new(cluster.local.servers());
    let admin =
        AdminClient::new(AdminOptions { token: CLIENT_TOKEN.into(), patience: SOON, ..options });
    let mut last = 0;
    for _ in 0..64 {
        last = admin.checkpoint().await.unwrap();
    }
    let covers = |node: &Value| node["snapshot_index"].as_u64() >= Some(last);
    let is_covered =
        |status: &Value| status["nodes"].as_array().is_some_and(|all| all.iter().all(covers));
    cluster.until("a snapshot covers them", is_covered).await;
}

fn replace_directory(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).unwrap();
    }
    assert!(
        std::process::Command::new("cp").arg("-a").args([from, to]).status().unwrap().success()
    );
}

/// Kills both nodes, and keeps their directories under the number of this run.
async fn kill_and_save(cluster: &mut Cluster, run: usize) {
    try_join_all(cluster.local.nodes.iter_mut().map(|node| node.kill())).await.unwrap();
    for (at, node) in cluster.local.nodes.iter().enumerate() {
        // This file is never synced, so a power cut can empty it.
        std::fs::write(node.data_dir.join("committed"), "").unwrap();
        replace_directory(&node.data_dir, &cluster.path(&format!("run-{run}-{at}")));
    }
}

/// Starts each node on the directory that it had after the given run.
async fn start_from(cluster: &mut Cluster, runs: [usize; 2]) {
    for (at, node) in cluster.local.nodes.iter().enumerate() {
        replace_directory(&cluster.path(&format!("run-{}-{at}", runs[at])), &node.data_dir);
    }
    try_join_all(cluster.local.nodes.iter_mut().map(|node| node.restart())).await.unwrap();
}

/// Two runs from the same disks, with the same term and leader, give different entries the same log
/// ids. Once snapshots cover them and the key entries are lost, only the state hash tells them apart.
#[tokio::test]
async fn nodes_with_different_states_are_reported_and_one_of_the_majority_leads() {
    let mut cluster = secured_cluster(2, "stay_if_overloaded = true\nballast = 0\n").await;
    kill_and_save(&mut cluster, 0).await;
    let mut runs = BTreeMap::new();
    let alike = loop {
        let run = runs.len() + 1;
        assert!(run < 12, "no two runs had the same term and leader");
        start_from(&mut cluster, [0, 0]).await;
        cluster.lines(&["channel", "create", &format!("run{run}")]).await;
        audit_until_snapshots(&cluster).await;
        let status = cluster.until("a node leads", |status| status["leader"].is_u64()).await;
        kill_and_save(&mut cluster, run).await;
        let election = json!([status["term"], status["leader"]]).to_string();
        if let Some(earlier) = runs.insert(election, run) {
            break [earlier, run];
        }
    };
    let settings = std::fs::read_to_string(cluster.path("node.toml")).unwrap();
    std::fs::write(cluster.path("node.toml"), settings + "audit_interval = '1s'").unwrap();
    start_from(&mut cluster, alike).await;

    let wanted = [
        "the state of node 1 differs from that of node 2",
        "the state of node 2 differs from that of node 1",
    ];
    cluster.until("both are reported", |status| messages(status) == wanted).await;
    until_leader_reports(&cluster, "aqueduct_states_differing", 2.0).await;
    until_announced(&cluster, "aqueduct.node.state_differs", "2").await;
    cluster.lines(&["cluster", "transfer"]).await;
    until_leader_reports(&cluster, "aqueduct_states_differing", 2.0).await;

    // A third node gets the leader's state, which is then that of a majority.
    cluster.local.grow().await.unwrap();
    let status = cluster.until("only one differs", |status| messages(status).len() == 1).await;
    let differing = &status["differences"][0]["nodes"][0];
    let handovers = || cluster.logs().matches("from that of the majority; handing over").count();
    for _ in 0..2 {
        let before = handovers();
        let deadline = Instant::now() + SOON;
        // Another node may win the election, or the command may find that this one has handed over already.
        while handovers() == before {
            assert!(Instant::now() < deadline, "it does not hand over:\n{}", cluster.logs());
            cluster.run(&["cluster", "transfer", &differing.to_string()]).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let has_given_way =
            |status: &Value| status["leader"].is_u64() && status["leader"] != *differing;
        cluster.until("the node that differs hands over", has_given_way).await;
    }
}
