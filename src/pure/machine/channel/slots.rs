//! The retained events of one channel: where their payloads are and how many proxies wait for them.
//!
//! An event is *retained* while it is in the history (the newest events, up to the channel's
//! limits), or is *kept* (a dead letter not yet replayed or dropped, or a subject's last event), or a durable
//! proxy waits for it. An event never becomes retained again, so storage may then delete its payload.
//!
//! Slots are stored in chunks, and a chunk is dropped when none of its events is retained. One with few
//! retained events is thinned to these. Clones share chunks, which are copied on write.
//!
//! The chunks of a sealed page are not in memory. Whatever returns a [`Slot`] leaves their events out, and
//! whatever counts, trims or names retained events includes them.

mod history;
mod holes;
mod keys;
mod sealed_pages;
mod sealing;
mod unclaimed;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::unclaimed::Unclaimed;
use super::allowance::Allowance;
use super::chunk::{Chunk, Thin};
use super::live::LiveRun;
use super::offered::Offered;
use super::pages::{PageParts, Pages};
use super::passed_over::PassedOver;
use super::provenance::ProvenanceTable;
use super::recent::Recent;
use super::slot::{Arrival, DeliveryAttributes, ExceededLimit, QueueLimit, Slot, Tally, TypeLimit};
use super::subjects::table::SubjectTable;
use crate::machine::old_rules::OldRule;
use crate::machine::state_hash::{self, HashKind, HashSum};
use crate::machine::{ProtocolLevel, shared};
use crate::seq_set::SeqSet;
use crate::types::{ChannelId, PayloadKey, Seq, SeqRange, SeqRanges, Timestamp, TypeId};

/// Slots per chunk. What a chunk holds is part of the state hash, so this is part of the format.
#[cfg(not(test))]
pub(super) const CHUNK_SLOTS: u64 = 1024;
/// Small, so that tests cross many borders.
#[cfg(test)]
pub(super) const CHUNK_SLOTS: u64 = 8;

/// A chunk is thinned when at most one of this many of its slots is retained. A smaller number would copy
/// more of a backlog that is being consumed in order.
const THIN_RATIO: u32 = if cfg!(test) { 2 } else { 8 };

/// The slots of a channel. Sequence `s` lies in chunk `(s - 1) / CHUNK_SLOTS`; every chunk but the last
/// is full.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Slots {
    channel: ChannelId,
    next_seq: Seq,
    history_start: Seq,
    #[serde(with = "shared")]
    chunks: BTreeMap<u64, Arc<Chunk>>,
    /// The types of what is retained.
    pub offered: Offered,
    /// Serialized in a separate snapshot section.
    #[serde(skip)]
    pub provenances: ProvenanceTable,
    /// Serialized in a separate snapshot section.
    #[serde(skip)]
    pub allowance: Allowance,
    /// Serialized in a separate snapshot section.
    #[serde(skip)]
    pub subjects: SubjectTable,
    /// Serialized in a separate snapshot section.
    #[serde(skip)]
    pub pages: Pages,
    /// The events within the history whose payloads are lost. Serialized in a separate snapshot section.
    #[serde(skip)]
    pub lost: SeqRanges,
    /// Serialized in a separate snapshot section.
    #[serde(skip)]
    unclaimed: Option<Unclaimed>,
    /// Serialized in a separate snapshot section.
    #[serde(skip)]
    pub passed_over: Option<PassedOver>,
    // What follows is derived from the above, the dead letters and the proxies: see `resum` and `wait`.
    /// Dead letters, or the last events of subjects; retained until `let_go`.
    #[serde(skip)]
    kept: SeqSet,
    /// The bytes of the kept events for which no proxy waits.
    #[serde(skip)]
    only_kept_bytes: u64,
    #[serde(skip)]
    first_retained: Seq,
    #[serde(skip)]
    history_bytes: u64,
    #[serde(skip)]
    pending: Tally,
    #[serde(skip)]
    retained: Tally,
    #[serde(skip)]
    sum: HashSum,
    /// The level whose rules the channel follows.
    #[serde(skip)]
    pub level: ProtocolLevel,
    /// The events whose start times were moved, with their former ones.
    #[serde(skip)]
    pub(super) early_starts: Recent<(Seq, Timestamp), 4096>,
    /// Whether this node has held an event with a priority since it loaded its state.
    #[serde(skip)]
    pub has_priorities: bool,
}

