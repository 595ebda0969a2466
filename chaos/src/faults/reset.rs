//! Resets connections between live nodes, which must not be mistaken for a node failure.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::partition::host;
use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::testbed::Testbed;

/// Closes all outgoing connections of the targets at once. They can reconnect.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reset {
    pub whom: Target,
}

impl Inject for Reset {
    fn name(&self) -> String {
        format!("reset({})", self.whom)
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        testbed.network().has_packets().then(|| "connections to end: a network of proxies".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        for id in targets {
            scene.testbed.network().links().reset(host(scene.testbed, id)?);
        }
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, _: &mut FaultContext<'_>) -> Result<String> {
        Ok(String::new())
    }
}
