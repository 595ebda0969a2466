//! Wrong wall clocks: what the nodes say about them, and what becomes of the cluster's time.

#![cfg(target_os = "linux")]

use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use aqueduct::unstable::cli::local::LocalCluster;
use serde_json::Value;
use tokio::process::Command;

use crate::archive::steps::Archiver;
use crate::http::client::Http;
use crate::support::{SOON, Slot, binary, both, command, json_lines, slot};

const HOUR: i64 = 3600;
const YEAR: i64 = 365 * 24 * HOUR;
/// Where the shim's control file has `clock_offset_ns`.
const CLOCK_OFFSET_AT: u64 = 16;

/// Nodes with the shim of the chaos tests, which shifts their wall clocks.
struct Shifted {
    local: LocalCluster,
    _dir: tempfile::TempDir,
    _slot: Slot,
}

impl Shifted {
    /// Starts one node for each offset, in seconds.
    async fn start(offsets: &[i64]) -> Shifted {
        let (slot, dir) = (slot().await, tempfile::tempdir().unwrap());
        // A child writes the script: a file that this process has open could not be executed.
        let script = r#"cc -shared -fPIC -o shim.so "$1/chaos/shim/shim.c" -ldl &&
            printf '#!/bin/sh\nLD_PRELOAD="%s" AQUEDUCT_SHIM_CONTROL="$3.clock" exec "%s" "$@"\n' \
                "$PWD/shim.so" "$2" >node && chmod +x node"#;
        let mut build = Command::new("sh");
        build.args(["-c", script, "sh", env!("CARGO_MANIFEST_DIR")]).arg(binary());
        let built = build.current_dir(&dir).output().await.unwrap();
        assert!(built.status.success(), "{}", both(&built));
        let (node, data) = (dir.path().join("node"), dir.path().join("data"));
        std::fs::create_dir(&data).unwrap();
        let local = LocalCluster::start(&node, &data, 0, &[]).await.unwrap();
        let mut cluster = Shifted { local, _dir: dir, _slot: slot };
        for (id, offset) in (1..).zip(offsets) {
            cluster.set_clock(id, *offset);
            cluster.local.grow().await.unwrap();
        }
        cluster
    }

    fn set_clock(&self, node: usize, offset: i64) {
        let mut options = std::fs::File::options();
        let path = self.local.dir.join(format!("node{node}.clock"));
        let file = options.create(true).truncate(false).write(true).open(path).unwrap();
        file.set_len(4096).unwrap();
        file.write_all_at(&(offset * 1_000_000_000).to_ne_bytes(), CLOCK_OFFSET_AT).unwrap();
    }

    /// Kills all nodes, and starts them with these offsets.
    async fn restart(&mut self, offsets: &[i64]) {
        for (node, offset) in offsets.iter().enumerate() {
            self.local.nodes[node].kill().await.unwrap();
            self.set_clock(node + 1, *offset);
        }
        let starts = self.local.nodes.iter_mut().map(|node| node.restart());
        futures::future::try_join_all(starts).await.unwrap();
    }

    async fn run(&self, words: &[&str]) -> std::process::Output {
        let output = command(&self.local.servers().join(","), words).output().await.unwrap();
        assert!(output.status.success(), "{words:?}: {}", both(&output));
        output
    }

    /// Waits until `status` has these offsets, and returns its warnings.
    async fn offsets_are(&self, wanted: &[i64]) -> Vec<Value> {
        eventually(async || {
            let status = json_lines(&self.run(&["status", "--output", "jsonl"]).await).remove(0);
            let [offsets, warnings] =
                ["offsets", "warnings"].map(|key| status["clocks"][key].as_array().unwrap());
            let fits = |(found, wanted): (&Value, &i64)| {
                is_near(found["offset_ms"].as_f64().unwrap() / 1e3, *wanted)
            };
            let all_fit = offsets.len() == wanted.len() && offsets.iter().zip(wanted).all(fits);
            all_fit.then(|| warnings.clone()).ok_or(format!("{offsets:?} is not {wanted:?}"))
        })
        .await
    }

    fn http(&self, node: usize) -> Http {
        Http::new(&self.local.nodes[node - 1].ready.http_addr)
    }

    async fn metric_is(&self, node: usize, wanted: i64) {
        eventually(async || {
            let text = String::from_utf8(self.http(node).get("/metrics").await.body.to_vec());
            let text = text.unwrap();
            let value = text.lines().find_map(|l| l.strip_prefix("aqueduct_clock_offset_seconds "));
            let fits = value.is_some_and(|value| is_near(value.parse().unwrap(), wanted));
            fits.then_some(()).ok_or(format!("node {node} has {value:?}, not {wanted}"))
        })
        .await
    }

