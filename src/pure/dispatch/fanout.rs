//! Delivery to plain subscribers.
//!
//! Each has a cursor over the channel's retained events. The cursor skips events that have expired
//! or do not match its subscription, and the replays of dead letters. It also skips events whose start time has not
//! come, and returns to them when it has. At a sealed page it waits for the records, unless it wants none of its types.

use super::channel::index::EventIndex;
use super::content::subscriber::SubscriberFilter;
use super::flow::consumers::Consumers;
use super::owner::Owner;
use super::proxy::serve::DispatchContext;
use super::slice::Slice;
use super::{Action, ConsumerKey, Delivery, Need, PageRead, PageView, SlotView, StateView};
use crate::types::{ChannelId, Seq, SeqRange, SeqRanges, Tenure, Timestamp, TypeId, limits};

/// The position of one plain subscriber. It keeps no event retained: events that leave the channel
/// before delivery are reported as a gap.
#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) consumer: ConsumerKey,
    pub(super) channel: ChannelId,
    tenure: Tenure,
    /// The next sequence that was not delivered, skipped or reported as missed.
    next: Seq,
    /// The value of `next` at the last delivery, gap or report of the position.
    known: Seq,
    /// For a resumed consumer: the sequence at which its earlier attachment began.
    resumes: Option<Seq>,
    /// It has looked back at the events before this sequence.
    looked_back: Seq,
    slice: Slice,
    /// Events before this sequence may have been delivered on an earlier connection.
    fresh_from: Seq,
    /// Missing events before this sequence are no gap: they lie between the last events of subjects.
    pub(super) gaps_from: Seq,
    /// Wanted events that were skipped because their start time has not come.
    early: SeqRanges,
    /// Such events whose start time has come since.
    started: SeqRanges,
    pub(super) filter: Option<Box<SubscriberFilter>>,
    /// The sealed event at which its last turn has stopped.
    pub(super) awaited: Option<Seq>,
    /// Whether its last turn has moved it.
    has_read: bool,
    /// Whether it has skipped a replay since the last report of its position.
    has_passed_replay: bool,
}

/// The consumer is told its position after this many skipped events. If it resumes at another
/// leader it starts there, so unwanted events that are no longer retained cause no gap.
const UNREPORTED_MAX: u64 = 4096;

impl Cursor {
    /// `resumes`: see [`Attachment::Volatile`](super::Attachment::Volatile).
    pub fn new(
        consumer: ConsumerKey,
        channel: ChannelId,
        tenure: Tenure,
        (next, resumes): (Seq, Option<Seq>),
        slice: Slice,
    ) -> Cursor {
        let (early, started) = (SeqRanges::new(), SeqRanges::new());
        let fresh_from = if resumes.is_some() { next } else { 0 };
        let (known, filter) = (next, None);
        Cursor {
            consumer,
            channel,
            tenure,
            next,
            known,
            resumes,
            looked_back: 0,
            slice,
            fresh_from,
            gaps_from: 0,
            early,
            started,
            filter,
            awaited: None,
            has_read: false,
            has_passed_replay: false,
        }
    }

    /// Marks skipped events as started.
    pub fn start(&mut self, started: &SeqRanges) {
        let mine = started.iter().flat_map(|range| self.early.overlap(range)).collect();
        self.early.remove_all(&mine);
        self.started.insert_all(&mine);
    }

    /// Takes in the results of the subscriber's filter, if it has one. Returns true if a filter job
    /// may be possible now.
    pub fn take_filter_results(
        &mut self,
        view: &impl StateView,
        index: &mut EventIndex,
        now: Timestamp,
    ) -> bool {
        if self.filter.is_none() {
            return false;
        }
        self.correct_position(&DispatchContext { view, index, now });
        let Some(filter) = self.filter.as_mut().filter(|_| self.resumes.is_none()) else {
            return false;
        };
        let timed = self.early.first().into_iter().chain(self.started.first());
        let positions = (timed.fold(self.next, Seq::min), self.next);
        let may_plan = filter.take_results(self.consumer, &mut index.filters, positions);
        self.early.remove_all(filter.excluded());
        self.started.remove_all(filter.excluded());
        may_plan
    }

    /// Whether the event has still to be evaluated by the subscriber's filter.
    fn is_unevaluated(&self, seq: Seq) -> bool {
        self.filter.as_ref().is_some_and(|filter| !filter.has_evaluated(seq))
    }

