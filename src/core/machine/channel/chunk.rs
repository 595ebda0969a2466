//! A compact run of consecutive slots.
//!
//! Consecutive positions of one log entry are stored as one run, and a column of equal values as
//! one value. So a million pending events of one size cost little more than one record per entry.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::live::LiveRun;
use super::slot::{DeliveryAttributes, Slot};
use crate::core::machine::state_hash::HashSum;
use crate::types::{OrderKey, PayloadKey, Timestamp, TypeId};

/// Consecutive slots, addressed by offset (`place`). [`super::slots`] limits their number.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Chunk {
    len: u32,
    runs: Vec<Run>,
    sizes: Column<u32>,
    marks: Column<DeliveryAttributes>,
    /// Types of the retained events.
    kinds: Column<TypeId>,
    order_keys: Column<OrderKey>,
    /// For each slot, how many durable proxies have not settled it. Derived from the proxies.
    #[serde(skip)]
    waiting: Column<u32>,
    /// Slots somebody waits for.
    #[serde(skip)]
    awaited: u32,
    /// Sum of the hash terms of all slots.
    #[serde(skip)]
    pub sum: HashSum,
}

/// The slots from offset `first` up to the next run; their events are consecutive in one entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    first: u32,
    index: u64,
    position: u32,
    accepted: Timestamp,
}

impl Chunk {
    pub fn len(&self) -> usize {
        self.len as usize
    }

    /// Whether anybody waits for any of the slots.
    pub fn is_awaited(&self) -> bool {
        self.awaited > 0
    }

    /// Whether somebody waits for each of them.
    pub fn is_all_awaited(&self) -> bool {
        self.awaited == self.len
    }

    pub fn get(&self, place: usize) -> Option<Slot> {
        (place < self.len()).then(|| self.slot(self.run_of(place), place))
    }

    /// The first place at or after `from` that somebody waits for; the end if there is none.
    pub fn next_awaited(&self, from: usize) -> usize {
        let awaited = |place: &usize| self.waiting.get(*place) > 0;
        (from..self.len()).find(awaited).unwrap_or(self.len())
    }

    /// The size of the event at a place.
    pub fn size(&self, place: usize) -> u32 {
        self.sizes.get(place)
    }

    /// The type of the event at a place.
    pub fn kind(&self, place: usize) -> TypeId {
        self.kinds.get(place)
    }

