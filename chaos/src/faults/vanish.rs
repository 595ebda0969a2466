//! Deletes a node's log, as if its file system had been recreated.

use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::damage::{self, Done};
use super::flip::loss_of_log;
use super::layout::register;
use super::target::Target;
use super::{FaultContext, FaultState, Inject};

/// Removes the log of each target.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Vanish {
    pub whom: Target,
}

impl Inject for Vanish {
    fn name(&self) -> String {
        format!("vanish({}, log)", self.whom)
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        damage::damage_nodes(scene, self.name(), &self.whom, |dir, _| vanish(dir)).await
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        damage::restore(begun, scene).await
    }
}

/// Removes the log from the directory of a stopped node.
pub(super) fn vanish(dir: &Path) -> Result<Done> {
    let first = register::floor(dir)?.map_or(0, |floor| floor.index + 1);
    let expect = loss_of_log(first, register::mark(dir)?);
    std::fs::remove_dir_all(dir.join("log")).context("remove the log")?;
    Ok(vec![("log".into(), "it vanished".into(), expect)])
}
