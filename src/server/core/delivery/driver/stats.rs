//! Questions about the driver's consumers and proxies.

use std::collections::{BTreeMap, BTreeSet};

use super::{AttachedConsumer, Driver};
use crate::core::delivery::MachinePair;
use crate::core::delivery::consumers::{ConsumerSource, Page};
use crate::core::delivery::handle::ProxyStats;
use crate::core::delivery::request::{ConsumerId, SessionId};
use crate::core::dispatch::{Attachment, Explanation, StateView, TurnStats};
use crate::types::{ChannelId, Outcome, ProxyId, Seq, Timestamp};
use crate::wire::admin::{LegLedger, ProxyBacklog};

impl Driver {
    /// Explains a proxy and one of its events, with each consumer identified by its session.
    pub(crate) fn explain(
        &mut self,
        state: &impl StateView,
        proxy: ProxyId,
        seq: Option<Seq>,
        now: Timestamp,
    ) -> Option<Explanation<SessionId>> {
        let explanation = self.dispatcher.explain(state, proxy, seq, now)?;
        Some(explanation.named(|key| self.consumers.get(key).map(|bound| bound.id.session)))
    }

    /// A proxy's pending events by state. `None` if there is no such proxy.
    pub(crate) fn backlog(
        &mut self,
        state: &MachinePair,
        id: ProxyId,
        now: Timestamp,
    ) -> Option<ProxyBacklog> {
        let (pending, mut backlog) = (state.pending(id), ProxyBacklog::default());
        let recorded = state.of_proxy(id).proxy(id)?.delayed(now);
        if pending > 0 {
            let (leased, delayed) = self.dispatcher.leased_and_delayed(state, id, recorded, now)?;
            // Events that a purge has settled leave the window a moment later.
            backlog.leased = leased.min(pending);
            backlog.delayed = delayed.min(pending - backlog.leased);
            backlog.ready = pending - backlog.leased - backlog.delayed;
        }
        Some(backlog)
    }

    /// The ledger of a bridge's proxy. `None` if there is no such proxy.
    pub(crate) fn leg_ledger(
        &mut self,
        state: &MachinePair,
        id: ProxyId,
        now: Timestamp,
    ) -> Option<LegLedger> {
        let machine = state.of_proxy(id);
        let counts = machine.proxy(id)?.counts();
        let (due, oldest) = self.dispatcher.due(state, id, now)?;
        Some(LegLedger {
            pending: state.pending(id),
            due,
            oldest_ms: oldest.map_or(0, |oldest| now.millis_since(oldest)),
            discarded: counts.get(Outcome::Discarded),
            expired: counts.get(Outcome::Expired),
            spared_bytes: machine.spared_bytes(id),
        })
    }

    /// Statistics of these durable proxies.
    pub fn stats(&self, proxies: &[ProxyId], now: Timestamp) -> BTreeMap<ProxyId, ProxyStats> {
        proxies.iter().map(|id| (*id, self.proxy_stats(*id, now))).collect()
    }

    /// Statistics of one durable proxy.
    pub(in crate::core::delivery) fn proxy_stats(&self, id: ProxyId, now: Timestamp) -> ProxyStats {
        let TurnStats { turns, longest_wait_ms, waiting_since } = self.dispatcher.turn_stats(id);
        ProxyStats {
            in_flight: self.dispatcher.in_flight(id),
            clients: self.dispatcher.clients(id),
            turns,
            waiting_ms: waiting_since.map_or(0, |since| now.millis_since(since)),
            longest_wait_ms,
            standby: self.dispatcher.standby(id),
        }
    }

    /// Statistics of the plain subscribers, summed by channel.
    pub fn subscriber_stats(&self, now: Timestamp) -> BTreeMap<ChannelId, ProxyStats> {
        let mut all = BTreeMap::<ChannelId, ProxyStats>::new();
        for (key, bound) in &self.consumers {
            let Attachment::Volatile { channel, .. } = bound.attachment else { continue };
            let turn_stats = self.dispatcher.subscriber_turns(channel, *key);
            let waiting_ms = turn_stats.waiting_since.map_or(0, |since| now.millis_since(since));
            let stats = all.entry(channel).or_default();
            stats.clients += 1;
            stats.turns += turn_stats.turns;
            stats.waiting_ms = stats.waiting_ms.max(waiting_ms);
            stats.longest_wait_ms = stats.longest_wait_ms.max(turn_stats.longest_wait_ms);
        }
        all
    }

    /// The durable proxies that have clients, or had since the last call.
    pub fn take_active(&mut self) -> BTreeSet<ProxyId> {
        let durable = |bound: &AttachedConsumer| match bound.attachment {
            Attachment::Durable(proxy) => Some(proxy),
            Attachment::Volatile { .. } => None,
        };
        let here = self.consumers.values().filter_map(durable);
        std::mem::take(&mut self.visited).into_iter().chain(here).collect()
    }

    /// Number of plain subscribers, by channel.
    pub fn subscribers(&self) -> BTreeMap<ChannelId, usize> {
        let mut subscribers = BTreeMap::new();
        for bound in self.consumers.values() {
            if let Attachment::Volatile { channel, .. } = bound.attachment {
                *subscribers.entry(channel).or_insert(0) += 1;
            }
        }
        subscribers
    }

    /// Up to `most` consumers from `first` on.
    pub(in crate::core::delivery) fn consumer_page(
        &self,
        first: ConsumerId,
        most: usize,
    ) -> Page<ConsumerSource, ConsumerId> {
        let mut all = self.bound.range(first..).filter_map(|(_, key)| self.consumers.get(key));
        let item = |bound: &AttachedConsumer| match bound.attachment {
            Attachment::Durable(proxy) => (bound.id, ConsumerSource::Proxy(proxy)),
            Attachment::Volatile { channel, .. } => (bound.id, ConsumerSource::Channel(channel)),
        };
        let items = all.by_ref().take(most).map(item).collect();
        Page { items, next: all.next().map(|bound| bound.id) }
    }

    /// The events in flight at each attached consumer that has any, for the proxies from `first`
    /// on. The page ends after the proxy with which it has visited `budget` proxies and events.
    pub(in crate::core::delivery) fn in_flight_page(
        &self,
        first: ProxyId,
        budget: usize,
    ) -> Page<u64, ProxyId> {
        let (counts, next) = self.dispatcher.count_in_flight(first, budget);
        let attached = |(key, events)| Some((self.consumers.get(&key)?.id, events));
        Page { items: counts.into_iter().filter_map(attached).collect(), next }
    }

    /// Number of consumers attached.
    pub fn consumers(&self) -> usize {
        self.consumers.len()
    }
}
