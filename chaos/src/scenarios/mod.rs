//! Fault scenarios on real processes, each named after the behaviour that it tests.
//!
//! ```text
//! Scenario (data) ─► run ─► testbed + load + fault plan ─► recording ─► history.jsonl
//!                                                              └─► evaluation ─► verdict.json, report
//! ```
//!
//! A run has five phases: setup, faults (under load), heal (the load continues), drain (consumers
//! settle everything) and end (state hashes are compared). If this machine lacks something that a
//! scenario needs, the run reports what it left out and its result is unknown, never pass.

mod admin;
mod control;
mod evaluation;
mod members;
mod nemesis;
mod pages;
mod pending_kill;
mod plan;
mod probe;
mod quorum;
mod recording;
mod remote;
mod report;
mod run;
mod stall_monitor;
mod status_watch;
mod table;

use crate::invariants::Rules;
use crate::testbed::{Delays, DiskKind, NetworkKind};
use crate::workloads::Load;

pub use plan::{Plan, Round, TimedFault};
pub use report::judge_again;
pub use run::{Interruption, Options, StartError, run};
pub use table::{all, find};

/// A named combination of testbed, load, faults and required coverage.
pub struct Scenario {
    /// Short, lower case, with dashes.
    pub name: &'static str,
    /// The behaviour under test, or the published failure of another system that it guards against.
    pub guards: &'static str,
    pub nodes: usize,
    /// The fewest nodes for which its faults have targets.
    pub nodes_min: usize,
    /// The default duration of the fault phase.
    pub seconds: u64,
    /// The pauses of a short run are cut so that about this many rounds fit; 0: they are not.
    pub rounds_min: u64,
    /// Whether `all --smoke` runs it.
    pub smoke: bool,
    pub testbed: TestbedNeeds,
    pub load: fn(&mut fastrand::Rng) -> Load,
    pub plan: fn(&mut fastrand::Rng) -> Plan,
    /// Changes to the thresholds by which it is judged.
    pub rules: fn(&mut Rules),
    /// The coverage that it needs to pass, in addition to [`REQUIRED`].
    pub required: &'static [(&'static str, u64)],
}

impl Scenario {
    /// The thresholds by which it is judged.
    pub fn rules(&self) -> Rules {
        let mut rules = Rules::default();
        (self.rules)(&mut rules);
        rules
    }
}

/// The testbed that a scenario requires.
#[derive(Debug, Clone)]
pub struct TestbedNeeds {
    pub network: NetworkKind,
    pub disks: DiskKind,
    /// Size of a disk image or tmpfs.
    pub disk_bytes: u64,
    pub shim: bool,
    /// Whether the shim makes the nodes read their clocks as a much faster machine would.
    pub stepped_clocks: bool,
    /// Whether damaged nodes rejoin automatically (`rejoin = "auto"`).
    pub rejoins: bool,
    /// Whether all connections use TLS.
    pub tls: bool,
    /// Whether the nodes accept JWTs, and workers with such tokens run beside the load.
    pub oidc: bool,
    /// Whether there is a second cluster, and a bridge to it that carries events both ways.
    pub bridged: bool,
    /// Whether the nodes have the same settings and go by names, for the fault `Redeploy`.
    pub orchestrated: bool,
    /// Delays that last until the faults end, of which the seed chooses one in turn. They need the
    /// shim, and apply to the founding only if the testbed is orchestrated.
    pub delays: &'static [Delays],
    /// Further lines of the nodes' configuration. Empty: default settings.
    pub config: &'static str,
}

impl TestbedNeeds {
    /// Describes the capabilities that the test machine must have.
    pub fn describe(&self) -> String {
        let parts = [
            (self.network == NetworkKind::Namespaces, "network namespaces (root)"),
            (self.network == NetworkKind::Auto, "network namespaces (root) for some of it"),
            (self.disks == DiskKind::Auto, "ext4 images (root)"),
            (self.shim, "a C compiler"),
        ];
        let named = parts.iter().filter(|(needed, _)| *needed).map(|(_, what)| *what);
        named.collect::<Vec<_>>().join(", ")
    }
}

/// The coverage that every run needs to pass.
pub const REQUIRED: &[(&str, u64)] = &[
    ("acked", 100),
    ("deliveries", 100),
    ("settled", 10),
    ("statuses", 3),
    ("healed", 1),
    ("drained", 1),
    ("hashes", 2),
];
