//! An index of a channel's events by priority, start time and stop time. It is derived from the
//! replicated state and shared by all proxies of the channel.
//!
//! Only *marked* events, those with a delivery attribute, are indexed. Marked events of equal rank
//! form a *class*. All other events have the *ordinary* rank and are found by sequence, so a
//! channel without priorities and times costs nothing here.
//!
//! Nor does settled history: a new index omits it. A proxy that is created in that history, as by a
//! seek, has it added. A plain subscriber needs only start times, and those to come are all indexed.
//!
//! A new index omits sealed pages too, except for the copies of delayed events. Their other events are added
//! when a page is loaded.
//!
//! Work on a whole backlog goes in slices. Meanwhile the index may not be *ready*, and its channel then delivers
//! and discards nothing, because any event that is still to come may be the first in order.

mod build;
mod cleanup;
mod due;

use std::collections::{BTreeMap, BTreeSet};

use super::interests::Interests;
use super::pages::KnownPages;
use crate::dispatch::content::channel::ChannelFilters;
use crate::dispatch::settle::discard::Search;
use crate::dispatch::{SlotView, StateView};
use crate::seq_set::SeqSet;
use crate::types::{
    ChannelId, Order, ProxyId, ProxyQos, Seq, SeqRange, SeqRanges, Timestamp, limits,
};

/// A position in a proxy's delivery order. The lowest rank goes first, then the lowest sequence.
pub(crate) type Rank = i64;

/// Later stop times count as this one, whose rank is still below that of events that never end.
const LAST_STOP: Timestamp = Timestamp(Rank::MAX as u64 - 1);

/// The rank of an event for a proxy with this QoS.
pub(crate) fn rank(service: &ProxyQos, slot: &SlotView) -> Rank {
    let by_class = class_rank(service, slot);
    match (service.order, service.timeout_ms) {
        // The proxy's timeout may expire the event before its own stop time.
        (Order::Deadline, 1..) => {
            by_class.min(end_rank(slot.accepted.plus_millis(service.timeout_ms)))
        }
        _ => by_class,
    }
}

/// The rank by the event's own attributes, without the proxy's timeout.
pub(crate) fn class_rank(service: &ProxyQos, slot: &SlotView) -> Rank {
    match service.order {
        Order::Fifo => 0,
        Order::Priority => -Rank::from(slot.priority),
        Order::Deadline if service.stop_time_supported && slot.stop > Timestamp(0) => {
            end_rank(slot.stop)
        }
        Order::Deadline => Rank::MAX,
    }
}

/// The rank of an event that expires at `end`.
fn end_rank(end: Timestamp) -> Rank {
    end.min(LAST_STOP).0 as Rank
}

/// The rank of unmarked events.
pub(crate) fn ordinary(order: Order) -> Rank {
    match order {
        Order::Fifo | Order::Priority => 0,
        Order::Deadline => Rank::MAX,
    }
}

