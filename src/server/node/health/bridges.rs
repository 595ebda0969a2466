//! The metrics of bridges and member clusters.

use crate::support::metrics::Sample;
use crate::wire::admin::{BridgeDetailList, BridgeList, ClusterEntry};

/// Only the leader reports these, because bridges run there.
pub(super) fn metrics(list: &BridgeList, details: &BridgeDetailList, sample: &mut Sample) {
    for bridge in &list.bridges {
        let details = details.bridges.get(&bridge.name).cloned().unwrap_or_default();
        let labels = [("bridge", bridge.name.as_str())];
        for (name, help, value) in [
            (
                "bridge_running",
                "Whether all legs carry events, or stand by.",
                matches!(bridge.state.as_str(), "running" | "standby").into(),
            ),
            ("bridge_lag_events", "Due events that wait to be carried.", bridge.lag_events as f64),
            ("bridge_lag_seconds", "How long the oldest due event has waited.", bridge.lag_s),
            (
                "bridge_lag_known",
                "Whether the lag is reported by the sources, and no estimate.",
                details.lag_known.into(),
            ),
        ] {
            sample.gauge_of(name, help, &labels, value);
        }
        for (name, help, value) in [
            ("bridge_sent", "Events given to the destination.", bridge.sent),
            ("bridge_settled", "Events that the destination has.", bridge.settled),
            ("bridge_deduplicated", "Events the destination had.", bridge.deduplicated),
            ("bridge_echo_refused", "Events not sent where they had been.", bridge.echo_refused),
            ("bridge_dead_lettered", "Events refused for good.", bridge.dead_lettered),
            ("bridge_hops_refused", "Events that may not be passed on.", bridge.hops_refused),
            (
                "bridge_discarded",
                "Events that a limit of its proxies has discarded.",
                details.discarded,
            ),
            ("bridge_expired", "Events that have expired at its proxies.", details.expired),
            ("bridge_proxies_lost", "Imports that found their proxy gone.", bridge.proxies_lost),
            ("bridge_saved_bytes", "Bytes of events of other types.", bridge.bytes_saved),
        ] {
            sample.counter_of(name, help, &labels, value as f64);
        }
    }
}

/// A member that has never reported has no series.
pub(super) fn member_metrics(clusters: &[ClusterEntry], sample: &mut Sample) {
    for cluster in clusters.iter().filter(|cluster| cluster.member) {
        let Some(age_ms) = cluster.last_seen_ms else { continue };
        let labels = [("member", cluster.name.as_str())];
        let help = "The time since the last report of a member cluster.";
        sample.gauge_of("member_last_contact_seconds", help, &labels, age_ms as f64 / 1e3);
    }
}
