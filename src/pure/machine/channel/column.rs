//! One attribute of the slots of a chunk, stored once while it is the same for all.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// One value for each slot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Column<T> {
    /// The value of all, or the default if they differ.
    pub same: T,
    /// Empty while all are the same.
    pub each: Vec<T>,
}

impl<T: Copy + Default + PartialEq> Column<T> {
    pub fn get(&self, place: usize) -> T {
        self.each.get(place).copied().unwrap_or(self.same)
    }

    /// Appends a value after `len` others.
    pub fn push(&mut self, len: usize, value: T) {
        if len == 0 {
            self.same = value;
        } else if !self.each.is_empty() || self.same != value {
            self.spread(len).push(value);
        }
    }

    /// Adds the offsets among `places` that have this value. With a thousand proxies settling a
    /// range in turn there are nearly always none.
    pub fn find(&self, places: Range<usize>, value: T, found: &mut Vec<usize>) {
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

    /// Stores each of the `len` values by itself.
    pub fn spread(&mut self, len: usize) -> &mut Vec<T> {
        if self.each.is_empty() {
            self.each = vec![std::mem::take(&mut self.same); len];
        }
        &mut self.each
    }

    /// Changes the values at `places` of a column of `len`.
    pub fn change(&mut self, places: Range<usize>, len: usize, to: impl Fn(T) -> T) {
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

    pub fn fits(&self, len: usize) -> bool {
        self.each.is_empty() || (self.each.len() == len && self.same == T::default())
    }
}
