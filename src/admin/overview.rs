//! The admin operations that report totals, a page of channels, and the nodes without any channel.

use std::cmp::Reverse;
use std::net::SocketAddr;
use std::time::Duration;

use super::context::{AdminContext, MEMBER_WAIT, unreachable_report};
use super::report::last_seq;
use crate::access::{Need, Principal};
use crate::delivery::MachinePair;
use crate::env::Runtime;
use crate::machine::Channel;
use crate::transport::Net;
use crate::types::{Name, Outcome, limits};
use crate::wire::admin::{
    AdminServiceClient, ChannelCounts, ChannelOrder, ChannelSummary, ChannelTotals, NodeEntry,
    NodeList, OVERVIEW_CHANNELS_MAX, OVERVIEW_SINCE, Overview, OverviewQuery,
};

impl<N: Net> AdminContext<N> {
    /// Reports the totals and one page of the channels that `principal` may see.
    pub async fn overview(&self, principal: &Principal, query: &OverviewQuery) -> Overview {
        let (principal, query, env) = (principal.clone(), query.clone(), self.env().clone());
        self.read_copy(move |machines| overview(&machines, &principal, &query, env.wall())).await
    }

    /// Reports all members, which are asked in parallel.
    pub async fn node_list(&self) -> NodeList {
        let here = std::future::ready(Ok(NodeEntry::new(self.node_report(), self.http_url())));
        let ask = |service: AdminServiceClient, context| async move {
            let status = service.node_status(context).await?;
            let http_url = match &status {
                // An older node would drop the connection.
                Ok(node) if node.protocol >= OVERVIEW_SINCE => {
                    service.http_url(context).await?.ok()
                }
                _ => None,
            };
            Ok(status.map(|node| NodeEntry::new(node, http_url.flatten())))
        };
        let answers = self.ask_all(MEMBER_WAIT, here, ask).await;
        let nodes = answers.into_iter().map(|(info, answer)| {
            answer.unwrap_or_else(|why| NodeEntry::new(unreachable_report(&info, &why), None))
        });
        let leadership = self.leadership();
        let leader = leadership.leader.map(|leader| leader.id);
        NodeList::new(self.cluster(), leader, leadership.term, nodes.collect())
    }

    /// Where this node serves HTTP.
    pub fn http_url(&self) -> Option<String> {
        let (scheme, bound) = self.local().http_port()?;
        Some(format!("{scheme}://{}", reachable(bound, &self.replica().member().client_addr)))
    }
}

fn overview(
    machines: &MachinePair,
    principal: &Principal,
    query: &OverviewQuery,
    wall: Duration,
) -> Overview {
    let mut overview = Overview::default();
    overview.time_ms = wall.as_millis() as u64;
    let visible = machines.all_channels().filter(|channel| is_listed(machines, principal, channel));
    let mut channels: Vec<_> = visible.map(|channel| summary(machines, channel)).collect();
    channels.iter().for_each(|channel| add(&mut overview.totals, channel));
    let search = query.search.trim().to_ascii_lowercase();
    if !search.is_empty() {
        channels.retain(|channel| channel.name.as_str().to_ascii_lowercase().contains(&search));
    }
    overview.matched = channels.len() as u64;
    overview.channels = page(channels, query);
    overview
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
    let origin = origin.and_then(|name| machines.facts.channel_by_name(&Name::new(name).ok()?));
    sees(name) && !name.is_system() && !origin.is_some_and(|origin| sees(origin.name()))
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
    (channel.counts.pending_bytes as f64 * 1e9 / channel.max_queue_bytes.max(1) as f64) as u64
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
