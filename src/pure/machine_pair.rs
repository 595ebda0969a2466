//! Implements the dispatcher's [`StateView`] over the replicated and the in-memory machine.

use std::sync::Arc;

use crate::dispatch::{FilterView, PageView, ProxyView, SlotView, StateView};
use crate::leases::{JobRecords, LeaseTable};
use crate::machine::{Channel, ContentFilter, Machine, Proxy, RecordedOutcome, Slot, is_of_bridge};
use crate::planted::{Bug, planted};
use crate::seq_set::SeqSet;
use crate::types::{
    ChannelId, Delay, Discard, EventType, Interest, LaneId, OnFilterError, Order, Outcome, ProxyId,
    Scheduling, Seq, SeqRange, SeqRanges, Side, Timestamp, TypeId,
};

/// A consistent view of the replicated machine and the leader's in-memory one.
#[derive(Debug, Clone, Copy)]
pub struct MachinePair<'a> {
    replicated: &'a Machine,
    /// Best-effort channels with their events. The replicated machine has only their definitions.
    pub transient: Option<&'a Machine>,
}

impl<'a> MachinePair<'a> {
    pub fn new(replicated: &'a Machine, transient: Option<&'a Machine>) -> MachinePair<'a> {
        MachinePair { replicated, transient }
    }

    /// The replicated machine.
    pub fn replicated(&self) -> &'a Machine {
        self.replicated
    }

    /// Which machine has the events of this channel.
    pub fn of(&self, channel: ChannelId) -> &'a Machine {
        self.transient
            .filter(|machine| machine.channel(channel).is_some())
            .unwrap_or(self.replicated())
    }

    /// All channels, with their events, by id.
    pub fn all_channels(&self) -> impl Iterator<Item = &'a Channel> {
        self.replicated().channels().filter_map(|channel| self.channel(channel.id()))
    }

    pub(crate) fn channel(&self, channel: ChannelId) -> Option<&'a Channel> {
        self.of(channel).channel(channel)
    }

    /// Which machine has what was published on this lane.
    pub fn of_lane(&self, lane: LaneId) -> &'a Machine {
        self.transient.filter(|machine| machine.lane(lane).is_some()).unwrap_or(self.replicated())
    }

    pub fn of_proxy(&self, proxy: ProxyId) -> &'a Machine {
        self.transient.filter(|machine| machine.proxy(proxy).is_some()).unwrap_or(self.replicated())
    }
}

pub(crate) fn slot_view(slot: Slot) -> SlotView {
    SlotView {
        key: slot.key(),
        size: slot.size,
        accepted: slot.accepted,
        priority: slot.mark.priority,
        start: slot.mark.start,
        stop: slot.mark.stop,
        kind: slot.kind,
        order_key: slot.order_key,
        waiting: slot.waiting,
        again: slot.mark.again,
        is_replay: slot.is_replay(),
    }
}

