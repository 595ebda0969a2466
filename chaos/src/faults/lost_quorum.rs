//! Destroys a majority of the members. The fault ends with a new incarnation: the best surviving
//! node is recovered as an operator would do it, and the others join it with empty disks.
//!
//! All nodes are killed at once under load, and the one with the most advanced log keeps its data.
//! Every acknowledged entry is on a majority, and the most advanced log of a majority contains all
//! of them. So nothing acknowledged or confirmed is lost, and the usual invariants apply. `recover`
//! promises less if that log is lost too. That case is not tested here, because sequences are then
//! reassigned and become ambiguous in the history.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::damage;
use super::target::{Target, members};
use super::vanish::vanish;
use super::{FaultContext, FaultState, Inject};
use crate::history::What;

/// Note key. The count is the milliseconds from the start of recovery until all nodes vote.
const RECOVERED: &str = "recovered_after_ms";
/// Note key: a majority was damaged beyond repair, and its nodes kept their data.
const KEPT: &str = "majority_kept_its_data";

/// Destroys a majority of the members.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LostQuorum {
    /// Damage the majority first and keep it running until the fault ends. No node may clear its
    /// data meanwhile.
    #[serde(default)]
    pub damaged_first: bool,
}

impl Inject for LostQuorum {
    fn name(&self) -> String {
        match self.damaged_first {
            true => "lost_quorum(damaged first)".into(),
            false => "lost_quorum".into(),
        }
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let all = Target::All.choose(scene).await?;
        let mut begun = scene.announce(self.name(), &all, "");
        scene.testbed.kill(&all).await?;
        let spared = farthest(scene, &all).await?;
        begun.targets = all.iter().copied().filter(|id| *id != spared).collect();
        for lost in begun.targets.clone() {
            if self.damaged_first {
                let done = vanish(&scene.testbed.node(lost)?.data_dir)?;
                damage::note(scene, &mut begun, lost, done);
            } else {
                scene.testbed.wipe(lost).await?;
            }
        }
        if self.damaged_first {
            damage::observe(scene, &mut begun).await?;
            scene.testbed.launch(spared)?;
        }
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let lost = begun.targets.clone();
        if self.damaged_first {
            let left = members(scene);
            anyhow::ensure!(
                lost.iter().all(|id| left.contains(id)),
                "of nodes {lost:?}, a damaged majority, only {left:?} are what they were"
            );
            let (key, text) = (KEPT.into(), format!("nodes {lost:?}"));
            scene.record(What::Note { key, count: 1, text });
        }
        let started = std::time::Instant::now();
        scene.testbed.kill(&members(scene)).await?;
        let spared = members(scene).into_iter().find(|id| !lost.contains(id));
        let spared = spared.context("nobody was spared")?;
        scene.testbed.recover(spared).await?;
        scene.testbed.restart(spared).await?;
        let mut joined = Vec::new();
        for id in lost {
            joined.push(scene.testbed.replace(id).await?);
            scene.record(What::Wiped { node: id });
        }
        scene.testbed.voters(joined.len() + 1).await?;
        scene.testbed.release(scene.testbed.leader().await?).await?;
        let count = started.elapsed().as_millis() as u64;
        let text = format!("out of node {spared}; nodes {joined:?} have joined");
        scene.record(What::Note { key: RECOVERED.into(), count, text: text.clone() });
        Ok(text)
    }
}

/// The stopped node with the most advanced log, by term and then index.
async fn farthest(scene: &FaultContext<'_>, nodes: &[u64]) -> Result<u64> {
    let mut ends = Vec::new();
    for id in nodes {
        ends.push((scene.testbed.log_end(*id).await?, *id));
    }
    let farthest = ends.into_iter().max().context("there are no nodes")?;
    Ok(farthest.1)
}