    /// The slots from `from` on, with their places.
    pub fn iter(&self, from: usize) -> impl Iterator<Item = (usize, Slot)> + '_ {
        let mut run = self.run_of(from);
        (from..self.len()).map(move |place| {
            while self.runs.get(run + 1).is_some_and(|next| next.first as usize <= place) {
                run += 1;
            }
            (place, self.slot(run, place))
        })
    }

    /// The payloads of all slots.
    pub fn runs(&self) -> impl Iterator<Item = LiveRun> + '_ {
        let ends = self.runs.iter().skip(1).map(|next| next.first).chain([self.len]);
        self.runs.iter().zip(ends).map(|(run, end)| LiveRun {
            first: PayloadKey { index: run.index, position: run.position },
            count: end - run.first,
        })
    }

    pub fn push(&mut self, slot: Slot) {
        let place = self.len;
        let continues = self.runs.last().is_some_and(|run| {
            (run.index, run.accepted) == (slot.index, slot.accepted)
                && u64::from(run.position) + u64::from(place - run.first)
                    == u64::from(slot.position)
        });
        if !continues {
            let Slot { index, position, accepted, .. } = slot;
            self.runs.push(Run { first: place, index, position, accepted });
        }
        self.sizes.push(self.len(), slot.size);
        self.marks.push(self.len(), slot.mark);
        self.kinds.push(self.len(), slot.kind);
        self.order_keys.push(self.len(), slot.order_key);
        self.waiting.push(self.len(), slot.waiting);
        self.awaited += u32::from(slot.waiting > 0);
        self.len += 1;
    }

    /// When the last of them was accepted, if there is one.
    pub fn last_accepted(&self) -> Option<Timestamp> {
        self.runs.last().map(|run| run.accepted)
    }

    /// Whether any slot has a delivery attribute.
    pub fn has_marks(&self) -> bool {
        !self.marks.each.is_empty() || self.marks.same != DeliveryAttributes::default()
    }

    /// The types of these slots, in stretches of one type.
    pub fn kinds(&self, places: Range<usize>) -> impl Iterator<Item = (Range<usize>, TypeId)> + '_ {
        let (mut from, end) = (places.start, places.end.min(self.len()));
        std::iter::from_fn(move || {
            let (first, kind) = (from, self.kinds.get(from));
            from = match self.kinds.each.get(first..end) {
                None if self.kinds.each.is_empty() => end.max(first),
                None => first,
                Some(rest) => first + rest.iter().take_while(|other| **other == kind).count(),
            };
            (first < from).then_some((first..from, kind))
        })
    }

    /// Clears the type of a slot.
    pub fn forget_kind(&mut self, place: usize) {
        if place < self.len() {
            self.kinds.change(place..place + 1, self.len(), |_| TypeId::default());
        }
    }

    /// Adds one waiting proxy to each of these slots.
    pub fn wait(&mut self, places: Range<usize>) {
        let places = places.start..places.end.min(self.len());
        let mut unawaited = Vec::new();
        self.waiting.find(places.clone(), 0, &mut unawaited);
        self.awaited += unawaited.len() as u32;
        self.waiting.change(places, self.len(), |waiting| waiting.saturating_add(1));
    }

    /// Removes one waiting proxy from each of these slots. Adds to `unawaited` the offsets that
    /// have none left.
    pub fn release(&mut self, places: Range<usize>, unawaited: &mut Vec<usize>) {
        let places = places.start..places.end.min(self.len());
        // Fast path for the single events of priority order. The last slot takes the slow path,
        // which may compact the column.
        if places.len() == 1
            && places.end < self.len()
            && let Some(waiting) = self.waiting.each.get_mut(places.start)
        {
            if *waiting == 1 {
                self.awaited = self.awaited.saturating_sub(1);
                unawaited.push(places.start);
            }
            *waiting = waiting.saturating_sub(1);
            return;
        }
        let before = unawaited.len();
        self.waiting.find(places.clone(), 1, unawaited);
        self.awaited = self.awaited.saturating_sub((unawaited.len() - before) as u32);
        self.waiting.change(places, self.len(), |waiting| waiting.saturating_sub(1));
    }

    /// Resets all waiting counts to zero.
    pub fn forget_waiting(&mut self) {
        (self.waiting, self.awaited) = (Column::default(), 0);
    }

    /// Whether a decoded chunk is of a shape that this code can have written.
    pub fn is_sound(&self) -> bool {
        let ascending = self.runs.windows(2).all(|pair| pair[0].first < pair[1].first);
        let within = self.runs.last().is_none_or(|run| run.first < self.len);
        let from_zero = self.runs.first().map_or(self.len == 0, |run| run.first == 0);
        ascending
            && within
            && from_zero
            && self.sizes.fits(self.len())
            && self.marks.fits(self.len())
            && self.kinds.fits(self.len())
            && self.order_keys.fits(self.len())
    }

    fn run_of(&self, place: usize) -> usize {
        self.runs.partition_point(|run| run.first as usize <= place).saturating_sub(1)
    }

    fn slot(&self, run: usize, place: usize) -> Slot {
        let run = self.runs[run];
        Slot {
            index: run.index,
            position: run.position.saturating_add(place as u32 - run.first),
            size: self.sizes.get(place),
            accepted: run.accepted,
            mark: self.marks.get(place),
            kind: self.kinds.get(place),
            order_key: self.order_keys.get(place),
            waiting: self.waiting.get(place),
        }
    }
}

/// One value for each slot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Column<T> {
    /// The value of all, or the default if they differ.
    same: T,
    /// Empty while all are the same.
    each: Vec<T>,
}

impl<T: Copy + Default + PartialEq> Column<T> {
    fn get(&self, place: usize) -> T {
        self.each.get(place).copied().unwrap_or(self.same)
    }

    /// Appends a value after `len` others.
    fn push(&mut self, len: usize, value: T) {
        if len == 0 {
            self.same = value;
        } else if !self.each.is_empty() || self.same != value {
            self.spread(len).push(value);
        }
    }

    /// Adds the offsets among `places` that have this value. With a thousand proxies settling a
    /// range in turn there are nearly always none.
    fn find(&self, places: Range<usize>, value: T, found: &mut Vec<usize>) {
        let start = places.start;
        match self.each.get(places.clone()) {
            Some(values) if !values.contains(&value) => {}
            Some(values) => {
                found.extend((start..).zip(values).filter(|(_, v)| **v == value).map(|(p, _)| p));
            }
            None if self.each.is_empty() && self.same == value => found.extend(places),
            None => {}
        }
    }

    fn spread(&mut self, len: usize) -> &mut Vec<T> {
        if self.each.is_empty() {
            self.each = vec![std::mem::take(&mut self.same); len];
        }
        &mut self.each
    }

