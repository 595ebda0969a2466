//! A data directory and a backup that each release wrote; `scripts/release-samples` made them.
//!
//! Each archive also holds a transcript: commands, each followed by what the release answered for this
//! state. Every build must give the same answers, to which it may add fields.

use std::path::Path;

use aqueduct::client::{Client, Options, SubscribeOptions};
use aqueduct::types::Name;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::node::{Node, SOON, aqueduct, json_lines};

const RELEASES: [&str; 7] =
    ["11c9717", "92f3b9c7", "37c257e8", "99b86551", "a67930a8", "f96c17d2", "d06186ae"];

/// Fields that describe the running node or the moment of asking, and not what was stored.
const NOT_STORED: &[&str] = &[
    "answered_by",
    "applied",
    "tenure",
    "token",
    "ReceiptHandle",
    "age_ms",
    "idle_ms",
    "lag_s",
    "oldest_due_ms",
    "running_ms",
    "longest_running_ms",
    "leader_node",
    // How often the running leader has scheduled a proxy: a filter's result may take a turn of its own.
    "turns",
    "waiting_ms",
    "longest_wait_ms",
    "last_active_us",
    "maybe_redelivered",
    // Follows the tenure on a best-effort channel.
    "first_retained",
    // The running leader chooses which pages are in memory.
    "records",
    // Every start publishes in `@system`.
    "system",
    // The catalog of all properties, which may grow. What was set is in `qos`.
    "properties",
];

