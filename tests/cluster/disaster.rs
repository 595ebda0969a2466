//! When a majority is gone for good: the last node begins a new cluster.

use std::path::Path;
use std::process::Stdio;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::support::{Cluster, SOON, both, cluster, json_lines, nothing_lost};

/// Kills two of three nodes for good and stops the third; where its data are. The others' too.
async fn lose_majority(cluster: &mut Cluster) -> (std::path::PathBuf, Vec<std::path::PathBuf>) {
    let mut dead = Vec::new();
    for _ in 0..2 {
        let mut node = cluster.local.nodes.remove(0);
        node.kill().await.expect("kill");
        dead.push(node.data_dir.clone());
    }
    let survivor = &mut cluster.local.nodes[0];
    survivor.terminate().await.expect("terminate");
    (survivor.data_dir.clone(), dead)
}

fn files(dir: &Path) -> Vec<(std::path::PathBuf, u64)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).expect("list") {
        let path = entry.expect("entry").path();
        match path.is_dir() {
            true => found.extend(files(&path)),
            false => found.push((path.clone(), path.metadata().expect("metadata").len())),
        }
    }
    found.sort();
    found
}

async fn grow_to_three(cluster: &mut Cluster) {
    for _ in 0..2 {
        cluster.local.grow().await.expect("join");
    }
    cluster
        .until("three nodes vote", |s| {
            s["nodes"].as_array().is_some_and(|n| {
                n.len() == 3 && n.iter().all(|n| n["role"] == "leader" || n["role"] == "follower")
            })
        })
        .await;
}

#[tokio::test]
async fn the_last_node_of_a_lost_cluster_begins_a_new_one() {
    let mut cluster = cluster(3, &["--snapshot-log-bytes", "1048576"]).await;
    cluster.consumer("default", "all").await;
    let mut acks = Vec::new();
    for round in 0..4 {
        let (count, lane) = ("1500", format!("round{round}"));
        let words = ["pub", "default", "--count", count, "--size", "500", "--lane", &lane];
        acks.extend(cluster.lines(&words).await);
    }
    // The last node has everything that was acknowledged.
    cluster.audit().await;
    let old = cluster.local.nodes[2].ready.clone();
    let dir = cluster.local.nodes[2].data_dir.display().to_string();
    let running = cluster.run(&["recover", &dir, "--yes-data-may-be-lost"]).await;
    assert!(both(&running).contains("in use by another node"), "{}", both(&running));

    let (survivor, dead) = lose_majority(&mut cluster).await;
    let before = files(&survivor);
    let unsure = cluster.run(&["recover", &dir]).await;
    assert_eq!(unsure.status.code(), Some(64), "{}", both(&unsure));
    let dry = cluster.lines(&["recover", &dir, "--dry-run"]).await.remove(0);
    assert_eq!(files(&survivor), before, "a dry run changes nothing");
    assert!(dry["data_dir"].is_null() && dry["dry_run"] == true, "{dry:#}");
    let recovered = cluster.lines(&["recover", &dir, "--yes-data-may-be-lost"]).await.remove(0);
    assert_eq!(recovered["from"]["cluster_id"], Value::from(old.cluster_id.clone()));
    assert_eq!(recovered["known"], dry["known"]);
    assert_eq!(recovered["findings"], serde_json::json!([]), "{recovered:#}");
    let kept = Path::new(recovered["kept"].as_str().expect("where the old directory is"));
    // The lock and the ballast hold no data, and stay for the new node.
    let old_files =
        before.iter().filter(|(path, _)| !path.ends_with("LOCK") && !path.ends_with("ballast"));
    let moved = |(path, bytes): &(std::path::PathBuf, u64)| {
        (kept.join(path.strip_prefix(&survivor).unwrap()), *bytes)
    };
    assert_eq!(files(kept), Vec::from_iter(old_files.map(moved)), "the old files are kept");

    cluster.local.nodes[0].restart().await.expect("start the new incarnation");
    let ready = cluster.local.nodes[0].ready.clone();
    assert_ne!(ready.cluster_id, old.cluster_id);
    assert_eq!(ready.node_id, 4, "ids are not reused");
    grow_to_three(&mut cluster).await;
    cluster.audit().await;
    // Who slept through it does not come back by accident.
    let stray = dead[0].display().to_string();
    let addresses = ["--listen", "--peer", "--admin", "--http"];
    let addresses = addresses.iter().flat_map(|flag| [*flag, "127.0.0.1:0"]);
    let mut words = vec!["node", "--data-dir", &stray, "--join", &ready.peer_addr];
    words.extend(addresses);
    let mut stray = cluster.command(&words);
    stray.stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut stray = stray.spawn().expect("start");
    let mut log = BufReader::new(stray.stderr.take().expect("a pipe")).lines();
    let stays = format!("stays in cluster {}", old.cluster_id);
    let warned =
        async { while !log.next_line().await.expect("read").expect("it runs").contains(&stays) {} };
    tokio::time::timeout(SOON, warned).await.expect("it names the cluster that it belongs to");
    let status = cluster.until("the cluster answers", |_| true).await;
    assert_eq!(status["nodes"].as_array().map(Vec::len), Some(3), "{status:#}");
    stray.kill().await.expect("kill");

    let words = ["pub", "default", "--count", "100", "--lane", "round0", "--sequence", "1501"];
    acks.extend(cluster.lines(&words).await);
    let deliveries = cluster.drain("default", "all", "3").await;
    nothing_lost(&acks, &deliveries);
    cluster.audit().await;
}

