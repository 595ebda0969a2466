//! A volatile consumer: a cursor over what the channel retains, but for events whose start time is yet to
//! come, to which it goes back, and those that have ended.

use super::channel::index::EventIndex;
use super::flow::consumers::Consumers;
use super::owner::Owner;
use super::proxy::serve::DispatchContext;
use super::{Action, ConsumerKey, Delivery, SlotView, StateView};
use crate::types::{ChannelId, Seq, SeqRange, SeqRanges, Tenure, Timestamp, TypeId, limits};

/// The position of one volatile consumer. It holds nothing back: what leaves the channel before
/// the consumer asks for it is reported as a gap.
#[derive(Debug)]
pub(super) struct Cursor {
    consumer: ConsumerKey,
    pub(super) channel: ChannelId,
    tenure: Tenure,
    /// The next sequence it has neither got nor been told it missed, nor passed as unwanted.
    next: Seq,
    /// The consumer knows so far that it missed nothing.
    known: Seq,
    /// It goes on where it was on another connection, having begun there.
    resumes: Option<Seq>,
    /// What lies before may have been delivered on an earlier connection.
    fresh_from: Seq,
    /// Wanted, but passed because their start time is yet to come …
    early: SeqRanges,
    /// … and since it came.
    started: SeqRanges,
}

/// So many events may be passed as unwanted before the consumer is told: should it come back to another
/// leader, it begins there, and what is not retained any more is no gap.
const UNTOLD_MAX: u64 = 4096;

impl Cursor {
    /// `resumes`: see [`Attachment::Volatile`](super::Attachment::Volatile).
    pub fn new(
        consumer: ConsumerKey,
        channel: ChannelId,
        tenure: Tenure,
        (next, resumes): (Seq, Option<Seq>),
    ) -> Cursor {
        let (early, started) = (SeqRanges::new(), SeqRanges::new());
        let fresh_from = if resumes.is_some() { next } else { 0 };
        Cursor { consumer, channel, tenure, next, known: next, resumes, fresh_from, early, started }
    }

    /// The start time of these events has come.
    pub fn start(&mut self, started: &SeqRanges) {
        for range in started.iter() {
            let mine = self.early.within(range);
            self.early.remove_all(&mine);
            self.started.insert_all(&mine);
        }
    }

    /// Only these events of the channel are still to start: what else was, has, or is gone.
    pub fn start_all_but(&mut self, unstarted: &SeqRanges) {
        let mut started = self.early.clone();
        started.remove_all(unstarted);
        self.early.remove_all(&started);
        self.started.insert_all(&started);
    }

