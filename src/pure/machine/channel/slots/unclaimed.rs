//! Marks and counts the part of the history that was accepted while the channel had no proxy.
//!
//! That part never begins within a sealed page, so its bytes are known without any records.

use super::sealed_pages::Part;
use super::{Slots, first_of, place};
use crate::machine::channel::slot::Tally;
use crate::types::{Seq, SeqRange, Timestamp, limits};

/// Where the events begin that no proxy was offered.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unclaimed {
    from: Seq,
    /// The bytes of the history before `from`; derived.
    older_bytes: u64,
}

impl Slots {
    /// The sequence from which no proxy was offered events. `None` while there is a proxy.
    pub fn unclaimed_from(&self) -> Option<Seq> {
        self.unclaimed.map(|unclaimed| unclaimed.from)
    }

    /// Sets [`Slots::unclaimed_from`].
    pub fn set_unclaimed_from(&mut self, from: Option<Seq>) {
        let from = from.map(|from| from.min(self.next_seq));
        self.unclaimed = from.map(|from| Unclaimed { from, older_bytes: 0 });
        self.recount_unclaimed();
    }

    /// The first of those events that the history still has.
    pub fn first_unclaimed(&self) -> Option<Seq> {
        self.unclaimed_from().map(|from| from.max(self.history_start))
    }

    /// Those of them that the history still has.
    pub fn unclaimed(&self) -> Tally {
        let Some(Unclaimed { from, older_bytes }) = self.unclaimed else { return Tally::default() };
        let first = from.max(self.history_start);
        let lost = self.lost.iter().map(|run| (run.last + 1).saturating_sub(run.first.max(first)));
        Tally {
            events: self.next_seq.saturating_sub(first).saturating_sub(lost.sum()),
            bytes: self.history_bytes.saturating_sub(older_bytes),
        }
    }

    /// Where the unclaimed events begin without those that have waited long enough or expired, and those before `least`.
    /// Those before `own_from` wait as long as that event, and a sealed page as long as its last.
    pub fn unclaimed_after_expiry(&self, least: Seq, own_from: Seq, now: Timestamp) -> Option<Seq> {
        let oldest = self.first_unclaimed()?;
        let young = self.first_younger(oldest, limits::FIRST_PROXY_WAIT_MS, now);
        let first = if young <= own_from { oldest } else { young }.max(least);
        let first = self.first_unstopped(first, now);
        Some(self.pages.sealed_at(first).map_or(first, |sealed| sealed.page.range.first))
    }

    /// The first event from `from` on that has not expired, or the start of the sealed page that may have it.
    fn first_unstopped(&self, from: Seq, now: Timestamp) -> Seq {
        let (start, offset) = place(from);
        let first = self.parts_from(from).find_map(|part| match part {
            Part::Chunk(number, chunk) => {
                let mut slots = chunk.iter(if number == start { offset } else { 0 });
                let (place, _) = slots.find(|(_, slot)| !slot.has_stopped(now))?;
                Some(first_of(number) + place as u64)
            }
            Part::Sealed(sealed) => sealed
                .page
                .last_stop
                .is_none_or(|stop| stop > now)
                .then_some(sealed.page.range.first),
        });
        first.unwrap_or(self.next_seq)
    }

    /// Makes the events before [`Slots::unclaimed_after_expiry`] ordinary history.
    pub fn expire_unclaimed(&mut self, least: Seq, own_from: Seq, now: Timestamp) {
        let (Some(first), Some(end)) =
            (self.first_unclaimed(), self.unclaimed_after_expiry(least, own_from, now))
        else {
            return;
        };
        let bytes = self.history_bytes_in(first, end);
        if let Some(unclaimed) = self.unclaimed.as_mut().filter(|_| first < end) {
            *unclaimed = Unclaimed { from: end, older_bytes: unclaimed.older_bytes + bytes };
        }
    }

    pub(super) fn crosses_first_unclaimed(&self, range: SeqRange) -> bool {
        self.first_unclaimed().is_some_and(|first| range.first < first && first <= range.last)
    }

    /// Notes that the history has lost so many bytes, from the event `seq` on.
    pub(super) fn shrink_older_history(&mut self, seq: Seq, bytes: u64) {
        if let Some(unclaimed) = self.unclaimed.as_mut().filter(|unclaimed| seq < unclaimed.from) {
            unclaimed.older_bytes = unclaimed.older_bytes.saturating_sub(bytes);
        }
    }

    pub(super) fn recount_unclaimed(&mut self) {
        let Some(from) = self.unclaimed_from() else { return };
        let older_bytes = self.history_bytes.saturating_sub(self.history_bytes_from(from));
        self.unclaimed = Some(Unclaimed { from, older_bytes });
    }

    fn history_bytes_from(&self, from: Seq) -> u64 {
        self.history_bytes_in(from.max(self.history_start), self.next_seq)
    }

    /// The bytes of the history from `first` on and before `end`. Neither lies within a sealed page.
    fn history_bytes_in(&self, first: Seq, end: Seq) -> u64 {
        if first >= end {
            return 0;
        }
        let (start, offset) = place(first);
        let parts = self.parts_from(first).map_while(|part| match part {
            Part::Chunk(number, chunk) => (first_of(number) < end).then(|| {
                let slots = chunk.iter(if number == start { offset } else { 0 });
                let sizes = slots.map(|(place, slot)| (first_of(number) + place as u64, slot.size));
                let sizes = sizes.take_while(|(seq, _)| *seq < end);
                let sizes = sizes.filter(|(seq, _)| !self.lost.contains(*seq));
                sizes.map(|(_, size)| u64::from(size)).sum::<u64>()
            }),
            Part::Sealed(sealed) => (sealed.page.range.first < end).then_some(sealed.page.bytes),
        });
        parts.fold(0, u64::saturating_add)
    }
}
