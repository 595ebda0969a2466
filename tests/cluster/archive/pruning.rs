//! What `archive prune` deletes, and when it refuses.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use super::steps::{History, files, new_dir, restore, restored_orders, show, start_on, url};
use crate::filters::steps::{fails, run};
use crate::support::cluster;

#[tokio::test]
async fn pruning_keeps_every_recent_moment_and_deletes_nothing_beside_foreign_files() {
    let mut cluster = cluster(1, &[]).await;
    let History { orders, batches, .. } = History::write(&cluster).await;
    let (url, dir) = (url(&cluster), cluster.path("archive"));
    let (shown, all) = (show(&cluster, &url).await, files(&dir));
    let period = &shown["periods"][0];

    let inside = format!("{}/log/notes.txt", shown["cluster_id"].as_str().unwrap());
    for foreign in ["notes.txt", &inside] {
        fs::write(dir.join(foreign), "mine").unwrap();
        let cause = format!("belong to no archive, such as '{foreign}'");
        for command in ["run", "prune"] {
            fails(&cluster, &format!("archive {command} {url} --keep 1s"), 1, &cause).await;
        }
        fs::remove_file(dir.join(foreign)).unwrap();
        assert_eq!(files(&dir), all);
    }

    // The kept time begins between the second base and the third.
    let keep_ms = period["until_ms"].as_u64().unwrap() - batches[1].1;
    let prune = format!("archive prune {url} --keep {keep_ms}ms");
    let mut planned = run(&cluster, &format!("{prune} --dry-run")).await.remove(0);
    assert_eq!(files(&dir), all);
    let pruned = run(&cluster, &prune).await.remove(0);
    planned["dry_run"] = false.into();
    assert_eq!(pruned, planned);
    let counts = ["bases", "log_objects", "files"].map(|kind| pruned[kind].as_u64().unwrap());
    assert!(counts[0] == 1 && !counts.contains(&0), "{pruned}");
    assert_eq!((all.len() - files(&dir).len()) as u64, counts.iter().sum::<u64>());

    run(&cluster, &format!("archive verify {url} --full")).await;
    for (moment, date_ms) in &batches[1..] {
        let date = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(*date_ms));
        let report = restore(&cluster, &format!("{url} --until {date}")).await;
        assert_eq!(restored_orders(&report), moment.events, "{date}");
    }
    let (first, unused) = (&period["first_index"], new_dir(&cluster));
    let line = format!("restore {url} --until index:{first} --data-dir {}", unused.display());
    fails(&cluster, &line, 1, "the archive begins after that").await;

    run(&cluster, &format!("archive prune {url} --keep 1s")).await;
    assert_eq!(run(&cluster, &format!("archive verify {url} --full")).await[0]["bases"], 2);
    let report = restore(&cluster, &url).await;
    start_on(&mut cluster, &report).await;
    assert_eq!(orders.assert_first_in(&cluster).await, 60);
}

#[tokio::test]
async fn recent_moments_are_not_pruned_while_their_files_are_missing() {
    let cluster = cluster(1, &[]).await;
    History::write(&cluster).await;
    let (url, dir) = (url(&cluster), cluster.path("archive"));
    let (shown, all) = (show(&cluster, &url).await, files(&dir));
    let kept = dir.join(shown["cluster_id"].as_str().unwrap()).join("files");
    let away = cluster.path("away");
    fs::rename(&kept, &away).unwrap();
    run(&cluster, &format!("archive run {url} --once --keep 7d")).await;
    for file in fs::read_dir(&away).unwrap().map(Result::unwrap) {
        fs::rename(file.path(), kept.join(file.file_name())).unwrap();
    }
    let now = files(&dir);
    assert!(all.iter().all(|file| now.contains(file)), "{all:?} {now:?}");
}

#[tokio::test]
async fn pruning_fails_and_deletes_no_file_while_a_kept_base_is_damaged() {
    let cluster = cluster(1, &[]).await;
    History::write(&cluster).await;
    let (url, dir) = (url(&cluster), cluster.path("archive"));
    let folder = dir.join(show(&cluster, &url).await["cluster_id"].as_str().unwrap());
    let (all, newest) = (files(&folder.join("files")), files(&folder.join("bases")).pop_last());
    let newest = newest.unwrap();
    let mut bytes = fs::read(&newest).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&newest, bytes).unwrap();
    let prune = format!("archive prune {url} --keep 1s");
    fails(&cluster, &prune, 1, "a kept base cannot be read").await;
    assert_eq!(files(&folder.join("files")), all);

    fs::remove_file(&newest).unwrap();
    run(&cluster, &prune).await;
    assert!(files(&folder.join("files")).len() < all.len());
    assert_eq!(restored_orders(&restore(&cluster, &url).await), 60);
}
