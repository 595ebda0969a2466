//! Kills or freezes the archivers.

use anyhow::Result;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use super::{FaultContext, FaultState, Inject};

/// Stops all archivers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Archiver {
    /// Freezes them instead of killing them. A frozen one goes on beside its replacement, so that two write
    /// the same archive.
    pub hangs: bool,
}

impl Inject for Archiver {
    fn name(&self) -> String {
        format!("archiver({})", if self.hangs { "hang" } else { "kill" })
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let begun = scene.announce(self.name(), &[], "");
        match self.hangs {
            true => scene.testbed.signal_archivers(Signal::STOP)?,
            false => scene.testbed.kill_with_archivers(&[]).await?,
        }
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        scene.testbed.start_archivers(if self.hangs { 2 } else { 1 })?;
        scene.testbed.signal_archivers(Signal::CONT)?;
        Ok(String::new())
    }
}
