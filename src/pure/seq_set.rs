//! A compressed set of sequences, backed by a roaring bitmap.

use roaring::{RoaringBitmap, RoaringTreemap};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::types::{Seq, SeqRange, SeqRanges};

/// A set of sequences that stays small whatever its shape.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SeqSet(RoaringTreemap);

impl SeqSet {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many sequences it holds.
    pub fn len(&self) -> u64 {
        self.0.len()
    }

    pub fn contains(&self, seq: Seq) -> bool {
        self.0.contains(seq)
    }

    pub fn insert(&mut self, range: SeqRange) {
        if range.first == range.last {
            self.0.insert(range.first);
        } else {
            self.0.insert_range(range.first..=range.last);
        }
    }

    /// Adds all members of another set.
    pub fn insert_all(&mut self, others: &SeqSet) {
        self.0 |= &others.0;
    }

    pub fn remove(&mut self, range: SeqRange) {
        if range.first == range.last {
            self.0.remove(range.first);
        } else {
            self.0.remove_range(range.first..=range.last);
        }
    }

    /// Removes all members of another set.
    pub fn remove_all(&mut self, others: &SeqSet) {
        self.0 -= &others.0;
    }

    /// Stores each part of the set in its smallest form.
    pub fn compress(&mut self) {
        self.0.optimize();
    }

    /// How many members are in `range`. The cost does not grow with the set.
    pub fn count_in(&self, range: SeqRange) -> u64 {
        let count = |(high, bitmap): (u32, &RoaringBitmap)| {
            let base = u64::from(high) << 32;
            let first = u32::try_from(range.first.saturating_sub(base)).ok()?;
            let last = u32::try_from(range.last.checked_sub(base)?).unwrap_or(u32::MAX);
            Some(bitmap.range_cardinality(first..=last))
        };
        self.0.bitmaps().filter_map(count).sum()
    }

    /// The first member at or after `from`.
    pub fn first_from(&self, from: Seq) -> Option<Seq> {
        self.0.bitmaps().find_map(|(high, bitmap)| {
            let base = u64::from(high) << 32;
            let mut members = bitmap.iter();
            members.advance_to(u32::try_from(from.saturating_sub(base)).ok()?);
            members.next().map(|low| base + u64::from(low))
        })
    }

    /// The last member at or before `upto`.
    pub fn last_upto(&self, upto: Seq) -> Option<Seq> {
        self.0.select(self.0.rank(upto).checked_sub(1)?)
    }

    /// Whether every member is in `other`.
    pub fn is_subset(&self, other: &SeqSet) -> bool {
        self.0.is_subset(&other.0)
    }

    /// Whether no member is in `other`.
    pub fn is_disjoint(&self, other: &SeqSet) -> bool {
        self.0.is_disjoint(&other.0)
    }

    /// The runs of consecutive members, ascending. A run is split at each multiple of 2^32.
    pub fn runs(&self) -> impl Iterator<Item = SeqRange> + '_ {
        self.0.bitmaps().flat_map(|(high, bitmap)| {
            let (base, mut members) = (u64::from(high) << 32, bitmap.iter());
            std::iter::from_fn(move || members.next_range()).map(move |low| SeqRange {
                first: base + u64::from(*low.start()),
                last: base + u64::from(*low.end()),
            })
        })
    }

    /// The first run of consecutive members whose last is at or after `from`, cut to begin there.
    pub fn run_from(&self, from: Seq) -> Option<SeqRange> {
        let mut run: Option<SeqRange> = None;
        for (high, bitmap) in self.0.bitmaps() {
            let base = u64::from(high) << 32;
            if base + u64::from(u32::MAX) < from {
                continue;
            }
            let mut members = bitmap.iter();
            members.advance_to(from.saturating_sub(base) as u32);
            let Some(low) = members.next_range() else { continue };
            let part = SeqRange {
                first: base + u64::from(*low.start()),
                last: base + u64::from(*low.end()),
            };
            run = match run {
                Some(run) if run.last + 1 != part.first => return Some(run),
                Some(run) => Some(SeqRange { first: run.first, last: part.last }),
                None => Some(part),
            };
            if *low.end() != u32::MAX {
                return run;
            }
        }
        run
    }

    /// The run of consecutive members that goes on from `seq`, if that is one.
    pub fn run_at(&self, seq: Seq) -> Option<SeqRange> {
        self.contains(seq).then(|| self.run_from(seq))?
    }

    /// The members in `range`.
    pub fn within(&self, range: SeqRange) -> SeqRanges {
        let after = |run: &SeqRange| self.run_from(run.last.checked_add(1)?);
        let runs = std::iter::successors(self.run_from(range.first), after);
        let runs = runs.take_while(|run| run.first <= range.last);
        runs.map(|run| SeqRange { last: run.last.min(range.last), ..run }).collect()
    }

    /// The first of the consecutive members that end with `last`, if that is one.
    pub fn run_upto(&self, last: Seq) -> Option<Seq> {
        let mut first = None;
        let parts: Vec<_> = self.0.bitmaps().collect();
        for (high, bitmap) in parts.into_iter().rev() {
            let base = u64::from(high) << 32;
            let end = first.map_or(last, |first| first - 1);
            if base > end {
                continue;
            }
            let mut members = bitmap.iter();
            let Ok(low) = u32::try_from(end - base) else { return first };
            members.advance_back_to(low);
            let Some(run) = members.next_range_back().filter(|run| *run.end() == low) else {
                return first;
            };
            first = Some(base + u64::from(*run.start()));
            if *run.start() > 0 || base == 0 {
                return first;
            }
        }
        first
    }
}

