//! Gracefully restarts each node in turn, as in an upgrade or a rollback.

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use super::target::members;
use super::{FaultContext, FaultState, Inject};
use crate::testbed::State;

/// Restarts all nodes in turn; each must be voting before the next is stopped. The whole restart
/// happens in `begin`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RollingRestart {}

impl Inject for RollingRestart {
    fn name(&self) -> String {
        "rolling_restart".into()
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = members(scene);
        let begun = scene.announce(self.name(), &targets, "");
        scene.testbed.swap_builds();
        for id in &targets {
            scene.testbed.terminate(&[*id]).await?;
            let state = scene.testbed.restart(*id).await?;
            ensure!(state == State::Ready, "node {id} is {state:?} after an orderly restart");
            scene.testbed.voters(targets.len()).await?;
            // Nodes of both builds must reach the same state from one log.
            if scene.testbed.options().next_binary.is_some() {
                scene.testbed.command(&["audit"]).await?;
            }
        }
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, _: &mut FaultContext<'_>) -> Result<String> {
        Ok(String::new())
    }
}
