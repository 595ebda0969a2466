//! A set of entries in memory, as a few sorted runs. Hashes arrive in random order, so a B-tree would miss the
//! processor's cache for each of them.

use std::sync::Arc;

use super::Query;
use crate::types::{OrderKey, Seq};

type Entry = (OrderKey, Seq);

/// Each run is more than twice as long as the next. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Runs(Vec<Arc<Vec<Entry>>>);

impl Runs {
    pub fn add(&mut self, mut new: Vec<Entry>) {
        new.sort_unstable();
        while let Some(last) = self.0.pop_if(|last| last.len() <= 2 * new.len()) {
            new.extend(&*last);
            // The stable sort finds the two runs, and only merges them.
            new.sort();
        }
        new.shrink_to_fit();
        self.0.extend((!new.is_empty()).then(|| Arc::new(new)));
    }

    /// All entries, ascending, and each once.
    pub fn sorted(&self) -> Vec<Entry> {
        let mut all = Vec::from_iter(self.0.iter().flat_map(|run| run.iter().copied()));
        all.sort();
        all.dedup();
        all
    }

    pub fn find(&self, query: &Query) -> Vec<Seq> {
        let mut found = Vec::new();
        for run in &self.0 {
            let place = |seq| run.partition_point(|entry| *entry < (query.key, seq));
            let entries = &run[place(query.range.start)..place(query.range.end)];
            found.extend(query.take(entries.chunk_by(Entry::eq).map(|same| same[0].1)));
        }
        found.sort_unstable();
        found.dedup();
        query.take(found.into_iter())
    }

    pub fn bytes(&self) -> usize {
        self.0.iter().map(|run| size_of_val(&run[..])).sum()
    }
}

impl FromIterator<Entry> for Runs {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Runs {
        let mut runs = Runs::default();
        runs.add(Vec::from_iter(entries));
        runs
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::types::ChannelId;

    #[test]
    fn runs_answer_like_a_sorted_set_and_stay_few() {
        let mut rng = fastrand::Rng::with_seed(1);
        let (mut runs, mut model) = (Runs::default(), BTreeSet::new());
        for _ in 0..300 {
            let count = [0, 1, 3, 80][rng.usize(..4)];
            let new = Vec::from_iter((0..count).map(|_| (OrderKey(rng.u32(..9)), rng.u64(..2000))));
            model.extend(new.iter().copied());
            runs.add(new);
            let (key, start) = (OrderKey(rng.u32(..10)), rng.u64(..2000));
            let range = start..start + rng.u64(1..900);
            let expected = model.range((key, range.start)..(key, range.end)).map(|(_, seq)| *seq);
            let query =
                Query { channel: ChannelId(1), key, range, is_descending: rng.bool(), max: 7 };
            assert_eq!(runs.find(&query), query.take(expected), "{query:?}");
            assert!(runs.0.len() <= 14);
        }
        assert_eq!(runs.sorted(), Vec::from_iter(model));
    }
}
