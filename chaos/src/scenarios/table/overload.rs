//! Scenarios for the handover of an overloaded leader, and for nodes at their limits.

use std::time::Duration;

use super::{DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::pressure::Pressure;
use crate::faults::slow_disk::SlowDisk;
use crate::faults::starve::Starve;
use crate::faults::target::Target;
use crate::invariants::Rules;
use crate::scenarios::{Plan, Round, Scenario, TestbedNeeds};
use crate::testbed::DiskKind;
use crate::workloads::{Behaviour, ConsumerSpec, Load, Span, SupplierSpec};

const SHIMMED: TestbedNeeds = TestbedNeeds { shim: true, ..PLAIN };

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "slow-leader",
        guards: "a leader whose syncs take 100 ms longer hands over once, and within 30 s publishes \
                 take at most twice their normal time",
        testbed: SHIMMED,
        seconds: 45,
        load: |_| steady(100),
        plan: |_| once(Fault::SlowDisk(SlowDisk { whom: Target::Leader, sync_ms: 100 })),
        rules: relieved_in_time,
        required: &[("overloads_handed_over", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "starved-leader",
        guards: "a leader that gets a fifth of its processor time hands over once, and within 30 s \
                 publishes take at most twice their normal time",
        seconds: 45,
        load: |_| steady(100),
        plan: |_| once(Fault::Starve(Starve { whom: Target::Leader, run_ms: 20, period_ms: 100 })),
        rules: relieved_in_time,
        required: &[("overloads_handed_over", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "equal-load",
        guards: "a busy leader stays while all nodes are equally starved, sync equally slowly, or \
                 both",
        testbed: SHIMMED,
        load: |_| steady(500),
        plan: all_alike,
        rules: |rules| rules.leader_stays = true,
        required: &[("fault:starve(all, 40 of 100 ms)", 2), ("fault:slow_disk(all, 30 ms)", 2)],
        ..DEFAULT
    },
    Scenario {
        name: "pressure",
        guards: "a backlog, a history, ids, large events, events without a proxy and dead letters each fill \
                 the nodes, and go: publishes resume within 30 s although a few events survive, \
                 and idle nodes write next to nothing",
        testbed: TestbedNeeds {
            disks: DiskKind::Auto,
            disk_bytes: 1 << 30,
            // Nearly all of a backlog is sealed, so that only the space of its pages can end a shortage.
            config: "memory_bytes_max = \"256MiB\"\nfree_space_floor = \"256MiB\"\n\
                     event_records_max = 16384\n",
            ..PLAIN
        },
        seconds: 720,
        load: |_| {
            // The suppliers end early, so that the cluster can be idle.
            let mut load = steady(100);
            load.suppliers.iter_mut().for_each(|supplier| supplier.events_max = 1000);
            load
        },
        plan: |_| {
            let all = [
                Pressure::Ids,
                Pressure::LargeEvents,
                Pressure::Unconsumed,
                Pressure::DeadLetters,
                Pressure::History,
                Pressure::Backlog,
            ];
            Plan::of(Span::ms(0, 0), all.map(|one| (Fault::Pressure(one), Span::ms(0, 0))))
                .at_most(6)
        },
        rules: |rules| rules.rss_bytes_max = 256 << 20,
        required: &[("fault:pressure(backlog)", 1)],
        ..DEFAULT
    },
];

fn relieved_in_time(rules: &mut Rules) {
    rules.relieved_within = Some(Duration::from_secs(30));
}

/// Ten seconds that show the normal latency, and then a fault that outlasts the time limit.
fn once(fault: Fault) -> Plan {
    Plan::of(Span::ms(10_000, 10_000), [(fault, Span::ms(35_000, 35_000))]).at_most(1)
}

/// Each round lasts long enough for a handover.
fn all_alike(_: &mut fastrand::Rng) -> Plan {
    let starve = || Fault::Starve(Starve { whom: Target::All, run_ms: 40, period_ms: 100 });
    let slow = || Fault::SlowDisk(SlowDisk { whom: Target::All, sync_ms: 30 });
    let lasts = Span::ms(16_000, 20_000);
    let mut plan = Plan::of(Span::ms(0, 3_000), [(starve(), lasts), (slow(), lasts)]);
    plan.rounds.push(Round::one(starve(), lasts).and(Span::ms(0, 0), slow(), lasts));
    plan
}

/// Two suppliers of this rate each, and a consumer. No client misbehaves, so that latency depends
/// on the cluster alone.
fn steady(rate: u64) -> Load {
    let supplier = SupplierSpec { rate, ..SupplierSpec::default() };
    let worker = ConsumerSpec { behaviour: Behaviour::good(), ..ConsumerSpec::new("worker") };
    Load {
        suppliers: vec![supplier.clone(), supplier],
        consumers: vec![worker],
        listeners: Vec::new(),
        ..Load::default()
    }
}
