//! The metrics of durable proxies, of which only so many have series of their own.

use std::collections::BTreeMap;

use super::{filters, webhooks};
use crate::adapters::webhook;
use crate::core::machine::{Channel, Machine, Proxy};
use crate::operations::admin::unevaluated;
use crate::support::metrics::Sample;
use crate::types::{Outcome, ProxyActivity, ProxyId};
use crate::wire::admin::ProxyBacklog;

pub(super) type Backlogs = BTreeMap<ProxyId, ProxyBacklog>;

/// The label `consumer` of the sums over a channel's omitted proxies. No proxy can have this name.
const OMITTED: &str = "(omitted)";
const PENDING_HELP: &str = "Events a durable consumer has not settled.";

/// The proxies that have series of their own: the oldest. So the choice is the same on all nodes and
/// in all scrapes, and a new proxy takes no other's place.
pub(super) struct Selection<'a> {
    facts: &'a Machine,
    backlogs: Option<&'a Backlogs>,
    /// The id that the oldest omitted proxy was created with.
    first_omitted: Option<ProxyId>,
}

impl<'a> Selection<'a> {
    /// Chooses the proxies, and adds the metrics that tell of the choice.
    pub fn new(
        facts: &'a Machine,
        backlogs: Option<&'a Backlogs>,
        max: u32,
        sample: &mut Sample,
    ) -> Self {
        let mut ids: Vec<_> = facts.all_proxies().map(Proxy::first_id).collect();
        let omitted = ids.len().saturating_sub(max as usize);
        let help = "The most durable consumers that have series of their own.";
        sample.gauge("metrics_proxies_max", help, max.into());
        let help = "Durable consumers that have no series of their own.";
        sample.gauge("metrics_proxies_omitted", help, omitted as f64);
        let first_omitted = (omitted > 0).then(|| *ids.select_nth_unstable(max as usize).1);
        Selection { facts, backlogs, first_omitted }
    }

    fn has(&self, proxy: &Proxy) -> bool {
        self.first_omitted.is_none_or(|omitted| proxy.first_id() < omitted)
    }

    /// Adds the series of a channel's proxies. `machine` is the one that has the channel's events.
    pub fn channel_metrics(&self, machine: &Machine, channel: &Channel, sample: &mut Sample) {
        let (mut pending, mut not_evaluated) = (None, None);
        for proxy in machine.proxies(channel.id()) {
            if self.has(proxy) {
                let backlog = self.backlogs.map(|all| all.get(&proxy.id()).copied());
                proxy_metrics(
                    machine,
                    channel,
                    proxy,
                    backlog.map(Option::unwrap_or_default),
                    sample,
                );
                continue;
            }
            *pending.get_or_insert(0) += machine.pending(proxy);
            if proxy.content_filter().is_some() {
                *not_evaluated.get_or_insert(0) += unevaluated(machine, proxy);
            }
        }
        // Only gauges are summed. A sum of counters would fall when a proxy is deleted, which
        // Prometheus takes for a restart followed by a burst.
        let labels = [("channel", channel.name().as_str()), ("consumer", OMITTED)];
        if let Some(pending) = pending {
            sample.gauge_of("pending", PENDING_HELP, &labels, pending as f64);
        }
        if let Some(events) = not_evaluated {
            filters::unevaluated_metric(labels, events, sample);
        }
    }

    /// Adds the series about the proxies' jobs.
    pub fn activity_metrics(&self, all: &BTreeMap<ProxyId, ProxyActivity>, sample: &mut Sample) {
        let seconds = |ms: u64| ms as f64 / 1000.0;
        for proxy in self.facts.all_proxies().filter(|proxy| self.has(proxy)) {
            let found = all.get(&proxy.id()).zip(self.facts.channel(proxy.channel()));
            let Some((activity, channel)) = found else { continue };
            let labels =
                [("channel", channel.name().as_str()), ("consumer", proxy.name().as_str())];
            let help = "Attempts that failed.";
            sample.counter_of("failed_attempts", help, &labels, activity.failed_attempts as f64);
            let help = "Time for which the oldest pending event has been due.";
            sample.gauge_of("oldest_due_seconds", help, &labels, seconds(activity.oldest_due_ms));
            let help = "Time for which the longest running job has run.";
            let longest = seconds(activity.longest_running_ms);
            sample.gauge_of("longest_running_seconds", help, &labels, longest);
        }
    }

    /// Adds the series of the webhooks that run on this node.
    pub fn webhook_metrics(&self, running: &webhook::Handle, sample: &mut Sample) {
        let chosen = self.facts.webhooks().filter(|(proxy, _)| self.has(proxy));
        for status in chosen.filter_map(|(proxy, _)| running.status(proxy.first_id())) {
            webhooks::metrics(&status, sample);
        }
    }
}

fn proxy_metrics(
    machine: &Machine,
    channel: &Channel,
    proxy: &Proxy,
    backlog: Option<ProxyBacklog>,
    sample: &mut Sample,
) {
    let labels = [("channel", channel.name().as_str()), ("consumer", proxy.name().as_str())];
    let offered = machine.offered(proxy) as f64;
    sample.counter_of("offered", "Events offered to a durable consumer.", &labels, offered);
    sample.gauge_of("pending", PENDING_HELP, &labels, machine.pending(proxy) as f64);
    let states = backlog.map(|backlog| {
        [("ready", backlog.ready), ("leased", backlog.leased), ("delayed", backlog.delayed)]
    });
    for (state, events) in states.into_iter().flatten() {
        let labels = [labels[0], labels[1], ("state", state)];
        sample.gauge_of("backlog", "Pending events, by state.", &labels, events as f64);
    }
    filters::proxy_metrics(machine, proxy, labels, sample);
    for outcome in Outcome::ALL {
        let labels = [labels[0], labels[1], ("outcome", outcome.as_str())];
        let ended = proxy.counts().get(outcome) as f64;
        sample.counter_of("settled", "Events settled, by outcome.", &labels, ended);
    }
}
