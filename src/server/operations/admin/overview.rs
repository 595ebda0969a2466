//! The admin operations that report totals, a page of channels, and the nodes without any channel.

mod clocks;
mod differences;
mod expiring;
mod letters;
mod near_limits;
mod settings;
mod troubled;

use std::cmp::Reverse;
use std::net::SocketAddr;
use std::time::Instant;

use self::clocks::Reading;
pub(super) use self::clocks::median_offset_ms;
use self::differences::ComparedNode;
use super::context::AdminContext;
use super::report::last_seq;
use super::state::last_hour::{Counts, SAMPLE_EVERY};
use super::status::{MEMBER_WAIT, unreachable_report};
use crate::adapters::webhook::{self, State};
use crate::core::access::{Need, Principal};
use crate::core::delivery::MachinePair;
use crate::core::machine::Channel;
use crate::support::env::Runtime;
use crate::types::{ChannelId, Name, Outcome, limits};
use crate::wire::admin::{
    AdminServiceClient, ChannelCounts, ChannelOrder, ChannelSummary, ChannelTotals, ComparedValues,
    FailingWebhook, NodeEntry, NodeList, OVERVIEW_CHANNELS_MAX, OVERVIEW_WEBHOOKS_MAX, Overview,
    OverviewQuery, StretchedTiming, UnfinishedUpgrade,
};

