//! Where a plain subscriber is in its channel: no server remembers it, so its client does.

use crate::types::{Seq, SeqRange, SeqRanges, limits};
use crate::wire::Delivery;

/// Gaps remembered until the user asks; older ones are merged.
const GAPS_MAX: usize = 64;
/// Stretches of events that are remembered one by one; the first are forgotten first.
const KNOWN_MAX: usize = limits::HISTORY_EVENTS as usize;

/// See the module.
#[derive(Debug, Default)]
pub struct ResumePosition {
    /// The number of the channel, as far as it is known.
    channel: u64,
    /// The last sequence seen, or the one before the first to be seen.
    seen: Option<Seq>,
    /// Events with a start time that were received, and events told to be missed: both may be brought up
    /// again on another connection.
    known: SeqRanges,
    /// What lies before it and comes up again was had, or was never to be had: which is not known any more.
    known_from: Seq,
    missed: Vec<SeqRange>,
}

impl ResumePosition {
    /// After which event it goes on.
    pub fn seen(&self) -> Option<Seq> {
        self.seen
    }

    /// The server says which channel it is; 0: it does not. Whether it is the one of before.
    pub fn is_in(&mut self, channel: u64) -> bool {
        let before = self.channel;
        self.channel = if channel > 0 { channel } else { before };
        before == 0 || before == self.channel
    }

    /// It wants what comes from `next` on, unless it was somewhere before.
    pub fn begin(&mut self, next: Seq) {
        self.begin_at(next);
        self.seen.get_or_insert(next.saturating_sub(1));
    }

    /// Whether the channel has given out fewer sequences than were seen, and will begin with `next`: what
    /// the leader before had in memory is lost.
    pub fn begins_anew(&mut self, next: Seq) -> bool {
        let anew = self.seen.is_some_and(|seen| next <= seen);
        if anew {
            (self.seen, self.known_from) = (Some(next.saturating_sub(1)), next);
            self.known = SeqRanges::new();
        }
        anew
    }

    /// It was sent nothing of what lies before.
    pub fn passed(&mut self, before: Seq) {
        self.seen = self.seen.max(Some(before.saturating_sub(1)));
    }

    /// An event came. One with a start time may come after later ones, and does not say where the subscriber
    /// is; returns whether it is a copy.
    pub fn see(&mut self, delivery: &Delivery) -> bool {
        let seq = delivery.seq;
        self.begin_at(seq);
        if delivery.event.qos().start_ms == 0 {
            self.seen = Some(seq);
            return false;
        }
        self.seen = self.seen.max(Some(seq));
        let is_copy = self.known.contains(seq);
        self.known.insert(seq);
        self.forget_oldest();
        is_copy
    }

    /// Events are gone: those among them that it neither had on an earlier connection nor was told of.
    pub fn gap(&mut self, missed: SeqRange) -> SeqRanges {
        self.begin_at(missed.first);
        let forgotten = self.seen.map_or(0, |seen| seen.min(self.known_from.saturating_sub(1)));
        self.passed(missed.last.saturating_add(1));
        let mut lost = SeqRanges::new();
        lost.insert_range(missed);
        lost.remove_range(SeqRange { first: 0, last: forgotten });
        lost.remove_all(&self.known.within(missed));
        self.known.insert_all(&lost);
        self.forget_oldest();
        lost.iter().for_each(|missed| self.note_gap(missed));
        lost
    }

    /// Gaps since the last call.
    pub fn take_gaps(&mut self) -> Vec<SeqRange> {
        std::mem::take(&mut self.missed)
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
