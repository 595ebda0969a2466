//! A run-length encoded set of payload keys, compact when it holds whole log entries.

use serde::{Deserialize, Serialize};

use crate::types::PayloadKey;

/// The runs that are collected, at least, before they are merged. Few in tests, so that they get there.
const UNMERGED_RUNS: usize = if cfg!(test) { 4 } else { 1 << 18 };

/// Positions `first..first + len` of one log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    index: u64,
    first: u32,
    len: u32,
}

impl Run {
    fn start(&self) -> PayloadKey {
        PayloadKey { index: self.index, position: self.first }
    }

    /// One more than its last position.
    fn end(&self) -> u32 {
        self.first.saturating_add(self.len)
    }

    /// The first key after the run.
    fn beyond(&self) -> PayloadKey {
        PayloadKey { index: self.index, position: self.end() }
    }

    /// Whether the run ends before `key`.
    fn is_before(&self, key: PayloadKey) -> bool {
        self.beyond() <= key
    }
}

/// A sorted set of payload keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys(Vec<Run>);

impl Keys {
    /// Adds a key greater than all others.
    pub fn push(&mut self, key: PayloadKey) {
        self.push_run(Run { index: key.index, first: key.position, len: 1 });
    }

    /// Appends a run, merging it with the last one if they are adjacent.
    fn push_run(&mut self, run: Run) {
        match self.0.last_mut() {
            Some(last) if last.index == run.index && last.end() == run.first => {
                last.len = last.len.saturating_add(run.len);
            }
            _ => self.0.push(run),
        }
    }

    /// Whether the key is in the set.
    pub fn contains(&self, key: PayloadKey) -> bool {
        // Fast path: the key usually lies outside the set's range.
        let beyond = |run: &Run| run.is_before(key);
        if self.0.last().is_none_or(beyond) || self.0.first().is_none_or(|run| run.start() > key) {
            return false;
        }
        self.0.get(self.0.partition_point(beyond)).is_some_and(|run| run.start() <= key)
    }

    /// Whether the set has a key from `first` to `last`.
    pub(super) fn has_any_in(&self, first: PayloadKey, last: PayloadKey) -> bool {
        self.from(Some(first)).first().is_some_and(|run| run.start() <= last)
    }

    /// The number of keys before each run, for [`Keys::place`].
    pub fn before_runs(&self) -> Vec<u32> {
        let add =
            |sum: &mut u32, run: &Run| Some(std::mem::replace(sum, sum.saturating_add(run.len)));
        self.0.iter().scan(0, add).collect()
    }

    /// The rank of `key` in the set, if it is a member.
    pub fn place(&self, key: PayloadKey, before_runs: &[u32]) -> Option<usize> {
        let at = self.0.partition_point(|run| run.is_before(key));
        let run = self.0.get(at).filter(|run| run.start() <= key)?;
        Some(*before_runs.get(at)? as usize + (key.position - run.first) as usize)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The keys, in ascending batches to be read together. A batch comes from few entries, whose size is limited.
    pub(crate) fn batches(&self) -> impl Iterator<Item = Vec<PayloadKey>> + '_ {
        const KEYS_MAX: usize = 1024;
        const ENTRIES_MAX: usize = 8;
        let mut keys = self.iter().peekable();
        std::iter::from_fn(move || {
            let mut batch = Vec::new();
            for _ in 0..ENTRIES_MAX {
                let Some(index) = keys.peek().map(|key| key.index) else { break };
                let room = KEYS_MAX - batch.len();
                batch.extend(
                    std::iter::from_fn(|| keys.next_if(|key| key.index == index)).take(room),
                );
            }
            (!batch.is_empty()).then_some(batch)
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }

    /// The least key.
    pub fn first(&self) -> Option<PayloadKey> {
        self.0.first().map(Run::start)
    }

    /// The greatest key.
    pub fn last(&self) -> Option<PayloadKey> {
        let run = self.0.last()?;
        Some(PayloadKey { index: run.index, position: run.end().checked_sub(1)? })
    }

    /// All keys in order.
    pub fn iter(&self) -> impl Iterator<Item = PayloadKey> + '_ {
        self.0.iter().flat_map(|run| {
            let positions = run.first..run.end();
            positions.map(|position| PayloadKey { index: run.index, position })
        })
    }

    /// Number of keys.
    pub fn count(&self) -> u64 {
        self.0.iter().map(|run| u64::from(run.len)).sum()
    }

    /// Splits the keys, in order, into sets of at most `most`.
    pub fn portions(&self, most: u32) -> Vec<Keys> {
        let (mut portions, mut portion, mut room) = (Vec::new(), Keys::default(), most);
        for run in &self.0 {
            let mut first = run.first;
            while first < run.end() {
                let end = run.end().min(first.saturating_add(room.max(1)));
                portion.push_part(run, first, end);
                room = room.saturating_sub(end - first);
                first = end;
                if room == 0 {
                    portions.push(std::mem::take(&mut portion));
                    room = most;
                }
            }
        }
        portions.extend(Some(portion).filter(|portion| !portion.is_empty()));
        portions
    }

    /// The keys that are in any of the sets.
    pub fn union<'a>(sets: impl IntoIterator<Item = &'a Keys>) -> Keys {
        let runs = sets.into_iter().flat_map(|set| &set.0);
        Keys::of_runs(runs.map(|run| (run.start(), run.len)))
    }

