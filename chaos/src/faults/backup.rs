//! Takes a backup under load, restores it, and inspects the result.
//!
//! A backup gives the guarantee of a linearizable status: it reflects one log position, and
//! contains everything acknowledged before it was requested. It is therefore recorded and checked
//! as a status.

use std::path::Path;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::history::{Outcome, What};

/// Note key: a backup was restored.
const RESTORED: &str = "backups_restored";
/// The first request number of backups, above those of all observers.
const ASKS_FROM: u64 = 1 << 40;

/// Takes a backup, restores it elsewhere, and records the restored state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Backup {
    /// The node through which the backup is taken.
    pub whom: Target,
}

impl Inject for Backup {
    fn name(&self) -> String {
        format!("backup({})", self.whom)
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        let via = *targets.first().context("there is nobody to ask for a backup")?;
        let ask = ASKS_FROM + scene.rng.u64(..ASKS_FROM);
        let dir = scene.testbed.options().dir.join(format!("backup-{ask}"));
        std::fs::create_dir(&dir).with_context(|| format!("create {}", dir.display()))?;
        scene.record(What::AskStatus { ask, via });
        let outcome = match restored(scene, via, &dir).await {
            Ok(view) => Outcome::Ok(view),
            // The node may die during the backup, but a file that was written must be complete.
            Err(error) if dir.join("it").exists() => bail!("a backup that was taken: {error:#}"),
            Err(error) => Outcome::Unknown(format!("{error:#}")),
        };
        if let Outcome::Ok(_) = outcome {
            scene.record(What::Note { key: RESTORED.into(), count: 1, text: String::new() });
        }
        scene.record(What::Status { ask, outcome });
        std::fs::remove_dir_all(&dir).with_context(|| format!("remove {}", dir.display()))?;
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, _: &mut FaultContext<'_>) -> Result<String> {
        Ok(String::new())
    }
}

async fn restored(
    scene: &FaultContext<'_>,
    via: u64,
    dir: &Path,
) -> Result<crate::history::ClusterView> {
    let (file, data) = (dir.join("it"), dir.join("data"));
    scene.testbed.back_up(via, &file).await?;
    scene.testbed.restore(&file, &data).await?;
    scene.testbed.state_in(&data).await
}
