//! Webhooks, bridges, quotas, erasure, backups and the commands that inspect events, on sealed
//! events.

use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use aqueduct::client::{Client, Options};
use serde_json::{Value, json};

use crate::backup::copies::{back_up, restore_into};
use crate::bridge::{add, caught_up, until_bridge};
use crate::filters::steps::{fails, ledger, publish, run, until};
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, both, cluster_beside, secured_cluster};
use crate::webhooks::receiver::Receiver;

/// The events of [`fill`]. The first [`SEALED`] of them are two pages.
const COUNT: u64 = 2600;
const SEALED: u64 = 2048;

/// One node that seals early, with these further lines of TOML.
async fn sealing_cluster(settings: &str) -> Cluster {
    let cluster = secured_cluster(1, &format!("event_records_max = 1000\n{settings}")).await;
    run(&cluster, "qos set default retention=7d").await;
    cluster
}

/// A text that only the event with this sequence has.
fn note(seq: u64) -> String {
    format!("note-{seq}-end")
}

fn data(seq: u64) -> Value {
    json!({"n": seq, "note": note(seq)})
}

async fn publish_range(cluster: &Cluster, seqs: RangeInclusive<u64>) {
    publish(cluster, "default", seqs.map(|seq| json!({"data": data(seq)}))).await;
}

async fn until_sealed(cluster: &Cluster, events: u64) {
    until(cluster, "channel show default", json!({"records": {"on_disk": events}})).await;
}

fn page_files(cluster: &Cluster) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.local.nodes[0].data_dir.join("events")).unwrap().flatten();
    let pages = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("page-"));
    pages.map(|entry| entry.path()).collect()
}

/// Publishes [`COUNT`] events, and restarts the node to empty its caches. A snapshot has moved the
/// first page into a file, and the second was sealed after that snapshot.
async fn fill(cluster: &mut Cluster) {
    publish_range(cluster, 1..=COUNT / 2).await;
    until_sealed(cluster, SEALED / 2).await;
    // A backup takes a snapshot.
    fs::remove_file(back_up(cluster).await).unwrap();
    assert_eq!(page_files(cluster).len(), 1);
    publish_range(cluster, COUNT / 2 + 1..=COUNT).await;
    until_sealed(cluster, SEALED).await;
    cluster.local.nodes[0].kill().await.unwrap();
    cluster.restart(1).await;
    until_sealed(cluster, SEALED).await;
}

/// Asserts that these CloudEvents are the published events with these sequences, in this order.
#[track_caller]
fn assert_events(events: &[Value], seqs: impl IntoIterator<Item = u64>) {
    let expected = Vec::from_iter(seqs.into_iter().map(data));
    for (event, published) in events.iter().zip(&expected) {
        assert_eq!(&event["data"], published);
    }
    assert_eq!(events.len(), expected.len());
}

async fn receive(cluster: &Cluster, flags: &str, count: u64) -> Vec<Value> {
    run(cluster, &format!("sub default {flags} --max {count} --idle-exit 60 --cloud-events")).await
}

async fn browse(cluster: &Cluster, flags: &str) -> Vec<Value> {
    run(cluster, &format!("events ls default {flags} --max {COUNT} --cloud-events")).await
}

/// The files below a directory that have the text. Files may vanish meanwhile.
fn files_with(path: &Path, text: &str) -> Vec<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        // The ballast only reserves space, and is slow to search.
        let entries = entries.flatten().filter(|entry| entry.file_name() != "ballast");
        return entries.flat_map(|entry| files_with(&entry.path(), text)).collect();
    }
    let has_it = fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text));
    Vec::from_iter(has_it.then(|| path.to_path_buf()))
}

fn has(path: &Path, text: &str) -> bool {
    !files_with(path, text).is_empty()
}

/// Recovers the stopped node, starts it, and returns the report.
async fn recover(cluster: &mut Cluster) -> Value {
    let dir = cluster.local.nodes[0].data_dir.display().to_string();
    let report = cluster.lines(&["recover", &dir, "--yes-data-may-be-lost"]).await.remove(0);
    cluster.local.nodes[0].restart().await.unwrap();
    report
}

