//! Kills nodes with SIGKILL, and restarts them when the fault ends.

use anyhow::Result;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::history::What;

/// Note key. The count is the milliseconds until all restarted nodes have reported a state.
pub const RESTARTED: &str = "restarted_after_ms";

/// Kills nodes, all at once.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Kill {
    pub whom: Target,
}

impl Inject for Kill {
    fn name(&self) -> String {
        format!("kill({})", self.whom)
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        scene.testbed.kill(&targets).await?;
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let began = Instant::now();
        let restarted = scene.restart_ended(&begun.targets).await;
        // Includes nodes whose restart timed out, since they are the slowest.
        let text = format!("nodes {:?}", restarted.as_ref().unwrap_or(&begun.targets));
        let count = began.elapsed().as_millis() as u64;
        scene.record(What::Note { key: RESTARTED.into(), count, text });
        restarted.map(|_| String::new())
    }
}
