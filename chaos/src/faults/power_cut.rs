//! Cuts power: first all target disks at once, then the processes. Unsynced data is lost.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::testbed::{DiskKind, Testbed};

/// Cuts the power of nodes; they start again when it ends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PowerCut {
    pub whom: Target,
}

impl Inject for PowerCut {
    fn name(&self) -> String {
        format!("power_cut({})", self.whom)
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        (testbed.options().disks != DiskKind::Ext4Images)
            .then(|| "disks with a power of their own: ext4 images, as root".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        scene.testbed.power_cut(&targets).await?;
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        scene.restart_ended(&begun.targets).await?;
        Ok(String::new())
    }
}
