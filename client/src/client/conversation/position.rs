//! The position of a plain subscriber, which the client tracks because no server does.

use crate::types::{Seq, SeqRange, SeqRanges, Timestamp, limits};
use crate::wire::Delivery;

/// Gaps remembered until the user asks; older ones are merged.
const GAPS_MAX: usize = 64;
/// The most ranges in `known`. The lowest are forgotten first.
const KNOWN_MAX: usize = limits::HISTORY_EVENTS as usize;

/// The position at which a plain subscriber resumes, and the gaps that it has seen.
#[derive(Debug, Default)]
pub struct ResumePosition {
    /// The channel's id, or 0 if it is not known.
    channel: u64,
    /// The last sequence seen, or the one before the first to be seen.
    seen: Option<Seq>,
    /// Received events that have a start time, and events reported as missed. The server may
    /// mention either again on a new connection.
    known: SeqRanges,
    /// Below this sequence, `known` no longer records which events were received or missed.
    known_from: Seq,
    /// Received events without a start time of their own. Under a `start_delay` the server may send
    /// them again too, or report them as missed.
    untimed: SeqRanges,
    /// The highest sequence that `untimed` has had.
    untimed_last: Seq,
    /// When the latest of them was accepted.
    untimed_until: Timestamp,
    missed: Vec<SeqRange>,
}

impl ResumePosition {
    /// The sequence to resume after.
    pub fn seen(&self) -> Option<Seq> {
        self.seen
    }

    /// Records the channel's id (0 if not reported), and returns whether it is unchanged.
    pub fn is_in(&mut self, channel: u64) -> bool {
        let before = self.channel;
        self.channel = if channel > 0 { channel } else { before };
        before == 0 || before == self.channel
    }

    /// Starts at `next`, unless there already is a position.
    pub fn begin(&mut self, next: Seq) {
        self.begin_at(next);
        self.seen.get_or_insert(next.saturating_sub(1));
    }

    /// Restarts at `next` if the channel's sequences have gone back, because a best-effort leader
    /// was lost. Returns whether they have.
    pub fn begins_anew(&mut self, next: Seq) -> bool {
        let anew = self.seen.is_some_and(|seen| next <= seen);
        if anew {
            (self.seen, self.known_from) = (Some(next.saturating_sub(1)), next);
            self.known = SeqRanges::new();
            self.untimed = SeqRanges::new();
            self.untimed_last = 0;
        }
        anew
    }

    /// Advances past the filtered events below `before`.
    pub fn passed(&mut self, before: Seq) {
        self.seen = self.seen.max(Some(before.saturating_sub(1)));
    }

    /// Records a delivery, and returns whether it is a repeat. An event with a start time can
    /// arrive after later ones, so it never moves the position back.
    pub fn record(&mut self, delivery: &Delivery) -> bool {
        let seq = delivery.seq;
        self.begin_at(seq);
        if delivery.event.qos().start_ms == 0 {
            return self.record_untimed(seq, delivery.accepted);
        }
        self.seen = self.seen.max(Some(seq));
        let is_copy = self.known.contains(seq);
        self.known.insert(seq);
        self.forget_oldest();
        is_copy
    }

    /// Records a gap, and returns the part that was neither received nor reported before.
    pub fn gap(&mut self, missed: SeqRange) -> SeqRanges {
        self.begin_at(missed.first);
        let seen = self.seen.unwrap_or(0);
        let forgotten = seen.min(self.known_from.saturating_sub(1));
        self.passed(missed.last.saturating_add(1));
        let mut lost = SeqRanges::new();
        lost.insert_range(missed);
        lost.remove_range(SeqRange { first: 0, last: forgotten });
        lost.remove_all(&self.known.within(missed));
        // Beyond the position, a recovered cluster may have used the sequences again.
        if missed.first <= seen {
            let passed = SeqRange { first: missed.first, last: missed.last.min(seen) };
            lost.remove_all(&self.untimed.within(passed));
        }
        self.known.insert_all(&lost);
        self.forget_oldest();
        lost.iter().for_each(|missed| self.note_gap(missed));
        lost
    }

    /// Gaps since the last call.
    pub fn take_gaps(&mut self) -> Vec<SeqRange> {
        std::mem::take(&mut self.missed)
    }

    fn record_untimed(&mut self, seq: Seq, accepted: Timestamp) -> bool {
        if self.untimed.contains(seq) {
            if accepted <= self.untimed_until {
                return true;
            }
            // A recovered cluster uses the sequence again.
            self.untimed = SeqRanges::new();
            self.untimed_last = 0;
        }
        self.seen = Some(seq);
        self.untimed.insert(seq);
        // Not the greatest time, because the cluster's time can be set back.
        if seq >= self.untimed_last {
            self.untimed_last = seq;
            self.untimed_until = accepted;
        } else {
            self.untimed_until = self.untimed_until.max(accepted);
        }
        if self.untimed.range_count() > KNOWN_MAX
            && let Some(first) = self.untimed.first().and_then(|first| self.untimed.around(first))
        {
            self.untimed.remove_range(first);
        }
        false
    }

    fn begin_at(&mut self, seq: Seq) {
        if self.seen.is_none() {
            self.known_from = seq;
        }
    }

    fn forget_oldest(&mut self) {
        while self.known.range_count() > KNOWN_MAX {
            let first = self.known.first().and_then(|first| self.known.around(first));
            let Some(first) = first else { return };
            self.known.remove_range(first);
            self.known_from = self.known_from.max(first.last + 1);
        }
    }

    fn note_gap(&mut self, missed: SeqRange) {
        let full = self.missed.len() >= GAPS_MAX;
        match self.missed.last_mut() {
            Some(last) if full => {
                *last = SeqRange {
                    first: last.first.min(missed.first),
                    last: last.last.max(missed.last),
                }
            }
            _ => self.missed.push(missed),
        }
    }
}
