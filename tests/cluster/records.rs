//! What the commands say about a history that has moved to disk.

use std::time::{Duration, Instant};

use crate::support::{SOON, both, cluster, finish};

#[tokio::test]
async fn a_history_on_disk_is_counted_and_is_named_when_the_disk_is_short() {
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(config.path(), "event_records_max = 1000\n").unwrap();
    let mut cluster = cluster(1, &["--config", config.path().to_str().unwrap()]).await;
    cluster.lines(&["channel", "create", "week"]).await;
    cluster.lines(&["qos", "set", "week", "retention=7d"]).await;
    finish(cluster.publisher("default", "few", 10)).await;
    finish(cluster.publisher("week", "many", 5000)).await;

    let deadline = Instant::now() + SOON;
    let records = loop {
        let records = cluster.lines(&["channel", "show", "week"]).await[0]["records"].take();
        if records["pages"].as_u64().unwrap() > 0 {
            break records;
        }
        assert!(Instant::now() < deadline, "{records}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    let count = |field: &str| records[field].as_u64().unwrap();
    assert!(count("on_disk") > 0 && count("in_memory") + count("on_disk") == 5000, "{records}");
    let shown = both(&cluster.run(&["channel", "show", "week", "-o", "table"]).await);
    assert!(shown.contains("only on disk, in"), "{shown}");
    let status = both(&cluster.run(&["status", "-o", "table"]).await);
    assert!(!status.contains("holds the most"), "{status}");

    // No disk has this much free space.
    std::fs::write(config.path(), "free_space_floor = \"1000TiB\"\n").unwrap();
    cluster.local.node(1).unwrap().terminate().await.unwrap();
    cluster.restart(1).await;
    cluster.until("the disk is short", |s| s["nodes"][0]["state"] == "disk short").await;
    let status = both(&cluster.run(&["status", "-o", "table"]).await);
    assert!(status.contains("channel 'week' holds the most"), "{status}");
    assert!(status.contains("aqueduct qos set week history_bytes="), "{status}");
}
