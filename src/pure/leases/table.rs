//! A table that stores equal records of consecutive events once.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::types::{Seq, SeqRange};

/// The records of one proxy's events, as runs of consecutive events with equal records. Equal contents
/// have equal runs, so the state hash may cover those.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunTable<T> {
    /// The last sequence and the record of each run, by its first sequence.
    runs: BTreeMap<Seq, (Seq, T)>,
}

impl<T> Default for RunTable<T> {
    fn default() -> Self {
        RunTable { runs: BTreeMap::new() }
    }
}

impl<T: Clone + Eq> RunTable<T> {
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub fn run_count(&self) -> usize {
        self.runs.len()
    }

    /// The runs, ascending.
    pub fn iter(&self) -> impl Iterator<Item = (SeqRange, &T)> {
        self.runs.iter().map(|(&first, (last, record))| (SeqRange { first, last: *last }, record))
    }

    pub fn get(&self, seq: Seq) -> Option<&T> {
        let (_, (last, record)) = self.runs.range(..=seq).next_back()?;
        (seq <= *last).then_some(record)
    }

    /// Gives these events a record, in place of the ones that they have.
    pub fn set(&mut self, range: SeqRange, record: T) {
        if range.is_empty() {
            return;
        }
        self.remove(range);
        let SeqRange { mut first, mut last } = range;
        if let Some((&start, run)) = self.runs.range(..first).next_back()
            && run.0 == first - 1
            && run.1 == record
        {
            first = start;
        }
        if let Some(next) = last.checked_add(1)
            && let Some(&(end, _)) = self.runs.get(&next).filter(|run| run.1 == record)
        {
            self.runs.remove(&next);
            last = end;
        }
        self.runs.insert(first, (last, record));
    }

    /// Removes the records of these events.
    pub fn remove(&mut self, range: SeqRange) {
        while !range.is_empty()
            && let Some((&first, &(last, ref record))) = self.runs.range(..=range.last).next_back()
            && last >= range.first
        {
            let record = record.clone();
            if first < range.first {
                self.runs.insert(first, (range.first - 1, record.clone()));
            } else {
                self.runs.remove(&first);
            }
            if last > range.last {
                self.runs.insert(range.last + 1, (last, record));
            }
        }
    }

    /// Takes the first `runs` runs.
    pub(crate) fn take_first(&mut self, runs: usize) -> RunTable<T> {
        let rest = self.runs.keys().nth(runs).copied().map(|first| self.runs.split_off(&first));
        RunTable { runs: std::mem::replace(&mut self.runs, rest.unwrap_or_default()) }
    }
}

/// The encoding: each record once, with its runs. A run is its distance from the start of the previous
/// one, and its length minus one. So consumers that take turns cost two bytes for each event.
type Encoded<T> = Vec<(T, Vec<(u64, u64)>)>;

impl<T: Clone + Ord + Serialize> Serialize for RunTable<T> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut groups = BTreeMap::<&T, (Seq, Vec<(u64, u64)>)>::new();
        for (range, record) in self.iter() {
            let (start, runs) = groups.entry(record).or_default();
            runs.push((range.first - *start, range.last - range.first));
            *start = range.first;
        }
        let encoded: Encoded<&T> =
            groups.into_iter().map(|(record, group)| (record, group.1)).collect();
        encoded.serialize(out)
    }
}

impl<'de, T: Clone + Eq + Deserialize<'de>> Deserialize<'de> for RunTable<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<RunTable<T>, D::Error> {
        let mut table = RunTable::default();
        for (record, runs) in Encoded::<T>::deserialize(input)? {
            let mut first: Seq = 0;
            for (distance, more) in runs {
                first = first.saturating_add(distance);
                table.set(SeqRange { first, last: first.saturating_add(more) }, record.clone());
            }
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::leases::{LeaseRecord, LeaseTable};
    use crate::types::{Lease, Tenure};

    proptest! {
        #[test]
        fn behaves_like_a_map_with_the_fewest_runs(
            changes in prop::collection::vec((0u64..60, 0u64..12, prop::option::of(1u32..4)), 0..60),
        ) {
            let (mut table, mut model) = (LeaseTable::default(), BTreeMap::new());
            for (first, more, delivery) in changes {
                let (range, seqs) = (SeqRange { first, last: first + more }, first..=first + more);
                model.retain(|seq, _| !seqs.contains(seq));
                let Some(delivery) = delivery else { table.remove(range); continue };
                let lease = Lease { tenure: Tenure(1), delivery };
                let record = LeaseRecord { lease, failed: 0, holder: None };
                table.set(range, record);
                model.extend(seqs.map(|seq| (seq, record)));
            }
            prop_assert!((0..80).all(|seq| table.get(seq) == model.get(&seq)));
            let starts_run = |seq: &&Seq| model.get(&seq.wrapping_sub(1)) != model.get(seq);
            prop_assert_eq!(table.run_count(), model.keys().filter(starts_run).count());
            let bytes = postcard::to_stdvec(&table).unwrap();
            prop_assert_eq!(&postcard::from_bytes::<LeaseTable>(&bytes).unwrap(), &table);
            let (mut rest, runs) = (table.clone(), table.run_count().min(3));
            let first = rest.take_first(3);
            prop_assert!(first.run_count() == runs && first.iter().chain(rest.iter()).eq(table.iter()));
        }
    }
}
