//! Fills disks, and frees the space when the fault ends. Nodes are not restarted: they must wait
//! for space.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::target::{Target, members};
use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::Testbed;

/// Fills the disks of nodes: for real if they have disks of their own, else by the shim.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DiskFull {
    pub whom: Target,
    /// Bytes that stay free. The shim leaves none.
    #[serde(default)]
    pub leave: u64,
}

impl Inject for DiskFull {
    fn name(&self) -> String {
        format!("disk_full({}, {} kB left)", self.whom, self.leave / 1000)
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        let by_shim = testbed.options().shim && self.leave == 0;
        let for_real =
            testbed.nodes().iter().all(|n| testbed.disk(n.id).is_ok_and(|d| d.can_be_full()));
        (!by_shim && !for_real).then(|| "disks of limited size (as root), or the shim".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        for id in &targets {
            match scene.testbed.disk(*id)? {
                disk if disk.can_be_full() => disk.fill(self.leave)?,
                _ => scene.testbed.shim(*id)?.fill_disk(true)?,
            }
        }
        scene.record(What::Filled { nodes: targets, of: members(scene).len() });
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        scene.record(What::Filled { nodes: Vec::new(), of: members(scene).len() });
        for id in &begun.targets {
            scene.testbed.disk(*id)?.unfill()?;
            if let Ok(shim) = scene.testbed.shim(*id) {
                shim.fill_disk(false)?;
            }
        }
        let waited = scene.testbed.wait_for_space(&begun.targets).await?;
        // Restarts nodes stopped by other faults. An invariant catches exits due to a full disk.
        let ended = scene.restart_ended(&begun.targets).await?;
        Ok(format!("nodes {waited:?} have waited for room; nodes {ended:?} had ended"))
    }
}
