//! Kills or freezes the leader, and keeps it out until another node leads. A leader that returned
//! after a fixed time could hide that the others cannot elect.

use anyhow::Result;
use aqueduct::wire::admin::ClusterStatus;
use serde::{Deserialize, Serialize};

use super::kill::Kill;
use super::pause::Pause;
use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::history::What;

const KILL: Kill = Kill { whom: Target::Leader };
const PAUSE: Pause = Pause { whom: Target::Leader };

/// Takes the leader out until it is replaced. Histories show it as a kill or a pause.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Failover {
    /// Whether the leader is frozen instead of killed.
    pub pauses: bool,
}

impl Inject for Failover {
    fn name(&self) -> String {
        if self.pauses { PAUSE.name() } else { KILL.name() }
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        if self.pauses { PAUSE.begin(scene).await } else { KILL.begin(scene).await }
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let is_replaced = |status: &ClusterStatus| {
            status.leader.is_some_and(|leader| !begun.targets.contains(&leader.0))
        };
        if let Err(error) = scene.testbed.until("another node leads", is_replaced).await {
            let detail = format!("after {}, {error:#}", self.name());
            scene.record(What::Violated { invariant: "recovers".into(), detail });
        }
        if self.pauses { PAUSE.end(begun, scene).await } else { KILL.end(begun, scene).await }
    }
}
