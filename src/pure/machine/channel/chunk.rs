//! A compact run of consecutive slots.
//!
//! Consecutive positions of one log entry are stored as one run, and a column of equal values as
//! one value. So a million pending events of one size cost little more than one record per entry.
//!
//! A *thin* chunk has dropped the slots that are neither awaited nor kept. The others keep their *places*, but lie at
//! lower *rows* of the columns. In any other chunk a slot's row is its place.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::column::Column;
use super::live::LiveRun;
use super::runs::{Run, Runs};
use super::slot::{DeliveryAttributes, Slot, Tally};
use crate::machine::state_hash::HashSum;
use crate::types::{OrderKey, PayloadKey, Timestamp, TypeId};

/// Consecutive slots, addressed by offset (`place`). [`super::slots`] limits their number.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Chunk {
    /// The number of rows.
    rows: u32,
    runs: Runs,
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
    /// No slot has a later start time.
    #[serde(skip)]
    pub last_start: Timestamp,
    /// Sum of the hash terms of all slots.
    #[serde(skip)]
    pub sum: HashSum,
    /// Serialized in a separate snapshot section, which builds before protocol version 14 lack.
    #[serde(skip)]
    pub thin: Option<Box<Thin>>,
}

/// What a thin chunk keeps of its former shape.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Thin {
    /// The number of places.
    len: u16,
    /// The place of each row, ascending.
    places: Vec<u16>,
    /// Sum of the hash terms of the dropped slots. So thinning does not change the state hash, and replicas
    /// need not thin at the same time.
    pub dropped: u64,
}

impl Chunk {
    /// The number of places.
    pub fn len(&self) -> usize {
        self.thin.as_ref().map_or(self.rows(), |thin| thin.len.into())
    }

    fn rows(&self) -> usize {
        self.rows as usize
    }

    /// The first row whose place is `place` or later; the end if there is none.
    fn row_from(&self, place: usize) -> usize {
        match &self.thin {
            Some(thin) => thin.places.partition_point(|other| usize::from(*other) < place),
            None => place.min(self.rows()),
        }
    }

    fn rows_of(&self, places: Range<usize>) -> Range<usize> {
        self.row_from(places.start)..self.row_from(places.end.max(places.start))
    }

    /// The place of a row; the end for a row beyond the last.
    fn place_of(&self, row: usize) -> usize {
        self.thin.as_ref().map_or(row, |thin| (*thin.places.get(row).unwrap_or(&thin.len)).into())
    }

    /// Whether anybody waits for any of the slots.
    pub fn is_awaited(&self) -> bool {
        self.awaited > 0
    }

    /// Whether somebody waits for the slot of each place.
    pub fn is_all_awaited(&self) -> bool {
        self.awaited as usize == self.len()
    }

    /// Whether the awaited rows and `kept` more are at most one of `ratio` rows.
    pub fn is_sparse(&self, kept: u32, ratio: u32) -> bool {
        self.awaited + kept <= self.rows / ratio
    }

    /// This chunk with only the awaited and the kept slots. `term` gives the hash term of a slot.
    pub fn thinned(
        &self,
        is_kept: impl Fn(usize) -> bool,
        term: impl Fn(usize, &Slot) -> u64,
    ) -> Chunk {
        let (mut chunk, mut places, mut dropped) = (Chunk::default(), Vec::new(), self.sum);
        let stays = |row: &usize| self.waiting.get(*row) > 0 || is_kept(self.place_of(*row));
        for row in (0..self.rows()).filter(stays) {
            let (place, Some(slot)) = (self.place_of(row), self.at_row(row)) else { continue };
            dropped.remove(term(place, &slot));
            places.push(place as u16);
            chunk.push(slot);
        }
        let thin = Thin { len: self.len() as u16, places, dropped: dropped.value() };
        Chunk { sum: self.sum, thin: Some(Box::new(thin)), ..chunk }
    }

    pub fn get(&self, place: usize) -> Option<Slot> {
        let row = self.row_from(place);
        (row < self.rows() && self.place_of(row) == place).then(|| self.at_row(row))?
    }

    /// The first place at or after `from` that somebody waits for; the end if there is none.
    pub fn next_awaited(&self, from: usize) -> usize {
        let awaited = |row: &usize| self.waiting.get(*row) > 0;
        self.place_of((self.row_from(from)..self.rows()).find(awaited).unwrap_or(self.rows()))
    }

    /// The size of the event at a place that has a slot.
    pub fn size(&self, place: usize) -> u32 {
        self.sizes.get(self.row_from(place))
    }

    /// The type of the event at a place that has a slot.
    pub fn kind(&self, place: usize) -> TypeId {
        self.kinds.get(self.row_from(place))
    }

