//! Moves the slots of pages out of memory and back.
//!
//! The hash terms of a page's chunks stay in the channel's sum, and its types keep their ids. So neither
//! step changes what is retained or pending.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{CHUNK_SLOTS, Slots, chunk_sum, first_of, last_of, place, slot_term, type_term};
use crate::machine::channel::chunk::Chunk;
use crate::machine::channel::page::{
    Page, PageRecords, RecordCopies, decode_records, encode_records,
};
use crate::machine::channel::sealed::SealedPage;
use crate::machine::channel::slot::{Slot, Tally};
use crate::machine::channel::waits::Waits;
use crate::machine::old_rules::OldRule;
use crate::types::{PayloadKey, Provenance, Seq, SeqRange, SeqRanges, Timestamp, TypeId, limits};

/// The most chunks in a page's range. Only a page of scattered events spans so many.
const PAGE_CHUNKS_MAX: u64 = 1024;
/// A page ends with the chunk that brings its events to this size. It then still fits into the cache of
/// payloads, from which its file can be written, and into one file.
const PAGE_BYTES_TARGET: u64 = limits::LOG_TAIL_BYTES as u64 / 4 * 3;
/// The chunks between two pages become a page if they have one of this many parts of a full one.
const REST_PARTS: u64 = 16;

impl Slots {
    /// Whether the range is of whole, full chunks, and not too many.
    pub(super) fn is_page_range(&self, range: SeqRange) -> bool {
        range.first == first_of(place(range.first).0)
            && range.last == last_of(place(range.last).0)
            && range.last < self.next_seq
            && !range.is_empty()
            && range.len() <= PAGE_CHUNKS_MAX * CHUNK_SLOTS
    }

    pub(super) fn crosses_history_start(&self, range: SeqRange) -> bool {
        range.first < self.history_start && self.history_start <= range.last
    }

    /// Whether the history or its unclaimed events begin within a range.
    fn crosses_a_start(&self, range: SeqRange) -> bool {
        self.crosses_history_start(range) || self.crosses_first_unclaimed(range)
    }

    /// Whether a range lies on one side of those starts, and has no lost event.
    fn is_unbroken(&self, range: SeqRange) -> bool {
        !self.crosses_a_start(range) && !self.has_lost_in(range)
    }

    /// The provenances that belong in the records of a new page.
    fn provenances_in(&self, range: SeqRange) -> BTreeMap<Seq, Provenance> {
        let stores_them = !self.level.follows(OldRule::PagesLackProvenances);
        self.provenances.select(range, &|seq| stores_them && self.retains(seq))
    }

    pub fn chunks_in(&self, range: SeqRange) -> impl Iterator<Item = (u64, &Chunk)> {
        let numbers = place(range.first).0..=place(range.last).0;
        self.chunks.range(numbers).map(|(number, chunk)| (*number, &**chunk))
    }

    fn retained_in(&self, number: u64, chunk: &Chunk) -> Tally {
        chunk.tally(first_of(number) >= self.history_start)
    }

