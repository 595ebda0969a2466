//! The scenario for transactions, schedules and subjects.

use super::crashes::kill;
use super::{BUSY_SNAPSHOTS, DEFAULT};
use crate::faults::Fault;
use crate::faults::partition::{Cut, Partition};
use crate::faults::pause::Pause;
use crate::faults::target::Target;
use crate::scenarios::{Plan, Scenario};
use crate::workloads::{Load, Span, SupplierSpec};

pub const ALL: &[Scenario] = &[Scenario {
    name: "once-through-failovers",
    guards: "while leaders die, hang and are cut off, a pipeline of transactions has one result for \
             each input, a schedule accounts for each second once, and reads of subjects are \
             linearizable",
    testbed: BUSY_SNAPSHOTS,
    load: |_| {
        // Few events, but large enough for a snapshot every few seconds.
        let supplier =
            SupplierSpec { rate: 30, bytes: Span::bytes(16, 16_000), ..SupplierSpec::default() };
        Load { once: true, suppliers: vec![supplier], ..Load::default() }
    },
    plan: |_| {
        let faults = [
            (kill(Target::Leader), Span::ms(300, 1_500)),
            (Fault::Pause(Pause { whom: Target::Leader }), Span::ms(2_000, 3_000)),
            (Fault::Partition(Partition { cut: Cut::IsolateLeader }), Span::ms(2_000, 3_000)),
            // Long enough for the schedule to miss a second.
            (kill(Target::All), Span::ms(2_000, 3_000)),
        ];
        Plan::of(Span::ms(1_000, 2_000), faults)
    },
    required: &[
        ("fault:kill(leader)", 1),
        ("fault:pause(leader)", 1),
        ("pipeline_results", 20),
        ("transactions_too_late", 1),
        ("seconds_fired", 5),
        ("seconds_missed", 1),
        ("subjects_read", 20),
    ],
    ..DEFAULT
}];
