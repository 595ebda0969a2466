//! Restores that give up damaged events, that must choose a cluster, or that are killed.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::steps::{Archiver, Orders, files, new_dir, restore, start_on, until_archived, url};
use crate::backup::copies::back_up;
use crate::filters::steps::{fails, ledger, publish, run, until, words};
use crate::support::{Cluster, SOON, both, cluster, json_lines, secured_cluster};

fn click(n: u64) -> String {
    format!("click-{n}-end")
}

async fn publish_clicks(cluster: &Cluster, numbers: std::ops::RangeInclusive<u64>) {
    publish(cluster, "clicks", numbers.map(|n| json!({"data": click(n)}))).await;
}

/// Changes a byte of an event in each of these files that has it, and returns those.
fn damage(paths: impl IntoIterator<Item = PathBuf>, n: u64) -> Vec<PathBuf> {
    let text = click(n);
    let change = |path: &PathBuf| {
        let mut bytes = fs::read(path).unwrap();
        let at = bytes.windows(text.len()).position(|part| part == text.as_bytes());
        at.inspect(|at| bytes[*at] ^= 1).inspect(|_| fs::write(path, &bytes).unwrap()).is_some()
    };
    let changed = Vec::from_iter(paths.into_iter().filter(change));
    assert!(!changed.is_empty(), "no file has event {n}");
    changed
}

/// Starts on a restore, and asserts that exactly the events that it calls lost are missing. Returns those.
async fn lost_clicks(cluster: &mut Cluster, report: &Value, all: u64) -> Vec<u64> {
    // A segment has events of the system channel too.
    let mut losses = report["lost"].as_array().unwrap().iter();
    let loss = losses.find(|loss| loss["channel"] == "clicks").unwrap();
    let ranges: Vec<(u64, u64)> = serde_json::from_value(loss["sequences"].clone()).unwrap();
    let lost = Vec::from_iter(ranges.into_iter().flat_map(|(first, last)| first..=last));
    start_on(cluster, report).await;
    // The command fails after its list, because of the holes.
    let events = json_lines(
        &cluster.run(&words("events ls clicks --max 9999 --cloud-events -o jsonl")).await,
    );
    let found = Vec::from_iter(events.iter().filter_map(|event| event["data"].as_str()));
    assert_eq!(found, Vec::from_iter((1..=all).filter(|n| !lost.contains(n)).map(click)));
    let count = lost.len() as u64;
    ledger(cluster, "clicks", "counter", json!({"discarded": count, "pending": all - count})).await;
    // A node with an unreadable event could not give one.
    fs::remove_file(back_up(cluster).await).unwrap();
    lost
}

#[tokio::test]
async fn damage_in_all_bases_or_in_a_backup_costs_only_the_damaged_events() {
    let mut cluster = secured_cluster(1, "event_records_max = 1000\n").await;
    let url = url(&cluster);
    run(&cluster, "channel create clicks --retention 7d").await;
    run(&cluster, "proxy create clicks counter").await;
    publish_clicks(&cluster, 1..=1400).await;
    until(&cluster, "channel show clicks", json!({"records": {"pages": 1}})).await;
    let backup = back_up(&cluster).await;
    let mut archiver = Archiver::start(&cluster, &url);
    until_archived(&cluster, &url).await;
    // The log seals a page of which the base has some events in a segment.
    publish_clicks(&cluster, 1401..=2500).await;
    until(&cluster, "channel show clicks", json!({"records": {"pages": 2}})).await;
    until_archived(&cluster, &url).await;
    archiver.stop().await;
    assert_eq!(restore(&cluster, &format!("{url} --give-up-lost")).await["lost"], json!([]));

    let mut stored = files(&cluster.path("archive"));
    stored.retain(|path| path.parent().unwrap().ends_with("files"));
    let (page, segment) = (damage(stored.clone(), 500), damage(stored, 1300));
    let refused = format!("restore {url} --data-dir {}", new_dir(&cluster).display());
    fails(&cluster, &refused, 1, "--give-up-lost").await;
    let restore_rest = async |cluster: &mut Cluster| {
        let output = cluster.run(&["archive", "verify", &url, "--output", "jsonl"]).await;
        assert_eq!(output.status.code(), Some(1), "{}", both(&output));
        let report = restore(cluster, &format!("{url} --give-up-lost")).await;
        assert_eq!(json_lines(&output)[0]["would_lose"], report["lost"]);
        lost_clicks(cluster, &report, 2500).await
    };
    assert_eq!(restore_rest(&mut cluster).await, [500, 1300]);
    page.iter().chain(&segment).for_each(|path| fs::remove_file(path).unwrap());
    assert_eq!(restore_rest(&mut cluster).await, Vec::from_iter(1..=1400));

    damage([PathBuf::from(&backup)], 7);
    let refused = format!("restore {backup} --data-dir {}", new_dir(&cluster).display());
    fails(&cluster, &refused, 1, "--give-up-lost").await;
    let report = restore(&cluster, &format!("{backup} --give-up-lost")).await;
    assert_eq!(lost_clicks(&mut cluster, &report, 1400).await, [7]);
    let saved = cluster.run(&words("events ls clicks --proxy counter --for-rescue")).await;
    let said = String::from_utf8_lossy(&saved.stderr);
    assert!(
        saved.status.success() && said.contains("lost, 1 event of channel clicks: 7"),
        "{said}"
    );
}