impl AdminContext {
    /// Reports the totals and one page of the channels that `principal` may see.
    pub(crate) async fn overview(&self, principal: &Principal, query: &OverviewQuery) -> Overview {
        if query.times_only {
            let mut times = self.times();
            if principal.meets(Need::Monitor) {
                times.compared = Some(self.compared_values());
                times.key_index_builds = self.key_index_builds();
            }
            return times;
        }
        let is_monitor = principal.meets(Need::Monitor);
        let (principal, query, admin) = (principal.clone(), query.clone(), self.clone());
        let today = self.date();
        let read = move |machines: MachinePair<'_>| {
            let mut overview = admin.times();
            add_channels(&mut overview, &machines, &principal, &query);
            add_webhooks(&mut overview, &machines, &principal, admin.webhook_handle());
            overview.letter_warnings = letters::warnings(machines.replicated(), &principal);
            overview.limit_warnings = near_limits::warnings(&machines, &principal);
            if is_monitor {
                overview.expiry_warnings = expiring::warnings(machines.replicated(), today);
            }
            if query.last_hour || query.last_hour_of.is_some() {
                let channels = summed_channels(&machines, &principal, query.last_hour_of.as_ref());
                overview.last_hour =
                    admin.last_hour().lock().sums(admin.env().monotonic(), &channels);
            }
            let candidates = troubled::candidates(&machines, &principal, &overview.channels);
            (overview, candidates)
        };
        let (mut overview, candidates) = self.read_copy(read).await;
        self.add_troubled(&mut overview, &candidates).await;
        overview.publishes_refused = self.replica().lacks_room().map(|nodes| {
            let cause = "too few nodes have free disk space";
            if is_monitor { format!("{cause}: {nodes}") } else { cause.to_string() }
        });
        overview.held = self.check_released().is_err();
        if let Some(lack) = self.replica().lacks_memory() {
            overview.publishes_refused.get_or_insert(lack);
        }
        if is_monitor {
            overview.archives = self.archives();
            overview.stalled_schedules = self.stalled_schedules().await.unwrap_or_default();
        }
        overview
    }

    /// Records the channels' rates and backlogs. Never completes.
    pub(crate) async fn record_last_hour(self) {
        loop {
            tokio::time::sleep(SAMPLE_EVERY).await;
            if self.leadership().leader.is_none() {
                self.last_hour().lock().interrupt();
                continue;
            }
            let counts = self.read_copy(counts_by_channel).await;
            self.last_hour().lock().record(self.env().monotonic(), counts);
        }
    }

    /// An overview with nothing but the cluster's identity, the clocks and the timing.
    fn times(&self) -> Overview {
        let mut overview = Overview::default();
        overview.cluster_id = Some(self.cluster());
        overview.cluster_name = self.local().cluster_name();
        overview.time_ms = self.env().wall().as_millis() as u64;
        overview.cluster_time_ms = self.leadership().tenure.map(|_| self.date().0 / 1000);
        overview.stretched_timing = self.replica().times().stretch.map(|stretch| {
            StretchedTiming::new(self.me(), stretch.cause.name().into(), stretch.to_string())
        });
        overview
    }

    fn compared_values(&self) -> ComparedValues {
        let audits = self.replica().recent_audits();
        let mut values = ComparedValues::default();
        values.settings = self.local().compared_settings();
        values.hashes = audits.iter().map(|(index, audit)| (*index, audit.hash)).collect();
        values.ledger_wrong = audits.last().is_some_and(|(_, audit)| !audit.ledger_ok);
        values.setting_warnings = settings::warnings(self);
        values
    }

    /// Reports all members, with their clocks, timing and differences. They are asked in parallel.
    pub(crate) async fn node_list(&self) -> NodeList {
        let began = Instant::now();
        let mut times = self.times();
        times.compared = Some(self.compared_values());
        times.key_index_builds = self.key_index_builds();
        let own_times = Some((Reading::new(&times, began, began), times));
        let here = NodeEntry::new(self.node_report(), self.http_url());
        let ask = |service: AdminServiceClient, context| async move {
            let node = match service.node_status(context).await? {
                Ok(node) => node,
                Err(why) => return Ok(Err(why)),
            };
            let http_url = async { service.http_url(context).await.map(|url| url.ok().flatten()) };
            let times = async {
                let (mut query, sent) = (OverviewQuery::default(), Instant::now());
                (query.stale, query.times_only) = (true, true);
                let times = service.overview(context, query).await.ok()?.ok()?;
                Some((Reading::new(&times.value, began, sent), times.value))
            };
            let (http_url, times) = futures::join!(http_url, times);
            Ok(Ok((NodeEntry::new(node, http_url?), times)))
        };
        let (mut nodes, mut readings) = (Vec::new(), Vec::new());
        let mut stretched_timing = Vec::new();
        let mut compared = Vec::new();
        let mut key_index_builds = Vec::new();
        let here = std::future::ready(Ok((here, own_times)));
        for (info, answer) in self.ask_all(MEMBER_WAIT, here, ask).await {
            let silent = |why| (NodeEntry::new(unreachable_report(&info, &why), None), None);
            let (node, times) = answer.unwrap_or_else(silent);
            let (reading, times) = times.unwrap_or_default();
            stretched_timing.extend(times.stretched_timing);
            key_index_builds.extend(times.key_index_builds);
            if let Some(values) = times.compared {
                let release = node.report.release.clone();
                compared.push(ComparedNode { id: info.member.id, release, values });
            }
            nodes.push(node);
            readings.extend(reading.map(|reading| (info.member.id, reading)));
        }
        let leadership = self.leadership();
        let leader = leadership.leader.map(|leader| leader.id);
        let mut list = NodeList::new(self.cluster(), leader, leadership.term, nodes);
        list.clocks = clocks::report(&readings);
        list.stretched_timing = stretched_timing;
        list.key_index_builds = key_index_builds;
        list.cluster_name = self.local().cluster_name();
        list.differences = differences::find(&compared);
        list.setting_warnings =
            compared.into_iter().flat_map(|node| node.values.setting_warnings).collect();
        // A node that has applied no tenure yet does not know the cluster's protocol.
        if self.replica().read(|machine| machine.tenure().0 > 0) {
            let members = list.nodes.iter().map(|node| &node.report);
            list.unfinished_upgrade =
                UnfinishedUpgrade::of(self.replica().cluster_protocol(), members);
        }
        list
    }

    /// Where this node serves HTTP.
    pub(crate) fn http_url(&self) -> Option<String> {
        let (scheme, bound) = self.local().http_port()?;
        let address = match &self.deployment().advertise_host {
            Some(host) => format!("{host}:{}", bound.port()),
            None => reachable(bound, &self.replica().member().client_addr),
        };
        Some(format!("{scheme}://{address}"))
    }
}

fn add_channels(
    overview: &mut Overview,
    machines: &MachinePair,
    principal: &Principal,
    query: &OverviewQuery,
) {
    let visible = machines.all_channels().filter(|channel| is_listed(machines, principal, channel));
    let mut channels: Vec<_> = visible.map(|channel| summary(machines, channel)).collect();
    let only_read = machines.all_channels().filter(|channel| {
        let name = channel.name();
        !name.is_system() && principal.meets(Need::Read(name)) && !principal.meets(Need::View(name))
    });
    channels.extend(only_read.map(summary_for_reader));
    channels.iter().for_each(|channel| add(&mut overview.totals, channel));
    let search = query.search.trim().to_ascii_lowercase();
    if !search.is_empty() {
        channels.retain(|channel| channel.name.as_str().to_ascii_lowercase().contains(&search));
    }
    overview.matched = channels.len() as u64;
    overview.channels = page(channels, query);
}

