//! The seeds in which one supplier publishes delayed events one at a time.
//!
//! Under other loads a leader reads its clock during nearly every commit, which hides an error in how it
//! keeps time from one entry to the next.

use super::plan::{Plan, Step};
use super::quotas::Quotas;
use crate::workloads::{ConsumerSpec, Load, Span, SupplierSpec};

/// Faults come this much later, because lateness is judged only until the first.
const CALM_MS: u64 = 5_000;

/// Gives every tenth seed this load in place of its own, and right clocks.
pub fn leave_one_supplier(mut plan: Plan) -> Plan {
    if plan.seed % 10 != 7 {
        return plan;
    }
    let bytes = plan.load.suppliers[0].bytes;
    let supplier = SupplierSpec { bytes, ..SupplierSpec::lone(200, Span::ms(2_000, 3_000)) };
    plan.load = Load {
        suppliers: vec![supplier],
        consumers: vec![ConsumerSpec::punctual()],
        listeners: Vec::new(),
        ..Load::default()
    };
    plan.properties.diverting.clear();
    plan.properties.quotas = Quotas::default();
    plan.cluster.ahead_ms.fill(0);
    plan.steps.retain(|timed| !matches!(timed.step, Step::Edit { .. }));
    plan.steps.iter_mut().for_each(|timed| timed.at_ms += CALM_MS);
    plan
}
