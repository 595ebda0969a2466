//! The scenario for the cluster's time.

use super::{DEFAULT, PLAIN};
use crate::scenarios::{Scenario, TestbedNeeds};
use crate::workloads::{ConsumerSpec, Load, Span, SupplierSpec};

pub const ALL: &[Scenario] = &[Scenario {
    name: "lone-supplier",
    guards: "the cluster keeps true time while one supplier publishes some hundred events a second, \
             one at a time: their stamps are right, and their delays end on time",
    seconds: 20,
    // A leader can lose time between readings that are only microseconds apart.
    testbed: TestbedNeeds { shim: true, stepped_clocks: true, ..PLAIN },
    load: |_| Load {
        suppliers: vec![SupplierSpec::lone(800, Span::ms(10_000, 11_000))],
        consumers: vec![ConsumerSpec::punctual()],
        listeners: Vec::new(),
        ..Load::default()
    },
    required: &[("stamps_judged", 1_000), ("dues_not_early", 1_000), ("dues_not_late", 1_000)],
    ..DEFAULT
}];
