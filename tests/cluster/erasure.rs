//! Deleted events leave backups and the files of running nodes.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::support::{Cluster, secured_cluster};

const SECRET: &str = "private-note";

async fn must(cluster: &Cluster, line: &str) -> Vec<Value> {
    cluster.lines(&Vec::from_iter(line.split(' '))).await
}

/// Whether a file, or any file below a directory, has the text. Files may vanish meanwhile.
fn has(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has(&entry.path(), text)),
        Err(_) => fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)),
    }
}

/// A few secret events among many others, all in one segment.
async fn publish_and_back_up(cluster: &Cluster) {
    must(cluster, "channel create gone").await;
    must(cluster, "proxy create default kept").await;
    must(cluster, &format!("pub gone {SECRET} --count 5")).await;
    must(cluster, "pub default --size 200 --count 500 --quiet").await;
    let backup = cluster.path("first.backup");
    must(cluster, &format!("backup {}", backup.display())).await;
    assert!(has(&backup, SECRET));
    fs::remove_file(backup).unwrap();
}

#[tokio::test]
async fn a_new_backup_has_no_removed_event_and_restores_the_others() {
    let cluster = secured_cluster(1, "").await;
    publish_and_back_up(&cluster).await;
    must(&cluster, "channel rm gone").await;
    let backup = cluster.path("second.backup");
    must(&cluster, &format!("backup {}", backup.display())).await;
    assert!(!has(&backup, SECRET));
    assert!(fs::metadata(&backup).unwrap().len() > 500 * 200);
    // A restore reads and checks every event that the state needs.
    must(
        &cluster,
        &format!("restore {} --data-dir {}", backup.display(), cluster.path("restored").display()),
    )
    .await;
}

#[tokio::test]
async fn removed_events_leave_the_files_of_every_node_of_a_quiet_and_of_a_busy_cluster() {
    let mut cluster = secured_cluster(3, "erase_within = \"10s\"\n").await;
    let root = cluster.path("");
    publish_and_back_up(&cluster).await;
    assert!(has(&root, SECRET));
    must(&cluster, "channel rm gone").await;
    cluster.until("the quiet nodes have erased", |_| !has(&root, SECRET)).await;

    must(&cluster, "channel create gone").await;
    let load = cluster.spawn(&[
        "pub",
        "gone",
        "x",
        "--count",
        "1000000",
        "--rate",
        "50",
        "--timeout",
        "forever",
    ]);
    must(&cluster, "channel create brief").await;
    must(&cluster, &format!("pub brief {SECRET}")).await;
    assert!(has(&root, SECRET));
    must(&cluster, "qos set brief history_age=1s").await;
    cluster.until("the busy nodes have erased", |_| !has(&root, SECRET)).await;
    drop(load);

    cluster.replace_leader().await;
    assert_eq!(cluster.drain("default", "kept", "2").await.len(), 500);
    cluster.audit().await;
}