/// The marked events of a channel. May still list events that every proxy has settled.
#[derive(Debug, Default)]
pub(crate) struct EventIndex {
    /// Events before this sequence are indexed, or left to `build`.
    known: Seq,
    build: Option<build::Build>,
    /// The ranges whose omitted events are still to be added.
    omitted: SeqRanges,
    /// Whether the last slice has left events whose start or stop time had come.
    has_more_due: bool,
    /// The events that have left `stops`, and are still to be handed out.
    stopping: SeqSet,
    /// Before this sequence, events that were settled at the last build or cleanup may be omitted.
    complete_from: Seq,
    /// The proxies at that time. They wait for no omitted event.
    built_for: BTreeSet<ProxyId>,
    /// The first omitted event that had started lately, and the time of the build.
    omitted_lately: Option<(Seq, Timestamp)>,
    /// The channel's definition counter when its proxies were last read.
    pub definitions: Option<u64>,
    /// The type subscriptions of proxies and plain subscribers.
    pub interests: Interests,
    /// The filters of proxies and plain subscribers.
    pub filters: ChannelFilters,
    pub pages: KnownPages,
    /// Proxies with a type filter were notified of events before this sequence.
    notified: Seq,
    /// When to propose the collected `filtered` settlements.
    filter_due: Option<Timestamp>,
    /// Events by priority rank, except those of the ordinary rank.
    priorities: BTreeMap<Rank, SeqRanges>,
    /// By stop time, until it has passed.
    stops: BTreeMap<Timestamp, SeqRanges>,
    /// By start time, until it has passed.
    starts: BTreeMap<Timestamp, SeqRanges>,
    /// The channel's count of early starts when `starts` was last checked for them.
    early_starts: u64,
    /// Events whose start time passed recently, by start time.
    started_lately: BTreeMap<Timestamp, SeqRanges>,
    /// Whether the last slice has left events in there that started too long ago.
    has_old_starts: bool,
    /// The union of `priorities`; the next three are those of `stops`, `starts` and `started_lately`.
    with_priority: SeqRanges,
    with_stop: SeqRanges,
    with_start: SeqSet,
    with_recent_start: SeqSet,
    /// Events whose stop time has passed. A proxy that ignores stop times ranks them as never
    /// expiring.
    ended: SeqRanges,
    /// Events being discarded for all proxies, kept until no proxy waits for them.
    pub discarded: SeqRanges,
    /// The unfinished search for more of them.
    pub discard_search: Option<Search>,
    /// Until this time nothing is discarded, because consumers may still claim what an earlier leader
    /// gave them.
    pub claims_until: Option<Timestamp>,
    /// Entries added since the last build or cleanup began; `kept` are those that it has kept.
    entered: usize,
    kept: usize,
    cleanup: Option<cleanup::Next>,
}

impl EventIndex {
    /// Indexes the events accepted since the last call, and returns the steps that they will need. The first call
    /// leaves all to [`EventIndex::complete`].
    pub fn extend(&mut self, view: &impl StateView, channel: ChannelId, now: Timestamp) -> usize {
        let Some(next) = view.next_seq(channel) else { return 0 };
        let loaded = self.pages.follow(view, channel, now);
        let known = std::mem::replace(&mut self.known, next);
        if known == 0 {
            self.early_starts = view.early_starts(channel);
            self.begin_build(view.proxies(channel), now);
            return 0;
        }
        self.move_early_starts(view, channel);
        if loaded.is_none() {
            // Any page may have been loaded or sealed.
            self.omitted.insert_range(SeqRange { first: 0, last: known - 1 });
            self.begin_cleanup();
        }
        for page in loaded.into_iter().flatten() {
            let mut left = usize::MAX;
            self.add_older(view, channel, page, &mut left);
            self.entered += usize::MAX - left;
        }
        let mut steps = 0;
        for (seq, slot) in view.marked(channel, known) {
            steps += if slot.stop > Timestamp(0) { 3 } else { 1 };
            if !self.is_being_built() {
                self.enter(seq, &slot);
            }
        }
        if self.is_being_built() {
            // Its timers have not covered the pages that were sealed meanwhile.
            self.pages.stop_checks.clear();
        } else {
            self.clean_if_due();
        }
        steps
    }

    /// Whether it has all events, and has handed out those whose time has come.
    pub fn is_ready(&self) -> bool {
        self.is_complete() && !self.has_more_due
    }

    /// Whether it needs further slices.
    pub fn has_work(&self) -> bool {
        !self.is_ready() || self.cleanup.is_some() || self.has_old_starts
    }

    /// Gives the events that were started early their new start times.
    fn move_early_starts(&mut self, view: &impl StateView, channel: ChannelId) {
        let known = std::mem::replace(&mut self.early_starts, view.early_starts(channel));
        if known != self.early_starts {
            match view.started_early(channel, known) {
                Some(events) => self.move_starts(view, channel, events),
                // A cleanup compares every start time.
                None => self.begin_cleanup(),
            }
        }
    }