    /// The slots from `from` on, with their places.
    pub fn iter(&self, from: usize) -> impl Iterator<Item = (usize, Slot)> + '_ {
        let from = self.row_from(from);
        let mut current = self.runs.of_row(from);
        let mut next = current.and_then(|(at, _)| self.runs.get(at + 1));
        (from..self.rows()).map_while(move |row| {
            let (at, run) = current.as_mut()?;
            if let Some(begun) = next.filter(|next| next.first as usize <= row) {
                (*at, *run, next) = (*at + 1, begun, self.runs.get(*at + 2));
            }
            Some((self.place_of(row), self.slot(*run, row)))
        })
    }

    /// The payloads of all slots that are not erased.
    pub fn runs(&self) -> impl Iterator<Item = LiveRun> + '_ {
        let mut erased = Vec::new();
        self.sizes.find(0..self.rows(), 0, &mut erased);
        let has_erased = !erased.is_empty();
        let ends = self.runs.iter().skip(1).map(|next| next.first).chain([self.rows]);
        let runs = self.runs.iter().zip(ends).map(|(run, end)| LiveRun {
            first: PayloadKey { index: run.index, position: run.position },
            count: end - run.first,
        });
        let slots = self.iter(if has_erased { 0 } else { self.len() });
        let singles = slots
            .filter(|(_, slot)| !slot.is_erased())
            .map(|(_, slot)| LiveRun { first: slot.key(), count: 1 });
        runs.take_while(move |_| !has_erased).chain(singles)
    }

    /// The places whose slots have this key.
    pub fn places_of(&self, key: OrderKey) -> impl Iterator<Item = usize> + '_ {
        let mut rows = Vec::new();
        self.order_keys.find(0..self.rows(), key, &mut rows);
        rows.into_iter().map(|row| self.place_of(row))
    }

    /// Sets the size of a slot to 0.
    pub fn erase(&mut self, place: usize) {
        let rows = self.rows_of(place..place + 1);
        self.sizes.change(rows, self.rows(), |_| 0);
    }

    /// Appends a slot to a chunk that is not thin.
    pub fn push(&mut self, slot: Slot) {
        let row = self.rows;
        let continues = self.runs.last().is_some_and(|run| {
            (run.index, run.accepted) == (slot.index, slot.accepted)
                && u64::from(run.position) + u64::from(row - run.first) == u64::from(slot.position)
        });
        if !continues {
            let Slot { index, position, accepted, .. } = slot;
            self.runs.push(Run { first: row, index, position, accepted });
        }
        self.sizes.push(self.rows(), slot.size);
        self.marks.push(self.rows(), slot.mark);
        self.kinds.push(self.rows(), slot.kind);
        self.order_keys.push(self.rows(), slot.order_key);
        self.waiting.push(self.rows(), slot.waiting);
        self.awaited += u32::from(slot.waiting > 0);
        self.last_start = self.last_start.max(slot.mark.start);
        self.rows += 1;
    }

    /// When the last of them was accepted, if there is one.
    pub fn last_accepted(&self) -> Option<Timestamp> {
        self.runs.last().map(|run| run.accepted)
    }

    /// The keys of its slots, some of them repeatedly.
    pub fn order_keys(&self) -> impl Iterator<Item = OrderKey> + '_ {
        let runs = self.order_keys.each.chunk_by(|a, b| a == b).map(|run| run[0]);
        runs.chain(self.order_keys.each.is_empty().then_some(self.order_keys.same))
    }

    /// Whether any slot has a delivery attribute.
    pub fn has_marks(&self) -> bool {
        !self.marks.each.is_empty() || self.marks.same != DeliveryAttributes::default()
    }

    /// The types of the slots at these places, in stretches of one type.
    pub fn kinds(&self, places: Range<usize>) -> impl Iterator<Item = (Range<usize>, TypeId)> + '_ {
        let mut rows = self.rows_of(places);
        std::iter::from_fn(move || {
            let first = rows.next()?;
            let (place, kind) = (self.place_of(first), self.kinds.get(first));
            let continues = |row: &usize| {
                self.kinds.get(*row) == kind && self.place_of(*row) == place + (row - first)
            };
            rows.start += match self.kinds.each.is_empty() && self.thin.is_none() {
                true => rows.len(),
                false => rows.clone().take_while(continues).count(),
            };
            Some((place..place + (rows.start - first), kind))
        })
    }

    /// Replaces the attributes at a place that has a slot. Its start time must not rise.
    pub fn set_mark(&mut self, place: usize, mark: DeliveryAttributes) {
        let rows = self.rows_of(place..place + 1);
        self.marks.change(rows, self.rows(), |_| mark);
    }

    /// Clears the type of a slot.
    pub fn forget_kind(&mut self, place: usize) {
        let rows = self.rows_of(place..place + 1);
        if !rows.is_empty() {
            self.kinds.change(rows, self.rows(), |_| TypeId::default());
        }
    }

    /// Adds one waiting proxy to each of these slots.
    pub fn wait(&mut self, places: Range<usize>) {
        let rows = self.rows_of(places);
        let mut unawaited = Vec::new();
        self.waiting.find(rows.clone(), 0, &mut unawaited);
        self.awaited += unawaited.len() as u32;
        self.waiting.change(rows, self.rows(), |waiting| waiting.saturating_add(1));
    }

    /// Removes one waiting proxy from each of these slots. Adds to `unawaited` the places that
    /// have none left.
    pub fn release(&mut self, places: Range<usize>, unawaited: &mut Vec<usize>) {
        let (rows, before) = (self.rows_of(places), unawaited.len());
        // Fast path for the single events of priority order. The last slot takes the slow path,
        // which may compact the column.
        if rows.len() == 1
            && rows.end < self.rows()
            && let Some(waiting) = self.waiting.each.get_mut(rows.start)
        {
            unawaited.extend((*waiting == 1).then_some(rows.start));
            *waiting = waiting.saturating_sub(1);
        } else {
            self.waiting.find(rows.clone(), 1, unawaited);
            self.waiting.change(rows, self.rows(), |waiting| waiting.saturating_sub(1));
        }
        self.awaited = self.awaited.saturating_sub((unawaited.len() - before) as u32);
        if self.thin.is_some() {
            unawaited[before..].iter_mut().for_each(|row| *row = self.place_of(*row));
        }
    }

    /// The number and the size of all events, or only of the awaited ones.
    pub fn tally(&self, counts_all: bool) -> Tally {
        let mut tally = Tally::default();
        let rows = (0..self.rows()).filter(|row| counts_all || self.waiting.get(*row) > 0);
        rows.for_each(|row| tally.add(self.sizes.get(row)));
        tally
    }

    /// Gives each slot the waiting count of its place.
    pub fn set_waiting(&mut self, count: &dyn Fn(usize) -> u32) {
        self.forget_waiting();
        for row in 0..self.rows() {
            let waiting = count(self.place_of(row));
            self.waiting.push(row, waiting);
            self.awaited += u32::from(waiting > 0);
        }
    }

    /// Resets all waiting counts to zero.
    pub fn forget_waiting(&mut self) {
        (self.waiting, self.awaited) = (Column::default(), 0);
    }

    /// Whether a decoded chunk is of a shape that this code can have written.
    pub fn is_sound(&self) -> bool {
        let ascending = self.runs.iter().is_sorted_by(|run, next| run.first < next.first);
        let within = self.runs.last().is_none_or(|run| run.first < self.rows);
        let from_zero = self.runs.get(0).map_or(self.rows == 0, |run| run.first == 0);
        let is_placed = self.thin.as_deref().is_none_or(|Thin { len, places, .. }| {
            places.len() == self.rows() && places.iter().chain([len]).is_sorted_by(|a, b| a < b)
        });
        ascending
            && within
            && from_zero
            && is_placed
            && self.sizes.fits(self.rows())
            && self.marks.fits(self.rows())
            && self.kinds.fits(self.rows())
            && self.order_keys.fits(self.rows())
    }

    fn at_row(&self, row: usize) -> Option<Slot> {
        self.runs.of_row(row).map(|(_, run)| self.slot(run, row))
    }

    fn slot(&self, run: Run, row: usize) -> Slot {
        Slot {
            index: run.index,
            position: run.position.saturating_add(row as u32 - run.first),
            size: self.sizes.get(row),
            accepted: run.accepted,
            mark: self.marks.get(row),
            kind: self.kinds.get(row),
            order_key: self.order_keys.get(row),
            waiting: self.waiting.get(row),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A thin chunk has exactly the awaited slots, at their places.
    fn check_thinned(chunk: &Chunk, model: &[Slot]) {
        let mut thin = chunk.thinned(|_| false, |_, _| 0);
        let awaited = model.iter().copied().enumerate().filter(|(_, slot)| slot.waiting > 0);
        assert!(thin.is_sound() && thin.len() == model.len());
        for from in 0..=model.len() {
            let rest = awaited.clone().filter(|(place, _)| *place >= from);
            assert!(thin.iter(from).eq(rest.clone()));
            assert_eq!(thin.get(from), chunk.get(from).filter(|slot| slot.waiting > 0));
            assert_eq!(thin.next_awaited(from), chunk.next_awaited(from));
            let each = |(places, kind): (Range<usize>, _)| places.map(move |place| (place, kind));
            let kinds = rest.map(|(place, slot)| (place, slot.kind));
            assert!(thin.kinds(from..model.len()).flat_map(each).eq(kinds));
        }
        let mut unawaited = Vec::new();
        (0..model.len()).for_each(|place| thin.release(place..place + 1, &mut unawaited));
        let last = awaited.filter(|(_, slot)| slot.waiting == 1).map(|(place, _)| place);
        assert_eq!(unawaited, last.collect::<Vec<_>>());
    }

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
            let with_payloads = model.iter().filter(|slot| !slot.is_erased());
            prop_assert!(chunk.runs().flat_map(LiveRun::keys).eq(with_payloads.map(Slot::key)));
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
            check_thinned(&chunk, &model);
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
