//! The read-only view of the replicated state that dispatch works from.

use std::sync::Arc;

use crate::leases::{JobRecords, LeaseTable};
use crate::seq_set::SeqSet;
use crate::types::{
    ChannelId, ConsumerIdentity, Delay, Discard, EventType, Interest, OnFilterError, OrderKey,
    PayloadKey, ProxyId, ProxyQos, Scheduling, Seq, SeqRange, SeqRanges, Timestamp, TypeId,
};

/// A view of the replicated state that does not change during one call of the dispatcher.
///
/// Answers are exact as of some applied index; a later call may see a later index, never an earlier
/// one. Unknown or removed ids give `None`.
///
/// A spent job, which waits for room among the dead letters, counts as a dead letter here, and so as settled.
///
/// A method has a default only if it follows from the others, so that no implementation can forget one.
pub trait StateView {
    /// The first event at or after `from` that the proxy has not settled.
    fn next_unsettled(&self, proxy: ProxyId, from: Seq) -> Option<Seq>;

    /// The last event at or before `upto` that the proxy has not settled.
    fn last_unsettled(&self, proxy: ProxyId, upto: Seq) -> Option<Seq>;

    /// The first run of consecutive unsettled events of the proxy, cut to begin at `from`.
    fn unsettled_from(&self, proxy: ProxyId, from: Seq) -> Option<SeqRange>;

    /// Those of a set that the proxy has not settled.
    fn unsettled_among(&self, proxy: ProxyId, events: &SeqRanges) -> SeqRanges {
        let mut unsettled = SeqRanges::new();
        for part in events.iter() {
            let mut from = Some(part.first);
            while let Some(run) = from.and_then(|from| self.unsettled_from(proxy, from))
                && run.first <= part.last
            {
                let last = run.last.min(part.last);
                unsettled.insert_range(SeqRange { last, ..run });
                from = last.checked_add(1);
            }
        }
        unsettled
    }

    /// The unsettled events of the proxy that are not in a set.
    fn unsettled_except(&self, proxy: ProxyId, events: &SeqSet) -> SeqSet {
        let after = |run: &SeqRange| self.unsettled_from(proxy, run.last + 1);
        let mut unsettled = SeqSet::default();
        std::iter::successors(self.unsettled_from(proxy, 0), after)
            .for_each(|run| unsettled.insert(run));
        unsettled.remove_all(events);
        unsettled
    }

    /// Whether the proxy still waits for this event.
    fn is_pending(&self, proxy: ProxyId, seq: Seq) -> bool;

    /// How many events the proxy waits for.
    fn pending(&self, proxy: ProxyId) -> u64;

    /// How many spent jobs the proxy has.
    fn spent(&self, proxy: ProxyId) -> u64;

    /// An event that is pending somewhere or retained as history, if its record is in memory. Most events
    /// of a sealed page have none.
    fn slot(&self, channel: ChannelId, seq: Seq) -> Option<SlotView>;

    /// The first retained event at or after `from`, with its slot if that is in memory. A cancelled or erased
    /// one has a stop time that is long past.
    fn next_retained(&self, channel: ChannelId, from: Seq) -> Option<(Seq, Option<SlotView>)>;

    /// The first sealed page that ends at or after `from`.
    fn sealed_from(&self, channel: ChannelId, from: Seq) -> Option<PageView<'_>>;