/// The right `read` shows no proxy, no setting and no dead letter.
fn summary_for_reader(channel: &Channel) -> ChannelSummary {
    let mut counts = ChannelCounts::default();
    counts.accepted = channel.accepted();
    counts.retained = channel.retained().events;
    counts.retained_bytes = channel.retained().bytes;
    let mut summary = ChannelSummary::new(channel.name().clone(), counts);
    summary.best_effort = channel.admission().best_effort;
    summary.proxies_hidden = true;
    summary.last_seq = last_seq(channel);
    summary
}

fn counts_by_channel(machines: MachinePair<'_>) -> Counts {
    machines
        .all_channels()
        .map(|channel| (channel.id(), summary(&machines, channel).counts))
        .collect()
}

/// The sorted ids of the channels in the totals, or of `only`, as far as `principal` may see them.
fn summed_channels(
    machines: &MachinePair,
    principal: &Principal,
    only: Option<&Name>,
) -> Vec<ChannelId> {
    let channels = machines.all_channels().filter(|channel| match only {
        Some(name) => channel.name() == name && principal.meets(Need::View(name)),
        None => is_listed(machines, principal, channel),
    });
    let mut ids: Vec<ChannelId> = channels.map(Channel::id).collect();
    ids.sort_unstable();
    ids
}

fn add_webhooks(
    overview: &mut Overview,
    machines: &MachinePair,
    principal: &Principal,
    webhooks: &webhook::Handle,
) {
    let all =
        machines.replicated().webhooks().filter_map(|(proxy, _)| webhooks.status(proxy.first_id()));
    let failing = all.filter(|status| matches!(status.state, State::Failing | State::Blocked));
    for status in failing.filter(|status| principal.meets(Need::View(&status.channel))) {
        overview.totals.failing_webhooks += 1;
        if overview.failing_webhooks.len() < OVERVIEW_WEBHOOKS_MAX {
            // The text of an endpoint's answer can quote an event.
            let failure = status.last_failure.map(|answer| match answer.status {
                Some(code) => format!("HTTP {code}"),
                None => answer.text,
            });
            let reason = status.reason.or(failure).unwrap_or_default();
            let state = status.state.as_str().into();
            let webhook = FailingWebhook::new(status.channel, status.proxy, state, reason);
            overview.failing_webhooks.push(webhook);
        }
    }
}

/// The address of a port for other machines. One that is bound to all interfaces takes the host that the
/// node advertises to its clients.
fn reachable(bound: SocketAddr, client_addr: &str) -> String {
    match client_addr.rsplit_once(':') {
        Some((host, _)) if bound.ip().is_unspecified() => format!("{host}:{}", bound.port()),
        _ => bound.to_string(),
    }
}

/// A dead-letter channel is listed only for a caller that does not see the channel it belongs to.
fn is_listed(machines: &MachinePair, principal: &Principal, channel: &Channel) -> bool {
    let (name, sees) = (channel.name(), |name: &Name| principal.meets(Need::View(name)));
    let origin = name.as_str().strip_suffix(limits::DEAD_LETTER_SUFFIX);
    let origin =
        origin.and_then(|name| machines.replicated().channel_by_name(&Name::new(name).ok()?));
    sees(name)
        && !name.is_system()
        && !channel.is_attempts()
        && !origin.is_some_and(|origin| sees(origin.name()))
}

fn summary(machines: &MachinePair, channel: &Channel) -> ChannelSummary {
    let (machine, mut counts) = (machines.of(channel.id()), ChannelCounts::default());
    for proxy in machine.proxies(channel.id()) {
        counts.proxies += 1;
        counts.acked += proxy.counts().get(Outcome::Acked);
        counts.pending += machine.pending(proxy);
    }
    (counts.accepted, counts.pending_bytes) = (channel.accepted(), channel.pending().bytes);
    (counts.retained, counts.retained_bytes) =
        (channel.retained().events, channel.retained().bytes);
    let letters = match channel.is_dead_letters() {
        true => Some(channel),
        false => machine.channel_by_name(&channel.name().dead_letter()),
    };
    counts.dead_letters = letters.map_or(0, Channel::dead_letter_count);
    let mut summary = ChannelSummary::new(channel.name().clone(), counts);
    (summary.best_effort, summary.full) = (channel.admission().best_effort, channel.is_full());
    summary.max_queue_bytes = channel.admission().max_queue_bytes;
    summary.replay_allowance_bytes = channel.allowance().bytes;
    summary.waiting_bytes = channel.unclaimed().bytes;
    summary.last_seq = last_seq(channel);
    summary
}

