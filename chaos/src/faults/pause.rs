//! Freezes nodes with SIGSTOP, and resumes them when the fault ends.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::target::Target;
use super::{FaultContext, FaultState, Inject};

/// Freezes nodes until the fault ends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Pause {
    pub whom: Target,
}

impl Inject for Pause {
    fn name(&self) -> String {
        format!("pause({})", self.whom)
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        scene.testbed.pause(&targets)?;
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        scene.testbed.resume(&begun.targets)?;
        Ok(String::new())
    }
}
