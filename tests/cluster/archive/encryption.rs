//! Archives with a key file.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::steps::{
    Archiver, Orders, eventually, files, key_file, keyed, new_dir, restore, restored_orders, show,
    start_on, until_archived, url,
};
use crate::filters::steps::{fails, run, until, words};
use crate::support::{Cluster, both, cluster, clusters, secured_cluster};

/// Writes a key file, and returns the key's id.
async fn keygen(cluster: &Cluster, path: &str) -> String {
    run(cluster, &format!("archive keygen {path}")).await[0]["id"].as_str().unwrap().into()
}

/// The objects of the archive in the folders of that name.
fn objects(cluster: &Cluster, kind: &str) -> Vec<PathBuf> {
    let all = files(&cluster.path("archive")).into_iter();
    all.filter(|path| path.parent().unwrap().ends_with(kind)).collect()
}

/// Runs a line that must be refused for its key, and must not speak of damage.
async fn is_refused(cluster: &Cluster, line: &str, cause: &str) {
    let output = cluster.run(&words(line)).await;
    let said = both(&output);
    assert!(output.status.code() == Some(64) && said.contains(cause), "{line}: {said}");
    assert!(!said.contains("damaged") && !said.contains("is missing"), "{line}: {said}");
}

#[tokio::test]
async fn a_key_file_is_private_and_is_never_overwritten() {
    let cluster = cluster(1, &[]).await;
    let path = key_file(&url(&cluster));
    let id = keygen(&cluster, &path).await;
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains(&id), "{id}");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let again = cluster.run(&["archive", "keygen", &path]).await;
    assert!(!again.status.success() && both(&again).contains("exists"), "{}", both(&again));
    assert_eq!(fs::read_to_string(&path).unwrap(), text);
}

#[tokio::test]
async fn no_object_shows_an_event_a_secret_or_a_checksum_and_a_copy_of_the_archive_opens() {
    const SECRET: &str = "whsec_cGxhbnRlZC1zZWNyZXQtb2YtYS13ZWJob29r";
    let mut cluster = secured_cluster(1, "webhook_allow = [\"127.0.0.1\"]\n").await;
    let (url, clear) = (url(&cluster), cluster.path("clear"));
    keygen(&cluster, &key_file(&url)).await;
    let mut orders = Orders::create(&cluster).await;
    let places = [keyed(&url), clear.display().to_string()];
    let mut archivers = places.each_ref().map(|place| Archiver::start(&cluster, place));
    for place in &places {
        until_archived(&cluster, place).await;
    }
    let secret = cluster.path("secret");
    fs::write(&secret, SECRET).unwrap();
    run(&cluster, "channel create planted-channel").await;
    run(&cluster, "pub planted-channel planted-event").await;
    run(&cluster, "channel create idle").await;
    let receiver = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let hook = format!("--webhook http://{}/planted-path", receiver.local_addr().unwrap());
    let secret = format!("--webhook-secret-file {}", secret.display());
    run(&cluster, &format!("proxy create idle hook {hook} {secret}")).await;
    orders.publish(&cluster, 20).await;
    for (place, archiver) in places.iter().zip(&mut archivers) {
        run(&cluster, &format!("archive run {place} --once")).await;
        until_archived(&cluster, place).await;
        archiver.stop().await;
    }

    let holders = |dir: &PathBuf, text: &str| {
        let holds =
            |path: &PathBuf| String::from_utf8_lossy(&fs::read(path).unwrap()).contains(text);
        files(dir).into_iter().filter(holds).count()
    };
    for text in ["planted-channel", "planted-event", "planted-path", SECRET, "snap-"] {
        assert!(holders(&clear, text) > 0, "{text} is not even in the archive in clear");
        assert_eq!(holders(&cluster.path("archive"), text), 0, "{text}");
    }
    let name = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().to_string();
    let clear_names = Vec::from_iter(files(&clear).iter().map(name));
    for file in objects(&cluster, "files").iter().map(name) {
        assert!(!clear_names.iter().any(|clear| file.starts_with(clear)), "{file}");
    }

    let moved = cluster.path("moved");
    fs::rename(cluster.path("archive"), &moved).unwrap();
    let place = format!("{} --key-file {}", moved.display(), key_file(&url));
    run(&cluster, &format!("archive verify {place} --full")).await;
    let report = restore(&cluster, &place).await;
    start_on(&mut cluster, &report).await;
    assert_eq!(orders.assert_first_in(&cluster).await, 20);
}