    /// Moves events from their former start times to their present ones.
    fn move_starts(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        events: Vec<(Seq, Timestamp)>,
    ) {
        for (seq, former) in events {
            let class = self.starts.get_mut(&former).filter(|class| class.contains(seq));
            let Some((class, slot)) = class.zip(view.slot(channel, seq)) else { continue };
            class.remove_range(SeqRange::one(seq));
            if class.is_empty() {
                self.starts.remove(&former);
            }
            self.starts.entry(slot.start).or_default().insert(seq);
        }
    }

    /// How many events were entered by the last build and since.
    #[cfg(test)]
    pub fn indexed(&self) -> usize {
        self.kept + self.entered
    }

    /// Whether it has been told of the events before `next`.
    pub fn knows_until(&self, next: Seq) -> bool {
        self.known >= next
    }

    /// Proxies with a type filter were notified of events before this sequence.
    pub fn notified(&self) -> Seq {
        self.notified
    }

    /// Takes the new events of which proxies with a type filter must be notified. The first call
    /// returns none: proxies scan the events that already exist.
    pub fn unnotified(&mut self, next: Seq) -> Option<SeqRange> {
        let notified = std::mem::replace(&mut self.notified, next);
        (0 < notified && notified < next && !self.interests.is_empty())
            .then(|| SeqRange { first: notified, last: next - 1 })
    }

    /// Schedules `filtered` settlements to be proposed at `due` at the latest.
    pub fn flush_filtered_at(&mut self, due: Timestamp) {
        self.filter_due = Some(self.filter_due.map_or(due, |set| set.min(due)));
    }

    /// Whether `filtered` settlements are due; clears the timer if so.
    pub fn take_filter_due(&mut self, now: Timestamp) -> bool {
        self.filter_due.take_if(|due| *due <= now).is_some()
    }

    /// Whether the index has seen all events, definitions, early starts and pages of the channel.
    pub fn is_current(&self, view: &impl StateView, channel: ChannelId) -> bool {
        view.next_seq(channel) == Some(self.notified)
            && self.definitions == Some(view.definitions(channel))
            && self.early_starts == view.early_starts(channel)
            && self.pages.is_current(view, channel)
    }

    fn enter(&mut self, seq: Seq, slot: &SlotView) {
        self.entered += 1;
        if slot.priority != 0 {
            self.priorities.entry(-Rank::from(slot.priority)).or_default().insert(seq);
            self.with_priority.insert(seq);
        }
        if slot.stop > Timestamp(0) {
            self.stops.entry(slot.stop.min(LAST_STOP)).or_default().insert(seq);
            self.with_stop.insert(seq);
        }
        if slot.start > Timestamp(0) {
            self.starts.entry(slot.start).or_default().insert(seq);
            self.with_start.insert(SeqRange::one(seq));
        }
    }

    /// The events of a range whose start time came lately.
    pub fn started_lately_within(
        &self,
        view: &impl StateView,
        channel: ChannelId,
        range: SeqRange,
        now: Timestamp,
    ) -> SeqRanges {
        let mut found = self.with_recent_start.within(range);
        let after = lately_after(now);
        if let Some(first) = self.first_omitted_lately(now) {
            let events = view.active(channel, first.max(range.first), after);
            let events = events.take_while(|(seq, _)| *seq <= range.last);
            let started = events.filter(|(_, slot)| after < slot.start && slot.start <= now);
            found.insert_all(&started.map(|(seq, _)| seq).collect());
        }
        found
    }

    /// The first event that may have started lately, and that the build has omitted.
    fn first_omitted_lately(&self, now: Timestamp) -> Option<Seq> {
        self.omitted_lately.filter(|(_, built)| *built > lately_after(now)).map(|(first, _)| first)
    }

