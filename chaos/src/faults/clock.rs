//! Makes wall clocks jump. The monotonic clock is unaffected, as on real machines.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::testbed::Testbed;

/// Shifts the wall clocks of nodes until the fault ends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Clock {
    pub whom: Target,
    /// Milliseconds, forward or back.
    pub jump_ms: i64,
}

impl Inject for Clock {
    fn name(&self) -> String {
        format!("clock({}, {:+} ms)", self.whom, self.jump_ms)
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        (!testbed.options().shim).then(|| "the shim".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        for id in &targets {
            scene.testbed.shim(*id)?.shift_clock(self.jump_ms)?;
        }
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let mut shifted = 0;
        for id in &begun.targets {
            let shim = scene.testbed.shim(*id)?;
            shim.shift_clock(0)?;
            shifted += shim.counts()?.shifted_reads;
        }
        Ok(format!("{shifted} readings were shifted so far"))
    }
}
