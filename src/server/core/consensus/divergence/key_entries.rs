//! Key entries: a few committed entries that tell one log from another, also after a purge.
//!
//! They are the entries on both sides of each change of leader, and each leader's first batch with
//! its checksum. The checksum is needed because a node that forgot its vote can win the same term
//! again, and then gives the same ids to other entries.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::consensus::raft::config::{Proposal, RaftEntry, RaftPayload};
use crate::core::consensus::raft::entry::entry_id;
use crate::types::EntryId;

/// The newest key entries that are kept: three for each of 32 leaders.
const KEPT_MAX: usize = 96;

/// An entry's id, and the checksum of its batch if that is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyEntry {
    pub id: EntryId,
    pub crc: Option<u32>,
}

impl From<EntryId> for KeyEntry {
    fn from(id: EntryId) -> KeyEntry {
        KeyEntry { id, crc: None }
    }
}

impl KeyEntry {
    pub(super) fn of(entry: &RaftEntry) -> KeyEntry {
        let crc = match &entry.payload {
            RaftPayload::Normal(Proposal(bytes)) => Some(crc32fast::hash(bytes)),
            _ => None,
        };
        KeyEntry { id: entry_id(&entry.log_id), crc }
    }

    /// Whether no log can hold both entries. Within a log, ids rise with the index.
    pub(super) fn contradicts(&self, other: &KeyEntry) -> bool {
        if self.id == other.id {
            return self.crc.zip(other.crc).is_some_and(|(one, other)| one != other);
        }
        self.id.cmp(&other.id) != self.id.index.cmp(&other.id.index)
    }
}

/// The key entries of this node's log.
#[derive(Default)]
pub(super) struct KeyEntries {
    by_index: BTreeMap<u64, KeyEntry>,
    applied: Option<EntryId>,
    /// Whether the first batch of the latest leader is still to come.
    awaits_batch: bool,
}

impl KeyEntries {
    /// Starts at a snapshot that ends with `last`, with those of `known` that it covers.
    pub fn at_snapshot(last: Option<EntryId>, known: &[KeyEntry]) -> KeyEntries {
        let mut keys = KeyEntries { applied: last, ..KeyEntries::default() };
        known.iter().filter(|key| Some(key.id) <= last).for_each(|key| keys.insert(*key));
        keys
    }

    /// Takes the next entry that is applied.
    pub fn apply(&mut self, entry: &RaftEntry) {
        let id = entry_id(&entry.log_id);
        let before = self.applied.replace(id);
        if before.is_none_or(|before| (before.term, before.node) != (id.term, id.node)) {
            before.into_iter().chain([id]).for_each(|id| self.insert(id.into()));
            self.awaits_batch = true;
        }
        if self.awaits_batch && matches!(entry.payload, RaftPayload::Normal(_)) {
            self.insert(KeyEntry::of(entry));
            self.awaits_batch = false;
        }
    }

    pub fn insert(&mut self, key: KeyEntry) {
        let known = self.by_index.entry(key.id.index).or_insert(key);
        known.crc = known.crc.or(key.crc);
        if self.by_index.len() > KEPT_MAX {
            self.by_index.pop_first();
        }
    }

    /// The newest entry that is known to be committed.
    pub fn last(&self) -> Option<EntryId> {
        self.applied.max(self.last_key())
    }

    fn last_key(&self) -> Option<EntryId> {
        self.by_index.last_key_value().map(|(_, key)| key.id)
    }

    /// All of them in order, ending with [`KeyEntries::last`].
    pub fn list(&self) -> Vec<KeyEntry> {
        let applied = self.applied.filter(|id| Some(*id) > self.last_key());
        self.by_index.values().copied().chain(applied.map(KeyEntry::from)).collect()
    }

    /// The first one from `index` on, and the one before it.
    pub fn around(&self, index: u64) -> impl Iterator<Item = KeyEntry> {
        let before = self.by_index.range(..index).next_back();
        self.by_index.range(index..).take(1).chain(before).map(|(_, key)| *key)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::core::consensus::raft::entry::log_id;
    use crate::types::NodeId;

    /// A log in which the term rises by each step. From `fork` on, its batches are other ones.
    fn keys_of(steps: &[u64], fork: usize) -> KeyEntries {
        let mut keys = KeyEntries::default();
        let mut term = 0;
        for (index, step) in steps.iter().enumerate() {
            term += step;
            let id = EntryId { term, node: NodeId(1), index: index as u64 };
            let payload = RaftPayload::Normal(Proposal(vec![u8::from(index >= fork)].into()));
            keys.apply(&RaftEntry { log_id: log_id(id), payload });
        }
        keys
    }

    fn differ(ours: &KeyEntries, theirs: &KeyEntries) -> bool {
        theirs.list().iter().any(|key| {
            let last = ours.last().map(KeyEntry::from);
            ours.around(key.id.index).chain(last).any(|own| own.contradicts(key))
        })
    }

    fn steps() -> impl Strategy<Value = Vec<u64>> {
        prop::collection::vec(prop_oneof![3 => Just(0), 1 => 1..3u64], 0..12)
    }

    proptest! {
        #[test]
        fn logs_differ_unless_one_begins_with_the_other(both in steps(), a in steps(), b in steps()) {
            let is_prefix = a.starts_with(&b) || b.starts_with(&a);
            let [a, b] = [a, b].map(|end| keys_of(&[both.clone(), end].concat(), usize::MAX));
            prop_assert_eq!(differ(&a, &b), !is_prefix);
        }
    }

    #[test]
    fn a_term_that_was_won_twice_differs_by_its_first_batch() {
        let steps = [1, 0, 1, 0, 0];
        assert!(differ(&keys_of(&steps, usize::MAX), &keys_of(&steps, 2)));
    }

    #[test]
    fn only_the_newest_are_kept() {
        let list = keys_of(&[1; 500], 0).list();
        assert_eq!((list.len(), list[KEPT_MAX - 1].id.index), (KEPT_MAX, 499));
    }
}
