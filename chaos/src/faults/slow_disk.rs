//! Delays syncs.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::testbed::Testbed;

/// Makes each sync of nodes take longer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SlowDisk {
    pub whom: Target,
    /// The added delay in milliseconds.
    pub sync_ms: u32,
}

impl Inject for SlowDisk {
    fn name(&self) -> String {
        format!("slow_disk({}, {} ms)", self.whom, self.sync_ms)
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        (!testbed.options().shim).then(|| "the shim".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        for id in &targets {
            scene.testbed.shim(*id)?.slow_syncs(self.sync_ms)?;
        }
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let mut slowed = 0;
        for id in &begun.targets {
            let shim = scene.testbed.shim(*id)?;
            shim.slow_syncs(0)?;
            slowed += shim.counts()?.slowed_syncs;
        }
        Ok(format!("{slowed} syncs were slow so far"))
    }
}
