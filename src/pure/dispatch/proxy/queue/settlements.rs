//! Collects a proxy's settlements, and hands them to the driver.

use aqueduct_types::unstable::shorten;

use super::Queue;
use crate::dispatch::proxy::window::WindowEntry;
use crate::dispatch::{Action, Ending, StateView};
use crate::types::{Outcome, Seq, SeqRange, SeqRanges, Timestamp, limits};

impl Queue {
    /// Acknowledges events, even undelivered ones: an earlier leader may have delivered them.
    pub fn ack(&mut self, events: &SeqRanges) {
        events.iter().for_each(|range| self.end_attempts(range, || Ending::Acked, true));
        self.unproposed.ack(events);
        self.start_settling(events);
    }

    /// Like [`Queue::ack`], for an acknowledgement that is committed already.
    pub fn transacted(&mut self, events: &SeqRanges) {
        self.hear_from(None);
        events.iter().for_each(|range| self.end_attempts(range, || Ending::Acked, true));
        self.start_settling(events);
        self.settled(events);
    }

    /// Dead-letters events for a consumer. Attempts are recorded first, so that the dead letters
    /// report them.
    pub fn terminate(&mut self, view: &impl StateView, range: SeqRange, reason: &str) {
        let unrecorded = |slot: &WindowEntry| {
            (slot.seq, slot.attempts.missing_at_end(slot.state.is_in_flight()))
        };
        let mut attempts: Vec<(Seq, u32)> = self.window.range(range).map(unrecorded).collect();
        // An earlier leader delivered these. Attempts on record may include the last one already.
        let inherited = (range.first..=range.last).filter(|seq| {
            let is_known = self.window.holds(*seq) || self.settling.contains(*seq);
            !is_known
                && view.is_pending(self.id, *seq)
                && view.attempts(self.id, *seq) == 0
                && view
                    .slot(self.definition.channel, *seq)
                    .is_some_and(|s| s.key.index < self.tenure.0)
        });
        let failed = |seq| view.delay(self.id, seq).map_or(0, |delay| delay.failed);
        attempts.extend(inherited.map(|seq| (seq, failed(seq).saturating_add(1))));
        attempts.into_iter().for_each(|(seq, count)| self.record_attempts(seq, count));
        self.dead_letter(range, reason);
    }

    /// Puts attempts on record for the dead letter that an event is about to become.
    pub fn record_attempts(&mut self, seq: Seq, count: u32) {
        (0..count.min(limits::ATTEMPTS_TOLD_MAX)).for_each(|_| self.unproposed.count(seq));
    }

    /// Queues a dead-letter settlement.
    pub fn dead_letter(&mut self, range: SeqRange, reason: &str) {
        // The state machine would cut it without a mark.
        let reason = shorten(reason, limits::DEAD_LETTER_REASON_BYTES_MAX);
        self.unproposed.dead_letter(range, &reason);
        self.start_settling(&SeqRanges::from_iter([range]));
    }

    /// Queues a policy settlement under the current definition.
    pub fn settle_by_policy(&mut self, range: SeqRange, outcome: Outcome) {
        let had = &mut self.had;
        self.window.range(range).for_each(|slot| had.insert(slot.seq));
        self.unproposed.add_policy(range, outcome, self.definition.revision);
        self.start_settling(&SeqRanges::from_iter([range]));
    }

    fn start_settling(&mut self, events: &SeqRanges) {
        let ranges = self.settling.range_count() + events.range_count();
        if ranges <= limits::UNCONFIRMED_RANGES_MAX {
            self.forget(events.iter(), |_| {});
            return self.remember_settling(events);
        }
        let mut known = Vec::new();
        self.forget(events.iter(), |seq| known.push(seq));
        if known.len() as u64 == events.count() {
            return self.remember_settling(events);
        }
        // Acks of events we did not deliver are only remembered within bounds: forgetting one
        // costs a duplicate at worst.
        known.sort_unstable();
        for range in events.iter() {
            let first = known.partition_point(|seq| *seq < range.first);
            let is_known = known.get(first).is_some_and(|seq| *seq <= range.last);
            if is_known || self.settling.range_count() < limits::UNCONFIRMED_RANGES_MAX {
                self.remember_settling(&SeqRanges::from_iter([range]));
            }
        }
    }

    fn remember_settling(&mut self, events: &SeqRanges) {
        self.passed.remove_all(events);
        if self.key_order.waiting() > 0 {
            events.iter().for_each(|range| self.key_order.forget(range));
        }
        self.settling.insert_all(events);
    }

    /// Forgets events that the replicated state shows as settled.
    pub fn settled(&mut self, events: &SeqRanges) {
        let before = self.settling.count();
        self.settling.remove_all(events);
        // Events in `settling` have already left the window.
        if before - self.settling.count() < events.count() {
            self.forget(events.iter(), |_| {});
        }
        self.passed.remove_all(events);
        events.iter().for_each(|range| self.release_keys(range));
        self.exhausted.remove_all(events);
        self.had.remove_all(events);
        self.ends.settled(events);
    }

    /// Hands the settlements and attempts collected so far to the driver, unless they are to wait.
    pub fn flush(&mut self, now: Timestamp, out: &mut Vec<Action>) {
        out.extend(self.holder_state.take_final_proposals());
        if self.proposals.pause.lasts(now) || self.records.holds_settlements() {
            return;
        }
        let is_batching =
            self.unproposed.only_filters() && !self.type_filter.is_due(&self.unproposed);
        if is_batching || self.subjects.ack_check.is_some() {
            self.proposals.make_attempts(&mut self.unproposed, self.id, out);
        } else {
            self.flush_all(out);
        }
    }

    /// Hands them to the driver without waiting.
    pub fn flush_all(&mut self, out: &mut Vec<Action>) {
        out.extend(self.holder_state.take_final_proposals());
        let said = (self.definition.revision, self.definition.fencing);
        self.proposals.make(&mut self.unproposed, self.id, said, out);
    }
}