#[tokio::test]
async fn a_paused_bridge_and_a_paused_webhook_deliver_their_sealed_backlogs() {
    let mut here = sealing_cluster("webhook_allow = [\"127.0.0.1\"]\n").await;
    let (there, receiver) = (cluster_beside(1).await, Receiver::accepting().await);
    add(&here, &there.servers(), &["--export", "default"]).await;
    until_bridge(&here, "the bridge runs", caught_up).await;
    run(&here, "bridge pause hq").await;
    run(&here, &format!("proxy create default hook --webhook {}", receiver.url)).await;
    run(&here, "proxy suspend default hook").await;
    fill(&mut here).await;

    run(&here, "proxy resume default hook").await;
    ledger(&here, "default", "hook", json!({"acked": COUNT, "pending": 0})).await;
    // Requests run side by side, so they arrive in any order.
    let posts = BTreeMap::from_iter(receiver.posts().iter().map(|post| (post.seq(), post.json())));
    assert_events(&Vec::from_iter(posts.into_values()), 1..=COUNT);

    run(&here, "bridge resume hq").await;
    until_bridge(&here, "the backlog has crossed", caught_up).await;
    assert_events(&receive(&there, "--from all", COUNT).await, 1..=COUNT);
}

#[tokio::test]
async fn sealed_events_are_browsed_explained_filtered_purged_and_sought() {
    let mut cluster = sealing_cluster("").await;
    run(&cluster, "proxy create default all").await;
    fill(&mut cluster).await;

    let explained = run(&cluster, "explain default 1500").await.remove(0);
    assert_eq!(explained["retained"], true, "{explained:#}");
    assert_eq!(explained["proxies"][0]["state"], "waiting", "{explained:#}");
    assert_events(&browse(&cluster, "").await, 1..=COUNT);

    // These events lie on both sides of the border between the pages.
    let filter = "--filter \"data.n > 1000 AND data.n <= 1100\"";
    assert_events(&browse(&cluster, filter).await, 1001..=1100);
    let flags = format!("--name some --from all {filter}");
    assert_events(&receive(&cluster, &flags, 100).await, 1001..=1100);
    let filtered = json!({"proxies": [{"state": "filtered"}]});
    until(&cluster, "explain default 5 --proxy some", filtered).await;

    run(&cluster, "proxy purge default all --filter \"data.n > 10\" --yes").await;
    assert_events(&browse(&cluster, "--proxy all").await, 1..=10);
    run(&cluster, "proxy seek default all --from 1501 --yes").await;
    assert_events(&receive(&cluster, "--name all", COUNT - 1500).await, 1501..=COUNT);
}

#[tokio::test]
async fn a_quota_counts_a_sealed_backlog_and_trims_a_sealed_history_to_its_limit() {
    let mut cluster = sealing_cluster("").await;
    // A quota trims only a default history.
    run(&cluster, "qos unset default retention").await;
    run(&cluster, "proxy create default away").await;
    fill(&mut cluster).await;
    let shown = run(&cluster, "channel show default").await.remove(0);
    let bytes = shown["retained_bytes"].as_u64().unwrap();

    // Half of the bytes end within the second page.
    let limit = bytes / 2;
    run(&cluster, &format!("quota set team --channels default --max-bytes {limit} --yes")).await;
    until(&cluster, "quota ls", json!({"quotas": [{"used": {"bytes": bytes}}]})).await;
    fails(&cluster, "pub default more --timeout 2", 3, "quota 'team'").await;

    run(&cluster, "proxy purge default away --yes").await;
    let retained = |status: &Value| status["channels"][0]["retained_bytes"].as_u64().unwrap();
    let status = cluster.until("the history is trimmed", |s| retained(s) <= limit).await;
    assert!(limit - retained(&status) < 2 * bytes / COUNT, "too much is gone: {status:#}");
    let shown = run(&cluster, "channel show default").await.remove(0);
    assert_events(&browse(&cluster, "").await, shown["first_retained"].as_u64().unwrap()..=COUNT);
    run(&cluster, "pub default more").await;
}

