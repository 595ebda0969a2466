//! Loop prevention: an event that came over a bridge is skipped for every bridge to a cluster that
//! it has already passed. This covers local exports and the imports of member clusters.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::machine::channel::dedup::TakerChange;
use crate::machine::federation::bridge::is_of_bridge;
use crate::machine::has_passed;
use crate::machine::{Bridge, Machine, Publish, Published, block};
use crate::types::{ChannelId, ClusterId, Name, Outcome, ProxyId, Route, Seq, SeqRanges};

impl Machine {
    /// Settles newly accepted events as `skipped` for the proxies that lead back. Left pending
    /// behind a stalled bridge, they would take up room for nothing.
    pub(super) fn skip_loops(&mut self, publish: &Publish, answer: &Published) {
        if self.bridges.is_empty() && self.member_clusters.is_empty() {
            return;
        }
        let outbound_proxies = self.outbound_proxies(publish);
        if outbound_proxies.is_empty() {
            return;
        }
        let placed = placed(publish, answer);
        for (proxy, peer) in outbound_proxies {
            let back = placed.iter().filter(|(_, route)| has_passed(route, peer));
            let looping: SeqRanges = back.map(|(seq, _)| *seq).collect();
            if looping.is_empty() {
                continue;
            }
            self.change_takers_of_pending(proxy, &looping, TakerChange::Declines);
            self.skip(publish.channel, &looping, Outcome::Skipped, |other| other == proxy);
        }
        if let Some(channel) =
            self.channels.get_mut(&publish.channel).filter(|_| !placed.is_empty())
        {
            Arc::make_mut(channel).trim(self.stamp);
        }
    }

    /// The bridge proxies of the channel, each with the cluster that it leads to.
    fn outbound_proxies(&self, publish: &Publish) -> Vec<(ProxyId, ClusterId)> {
        let Some(channel) = self.channel(publish.channel) else { return Vec::new() };
        let way_out = |bridge: &Bridge| {
            Some((channel.proxy(&bridge.export_proxy())?, bridge.pinned_clusters()?.peer))
        };
        let out = self.bridges().filter(|bridge| bridge.exports(channel.name()));
        let mut ways: Vec<_> = out.filter_map(way_out).collect();
        if !self.member_clusters.is_empty()
            && block::events(publish).any(|event| Route::read(&event).is_some())
        {
            ways.extend(self.imports_of_members(publish.channel));
        }
        ways
    }

    /// The proxies that bridges of member clusters import from, with those clusters.
    fn imports_of_members(&self, channel: ChannelId) -> Vec<(ProxyId, ClusterId)> {
        let known = self.member_clusters().filter_map(|m| Some((m.admin(), m.cluster?)));
        let clusters: BTreeMap<Name, ClusterId> = known.collect();
        let imports = self.proxies(channel).filter(|proxy| is_of_bridge(proxy.name()));
        imports.filter_map(|proxy| Some((proxy.id(), *clusters.get(proxy.admin())?))).collect()
    }
}

/// The sequences and routes of the newly accepted events that came over a bridge.
fn placed(publish: &Publish, answer: &Published) -> Vec<(Seq, Route)> {
    let places = answer.runs.iter().flat_map(|run| {
        (0..run.count).map(|i| (!run.duplicate).then(|| run.first_seq.saturating_add(i.into())))
    });
    let events = block::events(publish).zip(places);
    events.filter_map(|(event, place)| Some((place?, Route::read(&event)?))).collect()
}
