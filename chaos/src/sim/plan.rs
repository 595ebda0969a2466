//! The plan generated from a seed: a cluster, a load and a fault schedule. It is plain data, so it
//! can be printed and shrunk.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::defaults::leave_only_defaults;
use super::filters::add_filters;
use super::link_profile::LinkProfile;
use super::lone_supplier::leave_one_supplier;
use super::pages::add_sealing;
use super::placement::{Placement, place};
use super::properties::{Properties, add_properties};
use super::quotas::add_quotas;
use super::stalls::add_stalls;
use crate::history::Definition;
use crate::workloads::{
    Behaviour, ConsumerSpec, EventQosSpec, LaneKind, ListenerSpec, Load, Mode, OperatorSpec, Span,
    SupplierSpec, draw_beginning,
};

/// Faults end, and healing begins, this long after the load began, unless a plan has later steps.
pub const FAULTS_FOR: Duration = Duration::from_secs(13);
/// Load goes on this long after healing began.
pub const HEAL_FOR: Duration = Duration::from_secs(3);
/// Everything must be settled this long after the load ended.
pub const DRAIN_MAX: Duration = Duration::from_secs(40);

/// Clocks drift for no longer than this.
const RUN_SECONDS_MAX: u64 = 300;

/// The plan of a single-cluster run.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    #[serde(with = "super::json_u64")]
    pub seed: u64,
    pub cluster: Founding,
    pub weather: LinkProfile,
    pub load: Load,
    #[serde(default)]
    pub properties: Properties,
    pub steps: Vec<Timed>,
    /// How long each poll of a task takes, in nanoseconds.
    #[serde(default)]
    pub poll_ns: u64,
}

impl Plan {
    /// The time from the beginning of the load to that of the healing.
    pub(super) fn faults_for(&self) -> Duration {
        let last_ms = self.steps.iter().map(|timed| timed.at_ms).max().unwrap_or(0);
        FAULTS_FOR.max(Duration::from_millis(last_ms + 500))
    }
}

/// The initial configuration of a cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Founding {
    pub nodes: u64,
    pub sizes: Sizes,
    /// Of each node's clocks, in parts per million.
    pub drift_ppm: Vec<i64>,
    /// Of each node's wall clock, in milliseconds.
    pub ahead_ms: Vec<i64>,
    #[serde(default)]
    pub placement: Placement,
    /// Whether the nodes give their logs a journal.
    #[serde(default)]
    pub journal: bool,
}

impl Founding {
    /// How far a node's wall clock is from the true time at most, unless it jumps.
    pub(super) fn clock_error(&self) -> Duration {
        let largest = |all: &[i64]| all.iter().map(|one| one.unsigned_abs()).max().unwrap_or(0);
        let drift = Duration::from_micros(largest(&self.drift_ppm) * RUN_SECONDS_MAX);
        Duration::from_millis(largest(&self.ahead_ms)) + drift
    }
}

/// Storage settings, small enough that rotation, snapshots and purging happen within seconds.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sizes {
    pub tail_bytes: usize,
    pub database_bytes: u64,
    pub snapshot_log_bytes: u64,
    pub payload_cache_bytes: usize,
    /// Time between rounds of a log's writer.
    pub pump_us: u64,
    /// The records in memory beyond which a leader seals pages; `None`: the default, which no run reaches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_records_max: Option<u64>,
}

/// A fault and when it begins.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Timed {
    /// After the load began.
    pub at_ms: u64,
    pub step: Step,
}

/// The target of a fault, resolved when it begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Who {
    Leader,
    /// One that does not lead, by number.
    Follower(u64),
    /// A majority, the leader in it or not.
    Majority(bool),
    All,
}

/// How much unsynced data survives a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Left {
    /// All of it, as after a process crash.
    Everything,
    /// None of it, as after a power cut.
    Nothing,
    /// A random part, including torn writes.
    Some,
}