    /// Builds a set from runs, each a first key and a number of positions in its entry. Runs may
    /// overlap and come in any order.
    pub fn of_runs(runs: impl IntoIterator<Item = (PayloadKey, u32)>) -> Keys {
        let (mut keys, mut merged) = (Keys::default(), 0);
        for (PayloadKey { index, position }, len) in runs.into_iter().filter(|run| run.1 > 0) {
            keys.push_run(Run { index, first: position, len });
            // With many channels each event is a run of its own, and most of them join others.
            if keys.0.len() >= 2 * merged + UNMERGED_RUNS {
                merged = keys.merge();
            }
        }
        keys.merge();
        keys.0.shrink_to_fit();
        keys
    }

    /// Sorts the runs and joins those that touch. Returns how many remain.
    fn merge(&mut self) -> usize {
        self.0.sort_unstable_by_key(Run::start);
        self.0.dedup_by(|next, last| {
            let joins = next.start() <= last.beyond();
            if joins {
                last.len = last.end().max(next.end()) - last.first;
            }
            joins
        });
        self.0.len()
    }

    /// The keys that are in both sets.
    pub fn both(&self, other: &Keys) -> Keys {
        let mut both = Keys::default();
        let mut theirs = other.from(self.first());
        for run in &self.0 {
            while let Some(their) = theirs.first() {
                if their.is_before(run.start()) {
                    theirs = &theirs[1..];
                    continue;
                }
                if their.start() >= run.beyond() {
                    break;
                }
                both.push_part(run, run.first.max(their.first), run.end().min(their.end()));
                if their.beyond() > run.beyond() {
                    break;
                }
                theirs = &theirs[1..];
            }
            if theirs.is_empty() {
                break;
            }
        }
        both
    }

    /// The keys that are not in the other set.
    pub fn minus(&self, other: &Keys) -> Keys {
        let mut rest = Keys::default();
        let mut theirs = other.from(self.first());
        for run in &self.0 {
            let mut from = run.first;
            while let Some(their) = theirs.first().filter(|their| their.start() < run.beyond()) {
                if !their.is_before(run.start()) {
                    rest.push_part(run, from, their.first);
                    from = their.end();
                }
                if their.beyond() > run.beyond() {
                    break;
                }
                theirs = &theirs[1..];
            }
            rest.push_part(run, from, run.end());
        }
        rest
    }

    /// The runs that do not end before a key.
    fn from(&self, key: Option<PayloadKey>) -> &[Run] {
        let before = |run: &Run| key.is_some_and(|key| run.is_before(key));
        &self.0[self.0.partition_point(before)..]
    }

    /// Appends the positions `first..end` of a run's entry, unless that range is empty.
    fn push_part(&mut self, run: &Run, first: u32, end: u32) {
        if first < end {
            self.push_run(Run { index: run.index, first, len: end - first });
        }
    }
}

impl FromIterator<PayloadKey> for Keys {
    /// Takes keys in any order, repeated perhaps.
    fn from_iter<I: IntoIterator<Item = PayloadKey>>(keys: I) -> Keys {
        Keys::of_runs(keys.into_iter().map(|key| (key, 1)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn key((index, position): (u64, u32)) -> PayloadKey {
        PayloadKey { index, position }
    }

    fn set() -> impl Strategy<Value = BTreeSet<PayloadKey>> {
        prop::collection::btree_set((0u64..6, 0u32..12).prop_map(key), 0..60)
    }

    #[test]
    fn adjacent_runs_of_a_damaged_set_join_without_overflow() {
        let runs = [(key((1, 0)), 5), (key((1, 5)), u32::MAX)];
        assert_eq!(Keys::of_runs(runs).count(), u64::from(u32::MAX));
    }

    proptest! {
        #[test]
        fn behaves_like_a_set(model in set(), other in set()) {
            let keys = |model: &BTreeSet<PayloadKey>| model.iter().copied().collect::<Keys>();
            let (mine, theirs) = (keys(&model), keys(&other));
            prop_assert!(mine.iter().eq(model.iter().copied()));
            prop_assert_eq!(mine.count(), model.len() as u64);
            prop_assert_eq!(mine.last(), model.last().copied());
            for most in 1..9 {
                let portions = mine.portions(most);
                prop_assert!(portions.iter().rev().skip(1).all(|p| p.count() == u64::from(most)));
                prop_assert!(portions.iter().all(|p| (1..=most.into()).contains(&p.count())));
                prop_assert!(portions.iter().flat_map(Keys::iter).eq(mine.iter()));
            }
            for key in (0..7).flat_map(|i| (0..13).map(move |p| key((i, p)))) {
                prop_assert_eq!(mine.contains(key), model.contains(&key));
            }
            prop_assert_eq!(Keys::union([&mine, &theirs]), keys(&(&model | &other)));
            prop_assert_eq!(mine.both(&theirs), keys(&(&model & &other)));
            prop_assert_eq!(mine.minus(&theirs), keys(&(&model - &other)));
        }
    }
}