#[tokio::test]
async fn trimmed_events_leave_the_page_files_of_a_quiet_channel_and_a_dead_letter_stays() {
    let mut cluster = sealing_cluster("erase_within = \"10s\"\n").await;
    run(&cluster, "proxy create default jobs").await;
    fill(&mut cluster).await;
    cluster.until("both pages have files", |_| page_files(&cluster).len() == 2).await;
    // The first page goes as a whole, and the second in part.
    let (dir, trimmed) = (cluster.local.nodes[0].data_dir.clone(), [1, 1024, 1025, 1500].map(note));
    assert!(trimmed.iter().all(|note| page_files(&cluster).iter().any(|file| has(file, note))));

    run(&cluster, "jobs give-up default jobs 10").await;
    run(&cluster, "proxy purge default jobs --yes").await;
    run(&cluster, &format!("qos set default history_events={} --yes", COUNT - 1500)).await;
    cluster.until("the node has erased", |_| !trimmed.iter().any(|note| has(&dir, note))).await;

    cluster.local.nodes[0].kill().await.unwrap();
    cluster.restart(1).await;
    assert_events(&browse(&cluster, "").await, 1501..=COUNT);
    run(&cluster, "dead replay default --all").await;
    assert_events(&receive(&cluster, "--name jobs", 1).await, [10]);
}

#[tokio::test]
async fn a_backup_and_then_recover_keep_a_sealed_backlog() {
    let mut cluster = sealing_cluster("").await;
    run(&cluster, "proxy create default away").await;
    fill(&mut cluster).await;

    let backup = back_up(&cluster).await;
    restore_into(&mut cluster, &backup, &[]).await;
    assert_eq!(page_files(&cluster).len(), 2);
    assert_events(&receive(&cluster, "--name first --from all", COUNT).await, 1..=COUNT);

    cluster.local.nodes[0].terminate().await.unwrap();
    let report = recover(&mut cluster).await;
    assert!(report["lost"] == json!([]) && report["findings"] == json!([]), "{report:#}");
    assert_eq!(page_files(&cluster).len(), 2);
    assert_events(&receive(&cluster, "--name away", COUNT).await, 1..=COUNT);
    cluster.audit().await;
}

/// A stopped node with a proxy `away`, and the page file that has the only copy of event 1500.
async fn stopped_with_one_copy() -> (Cluster, PathBuf) {
    let mut cluster = sealing_cluster("erase_within = \"10s\"\n").await;
    run(&cluster, "proxy create default away").await;
    fill(&mut cluster).await;
    let dir = cluster.local.nodes[0].data_dir.clone();
    let copies = || files_with(&dir, &note(1500));
    let is_only_copy =
        |files: &[PathBuf]| files.len() == 1 && page_files(&cluster).contains(&files[0]);
    cluster.until("only a page file has it", |_| is_only_copy(&copies())).await;
    cluster.local.nodes[0].terminate().await.unwrap();
    (cluster, copies().remove(0))
}

fn damage(file: &Path, seq: u64) {
    let text = note(seq);
    let mut bytes = fs::read(file).unwrap();
    let at = bytes.windows(text.len()).position(|part| part == text.as_bytes()).unwrap();
    bytes[at] ^= 1;
    fs::write(file, bytes).unwrap();
}

/// Asserts that the proxy `away`, and then the history, have all events but the lost ones.
async fn assert_all_but(cluster: &Cluster, lost: RangeInclusive<u64>) {
    let intact = Vec::from_iter((1..=COUNT).filter(|seq| !lost.contains(seq)));
    for flags in ["--name away", "--name later --from all"] {
        assert_events(&receive(cluster, flags, intact.len() as u64).await, intact.clone());
    }
    cluster.audit().await;
}

#[tokio::test]
async fn recover_gives_up_only_the_damaged_event_of_a_page() {
    let (mut cluster, file) = stopped_with_one_copy().await;
    damage(&file, 1500);
    let report = recover(&mut cluster).await;
    assert_eq!(report["lost"][0]["sequences"], json!([[1500, 1500]]), "{report:#}");
    assert_all_but(&cluster, 1500..=1500).await;
}