#[tokio::test]
async fn a_swapped_a_cut_and_a_flipped_object_are_named_as_damage() {
    let cluster = cluster(1, &[]).await;
    let url = url(&cluster);
    let place = keyed(&url);
    keygen(&cluster, &key_file(&url)).await;
    let mut orders = Orders::create(&cluster).await;
    let mut archiver = Archiver::start(&cluster, &place);
    for _ in 0..3 {
        until_archived(&cluster, &place).await;
        orders.publish(&cluster, 5).await;
    }
    run(&cluster, &format!("archive run {place} --once")).await;
    until_archived(&cluster, &place).await;
    archiver.stop().await;

    let verify = format!("archive verify {place} --full");
    for kind in ["files", "bases", "log"] {
        let all = objects(&cluster, kind);
        let [.., other, path] = &all[..] else { panic!("{all:?}") };
        let whole = fs::read(path).unwrap();
        let flipped = |at: usize| {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            bytes
        };
        let (swapped, cut) = (fs::read(other).unwrap(), whole[..whole.len() - 1].to_vec());
        // Byte 12 is in the key's id.
        for changed in [swapped, cut, flipped(12), flipped(whole.len() - 1)] {
            fs::write(path, changed).unwrap();
            fails(&cluster, &verify, 1, path.file_name().unwrap().to_str().unwrap()).await;
        }
        fs::write(path, whole).unwrap();
    }
    run(&cluster, &verify).await;
}

#[tokio::test]
async fn a_wrong_or_missing_key_is_named_and_clear_and_encrypted_objects_never_mix() {
    let [cluster, next] = clusters([1, 1]).await;
    let url = url(&cluster);
    let [other, clear] =
        ["other.key", "clear"].map(|name| cluster.path(name).display().to_string());
    let id = keygen(&cluster, &key_file(&url)).await;
    let other_id = keygen(&cluster, &other).await;
    run(&cluster, &format!("archive run {} --once", keyed(&url))).await;
    run(&cluster, &format!("archive run {clear} --once")).await;
    let stored = || [files(&cluster.path("archive")), files(&cluster.path("clear"))];
    let before = stored();

    let missing = format!("encrypted with the key {id}, and no key was given");
    let wrong = format!("encrypted with the key {id}, and the key file has only {other_id}");
    let restore = format!("restore --data-dir {}", new_dir(&cluster).display());
    for (place, cause) in [
        (url.clone(), &missing[..]),
        (format!("{url} --key-file {other}"), &wrong[..]),
        (format!("{clear} --key-file {other}"), "is not encrypted, but a key was given"),
    ] {
        for command in
            ["archive run", "archive show", "archive verify", "archive prune --keep 1s", &restore]
        {
            is_refused(&cluster, &format!("{command} {place}"), cause).await;
        }
    }
    // The second cluster stands for a restored one, which would begin a new folder.
    for cluster in [&cluster, &next] {
        is_refused(cluster, &format!("archive run {url} --no-encryption"), &missing).await;
    }
    is_refused(&next, &format!("archive run {url} --key-file {other} --once"), &wrong).await;
    assert_eq!(stored(), before);

    // Anybody who can write to the store can make an object in clear.
    let base = objects(&cluster, "bases").remove(0);
    let is_base = |path: &&PathBuf| path.parent().unwrap().ends_with("bases");
    fs::copy(before[1].iter().find(is_base).unwrap(), base).unwrap();
    is_refused(&cluster, &format!("{restore} {}", keyed(&url)), "is not encrypted").await;
}

#[tokio::test]
async fn a_new_folder_takes_a_new_key_that_stands_before_the_old_one_and_may_be_the_latest() {
    let [cluster, next] = clusters([1, 1]).await;
    let url = url(&cluster);
    let (place, path) = (keyed(&url), key_file(&url));
    keygen(&cluster, &path).await;
    run(&cluster, &format!("archive run {place} --once")).await;
    let new_path = format!("{path}.new");
    keygen(&cluster, &new_path).await;
    let joined = [&new_path, &path].map(|path| fs::read_to_string(path).unwrap()).concat();
    fs::write(&new_path, joined).unwrap();
    run(&next, &format!("archive run {url} --key-file {new_path} --once")).await;

    is_refused(
        &cluster,
        &format!("archive show {url} --key-file {new_path}"),
        "the latest is last",
    )
    .await;
    is_refused(&cluster, &format!("archive show {place}"), "may be the latest").await;
}