fn add(totals: &mut ChannelTotals, channel: &ChannelSummary) {
    totals.channels += 1;
    totals.full_channels += u64::from(channel.full);
    let (sum, counts) = (&mut totals.counts, &channel.counts);
    sum.proxies += counts.proxies;
    sum.accepted += counts.accepted;
    sum.acked += counts.acked;
    sum.pending += counts.pending;
    sum.pending_bytes += counts.pending_bytes;
    sum.retained += counts.retained;
    sum.retained_bytes += counts.retained_bytes;
    sum.dead_letters += counts.dead_letters;
}

fn page(mut channels: Vec<ChannelSummary>, query: &OverviewQuery) -> Vec<ChannelSummary> {
    let rank = |channel: &ChannelSummary| match query.order {
        ChannelOrder::Pending => Reverse(channel.counts.pending),
        ChannelOrder::DeadLetters => Reverse(channel.counts.dead_letters),
        ChannelOrder::Fullness if channel.full => Reverse(u64::MAX),
        ChannelOrder::Fullness => Reverse(fullness(channel)),
        _ => Reverse(0),
    };
    let order =
        |a: &ChannelSummary, b: &ChannelSummary| (rank(a), &a.name).cmp(&(rank(b), &b.name));
    let end = query.offset.saturating_add(query.max.min(OVERVIEW_CHANNELS_MAX));
    if end < channels.len() as u64 {
        channels.select_nth_unstable_by(end as usize, order);
        channels.truncate(end as usize);
    }
    channels.sort_unstable_by(order);
    channels.split_off(query.offset.min(channels.len() as u64) as usize)
}

/// The used share of the queue, in billionths.
fn fullness(channel: &ChannelSummary) -> u64 {
    let queued = channel.counts.pending_bytes.saturating_sub(channel.replay_allowance_bytes);
    let queued = queued.max(channel.waiting_bytes);
    (queued as f64 * 1e9 / channel.max_queue_bytes.max(1) as f64) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_follow_each_other_in_the_order_asked_for() {
        let channel = |(name, pending, dead_letters, max_queue_bytes)| {
            let mut counts = ChannelCounts::default();
            (counts.pending, counts.dead_letters) = (pending, dead_letters);
            counts.pending_bytes = pending;
            let mut channel = ChannelSummary::new(Name::new(name).unwrap(), counts);
            channel.max_queue_bytes = max_queue_bytes;
            channel
        };
        let channels =
            [("d", 5, 0, 10), ("b", 0, 1, 0), ("c", 5, 2, 20), ("a", 1, 0, 1)].map(channel);
        for (order, offset, max, names) in [
            (ChannelOrder::Name, 0, 50, "abcd"),
            (ChannelOrder::Name, 1, 2, "bc"),
            (ChannelOrder::Name, 3, 2, "d"),
            (ChannelOrder::Name, 0, 0, ""),
            (ChannelOrder::Name, u64::MAX, u64::MAX, ""),
            (ChannelOrder::Pending, 0, 3, "cda"),
            (ChannelOrder::DeadLetters, 1, 3, "bad"),
            (ChannelOrder::Fullness, 0, 4, "adcb"),
        ] {
            let mut query = OverviewQuery::default();
            (query.order, query.offset, query.max) = (order, offset, max);
            let page = page(channels.to_vec(), &query);
            assert_eq!(
                page.iter().map(|c| c.name.as_str()).collect::<String>(),
                names,
                "{query:?}"
            );
        }
    }

    #[test]
    fn a_port_on_all_interfaces_takes_the_advertised_host() {
        for (bound, client_addr, address) in [
            ("127.0.0.1:7403", "events1:7400", "127.0.0.1:7403"),
            ("0.0.0.0:7403", "events1:7400", "events1:7403"),
            ("[::]:7403", "[2001:db8::1]:7400", "[2001:db8::1]:7403"),
        ] {
            assert_eq!(reachable(bound.parse().unwrap(), client_addr), address);
        }
    }
}
