//! Changes the membership. The original number of members is restored when the fault ends.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::target::Target;
use super::{FaultContext, FaultState, Inject, QuorumDemand};
use crate::history::What;

/// A change of membership or leadership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// A node joins; it leaves at the end.
    Grow,
    /// Nodes leave at their own request. When the fault ends they are wiped and join again.
    Leave(Target),
    /// Running nodes are removed. When the fault ends they are wiped and join again.
    Remove(Target),
    /// Leadership is transferred.
    Transfer,
}

/// Gracefully changes the membership or the leader.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Membership {
    pub change: Change,
}

impl Membership {
    /// The membership operation needed to begin the fault.
    pub(super) fn demands(&self) -> QuorumDemand {
        let leaving = usize::from(matches!(self.change, Change::Leave(_) | Change::Remove(_)));
        QuorumDemand { leaving, ..QuorumDemand::default() }
    }
}

impl Inject for Membership {
    fn name(&self) -> String {
        match &self.change {
            Change::Grow => "membership(grow)".into(),
            Change::Leave(whom) => format!("membership(leave {whom})"),
            Change::Remove(whom) => format!("membership(remove {whom})"),
            Change::Transfer => "membership(transfer)".into(),
        }
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        match &self.change {
            Change::Grow => {
                let mut begun = scene.announce(self.name(), &[], "");
                begun.added.push(scene.testbed.grow().await?);
                Ok(begun)
            }
            Change::Leave(whom) => {
                let targets = whom.choose(scene).await?;
                let begun = scene.announce(self.name(), &targets, "");
                for id in targets {
                    scene.testbed.leave(id).await?;
                }
                Ok(begun)
            }
            Change::Remove(whom) => {
                let targets = whom.choose(scene).await?;
                let begun = scene.announce(self.name(), &targets, "");
                for id in targets {
                    scene.testbed.remove(id).await?;
                }
                Ok(begun)
            }
            Change::Transfer => {
                let leader = scene.testbed.leader().await?;
                let begun = scene.announce(self.name(), &[leader], "");
                scene.testbed.transfer(None).await?;
                Ok(begun)
            }
        }
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        for id in begun.added.drain(..) {
            scene.testbed.leave(id).await?;
            scene.testbed.terminate(&[id]).await?;
        }
        if matches!(self.change, Change::Grow | Change::Transfer) {
            return Ok(String::new());
        }
        let mut joined = Vec::new();
        for id in &begun.targets {
            scene.testbed.terminate(&[*id]).await?;
            joined.push(scene.testbed.replace(*id).await?);
            scene.record(What::Wiped { node: *id });
        }
        Ok(format!("nodes {joined:?} have joined instead"))
    }
}
