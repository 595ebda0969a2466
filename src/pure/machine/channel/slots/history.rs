//! Trims a channel's history.
//!
//! A sealed page leaves the history whole or not at all. If only a part of it is due, trimming stops before
//! it until the leader has loaded it.

use std::collections::BTreeMap;

use super::sealed_pages::Part;
use super::{Slots, first_of, place};
use crate::machine::channel::sealed::SealedPage;
use crate::types::{History, Seq, Timestamp, TypeId};

impl Slots {
    /// Moves the start of the history forward until it is within the channel's limits, or reaches `held_from`.
    pub fn trim(&mut self, history: &History, held_from: Seq, now: Timestamp) {
        let is_beyond = self.beyond_limits(history, held_from, now);
        self.trim_while(is_beyond);
    }

    /// Tells whether a history with a given start and size exceeds the limits.
    fn beyond_limits(
        &self,
        history: &History,
        held_from: Seq,
        now: Timestamp,
    ) -> impl Fn(Seq, u64) -> bool + use<> {
        let History { events, bytes, .. } = *history;
        let next = self.next_seq;
        let young = self.first_young(history, now);
        move |start, size| {
            start < held_from && (next - start > events || size > bytes || start < young)
        }
    }

    /// The sealed page at which trimming to these limits has stopped, if it has.
    pub fn overdue_page(
        &self,
        history: &History,
        held_from: Seq,
        now: Timestamp,
    ) -> Option<&SealedPage> {
        let sealed = self.pages.sealed_at(self.history_start)?;
        self.beyond_limits(history, held_from, now)(self.history_start, self.history_bytes)
            .then_some(sealed)
    }

    /// Whether a part of the history is too old.
    pub fn has_old(&self, history: &History, now: Timestamp) -> bool {
        history.age_ms > 0 && self.first_young(history, now) > self.history_start
    }

    /// Whether there is a history, and all of it is too old.
    pub fn is_all_old(&self, history: &History, now: Timestamp) -> bool {
        self.has_old(history, now) && self.first_young(history, now) == self.next_seq
    }

    /// The first event of the history that is not too old.
    fn first_young(&self, history: &History, now: Timestamp) -> Seq {
        if history.age_ms == 0 {
            return self.history_start;
        }
        self.first_younger(self.history_start, history.age_ms, now)
    }

    /// The first event from `from` on that is younger than `age_ms`. Events are accepted in the order of time. In
    /// a sealed page with old and young events, only the first is known to be old.
    pub fn first_younger(&self, from: Seq, age_ms: u64, now: Timestamp) -> Seq {
        let young = |accepted: Timestamp| accepted.plus_millis(age_ms) > now;
        let (start, offset) = place(from);
        let first = self.parts_from(from).find_map(|part| match part {
            Part::Chunk(number, chunk) => {
                chunk.last_accepted().filter(|last| young(*last))?;
                let mut slots = chunk.iter(if number == start { offset } else { 0 });
                let (place, _) = slots.find(|(_, slot)| young(slot.accepted))?;
                Some(first_of(number) + place as u64)
            }
            Part::Sealed(SealedPage { page, .. }) => young(page.last_accepted)
                .then(|| page.range.first + u64::from(!young(page.first_accepted))),
        });
        first.unwrap_or(self.next_seq)
    }

    /// Trims the history until a type is no longer retained. Returns false, and trims nothing, if
    /// that is impossible before `held_from`.
    pub fn free_a_type(&mut self, held_from: Seq) -> bool {
        let last = (self.history_start < held_from).then(|| self.last_to_free_a_type()).flatten();
        let Some(last) = last.filter(|last| *last < held_from) else { return false };
        self.begin_history_after(last);
        true
    }