impl From<&SeqRanges> for SeqSet {
    fn from(ranges: &SeqRanges) -> SeqSet {
        let mut set = SeqSet::default();
        let high = |seq: Seq| (seq >> 32) as u32;
        let ends = ranges
            .first()
            .zip(ranges.last_upto(Seq::MAX))
            .map(|(first, last)| (high(first), high(last)));
        let is_sparse = ranges.count() < 2 * ranges.range_count() as u64;
        if let Some((high, _)) = ends.filter(|(first, last)| is_sparse && first == last) {
            // Building from sorted input avoids a search for each member.
            let low = ranges.iter().flat_map(|r| r.first..=r.last).map(|seq| seq as u32);
            if let Ok(bitmap) = RoaringBitmap::from_sorted_iter(low) {
                return SeqSet(RoaringTreemap::from_bitmaps([(high, bitmap)]));
            }
        }
        ranges.iter().for_each(|range| set.insert(range));
        set
    }
}

impl Serialize for SeqSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::with_capacity(self.0.serialized_size());
        self.0.serialize_into(&mut bytes).map_err(ser::Error::custom)?;
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de> Deserialize<'de> for SeqSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SeqSet, D::Error> {
        let bytes = bytes::Bytes::deserialize(deserializer)?;
        RoaringTreemap::deserialize_from(&bytes[..]).map(SeqSet).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_cross_the_32_bit_border() {
        let border = 1u64 << 32;
        let mut set = SeqSet::default();
        set.insert(SeqRange { first: 5, last: 9 });
        set.insert(SeqRange { first: border - 2, last: border + 3 });
        set.insert(SeqRange::one(border + 9));
        let runs: Vec<_> = set.runs().map(|run| (run.first, run.last)).collect();
        let split = [(border - 2, border - 1), (border, border + 3)];
        assert_eq!(runs, [(5, 9), split[0], split[1], (border + 9, border + 9)]);
        for (from, run) in [
            (0, Some((5, 9))),
            (7, Some((7, 9))),
            (10, Some((border - 2, border + 3))),
            (border - 1, Some((border - 1, border + 3))),
            (border + 1, Some((border + 1, border + 3))),
            (border + 4, Some((border + 9, border + 9))),
            (border + 10, None),
        ] {
            let expected = run.map(|(first, last)| SeqRange { first, last });
            assert_eq!(set.run_from(from), expected, "from {from}");
            assert_eq!(set.first_from(from), expected.map(|run| run.first));
            let count = (from..=from + 4).filter(|seq| set.contains(*seq)).count() as u64;
            assert_eq!(set.count_in(SeqRange { first: from, last: from + 4 }), count);
        }
        for (last, first) in [
            (4, None),
            (8, Some(5)),
            (9, Some(5)),
            (10, None),
            (border - 1, Some(border - 2)),
            (border + 3, Some(border - 2)),
            (border + 4, None),
            (border + 9, Some(border + 9)),
            (3 * border, None),
        ] {
            assert_eq!(set.run_upto(last), first, "up to {last}");
        }
    }
}
