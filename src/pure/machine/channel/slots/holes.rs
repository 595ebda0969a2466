//! The *holes* of a channel: sequences between its retained events.
//!
//! Before the history they are settled events. Within it they are *lost* events, whose payloads no member has.
//! The history never begins with a lost event, and no page has one.

use super::sealed_pages::Part;
use super::{Slots, first_of, last_of, place};
use crate::machine::channel::chunk::Chunk;
use crate::machine::state_hash::{self, HashKind};
use crate::planted::{Bug, planted};
use crate::types::{Seq, SeqRange, SeqRanges};

impl Slots {
    /// Whether the history retains this event.
    pub(super) fn is_history(&self, seq: Seq) -> bool {
        seq >= self.history_start && !self.lost.contains(seq)
    }

    pub(super) fn has_lost_in(&self, range: SeqRange) -> bool {
        self.lost.overlap(range).next().is_some()
    }

    /// Whether each event of a chunk is known to be retained.
    pub(super) fn is_whole(&self, number: u64, chunk: &Chunk) -> bool {
        let range = SeqRange { first: first_of(number), last: last_of(number) };
        chunk.is_all_awaited() || (range.first >= self.history_start && !self.has_lost_in(range))
    }

    /// The events accepted at or after `from` that are no longer retained.
    pub fn holes(&self, from: Seq) -> Vec<SeqRange> {
        let mut holes = Vec::new();
        let mut expected = from;
        let mut retained = |first: Seq, last: Seq| {
            if first > expected {
                holes.push(SeqRange { first: expected, last: first - 1 });
            }
            expected = last + 1;
        };
        let (start, offset) = place(from);
        for part in self.parts_from(from) {
            let (number, chunk) = match part {
                Part::Chunk(number, chunk) => (number, chunk),
                Part::Sealed(sealed) => {
                    if planted(Bug::SealedIsGone) {
                        continue;
                    }
                    let runs = sealed.retained_runs(from, self.history_start);
                    runs.for_each(|run| retained(run.first, run.last));
                    continue;
                }
            };
            let (first, offset) = (first_of(number), if number == start { offset } else { 0 });
            if self.is_whole(number, chunk) && offset < chunk.len() {
                retained(first + offset as u64, first + chunk.len() as u64 - 1);
                continue;
            }
            for (place, slot) in chunk.iter(offset) {
                let seq = first + place as u64;
                if slot.waiting > 0 || self.stays(seq) {
                    retained(seq, seq);
                }
            }
        }
        if expected < self.next_seq {
            holes.push(SeqRange { first: expected, last: self.next_seq - 1 });
        }
        holes
    }

    /// Takes events out of the history. None of them is pending or kept, and a sealed page goes whole.
    pub fn lose(&mut self, sequences: &SeqRanges) {
        let history = SeqRange { first: self.history_start, last: self.next_seq - 1 };
        for range in sequences.overlap(history) {
            let pages = self.pages.sealed_from(range.first).map(|sealed| sealed.page.range);
            for page in Vec::from_iter(pages.take_while(|page| page.last <= range.last)) {
                let Some(sealed) = self.take_page(page.last) else { continue };
                self.history_bytes -= sealed.page.bytes;
                self.forget_page(sealed);
                self.pages.note_change(page);
            }
            let slots = self.iter_from(range.first).take_while(|(seq, _)| *seq <= range.last);
            for (seq, slot) in Vec::from_iter(slots) {
                self.history_bytes -= u64::from(slot.size);
                self.retained.remove(slot.size);
                self.subjects.drop_event(seq);
                self.pages.end_loaded(seq);
                self.forget_kinds(place(seq).0, &[place(seq).1]);
            }
            self.lost.insert_range(range);
        }
        self.pass_lost();
        self.recount_unclaimed();
        self.advance_first();
    }

    /// Moves the start of the history over the lost events at which it stands.
    pub(super) fn pass_lost(&mut self) {
        let Some(run) = self.lost.around(self.history_start) else { return };
        self.lost.remove_range(run);
        self.history_start = run.last + 1;
        (place(run.first).0..=place(run.last).0).for_each(|number| self.shrink(number));
    }

    pub(super) fn hash_of_lost(&self) -> u64 {
        let term = |run: SeqRange| {
            state_hash::of_words(HashKind::Lost, [self.channel.0, run.first, run.last])
        };
        self.lost.iter().map(term).fold(0, u64::wrapping_add)
    }

    /// Whether decoded holes are of a shape that this code can have written.
    pub(super) fn are_holes_sound(&self) -> bool {
        self.lost.iter().all(|run| self.history_start < run.first && run.last < self.next_seq)
            && self.pages.all().all(|page| !self.has_lost_in(page.range))
    }
}
