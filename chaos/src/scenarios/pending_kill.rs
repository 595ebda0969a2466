//! Kills the leader after a delay, while another fault is in progress.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use parking_lot::{Mutex, MutexGuard};
use rustix::process::{Pid, Signal, kill_process};
use tokio::task::JoinHandle;

use super::quorum::Quorum;
use crate::faults::{NEMESIS, QuorumDemand};
use crate::history::{Recorder, Stage, What};
use crate::testbed::{NodeInfo, NodeRegistry};

/// Its name in histories.
pub const LEADER_DIES: &str = "kill(leader, meanwhile)";
/// Coverage key: kills skipped because the operation in progress would have lost its majority.
const SPARED: &str = "leader_spared";
/// How long a killed process may take to be gone.
const GONE_WITHIN: Duration = Duration::from_secs(10);

/// A scheduled kill of a node. It is skipped if a membership operation in progress could never
/// complete without that node.
pub struct PendingKill {
    node: u64,
    pid: u32,
    state: Arc<Mutex<KillState>>,
    death: JoinHandle<Result<()>>,
}

#[derive(Default)]
struct KillState {
    /// The membership operation in progress, and the nodes that are unreachable meanwhile.
    asked: Option<(QuorumDemand, BTreeSet<u64>)>,
    dead: bool,
}

pub fn leader_dies(node: u64, stage: Stage) -> What {
    let (fault, detail) = (LEADER_DIES.into(), String::new());
    What::Fault { fault, targets: vec![node], stage, detail }
}

fn lock(state: &Mutex<KillState>) -> MutexGuard<'_, KillState> {
    state.lock()
}

impl PendingKill {
    /// Schedules a kill of `node` after `delay`; `None` if it is not running.
    pub fn after(
        delay: Duration,
        node: &NodeInfo,
        registry: NodeRegistry,
        recorder: Arc<dyn Recorder>,
    ) -> Option<PendingKill> {
        let (id, pid) = (node.id, node.pid?);
        let state = Arc::<Mutex<KillState>>::default();
        let own = state.clone();
        let death = tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            let mut state = lock(&own);
            let spared = state.asked.as_ref().is_some_and(|(demand, out)| {
                !Quorum::of(&registry.nodes(), out).without(id).meets(demand)
            });
            if spared {
                let text = "a membership change was waiting for it".into();
                let key = SPARED.into();
                recorder.record(NEMESIS, What::Note { key, count: 1, text });
                return Ok(());
            }
            state.dead = true;
            recorder.record(NEMESIS, leader_dies(id, Stage::Begin));
            let raw = Pid::from_raw(pid as i32).context("a process has the id 0")?;
            kill_process(raw, Signal::KILL).context("kill the leader")
        });
        Some(PendingKill { node: id, pid, state, death })
    }

    /// Registers a membership operation. Returns the node if it has already been killed.
    pub fn asks(&self, demand: QuorumDemand, out: &BTreeSet<u64>) -> Option<u64> {
        let mut state = lock(&self.state);
        state.asked = Some((demand, out.clone()));
        state.dead.then_some(self.node)
    }

    pub fn nothing_is_asked(&self) {
        lock(&self.state).asked = None;
    }

    pub fn is_dead(&self) -> bool {
        lock(&self.state).dead
    }

    /// Waits for the kill and the process's exit. Returns the node, and whether it was killed.
    pub async fn end(self, registry: &NodeRegistry) -> (u64, Result<bool>) {
        let died = self.death.await.context("the death panicked").flatten();
        if died.is_err() || !lock(&self.state).dead {
            return (self.node, died.map(|()| false));
        }
        let gone = |nodes: &[NodeInfo]| nodes.iter().all(|node| node.pid != Some(self.pid));
        let gone = registry.until("the killed leader is gone", GONE_WITHIN, gone).await;
        (self.node, gone.map(|_| true))
    }
}