    /// Whether the cursor waits for the subscriber's filter.
    pub fn awaits_evaluation(&self) -> bool {
        self.is_unevaluated(self.next)
    }

    /// Whether it has nothing to deliver or to skip until further events come.
    pub fn is_at_end(&self, view: &impl StateView) -> bool {
        view.next_seq(self.channel) == Some(self.next)
            && self.started.is_empty()
            && self.resumes.is_none()
    }

    /// Delivers or skips up to `events_max` events; returns how many. Fewer means that nothing more
    /// can be delivered now.
    pub fn serve(
        &mut self,
        context: &DispatchContext<impl StateView>,
        events_max: usize,
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> usize {
        self.awaited = None;
        self.has_read = false;
        self.correct_position(context);
        if self.resumes.is_some() || context.view.are_subscribers_suspended(self.channel) {
            consumers.end_round(self.consumer, out);
            return 0;
        }
        let mut given = 0;
        while given < events_max
            && (self.deliver_started(context, consumers, out)
                || (self.awaited.is_none() && self.advance(context, consumers, out)))
        {
            given += 1;
        }
        self.has_read = given > 0;
        // If it resumed before a replay that has left the history, it would be told of a gap.
        if self.has_passed_replay {
            self.report_position(consumers, out);
        }
        if given < events_max {
            consumers.end_round(self.consumer, out);
        }
        given
    }

    /// Where its last turn has read, or what it waits for.
    pub fn page_read(&self) -> Option<PageRead> {
        let seq = self.awaited.or(self.has_read.then_some(self.next))?;
        let need = match self.awaited {
            Some(_) if self.resumes.is_some() => Need::Page,
            Some(_) => Need::NextRecord,
            None => Need::Following,
        };
        Some(PageRead { channel: self.channel, seq, need })
    }

    /// The sequence from which it reads on.
    pub fn position(&self) -> Seq {
        self.started.first().unwrap_or(self.next)
    }

    /// Corrects a position outside the channel's sequences, and handles a resumed attachment.
    fn correct_position(
        &mut self,
        DispatchContext { view, index, now }: &DispatchContext<impl StateView>,
    ) {
        // The channel's reliability was changed while it was new.
        let range = view.first_seq(self.channel).zip(view.next_seq(self.channel));
        if let Some((first, end)) =
            range.filter(|(first, end)| !(first..=end).contains(&&self.next))
        {
            self.next = if self.next > end { first } else { self.next.max(first) };
            self.filter.iter_mut().for_each(|filter| filter.restart());
        }
        let Some(from) = self.resumes else { return };
        let near = from.max(self.next.saturating_sub(limits::HISTORY_EVENTS));
        let sealed = |from| view.sealed_from(self.channel, from);
        let pages = std::iter::successors(sealed(near), |page| sealed(page.range.last + 1));
        let mut pages = pages.take_while(|page| from < self.next && page.range.first < self.next);
        let is_needed =
            |page: &PageView| page.has_starts && !index.pages.lost.contains(page.range.first);
        self.awaited = pages.find(is_needed).map(|page| page.range.first);
        if self.awaited.is_none() && !self.look_back(*view, index, from, *now) {
            self.resumes = None;
        }
    }

    /// Whether its look back needs another turn.
    pub fn is_looking_back(&self) -> bool {
        self.resumes.is_some() && self.awaited.is_none()
    }

    /// Finds earlier events that had to wait for a start time. Which of them the consumer got on
    /// its earlier connection is unknown, so all are delivered. Returns true if it needs another slice.
    fn look_back(
        &mut self,
        view: &impl StateView,
        index: &EventIndex,
        from: Seq,
        now: Timestamp,
    ) -> bool {
        let (channel, next) = (self.channel, self.next);
        let next_timed =
            |from| index.next_timed(view, channel, from, now).filter(|seq| *seq < next);
        if let Some(first) = next_timed(from.max(self.looked_back)) {
            self.looked_back = next.min(first + self.slice.search_steps() as u64);
            self.look_back_at(view, index, SeqRange { first, last: self.looked_back - 1 }, now);
            if next_timed(self.looked_back).is_some() {
                return true;
            }
        }
        let from = from.max(next.saturating_sub(limits::HISTORY_EVENTS));
        let near = view.marked(channel, from).take_while(|(seq, _)| *seq < next);
        near.for_each(|(seq, slot)| self.remember(seq, &slot, index, now));
        false
    }

    fn look_back_at(
        &mut self,
        view: &impl StateView,
        index: &EventIndex,
        passed: SeqRange,
        now: Timestamp,
    ) {
        let has_patterns = index.interests.has_patterns(Owner::Volatile(self.consumer));
        let mut timed = index.unstarted().within(passed);
        let lately = index.started_lately_within(view, self.channel, passed, now);
        if !has_patterns {
            // There may be many, and it wants them all.
            self.early.insert_all(&std::mem::take(&mut timed));
        }
        timed.insert_all(&lately);
        for seq in timed.iter().flat_map(|range| range.first..=range.last) {
            match view.slot(self.channel, seq) {
                Some(slot) => self.remember(seq, &slot, index, now),
                // The event is gone and its type unknown: it will be reported as a gap.
                None if !has_patterns && !index.has_ended(seq) => self.started.insert(seq),
                None => {}
            }
        }
    }

    /// Queues an event behind the cursor for delivery if it has, or had, to wait for its start
    /// time.
    fn remember(&mut self, seq: Seq, slot: &SlotView, index: &EventIndex, now: Timestamp) {
        let waited = slot.start > slot.accepted && !has_ended(slot, slot.start);
        if waited && index.interests.wants(Owner::Volatile(self.consumer), slot.kind) {
            match slot.start > now {
                true => self.early.insert(seq),
                false => self.started.insert(seq),
            }
        }
    }

    /// Delivers an event that was skipped before its start time; returns whether it made progress.
    fn deliver_started(
        &mut self,
        DispatchContext { view, index, now }: &DispatchContext<impl StateView>,
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> bool {
        let Some(run) = self.started.iter().next().filter(|_| consumers.wants(self.consumer))
        else {
            return false;
        };
        if self.is_unevaluated(run.first) {
            return false;
        }
        let retained = view.next_retained(self.channel, run.first);
        let done = match retained.filter(|(seq, _)| *seq <= run.last) {
            Some((seq, None)) if seq == run.first && !index.pages.lost.contains(seq) => {
                self.awaited = Some(seq);
                return false;
            }
            Some((seq, Some(slot))) if seq == run.first => {
                if !has_ended(&slot, *now) {
                    self.deliver(seq, &slot, consumers, out);
                }
                SeqRange::one(seq)
            }
            next => {
                let last = next.map_or(run.last, |(seq, _)| (seq - 1).max(run.first));
                let missed = SeqRange { first: run.first, last };
                // Consecutive gaps are merged; the position reports keep this one separate.
                self.report_position(consumers, out);
                self.report(missed, consumers, out);
                self.report_position(consumers, out);
                missed
            }
        };
        self.started.remove_range(done);
        true
    }

    /// Delivers or skips the next event; returns whether it made progress.
    fn advance(
        &mut self,
        context: &DispatchContext<impl StateView>,
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> bool {
        let retained = context.view.next_retained(self.channel, self.next);
        let here = retained.filter(|(seq, _)| *seq == self.next);
        if here.is_some() && self.awaits_evaluation() {
            return false;
        }
        let rejected = self.filter.as_ref().filter(|_| here.is_none());
        if let Some(after) = rejected.and_then(|filter| filter.after_rejected(self.next)) {
            // They have left the history, so the client must not resume among them.
            self.next = after.min(retained.map_or(after, |(seq, _)| seq));
            self.report_position(consumers, out);
            return true;
        }
        let after = here.and_then(|(seq, slot)| match slot {
            Some(slot) => self.after_passing(context, seq, &slot),
            None => self.after_unwanted_page(context, seq),
        });
        if let Some(after) = after {
            self.next = after;
            if self.next > self.known + UNREPORTED_MAX {
                self.report_position(consumers, out);
            }
            return true;
        }
        if !consumers.wants(self.consumer) {
            return false;
        }
        let Some((seq, slot)) = retained else {
            let end = context.view.next_seq(self.channel).unwrap_or(self.next);
            self.skip_to(end, consumers, out);
            return false;
        };
        if self.next < seq {
            self.skip_to(seq, consumers, out);
            return true;
        }
        let Some(slot) = slot else {
            let Some(unreadable) = context.index.pages.lost.around(seq) else {
                self.awaited = Some(seq);
                return false;
            };
            self.skip_to(unreadable.last + 1, consumers, out);
            return true;
        };
        (self.next, self.known) = (seq + 1, seq + 1);
        self.deliver(seq, &slot, consumers, out);
        true
    }

    /// The position after the sealed page of this event, if the subscriber wants none of its types.
    fn after_unwanted_page(
        &self,
        context: &DispatchContext<impl StateView>,
        seq: Seq,
    ) -> Option<Seq> {
        let page = context.view.sealed_at(self.channel, seq)?;
        let wants = |(kind, _): &(TypeId, u32)| {
            context.index.interests.wants(Owner::Volatile(self.consumer), *kind)
        };
        (!page.types.iter().any(wants)).then_some(page.range.last + 1)
    }

    /// The next position, if this event is to be skipped for now or for good.
    fn after_passing(
        &mut self,
        DispatchContext { view, index, now }: &DispatchContext<impl StateView>,
        seq: Seq,
        slot: &SlotView,
    ) -> Option<Seq> {
        if slot.is_replay {
            self.has_passed_replay = true;
            return Some(seq + 1);
        }
        if !index.interests.wants(Owner::Volatile(self.consumer), slot.kind) {
            return Some(self.after_stretch(*view, seq, slot.kind));
        }
        if self.filter.as_ref().is_some_and(|filter| filter.excluded().contains(seq)) {
            return Some(seq + 1);
        }
        let starts_later = slot.start > *now;
        if starts_later && !has_ended(slot, slot.start) {
            self.early.insert(seq);
        }
        (starts_later || has_ended(slot, *now)).then_some(seq + 1)
    }

    fn deliver(&self, seq: Seq, slot: &SlotView, consumers: &mut Consumers, out: &mut Vec<Action>) {
        let delivery = Delivery {
            seq,
            key: slot.key,
            size: slot.size,
            delivery: 1,
            maybe_redelivered: slot.again
                || slot.key.index < self.tenure.0
                || seq < self.fresh_from,
            again: slot.again,
            accepted: slot.accepted,
            fencing: 0,
        };
        consumers.give(self.consumer, delivery, limits::FRAME_EVENTS_MAX, out);
    }

    /// The sequence after this run of one type. Events that are not retained have no type.
    fn after_stretch(&self, view: &impl StateView, seq: Seq, kind: TypeId) -> Seq {
        let rest = SeqRange { first: seq, last: view.next_seq(self.channel).unwrap_or(seq) };
        let stretch = view.types_in(self.channel, rest).next();
        let stretch = stretch.filter(|(range, found)| {
            range.first == seq && *found == kind && kind != TypeId::default()
        });
        stretch.map_or(seq, |(range, _)| range.last).saturating_add(1)
    }

    /// Reports everything before `seq` as missed, after what was delivered.
    fn skip_to(&mut self, seq: Seq, consumers: &mut Consumers, out: &mut Vec<Action>) {
        self.next = self.next.max(seq.min(self.gaps_from));
        if self.next < seq {
            self.report(SeqRange { first: self.next, last: seq - 1 }, consumers, out);
            (self.next, self.known) = (seq, seq);
        }
    }

    /// Tells the consumer its position. That stays before recent events that it has still to get: if
    /// they leave the history, only the position tells the next leader of the gap.
    pub fn report_position(&mut self, consumers: &mut Consumers, out: &mut Vec<Action>) {
        (self.known, self.has_passed_replay) = (self.next, false);
        consumers.flush(self.consumer, out);
        let recent = SeqRange { first: self.next.saturating_sub(UNREPORTED_MAX), last: self.next };
        let owed = self.early.overlap(recent).take(1).chain(self.started.overlap(recent).take(1));
        let before = owed.map(|range| range.first).fold(self.next, Seq::min);
        out.push(Action::Passed { consumer: self.consumer, before });
    }

    fn report(&self, missed: SeqRange, consumers: &mut Consumers, out: &mut Vec<Action>) {
        consumers.flush(self.consumer, out);
        out.push(Action::Gap { consumer: self.consumer, missed });
    }
}

/// Whether its stop time has come.
fn has_ended(slot: &SlotView, now: Timestamp) -> bool {
    slot.stop > Timestamp(0) && slot.stop <= now
}
