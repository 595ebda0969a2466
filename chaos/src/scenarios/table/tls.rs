//! Scenarios under TLS.

use super::DEFAULT;
use super::crashes::kill;
use super::links::NETWORK;
use crate::faults::Fault;
use crate::faults::rotation::{Rotation, Step};
use crate::faults::target::Target;
use crate::scenarios::{Plan, Scenario, TestbedNeeds};
use crate::workloads::{Load, Span};

pub const ALL: &[Scenario] = &[Scenario {
    name: "certificate-rotation",
    guards: "certificates and their CA are replaced under load without a closed connection or an \
             election, a bad file changes nothing, and failover works at every stage",
    testbed: TestbedNeeds { tls: true, ..NETWORK },
    load: connected,
    plan: change_of_ca,
    required: &[
        ("fault:rotation(renew)", 2),
        ("fault:rotation(trust_both)", 1),
        ("fault:rotation(new_ca)", 1),
        ("fault:rotation(bad_file)", 1),
        ("fault:rotation(drop_old_ca)", 1),
        ("fault:kill(leader)", 3),
        ("connections_watched", 50),
    ],
    ..DEFAULT
}];

/// Connections outlive a reload, so only the kills make nodes and clients use the new files.
fn change_of_ca(_: &mut fastrand::Rng) -> Plan {
    let rotation = |step| (Fault::Rotation(Rotation { step }), Span::ms(0, 0));
    let kill = || (kill(Target::Leader), Span::ms(300, 800));
    let faults = [
        rotation(Step::Renew),
        kill(),
        rotation(Step::TrustBoth),
        rotation(Step::NewCa),
        rotation(Step::BadFile),
        kill(),
        rotation(Step::Renew),
        rotation(Step::DropOldCa),
        kill(),
    ];
    Plan::of(Span::ms(100, 300), faults)
}

/// The mixed load, but no client closes its connection.
fn connected(_: &mut fastrand::Rng) -> Load {
    let mut load = Load::default();
    load.suppliers.iter_mut().for_each(|supplier| supplier.crash_every = None);
    load.consumers.iter_mut().for_each(|consumer| consumer.behaviour.vanish_every = None);
    load
}