fn unpack(release: &str) -> TempDir {
    let dir = TempDir::with_prefix(release).unwrap();
    let archive = format!("{}/tests/release/{release}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let mut tar = std::process::Command::new("tar");
    assert!(tar.args(["-xzf", &archive, "-C"]).arg(dir.path()).status().unwrap().success());
    dir
}

/// Fails unless `got` has every field of `released` with the same value, except those of [`NOT_STORED`].
pub fn assert_contains(got: &Value, released: &Value, place: &str) {
    match (got, released) {
        (Value::Object(got), Value::Object(released)) => {
            for (key, value) in released.iter().filter(|(key, _)| !NOT_STORED.contains(&&key[..])) {
                let found = got.get(key).unwrap_or_else(|| panic!("{place}.{key} is missing"));
                assert_contains(found, value, &format!("{place}.{key}"));
            }
        }
        (Value::Array(got), Value::Array(released)) if got.len() == released.len() => {
            for (index, (got, released)) in got.iter().zip(released).enumerate() {
                assert_contains(got, released, &format!("{place}[{index}]"));
            }
        }
        _ => assert_eq!(got, released, "{place}"),
    }
}

/// Whether the proxies have the ids that were stored. A restore or recovery gives them new ones, so that
/// an old delivery token settles nothing.
#[derive(PartialEq)]
enum ProxyIds {
    Kept,
    New,
}

/// Changes a released answer as level 19 does, which a restore or recovery begins.
fn expect_level_19(words: &str, answer: &mut Value) {
    let take_new_default = |proxy: &mut Value| {
        if proxy["on_filter_error"] == "skip" {
            proxy["on_filter_error"] = "dead_letter".into();
        }
    };
    match words.split(' ').collect::<Vec<_>>()[..] {
        ["proxy", "show", ..] => take_new_default(answer),
        ["filter", "ls", ..] => {
            for proxy in answer["proxies"].as_array_mut().unwrap() {
                take_new_default(proxy);
                // After that change, the pending events are evaluated again.
                proxy.as_object_mut().unwrap().remove("watermark");
            }
        }
        // One limit lifts the default of the other, which limited nothing here.
        ["channel", "show", ..] if answer["history_events"] == 0 => {
            answer.as_object_mut().unwrap().remove("history_bytes");
        }
        // The proxy has its old order as its own value, which the older file lacks.
        ["apply", ..] => {
            let field = json!({"key": "qos.order_policy", "old": "\"fifo\"", "new": null});
            answer["changes"] = json!([{"kind": "proxy", "name": "reader", "fields": [field]}]);
        }
        _ => {}
    }
}

/// Fails unless the node gives the answers of the sample's transcript, and every ledger adds up. Returns the
/// number of commands.
async fn assert_transcript(sample: &Path, node: &Node, ids: ProxyIds) -> usize {
    let ask = async |words: &str| {
        if let ["sqs", action, json] = words.split(' ').collect::<Vec<_>>()[..] {
            return vec![node.sqs(action, json).await];
        }
        if let Some(json) = words.strip_prefix("transact ") {
            return vec![node.transact(json).await];
        }
        let mut command = aqueduct();
        command.args(words.split(' ')).args(["--servers", &node.addr]).current_dir(sample);
        json_lines(&mut command).await
    };

    // A sample with leases has a second transcript, because they end with the proxies' ids.
    let restored = sample.join("transcript-restored");
    let is_restored = ids == ProxyIds::New && restored.exists();
    let transcript = if is_restored { restored } else { sample.join("transcript") };
    let transcript = std::fs::read_to_string(transcript).unwrap();
    let exchanges: Vec<&str> = transcript.split("$ ").skip(1).collect();
    for exchange in &exchanges {
        let (words, answers) = exchange.split_once('\n').unwrap();
        let released = answers.lines().map(|line| {
            let mut answer: Value = serde_json::from_str(line).unwrap();
            if ids == ProxyIds::New && words.starts_with("proxy show") {
                answer.as_object_mut().unwrap().remove("id");
            }
            if ids == ProxyIds::New && words.starts_with("apply") {
                answer.as_object_mut().unwrap().remove("cluster_id");
            }
            // The next event of a schedule names the new cluster as its source.
            if ids == ProxyIds::New && words.starts_with("cron show") {
                answer["event"].as_object_mut().unwrap().remove("source");
            }
            if ids == ProxyIds::New {
                expect_level_19(words, &mut answer);
            }
            let proxies = answer.get_mut("proxies").and_then(Value::as_array_mut);
            for proxy in proxies.into_iter().flatten().filter(|_| ids == ProxyIds::New) {
                proxy.as_object_mut().unwrap().remove("id");
            }
            answer
        });
        let place = format!("{}: {words}", sample.display());
        // `apply --check` fails at any change.
        let words =
            if ids == ProxyIds::New { &words.replace("--check", "--dry-run") } else { words };
        assert_contains(&ask(words).await.into(), &released.collect(), &place);
    }
    ask("audit").await;
    exchanges.len()
}

async fn assert_whole(sample: &Path, data_dir: &Path, ids: ProxyIds) {
    let node = Node::start(data_dir, &[]).await;
    if ids == ProxyIds::New {
        let release = ["cluster", "release", "--yes", "--servers", &node.addr];
        assert_eq!(json_lines(aqueduct().args(release)).await[0]["released"], true);
    }
    let commands = assert_transcript(sample, &node, ids).await;
    assert!(commands >= 20, "the transcript has only {commands} commands");

    // Every byte value: one event from a segment of the snapshot, one from the log's tail.
    let client = Client::connect(Options::new([&node.addr])).await.unwrap();
    let durable = SubscribeOptions::durable(Name::new("reader").unwrap());
    let mut reader = client.subscribe(Name::new("binary").unwrap(), durable).await.unwrap();
    for body in [(0..=255).collect::<Vec<u8>>(), (0..=255).rev().collect()] {
        let delivery = tokio::time::timeout(SOON, reader.next()).await.unwrap().unwrap();
        assert_eq!(delivery.event.body(), body);
    }
}

#[tokio::test]
async fn a_released_data_directory_opens_whole() {
    for sample in RELEASES.map(unpack) {
        assert_whole(sample.path(), &sample.path().join("data"), ProxyIds::Kept).await;
    }
}

/// The hash covers what no command shows, such as the secrets of access keys. Nodes of two releases
/// compare it in an audit.
#[tokio::test]
async fn a_released_snapshot_has_the_state_hash_that_the_release_computed() {
    // The samples of the first two releases have no hashes.
    for sample in RELEASES[2..].iter().copied().map(unpack) {
        let released = std::fs::read_to_string(sample.path().join("snapshots")).unwrap();
        let released: Value = serde_json::from_str(&released).unwrap();
        assert!(released["snapshots"][0]["state"]["hash"].is_string(), "{released}");
        let mut dump = aqueduct();
        dump.args(["snapshot", "dump", "data"]).current_dir(sample.path());
        assert_contains(&json_lines(&mut dump).await[0], &released, "snapshot dump");
    }
}

#[tokio::test]
async fn a_released_backup_restores_whole() {
    for sample in RELEASES.map(unpack) {
        let mut restore = aqueduct();
        restore
            .args(["restore", "backup", "--yes", "--data-dir", "restored"])
            .current_dir(sample.path());
        json_lines(&mut restore).await;
        assert_whole(sample.path(), &sample.path().join("restored"), ProxyIds::New).await;
    }
}

#[tokio::test]
async fn a_released_data_directory_recovers_whole() {
    for sample in RELEASES.map(unpack) {
        let mut recover = aqueduct();
        recover.args(["recover", "data", "--yes-data-may-be-lost"]).current_dir(sample.path());
        json_lines(&mut recover).await;
        assert_whole(sample.path(), &sample.path().join("data"), ProxyIds::New).await;
    }
}

/// `scripts/level-samples` made these with 0.6.0. The machine's own tests compare the state hashes of their logs.
#[tokio::test]
async fn a_data_directory_of_each_old_level_opens_whole() {
    for level in 12..=18 {
        let sample = unpack(&format!("level-{level}"));
        let node = Node::start(&sample.path().join("data"), &[]).await;
        let commands = assert_transcript(sample.path(), &node, ProxyIds::Kept).await;
        assert!(commands >= 8, "the transcript of level {level} has only {commands} commands");
    }
}

#[tokio::test]
async fn a_replay_that_an_old_release_stored_is_no_history() {
    let sample = unpack("level-18");
    let node = Node::start(&sample.path().join("data"), &[]).await;
    let ask = async |words: &str| {
        json_lines(aqueduct().args(words.split(' ')).args(["--servers", &node.addr])).await
    };
    assert_eq!(ask("events ls copies").await[1]["replay_of"], 1);
    assert_eq!(ask("keys get copies ada").await.len(), 1);
    assert_eq!(ask("sub copies --from all --until now").await.len(), 1);
    ask("cluster finish-upgrade --yes").await;
    ask("proxy create copies model --from all").await;
    assert_eq!(ask("proxy show copies model").await[0]["pending"], 1);
}

/// `scripts/level-samples` made this cluster of level 17. The first node replays the log from its start, the second
/// from a snapshot of level 13, and the third from one of level 16.
#[tokio::test]
async fn nodes_whose_snapshots_differ_in_age_reach_the_same_state() {
    let sample = unpack("three-nodes");
    // All nodes move at once, so each must be told the new addresses.
    let free = [(); 3].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let peers = free.map(|listener| listener.local_addr().unwrap().to_string());
    let start = async |index: usize| {
        let flags = ["--peer", &peers[index], "--join", &peers.join(",")];
        Node::start(&sample.path().join(format!("node-{}", index + 1)), &flags).await
    };
    let nodes = futures::future::join_all([0, 1, 2].map(start)).await;
    let ask = async |line: &str| {
        json_lines(aqueduct().args(line.split(' ')).args(["--servers", &nodes[0].addr])).await
    };

    assert_eq!(ask("pull forwarded --name reader").await[0]["body_base64"], "am9i");
    let audit = ask("audit").await.remove(0);
    let hashes =
        Vec::from_iter(audit["nodes"].as_array().unwrap().iter().map(|node| &node["hash"]));
    assert!(hashes[0].is_string() && hashes == [hashes[0]; 3], "{audit}");
}

#[tokio::test]
async fn a_stored_archive_verifies_and_restores_whole() {
    restore_archive("archive-1", "archive").await;
}

#[tokio::test]
async fn a_stored_encrypted_archive_verifies_and_restores_whole() {
    restore_archive("archive-encrypted-1", "archive --key-file key").await;
}

/// `scripts/archive-sample` made these archives. The base of each has one sealed page, and its log seals
/// another, acknowledges ten events for `billing`, and then purges that proxy.
async fn restore_archive(sample: &str, place: &str) {
    let sample = unpack(sample);
    let offline = async |line: &str| {
        json_lines(aqueduct().args(line.split(' ')).current_dir(sample.path())).await.remove(0)
    };
    let verified = offline(&format!("archive verify {place} --full")).await;
    assert!(verified["hashes_compared"].as_u64() > Some(0), "{verified}");

    let before_purge = std::fs::read_to_string(sample.path().join("before-purge")).unwrap();
    for (dir, until, pending) in [("before", before_purge.trim(), 2590), ("after", "now", 0)] {
        offline(&format!("restore {place} --yes --data-dir {dir} --until {until}")).await;
        let node = Node::start(&sample.path().join(dir), &[]).await;
        let ask = async |line: &str| {
            json_lines(aqueduct().args(line.split(' ')).args(["--servers", &node.addr])).await
        };
        let events = ask("events ls orders --max 9999 --cloud-events").await;
        let numbers = events.iter().map(|event| event["data"]["n"].as_u64());
        assert!(numbers.eq((1..=2600).map(Some)), "{dir}");
        let proxy = ask("proxy show orders billing").await.remove(0);
        assert_eq!([&proxy["acked"], &proxy["pending"]], [10, pending], "{dir}");
        ask("audit").await;
    }
}