/// Which links a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cut {
    /// All links of the target, in both directions.
    Around(Who),
    /// The target's outbound links.
    From(Who),
    /// The target's inbound links.
    To(Who),
    /// The links between followers.
    BetweenFollowers,
    /// Two sides that share one node.
    Bridge,
    /// Each node reaches only its neighbours in a ring, which are a majority with it.
    Ring,
    /// The links between clients and the target.
    Clients(Who),
}

/// A fault, including its duration, so that removing one step does not affect the others.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// Processes die and are started again.
    Crash {
        who: Who,
        left: Left,
        silent: bool,
        for_ms: u64,
    },
    /// Power is cut after a given number of further disk operations.
    CutPowerWithin {
        who: Who,
        changes: u64,
        for_ms: u64,
    },
    /// Power is cut a given number of disk operations after a file is removed.
    CutPowerAtRemoval {
        who: Who,
        changes: u64,
        for_ms: u64,
    },
    /// A process is stopped gracefully and restarted.
    Restart {
        who: Who,
        for_ms: u64,
    },
    Partition {
        cut: Cut,
        for_ms: u64,
    },
    /// The links pass small writes. A stream carries nothing from its first large write on.
    StallLarge {
        cut: Cut,
        for_ms: u64,
    },
    Storm {
        weather: LinkProfile,
        for_ms: u64,
    },
    /// One node's links are bad.
    BadLink {
        who: Who,
        weather: LinkProfile,
        for_ms: u64,
    },
    SlowDisk {
        who: Who,
        longest_ms: u64,
        for_ms: u64,
    },
    FailingSync {
        who: Who,
        for_ms: u64,
    },
    FullDisk {
        who: Who,
        for_ms: u64,
        /// Bytes that stay free.
        #[serde(default)]
        leave: u64,
    },
    /// A process dies, one bit on its disk flips, and it is started again.
    FlipBit {
        who: Who,
        #[serde(with = "super::json_u64")]
        choice: u64,
    },
    /// A process dies, its whole log vanishes from the disk, and it is started again.
    LoseLog {
        who: Who,
    },
    /// A wall clock jumps.
    Clock {
        who: Who,
        ahead_ms: i64,
    },
    Transfer,
    /// A node joins.
    Grow,
    /// A node is removed, if enough remain.
    Shrink {
        who: Who,
    },
    /// A consumer's filter, its admin's or its `on_filter_error` is changed. This is no fault.
    Edit {
        consumer: String,
        to: Definition,
    },
}

impl Step {
    /// Its name in coverage and records.
    pub fn name(&self) -> &'static str {
        match self {
            Step::Crash { left: Left::Everything, .. } => "kill",
            Step::Crash { .. } => "power-cut",
            Step::CutPowerWithin { .. } => "power-cut-midway",
            Step::CutPowerAtRemoval { .. } => "power-cut-at-removal",
            Step::Restart { .. } => "restart",
            Step::Partition { cut, .. } => cut.name(),
            Step::StallLarge { .. } => "stall-large",
            Step::Storm { .. } => "storm",
            Step::BadLink { .. } => "bad-link",
            Step::SlowDisk { .. } => "slow-disk",
            Step::FailingSync { .. } => "failing-sync",
            Step::FullDisk { .. } => "full-disk",
            Step::FlipBit { .. } => "flip-bit",
            Step::LoseLog { .. } => "lost-log",
            Step::Clock { .. } => "clock-jump",
            Step::Transfer => "transfer",
            Step::Grow => "grow",
            Step::Shrink { .. } => "shrink",
            Step::Edit { .. } => "edit",
        }
    }
}

impl Cut {
    fn name(self) -> &'static str {
        match self {
            Cut::Around(_) => "partition",
            Cut::From(_) | Cut::To(_) => "one-way-partition",
            Cut::BetweenFollowers => "partial-partition",
            Cut::Bridge => "bridge-partition",
            Cut::Ring => "ring-partition",
            Cut::Clients(_) => "clients-cut-off",
        }
    }
}