    /// The warnings about clocks in a node's log.
    fn warnings(&self, node: usize) -> Vec<String> {
        let log = std::fs::read_to_string(self.local.dir.join(format!("node{node}.log"))).unwrap();
        log.lines().filter(|l| l.contains("WARN") && l.contains("clock")).map(Into::into).collect()
    }

    async fn warns(&self, node: usize, words: &str) {
        eventually(async || {
            let warnings = self.warnings(node);
            let found = warnings.iter().any(|line| line.contains(words));
            found.then_some(()).ok_or(format!("node {node} lacks '{words}': {warnings:?}"))
        })
        .await
    }

    /// Publishes an event that starts in a moment and stops in an hour, and receives it with today's date.
    async fn takes_and_shows_true_dates(&self) {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
        let [start, stop] = [200, 3_600_000].map(|ms| (now_ms + ms).to_string());
        self.run(&["pub", "default", "x", "--start-time", &start, "--stop-time", &stop]).await;
        let words = ["sub", "default", "--name", "work", "--max", "1", "-o", "jsonl"];
        let received = tokio::time::timeout(SOON, self.run(&words)).await.unwrap();
        let event = json_lines(&received).remove(0);
        assert_eq!(event["start_ms"], now_ms + 200, "{event}");
        let accepted = event["accepted_us"].as_f64().unwrap() / 1e6;
        assert!(is_near(accepted, now_ms as i64 / 1000), "{event}");
    }

    /// Waits until the only schedule has fired once more.
    async fn schedule_fires(&self) {
        let fired = async || {
            let list = json_lines(&self.run(&["cron", "ls", "-o", "jsonl"]).await).remove(0);
            list["schedules"][0]["fired"].as_u64().unwrap()
        };
        let before = fired().await;
        eventually(async || {
            (fired().await > before)
                .then_some(())
                .ok_or(format!("it has fired only {before} times"))
        })
        .await
    }

    /// The cluster's time minus the true one, in seconds.
    async fn time_ahead(&self) -> f64 {
        let overview = self.http(1).get("/v1/overview").await.json(200);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        overview["cluster_time_ms"].as_f64().unwrap() / 1e3 - now.as_secs_f64()
    }
}

/// Allows for slewing and a restart during a test.
fn is_near(seconds: f64, wanted: i64) -> bool {
    (seconds - wanted as f64).abs() < 30.0
}

