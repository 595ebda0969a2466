//! The dispatcher's view of the state as it was released, which programs implement and call.

use std::sync::Arc;

use super::World;
use crate::dispatch::{FilterView, KeyQos, PageView, ProxyView, SlotView, StateView};
use crate::leases::{JobRecords, LeaseTable};
use crate::machine::Proxy;
use crate::machine_pair::slot_view;
use crate::types::unstable::ProxyTiming;
use crate::types::{
    ChannelId, ConsumerIdentity, Delay, Discard, EventType, Interest, OnFilterError, OrderKey,
    PayloadKey, ProxyId, ProxyQos, Scheduling, Seq, SeqRange, SeqRanges, Timestamp, TypeId,
};

/// See [`StateView`] for the meaning of each method.
pub trait Facts {
    fn next_unsettled(&self, proxy: ProxyId, from: Seq) -> Option<Seq>;
    fn last_unsettled(&self, proxy: ProxyId, upto: Seq) -> Option<Seq>;
    fn unsettled_from(&self, proxy: ProxyId, from: Seq) -> Option<SeqRange>;
    fn unsettled_among(&self, proxy: ProxyId, events: &SeqRanges) -> SeqRanges {
        StateView::unsettled_among(self, proxy, events)
    }

    fn is_pending(&self, proxy: ProxyId, seq: Seq) -> bool;
    fn pending(&self, proxy: ProxyId) -> u64;
    fn slot(&self, channel: ChannelId, seq: Seq) -> Option<SlotFacts>;
    fn next_retained(&self, channel: ChannelId, from: Seq) -> Option<(Seq, SlotFacts)>;
    fn marked(&self, channel: ChannelId, from: Seq) -> impl Iterator<Item = (Seq, SlotFacts)>;
    fn active(
        &self,
        channel: ChannelId,
        from: Seq,
        time: Timestamp,
    ) -> impl Iterator<Item = (Seq, SlotFacts)> {
        Facts::marked(self, channel, from)
            .filter(move |(_, slot)| slot.waiting > 0 || slot.start > time)
    }

    fn types(&self, channel: ChannelId) -> impl Iterator<Item = (TypeId, &Arc<EventType>)>;
    fn event_type(&self, channel: ChannelId, id: TypeId) -> Option<&Arc<EventType>>;
    fn types_in(
        &self,
        channel: ChannelId,
        range: SeqRange,
    ) -> impl Iterator<Item = (SeqRange, TypeId)>;
    fn interest(&self, proxy: ProxyId) -> Interest;
    fn filter(&self, _proxy: ProxyId) -> Option<FilterView> {
        None
    }

    fn on_filter_error(&self, _channel: ChannelId) -> OnFilterError {
        OnFilterError::default()
    }

    fn is_scarce(&self, channel: ChannelId) -> bool;
    fn next_seq(&self, channel: ChannelId) -> Option<Seq>;
    fn first_seq(&self, channel: ChannelId) -> Option<Seq>;
    fn channels(&self) -> Vec<ChannelId>;
    fn definitions(&self, channel: ChannelId) -> u64;
    fn redefined_proxies(&self, _channel: ChannelId, _known: u64) -> Option<Vec<ProxyId>> {
        None
    }

    fn proxies(&self, channel: ChannelId) -> Vec<ProxyId>;
    fn subscribers_rest(&self, channel: ChannelId) -> bool;
    fn scheduling(&self, channel: ChannelId) -> Scheduling;
    fn overflow(&self, channel: ChannelId) -> Option<(u64, Discard)>;
    fn proxy(&self, proxy: ProxyId) -> Option<ProxyFacts>;
    fn key_qos(&self, _proxy: ProxyId) -> KeyQos {
        KeyQos::default()
    }

    fn attempts(&self, proxy: ProxyId, seq: Seq) -> u32;
    fn delay(&self, proxy: ProxyId, seq: Seq) -> Option<Delay>;
    fn attempted(&self, _proxy: ProxyId) -> Vec<Seq> {
        Vec::new()
    }

    fn leases(&self, _proxy: ProxyId) -> Option<&LeaseTable> {
        None
    }

    fn cancellations(&self, _channel: ChannelId) -> u64 {
        0
    }

    fn last_events_end(&self, _channel: ChannelId, _from: Seq) -> Seq {
        0
    }

    fn seek_end(&self, _proxy: ProxyId) -> Seq {
        0
    }

    fn dead_letters_on_demand(&self, _proxy: ProxyId) -> bool {
        false
    }

    fn is_dead_letter(&self, _proxy: ProxyId, _seq: Seq) -> bool {
        false
    }

