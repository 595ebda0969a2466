//! A ring buffer of window entries, sorted by sequence. Nearly all changes are at the ends or in
//! runs, which takes a few nanoseconds each where a tree takes tens.

use std::collections::VecDeque;

use super::window::{State, WindowEntry};
use crate::types::{Seq, SeqRange};

/// Vacant slots tolerated beyond the number of occupied ones before a ring is packed.
pub(crate) const SLACK: usize = 64;

/// Slots scanned linearly before a binary search is used.
const NEARBY: usize = 8;

/// A sorted ring of slots.
#[derive(Debug, Default)]
pub(crate) struct Ring {
    slots: VecDeque<WindowEntry>,
    occupied: usize,
    /// The lowest and highest sequence, vacant slots included; 0 if empty. Cached so that a lookup
    /// can skip this ring without touching its slots.
    ends: (Seq, Seq),
}

impl Ring {
    /// Number of occupied slots.
    pub fn len(&self) -> usize {
        self.occupied
    }

    /// Number of slots, vacant ones included.
    #[cfg(test)]
    pub fn size(&self) -> usize {
        self.slots.len()
    }

    fn position(&self, seq: Seq) -> usize {
        match self.slots.front() {
            // Most events leave in the order in which they came.
            Some(first) if seq <= first.seq => 0,
            _ => self.slots.partition_point(|slot| slot.seq < seq),
        }
    }

    /// The highest event; 0 if there is none.
    pub fn last(&self) -> Seq {
        self.ends.1
    }

    /// Whether all events of the ring are below `seq`.
    pub fn is_below(&self, seq: Seq) -> bool {
        self.ends.1 < seq
    }

    /// Whether `seq` lies between the ring's lowest and highest event.
    pub fn spans(&self, seq: Seq) -> bool {
        self.ends.0 <= seq && seq <= self.ends.1
    }

    /// Adds an event above all others.
    pub fn push(&mut self, slot: WindowEntry) {
        let first = if self.slots.is_empty() { slot.seq } else { self.ends.0 };
        self.ends = (first, slot.seq);
        self.slots.push_back(slot);
        self.occupied += 1;
    }

    /// The occupied slots, ascending.
    pub fn iter(&self) -> impl Iterator<Item = &WindowEntry> {
        self.slots.iter().filter(|slot| slot.state != State::Vacant)
    }

    /// The occupied slots, mutable. Callers must not change a sequence or vacate a slot.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut WindowEntry> {
        self.slots.iter_mut().filter(|slot| slot.state != State::Vacant)
    }

    /// The sequence after the run of consecutive events from `seq` on that satisfy the predicate.
    pub fn run_end(&self, seq: Seq, predicate: impl Fn(&WindowEntry) -> bool) -> Seq {
        let slots = self.slots.range(self.position(seq)..).zip(seq..);
        seq + slots.take_while(|(slot, seq)| slot.seq == *seq && predicate(slot)).count() as Seq
    }

    /// The slot of this event.
    pub fn get(&self, seq: Seq) -> Option<&WindowEntry> {
        let slot = self.slots.get(self.position(seq)).filter(|slot| slot.seq == seq);
        slot.filter(|slot| slot.state != State::Vacant)
    }

    /// The slot of this event, mutable.
    pub fn get_mut(&mut self, seq: Seq) -> Option<&mut WindowEntry> {
        let at = self.position(seq);
        let slot = self.slots.get_mut(at).filter(|slot| slot.seq == seq);
        slot.filter(|slot| slot.state != State::Vacant)
    }

    /// The occupied slots of a range, ascending.
    pub fn range(&self, range: SeqRange) -> impl Iterator<Item = &WindowEntry> {
        let slots = self.slots.range(self.position(range.first)..);
        let within = slots.take_while(move |slot| slot.seq <= range.last);
        within.filter(|slot| slot.state != State::Vacant)
    }

    /// Vacates the slots of ascending ranges, passing each to `visit` first.
    pub fn vacate(
        &mut self,
        ranges: impl Iterator<Item = SeqRange>,
        visit: &mut impl FnMut(WindowEntry),
    ) {
        let (mut at, first) = (0, self.ends.0);
        for range in ranges.skip_while(|range| range.last < first) {
            // Most events leave in the order in which they came: it is one of the next.
            let nearby = self.slots.range(at..).take(NEARBY);
            match nearby.take_while(|slot| slot.seq < range.first).count() {
                NEARBY => at = self.position(range.first),
                passed => at += passed,
            }
            if at == self.slots.len() {
                break;
            }
            while let Some(slot) = self.slots.get_mut(at).filter(|slot| slot.seq <= range.last) {
                if slot.state != State::Vacant {
                    visit(*slot);
                    slot.state = State::Vacant;
                    self.occupied -= 1;
                }
                at += 1;
            }
        }
        self.pack();
    }

    /// Drops vacant slots at the ends, and all of them once they are the majority. Amortized
    /// constant time.
    fn pack(&mut self) {
        let vacant =
            |slot: Option<&WindowEntry>| slot.is_some_and(|slot| slot.state == State::Vacant);
        while vacant(self.slots.front()) {
            self.slots.pop_front();
        }
        while vacant(self.slots.back()) {
            self.slots.pop_back();
        }
        if self.slots.len() > 2 * self.occupied + SLACK {
            self.slots.retain(|slot| slot.state != State::Vacant);
        }
        let end = |slot: Option<&WindowEntry>| slot.map_or(0, |slot| slot.seq);
        self.ends = (end(self.slots.front()), end(self.slots.back()));
    }
}
