//! Counts and changes sealed pages without their records.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Slots, first_of, place};
use crate::machine::channel::chunk::Chunk;
use crate::machine::channel::pages::PageParts;
use crate::machine::channel::sealed::SealedPage;
use crate::machine::channel::slot::{Slot, Tally};
use crate::machine::channel::waits::{Places, Waits};
use crate::machine::old_rules::OldRule;
use crate::types::{Seq, SeqRange, SeqRanges, Timestamp};

/// A part of a channel's retained events. A walk over them must handle both kinds.
pub(super) enum Part<'a> {
    Chunk(u64, &'a Chunk),
    Sealed(&'a SealedPage),
}

impl Slots {
    /// The chunks and the sealed pages from the one that has `from` on, ascending.
    pub(super) fn parts_from(&self, from: Seq) -> impl Iterator<Item = Part<'_>> {
        let mut chunks = self.chunks.range(place(from).0..).peekable();
        let mut pages = self.pages.sealed_from(from).peekable();
        std::iter::from_fn(move || {
            let next_chunk = chunks.peek().map_or(Seq::MAX, |(number, _)| first_of(**number));
            let page = pages.next_if(|sealed| sealed.page.range.first < next_chunk);
            let chunk = || chunks.next().map(|(number, chunk)| Part::Chunk(*number, chunk));
            page.map(Part::Sealed).or_else(chunk)
        })
    }

    /// Whether the event is retained, with or without a record in memory.
    pub fn retains(&self, seq: Seq) -> bool {
        match self.pages.sealed_at(seq) {
            Some(sealed) => sealed.retains(seq, self.history_start),
            None => self.get(seq).is_some(),
        }
    }

    /// The first retained event at or after `from`, with or without a record in memory.
    pub fn next_retained(&self, from: Seq) -> Option<Seq> {
        let in_memory = self.iter_from(from).next().map(|(seq, _)| seq);
        if in_memory == Some(from) {
            return in_memory;
        }
        let mut pages = self.pages.sealed_from(from);
        let sealed = pages.find_map(|page| page.retained_runs(from, self.history_start).next());
        in_memory.into_iter().chain(sealed.map(|run| run.first)).min()
    }

    /// The copies of retained, delayed events at or after `from`, ascending.
    pub(super) fn delayed_copies(&self, from: Seq) -> impl Iterator<Item = (Seq, Slot)> {
        let pages = self.pages.sealed_from(from).filter(|sealed| sealed.page.has_starts);
        let copies = pages.flat_map(move |sealed| sealed.copies.range(from..));
        copies
            .filter(|(_, slot)| slot.is_delayed())
            .filter_map(|(seq, _)| Some((*seq, self.get(*seq)?)))
    }

    /// The first sealed page with an event that was accepted then or later.
    pub fn sealed_since(&self, accepted: Timestamp) -> Option<&SealedPage> {
        self.pages.sealed_from(0).find(|sealed| sealed.page.last_accepted >= accepted)
    }

    /// Removes a sealed page, and its events from the tallies. [`Slots::put_page`] undoes that.
    pub(super) fn take_page(&mut self, last: Seq) -> Option<SealedPage> {
        let sealed = Arc::unwrap_or_clone(Arc::make_mut(&mut self.pages.sealed).remove(&last)?);
        self.count_page(&sealed, Tally::minus);
        Some(sealed)
    }

    /// Adds a page that was taken, unless it retains no event any more.
    pub(super) fn put_page(&mut self, sealed: SealedPage) {
        let range = sealed.page.range;
        if sealed.retained(self.history_start).events > 0 {
            self.count_page(&sealed, Tally::plus);
            Arc::make_mut(&mut self.pages.sealed).insert(range.last, Arc::new(sealed));
        } else {
            self.forget_page(sealed);
        }
    }

    /// Ends a page that was taken.
    pub(super) fn forget_page(&mut self, sealed: SealedPage) {
        self.sum.remove(sealed.page.sum);
        for (kind, count) in sealed.page.types {
            self.offered.release_many(kind, count.into());
        }
        self.provenances.retain(self.channel, sealed.page.range, &|_| false);
    }

    fn count_page(&mut self, sealed: &SealedPage, change: fn(Tally, Tally) -> Tally) {
        let retained = sealed.retained(self.history_start);
        self.pending = change(self.pending, sealed.pending());
        self.retained = change(self.retained, retained);
        self.allowance.tally = change(self.allowance.tally, sealed.allowance());
        let before = Tally { events: self.pages.sealed_events, bytes: 0 };
        self.pages.sealed_events = change(before, retained).events;
    }

    /// Adds one waiting proxy to these places of sealed pages. Unless it is a replay, the state has been
    /// decoded, and the pages know their bytes already, or [`Slots::count_queued_in_pages`] follows.
    pub(super) fn wait_in_pages(&mut self, parts: BTreeMap<Seq, Places>, is_replay: bool) {
        let mut replayed = SeqRanges::new();
        for (last, places) in parts {
            let Some(mut sealed) = self.take_page(last) else { continue };
            if is_replay {
                let new = sealed.replay(&places);
                new.runs(0).for_each(|run| replayed.insert_range(sealed.sequences(run)));
                self.flush_allowance(&mut replayed, true);
            } else {
                sealed.waits.add(&places);
                sealed.replayed = self.allowance.sequences.count_in(sealed.page.range);
            }
            self.put_page(sealed);
        }
        replayed.iter().for_each(|run| self.allowance.sequences.insert(run));
    }

    /// Counts the bytes in the sealed pages from `from` on, whose events have become pending without a replay.
    pub fn count_queued_in_pages(&mut self, from: Seq) {
        let ends = self.pages.sealed_from(from).map(|sealed| sealed.page.range.last);
        for last in Vec::from_iter(ends) {
            let Some(mut sealed) = self.take_page(last) else { continue };
            let queued = sealed.waits.awaited.count().saturating_sub(sealed.replayed);
            if queued > 0 {
                sealed.queued_bytes = sealed.page.bytes_of(queued);
                sealed.next_stop = sealed.page.first_stop;
            }
            self.put_page(sealed);
        }
    }

    /// Removes one waiting proxy from these places of sealed pages.
    pub(super) fn release_in_pages(&mut self, parts: BTreeMap<Seq, Places>) {
        let mut released = SeqRanges::new();
        for (last, places) in parts {
            let Some(mut sealed) = self.take_page(last) else { continue };
            let unawaited = sealed.waits.remove(&places);
            if sealed.replayed > 0 {
                for run in unawaited.runs(0) {
                    let run = sealed.sequences(run);
                    let replayed = self.allowance.sequences.count_in(run);
                    sealed.replayed = sealed.replayed.saturating_sub(replayed);
                    released.insert_range(run);
                }
                self.flush_allowance(&mut released, false);
            }
            let keeps_delayed = !self.level.follows(OldRule::SettlingDropsDelayedCopies)
                && sealed.is_history(self.history_start);
            sealed.shrink(&unawaited, keeps_delayed);
            self.put_page(sealed);
        }
        released.iter().for_each(|run| self.allowance.sequences.remove(run));
    }

    /// Adds runs to the allowance or removes them, once there are several. A single run may go on in the
    /// next page, and one change of a long run is much cheaper than one for each page.
    fn flush_allowance(&mut self, runs: &mut SeqRanges, adds: bool) {
        if runs.range_count() < 2 {
            return;
        }
        for run in std::mem::take(runs).iter() {
            if adds {
                self.allowance.sequences.insert(run);
            } else {
                self.allowance.sequences.remove(run);
            }
        }
    }

    /// Adds the pages to the derived fields, as after decoding.
    pub(super) fn resum_pages(&mut self) {
        self.pages.sealed_events = 0;
        self.pages.loaded.values_mut().for_each(|page| Arc::make_mut(page).resum());
        let mut pages = Arc::unwrap_or_clone(std::mem::take(&mut self.pages.sealed));
        for sealed in pages.values_mut().map(Arc::make_mut) {
            sealed.page.resum();
            sealed.waits = Waits::none(sealed.len());
            sealed.replayed = 0;
            self.count_page(sealed, Tally::plus);
            self.sum.add(sealed.page.sum);
            if sealed.is_history(self.history_start) {
                self.history_bytes = self.history_bytes.saturating_add(sealed.page.bytes);
            }
            for (kind, count) in &sealed.page.types {
                self.offered.retain_many(*kind, u64::from(*count));
            }
        }
        self.pages.sealed = Arc::new(pages);
    }

    /// Whether decoded pages are of a shape that this code can have written.
    pub(super) fn are_pages_sound(&self) -> bool {
        let mut ranges: Vec<SeqRange> = self.pages.all().map(|page| page.range).collect();
        ranges.sort();
        let is_sound = |sealed: &SealedPage| {
            let range = sealed.page.range;
            !self.crosses_history_start(range)
                && self.chunks.range(place(range.first).0..=place(range.last).0).next().is_none()
                && sealed.copies.keys().all(|seq| (range.first..=range.last).contains(seq))
        };
        ranges.iter().all(|range| self.is_page_range(*range))
            && ranges.is_sorted_by(|a, b| a.last < b.first)
            && self.pages.sealed_from(0).all(is_sound)
    }

    /// Whether the sealed pages count exactly these waits. Each item has the unsettled events of one proxy.
    pub fn has_sealed_waits(
        &self,
        proxies: impl Iterator<Item = impl Iterator<Item = SeqRange>>,
    ) -> bool {
        let none = |sealed: &SealedPage| (sealed.page.range.last, Waits::none(sealed.len()));
        let mut expected: BTreeMap<Seq, Waits> = self.pages.sealed_from(0).map(none).collect();
        if expected.is_empty() {
            return true;
        }
        for unsettled in proxies {
            let mut parts = PageParts::new(&self.pages);
            unsettled.for_each(|range| parts.add(range));
            for (last, places) in parts.finish() {
                expected.entry(last).and_modify(|waits| drop(waits.add(&places)));
            }
        }
        self.pages.sealed_from(0).zip(expected.values()).all(|(sealed, waits)| {
            sealed.waits == *waits && sealed.pending().events <= sealed.page.events
        })
    }
}
