//! Ends an upgrade, after which the nodes keep their build.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::{FaultContext, FaultState, Inject};

/// Runs `cluster finish-upgrade`. With two builds, the nodes must run the newer one.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct FinishUpgrade {}

impl Inject for FinishUpgrade {
    fn name(&self) -> String {
        "finish_upgrade".into()
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let begun = scene.announce(self.name(), &[], "");
        scene.testbed.keep_build();
        scene.testbed.command(&["cluster", "finish-upgrade", "--yes"]).await?;
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, _: &mut FaultContext<'_>) -> Result<String> {
        Ok(String::new())
    }
}
