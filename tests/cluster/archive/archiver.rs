//! What an archiver claims: when it stops, when its place or its cluster changes, and when pruning fails.

use std::fs;
use std::process::Command;

use aqueduct::client::{AdminClient, AdminOptions};
use rustix::process::Signal;
use serde_json::Value;

use super::steps::{
    Archiver, Orders, eventually, restore, restored_orders, show, until_archived, url,
};
use super::{metric, publish_past_snapshots};
use crate::filters::steps::{fails, run};
use crate::support::{Cluster, both, cluster, secured_cluster};

const UNFINISHED: &str = "the archive may lack acknowledged events";
const SET_BACK: &str = "the nodes' disks were probably set back";

/// Waits until the cluster's report of its archive is as wanted.
async fn until_reported(cluster: &Cluster, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    cluster.until(what, |status| wanted(&status["archives"][0])).await["archives"][0].take()
}

async fn start_reported(cluster: &Cluster) -> Archiver {
    let archiver = Archiver::start(cluster, &url(cluster));
    until_reported(cluster, "a base is reported", |it| it["restorable_until_ms"].is_u64()).await;
    archiver
}

#[tokio::test]
async fn a_stopped_archiver_first_stores_its_base_and_all_that_is_acknowledged() {
    let cluster = cluster(1, &[]).await;
    let (url, mut orders) = (url(&cluster), Orders::create(&cluster).await);
    for expected in [100, 200] {
        let mut archiver = Archiver::start(&cluster, &url);
        archiver.until_logged("archiving").await;
        archiver.signal(Signal::STOP);
        orders.publish(&cluster, 100).await;
        archiver.signal(Signal::TERM);
        archiver.signal(Signal::CONT);
        assert_eq!(archiver.exit_code().await, Some(0), "{}", archiver.log());
        assert_eq!(restored_orders(&restore(&cluster, &url).await), expected);
    }
}

#[tokio::test]
async fn a_second_sigterm_lets_the_last_copy_finish_and_a_second_ctrl_c_cuts_it_short() {
    let cluster = cluster(1, &[]).await;
    let node = &cluster.local.nodes[0];
    let signal_twice = async |signal: Signal| {
        let archiver = Archiver::start(&cluster, &url(&cluster));
        archiver.until_logged("archiving").await;
        until_archived(&cluster, &url(&cluster)).await;
        node.signal(Signal::STOP).unwrap();
        archiver.signal(signal);
        archiver.until_logged("told to stop").await;
        archiver.signal(signal);
        archiver
    };
    let mut archiver = signal_twice(Signal::TERM).await;
    node.signal(Signal::CONT).unwrap();
    assert_eq!(archiver.exit_code().await, Some(0), "{}", archiver.log());

    let mut archiver = signal_twice(Signal::INT).await;
    assert_eq!(archiver.exit_code().await, Some(1), "{}", archiver.log());
    assert!(archiver.log().contains("has cut the last copy short"), "{}", archiver.log());
    node.signal(Signal::CONT).unwrap();
}

#[tokio::test]
async fn a_stopped_archiver_fails_if_its_cluster_hangs_or_is_dead() {
    let cluster = cluster(1, &[]).await;
    let (url, node) = (url(&cluster), &cluster.local.nodes[0]);
    for signal in [Signal::STOP, Signal::KILL] {
        node.signal(Signal::CONT).unwrap();
        cluster.leader().await;
        let command = cluster.command(&["archive", "run", &url, "--timeout", "2"]);
        let mut archiver = Archiver::spawn(command);
        archiver.until_logged("archiving").await;
        node.signal(signal).unwrap();
        archiver.signal(Signal::TERM);
        assert_eq!(archiver.exit_code().await, Some(1), "{}", archiver.log());
        assert!(archiver.log().contains(UNFINISHED), "{}", archiver.log());
    }
}

#[tokio::test]
async fn a_stopped_archiver_fails_if_its_store_takes_nothing() {
    let cluster = cluster(1, &[]).await;
    let mut orders = Orders::create(&cluster).await;
    let mut archiver = start_reported(&cluster).await;
    archiver.signal(Signal::STOP);
    fs::rename(cluster.path("archive"), cluster.path("away")).unwrap();
    fs::write(cluster.path("archive"), "no directory").unwrap();
    orders.publish(&cluster, 10).await;
    archiver.signal(Signal::TERM);
    archiver.signal(Signal::CONT);
    assert_eq!(archiver.exit_code().await, Some(1), "{}", archiver.log());
    assert!(archiver.log().contains(UNFINISHED), "{}", archiver.log());
}

/// Archives some orders, and sets the node back to before them. Both histories have the same terms.
async fn set_back(cluster: &mut Cluster, orders: &mut Orders) {
    start_reported(cluster).await.stop().await;
    let image = cluster.path("image");
    let node = &mut cluster.local.nodes[0];
    node.terminate().await.unwrap();
    assert!(
        Command::new("cp").arg("-a").args([&node.data_dir, &image]).status().unwrap().success()
    );
    node.restart().await.unwrap();

    let lost = orders.publish(cluster, 3).await.index;
    let mut archiver = Archiver::start(cluster, &url(cluster));
    until_reported(cluster, "they are reported", |it| it["index"].as_u64() >= Some(lost)).await;
    archiver.stop().await;
    let node = &mut cluster.local.nodes[0];
    node.terminate().await.unwrap();
    node.data_dir = image;
    node.restart().await.unwrap();
}