    /// The first event from `from` on that may be unstarted, or have started lately.
    pub fn next_timed(
        &self,
        view: &impl StateView,
        channel: ChannelId,
        from: Seq,
        now: Timestamp,
    ) -> Option<Seq> {
        let omitted = self.first_omitted_lately(now).and_then(|first| {
            view.active(channel, first.max(from), lately_after(now)).next().map(|(seq, _)| seq)
        });
        let sets = [&self.with_start, &self.with_recent_start];
        sets.into_iter().filter_map(|set| set.first_from(from)).chain(omitted).min()
    }

    /// Whether the stop time of an event has come.
    pub fn has_ended(&self, seq: Seq) -> bool {
        self.ended.contains(seq)
    }

    /// The events whose stop time has come.
    pub fn ended(&self) -> &SeqRanges {
        &self.ended
    }

    /// The events that are not to be delivered yet.
    pub fn unstarted(&self) -> &SeqSet {
        &self.with_start
    }

    /// How many of them a proxy waits for.
    pub fn count_unstarted(&self, view: &impl StateView, proxy: ProxyId) -> u64 {
        if self.with_start.is_empty() {
            return 0;
        }
        view.pending(proxy).saturating_sub(view.unsettled_except(proxy, &self.with_start).len())
    }

    /// The lowest rank in use at or above `from`, the ordinary rank included, with its
    /// [`class`](EventIndex::class).
    pub fn next_class(&self, order: Order, from: Rank) -> Option<(Rank, Option<&SeqRanges>)> {
        if let Some(class) = self.class(order, from) {
            // Usually the rank is the same as in the last call.
            return Some((from, Some(class)));
        }
        let ordinary = Some(ordinary(order)).filter(|rank| *rank >= from).map(|rank| (rank, None));
        let marked = match order {
            Order::Fifo => None,
            Order::Priority => {
                self.priorities.range(from..).next().map(|(rank, class)| (*rank, Some(class)))
            }
            Order::Deadline => {
                let from = Timestamp(from.max(0).unsigned_abs());
                self.stops.range(from..).next().map(|(stop, class)| (stop.0 as Rank, Some(class)))
            }
        };
        marked.into_iter().chain(ordinary).min_by_key(|(rank, _)| *rank)
    }

    /// The highest rank in use at or below `upto`, the ordinary rank included.
    pub fn last_rank(&self, order: Order, upto: Rank) -> Option<Rank> {
        let ordinary = Some(ordinary(order)).filter(|rank| *rank <= upto);
        let marked = match order {
            Order::Priority => self.priorities.range(..=upto).next_back().map(|(rank, _)| *rank),
            Order::Fifo | Order::Deadline => None,
        };
        marked.into_iter().chain(ordinary).max()
    }

    /// The first sequence at or after `seq` that has no stop time in the future.
    pub fn next_endless(&self, seq: Seq) -> Option<Seq> {
        let Some(run) = self.with_stop.around(seq) else { return Some(seq) };
        let ended = self.ended.next_from(seq).filter(|ended| *ended <= run.last);
        ended.or(run.last.checked_add(1))
    }

    /// The events that are not of the ordinary rank.
    pub fn marked(&self, order: Order) -> &SeqRanges {
        match order {
            Order::Fifo | Order::Priority => &self.with_priority,
            Order::Deadline => &self.with_stop,
        }
    }

    /// The events of a rank; `None` for the ordinary one, whose events are in no class.
    pub fn class(&self, order: Order, rank: Rank) -> Option<&SeqRanges> {
        match order {
            Order::Fifo => None,
            Order::Priority => self.priorities.get(&rank),
            Order::Deadline => self.stops.get(&Timestamp(rank.max(0).unsigned_abs())),
        }
    }
}

/// An event has started *lately* if it did so after this time.
fn lately_after(now: Timestamp) -> Timestamp {
    Timestamp(now.0.saturating_sub(limits::RESUME_STARTS_MS * 1000))
}

/// The set of these ranges. Inserted as they come, each would shift the ones behind it.
fn sorted(mut ranges: Vec<SeqRange>) -> SeqRanges {
    ranges.sort_unstable_by_key(|range| range.first);
    ranges.into_iter().collect()
}
