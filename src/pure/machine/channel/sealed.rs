//! A sealed page: one whose records are on disk only.
//!
//! Its counts of events are exact. Its pending bytes are exact when it is sealed. Once a proxy settles or
//! replays a part of it, they are an upper bound until it is loaded.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::page::Page;
use super::slot::{Slot, Tally};
use super::waits::{Places, Waits};
use crate::machine::state_hash::{self, HashKind};
use crate::types::{Seq, SeqRange, Timestamp};

/// A page, and what has to be known of its events while its records are not in memory.
///
/// It lies wholly in its channel's history or wholly before it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SealedPage {
    pub page: Page,
    /// The earliest stop time that has not been applied to its pending events. Only leaders before protocol 18
    /// use it.
    pub next_stop: Option<Timestamp>,
    /// The bytes of its pending events outside the allowance, and of those inside.
    pub(super) queued_bytes: u64,
    pub(super) replayed_bytes: u64,
    /// Copies of the records that are needed at any moment, or that readers need next. Their waiting counts
    /// are zero.
    pub(super) copies: BTreeMap<Seq, Slot>,
    /// Derived from the proxies.
    #[serde(skip)]
    pub(super) waits: Waits,
    /// The number of its events in the allowance; derived.
    #[serde(skip)]
    pub(super) replayed: u64,
}

impl SealedPage {
    /// Its events for which a proxy waits.
    pub fn pending(&self) -> Tally {
        let bytes = self.queued_bytes.saturating_add(self.replayed_bytes).min(self.page.bytes);
        Tally { events: self.waits.awaited.count(), bytes }
    }

    /// Those of [`SealedPage::pending`] that a replay of the history has made so.
    pub(super) fn allowance(&self) -> Tally {
        Tally {
            events: self.replayed,
            bytes: self.pending().bytes.saturating_sub(self.queued_bytes),
        }
    }

    /// Its retained events, if the history begins at `history_start`.
    pub fn retained(&self, history_start: Seq) -> Tally {
        if self.is_history(history_start) {
            Tally { events: self.page.events, bytes: self.page.bytes }
        } else {
            self.pending()
        }
    }

    pub(super) fn is_history(&self, history_start: Seq) -> bool {
        self.page.range.first >= history_start
    }

    /// The runs of its retained events from `from` on, ascending.
    pub(super) fn retained_runs(
        &self,
        from: Seq,
        history_start: Seq,
    ) -> impl Iterator<Item = SeqRange> + '_ {
        let first = from.max(self.page.range.first);
        let whole = self.is_history(history_start).then_some(SeqRange { first, ..self.page.range });
        let awaited = whole.is_none().then(|| self.waits.awaited.runs(self.place(first)));
        whole.into_iter().chain(awaited.into_iter().flatten().map(|run| self.sequences(run)))
    }

    pub(super) fn retains(&self, seq: Seq, history_start: Seq) -> bool {
        self.is_history(history_start) || self.waits.awaited.contains(self.place(seq))
    }

    /// The record of one of its events, if it has a copy.
    pub(super) fn copy(&self, seq: Seq) -> Option<Slot> {
        let copy = *self.copies.get(&seq)?;
        Some(Slot { waiting: self.waits.get(self.place(seq)), ..copy })
    }

    /// Its copies, some of which may be of events that are no longer retained.
    pub fn copies(&self) -> impl ExactSizeIterator<Item = (Seq, Slot)> {
        self.copies.iter().map(|(seq, slot)| (*seq, *slot))
    }

    /// Whether a record always has a copy: that of a replay, by which its original finds it, or of an event
    /// whose provenance the page lacks.
    pub(super) fn always_copies(&self, slot: &Slot) -> bool {
        slot.mark.again && (slot.since_first() > 0 || !self.page.has_provenances)
    }

    /// Whether a copy may go when no reader needs it.
    pub(crate) fn may_drop(&self, slot: &Slot, now: Timestamp) -> bool {
        !self.always_copies(slot) && !slot.starts_lately(now)
    }

    /// How many events in its files are no longer retained, if the history begins at `history_start`.
    pub fn gone(&self, history_start: Seq) -> u64 {
        self.page.events.saturating_sub(self.retained(history_start).events)
    }

    /// The number of sequences in its range.
    pub(super) fn len(&self) -> usize {
        self.page.range.len() as usize
    }

    pub(super) fn place(&self, seq: Seq) -> usize {
        (seq - self.page.range.first) as usize
    }

    pub(super) fn sequences(&self, places: Range<usize>) -> SeqRange {
        let first = self.page.range.first;
        SeqRange { first: first + places.start as u64, last: first + places.end as u64 - 1 }
    }

    /// Adds a proxy that starts in the history. Returns the places that become pending.
    pub(super) fn replay(&mut self, places: &Places) -> Places {
        let new = self.waits.add(places);
        self.replayed += new.count();
        let bytes = self.replayed_bytes.saturating_add(self.page.bytes_of(new.count()));
        self.replayed_bytes = bytes.min(self.page.bytes);
        self.next_stop = self.page.first_stop;
        new
    }

    /// Lowers the bounds and drops copies, after the last proxy has settled the `unawaited` events.
    pub(super) fn shrink(&mut self, unawaited: &Places, keeps_delayed: bool) {
        let queued = self.waits.awaited.count().saturating_sub(self.replayed);
        self.queued_bytes = self.queued_bytes.min(self.page.bytes_of(queued));
        self.replayed_bytes = self.replayed_bytes.min(self.page.bytes_of(self.replayed));
        let mut copies = std::mem::take(&mut self.copies);
        let goes = |_: &Seq, slot: &mut Slot| {
            !(self.always_copies(slot) || (keeps_delayed && slot.is_delayed()))
        };
        for run in unawaited.runs(0).map(|run| self.sequences(run)) {
            copies.extract_if(run.first..=run.last, goes).for_each(drop);
        }
        self.copies = copies;
    }

    /// Its part of the state hash, apart from that of its chunks.
    pub(super) fn hash(&self) -> u64 {
        let next_stop = self.next_stop.map_or(0, |stop| stop.0);
        let words = [self.page.term, next_stop, self.queued_bytes, self.replayed_bytes];
        let copies = self
            .copies
            .iter()
            .map(|copy| state_hash::of_value(HashKind::PageCopy, &(self.page.id, copy)));
        copies.fold(state_hash::of_words(HashKind::SealedPage, words), u64::wrapping_add)
    }
}