async fn eventually<T>(attempt: impl AsyncFn() -> Result<T, String>) -> T {
    let deadline = Instant::now() + SOON;
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(why) => assert!(Instant::now() < deadline, "{why}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn every_node_says_that_the_clusters_time_is_ahead() {
    let mut cluster = Shifted::start(&[2 * HOUR; 3]).await;
    assert!(cluster.offsets_are(&[0; 3]).await.is_empty());
    assert_eq!(cluster.warnings(1), [""; 0]);

    cluster.restart(&[0; 3]).await;
    let warnings = cluster.offsets_are(&[-2 * HOUR; 3]).await;
    assert!(warnings.len() == 1 && warnings[0]["node"].is_null(), "{warnings:?}");
    let text = both(&cluster.run(&["status"]).await);
    for words in ["2 hours ahead of the clocks of nodes 1, 2 and 3", "is right in 20 hours"] {
        assert!(text.contains(words), "{text}");
    }
    for node in 1..=3 {
        cluster.warns(node, "the cluster's time is 2 hours ahead").await;
        cluster.metric_is(node, -2 * HOUR).await;
        assert_eq!(cluster.warnings(node).len(), 1);
    }
}

#[tokio::test]
async fn one_wrong_clock_is_named_and_does_not_become_the_clusters_time() {
    let cluster = Shifted::start(&[0, 0, YEAR]).await;
    let warnings = cluster.offsets_are(&[0, 0, YEAR]).await;
    assert!(warnings.len() == 1 && warnings[0]["node"] == 3, "{warnings:?}");
    cluster.warns(3, "the clock of node 3 is 365 days ahead").await;
    cluster.metric_is(3, YEAR).await;
    cluster.metric_is(2, 0).await;
    assert_eq!(cluster.warnings(2), [""; 0]);

    cluster.run(&["cluster", "transfer", "3"]).await;
    let ahead = cluster.time_ahead().await;
    assert!(is_near(ahead, 0), "the cluster's time is {ahead} s ahead");
}

#[tokio::test]
async fn a_change_of_leader_sets_a_time_that_is_behind() {
    let cluster = Shifted::start(&[-HOUR; 3]).await;
    (1..=3).for_each(|node| cluster.set_clock(node, 0));
    let warnings = cluster.offsets_are(&[HOUR; 3]).await;
    assert!(warnings[0]["hint"].as_str().unwrap().contains("a change of leader"), "{warnings:?}");
    cluster.run(&["cluster", "transfer"]).await;
    assert!(cluster.offsets_are(&[0; 3]).await.is_empty());
}

#[tokio::test]
async fn a_time_that_is_set_holds_through_failover_and_restart() {
    let mut cluster = Shifted::start(&[YEAR; 3]).await;
    cluster.run(&["proxy", "create", "default", "work"]).await;
    cluster.run(&["channel", "create", "ticks"]).await;
    cluster.run(&["cron", "set", "ticks", "tick", "@every 1s", "tock"]).await;
    cluster.schedule_fires().await;

    (1..=3).for_each(|node| cluster.set_clock(node, 0));
    cluster.offsets_are(&[-YEAR; 3]).await;
    let said = both(&cluster.run(&["cluster", "set-time", "--yes"]).await);
    assert!(said.contains("fire again"), "{said}");
    cluster.run(&["cluster", "transfer"]).await;
    cluster.offsets_are(&[0; 3]).await;
    cluster.schedule_fires().await;
    cluster.takes_and_shows_true_dates().await;
    cluster.run(&["cron", "rm", "ticks", "tick"]).await;

    // The first leader must know the offset to make up for an hour of downtime, and for no more.
    (1..=3).for_each(|node| cluster.set_clock(node, 2 * YEAR));
    cluster.run(&["cluster", "set-time", "--yes"]).await;
    cluster.restart(&[2 * YEAR + HOUR; 3]).await;
    cluster.offsets_are(&[0; 3]).await;
    cluster.run(&["audit"]).await;
}

#[tokio::test]
async fn events_from_before_a_start_with_a_wrong_clock_keep_their_dates() {
    let mut cluster = Shifted::start(&[0]).await;
    cluster.run(&["proxy", "create", "default", "work"]).await;
    cluster.run(&["pub", "default", "before"]).await;
    cluster.restart(&[24 * HOUR]).await;
    cluster.run(&["pub", "default", "meanwhile"]).await;
    cluster.set_clock(1, 0);
    let said = both(&cluster.run(&["cluster", "set-time", "--yes"]).await);
    assert!(said.contains("will start or stop early"), "{said}");
    cluster.restart(&[0]).await;

    cluster.run(&["proxy", "seek", "default", "work", "--from", "-10m", "--yes"]).await;
    let pull = ["pull", "default", "--name", "work", "--batch", "9", "-o", "jsonl"];
    let events = json_lines(&cluster.run(&pull).await);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
    let is_recent = |event: &Value| is_near(event["accepted_us"].as_f64().unwrap() / 1e6, now);
    assert!(events.len() == 2 && events.iter().all(is_recent), "{events:?}");
}

#[tokio::test]
async fn a_wrong_clock_prunes_no_archive_and_its_moments_are_found_afterwards() {
    let mut cluster = Shifted::start(&[0]).await;
    let [url, dir] =
        ["archive", "restored"].map(|name| cluster.local.dir.join(name).display().to_string());
    cluster.run(&["archive", "run", &url, "--once"]).await;
    cluster.restart(&[YEAR]).await;
    cluster.run(&["channel", "create", "meanwhile"]).await;
    cluster.run(&["channel", "rm", "meanwhile", "--yes"]).await;
    let servers = cluster.local.servers().join(",");
    let mut archiver =
        Archiver::spawn(command(&servers, &["archive", "run", &url, "--keep", "7d"]));
    archiver.until_logged("pruning waits for the next base").await;
    archiver.stop().await;
    cluster.set_clock(1, 0);
    cluster.run(&["cluster", "set-time", "--yes"]).await;
    cluster.run(&["archive", "run", &url, "--once"]).await;

    let shown = cluster.run(&["archive", "show", &url, "--around", "now", "-o", "jsonl"]).await;
    let removal = json_lines(&shown).remove(0)["removals"][0].clone();
    assert_eq!(removal["channel"], "meanwhile");
    let until = format!("time:{}", removal["time_ms"]);
    let restored =
        cluster.run(&["restore", &url, "--data-dir", &dir, "--until", &until, "-o", "jsonl"]).await;
    assert!(json_lines(&restored)[0]["last_index"].as_u64() >= removal["index"].as_u64());
}
