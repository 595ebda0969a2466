//! Scenarios in which all disks are slow, or all links long, from the founding to the last fault.

use super::crashes::kill;
use super::{DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::failover::Failover;
use crate::faults::redeploy::{How, Redeploy};
use crate::faults::target::Target;
use crate::scenarios::{Plan, Round, Scenario, TestbedNeeds};
use crate::testbed::{Delays, NetworkKind};
use crate::workloads::{Load, Span};

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "throttled-disks",
        guards: "with syncs of 100 ms, 1 s or 300 ms (seed 0, 1, 2, and so on) on all nodes, a cluster \
                 forms, keeps its leader, replaces a killed or frozen one, restarts and takes in a node",
        testbed: TestbedNeeds { delays: &[disks(100), disks(1_000), disks(300)], ..FOUNDERS },
        ..DELAYED
    },
    Scenario {
        name: "long-links",
        guards: "with round trips of 70, 300 or 150 ms (seed 0, 1, 2, and so on) between all nodes, a \
                 cluster forms, keeps its leader, replaces a killed or frozen one, restarts and takes \
                 in a node",
        testbed: TestbedNeeds { delays: &[links(70), links(300), links(150)], ..FOUNDERS },
        ..DELAYED
    },
];

/// Nodes with default settings that found their cluster together.
const FOUNDERS: TestbedNeeds =
    TestbedNeeds { network: NetworkKind::Auto, shim: true, orchestrated: true, ..PLAIN };

const DELAYED: Scenario = Scenario {
    load: patient,
    plan: outages,
    rules: |rules| rules.leader_stays_between_faults = true,
    required: &[
        ("fault:kill(leader)", 1),
        ("fault:pause(leader)", 1),
        ("fault:kill(all)", 1),
        ("fault:redeploy(wipe follower)", 1),
    ],
    ..DEFAULT
};

const fn disks(sync_ms: u32) -> Delays {
    Delays { round_trip_ms: 0, sync_ms }
}

const fn links(round_trip_ms: u32) -> Delays {
    Delays { round_trip_ms, sync_ms: 0 }
}

/// The usual clients. Suppliers wait out a failover, and live long enough to get answers.
fn patient(_: &mut fastrand::Rng) -> Load {
    let mut load = Load::default();
    for supplier in &mut load.suppliers {
        supplier.rate = 100;
        supplier.deadline_ms = 60_000;
        supplier.crash_every = supplier.crash_every.map(|_| Span::ms(8_000, 16_000));
    }
    load
}

/// Each kind of outage in turn, with a long steady stretch before the pause.
fn outages(_: &mut fastrand::Rng) -> Plan {
    let briefly = Span::ms(0, 1_000);
    let steady = Span::ms(20_000, 20_000);
    let rounds = vec![
        Round::one(Fault::Failover(Failover { pauses: false }), briefly),
        Round::default().and(steady, Fault::Failover(Failover { pauses: true }), briefly),
        Round::one(kill(Target::All), briefly),
        Round::one(Fault::Redeploy(Redeploy { how: How::Wipe, whom: Target::Follower }), briefly),
    ];
    Plan { rounds, ..Plan::of(Span::ms(4_000, 6_000), []) }
}
