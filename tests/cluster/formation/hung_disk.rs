//! Nodes whose syncs do not return, or that hang altogether.

#![cfg(target_os = "linux")]

use std::os::unix::fs::FileExt;

use rustix::process::Signal;
use tempfile::NamedTempFile;

use super::hosts::{Host, three};
use super::{assert_kept, form_in_order, publish, start_staying};
use crate::agent::process::until;
use crate::http::client::Http;
use crate::support::{Slot, both, json_lines};

/// Where the shim's control file has `slow_sync_ms`, and the value at which syncs hang.
const SLOW_SYNC_AT: u64 = 4;
const HANG: u32 = u32::MAX;
const STALLED: &str = "stalled: the disk has finished no write for ";

/// Waits until the metrics of one of these nodes have this line.
async fn until_reported(hosts: &[&Host], wanted: &str) {
    let scrape = async || {
        let mut text = String::new();
        for host in hosts {
            let answer = Http::new(host.http()).get("/metrics").await;
            text.push_str(&String::from_utf8_lossy(&answer.body));
        }
        text
    };
    until(wanted, scrape, |text: &String| text.lines().any(|line| line == wanted)).await;
}

/// Starts a node, and returns the function that sets the delay of its syncs in milliseconds.
async fn start_with_shim(host: &mut Host, flags: &[&str]) -> impl Fn(u32) + use<> {
    let control = NamedTempFile::new().unwrap();
    control.as_file().set_len(4096).unwrap();
    let mut node = host.node(flags);
    node.env("LD_PRELOAD", host.shim().await).env("AQUEDUCT_SHIM_CONTROL", control.path());
    node.env("AQUEDUCT_SHUTDOWN_GRACE_MS", "0");
    host.run(node);
    host.ready().await;
    move |ms: u32| control.as_file().write_all_at(&ms.to_ne_bytes(), SLOW_SYNC_AT).unwrap()
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn a_former_leader_whose_disk_hangs_says_so_gets_no_transfer_and_still_stops() {
    let ([mut hung, mut second, mut third], _, _slot) = three().await;
    let delay_syncs = start_with_shim(&mut hung, &["--bootstrap"]).await;
    start_staying(&mut second, &["--join", &hung.peer()]).await;
    start_staying(&mut third, &["--join", &hung.peer()]).await;
    hung.lines(&["cluster", "transfer", "1"]).await;

    delay_syncs(HANG);
    publish(&second).await;
    let status = async || second.lines(&["status"]).await.remove(0);
    let is_replaced = |status: &serde_json::Value| {
        status["leader"] != 1 && status["nodes"][0]["state"].to_string().contains(STALLED)
    };
    let before = until("the former leader is shown as stalled", status, is_replaced).await;
    until_reported(&[&second, &third], "aqueduct_voters_missing 1.0").await;
    assert!(!hung.log().contains("DNS"), "{}", hung.log());

    let transfer = second.ask(&["cluster", "transfer", "1"]).await;
    assert!(both(&transfer).contains("node 1 cannot lead now"), "{transfer:?}");
    assert_eq!(status().await["term"], before["term"], "the leader has stayed");

    assert_eq!(hung.stop().await, Some(1));
    assert!(hung.log().contains("does its disk hang?"), "{}", hung.log());
    assert_kept(&second).await;
}

#[tokio::test]
async fn a_node_that_has_only_just_hung_gets_no_transfer() {
    let (mut hosts, _, _slot) = three().await;
    form_in_order(&mut hosts).await;
    hosts[2].signal(Signal::STOP);
    let transfer = hosts[0].ask(&["cluster", "transfer", "3"]).await;
    assert!(both(&transfer).contains("node 3 cannot lead now"), "{transfer:?}");
}

#[tokio::test]
async fn a_follower_is_neither_ready_nor_spare_while_its_disk_hangs() {
    let ([mut first, mut second, mut hung], _, _slot) = three().await;
    start_staying(&mut first, &["--bootstrap"]).await;
    start_staying(&mut second, &["--join", &first.peer()]).await;
    let delay_syncs = start_with_shim(&mut hung, &["--join", &first.peer()]).await;
    first.lines(&["cluster", "transfer", "1"]).await;

    delay_syncs(HANG);
    publish(&first).await;
    hung.waits(STALLED).await;
    until_reported(&[&hung], "aqueduct_stalled 1.0").await;
    until_reported(&[&first, &second], "aqueduct_voters_missing 1.0").await;
    let status = async || first.lines(&["status"]).await[0]["nodes"][2]["state"].to_string();
    until("status names the cause", status, |state: &String| state.contains(STALLED)).await;
    let drill = first.ask(&["drill", "--output", "jsonl"]).await;
    assert_eq!(json_lines(&drill)[0]["error"]["code"], "no_spare_node", "{}", both(&drill));

    delay_syncs(0);
    hung.ready().await;
    until_reported(&[&hung], "aqueduct_stalled 0.0").await;
    until_reported(&[&first, &second, &hung], "aqueduct_voters_missing 0.0").await;
    second.kill().await;
    assert_kept(&first).await;
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn an_idle_node_is_not_ready_while_its_disk_hangs() {
    let _slot = Slot::take(1).await;
    let mut host = Host::new();
    let delay_syncs = start_with_shim(&mut host, &["--bootstrap"]).await;
    let applied =
        async || host.lines(&["status"]).await[0]["nodes"][0]["applied"].as_u64().unwrap();
    // A new leader writes to its log in its first seconds. Only a round without such a write counts.
    let mut before = applied().await;
    loop {
        delay_syncs(HANG);
        host.waits(STALLED).await;
        delay_syncs(0);
        host.ready().await;
        if std::mem::replace(&mut before, applied().await) == before {
            break;
        }
    }
}
