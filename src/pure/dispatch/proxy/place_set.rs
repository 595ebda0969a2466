//! A compressed set of places in a proxy's order.

use std::collections::BTreeMap;

use crate::dispatch::channel::index::Rank;
use crate::types::Seq;

/// An event's place in the order of its proxy.
pub(crate) type Place = (Rank, Seq);

/// The consecutive sequences of one rank that share a bit mask.
const BLOCK: Seq = u64::BITS as Seq;

/// Places in ascending order.
#[derive(Debug, Default)]
pub(super) struct PlaceSet {
    /// Kept apart, so that a set of one place allocates nothing.
    first: Option<Place>,
    /// The masks of the others, by rank and number of the block.
    rest: BTreeMap<(Rank, u64), u64>,
    len: usize,
}

impl PlaceSet {
    pub fn first(&self) -> Option<Place> {
        self.first
    }

    /// The sequences, in the order of their places.
    pub fn seqs(&self) -> impl Iterator<Item = Seq> {
        let rest = self.rest.iter().flat_map(|((_, block), mask)| {
            let masks = std::iter::successors(Some(*mask), |mask| {
                Some(mask & (mask - 1)).filter(|rest| *rest > 0)
            });
            masks.map(move |mask| block * BLOCK + Seq::from(mask.trailing_zeros()))
        });
        self.first.map(|(_, seq)| seq).into_iter().chain(rest)
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// The number of entries in memory.
    pub fn blocks(&self) -> usize {
        self.rest.len() + usize::from(self.first.is_some())
    }

    pub fn insert(&mut self, place: Place) {
        let Some(first) = self.first else {
            self.first = Some(place);
            self.len = 1;
            return;
        };
        if place == first {
            return;
        }
        self.first = Some(first.min(place));
        let (rank, seq) = first.max(place);
        let mask = self.rest.entry((rank, seq / BLOCK)).or_default();
        let bit = 1u64 << (seq % BLOCK);
        self.len += usize::from(*mask & bit == 0);
        *mask |= bit;
    }

    pub fn pop_first(&mut self) -> Option<Place> {
        let first = self.first.take()?;
        self.len -= 1;
        if let Some(mut entry) = self.rest.first_entry() {
            let (rank, block) = *entry.key();
            let mask = entry.get_mut();
            self.first = Some((rank, block * BLOCK + Seq::from(mask.trailing_zeros())));
            *mask &= *mask - 1;
            if *mask == 0 {
                entry.remove();
            }
        }
        Some(first)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn behaves_like_a_sorted_set() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut set = PlaceSet::default();
        let mut model = BTreeSet::new();
        for _ in 0..20_000 {
            if random.bool() {
                let place = (random.i64(-1..2), random.u64(..200));
                set.insert(place);
                model.insert(place);
            } else {
                assert_eq!(set.pop_first(), model.pop_first());
            }
            assert_eq!(set.len(), model.len());
            assert!(set.blocks() <= 13);
        }
    }
}
