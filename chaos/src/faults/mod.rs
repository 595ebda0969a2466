//! Faults for real processes, one per file. A fault is data, and a scenario is a list of faults.
//!
//! ```no_run
//! # use aqueduct_chaos::{testbed::Testbed, faults::{Fault, FaultContext, kill::Kill, target::Target}};
//! # async fn example(testbed: &mut Testbed, recorder: &dyn aqueduct_chaos::history::Recorder) -> anyhow::Result<()> {
//! let mut rng = fastrand::Rng::with_seed(1);
//! let mut scene = FaultContext { testbed, rng: &mut rng, recorder };
//! let fault = Fault::Kill(Kill { whom: Target::Leader });
//! let running = fault.begin(&mut scene).await?; // the leader is dead, the history says so
//! running.end(&mut scene).await?; // it has been started again
//! # Ok(())
//! # }
//! ```
//!
//! A fault chooses its targets, records its beginning, and only then acts, so its effects never
//! precede it in the history. Ending a fault undoes it as far as an operator would.

pub mod absence;
pub mod archiver;
pub mod backup;
pub mod clock;
pub mod clones;
pub mod damage;
pub mod disk_full;
pub mod failing_sync;
pub mod failover;
pub mod finish_upgrade;
pub mod flip;
pub mod flood;
pub mod frames;
pub mod handover;
pub mod issuer_outage;
pub mod kill;
pub mod layout;
pub mod link;
pub mod lost_quorum;
pub mod membership;
pub mod newer_format;
pub mod partition;
pub mod pause;
pub mod power_cut;
pub mod pressure;
pub mod redeploy;
pub mod reset;
pub mod restart_under_load;
pub mod revert;
pub mod rollback;
pub mod rolling_restart;
pub mod rot;
pub mod rotation;
pub mod site_loss;
pub mod slow_disk;
pub mod starve;
pub mod store;
pub mod target;
pub mod truncate;
pub mod vanish;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::history::{Recorder, Stage, What};
use crate::testbed::{Host, Testbed};

/// The actor name of faults in histories.
pub const NEMESIS: &str = "nemesis";

/// The testbed, random number generator and recorder that a fault uses.
pub struct FaultContext<'a> {
    pub testbed: &'a mut Testbed,
    pub rng: &'a mut fastrand::Rng,
    pub recorder: &'a dyn Recorder,
}

/// The state of an active fault: its targets, and the changes to undo.
#[derive(Debug, Default)]
pub struct FaultState {
    name: String,
    /// Ids of the nodes it hit.
    pub targets: Vec<u64>,
    /// A human-readable description.
    pub detail: String,
    /// The damage done to files.
    pub damage: Vec<damage::Damage>,
    /// The reactions of damaged nodes.
    pub observed: Vec<damage::Observed>,
    /// Nodes it added.
    added: Vec<u64>,
    /// For each target, how many of its syncs had failed before.
    failed_syncs: Vec<u64>,
    /// Links it blocked or shaped.
    links: Vec<(Host, Host)>,
    /// Counts the operations of the background tasks.
    count: Arc<AtomicU64>,
    /// Background tasks, aborted on drop.
    background: JoinSet<()>,
}

/// A membership operation of a fault, which needs a leader and a majority.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuorumDemand {
    /// The members that will leave.
    pub leavers: Vec<u64>,
    /// The number of further members that will leave, not yet chosen.
    pub leaving: usize,
}

/// The interface of every fault.
trait Inject {
    /// Its name in histories, such as `kill(leader)`.
    fn name(&self) -> String;

    /// The capability that the testbed lacks for this fault, if any.
    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        let _ = testbed;
        None
    }

    /// Chooses targets, calls [`FaultContext::announce`], and injects the fault.
    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState>;

    /// Undoes `begin`. Returns a description of the outcome, which may be empty.
    async fn end(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String>;
}

macro_rules! faults {
    ($($variant:ident($module:ident)),* $(,)?) => {
        /// Any fault, as data.
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "fault", rename_all = "snake_case")]
        pub enum Fault {
            $($variant($module::$variant),)*
        }

        impl Fault {
            /// Its name in histories, such as `kill(leader)`.
            pub fn name(&self) -> String {
                match self { $(Fault::$variant(fault) => fault.name(),)* }
            }

            /// The capability that the testbed lacks for this fault, if any. Such a fault must be
            /// skipped.
            pub fn lacks(&self, testbed: &Testbed) -> Option<String> {
                match self { $(Fault::$variant(fault) => fault.lacks(testbed),)* }
            }

            async fn inject(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
                match self { $(Fault::$variant(fault) => fault.begin(scene).await,)* }
            }

            async fn undo(&self, begun: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
                match self { $(Fault::$variant(fault) => fault.end(begun, scene).await,)* }
            }
        }
    };
}

