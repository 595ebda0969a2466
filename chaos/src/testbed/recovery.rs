//! Disaster recovery as an operator performs it: backup, restore, and recovery from the permanent
//! loss of a majority.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::process::Command;

use super::testbed::Testbed;
use crate::history::{ChannelView, ClusterView, ProxyView};

/// The fields of the output of `aqueduct recover` that are used here.
#[derive(Deserialize)]
struct Recovery {
    known: Known,
}

#[derive(Deserialize)]
struct Known {
    last_term: u64,
    last_index: u64,
}

/// The output of `aqueduct snapshot dump`.
#[derive(Deserialize)]
struct Store {
    /// The newest first.
    snapshots: Vec<Snapshot>,
    findings: Vec<String>,
}

#[derive(Deserialize)]
struct Snapshot {
    state: Option<State>,
}

#[derive(Deserialize)]
struct State {
    channels: Vec<Channel>,
}

#[derive(Deserialize)]
struct Channel {
    name: String,
    accepted: u64,
    retained: u64,
    consumers: Vec<Consumer>,
}

#[derive(Deserialize)]
struct Consumer {
    name: String,
    pending: u64,
    outcomes: Vec<(String, u64)>,
}

impl Consumer {
    fn view(&self) -> ProxyView {
        let outcomes: BTreeMap<&str, u64> =
            self.outcomes.iter().map(|(outcome, count)| (outcome.as_str(), *count)).collect();
        let of = |outcome: &str| outcomes.get(outcome).copied().unwrap_or_default();
        ProxyView {
            name: self.name.clone(),
            offered: self.pending + outcomes.values().sum::<u64>(),
            acked: of("acked"),
            filtered: of("filtered"),
            expired: of("expired"),
            discarded: of("discarded"),
            dead_lettered: of("dead_lettered"),
            skipped: of("skipped"),
            pending: self.pending,
            in_flight: 0,
        }
    }
}

impl Testbed {
    /// Term and index with which the log of a stopped node ends, as `recover --dry-run` finds them.
    pub async fn log_end(&self, id: u64) -> Result<(u64, u64)> {
        let Known { last_term, last_index } = self.run_recover(id, "--dry-run").await?.known;
        Ok((last_term, last_index))
    }

    /// Makes the directory of a stopped node the first member of a new incarnation. The node has
    /// another id when it is started.
    pub async fn recover(&self, id: u64) -> Result<()> {
        self.run_recover(id, "--yes-data-may-be-lost").await.map(drop)
    }

    /// Removes all data of a stopped node for good.
    pub async fn wipe(&self, id: u64) -> Result<()> {
        let node = self.node(id)?;
        if node.state.is_running() {
            bail!("node {id} is still running");
        }
        let disk = self.disk(id)?.clone();
        tokio::task::spawn_blocking(move || disk.wipe()).await.context("wipe a disk")?
    }

    /// Writes a backup of the cluster, through one of its nodes.
    pub async fn back_up(&self, via: u64, file: &Path) -> Result<()> {
        let server = self.node(via)?.admin_addr;
        let words = ["backup".as_ref(), file.as_os_str(), "--servers".as_ref(), server.as_ref()];
        self.run::<serde_json::Value>(&words).await.map(drop)
    }

    /// Makes a data directory of a backup.
    pub async fn restore(&self, file: &Path, dir: &Path) -> Result<()> {
        let (file, dir) = (file.as_os_str(), dir.as_os_str());
        let words = ["restore".as_ref(), file, "--yes".as_ref(), "--data-dir".as_ref(), dir];
        self.run::<serde_json::Value>(&words).await.map(drop)
    }

    /// Releases a restored or recovered cluster, through one of its nodes.
    pub async fn release(&self, via: u64) -> Result<()> {
        let server = self.node(via)?.admin_addr;
        let words = ["cluster", "release", "--yes", "--servers", &server].map(OsStr::new);
        self.run::<serde_json::Value>(&words).await.map(drop)
    }

    /// The state that a node would load from this directory. Fails if anything in it is damaged.
    pub async fn state_in(&self, dir: &Path) -> Result<ClusterView> {
        let words = ["snapshot".as_ref(), "dump".as_ref(), dir.as_os_str()];
        let Store { snapshots, findings } = self.run(&words).await?;
        ensure!(findings.is_empty(), "{}: {}", dir.display(), findings.join("; "));
        let newest = snapshots.into_iter().next().and_then(|snapshot| snapshot.state);
        let State { channels } = newest.context("there is no snapshot in it")?;
        let channel = |channel: Channel| ChannelView {
            accepted: channel.accepted,
            last_seq: channel.accepted,
            retained: channel.retained,
            proxies: channel.consumers.iter().map(Consumer::view).collect(),
            name: channel.name,
        };
        let channels = channels.into_iter().map(channel).collect();
        Ok(ClusterView { linearizable: true, channels, ..ClusterView::default() })
    }

    async fn run_recover(&self, id: u64, how: &str) -> Result<Recovery> {
        let dir = self.node(id)?.data_dir;
        self.run(&["recover".as_ref(), dir.as_os_str(), how.as_ref()]).await
    }

    /// Runs the `aqueduct` binary and parses its JSON output.
    pub(super) async fn run<T: DeserializeOwned>(&self, words: &[&OsStr]) -> Result<T> {
        self.run_as(Command::new(&self.options().binary), words).await
    }

    /// Like [`Testbed::run`], with a command of that binary that has its environment already.
    pub(super) async fn run_as<T: DeserializeOwned>(
        &self,
        mut command: Command,
        words: &[&OsStr],
    ) -> Result<T> {
        command.args(["--output", "json"]).args(words).kill_on_drop(true);
        let output = command.output().await.context("run aqueduct")?;
        let what = || words.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr);
            let printed = String::from_utf8_lossy(&output.stdout);
            bail!("aqueduct {} failed: {}{}", what(), said.trim(), printed.trim());
        }
        serde_json::from_slice(&output.stdout)
            .with_context(|| format!("understand what aqueduct {} says", what()))
    }
}
