//! Steps that the tests of archives share.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::process::{Child, Command};

use crate::filters::steps::{publish, run, words};
use crate::support::{Cluster, SOON, json_lines};

/// Waits until a condition holds. Most checks start a program, so they are not frequent.
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + SOON;
    while !holds().await {
        assert!(Instant::now() < deadline, "not within {SOON:?}: {what}");
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

/// The URL of the directory `archive` under [`Cluster::path`].
pub fn url(cluster: &Cluster) -> String {
    format!("file://{}", cluster.path("archive").display())
}

/// The path of a key file beside the directory of this URL.
pub fn key_file(url: &str) -> String {
    format!("{}.key", url.trim_start_matches("file://"))
}

/// The URL and its key file, as arguments. The steps below take them in place of a URL.
pub fn keyed(url: &str) -> String {
    format!("{url} --key-file {}", key_file(url))
}

/// A running `archive run`; killed when dropped.
pub struct Archiver {
    process: Child,
    log: NamedTempFile,
}

impl Archiver {
    pub fn start(cluster: &Cluster, url: &str) -> Archiver {
        Archiver::spawn(cluster.command(&words(&format!("archive run {url}"))))
    }

    pub fn spawn(mut command: Command) -> Archiver {
        let log = NamedTempFile::new().unwrap();
        let file = File::options().append(true).open(&log).unwrap();
        command.stdout(file.try_clone().unwrap()).stderr(file);
        Archiver { process: command.kill_on_drop(true).spawn().unwrap(), log }
    }

    /// All that it has printed.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap()).into_owned()
    }

    pub async fn until_logged(&self, text: &str) {
        eventually(&format!("the archiver logs '{text}'"), async || self.log().contains(text))
            .await;
    }

    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.process.id().expect("it runs") as i32).unwrap();
        kill_process(pid, signal).unwrap();
    }

    pub async fn kill(&mut self) {
        self.process.kill().await.unwrap();
    }

    /// Sends SIGTERM, after which it must exit with 0.
    pub async fn stop(&mut self) {
        self.signal(Signal::TERM);
        assert_eq!(self.exit_code().await, Some(0), "{}", self.log());
    }

    /// Waits until it has ended.
    pub async fn exit_code(&mut self) -> Option<i32> {
        let ended = tokio::time::timeout(SOON, self.process.wait()).await;
        ended.unwrap_or_else(|_| panic!("it goes on: {}", self.log())).unwrap().code()
    }
}

pub async fn log_index(cluster: &Cluster) -> u64 {
    run(cluster, "channel show default").await[0]["applied"].as_u64().unwrap()
}

pub async fn show(cluster: &Cluster, url: &str) -> Value {
    run(cluster, &format!("archive show {url}")).await.remove(0)
}

/// Waits until the cluster's present state can be restored, and returns the archive's newest date.
pub async fn until_archived(cluster: &Cluster, url: &str) -> u64 {
    let (index, mut until_ms) = (log_index(cluster).await, 0);
    eventually(&format!("{url} reaches index {index}"), async || {
        // It fails until the archiver has written something.
        let output = cluster.run(&words(&format!("archive show {url} --output jsonl"))).await;
        let shown = json_lines(&output).pop().unwrap_or_default();
        let period = shown["periods"].as_array().and_then(|periods| periods.last());
        until_ms = period.and_then(|period| period["until_ms"].as_u64()).unwrap_or_default();
        period.is_some_and(|period| period["last_index"].as_u64() >= Some(index))
    })
    .await;
    until_ms
}

/// A path for a data directory that does not exist yet.
pub fn new_dir(cluster: &Cluster) -> PathBuf {
    cluster.path(&format!("restored-{:x}", fastrand::u64(..)))
}

/// Runs `restore` with these arguments and a new directory, and returns the report.
pub async fn restore(cluster: &Cluster, arguments: &str) -> Value {
    let line = format!("restore {arguments} --data-dir {}", new_dir(cluster).display());
    run(cluster, &line).await.remove(0)
}

/// The number of orders that a restore has reported.
pub fn restored_orders(report: &Value) -> usize {
    report["next_sequences"]["orders"].as_u64().unwrap() as usize - 1
}

/// Starts the only node of a cluster on the directory of a restore's report.
pub async fn start_on(cluster: &mut Cluster, report: &Value) {
    let node = &mut cluster.local.nodes[0];
    if node.running() {
        node.kill().await.unwrap();
    }
    node.data_dir = report["data_dir"].as_str().unwrap().into();
    node.restart().await.unwrap();
    cluster.leader().await;
}

/// All files below a directory.
pub fn files(path: &Path) -> BTreeSet<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files(&entry.unwrap().path())).collect(),
        Err(_) => BTreeSet::from([path.to_path_buf()]),
    }
}

/// A log index, and the number of orders up to it.
#[derive(Debug, Clone, Copy)]
pub struct Moment {
    pub index: u64,
    pub events: usize,
}

/// The channel `orders`, and the data of all events that were published in it.
pub struct Orders(Vec<Value>);

impl Orders {
    pub async fn create(cluster: &Cluster) -> Orders {
        run(cluster, "channel create orders --retention 7d").await;
        Orders(Vec::new())
    }

    pub async fn moment(&self, cluster: &Cluster) -> Moment {
        Moment { index: log_index(cluster).await, events: self.0.len() }
    }

    pub async fn publish(&mut self, cluster: &Cluster, count: usize) -> Moment {
        let known = self.0.len();
        self.0.extend((known..known + count).map(|n| json!({"n": n, "note": "x".repeat(n % 97)})));
        publish(cluster, "orders", self.0[known..].iter().map(|data| json!({"data": data}))).await;
        self.moment(cluster).await
    }

    /// Asserts that a cluster's events are the first of those that were published, and returns their number.
    pub async fn assert_first_in(&self, cluster: &Cluster) -> usize {
        let events = run(cluster, "events ls orders --max 9999 --cloud-events").await;
        for (at, event) in events.iter().enumerate() {
            assert_eq!(Some(&event["data"]), self.0.get(at), "event {}", at + 1);
        }
        events.len()
    }
}

/// An archive that is no longer written. Each of its four bases is followed by a batch of ten orders, and the
/// last base by two more batches.
pub struct History {
    pub orders: Orders,
    /// The end of each batch, and a date at which it was the last one.
    pub batches: Vec<(Moment, u64)>,
    /// The objects in `files` that only the last base has.
    pub newest_files: Vec<PathBuf>,
}

impl History {
    pub async fn write(cluster: &Cluster) -> History {
        let (url, dir) = (url(cluster), cluster.path("archive"));
        let mut orders = Orders::create(cluster).await;
        let mut archiver = Archiver::start(cluster, &url);
        until_archived(cluster, &url).await;
        let (mut batches, mut newest_files) = (Vec::new(), Vec::new());
        for batch in 0..6 {
            let moment = orders.publish(cluster, 10).await;
            batches.push((moment, until_archived(cluster, &url).await));
            if batch < 3 {
                let before = files(&dir);
                run(cluster, &format!("archive run {url} --once")).await;
                newest_files = Vec::from_iter(files(&dir).difference(&before).cloned());
            }
        }
        archiver.stop().await;
        newest_files.retain(|file| file.parent().unwrap().ends_with("files"));
        History { orders, batches, newest_files }
    }
}