#[tokio::test]
async fn recover_says_up_to_what_time_it_has_data() {
    let now_ms = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    let mut cluster = cluster(1, &[]).await;
    let began_ms = now_ms();
    cluster.lines(&["pub", "default", "x"]).await;
    cluster.local.nodes[0].terminate().await.expect("terminate");
    let ended_ms = now_ms();
    let dir = cluster.local.nodes[0].data_dir.display().to_string();

    let text = both(&cluster.run(&["recover", &dir, "--dry-run"]).await);
    let dry = cluster.lines(&["recover", &dir, "--dry-run"]).await.remove(0);
    let until_ms = dry["data_until_ms"].as_u64().expect("a time");
    // The cluster's clock may differ a little from the machine's.
    assert!((began_ms - 1000..ended_ms + 1000).contains(&until_ms), "{began_ms}: {dry:#}");
    let shown = text.lines().find_map(|line| line.strip_prefix("until     ")?.split(',').next());
    let time = UNIX_EPOCH + std::time::Duration::from_millis(until_ms);
    assert_eq!(shown, Some(&*humantime::format_rfc3339_seconds(time).to_string()), "{text}");
    // The second recovery reads the time from the snapshot that the first has written.
    for _ in 0..2 {
        let done = cluster.lines(&["recover", &dir, "--yes-data-may-be-lost"]).await.remove(0);
        assert_eq!(done["data_until_ms"], until_ms);
    }
}

#[tokio::test]
async fn recovering_twice_is_recovering_once_more() {
    let mut cluster = cluster(1, &[]).await;
    let acks = cluster.lines(&["pub", "default", "--count", "50"]).await;
    cluster.local.nodes[0].terminate().await.expect("terminate");
    let dir = cluster.local.nodes[0].data_dir.clone();
    let name = dir.display().to_string();
    let first = cluster.lines(&["recover", &name, "--yes-data-may-be-lost"]).await.remove(0);
    // What an attempt left that was killed on its way.
    let leftover = dir.join("new-data.writing");
    std::fs::create_dir_all(leftover.join("events")).expect("mkdir");
    let second = cluster.lines(&["recover", &name, "--yes-data-may-be-lost"]).await.remove(0);
    assert!(!leftover.exists(), "the leftover is removed");
    assert_eq!(second["from"]["cluster_id"], first["cluster_id"]);
    assert_ne!(second["kept"], first["kept"], "both old directories are kept");
    // Into another place, which must be free.
    let into = dir.with_file_name("elsewhere").display().to_string();
    let words = ["recover", &name, "--into", &into, "--yes-data-may-be-lost"];
    cluster.lines(&words).await;
    let again = cluster.run(&words).await;
    assert!(both(&again).contains("not empty"), "{}", both(&again));
    assert_eq!(json_lines(&again), Vec::<Value>::new());
    cluster.local.nodes[0].restart().await.expect("start the newest");
    let deliveries = cluster
        .lines(&["sub", "default", "--from", "all", "--max", "50", "--idle-exit", "5"])
        .await;
    nothing_lost(&acks, &deliveries);
    cluster.audit().await;
}