#[tokio::test]
async fn a_subscriber_that_waits_for_a_member_with_a_damaged_event_says_so() {
    let mut cluster =
        secured_cluster(3, "event_records_max = 1000\nerase_within = \"10s\"\n").await;
    run(&cluster, "qos set default retention=7d").await;
    run(&cluster, "proxy create default away").await;
    publish_range(&cluster, 1..=COUNT).await;
    until_sealed(&cluster, SEALED).await;
    let dirs = Vec::from_iter(cluster.local.nodes.iter().map(|node| node.data_dir.clone()));
    let copies = || Vec::from_iter(dirs.iter().flat_map(|dir| files_with(dir, &note(1500))));
    let is_page = |file: &PathBuf| file.to_string_lossy().contains("/page-");
    let are_filed = |files: Vec<PathBuf>| files.len() == 3 && files.iter().all(is_page);
    cluster.until("only page files have it", |_| are_filed(copies())).await;
    for node in &mut cluster.local.nodes {
        node.kill().await.unwrap();
    }
    copies()[..2].iter().for_each(|file| damage(file, 1500));
    for node in &mut cluster.local.nodes[..2] {
        node.restart().await.unwrap();
    }
    cluster.leader().await;

    let cause = "event 1500 of channel 'default' cannot be read";
    fails(&cluster, "sub default --from 1490 --idle-exit 3", 3, cause).await;
    let waiting = "sub default --from 1490 --until now --idle-exit 5";
    fails(&cluster, waiting, 3, "waiting for a repair").await;
    fails(&cluster, "sub default --from 1500 --idle-exit 10", 3, "waiting for a repair").await;
    let token = cluster.add_user("worker", &["--consume", "default/away"]).await;
    let worker = ["sub", "default", "--name", "away", "--idle-exit", "5", "--raw"];
    let said = both(&cluster.run_as(&token, &worker).await);
    assert!(said.contains(cause), "{said}");
    fails(&cluster, "pull default --name away", 0, cause).await;
    for line in ["explain default 1500", "explain default"] {
        until(&cluster, line, json!({"proxies": [{"cause": "unreadable"}]})).await;
    }
    cluster.restart(3).await;
    assert_eq!(run(&cluster, "sub default --from 1490 --until 1510").await.len(), 21);
}

/// Starts the damaged node. Readers and backups must fail until the lost events are given up.
async fn give_up_and_restore(mut cluster: Cluster, lost: RangeInclusive<u64>) {
    cluster.local.nodes[0].restart().await.unwrap();
    let advice = "events give-up-lost default";
    fails(&cluster, "sub default --name report --from all --until now", 3, advice).await;
    fails(&cluster, "sub default --from all --until now", 1, "the output lacks events").await;
    fails(&cluster, "sub default --from all --idle-exit 3", 1, "the output lacks events").await;
    fails(&cluster, "sub default --name idle --from all --idle-exit 3", 3, advice).await;
    fails(&cluster, "events ls default --max 3000", 3, advice).await;
    fails(&cluster, "explain default --id absent", 3, advice).await;
    fails(
        &cluster,
        &format!("backup {}", cluster.path("failed").display()),
        3,
        "events give-up-lost",
    )
    .await;
    for flag in ["--dry-run", "--yes"] {
        let report = run(&cluster, &format!("{advice} {flag}")).await.remove(0);
        assert_eq!(
            report["sequences"],
            json!([{"first": lost.start(), "last": lost.end()}]),
            "{report:#}"
        );
    }
    let explained = run(&cluster, &format!("explain default {}", lost.start())).await.remove(0);
    assert!(explained["summary"].to_string().contains("given up as lost"), "{explained:#}");
    let gap = format!("the output lacks events {} to {}", lost.start(), lost.end());
    fails(&cluster, "events ls default --max 3000", 1, &gap).await;
    let first = lost.start();
    fails(&cluster, &format!("events ls default --from {first}"), 1, &gap).await;
    fails(&cluster, &format!("sub default --from {first} --max 3"), 1, &gap).await;
    let rest = run(&cluster, &format!("events ls default --from {}", lost.end() + 1)).await;
    assert_eq!(rest[0]["seq"], lost.end() + 1);
    assert_keys_name_the_gap(&cluster, &lost).await;
    let backup = back_up(&cluster).await;
    restore_into(&mut cluster, &backup, &[]).await;
    assert_all_but(&cluster, lost).await;
}