    /// The ranges that would make new pages of about `events` events, ascending from the chunk of `from`.
    pub fn page_ranges(&self, from: Seq, events: u64) -> impl Iterator<Item = SeqRange> + '_ {
        let mut chunks = self.chunks.range(place(from).0..).peekable();
        let is_free = move |number: u64| {
            let range = SeqRange { first: first_of(number), last: last_of(number) };
            range.last < self.next_seq
                && self.is_unbroken(range)
                && self.pages.loaded_at(range.first).is_none()
        };
        std::iter::from_fn(move || {
            loop {
                let (&start, chunk) = chunks.find(|(number, _)| is_free(**number))?;
                let mut range = SeqRange { first: first_of(start), last: last_of(start) };
                let mut tally = self.retained_in(start, chunk);
                let sealed = self.pages.sealed_from(range.first).map(|sealed| &sealed.page);
                let next_pages = sealed.take(1).chain(self.pages.loaded_from(range.first).take(1));
                let ends = next_pages.map(|page| page.range.first);
                let end = ends.fold(first_of(start + PAGE_CHUNKS_MAX), Seq::min);
                let fits = |number: u64| {
                    let longer = SeqRange { first: first_of(start), last: last_of(number) };
                    longer.last < end && is_free(number) && self.is_unbroken(longer)
                };
                while tally.events < events && tally.bytes < PAGE_BYTES_TARGET {
                    let Some((&number, chunk)) = chunks.next_if(|(next, _)| fits(**next)) else {
                        break;
                    };
                    range.last = last_of(number);
                    tally = tally.plus(self.retained_in(number, chunk));
                }
                let is_full = tally.events >= events || tally.bytes >= PAGE_BYTES_TARGET;
                // The oldest events are about to be settled or trimmed, and newer ones may still follow.
                let is_rest = range.first > self.first_retained
                    && chunks.peek().is_some_and(|(next, _)| first_of(**next) >= end)
                    && tally.events >= events.div_ceil(REST_PARTS);
                if is_full || is_rest {
                    return Some(range);
                }
            }
        })
    }

    /// The latest start time in a range whose records are in memory.
    pub fn last_start_in(&self, range: SeqRange) -> Timestamp {
        self.chunks_in(range).map(|(_, chunk)| chunk.last_start).max().unwrap_or_default()
    }

    /// The records of the retained events in a range.
    pub fn records(&self, range: SeqRange) -> Vec<u8> {
        let retained = self.chunks_in(range).map(|(number, chunk)| {
            if first_of(number) >= self.history_start || chunk.is_all_awaited() {
                return (number, Cow::Borrowed(chunk));
            }
            let term = |place: usize, slot: &Slot| {
                let seq = first_of(number) + place as u64;
                let of_type = type_term(self.channel, seq, self.offered.hash(slot.kind));
                slot_term(self.channel, seq, slot).wrapping_add(of_type)
            };
            (number, Cow::Owned(chunk.thinned(|_| false, term)))
        });
        let retained: Vec<_> = retained.collect();
        let chunks = Vec::from_iter(retained.iter().map(|(number, chunk)| (*number, &**chunk)));
        encode_records(&chunks, &self.provenances_in(range))
    }

    /// The records of a page of this range, with the hash sums of their chunks.
    fn decode(&self, range: SeqRange, records: &[u8]) -> Option<PageRecords> {
        let PageRecords { mut chunks, provenances } = decode_records(records)?;
        let numbers = place(range.first).0..=place(range.last).0;
        let fits = |(number, chunk): &(u64, Chunk)| {
            numbers.contains(number) && chunk.len() as u64 == CHUNK_SLOTS
        };
        if !chunks.iter().all(fits) || !chunks.is_sorted_by(|a, b| a.0 < b.0) {
            return None;
        }
        for (number, chunk) in &mut chunks {
            chunk_sum(self.channel, &self.offered, *number, chunk);
        }
        Some(PageRecords { chunks, provenances })
    }

    /// The new page that these records describe, if they are exactly those of the range's retained events.
    pub fn new_page(&self, id: PayloadKey, range: SeqRange, records: &[u8]) -> Option<Page> {
        if !self.is_page_range(range) || !self.is_unbroken(range) {
            return None;
        }
        let sealed = self.pages.sealed_from(range.first).map(|sealed| &sealed.page);
        let mut others = sealed.take(1).chain(self.pages.loaded_from(range.first).take(1));
        if others.any(|page| page.range.first <= range.last) || self.kept.count_in(range) > 0 {
            return None;
        }
        let PageRecords { chunks: decoded, provenances } = self.decode(range, records)?;
        // Replicas thin at different times, so only sums and the retained events may be compared.
        let is_same = |((number, own), (other, theirs)): ((u64, &Chunk), &(u64, Chunk))| {
            let is_history = first_of(number) >= self.history_start;
            let retained = own.iter(0).filter(|(_, slot)| is_history || slot.waiting > 0);
            number == *other
                && own.sum == theirs.sum
                && retained.map(|(at, slot)| (at, Slot { waiting: 0, ..slot })).eq(theirs.iter(0))
        };
        let are_same = self.chunks_in(range).count() == decoded.len()
            && self.chunks_in(range).zip(&decoded).all(is_same);
        let page = Page::new(id, range, records, &decoded).filter(|_| are_same)?;
        (!page.has_provenances || provenances == self.provenances_in(range)).then_some(page)
    }

    /// The loaded page of exactly this range, if it can be sealed again.
    pub fn loaded_page(&self, range: SeqRange) -> Option<&Page> {
        let page = self.pages.loaded_at(range.first)?;
        (page.range == range && !self.crosses_a_start(range)).then_some(page)
    }

    /// Drops the slots of a page from [`Slots::new_page`] or [`Slots::loaded_page`]. The events in `keep`
    /// leave a copy.
    pub fn seal(&mut self, page: Page, keep: &SeqRanges, now: Timestamp) {
        let range = page.range;
        let mut sealed = SealedPage {
            page,
            next_stop: None,
            queued_bytes: 0,
            replayed_bytes: 0,
            copies: BTreeMap::new(),
            waits: Waits::default(),
            replayed: self.allowance.sequences.count_in(range),
        };
        let mut counts: Vec<(std::ops::Range<usize>, u32)> = Vec::new();
        for (seq, slot) in self.iter_from(range.first).take_while(|(seq, _)| *seq <= range.last) {
            let is_needed = if self.level.follows(OldRule::SealingCopiesOnlyPendingEvents) {
                keep.contains(seq) && slot.waiting > 0
            } else {
                keep.contains(seq) || slot.starts_lately(now)
            };
            if is_needed || sealed.always_copies(&slot) {
                sealed.copies.insert(seq, Slot { waiting: 0, ..slot });
            }
            if slot.waiting == 0 {
                continue;
            }
            let at = sealed.place(seq);
            match counts.last_mut() {
                Some((run, count)) if run.end == at && *count == slot.waiting => run.end += 1,
                _ => counts.push((at..at + 1, slot.waiting)),
            }
            if sealed.replayed > 0 && self.allowance.sequences.contains(seq) {
                sealed.replayed_bytes += u64::from(slot.size);
            } else {
                sealed.queued_bytes += u64::from(slot.size);
            }
            let stop = Some(slot.mark.stop).filter(|stop| *stop > now);
            sealed.next_stop = sealed.next_stop.into_iter().chain(stop).min();
        }
        sealed.waits = Waits::of(sealed.len(), &counts);
        for number in place(range.first).0..=place(range.last).0 {
            self.chunks.remove(&number);
        }
        self.drop_stored_provenances(&sealed);
        // The tallies stay, because the page's figures are exact at this moment.
        self.pages.loaded.remove(&range.last);
        self.pages.sealed_events += sealed.page.events;
        Arc::make_mut(&mut self.pages.sealed).insert(range.last, Arc::new(sealed));
        self.pages.note_change(range);
    }

    /// Drops the provenances that a page's records have, except those of its copies.
    fn drop_stored_provenances(&mut self, sealed: &SealedPage) {
        if sealed.page.has_provenances {
            let has_copy = |seq| sealed.copies.contains_key(&seq);
            self.provenances.retain(self.channel, sealed.page.range, &has_copy);
        }
    }

    /// Changes the copies of a sealed page.
    pub fn copy(&mut self, copies: &RecordCopies, now: Timestamp) {
        let (id, first) = copies.page;
        let page = self.pages.sealed_at(first).map(|sealed| &sealed.page);
        let Some(range) = page.filter(|page| page.id == id).map(|page| page.range) else { return };
        let Some(mut sealed) = self.take_page(range.last) else { return };
        // A decoded entry may hold ranges that overlap.
        let unneeded: SeqRanges = copies.unneeded.iter().collect();
        let mut kept = std::mem::take(&mut sealed.copies);
        kept.retain(|seq, slot| !(unneeded.contains(*seq) && sealed.may_drop(slot, now)));
        for (seq, slot, past) in &copies.records {
            if (range.first..=range.last).contains(seq) && sealed.retains(*seq, self.history_start)
            {
                kept.insert(*seq, Slot { waiting: 0, ..*slot });
                if let Some(past) = past {
                    self.provenances.insert(self.channel, *seq, past.clone());
                }
            }
        }
        sealed.copies = kept;
        self.drop_stored_provenances(&sealed);
        self.put_page(sealed);
    }

    /// Brings back the slots of the sealed page that has `seq`. Returns false, and does nothing, if these are
    /// not its records.
    pub fn load(&mut self, seq: Seq, records: &[u8]) -> bool {
        let page = self.pages.sealed_at(seq).map(|sealed| &sealed.page);
        let range = page.filter(|page| page.has_records(records)).map(|page| page.range);
        let Some((range, PageRecords { chunks, provenances })) =
            range.and_then(|range| Some((range, self.decode(range, records)?)))
        else {
            return false;
        };
        let Some(sealed) = self.take_page(range.last) else { return false };
        let is_history = sealed.is_history(self.history_start);
        for (seq, past) in provenances {
            self.provenances.insert(self.channel, seq, past);
        }
        for (number, mut chunk) in chunks {
            let first = first_of(number);
            chunk.set_waiting(&|place| sealed.waits.get(sealed.place(first) + place));
            let mut gone = Vec::new();
            for (place, slot) in chunk.iter(0) {
                if slot.waiting > 0 {
                    self.pending.add(slot.size);
                    self.allowance.wait(first + place as u64, slot.size, false);
                }
                if slot.waiting > 0 || is_history {
                    self.retained.add(slot.size);
                } else if slot.kind != TypeId::default() {
                    gone.push(place);
                }
            }
            self.chunks.insert(number, Arc::new(chunk));
            self.forget_kinds(number, &gone);
            self.shrink(number);
        }
        if sealed.retained(self.history_start).events == sealed.page.events {
            self.pages.loaded.insert(range.last, Arc::new(sealed.page));
        }
        self.pages.note_change(range);
        true
    }
}