    /// The sealed page whose range has this sequence.
    fn sealed_at(&self, channel: ChannelId, seq: Seq) -> Option<PageView<'_>> {
        self.sealed_from(channel, seq).filter(|page| page.range.first <= seq)
    }

    /// Whether a pending event has no slot until its page is loaded.
    fn is_sealed(&self, channel: ChannelId, seq: Seq) -> bool {
        self.sealed_at(channel, seq).is_some() && self.slot(channel, seq).is_none()
    }

    /// A number that rises whenever a page of the channel is sealed or loaded.
    fn page_changes(&self, channel: ChannelId) -> u64;

    /// The pages that were sealed or loaded since that number was `known`, if they are all remembered.
    fn changed_pages(&self, channel: ChannelId, known: u64) -> Option<Vec<SeqRange>>;

    /// The retained events at or after `from` that have a delivery attribute, ascending. Those of sealed
    /// pages are left out.
    fn marked(&self, channel: ChannelId, from: Seq) -> impl Iterator<Item = (Seq, SlotView)>;

    /// Those of [`StateView::marked`] that a proxy waits for, or that start after `time`.
    fn active(
        &self,
        channel: ChannelId,
        from: Seq,
        time: Timestamp,
    ) -> impl Iterator<Item = (Seq, SlotView)> {
        self.marked(channel, from).filter(move |(_, slot)| slot.waiting > 0 || slot.start > time)
    }

    /// The ids and names of the types of a channel's retained events, except the empty type.
    fn types(&self, channel: ChannelId) -> impl Iterator<Item = (TypeId, &Arc<EventType>)>;

    /// The type of this number.
    fn event_type(&self, channel: ChannelId, id: TypeId) -> Option<&Arc<EventType>>;

    /// The types of the retained events in a range, in ascending runs of one type. Those of sealed
    /// pages are left out.
    fn types_in(
        &self,
        channel: ChannelId,
        range: SeqRange,
    ) -> impl Iterator<Item = (SeqRange, TypeId)>;

    /// The subscriptions of a proxy and its admin.
    fn interest(&self, proxy: ProxyId) -> Interest;

    /// The state of a proxy's filter; `None` if neither it nor its admin has one.
    fn filter(&self, proxy: ProxyId) -> Option<FilterView>;

    /// The `on_filter_error` of the channel itself, which applies to plain subscribers.
    fn on_filter_error(&self, channel: ChannelId) -> OnFilterError;

    /// Whether the channel has dead letters. Another discards what would become one.
    fn has_dead_letters(&self, _channel: ChannelId) -> bool {
        true
    }

    /// Whether the proxy has only filtered events out, and one of its patterns is probably mistyped.
    fn lacks_type(&self, _proxy: ProxyId) -> bool {
        false
    }

    /// Whether the proxy's `order_policy` is another than `any`, which promises no exact order.
    fn chooses_order(&self, _proxy: ProxyId) -> bool {
        true
    }

    /// Whether somebody has set `on_filter_error` for this proxy, at any level.
    fn chooses_on_filter_error(&self, _proxy: ProxyId) -> bool {
        false
    }

    /// Whether the channel's limits or unique subjects require `filtered` settlements to be proposed at once.
    fn is_scarce(&self, channel: ChannelId) -> bool;

    /// The sequence that the channel's next event will get; `None` if there is no such channel.
    fn next_seq(&self, channel: ChannelId) -> Option<Seq>;

    /// The sequence of the channel's first event, past or future; `None` if there is no such
    /// channel.
    fn first_seq(&self, channel: ChannelId) -> Option<Seq>;

    /// All channels.
    fn channels(&self) -> Vec<ChannelId>;

    /// A number that rises whenever the definition of the channel or of a proxy changes.
    fn definitions(&self, channel: ChannelId) -> u64;

    /// The proxies that were created, changed or deleted since that number was `known`. `None` if anything
    /// else may have changed.
    fn redefined_proxies(&self, channel: ChannelId, known: u64) -> Option<Vec<ProxyId>>;

    /// The durable proxies of a channel.
    fn proxies(&self, channel: ChannelId) -> Vec<ProxyId>;

    /// Whether plain subscribers are suspended, because the default admin that they share is.
    fn are_subscribers_suspended(&self, channel: ChannelId) -> bool;

    /// The policy that picks the channel's next proxy to serve.
    fn scheduling(&self, channel: ChannelId) -> Scheduling;

    /// By how many pending events the channel exceeds its limit, and its discard policy. `None` if
    /// it has no limit or refuses new events instead.
    fn overflow(&self, channel: ChannelId) -> Option<(u64, Discard)>;

    /// A durable proxy; `None` if there is no such proxy.
    fn proxy(&self, proxy: ProxyId) -> Option<ProxyView>;

    /// Whether the proxy holds the exports of a bridge that an operator has paused.
    fn is_of_paused_bridge(&self, proxy: ProxyId) -> bool;

    /// The proxy's latest recorded delivery under a rate limit of less than one event a second.
    fn rate_used(&self, proxy: ProxyId) -> Option<Timestamp>;

    /// Failed attempts on record. Asked only for proxies with a limit of deliveries.
    fn attempts(&self, proxy: ProxyId, seq: Seq) -> u32;

    /// The latest delay on record of an unsettled event, over or not.
    fn delay(&self, proxy: ProxyId, seq: Seq) -> Option<Delay>;

    /// The unsettled events with an attempt, a delay or an ended lease on record, ascending.
    fn attempted(&self, proxy: ProxyId) -> Vec<Seq>;

    /// The lease records of a proxy's unsettled events. `None` if its leases end with their leader.
    fn leases(&self, proxy: ProxyId) -> Option<&LeaseTable>;

    /// The job records of a proxy.
    fn job_records(&self, proxy: ProxyId) -> Option<&JobRecords>;

    /// A number that changes whenever an event of the channel is cancelled.
    fn cancellations(&self, channel: ChannelId) -> u64;

    /// A number that changes whenever an event of the channel is started early.
    fn early_starts(&self, channel: ChannelId) -> u64;

    /// The events that were started early since that number was `known`, each with its former start time, if they
    /// are all remembered.
    fn started_early(&self, channel: ChannelId, known: u64) -> Option<Vec<(Seq, Timestamp)>>;

    /// Whether the channel has `on_same_subject=keep_first`.
    fn keeps_first(&self, channel: ChannelId) -> bool;

    /// Whether the channel has `on_same_subject=keep_latest`.
    fn keeps_latest(&self, channel: ChannelId) -> bool;

    /// The proxies of a channel that may have superseded or obsolete events.
    fn skipping_proxies(&self, channel: ChannelId) -> Vec<ProxyId>;

    /// The pending events of a proxy that were cancelled, or whose successor it has settled, if it has any.
    fn obsolete(&self, proxy: ProxyId) -> Option<&SeqRanges>;

    /// The pending events of a proxy that `newer` supersedes if the proxy selects it, descending.
    fn superseded_by(&self, proxy: ProxyId, newer: Seq) -> impl Iterator<Item = Seq>;

    /// The pending events of a proxy that supersede `older` if the proxy selects them, ascending.
    fn superseding(&self, proxy: ProxyId, older: Seq) -> impl Iterator<Item = Seq>;

    /// For a new subscriber that begins at `from` with the last events of all subjects: the sequence at
    /// which the history follows them. Otherwise 0.
    fn last_events_end(&self, channel: ChannelId, from: Seq) -> Seq;

    /// The sequence before which a proxy's events may have been delivered before a seek.
    fn seek_end(&self, proxy: ProxyId) -> Seq;

    /// Whether an event whose last lease was lenient and has run out becomes a dead letter only in place
    /// of its next delivery, so that a late ack counts until then.
    fn dead_letters_on_demand(&self, proxy: ProxyId) -> bool;

    /// Whether the proxy is known to have settled this event as a dead letter.
    fn is_dead_letter(&self, proxy: ProxyId, seq: Seq) -> bool;

    /// Whether a seek has given the proxy of this id another one.
    fn was_moved(&self, proxy: ProxyId) -> bool;
}

