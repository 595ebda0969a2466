//! How many proxies wait for each event of a sealed page, in a few bits for each event.
//!
//! The counts are binary numbers, and each digit is one bitmap over all events. A bitmap whose bytes are all
//! the same is stored as one byte, so a page for which whole backlogs wait costs next to nothing.

use std::ops::Range;

use super::column::Column;

/// A set of places in a page.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Places {
    bytes: usize,
    bits: Column<u8>,
}

impl Places {
    /// The empty set for a page of `len` places, which is a multiple of eight.
    pub fn none(len: usize) -> Places {
        Places { bytes: len / 8, bits: Column::default() }
    }

    pub fn insert(&mut self, places: Range<usize>) {
        if places == (0..self.bytes * 8) {
            self.bits = Column { same: u8::MAX, each: Vec::new() };
            return;
        }
        let bytes = self.bits.spread(self.bytes);
        places.for_each(|place| bytes[place / 8] |= 1 << (place % 8));
    }

    pub fn contains(&self, place: usize) -> bool {
        self.bits.get(place / 8) >> (place % 8) & 1 == 1
    }

    pub fn count(&self) -> u64 {
        let each = self.bits.each.iter().map(|byte| u64::from(byte.count_ones()));
        each.sum::<u64>() + u64::from(self.bits.same.count_ones()) * self.bytes as u64
    }

    /// The runs of consecutive places from `from` on, ascending.
    pub fn runs(&self, mut from: usize) -> impl Iterator<Item = Range<usize>> + '_ {
        std::iter::from_fn(move || {
            let first = self.find(from, true);
            from = self.find(first, false);
            (first < from).then_some(first..from)
        })
    }

    /// The first place from `from` on that is a member, or that is none; the end if there is no such place.
    fn find(&self, from: usize, is_member: bool) -> usize {
        let end = self.bytes * 8;
        let opposite = if is_member { 0 } else { u8::MAX };
        if self.bits.each.is_empty() && self.bits.same == opposite {
            return end;
        }
        (from..end).find(|place| self.contains(*place) == is_member).unwrap_or(end)
    }

    fn combine(&self, other: &Places, operation: fn(u8, u8) -> u8) -> Places {
        let byte = |at| operation(self.bits.get(at), other.bits.get(at));
        let is_uniform = (self.bits.each.is_empty() && other.bits.each.is_empty())
            || (1..self.bytes).all(|at| byte(at) == byte(0));
        let bits = if is_uniform {
            Column { same: byte(0), each: Vec::new() }
        } else {
            Column { same: 0, each: (0..self.bytes).map(byte).collect() }
        };
        Places { bytes: self.bytes, bits }
    }
}

/// The number of waiting proxies at each place of a page.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Waits {
    /// The binary digits of the counts, the lowest first. The last is never empty.
    digits: Vec<Places>,
    /// The places whose count is not zero.
    pub awaited: Places,
}

impl Waits {
    /// No proxy waits for any of `len` places.
    pub fn none(len: usize) -> Waits {
        Waits { digits: Vec::new(), awaited: Places::none(len) }
    }

    /// A page of `len` places, with these counts for runs of them.
    pub fn of(len: usize, counts: &[(Range<usize>, u32)]) -> Waits {
        let mut waits = Waits::none(len);
        let highest = counts.iter().map(|(_, count)| *count).max().unwrap_or(0);
        for digit in 0..u32::BITS - highest.leading_zeros() {
            let mut places = Places::none(len);
            let ones = counts.iter().filter(|(_, count)| count >> digit & 1 == 1);
            ones.for_each(|(run, _)| places.insert(run.clone()));
            // Combining brings the set into its smallest form.
            waits.digits.push(places.combine(&places, |byte, _| byte));
        }
        waits.find_awaited();
        waits
    }

    pub fn get(&self, place: usize) -> u32 {
        self.digits.iter().rev().fold(0, |sum, digit| sum << 1 | u32::from(digit.contains(place)))
    }

    /// Adds a proxy at these places. Returns those for which none had waited.
    pub fn add(&mut self, places: &Places) -> Places {
        let new = places.combine(&self.awaited, |added, awaited| added & !awaited);
        self.digits.push(Places::none(places.bytes * 8));
        self.carry(places, |digit, carry| digit & carry);
        new
    }

    /// Removes a proxy from these places. Returns those for which none waits any more.
    pub fn remove(&mut self, places: &Places) -> Places {
        let places = places.combine(&self.awaited, |removed, awaited| removed & awaited);
        self.carry(&places, |digit, borrow| !digit & borrow);
        places.combine(&self.awaited, |removed, awaited| removed & !awaited)
    }

    /// Flips the lowest digit at `places`, and each further one where `next` of the digit below says so.
    fn carry(&mut self, places: &Places, next: fn(u8, u8) -> u8) {
        let mut carry = places.clone();
        for digit in &mut self.digits {
            let flipped = digit.combine(&carry, |digit, carry| digit ^ carry);
            carry = digit.combine(&carry, next);
            *digit = flipped;
        }
        while self.digits.pop_if(|digit| digit.count() == 0).is_some() {}
        self.find_awaited();
    }

    fn find_awaited(&mut self) {
        let none = Places::none(self.awaited.bytes * 8);
        self.awaited = self.digits.iter().fold(none, |all, digit| all.combine(digit, |a, b| a | b));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LEN: usize = 24;

    proptest! {
        #[test]
        fn behaves_like_a_list_of_counts(
            changes in prop::collection::vec((0..5u8, 0..LEN + 9, 0..LEN + 9), 0..40),
        ) {
            let mut waits = Waits::none(LEN);
            let mut model = [0u32; LEN];
            for (kind, from, to) in changes {
                let range = from.min(to).saturating_sub(8).min(LEN)..from.max(to).min(LEN);
                let mut places = Places::none(LEN);
                places.insert(range.clone());
                let before = model;
                let changed = if kind < 3 {
                    model[range].iter_mut().for_each(|count| *count += 1);
                    waits.add(&places)
                } else {
                    model[range].iter_mut().for_each(|count| *count = count.saturating_sub(1));
                    waits.remove(&places)
                };
                let expected = (0..LEN).filter(|at| (before[*at] == 0) != (model[*at] == 0));
                prop_assert!(changed.runs(0).flatten().eq(expected.clone()));
                prop_assert_eq!(changed.count(), expected.count() as u64);
                prop_assert!((0..LEN).map(|place| waits.get(place)).eq(model));
                let counts: Vec<_> = (0..LEN).map(|at| (at..at + 1, model[at])).collect();
                prop_assert_eq!(&Waits::of(LEN, &counts), &waits);
            }
        }
    }
}
