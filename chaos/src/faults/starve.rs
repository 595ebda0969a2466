//! Leaves nodes only a share of their processor time, as a container's quota does. It stops and
//! continues them by signals, which needs no root and takes nothing from the rest of the machine.

use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::testbed::ProcessHandle;

/// Lets nodes run for only a part of each period.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Starve {
    pub whom: Target,
    /// How long they run in each period, in milliseconds.
    pub run_ms: u64,
    /// The length of a period. Near the election timeout, the fault causes elections.
    pub period_ms: u64,
}

impl Inject for Starve {
    fn name(&self) -> String {
        format!("starve({}, {} of {} ms)", self.whom, self.run_ms, self.period_ms)
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = self.whom.choose(scene).await?;
        let open = |id: &u64| {
            let pid = scene.testbed.node(*id)?.pid;
            ProcessHandle::open(pid.with_context(|| format!("node {id} has no process"))?)
        };
        let processes = targets.iter().map(open).collect::<Result<_>>()?;
        let mut begun = scene.announce(self.name(), &targets, "");
        begun.background.spawn(self.clone().throttle(processes));
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        begun.background.shutdown().await;
        scene.testbed.resume(&begun.targets)?;
        Ok(String::new())
    }
}

impl Starve {
    async fn throttle(self, processes: Vec<ProcessHandle>) {
        let stopped_ms = self.period_ms.saturating_sub(self.run_ms);
        let steps = [(Signal::STOP, stopped_ms), (Signal::CONT, self.run_ms)];
        for (signal, ms) in steps.into_iter().cycle() {
            for process in &processes {
                // Another fault may have killed it.
                let _ = process.signal(signal);
            }
            tokio::time::sleep(Duration::from_millis(ms)).await;
        }
    }
}