    fn was_moved(&self, _proxy: ProxyId) -> bool {
        false
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotFacts {
    pub key: PayloadKey,
    pub size: u32,
    pub accepted: Timestamp,
    pub priority: i16,
    pub start: Timestamp,
    pub stop: Timestamp,
    pub kind: TypeId,
    pub order_key: OrderKey,
    pub waiting: u32,
    pub again: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyFacts {
    pub channel: ChannelId,
    pub revision: u64,
    pub service: ProxyQos,
    pub rests: bool,
    pub picks: bool,
    pub holder: Option<ConsumerIdentity>,
    pub fencing: u64,
    pub start_seq: Seq,
}

impl ProxyFacts {
    pub fn acts_alone(&self) -> bool {
        self.picks || self.service.acts_alone()
    }
}

impl From<SlotView> for SlotFacts {
    fn from(slot: SlotView) -> SlotFacts {
        let SlotView {
            key,
            size,
            accepted,
            priority,
            start,
            stop,
            kind,
            order_key,
            waiting,
            again,
        } = slot;
        SlotFacts { key, size, accepted, priority, start, stop, kind, order_key, waiting, again }
    }
}

impl From<SlotFacts> for SlotView {
    fn from(slot: SlotFacts) -> SlotView {
        let SlotFacts {
            key,
            size,
            accepted,
            priority,
            start,
            stop,
            kind,
            order_key,
            waiting,
            again,
        } = slot;
        SlotView { key, size, accepted, priority, start, stop, kind, order_key, waiting, again }
    }
}

/// The methods that are the same in both traits.
macro_rules! unchanged_methods {
    ($($to:tt)*) => {
        crate::forward! { $($to)*;
            fn next_unsettled(proxy: ProxyId, from: Seq) -> Option<Seq>;
            fn last_unsettled(proxy: ProxyId, upto: Seq) -> Option<Seq>;
            fn unsettled_from(proxy: ProxyId, from: Seq) -> Option<SeqRange>;
            fn is_pending(proxy: ProxyId, seq: Seq) -> bool;
            fn pending(proxy: ProxyId) -> u64;
            fn interest(proxy: ProxyId) -> Interest;
            fn filter(proxy: ProxyId) -> Option<FilterView>;
            fn on_filter_error(channel: ChannelId) -> OnFilterError;
            fn is_scarce(channel: ChannelId) -> bool;
            fn next_seq(channel: ChannelId) -> Option<Seq>;
            fn first_seq(channel: ChannelId) -> Option<Seq>;
            fn channels() -> Vec<ChannelId>;
            fn definitions(channel: ChannelId) -> u64;
            fn redefined_proxies(channel: ChannelId, known: u64) -> Option<Vec<ProxyId>>;
            fn proxies(channel: ChannelId) -> Vec<ProxyId>;
            fn scheduling(channel: ChannelId) -> Scheduling;
            fn overflow(channel: ChannelId) -> Option<(u64, Discard)>;
            fn key_qos(proxy: ProxyId) -> KeyQos;
            fn attempts(proxy: ProxyId, seq: Seq) -> u32;
            fn delay(proxy: ProxyId, seq: Seq) -> Option<Delay>;
            fn attempted(proxy: ProxyId) -> Vec<Seq>;
            fn cancellations(channel: ChannelId) -> u64;
            fn last_events_end(channel: ChannelId, from: Seq) -> Seq;
            fn seek_end(proxy: ProxyId) -> Seq;
            fn dead_letters_on_demand(proxy: ProxyId) -> bool;
            fn is_dead_letter(proxy: ProxyId, seq: Seq) -> bool;
            fn was_moved(proxy: ProxyId) -> bool;
        }
    };
}

impl<T: Facts + ?Sized> StateView for T {
    unchanged_methods!(Facts, |facts| facts);

    crate::forward! { Facts, |facts| facts;
        fn types(channel: ChannelId) -> impl Iterator<Item = (TypeId, &Arc<EventType>)>;
        fn event_type(channel: ChannelId, id: TypeId) -> Option<&Arc<EventType>>;
        fn types_in(channel: ChannelId, range: SeqRange) -> impl Iterator<Item = (SeqRange, TypeId)>;
        fn leases(proxy: ProxyId) -> Option<&LeaseTable>;
    }

    fn slot(&self, channel: ChannelId, seq: Seq) -> Option<SlotView> {
        Facts::slot(self, channel, seq).map(SlotView::from)
    }

    fn next_retained(&self, channel: ChannelId, from: Seq) -> Option<(Seq, Option<SlotView>)> {
        Facts::next_retained(self, channel, from).map(|(seq, slot)| (seq, Some(slot.into())))
    }

    fn marked(&self, channel: ChannelId, from: Seq) -> impl Iterator<Item = (Seq, SlotView)> {
        Facts::marked(self, channel, from).map(|(seq, slot)| (seq, slot.into()))
    }

    fn are_subscribers_suspended(&self, channel: ChannelId) -> bool {
        self.subscribers_rest(channel)
    }

    fn proxy(&self, proxy: ProxyId) -> Option<ProxyView> {
        let ProxyFacts { channel, revision, service, rests, picks, holder, fencing, start_seq } =
            Facts::proxy(self, proxy)?;
        Some(ProxyView {
            channel,
            revision,
            service,
            is_suspended: rests,
            selects_by_type: picks,
            holder,
            fencing,
            start_seq,
        })
    }

    // The released trait knows none of the following state.

    fn is_of_paused_bridge(&self, _proxy: ProxyId) -> bool {
        false
    }

    fn timing(&self, _proxy: ProxyId) -> ProxyTiming {
        ProxyTiming::default()
    }

    fn rate_used(&self, _proxy: ProxyId) -> Option<Timestamp> {
        None
    }

    fn job_records(&self, _proxy: ProxyId) -> Option<&JobRecords> {
        None
    }

    fn early_starts(&self, _channel: ChannelId) -> u64 {
        0
    }

    fn keeps_first(&self, _channel: ChannelId) -> bool {
        false
    }

    fn keeps_latest(&self, _channel: ChannelId) -> bool {
        false
    }

    fn skipping_proxies(&self, _channel: ChannelId) -> Vec<ProxyId> {
        Vec::new()
    }

    fn obsolete(&self, _proxy: ProxyId) -> Option<&SeqRanges> {
        None
    }

    fn superseded_by(&self, _proxy: ProxyId, _newer: Seq) -> impl Iterator<Item = Seq> {
        std::iter::empty()
    }

    fn superseding(&self, _proxy: ProxyId, _older: Seq) -> impl Iterator<Item = Seq> {
        std::iter::empty()
    }

    fn sealed_from(&self, _channel: ChannelId, _from: Seq) -> Option<PageView<'_>> {
        None
    }

    fn page_changes(&self, _channel: ChannelId) -> u64 {
        0
    }

    fn changed_pages(&self, _channel: ChannelId, _known: u64) -> Option<Vec<SeqRange>> {
        None
    }
}

impl Facts for World<'_> {
    unchanged_methods!(StateView, |world| &world.pair());

    fn slot(&self, channel: ChannelId, seq: Seq) -> Option<SlotFacts> {
        self.pair().slot(channel, seq).map(SlotFacts::from)
    }

    fn next_retained(&self, channel: ChannelId, from: Seq) -> Option<(Seq, SlotFacts)> {
        let (seq, slot) = self.pair().next_retained(channel, from)?;
        Some((seq, slot?.into()))
    }

    fn subscribers_rest(&self, channel: ChannelId) -> bool {
        self.pair().are_subscribers_suspended(channel)
    }

    fn proxy(&self, proxy: ProxyId) -> Option<ProxyFacts> {
        let ProxyView {
            channel,
            revision,
            service,
            is_suspended: rests,
            selects_by_type: picks,
            holder,
            fencing,
            start_seq,
        } = self.pair().proxy(proxy)?;
        Some(ProxyFacts { channel, revision, service, rests, picks, holder, fencing, start_seq })
    }

    // The following results must outlive the pair, so they come from its machines.

    fn marked(&self, channel: ChannelId, from: Seq) -> impl Iterator<Item = (Seq, SlotFacts)> {
        let marked = self.pair().channel(channel).map(|channel| channel.marked_from(from));
        marked.into_iter().flatten().map(|(seq, slot)| (seq, slot_view(slot).into()))
    }

    fn types(&self, channel: ChannelId) -> impl Iterator<Item = (TypeId, &Arc<EventType>)> {
        let offered = self.pair().channel(channel).map(|channel| channel.offered_types());
        offered.into_iter().flatten().map(|(id, name, _)| (id, name))
    }

    fn event_type(&self, channel: ChannelId, id: TypeId) -> Option<&Arc<EventType>> {
        self.pair().channel(channel)?.event_type(id)
    }

    fn types_in(
        &self,
        channel: ChannelId,
        range: SeqRange,
    ) -> impl Iterator<Item = (SeqRange, TypeId)> {
        self.pair().channel(channel).map(|channel| channel.types_in(range)).into_iter().flatten()
    }

    fn leases(&self, proxy: ProxyId) -> Option<&LeaseTable> {
        self.pair().leases(proxy).and(self.facts.proxy(proxy).map(Proxy::leases))
    }
}