#[tokio::test]
async fn the_list_of_clusters_says_what_each_holds_whenever_its_objects_were_written() {
    let mut cluster = cluster(1, &[]).await;
    let (url, mut orders) = (url(&cluster), Orders::create(&cluster).await);
    orders.publish(&cluster, 10).await;
    run(&cluster, &format!("archive run {url} --once")).await;
    let (old, old_objects) =
        (cluster.local.nodes[0].ready.cluster_id.clone(), files(&cluster.path("archive")));
    let report = restore(&cluster, &url).await;
    start_on(&mut cluster, &report).await;
    orders.publish(&cluster, 20).await;
    run(&cluster, &format!("archive run {url} --once")).await;
    old_objects.iter().for_each(|path| fs::write(path, fs::read(path).unwrap()).unwrap());

    let said = both(&cluster.run(&["archive", "show", &url]).await);
    let [_, first, last] = Vec::from_iter(said.split("--cluster "))[..] else { panic!("{said}") };
    assert!(first.starts_with(&old) && first.contains(" 10 events accepted\n"), "{said}");
    assert!(last.starts_with(report["cluster_id"].as_str().unwrap()), "{said}");
    assert!(last.contains(&format!(" 30 events accepted; restored from {old}")), "{said}");
}

/// Runs a restore, and makes it hang at the `nth` change of its directory that is seen. Returns `None` if it ends
/// before that.
async fn hang_at(
    cluster: &Cluster,
    words: &[&str],
    dir: &Path,
    nth: u32,
) -> Option<tokio::process::Child> {
    let mut command = cluster.command(words);
    let mut child = command.stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    let pid = Pid::from_raw(child.id().unwrap() as i32).unwrap();
    let names = || -> BTreeSet<PathBuf> {
        let places = ["", "new-data.writing", "new-data.writing/events"];
        let entries = places.iter().flat_map(|place| fs::read_dir(dir.join(place))).flatten();
        entries.flatten().map(|entry| entry.path()).collect()
    };
    let (mut seen, mut changes) = (names(), 0);
    while changes < nth {
        if let Some(status) = child.try_wait().unwrap() {
            assert!(status.success(), "{status}");
            return None;
        }
        let now = names();
        changes += u32::from(now != seen);
        seen = now;
        tokio::task::yield_now().await;
    }
    kill_process(pid, Signal::STOP).unwrap();
    Some(child)
}

#[tokio::test]
async fn a_restore_that_is_killed_at_any_point_can_be_repeated_and_leaves_no_partial_node() {
    let mut cluster = cluster(1, &[]).await;
    let (url, mut orders) = (url(&cluster), Orders::create(&cluster).await);
    let mut archiver = Archiver::start(&cluster, &url);
    until_archived(&cluster, &url).await;
    orders.publish(&cluster, 50).await;
    until_archived(&cluster, &url).await;
    archiver.stop().await;
    let backup = back_up(&cluster).await;

    for seed in 0..12 {
        let (mut random, dir) = (fastrand::Rng::with_seed(seed), new_dir(&cluster));
        let (source, path) = ([&url, &backup][seed as usize % 2], dir.to_str().unwrap());
        let words = ["restore", source, "--data-dir", path];
        let has = |name: &str| dir.join(name).exists();
        let is_finished = || has("identity.a") && !has("unreported") && !has("new-data.moving");
        // The repetition is killed too.
        for _ in 0..2 {
            let nth = random.u32(1..30);
            let Some(mut hung) = hang_at(&cluster, &words, &dir, nth).await else { break };
            if seed < 4 && has("new-data.writing/events") {
                let second = cluster.run(&words).await;
                assert!(!second.status.success(), "seed {seed}: {}", both(&second));
            }
            hung.kill().await.unwrap();
            if is_finished() {
                break;
            }
        }
        if has("new-data.writing") && !has("identity.a") && !has("identity.b") {
            let mut node = vec!["node", "--bootstrap", "--data-dir", path];
            let ports = ["--listen", "--peer", "--admin", "--http"];
            node.extend(ports.iter().flat_map(|flag| [*flag, "127.0.0.1:0"]));
            let ended = cluster.command(&node).kill_on_drop(true).output();
            let said = both(&tokio::time::timeout(SOON, ended).await.unwrap().unwrap());
            assert!(said.contains("run the command again"), "seed {seed}: {said}");
        }
        if !is_finished() {
            cluster.lines(&words).await;
        }
        start_on(&mut cluster, &json!({"data_dir": dir})).await;
        assert_eq!(orders.assert_first_in(&cluster).await, 50, "seed {seed}");
    }
}