pub(super) fn place(seq: Seq) -> (u64, usize) {
    let zero_based = seq.saturating_sub(1);
    (zero_based / CHUNK_SLOTS, (zero_based % CHUNK_SLOTS) as usize)
}

pub(super) fn first_of(chunk: u64) -> Seq {
    chunk.saturating_mul(CHUNK_SLOTS).saturating_add(1)
}

fn last_of(chunk: u64) -> Seq {
    first_of(chunk).saturating_add(CHUNK_SLOTS - 1)
}

/// The hash term for the type of a retained event.
fn type_term(channel: ChannelId, seq: Seq, hash: Option<u64>) -> u64 {
    hash.map_or(0, |hash| state_hash::of_words(HashKind::SlotType, [channel.0, seq, hash]))
}

fn slot_term(channel: ChannelId, seq: Seq, slot: &Slot) -> u64 {
    let place = u64::from(slot.position) << 32 | u64::from(slot.size);
    let mut slot_term =
        state_hash::of_words(HashKind::Slot, [channel.0, seq, slot.index, place, slot.accepted.0]);
    if !slot.order_key.is_none() {
        let words = [channel.0, seq, slot.order_key.0.into()];
        slot_term = slot_term.wrapping_add(state_hash::of_words(HashKind::OrderKey, words));
    }
    if slot.mark == DeliveryAttributes::default() {
        return slot_term;
    }
    let DeliveryAttributes { priority, start, stop, again } = slot.mark;
    let words = [channel.0, seq, priority as u64, start.0, stop.0, u64::from(again)];
    slot_term.wrapping_add(state_hash::of_words(HashKind::Mark, words))
}

/// Computes the hash sum and the latest start time of a decoded chunk.
fn chunk_sum(channel: ChannelId, offered: &Offered, number: u64, chunk: &mut Chunk) {
    let mut last_start = Timestamp(0);
    let mut sum = HashSum::default();
    sum.add(chunk.thin.as_ref().map_or(0, |thin| thin.dropped));
    for (place, slot) in chunk.iter(0) {
        let seq = first_of(number) + place as u64;
        last_start = last_start.max(slot.mark.start);
        sum.add(slot_term(channel, seq, &slot));
        sum.add(type_term(channel, seq, offered.hash(slot.kind)));
    }
    chunk.sum = sum;
    chunk.last_start = last_start;
}

impl Slots {
    pub fn new(channel: ChannelId) -> Slots {
        Slots {
            channel,
            next_seq: 1,
            history_start: 1,
            chunks: BTreeMap::new(),
            offered: Offered::default(),
            provenances: ProvenanceTable::default(),
            allowance: Allowance::default(),
            subjects: SubjectTable::default(),
            pages: Pages::default(),
            lost: SeqRanges::new(),
            unclaimed: None,
            passed_over: None,
            kept: SeqSet::default(),
            only_kept_bytes: 0,
            first_retained: 1,
            history_bytes: 0,
            pending: Tally::default(),
            retained: Tally::default(),
            sum: HashSum::default(),
            level: ProtocolLevel::default(),
            early_starts: Recent::default(),
            has_priorities: false,
        }
    }

    /// Empty slots whose first sequence is `origin`, rounded up to the start of a chunk.
    pub fn begun_at(channel: ChannelId, origin: Seq) -> Slots {
        let next_seq = first_of(origin.saturating_sub(1).div_ceil(CHUNK_SLOTS));
        let first = next_seq.min(u64::MAX / 2);
        Slots {
            next_seq: first,
            history_start: first,
            first_retained: first,
            level: ProtocolLevel::V18,
            ..Slots::new(channel)
        }
    }

    /// The sequence of the next event accepted.
    pub fn next_seq(&self) -> Seq {
        self.next_seq
    }