/// Nobody knows the keys of lost events, so each list that passes them must name them.
async fn assert_keys_name_the_gap(cluster: &Cluster, lost: &RangeInclusive<u64>) {
    let (first, last) = (*lost.start(), *lost.end());
    let gap = format!("is missing events {first} to {last}");
    run(cluster, "qos set default index_keys=true").await;
    fails(cluster, "keys get default ada", 1, &gap).await;
    fails(cluster, &format!("keys get default ada --from {first}"), 1, &gap).await;
    run(cluster, &format!("keys get default ada --from {}", last + 1)).await;
    let http = Http::new(cluster.local.nodes[0].ready.http_addr.clone()).token(CLIENT_TOKEN);
    let page = http.get("/v1/channels/default/keys/ada").await.json(200);
    assert_eq!(page["lost"], json!([{"first": first, "last": last}]), "{page}");
    assert!(page["warnings"].to_string().contains("may lack events"), "{page}");
    let options = Options::new(cluster.local.servers()).token(CLIENT_TOKEN);
    let client = Client::connect(options).await.unwrap();
    let refused = client.key_events(&"default".parse().unwrap(), "ada").await.unwrap_err();
    assert!(refused.to_string().contains(&gap), "{refused}");
}

#[tokio::test]
async fn a_damaged_event_fails_readers_and_backups_until_it_is_given_up() {
    let (cluster, file) = stopped_with_one_copy().await;
    damage(&file, 1500);
    give_up_and_restore(cluster, 1500..=1500).await;
}

#[tokio::test]
async fn a_missing_page_file_fails_readers_and_backups_until_it_is_given_up() {
    let (cluster, file) = stopped_with_one_copy().await;
    fs::remove_file(file).unwrap();
    give_up_and_restore(cluster, SEALED / 2 + 1..=SEALED).await;
}

#[tokio::test]
async fn a_backup_right_after_a_purge_lacks_the_sealed_bodies() {
    let mut cluster = secured_cluster(1, "event_records_max = 1000\n").await;
    run(&cluster, "qos set default history_events=0 --yes").await;
    run(&cluster, "proxy create default jobs").await;
    fill(&mut cluster).await;
    run(&cluster, "jobs cancel default jobs 500 1500").await;
    let backup = back_up(&cluster).await;
    assert_eq!([500, 501, 1500].map(|seq| has(backup.as_ref(), &note(seq))), [false, true, false]);
}

#[tokio::test]
async fn a_backup_says_if_a_short_disk_has_left_removed_bodies_in_it() {
    let mut cluster = secured_cluster(1, "event_records_max = 1000\n").await;
    run(&cluster, "qos set default history_events=0 --yes").await;
    run(&cluster, "proxy create default jobs").await;
    fill(&mut cluster).await;
    let backup = format!("backup {}", cluster.local.dir.display());
    assert_eq!(run(&cluster, &backup).await[0]["may_have_removed_events"], false);
    let settings = fs::read_to_string(cluster.path("node.toml")).unwrap();
    fs::write(cluster.path("node.toml"), settings + "free_space_floor = \"1000TiB\"\n").unwrap();
    cluster.local.nodes[0].kill().await.unwrap();
    cluster.local.nodes[0].restart().await.unwrap();
    fails(&cluster, "pub default more --timeout 5", 3, "storage_failed").await;
    run(&cluster, "jobs cancel default jobs 500").await;
    let report = run(&cluster, &backup).await.remove(0);
    assert!(has(report["file"].as_str().unwrap().as_ref(), &note(500)));
    assert_eq!(report["may_have_removed_events"], true);
}

#[tokio::test]
async fn the_first_page_of_sealed_waiting_jobs_is_not_empty() {
    let cluster = sealing_cluster("").await;
    run(&cluster, "proxy create default jobs").await;
    run(&cluster, "pub default --count 8000 --size 8 --quiet").await;
    until_sealed(&cluster, 7 * 1024).await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr).token(CLIENT_TOKEN);
    let page = http.get("/v1/channels/default/proxies/jobs/jobs?state=waiting&from=3000").await;
    assert_eq!(page.json(200)["jobs"][0]["seq"], 3000);
}

#[tokio::test]
async fn jobs_are_given_up_in_more_pages_than_stay_loaded() {
    let cluster = sealing_cluster("").await;
    run(&cluster, "proxy create default jobs").await;
    run(&cluster, "pub default --count 62000 --size 8 --quiet").await;
    until_sealed(&cluster, 60 * 1024).await;
    let jobs = Vec::from_iter((0..60).map(|page| (page * 1024 + 500).to_string())).join(" ");
    run(&cluster, &format!("jobs give-up default jobs {jobs} --timeout 60")).await;
    ledger(&cluster, "default", "jobs", json!({"dead_lettered": 60})).await;
}
