//! Where the slots of a chunk have their payloads, and when they were accepted.
//!
//! An event that arrives alone is a run of its own, so with many channels the runs are most of a node's
//! memory. They are packed into half their size while their values allow it.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::types::Timestamp;

/// The bits of a packed run's fields. Index and time count from the first run: 39 bits are six days.
const FIELD_BITS: [u32; 4] = [10, 30, 17, 39];

/// The slots from row `first` up to the next run; their events are consecutive in one entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Run {
    pub first: u32,
    pub index: u64,
    pub position: u32,
    pub accepted: Timestamp,
}

/// A list of runs. It is serialized as a plain list.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Runs {
    /// The index and the time of the first run.
    base: (u64, Timestamp),
    packed: Vec<[u32; 3]>,
    /// The first run that could not be packed, and all later ones.
    plain: Vec<Run>,
}

impl Runs {
    pub fn get(&self, at: usize) -> Option<Run> {
        match self.packed.get(at) {
            Some(words) => Some(self.unpack(*words)),
            None => self.plain.get(at - self.packed.len()).copied(),
        }
    }

    pub fn last(&self) -> Option<Run> {
        self.plain.last().copied().or_else(|| Some(self.unpack(*self.packed.last()?)))
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = Run> + '_ {
        (0..self.packed.len() + self.plain.len()).map(|at| match self.packed.get(at) {
            Some(words) => self.unpack(*words),
            None => self.plain[at - self.packed.len()],
        })
    }

    /// The position of the last run that begins at or before a row, and that run.
    pub fn of_row(&self, row: usize) -> Option<(usize, Run)> {
        let packed = self.packed.partition_point(|words| self.unpack(*words).first as usize <= row);
        let at = (packed + self.plain.partition_point(|run| run.first as usize <= row))
            .checked_sub(1)?;
        Some((at, self.get(at)?))
    }

    pub fn push(&mut self, run: Run) {
        if self.packed.is_empty() && self.plain.is_empty() {
            self.base = (run.index, run.accepted);
        }
        let Some(words) = self.pack(run).filter(|_| self.plain.is_empty()) else {
            return self.plain.push(run);
        };
        // A snapshot makes a chunk copy itself without spare capacity, and doubling it would waste half.
        if self.packed.len() == self.packed.capacity() {
            self.packed.reserve_exact(self.packed.len() / 4 + 1);
        }
        self.packed.push(words);
    }

    fn pack(&self, Run { first, index, position, accepted }: Run) -> Option<[u32; 3]> {
        let (index, time) =
            (index.checked_sub(self.base.0)?, accepted.0.checked_sub(self.base.1.0)?);
        let mut fields =
            [first.into(), index, position.into(), time].into_iter().zip(FIELD_BITS).rev();
        let append = |all: u128, (value, bits): (u64, u32)| {
            (value >> bits == 0).then_some(all << bits | u128::from(value))
        };
        let all = fields.try_fold(0, append)?;
        Some([all as u32, (all >> 32) as u32, (all >> 64) as u32])
    }

    #[inline]
    fn unpack(&self, [low, middle, high]: [u32; 3]) -> Run {
        let mut all = u128::from(low) | u128::from(middle) << 32 | u128::from(high) << 64;
        let mut take = |bits: u32| {
            let value = all as u64 & ((1 << bits) - 1);
            all >>= bits;
            value
        };
        Run {
            first: take(FIELD_BITS[0]) as u32,
            index: self.base.0 + take(FIELD_BITS[1]),
            position: take(FIELD_BITS[2]) as u32,
            accepted: Timestamp(self.base.1.0 + take(FIELD_BITS[3])),
        }
    }
}

impl Serialize for Runs {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for Runs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Runs, D::Error> {
        let mut runs = Runs::default();
        Vec::deserialize(deserializer)?.into_iter().for_each(|run| runs.push(run));
        Ok(runs)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A small number, or one at the edge of a field's range.
    fn near(bits: u32) -> impl Strategy<Value = u64> {
        prop_oneof![12 => 0..4u64, 2 => (1u64 << bits) - 2..(1 << bits) + 4, 1 => Just(u64::MAX)]
    }

    proptest! {
        #[test]
        fn behaves_like_a_plain_list(
            values in prop::collection::vec((1u32..300, near(30), near(17), near(39)), 0..9),
        ) {
            let (mut runs, mut model, mut first) = (Runs::default(), Vec::new(), 0);
            for (rows, index, position, time) in values {
                let run = Run { first, index, position: position as u32, accepted: Timestamp(time) };
                runs.push(run);
                model.push(run);
                prop_assert_eq!(runs.last(), Some(run));
                first += rows;
            }
            for row in 0..first as usize {
                let expected = model.iter().copied().enumerate().rfind(|(_, run)| run.first as usize <= row);
                prop_assert_eq!(runs.of_row(row), expected);
            }
            let bytes = postcard::to_stdvec(&runs).unwrap();
            prop_assert_eq!(&bytes, &postcard::to_stdvec(&model).unwrap());
            prop_assert_eq!(postcard::from_bytes::<Runs>(&bytes).unwrap(), runs);
        }
    }
}