impl StateView for MachinePair<'_> {
    fn next_unsettled(&self, proxy: ProxyId, from: Seq) -> Option<Seq> {
        self.of_proxy(proxy).next_live(proxy, from)
    }

    fn last_unsettled(&self, proxy: ProxyId, upto: Seq) -> Option<Seq> {
        self.of_proxy(proxy).last_live(proxy, upto)
    }

    fn unsettled_from(&self, proxy: ProxyId, from: Seq) -> Option<SeqRange> {
        self.of_proxy(proxy).live_from(proxy, from)
    }

    fn unsettled_except(&self, proxy: ProxyId, events: &SeqSet) -> SeqSet {
        let mut live = self.of_proxy(proxy).all_live(proxy).unwrap_or_default();
        live.remove_all(events);
        live
    }

    fn is_pending(&self, proxy: ProxyId, seq: Seq) -> bool {
        self.of_proxy(proxy).is_live(proxy, seq)
    }

    fn pending(&self, proxy: ProxyId) -> u64 {
        let machine = self.of_proxy(proxy);
        let live = |proxy: &Proxy| machine.pending(proxy).saturating_sub(proxy.spent().count());
        machine.proxy(proxy).map_or(0, live)
    }

    fn spent(&self, proxy: ProxyId) -> u64 {
        self.replicated.proxy(proxy).map_or(0, |proxy| proxy.spent().count())
    }

    fn slot(&self, channel: ChannelId, seq: Seq) -> Option<SlotView> {
        let mut slot = self.channel(channel)?.slot(seq).map(slot_view)?;
        if planted(Bug::StartForgotten) && slot.key.index < self.replicated().tenure().0 {
            slot.start = Timestamp(0);
        }
        Some(slot)
    }

    fn next_retained(&self, channel: ChannelId, from: Seq) -> Option<(Seq, Option<SlotView>)> {
        let found = self.channel(channel)?;
        let seq = found.next_retained(from)?;
        let Some(mut slot) = self.slot(channel, seq) else { return Some((seq, None)) };
        if found.is_cancelled(seq) || slot.is_erased() {
            slot.stop = Timestamp(1);
        }
        Some((seq, Some(slot)))
    }

    fn sealed_from(&self, channel: ChannelId, from: Seq) -> Option<PageView<'_>> {
        let page = &self.channel(channel)?.sealed_from(from).next()?.page;
        Some(PageView {
            range: page.range,
            first_accepted: page.first_accepted,
            last_accepted: page.last_accepted,
            has_priorities: page.has_priorities,
            has_starts: page.has_starts,
            first_stop: page.first_stop,
            types: &page.types,
        })
    }

    fn page_changes(&self, channel: ChannelId) -> u64 {
        self.channel(channel).map_or(0, Channel::page_changes)
    }

    fn changed_pages(&self, channel: ChannelId, known: u64) -> Option<Vec<SeqRange>> {
        self.channel(channel)?.changed_pages(known)
    }

    fn cancellations(&self, channel: ChannelId) -> u64 {
        self.channel(channel).map_or(0, Channel::cancellations)
    }

    fn early_starts(&self, channel: ChannelId) -> u64 {
        self.channel(channel).map_or(0, Channel::early_starts)
    }

    fn started_early(&self, channel: ChannelId, known: u64) -> Option<Vec<(Seq, Timestamp)>> {
        self.channel(channel)?.started_early(known)
    }

    fn keeps_first(&self, channel: ChannelId) -> bool {
        self.channel(channel).is_some_and(Channel::keeps_first)
    }

    fn keeps_latest(&self, channel: ChannelId) -> bool {
        self.channel(channel).is_some_and(Channel::keeps_latest)
    }

    fn skipping_proxies(&self, channel: ChannelId) -> Vec<ProxyId> {
        let Some(found) = self.channel(channel).filter(|channel| channel.has_subjects()) else {
            return Vec::new();
        };
        let may_skip = |proxy: &&Proxy| {
            !proxy.obsolete.is_empty()
                || (found.keeps_latest() && self.replicated.pending(proxy) > 0)
        };
        self.replicated.proxies(channel).filter(may_skip).map(Proxy::id).collect()
    }

    fn obsolete(&self, proxy: ProxyId) -> Option<&SeqRanges> {
        Some(&self.replicated.proxy(proxy)?.obsolete).filter(|events| !events.is_empty())
    }

    fn superseded_by(&self, proxy: ProxyId, newer: Seq) -> impl Iterator<Item = Seq> {
        self.replicated.superseded_by(proxy, newer)
    }

    fn superseding(&self, proxy: ProxyId, older: Seq) -> impl Iterator<Item = Seq> {
        self.replicated.superseding(proxy, older)
    }

    fn last_events_end(&self, channel: ChannelId, from: Seq) -> Seq {
        let channel = self.channel(channel).filter(|channel| channel.keeps_last());
        channel.filter(|channel| channel.first_retained() == from).map_or(0, Channel::history_start)
    }

    fn marked(&self, channel: ChannelId, from: Seq) -> impl Iterator<Item = (Seq, SlotView)> {
        let marked = self.channel(channel).map(|channel| channel.marked_from(from));
        marked.into_iter().flatten().map(|(seq, slot)| (seq, slot_view(slot)))
    }

    fn active(
        &self,
        channel: ChannelId,
        from: Seq,
        time: Timestamp,
    ) -> impl Iterator<Item = (Seq, SlotView)> {
        let active = self.channel(channel).map(|channel| channel.active_from(from, time));
        active.into_iter().flatten().map(|(seq, slot)| (seq, slot_view(slot)))
    }

    fn first_seq(&self, channel: ChannelId) -> Option<Seq> {
        self.channel(channel).map(|channel| channel.first_seq())
    }

    fn channels(&self) -> Vec<ChannelId> {
        self.replicated().channels().map(|channel| channel.id()).collect()
    }

    fn definitions(&self, channel: ChannelId) -> u64 {
        self.channel(channel).map_or(0, |channel| channel.definitions())
    }

    fn redefined_proxies(&self, channel: ChannelId, known: u64) -> Option<Vec<ProxyId>> {
        self.channel(channel)?.redefined_proxies(known)
    }

    fn proxies(&self, channel: ChannelId) -> Vec<ProxyId> {
        let channel = self.channel(channel);
        channel.map(|channel| channel.proxies().map(|(_, id)| id).collect()).unwrap_or_default()
    }

    fn are_subscribers_suspended(&self, channel: ChannelId) -> bool {
        let channel = self.channel(channel);
        channel.is_some_and(|channel| channel.admins().is_default_suspended(Side::Consumer))
    }

    fn scheduling(&self, channel: ChannelId) -> Scheduling {
        let channel = self.channel(channel);
        channel.map(|channel| channel.admission().scheduling).unwrap_or_default()
    }

    fn overflow(&self, channel: ChannelId) -> Option<(u64, Discard)> {
        let channel = self.channel(channel)?;
        let rules = channel.admission();
        let limited = rules.max_queue_length > 0 && !rules.reject_new_events;
        limited.then(|| {
            // Spent jobs cannot be discarded, so other events would go in their place.
            let spent = self.replicated.spent_jobs(channel.id());
            let excess = channel.pending().events.saturating_sub(rules.max_queue_length);
            (excess.saturating_sub(spent), rules.discard)
        })
    }

    fn types(&self, channel: ChannelId) -> impl Iterator<Item = (TypeId, &Arc<EventType>)> {
        let offered = self.channel(channel).map(|channel| channel.offered_types());
        offered.into_iter().flatten().map(|(id, name, _)| (id, name))
    }

    fn event_type(&self, channel: ChannelId, id: TypeId) -> Option<&Arc<EventType>> {
        self.channel(channel)?.event_type(id)
    }

    fn types_in(
        &self,
        channel: ChannelId,
        range: SeqRange,
    ) -> impl Iterator<Item = (SeqRange, TypeId)> {
        self.channel(channel).map(|channel| channel.types_in(range)).into_iter().flatten()
    }

    fn interest(&self, proxy: ProxyId) -> Interest {
        let machine = self.of_proxy(proxy);
        machine.proxy(proxy).map(|proxy| machine.interest(proxy)).unwrap_or_default()
    }

    fn filter(&self, proxy: ProxyId) -> Option<FilterView> {
        let ContentFilter { revision, watermark, on_error, keeps_unknown } =
            self.of_proxy(proxy).proxy(proxy)?.content_filter()?;
        Some(FilterView { revision, watermark, on_error, keeps_unknown })
    }

    fn has_dead_letters(&self, channel: ChannelId) -> bool {
        self.channel(channel).is_some_and(Channel::is_ordinary)
    }

    fn lacks_type(&self, proxy: ProxyId) -> bool {
        let machine = self.of_proxy(proxy);
        machine.proxy(proxy).is_some_and(|proxy| machine.unproven_pattern(proxy).is_some())
    }

    fn chooses_order(&self, proxy: ProxyId) -> bool {
        self.of_proxy(proxy).proxy(proxy).is_some_and(|proxy| {
            self.channel(proxy.channel()).is_some_and(|channel| channel.chooses_order(proxy))
        })
    }

    fn chooses_on_filter_error(&self, proxy: ProxyId) -> bool {
        self.of_proxy(proxy).proxy(proxy).is_some_and(|proxy| {
            let channel = self.channel(proxy.channel());
            channel.is_some_and(|of| of.chooses_on_filter_error(proxy.admin(), proxy.qos()))
        })
    }

    fn on_filter_error(&self, channel: ChannelId) -> OnFilterError {
        let resolve =
            |channel: &Channel| OnFilterError::resolve(&[channel.qos(), &channel.defaults()]);
        self.channel(channel).map(resolve).unwrap_or_default()
    }

    fn is_scarce(&self, channel: ChannelId) -> bool {
        self.channel(channel).is_some_and(|channel| {
            let rules = channel.admission();
            rules.max_queue_length > 0
                || channel.pending().bytes > rules.max_queue_bytes / 2
                || channel.keeps_first()
        })
    }

    fn next_seq(&self, channel: ChannelId) -> Option<Seq> {
        self.channel(channel).map(|channel| channel.next_seq())
    }

    fn proxy(&self, proxy: ProxyId) -> Option<ProxyView> {
        let machine = self.of_proxy(proxy);
        let proxy = machine.proxy(proxy)?;
        let held = Some(proxy).filter(|proxy| proxy.service().exclusive);
        let mut service = *proxy.service();
        // Without priorities both orders are the same, and that by sequence costs less.
        if service.order == Order::Priority
            && !machine.channel(proxy.channel()).is_some_and(Channel::has_priorities)
        {
            service.order = Order::Fifo;
        }
        Some(ProxyView {
            channel: proxy.channel(),
            first_id: proxy.first_id(),
            revision: proxy.revision(),
            service,
            is_suspended: proxy.is_delivery_suspended(),
            awaits_letter_room: proxy.spent().is_full(),
            has_webhook: self.replicated.webhook(proxy.id()).is_some(),
            selects_by_type: proxy.has_patterns() && proxy.content_filter().is_none(),
            holder: held.and_then(Proxy::holder),
            fencing: held.map_or(0, Proxy::fencing),
            start_seq: proxy.start_seq(),
        })
    }

    fn rate_used(&self, proxy: ProxyId) -> Option<Timestamp> {
        self.replicated().proxy(proxy)?.rate_used
    }

    fn delay(&self, proxy: ProxyId, seq: Seq) -> Option<Delay> {
        self.of_proxy(proxy).proxy(proxy)?.delay(seq)
    }

    /// A bridge needs no lease, because its destination recognizes repeats.
    fn leases(&self, proxy: ProxyId) -> Option<&LeaseTable> {
        let proxy = self.replicated().proxy(proxy).filter(|proxy| !is_of_bridge(proxy.name()))?;
        let is_persistent = !self.replicated().channel(proxy.channel())?.admission().best_effort;
        is_persistent.then(|| proxy.leases())
    }

    fn is_of_paused_bridge(&self, proxy: ProxyId) -> bool {
        let machine = self.replicated();
        let bridge = machine.proxy(proxy).and_then(|proxy| machine.bridge_of(proxy));
        bridge.is_some_and(|bridge| bridge.is_paused())
    }

    fn job_records(&self, proxy: ProxyId) -> Option<&JobRecords> {
        self.replicated().proxy(proxy).map(|proxy| &proxy.jobs)
    }

    fn attempted(&self, proxy: ProxyId) -> Vec<Seq> {
        self.of_proxy(proxy).proxy(proxy).map(Proxy::attempted).unwrap_or_default()
    }

    fn seek_end(&self, proxy: ProxyId) -> Seq {
        self.of_proxy(proxy).proxy(proxy).map_or(0, Proxy::seek_end)
    }

    /// True for a standard queue of SQS with a redrive policy, which that adapter keeps in a label.
    fn dead_letters_on_demand(&self, proxy: ProxyId) -> bool {
        let Some(proxy) = self.replicated().proxy(proxy) else { return false };
        let label = format!("aws:{}:RedrivePolicy", proxy.name());
        let channel = self.replicated().channel(proxy.channel());
        !proxy.service().by_key
            && channel.is_some_and(|channel| channel.labels().contains_key(&label))
    }

    fn is_dead_letter(&self, proxy: ProxyId, seq: Seq) -> bool {
        let machine = self.of_proxy(proxy);
        let outcome = machine.proxy(proxy).map(|proxy| machine.recorded_outcome(proxy, seq));
        matches!(outcome, Some(RecordedOutcome::Known(Outcome::DeadLettered)))
            || machine.proxy(proxy).is_some_and(|proxy| proxy.spent().contains(seq))
    }

    fn was_moved(&self, proxy: ProxyId) -> bool {
        self.replicated().moved_proxy(proxy).is_some()
    }

    fn attempts(&self, proxy: ProxyId, seq: Seq) -> u32 {
        self.of_proxy(proxy).proxy(proxy).map_or(0, |proxy| proxy.attempts(seq))
    }
}

#[cfg(test)]
mod job_tests;
#[cfg(test)]
mod tests;
