//! Keeps a follower down until the log entries that it needs are purged. During its snapshot
//! transfer the sender is killed, and the next leader must continue.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use aqueduct::wire::admin::SnapshotReport;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::Admin;

/// Timeout for the snapshot transfer to start, and for it to finish.
const WITHIN: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// Note key: a sender was killed during a transfer.
const SENDERS_DIED: &str = "senders_died";
/// Note key for a sender killed late, and the percentage that counts as late.
const SENDERS_DIED_LATE: (&str, u8) = ("senders_died_late", 90);

/// Kills a follower. After it restarts, kills the leader that is sending it a snapshot, once a
/// given share has arrived.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Absence {
    /// In percent.
    pub sender_dies_at: u8,
}

impl Inject for Absence {
    fn name(&self) -> String {
        "absence".into()
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = Target::Follower.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        scene.testbed.kill(&targets).await?;
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let [away] = begun.targets[..] else { bail!("one node was to be away") };
        let leader = scene.testbed.leader().await?;
        let data_dir = scene.testbed.node(away)?.data_dir;
        let had = event_files(&data_dir)?;
        if !scene.testbed.node(away)?.state.is_running() {
            // Do not wait for the node: the transfer may be over by the time it is ready.
            scene.testbed.launch(away)?;
        }
        let admin = scene.testbed.admin_at(away)?;
        let under_way = |seen: &SnapshotReport| {
            seen.received > 0 || seen.receiving.is_some_and(|here| here >= self.sender_dies_at)
        };
        let before = until(&admin, under_way).await.context("wait for a snapshot")?;
        scene.testbed.kill(&[leader]).await?;
        let seen = admin.node_status().await?.snapshots;
        if let (Some(here), 0) = (before.receiving, seen.received) {
            let bytes = seen.received_bytes;
            let text = format!("node {leader} died with {here} % there, {bytes} bytes");
            let late = (here >= SENDERS_DIED_LATE.1).then_some(SENDERS_DIED_LATE.0);
            for key in [SENDERS_DIED].into_iter().chain(late) {
                scene.record(What::Note { key: key.into(), count: 1, text: text.clone() });
            }
        }
        // The others are a majority: they go on without it.
        let arrived = until(&admin, |seen| seen.received > 0).await;
        let received = arrived.context("receive a snapshot")?;
        let new = event_files(&data_dir)?.into_iter().filter(|(name, _)| !had.contains_key(name));
        scene.record(What::SnapshotReceived {
            node: away,
            arrived_bytes: received.received_bytes,
            stored_bytes: new.map(|(_, bytes)| bytes).sum(),
        });
        let note = What::Note {
            key: "snapshots_received".into(),
            count: received.received,
            text: format!("by node {away}, {} bytes", received.received_bytes),
        };
        scene.recorder.record(super::NEMESIS, note);
        scene.restart_ended(&[leader]).await?;
        Ok(format!("{} bytes arrived", received.received_bytes))
    }
}

/// A node's snapshots and segments with their sizes. Files deleted meanwhile are omitted.
fn event_files(data_dir: &Path) -> Result<BTreeMap<OsString, u64>> {
    let files = data_dir.join("events").read_dir().context("list the event store")?.flatten();
    Ok(files.filter_map(|file| Some((file.file_name(), file.metadata().ok()?.len()))).collect())
}

/// Polls until the observed value satisfies `wanted`.
async fn until(admin: &Admin, wanted: impl Fn(&SnapshotReport) -> bool) -> Result<SnapshotReport> {
    let deadline = Instant::now() + WITHIN;
    loop {
        if let Ok(report) = admin.node_status().await
            && wanted(&report.snapshots)
        {
            return Ok(report.snapshots);
        }
        if Instant::now() > deadline {
            bail!("nothing came within {WITHIN:?}");
        }
        sleep(LOOK_EVERY).await;
    }
}