/// Draws the plan of a seed.
pub fn draw(seed: u64) -> Plan {
    let mut rng = fastrand::Rng::with_seed(seed ^ 0xa9_0e_dc_75);
    let rng = &mut rng;
    let nodes = *pick(rng, &[3, 3, 3, 5]);
    let baseline = LinkProfile {
        latency_us: rng.u64(50..1500),
        jitter_us: rng.u64(0..1500),
        loss_per_mille: 0,
    };
    let (journal, poll_ns) = journal_and_poll_ns(seed);
    let plan = Plan {
        seed,
        cluster: Founding { journal, ..founding(rng, nodes) },
        weather: baseline,
        load: Load {
            once: seed % 5 == 3,
            cancellations: seed.is_multiple_of(5),
            histories: seed % 5 == 2,
            versions: seed % 3 == 2,
            history_once: seed % 3 == 2,
            ..with_jobs(exclusive(qualified(load(rng), seed), seed), seed)
        },
        properties: Properties::default(),
        steps: steps(rng),
        poll_ns,
    };
    let additions = [
        add_filters,
        add_properties,
        place,
        add_stalls,
        add_quotas,
        leave_one_supplier,
        add_sealing,
        leave_only_defaults,
    ];
    additions.into_iter().fold(plan, |plan, add| add(plan))
}

/// Gives two seeds of three a journal, and each the time of a poll. Uses separate random numbers.
pub fn journal_and_poll_ns(seed: u64) -> (bool, u64) {
    let rng = &mut fastrand::Rng::with_seed(seed ^ 0x70_11_71_3e);
    (rng.u8(..3) > 0, *pick(rng, &[1_000, 1_500, 3_000]))
}

/// A cluster of so many nodes.
pub fn founding(rng: &mut fastrand::Rng, nodes: u64) -> Founding {
    Founding {
        nodes,
        sizes: Sizes {
            tail_bytes: 1 << rng.u32(14..21),
            database_bytes: 1 << rng.u32(15..20),
            snapshot_log_bytes: 1 << rng.u32(16..21),
            payload_cache_bytes: 1 << rng.u32(12..22),
            pump_us: *pick(rng, &[300, 1_000, 3_000]),
            event_records_max: None,
        },
        drift_ppm: (0..nodes).map(|_| rng.i64(-200..=200)).collect(),
        ahead_ms: (0..nodes).map(|_| *pick(rng, &[0, 0, 40, -300, 5_000])).collect(),
        placement: Placement::default(),
        journal: false,
    }
}

pub fn pick<'a, T>(rng: &mut fastrand::Rng, from: &'a [T]) -> &'a T {
    &from[rng.usize(..from.len())]
}

fn load(rng: &mut fastrand::Rng) -> Load {
    let supplier = |number: u32, rng: &mut fastrand::Rng| SupplierSpec {
        lane: match rng.bool() {
            true => LaneKind::Named(format!("lane-{number}")),
            false => LaneKind::Fresh,
        },
        rate: rng.u64(10..120),
        in_flight: rng.usize(1..200),
        bytes: Span::bytes(8, *pick(rng, &[64, 400, 2_000])),
        deadline_ms: *pick(rng, &[1_000, 5_000, 30_000]),
        crash_every: rng.bool().then(|| Span::ms(1_000, 6_000)),
        ..SupplierSpec::default()
    };
    let consumer = |number: u32, rng: &mut fastrand::Rng| {
        let behaviour = if rng.u8(0..4) == 0 { Behaviour::good() } else { behaviour(rng) };
        ConsumerSpec {
            mode: if rng.u8(0..3) == 0 { Mode::Pull } else { Mode::Push },
            clients: rng.u32(1..4),
            // Clocks may run 10 % slow. Leases must still expire well before `stuck_after`.
            ack_wait_ms: rng.u64(600..2_000),
            max_deliveries: *pick(rng, &[0, 0, 5]),
            max_in_flight: *pick(rng, &[8, 64, 4_096]),
            credit: *pick(rng, &[4, 64, 512]),
            behaviour,
            ..ConsumerSpec::new(&format!("worker-{number}"))
        }
    };
    Load {
        suppliers: (0..rng.u32(1..4)).map(|number| supplier(number, rng)).collect(),
        consumers: (0..rng.u32(1..4)).map(|number| consumer(number, rng)).collect(),
        listeners: (0..rng.u32(0..2)).map(|_| ListenerSpec::new("tail")).collect(),
        ..Load::default()
    }
}