    /// The earliest retained sequence, or the next one.
    pub fn first_retained(&self) -> Seq {
        self.first_retained
    }

    /// The earliest sequence kept whether or not anybody waits for it.
    pub fn history_start(&self) -> Seq {
        self.history_start
    }

    /// Events somebody waits for.
    pub fn pending(&self) -> Tally {
        self.pending
    }

    /// Events retained.
    pub fn retained(&self) -> Tally {
        self.retained
    }

    /// The bytes of the events that are pending or kept.
    pub fn held_bytes(&self) -> u64 {
        self.pending.bytes + self.only_kept_bytes
    }

    /// The size of a retained event if no proxy waits for it, and otherwise 0.
    fn unawaited_bytes(&self, seq: Seq) -> u64 {
        self.get(seq).filter(|slot| slot.waiting == 0).map_or(0, |slot| u64::from(slot.size))
    }

    /// Sum of the hash terms of all slots, pages and holes.
    pub fn hash(&self) -> u64 {
        let term = |from| state_hash::of_words(HashKind::Unclaimed, [self.channel.0, from]);
        let sum = self.sum.value().wrapping_add(self.unclaimed_from().map_or(0, term));
        let sum = sum.wrapping_add(self.passed_over.map_or(0, |PassedOver { last, bytes }| {
            state_hash::of_words(HashKind::PassedOver, [self.channel.0, last, bytes])
        }));
        sum.wrapping_add(self.pages.hash()).wrapping_add(self.hash_of_lost())
    }

    /// The slot of a retained event, if it is in memory.
    pub fn get(&self, seq: Seq) -> Option<Slot> {
        let (chunk, offset) = place(seq);
        let slot = match self.chunks.get(&chunk) {
            Some(chunk) => chunk.get(offset)?,
            None => self.pages.sealed_at(seq)?.copy(seq)?,
        };
        (seq > 0 && (slot.waiting > 0 || self.stays(seq))).then_some(slot)
    }

    /// Whether the event is retained even if no proxy waits for it.
    fn stays(&self, seq: Seq) -> bool {
        self.is_history(seq) || self.kept.contains(seq)
    }

    /// The retained events at or after `from` outside the sealed pages, ascending.
    pub fn iter_from(&self, from: Seq) -> impl Iterator<Item = (Seq, Slot)> {
        let (start, offset) = place(from);
        self.chunks.range(start..).flat_map(move |(number, chunk)| {
            let first = first_of(*number);
            chunk
                .iter(if *number == start { offset } else { 0 })
                .map(move |(place, slot)| (first + place as u64, slot))
                .filter(|(seq, slot)| slot.waiting > 0 || self.stays(*seq))
        })
    }

    /// The payloads of the retained events outside the pages. Only partly retained chunks are walked slot by
    /// slot.
    pub fn live_runs(&self) -> impl Iterator<Item = LiveRun> {
        let is_outside =
            |(number, _): &(&u64, _)| self.pages.loaded_at(first_of(**number)).is_none();
        self.chunks.iter().filter(is_outside).flat_map(move |(number, chunk)| {
            let first = first_of(*number);
            let is_whole = self.is_whole(*number, chunk);
            let slots = chunk.iter(if is_whole { chunk.len() } else { 0 });
            let singles = slots
                .filter(move |(place, slot)| slot.waiting > 0 || self.stays(first + *place as u64))
                .filter(|(_, slot)| !slot.is_erased())
                .map(|(_, slot)| LiveRun { first: slot.key(), count: 1 });
            is_whole.then(|| chunk.runs()).into_iter().flatten().chain(singles)
        })
    }

