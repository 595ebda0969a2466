//! The lookup from a remembered key to its event. Clones share the map, and keep their changes
//! beside it while they do, so a snapshot does not copy a million keys while the machine is locked.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::types::{DedupKey, Seq};

/// Deferred changes that each later change moves into the map.
const MERGED_PER_CHANGE: usize = 2;

#[derive(Debug, Clone, Default)]
pub(crate) struct Index {
    map: Arc<BTreeMap<DedupKey, Seq>>,
    /// Changes that were made while `map` was shared. `None` removes a key.
    deferred: BTreeMap<DedupKey, Option<Seq>>,
}

impl Index {
    pub fn get(&self, key: DedupKey) -> Option<Seq> {
        self.deferred.get(&key).copied().unwrap_or_else(|| self.map.get(&key).copied())
    }

    /// Sets or removes the event of a key.
    pub fn set(&mut self, key: DedupKey, seq: Option<Seq>) {
        self.deferred.remove(&key);
        let Some(map) = Arc::get_mut(&mut self.map) else {
            if seq.is_some() || self.map.contains_key(&key) {
                self.deferred.insert(key, seq);
            }
            return;
        };
        change(map, key, seq);
        if !self.deferred.is_empty() {
            self.merge(MERGED_PER_CHANGE);
        }
    }

    /// Moves up to `most` deferred changes into the map, unless it is shared.
    pub fn merge(&mut self, most: usize) {
        let Some(map) = Arc::get_mut(&mut self.map) else { return };
        for (key, seq) in std::iter::from_fn(|| self.deferred.pop_first()).take(most) {
            change(map, key, seq);
        }
    }
}

fn change(map: &mut BTreeMap<DedupKey, Seq>, key: DedupKey, seq: Option<Seq>) {
    match seq {
        Some(seq) => map.insert(key, seq),
        None => map.remove(&key),
    };
}

/// Of two entries with one key, the later counts.
impl FromIterator<(DedupKey, Seq)> for Index {
    fn from_iter<I: IntoIterator<Item = (DedupKey, Seq)>>(entries: I) -> Index {
        Index { map: Arc::new(entries.into_iter().collect()), deferred: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merging_between_clones_keeps_the_deferred_changes_few() {
        let mut index = Index::default();
        for number in 0..9 {
            index.merge(2);
            let earlier = index.clone();
            index.set(DedupKey(number), Some(1));
            assert_eq!((earlier.get(DedupKey(number)), index.deferred.len()), (None, 1));
        }
        assert!((0..9).all(|number| index.get(DedupKey(number)) == Some(1)));
    }
}