/// Adds QoS to half of the seeds: event priorities and times, consumer orders and limits, and an
/// operator. Uses separate random numbers, so the rest of the plan is unaffected.
fn qualified(mut load: Load, seed: u64) -> Load {
    if (seed >> 1) & 1 == 0 {
        return load;
    }
    let rng = &mut fastrand::Rng::with_seed(seed ^ 0x0a_5c_ed_09);
    for supplier in &mut load.suppliers {
        supplier.asks =
            if rng.u8(..4) > 0 { EventQosSpec::mixed() } else { EventQosSpec::default() };
    }
    for consumer in &mut load.consumers {
        consumer.qos = draw_beginning(rng);
    }
    let (every, suspended) = (Span::ms(50, *pick(rng, &[300, 1_500])), Span::ms(50, 1_200));
    load.operator = (rng.u8(..4) > 0).then_some(OperatorSpec { every, suspended });
    load
}

/// Makes some consumers exclusive in a quarter of the seeds. Also uses separate random numbers.
fn exclusive(mut load: Load, seed: u64) -> Load {
    if (seed >> 2) & 3 == 0 {
        let rng = &mut fastrand::Rng::with_seed(seed ^ 0xec_1c_51_5e);
        for consumer in load.consumers.iter_mut().filter(|_| rng.bool()) {
            consumer.clients += 1;
            consumer.qos.insert("exclusive_consumer".into(), "true".into());
        }
    }
    load
}

/// Adds a consumer with slow jobs and long leases to two seeds of three.
fn with_jobs(mut load: Load, seed: u64) -> Load {
    if !seed.is_multiple_of(3) {
        let rng = &mut fastrand::Rng::with_seed(seed ^ 0x10_b5_1e_a5);
        let mode = *pick(rng, &[Mode::Push, Mode::Pull]);
        let mut jobs = ConsumerSpec::of_jobs("jobs", mode, 1_500);
        jobs.commit_leases = mode == Mode::Pull && rng.u8(..3) == 0;
        load.consumers.push(jobs);
    }
    load
}

fn behaviour(rng: &mut fastrand::Rng) -> Behaviour {
    Behaviour {
        nack: *pick(rng, &[0.0, 0.02, 0.2]),
        hold: *pick(rng, &[0.0, 0.0, 0.02]),
        terminate: *pick(rng, &[0.0, 0.0, 0.01]),
        stall: *pick(rng, &[0.0, 0.005]),
        vanish_every: rng.bool().then(|| Span::ms(1_000, 5_000)),
        ..Behaviour::default()
    }
}

/// Draws the active kinds of faults, independently of each other, and their frequency.
fn steps(rng: &mut fastrand::Rng) -> Vec<Timed> {
    let mut kinds: Vec<fn(&mut fastrand::Rng) -> Step> = Vec::new();
    for kind in KINDS {
        if rng.u8(0..100) < 35 {
            kinds.push(*kind);
        }
    }
    if kinds.is_empty() {
        kinds.push(crash);
    }
    let count = rng.u64(1..14);
    let mut steps: Vec<Timed> = (0..count)
        .map(|_| Timed {
            at_ms: rng.u64(0..FAULTS_FOR.as_millis() as u64 - 500),
            step: pick(rng, &kinds)(rng),
        })
        .collect();
    steps.sort_by_key(|timed| timed.at_ms);
    steps
}

