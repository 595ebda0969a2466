//! How near each channel is to its limits.

use std::collections::BTreeMap;

use crate::core::delivery::ProxyStats;
use crate::core::machine::{Channel, Machine};
use crate::support::metrics::Sample;
use crate::types::{ChannelId, limits};

/// The clients that count towards limits. Only the leader has any.
pub(super) struct Clients {
    pub subscribers: BTreeMap<ChannelId, ProxyStats>,
    pub suppliers: BTreeMap<ChannelId, u64>,
}

/// Adds a series for each limit that the channel has, and of which it uses anything.
pub(super) fn metrics(
    machine: &Machine,
    channel: &Channel,
    clients: &Clients,
    sample: &mut Sample,
) {
    let id = channel.id();
    let qos = channel.admission();
    let share = |used: u64, max: u64| if max == 0 { 0.0 } else { used as f64 / max as f64 };
    let proxies = channel.proxies().count() as u64;
    let subscribers = clients.subscribers.get(&id).map_or(0, |stats| stats.clients);
    let suppliers = clients.suppliers.get(&id).copied().unwrap_or(0);
    let backlogs =
        machine.proxies(id).map(|proxy| share(machine.pending(proxy), proxy.service().max_events));
    let letters = machine.channel_by_name(&channel.name().dead_letter());
    if letters.is_some() {
        let help =
            "Jobs that were given up, and stay pending until the dead letters have room for them.";
        let labels = [("channel", channel.name().as_str())];
        sample.gauge_of("spent_jobs", help, &labels, machine.spent_jobs(id) as f64);
    }
    if let Some(letters) = letters.filter(|_| !channel.pushes_out_any_letter()) {
        let help = "1 if only those dead letters are pushed out that a proxy has acknowledged.";
        let labels = [("channel", letters.name().as_str())];
        sample.gauge_of("dead_letters_kept_until_acked", help, &labels, 1.0);
    }
    let letters = letters.map(Channel::retained).unwrap_or_default();
    let letters_max = channel.dead_letter_limit();
    let types = channel.offered_types().count() as u64;
    for (limit, usage) in [
        ("max_queue_bytes", share(channel.queued().bytes, qos.max_queue_bytes)),
        ("max_queue_length", share(channel.queued().events, qos.max_queue_length)),
        ("waiting_for_proxy", share(machine.unclaimed_percent(channel), 100)),
        ("max_events_per_consumer", backlogs.fold(0.0, f64::max)),
        ("max_consumers", share(proxies + subscribers, qos.max_consumers)),
        ("max_suppliers", share(suppliers, qos.max_suppliers)),
        ("max_dead_letters", share(letters.events, letters_max.events)),
        ("max_dead_letter_bytes", share(letters.bytes, letters_max.bytes)),
        ("max_subjects", share(channel.subject_usage().events, channel.subject_limit().events)),
        ("keep_last_bytes", share(channel.subject_usage().bytes, channel.subject_limit().bytes)),
        ("proxies", share(proxies, limits::PROXIES_PER_CHANNEL_MAX as u64)),
        ("types", share(types, limits::TYPES_PER_CHANNEL_MAX as u64)),
    ] {
        if usage > 0.0 {
            let labels = [("channel", channel.name().as_str()), ("limit", limit)];
            sample.gauge_of("channel_limit_usage", "The used share of a limit.", &labels, usage);
        }
    }
}
