//! How near the cluster and this node are to the limits that all users share.

use crate::core::access::Kind;
use crate::core::delivery::MachinePair;
use crate::node::ports::Ports;
use crate::support::metrics::Sample;
use crate::types::limits::BEST_EFFORT_MEMORY_BYTES;

pub(super) fn state_metrics(machines: &MachinePair, sample: &mut Sample) {
    for (limit, used, max) in machines.replicated().capacities() {
        add(limit, used, max, sample);
    }
    for (user, lanes) in machines.replicated().lanes_by_user() {
        sample.gauge_of(
            "user_lanes",
            "Lanes remembered, by user.",
            &[("user", user)],
            lanes as f64,
        );
    }
    let channels = machines.transient.into_iter().flat_map(|machine| machine.memory_by_channel());
    let used = channels.map(|(_, bytes)| bytes).sum();
    add("best_effort_memory", used, BEST_EFFORT_MEMORY_BYTES as usize, sample);
}

pub(super) fn connection_metrics(ports: &Ports, sessions_max: usize, sample: &mut Sample) {
    let connections = &ports.access.connections;
    add("connections", connections.total(Kind::Data), sessions_max, sample);
    add("open_files", ports.used_descriptors(), ports.descriptors, sample);
    if let Some(routes) = ports.api.routes() {
        let max = routes.api().options().connections_max;
        add("http_connections", connections.total(Kind::Http), max, sample);
    }
}

fn add(limit: &str, used: usize, max: usize, sample: &mut Sample) {
    let help = "The used share of a limit that all users share.";
    sample.gauge_of("cluster_limit_usage", help, &[("limit", limit)], used as f64 / max as f64);
}
