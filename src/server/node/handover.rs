//! Connects the handover of an overloaded leader to a node's settings and metrics.

use super::context::NodeContext;
use crate::core::consensus::{Replica, Timings};
use crate::operations::handover::{self, Cause, Handle};
use crate::support::env::TokioRuntime;
use crate::support::metrics::Sample;

/// Measures this node, and hands over when it leads and is overloaded.
pub fn run(
    context: &NodeContext,
    replica: Replica<TokioRuntime>,
    handle: Handle,
) -> impl Future<Output = ()> + use<> {
    let credentials = context.ports.credentials.clone();
    handover::run(handover::Options {
        replica,
        announcer: context.ports.access.announcer().clone(),
        handle,
        stays: Box::new(move || credentials.settings().stay_if_overloaded),
    })
}

/// Adds the measurements, and what has followed from them.
pub fn metrics(handle: &Handle, timings: &Timings, sample: &mut Sample) {
    let Timings { syncs, scheduling, .. } = timings;
    for (name, help, value) in [
        ("log_syncs", "Syncs of appended entries.", syncs.count as f64),
        ("log_sync_seconds", "Time that log syncs took.", syncs.total.as_secs_f64()),
        ("scheduling_probes", "Measurements of the wait for a processor.", scheduling.count as f64),
        ("scheduling_delay_seconds", "Measured processor waits.", scheduling.total.as_secs_f64()),
    ] {
        sample.counter(name, help, value);
    }
    for cause in Cause::ALL {
        let labels = [("cause", cause.as_str())];
        let help = "Whether this node leads and is several times slower than another voter.";
        let is_overloaded = handle.overloaded() == Some(cause);
        sample.gauge_of("leader_overloaded", help, &labels, is_overloaded.into());
        let help = "Handovers by this node because it was overloaded.";
        sample.counter_of("overload_handovers", help, &labels, handle.handovers(cause) as f64);
    }
}
