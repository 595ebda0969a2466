//! A follower whose syncs do not return.

#![cfg(target_os = "linux")]

use std::os::unix::fs::FileExt;

use tokio::process::Command;

use super::hosts::{Host, three};
use super::{assert_kept, publish, start_staying};
use crate::agent::process::until;
use crate::http::client::Http;
use crate::support::{both, json_lines};

const SHIM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/chaos/shim/shim.c");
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

#[tokio::test]
async fn a_follower_is_neither_ready_nor_spare_while_its_disk_hangs() {
    let ([mut first, mut second, mut hung], _, _slot) = three().await;
    let library = hung.volume().with_file_name("shim.so");
    let mut build = Command::new("cc");
    build.args(["-shared", "-fPIC", SHIM, "-ldl", "-o"]).arg(&library);
    let built = build.output().await.unwrap();
    assert!(built.status.success(), "{}", both(&built));
    let control = tempfile::NamedTempFile::new().unwrap();
    control.as_file().set_len(4096).unwrap();
    let delay_syncs =
        |ms: u32| control.as_file().write_all_at(&ms.to_ne_bytes(), SLOW_SYNC_AT).unwrap();

    start_staying(&mut first, &["--bootstrap"]).await;
    start_staying(&mut second, &["--join", &first.peer()]).await;
    let mut node = hung.node(&["--join", &first.peer()]);
    node.env("LD_PRELOAD", library).env("AQUEDUCT_SHIM_CONTROL", control.path());
    hung.run(node);
    hung.ready().await;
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