    /// Changes the values at `places` of a column of `len`.
    fn change(&mut self, places: Range<usize>, len: usize, to: impl Fn(T) -> T) {
        if self.each.is_empty() && places == (0..len) {
            self.same = to(self.same);
            return;
        }
        let ends = places.end == len;
        let values = self.spread(len).get_mut(places).unwrap_or_default();
        values.iter_mut().for_each(|value| *value = to(*value));
        // An in-order pass ends at the last slot, and may have made all values equal.
        if ends
            && let Some(first) = self.each.first()
            && self.each.iter().all(|value| value == first)
        {
            *self = Column { same: *first, each: Vec::new() };
        }
    }

    fn fits(&self, len: usize) -> bool {
        self.each.is_empty() || (self.each.len() == len && self.same == T::default())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_list_of_slots(
            pushes in prop::collection::vec((0u64..3, 0u32..3, 0u32..3, 0u32..2, 0i16..4), 0..40),
            changes in prop::collection::vec((any::<bool>(), 0usize..45, 0usize..45), 0..12),
        ) {
            let (mut chunk, mut model) = (Chunk::default(), Vec::<Slot>::new());
            for (index, skip, size, waiting, other) in pushes {
                let next = model.last().filter(|slot| slot.index == index);
                let position = next.map_or(0, |slot| slot.position + 1) + skip / 2;
                let accepted = Timestamp(u64::from(skip > 1));
                let mark = DeliveryAttributes { priority: other / 2, ..DeliveryAttributes::default() };
                let kind = TypeId(other as u32 % 2);
                let order_key = OrderKey(other as u32 / 3);
                let slot =
                    Slot { index, position, size, accepted, mark, kind, order_key, waiting };
                chunk.push(slot);
                model.push(slot);
            }
            for (wait, a, b) in changes {
                let range = a.min(b)..a.max(b).min(model.len()).max(a.min(b));
                let part = model.get_mut(range.clone()).unwrap_or_default();
                if wait {
                    chunk.wait(range);
                    part.iter_mut().for_each(|slot| slot.waiting += 1);
                } else {
                    let last = (range.start..).zip(&*part).filter(|(_, slot)| slot.waiting == 1);
                    let last: Vec<usize> = last.map(|(place, _)| place).collect();
                    let mut unawaited = Vec::new();
                    chunk.release(range, &mut unawaited);
                    prop_assert_eq!(unawaited, last);
                    part.iter_mut().for_each(|slot| slot.waiting = slot.waiting.saturating_sub(1));
                }
            }
            prop_assert!(chunk.is_sound());
            prop_assert_eq!(chunk.len(), model.len());
            prop_assert!(chunk.runs().flat_map(LiveRun::keys).eq(model.iter().map(Slot::key)));
            prop_assert_eq!(chunk.is_awaited(), model.iter().any(|slot| slot.waiting > 0));
            for from in 0..=model.len() {
                let rest: Vec<Slot> = chunk.iter(from).map(|(_, slot)| slot).collect();
                prop_assert_eq!(&rest[..], &model[from..]);
                prop_assert_eq!(chunk.get(from), model.get(from).copied());
                let kinds: Vec<_> = chunk.kinds(from..from + 9).collect();
                let each = kinds.iter().flat_map(|(places, kind)| places.clone().map(|_| *kind));
                let expected = model[from..].iter().take(9).map(|slot| slot.kind);
                prop_assert!(each.eq(expected));
                prop_assert!(kinds.windows(2).all(|pair| pair[0].1 != pair[1].1));
            }
            let bytes = postcard::to_stdvec(&chunk).unwrap();
            let mut decoded: Chunk = postcard::from_bytes(&bytes).unwrap();
            prop_assert!(decoded.is_sound());
            decoded.sum = chunk.sum;
            chunk.forget_waiting();
            prop_assert_eq!(decoded, chunk);
        }
    }

    #[test]
    fn a_thousand_alike_cost_as_much_as_one() {
        let mut chunk = Chunk::default();
        for position in 0..1024 {
            let (accepted, mark, kind) = (Timestamp(5), DeliveryAttributes::default(), TypeId(3));
            let (size, order_key, waiting) = (270, OrderKey(9), 2);
            chunk.push(Slot { index: 7, position, size, accepted, mark, kind, order_key, waiting });
        }
        assert!(postcard::to_stdvec(&chunk).unwrap().len() < 20);
        chunk.release(0..500, &mut Vec::new());
        chunk.release(500..1024, &mut Vec::new());
        assert_eq!(chunk.waiting, Column { same: 1, each: Vec::new() });
    }
}