#[tokio::test]
async fn another_history_with_the_same_terms_is_refused_even_once_its_log_is_purged() {
    let mut cluster = cluster(1, &[]).await;
    let (url, mut orders) = (url(&cluster), Orders::create(&cluster).await);
    set_back(&mut cluster, &mut orders).await;
    let archived = show(&cluster, &url).await["periods"][0]["last_index"].as_u64().unwrap();
    while orders.publish(&cluster, 1).await.index <= archived {}
    fails(&cluster, &format!("archive run {url}"), 1, SET_BACK).await;

    // The nodes keep no log for an archive that is forgotten, or whose report is older than their log.
    run(&cluster, &format!("archive forget {url}")).await;
    publish_past_snapshots(&cluster, &mut orders).await;
    let admin = AdminClient::new(AdminOptions::new(cluster.local.servers()));
    admin.note_archive(url.clone(), Default::default()).await.unwrap();
    fails(&cluster, &format!("archive run {url}"), 1, SET_BACK).await;
    assert_eq!(restored_orders(&restore(&cluster, &url).await), 3);
}

#[tokio::test]
async fn an_archiver_takes_a_replaced_token() {
    let cluster = secured_cluster(1, "").await;
    let mut orders = Orders::create(&cluster).await;
    let mut archiver = start_reported(&cluster).await;
    fs::write(cluster.path("client.token"), "the-second-client-token").unwrap();
    cluster.until("the node accepts only the new token", |_| true).await;
    orders.publish(&cluster, 10).await;
    archiver.stop().await;
    assert_eq!(restored_orders(&restore(&cluster, &url(&cluster)).await), 10);
}

#[tokio::test]
async fn a_leader_that_has_just_joined_gives_the_log_of_another_node_while_a_third_hangs_or_is_dead()
 {
    for signal in [Signal::STOP, Signal::KILL] {
        let mut cluster = cluster(1, &[]).await;
        let (url, mut orders) = (url(&cluster), Orders::create(&cluster).await);
        publish_past_snapshots(&cluster, &mut orders).await;
        start_reported(&cluster).await.stop().await;
        publish_past_snapshots(&cluster, &mut orders).await;
        for _ in 0..2 {
            cluster.local.grow().await.unwrap();
        }
        let votes = |status: &Value, nth: usize| status["nodes"][nth]["role"] == "follower";
        cluster.until("both vote", |status| votes(status, 1) && votes(status, 2)).await;
        run(&cluster, "cluster transfer 2").await;
        cluster.local.nodes[2].signal(signal).unwrap();

        let archiver = Archiver::start(&cluster, &url);
        until_archived(&cluster, &url).await;
        let verified = run(&cluster, &format!("archive verify {url} --full")).await.remove(0);
        assert_eq!(verified["periods"].as_array().unwrap().len(), 1, "{}", archiver.log());
    }
}

#[tokio::test]
async fn an_archive_that_is_gone_is_reported_and_begins_again_only_once_it_is_forgotten() {
    let cluster = cluster(1, &[]).await;
    let (url, dir, away) = (url(&cluster), cluster.path("archive"), cluster.path("away"));
    let mut archiver = start_reported(&cluster).await;
    fs::rename(&dir, &away).unwrap();
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.exit_code().await, Some(1), "{}", archiver.log());
    for flag in ["", "--once"] {
        fails(&cluster, &format!("archive run {url} {flag}"), 1, "has no base of it").await;
    }
    let report = until_reported(&cluster, "it is gone", |it| it["lacks_objects"] == true).await;
    assert!(report["restorable_until_ms"].is_null(), "{report}");
    assert!(both(&cluster.run(&["status"]).await).contains("lacks objects that its newest moment"));

    fs::remove_dir_all(&dir).unwrap();
    fs::rename(&away, &dir).unwrap();
    start_reported(&cluster).await.stop().await;

    fs::remove_dir_all(&dir).unwrap();
    run(&cluster, &format!("archive forget {url}")).await;
    start_reported(&cluster).await;
}

#[tokio::test]
async fn pruning_that_fails_is_in_the_status_and_a_metric_until_it_works_again() {
    const CAUSE: &str = "belong to no archive, such as 'notes.txt'";
    let mut cluster = cluster(1, &[]).await;
    let (url, foreign) = (url(&cluster), cluster.path("archive/notes.txt"));
    let command = cluster.command(&["archive", "run", &url, "--keep", "1h", "--base-every", "1s"]);
    let mut archiver = Archiver::spawn(command);
    until_archived(&cluster, &url).await;
    let until_metric = async |cluster: &Cluster, value: f64| {
        let holds = async || metric(cluster, "archive_pruning_failing").await == Some(value);
        eventually(&format!("the metric is {value}"), holds).await;
    };
    until_metric(&cluster, 0.0).await;

    fs::write(&foreign, "mine").unwrap();
    until_metric(&cluster, 1.0).await;
    archiver.kill().await;
    cluster.local.nodes[0].kill().await.unwrap();
    cluster.restart(1).await;
    let said = both(&cluster.run(&["status"]).await);
    assert!(said.contains("is not pruned") && said.contains(CAUSE), "{said}");

    fs::remove_file(&foreign).unwrap();
    let _archiver = Archiver::spawn(cluster.command(&["archive", "run", &url, "--keep", "1h"]));
    until_metric(&cluster, 0.0).await;
}
