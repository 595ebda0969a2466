//! Executes a fault plan: begins and ends each fault at its scheduled time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::evaluation::note;
use super::pending_kill::{self, LEADER_DIES, PendingKill};
use super::plan::{Plan, Round, Transition};
use super::quorum::Quorum;
use crate::faults::{Fault, FaultContext, NEMESIS, QuorumDemand, Running};
use crate::history::{Recorder, Stage, What};
use crate::testbed::{State, Testbed};

/// Injects the faults of a plan into a testbed.
pub struct Nemesis<'a> {
    pub testbed: &'a mut Testbed,
    pub rng: fastrand::Rng,
    pub recorder: Arc<dyn Recorder>,
}

impl Nemesis<'_> {
    pub(super) fn scene(&mut self) -> FaultContext<'_> {
        FaultContext { testbed: self.testbed, rng: &mut self.rng, recorder: &*self.recorder }
    }

    fn note(&self, key: &str, text: String) {
        self.recorder.record(NEMESIS, What::Note { key: key.into(), count: 1, text });
    }

    /// Removes the faults that the testbed cannot inject from the plan, and returns the reasons.
    pub fn leave_out(&self, plan: &mut Plan) -> Vec<String> {
        let lacks = |fault: &Fault| fault.lacks(self.testbed).map(|lack| (fault.name(), lack));
        let left_out = plan.faults().filter_map(lacks);
        let left_out = left_out.map(|(name, lack)| format!("{name}: it needs {lack}")).collect();
        plan.rounds.retain(|round| round.acts.iter().all(|act| lacks(&act.fault).is_none()));
        left_out
    }

    /// Plays rounds until the time is over, each at least once.
    pub async fn play(&mut self, plan: &Plan, until: Instant) {
        let mut played = 0;
        while !plan.rounds.is_empty() {
            for index in plan.order(&mut self.rng) {
                let enough = plan.rounds_max > 0 && played >= plan.rounds_max;
                let over = Instant::now() >= until && played >= plan.rounds.len() as u64;
                if enough || over {
                    tokio::time::sleep_until(until).await;
                    return;
                }
                tokio::time::sleep(plan.pause.draw_ms(&mut self.rng)).await;
                self.round(&plan.rounds[index]).await;
                played += 1;
            }
        }
        tokio::time::sleep_until(until).await;
    }

    async fn round(&mut self, round: &Round) {
        let transitions = round.transitions(&mut self.rng);
        let mut dying = match round.leader_dies.map(|at| at.draw_ms(&mut self.rng)) {
            Some(delay) => self.schedule_leader_kill(delay).await,
            None => None,
        };
        let began = Instant::now();
        let mut running = BTreeMap::<usize, Running>::new();
        for Transition { at, act, ends } in transitions {
            tokio::time::sleep_until(began + at).await;
            let fault = &round.acts[act].fault;
            let demand =
                if ends { running.get(&act).and_then(Running::demands) } else { fault.demands() };
            if let Some(demand) = demand {
                self.restore_quorum_for(&demand, act, &mut running, &mut dying).await;
            }
            if !ends {
                match fault.begin(&mut self.scene()).await {
                    Ok(begun) => drop(running.insert(act, begun)),
                    Err(error) => self.failed(&error).await,
                }
            } else if let Some(begun) = running.remove(&act) {
                self.end(begun).await;
            }
            dying.iter().for_each(PendingKill::nothing_is_asked);
        }
        if let Some(dying) = dying {
            self.finish_pending_kill(dying).await;
        }
    }

    async fn end(&mut self, running: Running) {
        if let Err(error) = running.end(&mut self.scene()).await {
            self.failed(&error).await;
        }
    }

    /// Ends the round's other faults if they leave no majority for this fault's membership
    /// operation.
    async fn restore_quorum_for(
        &mut self,
        demand: &QuorumDemand,
        act: usize,
        running: &mut BTreeMap<usize, Running>,
        dying: &mut Option<PendingKill>,
    ) {
        let out = running.values().flat_map(Running::cuts_off).copied();
        let mut out: BTreeSet<u64> = out.collect();
        out.extend(dying.as_ref().and_then(|pending_kill| pending_kill.asks(demand.clone(), &out)));
        if Quorum::of(&self.testbed.nodes(), &out).meets(demand) {
            return;
        }
        let kept = running.remove(&act);
        for other in std::mem::take(running).into_values() {
            self.end(other).await;
        }
        running.extend(kept.map(|kept| (act, kept)));
        if let Some(pending_kill) = dying.take_if(|pending_kill| pending_kill.is_dead()) {
            self.finish_pending_kill(pending_kill).await;
        }
        if let Err(error) = self.restart().await {
            self.failed(&error).await;
        }
    }

    /// Schedules a kill of the leader after `delay`.
    async fn schedule_leader_kill(&self, delay: Duration) -> Option<PendingKill> {
        match self.testbed.leader().await.and_then(|id| self.testbed.node(id)) {
            Ok(node) => {
                PendingKill::after(delay, &node, self.testbed.registry(), self.recorder.clone())
            }
            Err(error) => {
                self.note(note::FAULT_FAILED, format!("{LEADER_DIES}: {error:#}"));
                None
            }
        }
    }

    /// Restarts the killed node, unless another fault has restarted or removed it.
    async fn finish_pending_kill(&mut self, pending_kill: PendingKill) {
        let (node, died) = pending_kill.end(&self.testbed.registry()).await;
        match died {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => self.note(note::FAULT_FAILED, format!("{LEADER_DIES}: {error:#}")),
        }
        if let Err(error) = self.restart().await {
            self.failed(&error).await;
        }
        self.recorder.record(NEMESIS, pending_kill::leader_dies(node, Stage::End));
    }

    /// A fault that went wrong may have killed nodes and not started them again.
    async fn failed(&mut self, error: &anyhow::Error) {
        tracing::warn!("a fault went wrong: {error:#}");
        self.note(note::FAULT_FAILED, format!("{error:#}"));
        for mended in [self.restart().await, self.retry_joins().await] {
            if let Err(error) = mended {
                tracing::warn!("what it left behind could not be mended: {error:#}");
                self.note(note::FAULT_FAILED, format!("{error:#}"));
            }
        }
    }

    /// Wipes each node that failed to rejoin, removes the remains of its first attempt, and joins
    /// it again.
    async fn retry_joins(&mut self) -> anyhow::Result<()> {
        let nodes = self.testbed.nodes();
        if nodes.iter().all(|node| node.id != 0) {
            return Ok(());
        }
        self.testbed.kill(&[0]).await?;
        let known = |id: u64| nodes.iter().any(|node| node.id == id);
        for member in self.testbed.admin().cluster().await?.value.members {
            if !known(member.id.0) {
                self.testbed.admin().remove(member.id).await?;
            }
        }
        self.testbed.replace(0).await.map(drop)
    }

    /// Starts all members that have no process.
    async fn restart(&mut self) -> anyhow::Result<()> {
        let nodes = self.testbed.nodes();
        let down = nodes.iter().filter(|node| node.member && !node.state.is_running());
        let down: Vec<u64> = down.map(|node| node.id).collect();
        self.testbed.restart_all(&down).await
    }

    /// Replaces members that do not participate: removes, wipes and joins them again.
    async fn replace(&mut self) -> anyhow::Result<()> {
        let nodes = self.testbed.nodes();
        for node in nodes.iter().filter(|node| node.member && node.state != State::Ready) {
            let text = format!("node {} {}", node.id, node.state);
            self.note("replaced_at_the_end", text);
            self.testbed.kill(&[node.id]).await?;
            // It may have been taken out before.
            if let Err(error) = self.testbed.remove(node.id).await {
                tracing::info!("node {} could not be removed: {error:#}", node.id);
            }
            self.testbed.replace(node.id).await?;
            self.recorder.record(NEMESIS, What::Wiped { node: node.id });
        }
        Ok(())
    }

    /// Undoes all faults as far as possible and waits for a leader. The error says what did not
    /// recover.
    pub async fn heal(&mut self) -> Result<(), String> {
        let failed = |what: &str, error: anyhow::Error| format!("{what}: {error:#}");
        self.testbed.network().heal_all();
        let nodes = self.testbed.nodes();
        let paused: Vec<u64> = nodes.iter().filter(|n| n.paused).map(|n| n.id).collect();
        self.testbed.resume(&paused).map_err(|e| failed("go on with paused nodes", e))?;
        for node in nodes.iter().filter(|node| node.id != 0) {
            if let Ok(shim) = self.testbed.shim(node.id) {
                shim.reset().map_err(|e| failed("reset the shim", e))?;
            }
        }
        let ids: Vec<u64> = nodes.iter().map(|node| node.id).collect();
        for disk in ids.iter().filter_map(|id| self.testbed.disk(*id).ok()) {
            disk.unfill().map_err(|e| failed("empty a disk", e))?;
        }
        let returned = self.testbed.wait_for_space(&ids).await;
        returned.map_err(|e| failed("find room on their disks again", e))?;
        self.restart().await.map_err(|e| failed("start again", e))?;
        if self.testbed.options().rejoins {
            self.testbed.all_ready().await.map_err(|e| failed("take back damaged nodes", e))?;
        }
        self.testbed.leader().await.map_err(|e| failed("have a leader again", e))?;
        self.retry_joins().await.map_err(|e| failed("let a node join again", e))?;
        self.replace().await.map_err(|e| failed("take back nodes that were out", e))?;
        Ok(())
    }
}