/// One retained event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotView {
    pub key: PayloadKey,
    /// Bytes of the encoded event.
    pub size: u32,
    pub accepted: Timestamp,
    /// Greater is more urgent.
    pub priority: i16,
    /// Not to be delivered before; 0: at once.
    pub start: Timestamp,
    /// It expires then; 0: never.
    pub stop: Timestamp,
    /// Its type.
    pub kind: TypeId,
    /// What it is ordered by.
    pub order_key: OrderKey,
    /// Proxies that wait for it.
    pub waiting: u32,
    /// The event is a replayed dead letter, so it may have been delivered before.
    pub again: bool,
    /// Its original was published in this channel, so it is only for the proxies that wait for it.
    pub is_replay: bool,
}

impl SlotView {
    /// For a replay, how far its sequence is above that of its original, and otherwise 0.
    pub(crate) fn since_first(&self) -> u64 {
        if self.is_replay { self.start.0 } else { 0 }
    }
}

impl SlotView {
    /// Whether the event was erased, and so has no payload.
    pub(crate) fn is_erased(&self) -> bool {
        self.size == 0
    }
}

/// A sealed page: a range of events whose records are on disk until the leader loads them.
#[derive(Debug, Clone, Copy)]
pub struct PageView<'a> {
    pub range: SeqRange,
    pub first_accepted: Timestamp,
    pub last_accepted: Timestamp,
    /// Whether any of its events has a priority or a start time.
    pub has_priorities: bool,
    pub has_starts: bool,
    /// The earliest stop time of its events, if any has one.
    pub first_stop: Option<Timestamp>,
    /// The types of its events, each with their number.
    pub types: &'a [(TypeId, u32)],
}

/// The replicated state of a proxy's filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FilterView {
    /// Rises when the proxy's subscriptions or its `on_filter_error` change.
    pub revision: u64,
    /// Every unsettled event before this sequence has passed.
    pub watermark: Seq,
    pub on_error: OnFilterError,
    /// Whether `on_error` also applies to an unknown result.
    pub keeps_unknown: bool,
}

/// A durable proxy's definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyView {
    pub channel: ChannelId,
    /// The id that it was created with, which a seek keeps.
    pub first_id: ProxyId,
    /// Rises with every change of the definition.
    pub revision: u64,
    /// Its effective QoS, with inherited values.
    pub service: ProxyQos,
    /// It is suspended: nothing is delivered.
    pub is_suspended: bool,
    /// It has too many spent jobs: nothing is delivered or evaluated, because that could make more.
    pub awaits_letter_room: bool,
    /// It has a webhook, which alone may get its events.
    pub has_webhook: bool,
    /// It has type patterns and no filter: see [`StateView::interest`].
    pub selects_by_type: bool,
    /// The holder of an exclusive proxy, if any.
    pub holder: Option<ConsumerIdentity>,
    /// The latest holder's fencing token; 0 if there was none or the proxy is not exclusive.
    pub fencing: u64,
    /// The first event offered to it.
    pub start_seq: Seq,
}

impl ProxyView {
    /// Whether the proxy has work even without a consumer: filtering, expiry or discards.
    pub fn acts_alone(&self) -> bool {
        self.selects_by_type || self.service.acts_alone()
    }
}