    /// The earliest event up to which trimming would free a type, or the end of its sealed page.
    fn last_to_free_a_type(&self) -> Option<Seq> {
        let mut going = BTreeMap::<TypeId, u64>::new();
        let mut frees = |kind: TypeId, events: u64| {
            let count = going.entry(kind).or_default();
            *count += events;
            Some(*count) == self.offered.retained(kind)
        };
        self.parts_from(self.history_start).find_map(|part| match part {
            Part::Chunk(number, chunk) => chunk.iter(0).find_map(|(place, slot)| {
                let seq = first_of(number) + place as u64;
                (self.is_only_history(seq, slot.waiting) && frees(slot.kind, 1)).then_some(seq)
            }),
            Part::Sealed(sealed) => {
                let mut types = sealed.page.types.iter().filter(|_| sealed.pending().events == 0);
                types
                    .any(|(kind, events)| frees(*kind, u64::from(*events)))
                    .then_some(sealed.page.range.last)
            }
        })
    }

    /// Whether an event would go if it left the history.
    fn is_only_history(&self, seq: Seq, waiting: u32) -> bool {
        self.is_history(seq) && waiting == 0 && !self.kept.contains(seq)
    }

    /// Trims the history until `bytes` are freed, or up to the sealed page that would free the rest. Returns
    /// false, and trims nothing, if neither is possible. It stops before `held_from`.
    pub fn free_history(&mut self, bytes: u64, held_from: Seq) -> bool {
        let mut freed = 0;
        let last = self.parts_from(self.history_start).find_map(|part| match part {
            Part::Chunk(number, chunk) => chunk.iter(0).find_map(|(place, slot)| {
                let seq = first_of(number) + place as u64;
                if self.is_only_history(seq, slot.waiting) {
                    freed += u64::from(slot.size);
                }
                (seq >= self.history_start && freed >= bytes).then_some(seq)
            }),
            Part::Sealed(sealed) => {
                freed += sealed.page.bytes - sealed.pending().bytes;
                (freed >= bytes).then_some(sealed.page.range.first - 1)
            }
        });
        let last = last.map(|last| last.min(held_from.saturating_sub(1)));
        let Some(last) = last.filter(|last| *last >= self.history_start) else { return false };
        self.begin_history_after(last);
        true
    }

    /// Moves the start of the history forward over `last`.
    pub fn begin_history_after(&mut self, last: Seq) {
        self.trim_while(|start, _| start <= last);
    }

    /// Advances the start of the history while `more(start, bytes)` holds.
    fn trim_while(&mut self, more: impl Fn(Seq, u64) -> bool) {
        let (start, bytes) = (self.history_start, self.history_bytes);
        while more(self.history_start, self.history_bytes) {
            let (number, offset) = place(self.history_start);
            let Some(chunk) = self.chunks.get(&number) else {
                if self.trim_page(&more) {
                    self.pass_lost();
                    continue;
                }
                break;
            };
            let retained = self.retained.events;
            let mut gone = Vec::new();
            for (place, slot) in chunk.iter(offset) {
                if !more(self.history_start, self.history_bytes)
                    || self.lost.contains(self.history_start)
                {
                    break;
                }
                self.history_start += 1;
                self.history_bytes -= u64::from(slot.size);
                if slot.waiting == 0 && !self.kept.contains(self.history_start - 1) {
                    self.subjects.drop_event(self.history_start - 1);
                    self.retained.remove(slot.size);
                    gone.extend((slot.kind != TypeId::default()).then_some(place));
                }
            }
            if self.retained.events < retained {
                self.pages.end_loaded(first_of(number));
            }
            self.forget_kinds(number, &gone);
            self.shrink(number);
            self.pass_lost();
        }
        self.shrink_older_history(start, bytes.saturating_sub(self.history_bytes));
        self.advance_first();
    }

    /// Takes the sealed page at the start out of the history, if `more` holds for all of its events.
    fn trim_page(&mut self, more: &dyn Fn(Seq, u64) -> bool) -> bool {
        let Some(sealed) = self.pages.sealed_at(self.history_start) else { return false };
        let last = sealed.page.range.last;
        let rest = self.history_bytes.saturating_sub(sealed.page.bytes);
        let Some(sealed) = more(last, rest).then(|| self.take_page(last)).flatten() else {
            return false;
        };
        self.history_start = last + 1;
        self.history_bytes = rest;
        self.put_page(sealed);
        true
    }
}