    /// The first retained event accepted then or later. Events are accepted in the order of time. For a time
    /// within a sealed page, it is the first retained event of that page.
    pub fn first_since(&self, accepted: Timestamp) -> Option<Seq> {
        let late = |chunk: &Chunk| chunk.last_accepted().is_some_and(|last| last >= accepted);
        let in_memory =
            self.chunks.iter().find(|(_, chunk)| late(chunk)).and_then(|(number, _)| {
                self.iter_from(first_of(*number)).find(|(_, slot)| slot.accepted >= accepted)
            });
        let sealed = self.sealed_since(accepted);
        let sealed = sealed.and_then(|sealed| self.next_retained(sealed.page.range.first));
        in_memory.map(|(seq, _)| seq).into_iter().chain(sealed).min()
    }

    /// The retained events at or after `from` that have a delivery attribute, ascending. Chunks
    /// without any are skipped.
    pub fn marked_from(&self, from: Seq) -> impl Iterator<Item = (Seq, Slot)> {
        self.marked_in(from, |_| true)
    }

    /// Those of [`Slots::marked_from`] and of the copies of delayed events that a proxy waits for, or that
    /// start after `time`. Chunks without any are skipped.
    pub fn active_from(&self, from: Seq, time: Timestamp) -> impl Iterator<Item = (Seq, Slot)> {
        let mut marked = self
            .marked_in(from, move |chunk| chunk.is_awaited() || chunk.last_start > time)
            .peekable();
        let mut copies = self.delayed_copies(from).peekable();
        let merged = std::iter::from_fn(move || {
            let next = marked.peek().map_or(Seq::MAX, |(seq, _)| *seq);
            copies.next_if(|(seq, _)| *seq < next).or_else(|| marked.next())
        });
        merged.filter(move |(_, slot)| slot.waiting > 0 || slot.mark.start > time)
    }

    fn marked_in(
        &self,
        from: Seq,
        is_wanted: impl Fn(&Chunk) -> bool,
    ) -> impl Iterator<Item = (Seq, Slot)> {
        let (start, offset) = place(from);
        let chunks = self.chunks.range(start..);
        let chunks = chunks.filter(move |(_, chunk)| chunk.has_marks() && is_wanted(chunk));
        chunks.flat_map(move |(number, chunk)| {
            let first = first_of(*number);
            chunk
                .iter(if *number == start { offset } else { 0 })
                .map(move |(place, slot)| (first + place as u64, slot))
                .filter(|(_, slot)| slot.mark != DeliveryAttributes::default())
                .filter(|(seq, slot)| slot.waiting > 0 || self.stays(*seq))
        })
    }