faults! {
    Absence(absence),
    Archiver(archiver),
    Backup(backup),
    Clock(clock),
    Clones(clones),
    DiskFull(disk_full),
    FailingSync(failing_sync),
    Failover(failover),
    FinishUpgrade(finish_upgrade),
    Flip(flip),
    Flood(flood),
    Frames(frames),
    Handover(handover),
    IssuerOutage(issuer_outage),
    Kill(kill),
    Link(link),
    LostQuorum(lost_quorum),
    Membership(membership),
    NewerFormat(newer_format),
    Partition(partition),
    Pause(pause),
    PowerCut(power_cut),
    Pressure(pressure),
    Redeploy(redeploy),
    Reset(reset),
    RestartUnderLoad(restart_under_load),
    Revert(revert),
    Rollback(rollback),
    RollingRestart(rolling_restart),
    Rot(rot),
    Rotation(rotation),
    SiteLoss(site_loss),
    SlowDisk(slow_disk),
    Starve(starve),
    Store(store),
    Truncate(truncate),
    Vanish(vanish),
}

/// An active fault.
#[derive(Debug)]
pub struct Running {
    fault: Fault,
    begun: FaultState,
}

impl Fault {
    /// The membership operation needed to begin the fault.
    pub fn demands(&self) -> Option<QuorumDemand> {
        match self {
            Fault::Membership(membership) => Some(membership.demands()),
            _ => None,
        }
    }

    /// Records the beginning of the fault, then injects it.
    ///
    /// # Errors
    /// The testbed lacks a capability, or a step fails. The fault may then be partly injected.
    pub async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<Running> {
        if let Some(lack) = self.lacks(scene.testbed) {
            anyhow::bail!("{} needs {lack}", self.name());
        }
        let begun = self.inject(scene).await.with_context(|| format!("begin {}", self.name()))?;
        Ok(Running { fault: self.clone(), begun })
    }
}

impl Running {
    /// The fault's targets and changes.
    pub fn begun(&self) -> &FaultState {
        &self.begun
    }

    /// The membership operation needed to end the fault.
    pub fn demands(&self) -> Option<QuorumDemand> {
        let leavers = self.begun.added.clone();
        self.fault.demands().map(|_| QuorumDemand { leavers, leaving: 0 })
    }

    /// The running nodes that the fault isolates from the others.
    pub fn cuts_off(&self) -> &[u64] {
        match self.fault {
            Fault::Partition(_) => &self.begun.targets,
            _ => &[],
        }
    }

    /// Undoes the fault, restarts its nodes, and records its end.
    pub async fn end(mut self, scene: &mut FaultContext<'_>) -> Result<()> {
        let name = self.begun.name.clone();
        let undone = self.fault.undo(&mut self.begun, scene).await;
        let detail = undone.with_context(|| format!("end {name}"))?;
        let targets = self.begun.targets.clone();
        scene.record(What::Fault { fault: name, targets, stage: Stage::End, detail });
        Ok(())
    }
}

impl FaultContext<'_> {
    /// Records that a fault begins now. The caller acts next.
    fn announce(&self, name: String, targets: &[u64], detail: impl Into<String>) -> FaultState {
        let (targets, detail) = (targets.to_vec(), detail.into());
        self.record(What::Fault {
            fault: name.clone(),
            targets: targets.clone(),
            stage: Stage::Begin,
            detail: detail.clone(),
        });
        FaultState { name, targets, detail, ..FaultState::default() }
    }

    fn record(&self, what: What) {
        self.recorder.record(NEMESIS, what);
    }

    /// Restarts those of the nodes that are not running.
    async fn restart_ended(&mut self, ids: &[u64]) -> Result<Vec<u64>> {
        let nodes = self.testbed.nodes();
        let ended = nodes.iter().filter(|n| ids.contains(&n.id) && !n.state.is_running());
        let ended: Vec<u64> = ended.map(|node| node.id).collect();
        self.testbed.restart_all(&ended).await?;
        Ok(ended)
    }
}