    /// Delivers or passes up to `events_max` events; how many. Fewer mean that nothing more can go
    /// now.
    pub fn serve(
        &mut self,
        sight: &DispatchContext<impl StateView>,
        events_max: usize,
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> usize {
        self.find_place(sight);
        if sight.facts.subscribers_rest(self.channel) {
            consumers.end_round(self.consumer, out);
            return 0;
        }
        let mut given = 0;
        while given < events_max
            && (self.go_back(sight, consumers, out) || self.go_on(sight, consumers, out))
        {
            given += 1;
        }
        if given < events_max {
            consumers.end_round(self.consumer, out);
        }
        given
    }

    /// Before the first event, and when sequences are others than they were.
    fn find_place(
        &mut self,
        DispatchContext { facts, catalog, now }: &DispatchContext<impl StateView>,
    ) {
        // The channel's reliability was changed while it was new.
        let range = facts.first_seq(self.channel).zip(facts.next_seq(self.channel));
        if let Some((first, end)) =
            range.filter(|(first, end)| !(first..=end).contains(&&self.next))
        {
            self.next = if self.next > end { first } else { self.next.max(first) };
        }
        if let Some(from) = self.resumes.take().filter(|from| *from < self.next) {
            self.look_back(*facts, catalog, from, *now);
        }
    }

    /// Which events that had to wait for their start time it had on an earlier connection nobody knows here.
    fn look_back(
        &mut self,
        facts: &impl StateView,
        catalog: &EventIndex,
        from: Seq,
        now: Timestamp,
    ) {
        let passed = SeqRange { first: from, last: self.next - 1 };
        let picks = catalog.interests.picks(Owner::Volatile(self.consumer));
        let (mut timed, lately) =
            (catalog.unstarted().within(passed), catalog.started_lately_within(passed));
        if !picks {
            // There may be many, and it wants them all.
            self.early = std::mem::take(&mut timed);
        }
        timed.insert_all(&lately);
        for seq in timed.iter().flat_map(|range| range.first..=range.last) {
            match facts.slot(self.channel, seq) {
                Some(slot) => self.remember(seq, &slot, catalog, now),
                // That it is gone is told when its turn comes. What type it had, nobody knows.
                None if !picks && !catalog.has_ended(seq) => self.started.insert(seq),
                None => {}
            }
        }
        let next = self.next;
        let from = from.max(next.saturating_sub(limits::HISTORY_EVENTS));
        let near = facts.marked(self.channel, from).take_while(|(seq, _)| *seq < next);
        near.for_each(|(seq, slot)| self.remember(seq, &slot, catalog, now));
    }

    /// Goes back to an event that it passed, if it has or had to wait for its start time.
    fn remember(&mut self, seq: Seq, slot: &SlotView, catalog: &EventIndex, now: Timestamp) {
        let waited = slot.start > slot.accepted && !has_ended(slot, slot.start);
        if waited && catalog.interests.wants(Owner::Volatile(self.consumer), slot.kind) {
            match slot.start > now {
                true => self.early.insert(seq),
                false => self.started.insert(seq),
            }
        }
    }

    /// Delivers an event that was passed before its start time; whether there was one that can go.
    fn go_back(
        &mut self,
        DispatchContext { facts, now, .. }: &DispatchContext<impl StateView>,
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> bool {
        let Some(run) = self.started.iter().next().filter(|_| consumers.wants(self.consumer))
        else {
            return false;
        };
        let retained = facts.next_retained(self.channel, run.first);
        let done = match retained.filter(|(seq, _)| *seq <= run.last) {
            Some((seq, slot)) if seq == run.first => {
                if !has_ended(&slot, *now) {
                    self.deliver(seq, &slot, consumers, out);
                }
                SeqRange::one(seq)
            }
            next => {
                let last = next.map_or(run.last, |(seq, _)| seq - 1);
                let missed = SeqRange { first: run.first, last };
                // Gaps that follow each other are joined, and this one stands for itself.
                self.tell_place(consumers, out);
                self.report(missed, consumers, out);
                self.tell_place(consumers, out);
                missed
            }
        };
        self.started.remove_range(done);
        true
    }

    /// Delivers or passes what comes next; whether there was anything that can go.
    fn go_on(
        &mut self,
        sight: &DispatchContext<impl StateView>,
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> bool {
        let retained = sight.facts.next_retained(self.channel, self.next);
        if let Some((seq, slot)) = retained.filter(|(seq, _)| *seq == self.next)
            && let Some(after) = self.after_passing(sight, seq, &slot)
        {
            self.next = after;
            if self.next > self.known + UNTOLD_MAX {
                self.tell_place(consumers, out);
            }
            return true;
        }
        if !consumers.wants(self.consumer) {
            return false;
        }
        let Some((seq, slot)) = retained else {
            let end = sight.facts.next_seq(self.channel).unwrap_or(self.next);
            self.skip_to(end, consumers, out);
            return false;
        };
        if self.next < seq {
            self.skip_to(seq, consumers, out);
            return true;
        }
        (self.next, self.known) = (seq + 1, seq + 1);
        self.deliver(seq, &slot, consumers, out);
        true
    }

    /// Where it goes on if this event is not for it, at least not now.
    fn after_passing(
        &mut self,
        DispatchContext { facts, catalog, now }: &DispatchContext<impl StateView>,
        seq: Seq,
        slot: &SlotView,
    ) -> Option<Seq> {
        if !catalog.interests.wants(Owner::Volatile(self.consumer), slot.kind) {
            return Some(self.after_stretch(*facts, seq, slot.kind));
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

    /// Where events of this type that follow each other end. What is not retained has no type.
    fn after_stretch(&self, facts: &impl StateView, seq: Seq, kind: TypeId) -> Seq {
        let rest = SeqRange { first: seq, last: facts.next_seq(self.channel).unwrap_or(seq) };
        let stretch = facts.types_in(self.channel, rest).next();
        let stretch = stretch.filter(|(_, found)| *found == kind && kind != TypeId::default());
        stretch.map_or(seq, |(range, _)| range.last).saturating_add(1)
    }

    /// Reports everything before `seq` as missed, after what was delivered.
    fn skip_to(&mut self, seq: Seq, consumers: &mut Consumers, out: &mut Vec<Action>) {
        if self.next < seq {
            self.report(SeqRange { first: self.next, last: seq - 1 }, consumers, out);
            (self.next, self.known) = (seq, seq);
        }
    }

    fn tell_place(&mut self, consumers: &mut Consumers, out: &mut Vec<Action>) {
        self.known = self.next;
        consumers.flush(self.consumer, out);
        out.push(Action::Passed { consumer: self.consumer, before: self.next });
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