    /// The types of the retained events of a range, in stretches of one type.
    pub fn kinds(&self, range: SeqRange) -> impl Iterator<Item = (SeqRange, TypeId)> + '_ {
        let (start, offset) = place(range.first);
        self.chunks.range(start..=place(range.last).0.max(start)).flat_map(
            move |(number, chunk)| {
                let first = first_of(*number);
                let from = if *number == start { offset } else { 0 };
                let end =
                    range.last.saturating_add(1).saturating_sub(first).min(CHUNK_SLOTS) as usize;
                chunk.kinds(from..end.max(from)).map(move |(places, kind)| {
                    let stretch = SeqRange {
                        first: first + places.start as u64,
                        last: first + places.end as u64 - 1,
                    };
                    (stretch, kind)
                })
            },
        )
    }

    /// Appends events accepted `now`, with consecutive payload positions from `key` on and
    /// `waiting` proxies each, until one exceeds a limit. Returns the count and that limit. History
    /// may be trimmed to free an id for a new type; all other trimming is the caller's job.
    pub fn append<'a>(
        &mut self,
        (mut key, now): (PayloadKey, Timestamp),
        waiting: u32,
        room: QueueLimit,
        arrivals: impl Iterator<Item = Arrival<'a>>,
    ) -> (u64, Option<ExceededLimit>) {
        let start = self.next_seq;
        let mut arrivals = arrivals.peekable();
        let mut exceeded = None;
        let held_from = self.first_unclaimed().filter(|_| room.holds_unclaimed);
        let mut held = held_from.map(|_| self.unclaimed());
        while exceeded.is_none() && arrivals.peek().is_some() {
            let chunk = Arc::make_mut(self.chunks.entry(place(self.next_seq).0).or_default());
            while (chunk.len() as u64) < CHUNK_SLOTS
                && let Some(&Arrival { size, mark, kind, order_key }) = arrivals.peek()
            {
                if (waiting > 0 && room.is_full(self.pending, size))
                    || held.is_some_and(|held| room.is_full(held, size))
                {
                    exceeded = Some(ExceededLimit::Room);
                    break;
                }
                let Some(kind) = self.offered.number(kind, room.types == TypeLimit::Ignored) else {
                    exceeded = Some(ExceededLimit::Types);
                    break;
                };
                let PayloadKey { index, position } = key;
                let accepted = now;
                let slot = Slot { index, position, size, accepted, mark, kind, order_key, waiting };
                let of_type = type_term(self.channel, self.next_seq, self.offered.retain(kind));
                let term = slot_term(self.channel, self.next_seq, &slot).wrapping_add(of_type);
                chunk.sum.add(term);
                self.sum.add(term);
                chunk.push(slot);
                self.has_priorities |= mark.priority != 0;
                self.next_seq += 1;
                self.history_bytes += u64::from(size);
                self.retained.add(size);
                if waiting > 0 {
                    self.pending.add(size);
                }
                if let Some(held) = &mut held {
                    held.add(size);
                }
                key.position = key.position.saturating_add(1);
                arrivals.next();
            }
            if exceeded == Some(ExceededLimit::Types)
                && room.types == TypeLimit::Trims
                && self.free_a_type(held_from.unwrap_or(Seq::MAX))
            {
                exceeded = None;
            }
        }
        (self.next_seq - start, exceeded)
    }

    /// Moves the start time of a retained event to `now`, if it is later.
    pub fn start_early(&mut self, seq: Seq, now: Timestamp) {
        let Some(old) = self.get(seq).filter(|slot| slot.mark.start > now) else { return };
        let (number, offset) = place(seq);
        let Some(chunk) = self.chunks.get_mut(&number).map(Arc::make_mut) else { return };
        let mark = DeliveryAttributes { start: now, ..old.mark };
        chunk.set_mark(offset, mark);
        for sum in [&mut chunk.sum, &mut self.sum] {
            sum.remove(slot_term(self.channel, seq, &old));
            sum.add(slot_term(self.channel, seq, &Slot { mark, ..old }));
        }
        // The records on disk have the old time.
        self.pages.end_loaded(seq);
        self.early_starts.push((seq, old.mark.start));
    }

    /// Keeps a newly appended event retained until `let_go`.
    pub fn keep(&mut self, seq: Seq) {
        self.only_kept_bytes += self.unawaited_bytes(seq);
        self.kept.insert(SeqRange::one(seq));
    }

    /// The events that are kept.
    pub fn kept(&self) -> &SeqSet {
        &self.kept
    }

    /// Stops keeping an event.
    pub fn let_go(&mut self, seq: Seq) {
        let (number, offset) = place(seq);
        if self.kept.contains(seq) {
            self.only_kept_bytes -= self.unawaited_bytes(seq);
        }
        self.kept.remove(SeqRange::one(seq));
        let slot = self.chunks.get(&number).and_then(|chunk| chunk.get(offset));
        if let Some(slot) = slot.filter(|slot| slot.waiting == 0 && seq < self.history_start) {
            self.retained.remove(slot.size);
            self.subjects.drop_event(seq);
            self.forget_kinds(number, &[offset]);
        }
        self.shrink(number);
        self.advance_first();
    }

    /// Removes one waiting proxy from each event of these ascending ranges. Out-of-order settling
    /// gives many ranges, so each chunk is looked up only once.
    pub fn release(&mut self, ranges: impl Iterator<Item = SeqRange>) {
        let cut = |SeqRange { first, last }: SeqRange| {
            let parts = place(first).0..=place(last).0;
            parts.map(move |number| {
                let from = first.max(first_of(number));
                let to = last.min(last_of(number));
                (number, place(from).1..place(to).1 + 1)
            })
        };
        let mut sealed = PageParts::new(&self.pages);
        let mut parts = ranges.inspect(|range| sealed.add(*range)).flat_map(cut).peekable();
        while let Some((number, _)) = parts.peek().cloned() {
            let within = std::iter::from_fn(|| parts.next_if(|(chunk, _)| *chunk == number));
            self.release_in(number, within.map(|(_, places)| places));
            self.shrink(number);
        }
        drop(parts);
        self.release_in_pages(sealed.finish());
        self.advance_first();
    }

    fn release_in(&mut self, number: u64, parts: impl Iterator<Item = Range<usize>>) {
        let has_kept = self.kept_in(number) > 0;
        let Some(chunk) = self.chunks.get_mut(&number) else { return parts.for_each(drop) };
        let chunk = Arc::make_mut(chunk);
        let first = first_of(number);
        let (mut unawaited, mut gone) = (Vec::new(), Vec::new());
        parts.for_each(|places| chunk.release(places, &mut unawaited));
        for place in unawaited {
            let size = chunk.size(place);
            self.pending.remove(size);
            let seq = first + place as u64;
            self.allowance.release(seq, size);
            if has_kept && self.kept.contains(seq) {
                self.only_kept_bytes += u64::from(size);
            } else if seq < self.history_start {
                self.retained.remove(size);
                self.subjects.drop_event(seq);
                self.pages.end_loaded(seq);
                gone.extend((chunk.kind(place) != TypeId::default()).then_some(place));
            }
        }
        self.forget_kinds(number, &gone);
    }

    /// Clears the types of events that are no longer retained.
    fn forget_kinds(&mut self, number: u64, gone: &[usize]) {
        let Some(chunk) = self.chunks.get_mut(&number).filter(|_| !gone.is_empty()) else { return };
        let chunk = Arc::make_mut(chunk);
        for place in gone {
            let Some(slot) = chunk.get(*place) else { continue };
            let hash = self.offered.release(slot.kind);
            let term = type_term(self.channel, first_of(number) + *place as u64, hash);
            chunk.sum.remove(term);
            self.sum.remove(term);
            chunk.forget_kind(*place);
        }
    }

    /// One more proxy waits for these events. With `is_replay`, those that become pending join the
    /// allowance.
    pub fn wait(&mut self, ranges: impl Iterator<Item = SeqRange>, is_replay: bool) {
        let mut sealed = PageParts::new(&self.pages);
        for range in ranges {
            sealed.add(range);
            self.add_waiting(range, is_replay);
        }
        self.wait_in_pages(sealed.finish(), is_replay);
    }

    /// Visits only present chunks, because a damaged snapshot may name any range.
    fn add_waiting(&mut self, range: SeqRange, is_replay: bool) {
        let mut first = range.first;
        while let Some((&number, _)) = self.chunks.range(place(first).0..).next() {
            first = first.max(first_of(number));
            if first > range.last {
                return;
            }
            let last = range.last.min(last_of(number));
            self.wait_in(number, place(first).1, (last - first) as usize + 1, is_replay);
            first = last + 1;
        }
    }

    fn wait_in(&mut self, number: u64, offset: usize, count: usize, is_replay: bool) {
        let Some(chunk) = self.chunks.get_mut(&number) else { return };
        let first = first_of(number);
        // If other proxies already wait for the whole chunk, no tally changes.
        let mut count_new = if chunk.is_all_awaited() { 0 } else { count };
        // A replay of the history mostly meets whole chunks for which nobody waits.
        let is_idle = first >= self.history_start && !chunk.is_awaited() && self.kept.is_empty();
        if is_replay && is_idle && count == chunk.len() {
            let all = chunk.tally(true);
            self.pending = self.pending.plus(all);
            self.allowance.tally = self.allowance.tally.plus(all);
            self.allowance.sequences.insert(SeqRange { first, last: first + all.events - 1 });
            count_new = 0;
        }
        let new = chunk.iter(offset).take_while(|(place, _)| *place < offset + count_new);
        let new = new.filter(|(_, slot)| slot.waiting == 0);
        for (place, slot) in new {
            self.pending.add(slot.size);
            let seq = first + place as u64;
            self.allowance.wait(seq, slot.size, is_replay);
            if self.kept.contains(seq) {
                self.only_kept_bytes -= u64::from(slot.size);
            } else if seq < self.history_start {
                self.retained.add(slot.size);
                self.offered.retain(slot.kind);
            }
        }
        Arc::make_mut(chunk).wait(offset..offset + count);
    }

    /// Drops a chunk that has no retained event, or thins one that has few.
    fn shrink(&mut self, number: u64) {
        let is_past = last_of(number) < self.history_start;
        let Some(chunk) = self.chunks.get(&number).filter(|_| is_past) else { return };
        let kept = self.kept_in(number);
        // Chunks of dead letters stay whole, as the builds before protocol version 15 expect.
        if !chunk.is_sparse(kept, THIN_RATIO) || (kept > 0 && self.subjects.is_empty()) {
            return;
        }
        if kept == 0 && !chunk.is_awaited() {
            self.sum.remove(chunk.sum.value());
            self.chunks.remove(&number);
            self.provenances.drop_chunk(self.channel, number);
        } else if !self.level.follows(OldRule::ChunksStayWhole) {
            let is_kept = |place: usize| self.kept.contains(first_of(number) + place as u64);
            let thin = chunk.thinned(is_kept, |place, slot| {
                let seq = first_of(number) + place as u64;
                let of_type = type_term(self.channel, seq, self.offered.hash(slot.kind));
                slot_term(self.channel, seq, slot).wrapping_add(of_type)
            });
            self.chunks.insert(number, Arc::new(thin));
        }
    }

    /// Thins the chunks that are sparse already. Needs the waiting counts.
    pub fn thin_sparse_chunks(&mut self) {
        let awaited = self.chunks.iter().filter(|(_, chunk)| chunk.is_awaited());
        let numbers: Vec<u64> = awaited.map(|(number, _)| *number).collect();
        numbers.into_iter().for_each(|number| self.shrink(number));
    }

    /// The shapes of the thin chunks, by number.
    pub fn thin_chunks(&self) -> impl Iterator<Item = (u64, &Thin)> {
        self.chunks.iter().filter_map(|(number, chunk)| Some((*number, chunk.thin.as_deref()?)))
    }

    /// Gives decoded chunks their shapes. Check [`Slots::is_sound`] afterwards.
    pub fn restore_thin_chunks(&mut self, shapes: Vec<(u64, Thin)>) {
        for (number, thin) in shapes {
            if let Some(chunk) = self.chunks.get_mut(&number) {
                Arc::make_mut(chunk).thin = Some(Box::new(thin));
            }
        }
    }

    /// How many events of this chunk are kept.
    fn kept_in(&self, number: u64) -> u32 {
        let range = SeqRange { first: first_of(number), last: last_of(number) };
        self.kept.count_in(range) as u32
    }

    /// Moves the cursor of the earliest retained event forward over those that are not.
    fn advance_first(&mut self) {
        while self.first_retained < self.history_start && !self.retains(self.first_retained) {
            let (number, _) = place(self.first_retained);
            self.first_retained = match self.chunks.get(&number) {
                Some(_) if self.kept_in(number) > 0 => self.first_retained + 1,
                Some(chunk) if chunk.is_awaited() => {
                    let next = chunk.next_awaited(place(self.first_retained).1);
                    self.history_start.min(first_of(number) + next as u64)
                }
                Some(_) => self.history_start.min(first_of(number + 1)),
                None => {
                    let next = self.next_retained(self.first_retained);
                    next.map_or(self.history_start, |next| next.min(self.history_start))
                }
            };
        }
    }

    /// Whether decoded slots are those of `channel` and of a shape that this code can have written.
    pub fn is_sound(&self, channel: ChannelId) -> bool {
        let chunk_fits = |(number, chunk): (&u64, &Arc<Chunk>)| {
            let slots = chunk.len() as u64;
            let may_be_thin = slots == CHUNK_SLOTS && last_of(*number) < self.history_start;
            chunk.is_sound()
                && (chunk.thin.is_none() || may_be_thin)
                && slots <= CHUNK_SLOTS
                && number.checked_mul(CHUNK_SLOTS).is_some_and(|zero| {
                    zero < self.next_seq && slots.min(self.next_seq - 1 - zero) == slots
                })
        };
        let numbered = 0 < self.history_start
            && self.history_start <= self.next_seq
            && self.next_seq < u64::MAX - CHUNK_SLOTS;
        self.channel == channel
            && numbered
            && self.chunks.iter().all(chunk_fits)
            && self.are_pages_sound()
            && self.are_holes_sound()
    }

    /// Recomputes the derived fields, as after decoding. Waiting counts are zero until `wait` is
    /// called. `letters` are the kept dead letters.
    pub fn resum(&mut self, letters: impl Iterator<Item = Seq>) {
        self.kept = SeqSet::default();
        self.subjects.resum();
        let last = self.subjects.entries().filter(|entry| entry.is_kept).map(|entry| entry.seq);
        letters.chain(last).for_each(|seq| self.kept.insert(SeqRange::one(seq)));
        (self.sum, self.history_bytes) = (HashSum::default(), 0);
        (self.pending, self.retained) = (Tally::default(), Tally::default());
        self.allowance.tally = Tally::default();
        self.only_kept_bytes = 0;
        self.offered.forget_counts();
        self.has_priorities |= self.pages.all().any(|page| page.has_priorities);
        let (channel, history_start) = (self.channel, self.history_start);
        for (number, chunk) in &mut self.chunks {
            let chunk = Arc::make_mut(chunk);
            chunk.forget_waiting();
            chunk_sum(channel, &self.offered, *number, chunk);
            self.sum.add(chunk.sum.value());
            for (place, slot) in chunk.iter(0) {
                let seq = first_of(*number) + place as u64;
                self.has_priorities |= slot.mark.priority != 0;
                let is_history = seq >= history_start && !self.lost.contains(seq);
                if is_history {
                    self.history_bytes = self.history_bytes.saturating_add(u64::from(slot.size));
                }
                let is_kept = self.kept.contains(seq);
                if is_kept {
                    self.only_kept_bytes += u64::from(slot.size);
                }
                if is_history || is_kept {
                    self.retained.add(slot.size);
                    self.offered.retain(slot.kind);
                }
            }
        }
        self.resum_pages();
        self.recount_unclaimed();
    }

    /// Finds the earliest retained event once all waits are known, as after decoding.
    pub fn refind_first(&mut self) {
        self.first_retained = self.next_retained(0).unwrap_or(self.next_seq);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{OrderKey, TypeRef};

    /// Event `n` starts at time `n`.
    fn settled_history() -> Slots {
        let mut slots = Slots::new(ChannelId(1));
        let room = QueueLimit { types: TypeLimit::Trims, ..QueueLimit::NONE };
        let arrivals = (1..=80).map(|start| Arrival {
            size: 1,
            mark: DeliveryAttributes { start: Timestamp(start), ..DeliveryAttributes::default() },
            kind: TypeRef::default(),
            order_key: OrderKey::default(),
        });
        slots.append((PayloadKey::default(), Timestamp(0)), 0, room, arrivals);
        slots
    }

    #[test]
    fn waiting_for_a_huge_range_visits_only_present_chunks() {
        let mut slots = settled_history();
        slots.wait([SeqRange { first: 71, last: u64::MAX / 2 }].into_iter(), false);
        assert_eq!(slots.pending().events, 10);
    }

    #[test]
    fn pending_and_unstarted_events_are_found_also_after_decoding() {
        let bytes = postcard::to_stdvec(&settled_history()).unwrap();
        let mut decoded: Slots = postcard::from_bytes(&bytes).unwrap();
        decoded.resum(std::iter::empty());
        for mut slots in [settled_history(), decoded] {
            slots.wait([SeqRange::one(20)].into_iter(), false);
            let found: Vec<Seq> = slots.active_from(0, Timestamp(78)).map(|(seq, _)| seq).collect();
            assert_eq!(found, [20, 79, 80]);
        }
    }
}
