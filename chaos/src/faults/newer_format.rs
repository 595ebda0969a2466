//! Starts a node on a file in a newer format, as after a rolled-back upgrade.

use std::fs;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::layout::register;
use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::State;

/// Kills nodes and restarts them with one slot of a register in the next format. The other slot is
/// intact, so a node might wrongly repair from it. The original files are restored when the fault
/// ends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NewerFormat {
    pub whom: Target,
    /// `identity`, `vote`, `mark` or `floor`.
    pub register: String,
}

impl Inject for NewerFormat {
    fn name(&self) -> String {
        format!("newer_format({}, {})", self.whom, self.register)
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let begun = scene.announce(self.name(), &targets, "");
        scene.testbed.kill(&targets).await?;
        for id in targets {
            self.try_on(id, scene).await?;
        }
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        scene.restart_ended(&begun.targets).await?;
        Ok(String::new())
    }
}

impl NewerFormat {
    async fn try_on(&self, id: u64, scene: &mut FaultContext<'_>) -> Result<()> {
        let node = scene.testbed.node(id)?;
        let slots = register::slots(&node.data_dir, &self.register)?;
        let slot = scene.rng.choice(slots).context("a register has no slot")?;
        let (own, newer) = (fs::read(&slot.path)?, register::in_next_format(&slot)?);
        fs::write(&slot.path, &newer)?;
        let refusal = match scene.testbed.restart(id).await? {
            State::Exited { code: Some(1..), .. } => {
                fs::read_to_string(&node.log)?.lines().last().map(String::from)
            }
            _ => None,
        };
        scene.testbed.kill(&[id]).await?;
        let kept = fs::read(&slot.path)? == newer;
        if kept {
            fs::write(&slot.path, own)?;
        }
        scene.record(What::NewerMet { node: id, file: self.register.clone(), refusal, kept });
        Ok(())
    }
}
