//! Reverts one of three disks so that the cluster loses committed entries, and one node keeps them.
//!
//! ```text
//! reverted   image ── commits ── back to the image ── commits others ──
//! absent     killed ───────────── started ─────────── commits others ──
//! witness    ──────── commits ── paused or killed ───────────────────── returns
//! ```

use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::rollback::image;
use super::target::Target;
use super::{FaultContext, FaultState, Inject, damage};
use crate::history::What;
use crate::testbed::{NodeInfo, State, Testbed};
use aqueduct::unstable::types::unstable::NodeTrouble;

/// Invariant: the witness is quarantined as diverged, also after a restart, and keeps its log.
const STAYS_OUT: &str = "diverged-stays-out";
/// Note key: a witness did so.
pub const DIVERGED: &str = "diverged";
const STOPS_WITHIN: Duration = Duration::from_secs(20);
/// Longer than a damaged node takes to have itself removed.
const WATCHED_FOR: Duration = Duration::from_secs(3);

/// Reverts a disk while one other node lacks the entries since its image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Revert {
    /// Whether the witness is killed instead of paused.
    pub restarts: bool,
    /// Milliseconds of commits that the cluster loses.
    pub lost_ms: u64,
    /// Milliseconds of other commits before the witness returns.
    pub apart_ms: u64,
}

impl Inject for Revert {
    fn name(&self) -> String {
        format!("revert(witness {})", if self.restarts { "killed" } else { "paused" })
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        (testbed.options().nodes != 3).then(|| "exactly three nodes".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        scene.testbed.voters(3).await?;
        let mut nodes = Target::All.choose(scene).await?;
        scene.rng.shuffle(&mut nodes);
        let [witness, reverted, absent] = nodes[..] else { bail!("only nodes {nodes:?} run") };
        let detail = format!("node {reverted} is reverted, and node {witness} is the witness");
        let begun = scene.announce(self.name(), &nodes, detail);
        let testbed = &mut *scene.testbed;
        let old = image(testbed, reverted, "image")?;
        testbed.kill(&[absent]).await?;
        testbed.leader().await?;
        testbed.admin().checkpoint().await?;
        sleep(Duration::from_millis(self.lost_ms)).await;
        let committed = testbed.admin_at(witness)?.node_status().await?;
        if self.restarts {
            testbed.kill(&[witness]).await?;
        } else {
            testbed.pause(&[witness])?;
        }
        testbed.kill(&[reverted]).await?;
        let dir = testbed.node(reverted)?.data_dir;
        std::fs::remove_dir_all(&dir).context("remove a data directory")?;
        std::fs::rename(old, dir).context("restore an image")?;
        testbed.restart_all(&[reverted, absent]).await?;
        testbed.leader().await?;
        sleep(Duration::from_millis(self.apart_ms)).await;
        if self.restarts {
            testbed.launch(witness)?;
        } else {
            testbed.resume(&[witness])?;
        }
        let what = match check_witness(scene, witness, committed.committed).await? {
            None => What::Note { key: DIVERGED.into(), count: 1, text: format!("node {witness}") },
            Some(detail) => What::Violated { invariant: STAYS_OUT.into(), detail },
        };
        scene.record(what);
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let done = damage::replace(begun.targets[0], scene).await?;
        scene.testbed.voters(3).await?;
        Ok(done)
    }
}

/// Records the state hashes of all nodes that serve, and says what the witness does wrong.
async fn check_witness(
    scene: &mut FaultContext<'_>,
    witness: u64,
    committed: u64,
) -> Result<Option<String>> {
    let is_out = |nodes: &[NodeInfo]| {
        let state = nodes.iter().find(|node| node.id == witness).map(|node| &node.state);
        matches!(state, Some(State::Quarantined(why)) if NodeTrouble::of(why) == Some(NodeTrouble::Diverged))
    };
    let registry = scene.testbed.registry();
    let stopped = registry.until(&format!("node {witness} stops"), STOPS_WITHIN, is_out).await;
    let hashes = scene.testbed.state_hashes().await;
    hashes.iter().flatten().for_each(|hash| scene.record(hash.clone()));
    if let Err(error) = stopped {
        return Ok(Some(error.to_string()));
    }
    hashes?;
    scene.testbed.start_over(witness).await?;
    sleep(WATCHED_FOR).await;
    let what = format!("node {witness} is quarantined with its data after a restart");
    if let Err(error) = registry.until(&what, STOPS_WITHIN, is_out).await {
        return Ok(Some(error.to_string()));
    }
    scene.testbed.kill(&[witness]).await?;
    let (_, end) = scene.testbed.log_end(witness).await?;
    Ok((end < committed).then(|| format!("node {witness} had {committed} entries, and has {end}")))
}
