//! The seeds that run with nothing but default settings, and start their consumers late.

use super::plan::{Plan, Step};
use super::properties::Properties;
use crate::workloads::defaults::DefaultsSpec;
use crate::workloads::{EventQosSpec, ListenerSpec, Load, SupplierSpec};

/// Gives a third of the seeds this load in place of its own. They come in runs of seven, because other parts
/// of a plan go by the seed's remainders.
///
/// One supplier stays, on a channel that never gets a proxy, for the invariants that look at the disks.
pub fn leave_only_defaults(mut plan: Plan) -> Plan {
    if plan.seed / 7 % 3 != 2 {
        return plan;
    }
    let rng = &mut fastrand::Rng::with_seed(plan.seed ^ 0xde_fa_01_75);
    let first = plan.load.suppliers.swap_remove(0);
    plan.load = Load {
        suppliers: vec![SupplierSpec { asks: EventQosSpec::default(), ..first }],
        consumers: Vec::new(),
        listeners: vec![ListenerSpec::new("tail")],
        defaults: Some(DefaultsSpec { burst: 0, late_ms: rng.u64(1_000..10_000) }),
        patience: plan.load.patience,
        ..Load::default()
    };
    plan.properties = Properties::default();
    plan.cluster.sizes.event_records_max = None;
    plan.steps.retain(|timed| !matches!(timed.step, Step::Edit { .. }));
    plan
}
