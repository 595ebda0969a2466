//! Moves leadership to a given node, or away from it.

use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::{FaultContext, FaultState, Inject};
use crate::history::What;

/// A transfer can fail, for example to a node that is still catching up.
const ATTEMPTS: u32 = 10;
const AGAIN: Duration = Duration::from_millis(500);

/// Transfers leadership, unless it is already where it should be.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Handover {
    pub node: u64,
    /// Whether that node should lead afterwards.
    pub leads: bool,
}

impl Inject for Handover {
    fn name(&self) -> String {
        format!("handover({} {})", if self.leads { "to" } else { "from" }, self.node)
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let begun = scene.announce(self.name(), &[self.node], "");
        let mut attempts = 0;
        while (scene.testbed.leader().await? == self.node) != self.leads {
            attempts += 1;
            anyhow::ensure!(attempts <= ATTEMPTS, "{ATTEMPTS} transfers did not move leadership");
            if let Err(error) = scene.testbed.transfer(self.leads.then_some(self.node)).await {
                let (key, text) = ("transfers_failed".into(), format!("{error:#}"));
                scene.record(What::Note { key, count: 1, text });
                tokio::time::sleep(AGAIN).await;
            }
        }
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, _: &mut FaultContext<'_>) -> Result<String> {
        Ok(String::new())
    }
}