#[tokio::test]
async fn a_new_key_gets_all_files_again_and_the_old_one_is_needed_until_they_are_pruned() {
    let cluster = secured_cluster(1, "event_records_max = 1000\n").await;
    let (url, mut orders) = (url(&cluster), Orders::create(&cluster).await);
    let (place, path) = (keyed(&url), key_file(&url));
    let old = keygen(&cluster, &path).await;
    let first = orders.publish(&cluster, 1400).await;
    until(&cluster, "channel show orders", json!({"records": {"pages": 1}})).await;
    let mut archiver = Archiver::start(&cluster, &place);
    until_archived(&cluster, &place).await;
    let earlier = orders.publish(&cluster, 10).await;
    until_archived(&cluster, &place).await;
    archiver.stop().await;

    let old_path = format!("{path}.old");
    fs::copy(&path, &old_path).unwrap();
    let new_path = format!("{path}.new");
    let new = keygen(&cluster, &new_path).await;
    let joined = [&new_path, &path].map(|path| fs::read_to_string(path).unwrap()).concat();
    fs::write(&path, joined.replace('\n', "\r\n")).unwrap();
    orders.publish(&cluster, 10).await;
    let mut archiver = Archiver::start(&cluster, &place);
    archiver.until_logged("a base is complete").await;
    orders.publish(&cluster, 10).await;
    until_archived(&cluster, &place).await;
    archiver.stop().await;

    let keys = |is_old_needed: bool, is_old_given: bool| -> Value {
        json!([
            {"id": new, "needed": true, "in_key_file": true},
            {"id": old, "needed": is_old_needed, "in_key_file": is_old_given},
        ])
    };
    assert_eq!(show(&cluster, &place).await["keys"], keys(true, true));
    run(&cluster, &format!("archive verify {place} --full")).await;
    let moment = format!("--until index:{}", earlier.index);
    let report = restore(&cluster, &format!("{place} {moment}")).await;
    assert_eq!(restored_orders(&report), earlier.events);

    let only_old = format!("{url} --key-file {old_path}");
    let last = show(&cluster, &only_old).await["periods"][0]["last_index"].as_u64().unwrap();
    let report = restore(&cluster, &format!("{only_old} {moment}")).await;
    assert_eq!(restored_orders(&report), earlier.events);
    assert_eq!(report["later_erasures"]["unread"][0][0], last + 1, "{report}");
    let newest = format!("restore --data-dir {}", new_dir(&cluster).display());
    for command in [newest.as_str(), "archive verify", "archive prune --keep 1s"] {
        let line = format!("{command} {only_old}");
        is_refused(&cluster, &line, &format!("--until index:{last}")).await;
    }

    let only_new = format!("{url} --key-file {new_path}");
    assert_eq!(show(&cluster, &only_new).await["keys"], keys(true, false));
    assert_eq!(restored_orders(&restore(&cluster, &only_new).await), first.events + 30);
    let verified = cluster.run(&words(&format!("archive verify {only_new}"))).await;
    let said = both(&verified);
    assert!(verified.status.success() && said.contains("the archive can be restored"), "{said}");
    assert!(said.contains("older moments were not checked") && said.contains(&old), "{said}");
    is_refused(&cluster, &format!("archive verify {only_new} --full"), &old).await;
    let line = format!("restore {only_new} {moment} --data-dir {}", new_dir(&cluster).display());
    let refused = cluster.run(&words(&line)).await;
    assert!(!refused.status.success() && both(&refused).contains(&old), "{}", both(&refused));

    eventually("the old key is no longer needed", async || {
        orders.publish(&cluster, 1).await;
        run(&cluster, &format!("archive run {place} --once --keep 1s")).await;
        show(&cluster, &place).await["keys"] == keys(false, true)
    })
    .await;
    assert!(objects(&cluster, "files").iter().all(|file| file.extension().unwrap() == &new[..]));
    run(&cluster, &format!("archive verify {only_new} --full")).await;
}

#[tokio::test]
async fn a_running_archiver_takes_a_new_key_once_the_file_has_it_beside_the_old_one() {
    let cluster = cluster(1, &[]).await;
    let (url, mut orders) = (url(&cluster), Orders::create(&cluster).await);
    let (place, path) = (keyed(&url), key_file(&url));
    let (new_path, old) = (format!("{path}.new"), keygen(&cluster, &path).await);
    let new = keygen(&cluster, &new_path).await;
    let [new_text, old_text] = [&new_path, &path].map(|path| fs::read_to_string(path).unwrap());
    let mut archiver = Archiver::start(&cluster, &place);
    until_archived(&cluster, &place).await;

    fs::write(&path, &new_text).unwrap();
    archiver.until_logged(&format!("the key {old}, and the key file has only {new}")).await;
    fs::write(&path, new_text + &old_text).unwrap();
    archiver.until_logged("the key file has changed").await;
    let moment = orders.publish(&cluster, 10).await;
    until_archived(&cluster, &place).await;
    let only_new = format!("{url} --key-file {new_path}");
    until_archived(&cluster, &only_new).await;
    archiver.stop().await;
    assert_eq!(restored_orders(&restore(&cluster, &only_new).await), moment.events);
    run(&cluster, &format!("archive verify {place} --full")).await;
}
