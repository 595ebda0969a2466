//! Makes syncs fail. The affected writes may or may not be on disk, so the node must not treat them
//! as durable.

use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::{NodeInfo, Testbed};

/// How long a node may take to exit after a failed sync.
const EXIT_WITHIN: Duration = Duration::from_secs(10);

/// Makes syncs of nodes fail with EIO.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FailingSync {
    pub whom: Target,
    /// How many syncs of each node; 0: all until the end.
    #[serde(default)]
    pub count: u32,
    /// Fail the node's own sync. Otherwise sled's earlier writeback gets the failure.
    #[serde(default)]
    pub late: bool,
}

impl Inject for FailingSync {
    fn name(&self) -> String {
        let late = if self.late { ", late" } else { "" };
        match self.count {
            0 => format!("failing_sync({}{late})", self.whom),
            count => format!("failing_sync({}, {count} times{late})", self.whom),
        }
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        (!testbed.options().shim).then(|| "the shim".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let mut begun = scene.announce(self.name(), &targets, "");
        let count = if self.count == 0 { u32::MAX } else { self.count };
        for id in &targets {
            let shim = scene.testbed.shim(*id)?;
            begun.failed_syncs.push(shim.counts()?.failed_syncs);
            shim.fail_late(self.late)?;
            shim.fail_syncs(count)?;
        }
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        let mut failed = 0;
        for (id, before) in begun.targets.iter().zip(&begun.failed_syncs) {
            let shim = scene.testbed.shim(*id)?;
            shim.fail_syncs(0)?;
            if shim.counts()?.failed_syncs > *before {
                // A node that is still exiting would not be restarted. One that goes on running is
                // for `failed-sync-final` to judge.
                let exited =
                    |nodes: &[NodeInfo]| !nodes.iter().any(|n| n.id == *id && n.state.is_running());
                scene.testbed.registry().until("it exits", EXIT_WITHIN, exited).await.ok();
            }
            let counts = shim.counts()?;
            failed += counts.failed_syncs;
            if counts.failed_log_syncs > 0 {
                scene.record(What::LogSyncFailed {
                    node: *id,
                    writes_after: counts.writes_after_failure,
                });
            }
        }
        let ended = scene.restart_ended(&begun.targets).await?;
        Ok(format!("{failed} syncs have failed so far; nodes {ended:?} had ended"))
    }
}
