//! Restores from an archive that has lost objects, or has damaged ones.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::steps::{
    Archiver, History, Orders, eventually, files, new_dir, restore, restored_orders, start_on,
    until_archived, url,
};
use crate::filters::steps::{fails, run};
use crate::support::{Cluster, both, cluster};

/// Objects that are missing or damaged until this is dropped.
struct Harm(Vec<(PathBuf, Vec<u8>)>);

impl Harm {
    fn remove(paths: &[PathBuf]) -> Harm {
        let saved = paths.iter().map(|path| (path.clone(), fs::read(path).unwrap())).collect();
        paths.iter().for_each(|path| fs::remove_file(path).unwrap());
        Harm(saved)
    }

    fn flip_a_bit(paths: &[PathBuf]) -> Harm {
        let harm = Harm::remove(paths);
        for (path, mut bytes) in harm.0.iter().cloned() {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            fs::write(path, bytes).unwrap();
        }
        harm
    }
}

impl Drop for Harm {
    fn drop(&mut self) {
        for (path, bytes) in &self.0 {
            fs::write(path, bytes).unwrap();
        }
    }
}

fn name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

/// The log objects that have an index, and the last index that the others lead to.
fn log_objects_with(cluster: &Cluster, index: u64) -> (Vec<PathBuf>, u64) {
    let (mut objects, mut reached) = (Vec::new(), 0);
    let all = files(&cluster.path("archive")).into_iter();
    for path in all.filter(|path| path.parent().unwrap().ends_with("log")) {
        let (first, last) = name(&path).split_once('-').unwrap();
        let [first, last] = [first, last].map(|digits| digits.parse::<u64>().unwrap());
        if last < index {
            reached = reached.max(last);
        } else if first <= index {
            objects.push(path);
        }
    }
    (objects, reached)
}

/// Asserts that the newest moment is refused because of an object, and that the advised one can be restored.
async fn assert_refused(cluster: &Cluster, object: &Path, last_index: u64) {
    let (url, dir) = (url(cluster), new_dir(cluster));
    let output = cluster.run(&["restore", &url, "--data-dir", dir.to_str().unwrap()]).await;
    let (said, until) = (both(&output), format!("--until index:{last_index}"));
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains(name(object)), "{} is not named: {said}", object.display());
    let advice = said.lines().find(|line| line.contains("the last moment before it"));
    assert!(advice.is_some_and(|line| line.ends_with(&until)), "no {until}: {said}");
    assert!(!dir.exists(), "{:?} are left", files(&dir));
    fails(cluster, &format!("archive verify {url} --full"), 1, name(object)).await;
    assert_eq!(restore(cluster, &format!("{url} {until}")).await["last_index"], last_index);
}

#[tokio::test]
async fn a_missing_or_damaged_object_is_named_and_a_restore_is_whole_or_absent() {
    let mut cluster = cluster(1, &[]).await;
    let History { orders, batches, newest_files } = History::write(&cluster).await;
    let url = url(&cluster);
    let (after_last_base, reached_after) = log_objects_with(&cluster, batches[4].0.index);
    let (before_last_base, reached_before) = log_objects_with(&cluster, batches[2].0.index);
    let verify = format!("archive verify {url}");
    assert!(newest_files.len() >= 2, "no segment and snapshot in {newest_files:?}");

    for (harm, file) in [Harm::remove, Harm::flip_a_bit].into_iter().zip(&newest_files) {
        let harmed = harm(&after_last_base);
        assert_refused(&cluster, &after_last_base[0], reached_after).await;
        fails(&cluster, &verify, 1, name(&after_last_base[0])).await;
        drop(harmed);

        // The base before it, and the log since then, lead to the same moment.
        let _harmed = harm(std::slice::from_ref(file));
        fails(&cluster, &verify, 1, name(file)).await;
        let dir = new_dir(&cluster);
        let output = cluster.run(&["restore", &url, "--data-dir", dir.to_str().unwrap()]).await;
        assert!(output.status.success() && both(&output).contains(name(file)), "{}", both(&output));
        start_on(&mut cluster, &json!({"data_dir": dir})).await;
        assert_eq!(orders.assert_first_in(&cluster).await, 60);

        let _no_way_around = Harm::remove(&before_last_base);
        assert_refused(&cluster, file, reached_before).await;
    }
    run(&cluster, &format!("{verify} --full")).await;
    assert_eq!(restored_orders(&restore(&cluster, &url).await), 60);
}

#[tokio::test]
async fn a_running_archiver_replaces_a_lost_file_and_a_damaged_one_once_it_is_deleted() {
    let cluster = cluster(1, &[]).await;
    let (url, dir) = (url(&cluster), cluster.path("archive"));
    Orders::create(&cluster).await.publish(&cluster, 10).await;
    fs::create_dir(&dir).unwrap();
    let archiver = Archiver::start(&cluster, &url);
    until_archived(&cluster, &url).await;
    let segment = files(&dir).into_iter().find(|path| name(path).starts_with("seg-")).unwrap();
    let folder = segment.ancestors().nth(2).unwrap();
    assert_eq!(fs::metadata(folder).unwrap().permissions().mode() & 0o077, 0);

    let harm = Harm::flip_a_bit(std::slice::from_ref(&segment));
    for said in ["delete the damaged files", "0 whole, 1 damaged", "a restore needs --give-up-lost"]
    {
        fails(&cluster, &format!("archive verify {url}"), 1, said).await;
    }
    std::mem::forget(harm);
    fs::remove_file(&segment).unwrap();
    archiver.until_logged("are gone from the store").await;
    let is_whole = async || cluster.run(&["archive", "verify", &url]).await.status.success();
    eventually("the archive is whole again", is_whole).await;
    assert_eq!(restored_orders(&restore(&cluster, &url).await), 10);
}