/// Faults that neither damage data nor change the membership.
pub const OUTAGES: &[fn(&mut fastrand::Rng) -> Step] =
    &[crash, crash, midway, at_removal, restart, partition, slow_disk, clock_jump, |_| {
        Step::Transfer
    }];

const KINDS: &[fn(&mut fastrand::Rng) -> Step] = &[
    crash,
    crash,
    midway,
    at_removal,
    restart,
    partition,
    partition,
    storm,
    bad_link,
    slow_disk,
    |rng| Step::FailingSync { who: who(rng), for_ms: rng.u64(100..2_000) },
    |rng| Step::FullDisk {
        who: who(rng),
        for_ms: rng.u64(100..4_000),
        leave: *pick(rng, &[0, 0, 20_000, 60_000]),
    },
    |rng| Step::FlipBit { who: one(rng), choice: rng.u64(..) },
    |rng| Step::LoseLog { who: one(rng) },
    clock_jump,
    |_| Step::Transfer,
    |_| Step::Grow,
    |rng| Step::Shrink { who: one(rng) },
];

fn one(rng: &mut fastrand::Rng) -> Who {
    if rng.bool() { Who::Leader } else { Who::Follower(rng.u64(0..8)) }
}

fn who(rng: &mut fastrand::Rng) -> Who {
    match rng.u8(0..10) {
        0 => Who::All,
        1 => Who::Majority(true),
        2 => Who::Majority(false),
        _ => one(rng),
    }
}

fn crash(rng: &mut fastrand::Rng) -> Step {
    Step::Crash {
        who: who(rng),
        left: *pick(rng, &[Left::Everything, Left::Nothing, Left::Some, Left::Some]),
        silent: rng.bool(),
        for_ms: rng.u64(1..3_000),
    }
}

fn midway(rng: &mut fastrand::Rng) -> Step {
    Step::CutPowerWithin { who: who(rng), changes: rng.u64(0..60), for_ms: rng.u64(1..1_500) }
}

fn at_removal(rng: &mut fastrand::Rng) -> Step {
    Step::CutPowerAtRemoval { who: who(rng), changes: rng.u64(0..5), for_ms: rng.u64(1..1_500) }
}

fn clock_jump(rng: &mut fastrand::Rng) -> Step {
    Step::Clock { who: one(rng), ahead_ms: *pick(rng, &[-60_000, -500, 300, 10_000, 3_600_000]) }
}

fn restart(rng: &mut fastrand::Rng) -> Step {
    Step::Restart { who: one(rng), for_ms: rng.u64(1..1_000) }
}

fn partition(rng: &mut fastrand::Rng) -> Step {
    let cut = match rng.u8(0..8) {
        0 | 1 => Cut::Around(who(rng)),
        2 => Cut::From(one(rng)),
        3 => Cut::To(one(rng)),
        4 => Cut::BetweenFollowers,
        5 => Cut::Bridge,
        6 => Cut::Ring,
        _ => Cut::Clients(one(rng)),
    };
    Step::Partition { cut, for_ms: rng.u64(100..5_000) }
}

fn storm(rng: &mut fastrand::Rng) -> Step {
    Step::Storm { weather: bad_profile(rng), for_ms: rng.u64(200..4_000) }
}

fn bad_link(rng: &mut fastrand::Rng) -> Step {
    Step::BadLink { who: one(rng), weather: bad_profile(rng), for_ms: rng.u64(200..4_000) }
}

fn bad_profile(rng: &mut fastrand::Rng) -> LinkProfile {
    LinkProfile {
        latency_us: *pick(rng, &[200, 5_000, 60_000]),
        jitter_us: *pick(rng, &[100, 20_000, 150_000]),
        loss_per_mille: *pick(rng, &[0, 10, 100, 300]),
    }
}

fn slow_disk(rng: &mut fastrand::Rng) -> Step {
    Step::SlowDisk {
        who: who(rng),
        longest_ms: *pick(rng, &[10, 80, 400, 1_500]),
        for_ms: rng.u64(200..4_000),
    }
}
