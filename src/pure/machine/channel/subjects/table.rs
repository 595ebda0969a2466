//! The table from each subject to its latest event, and the set of cancelled events.
//!
//! Both name only retained events: the slots report each event that they drop, so nothing goes stale.
//! Clones share the entries.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::seq_set::SeqSet;
use crate::types::unstable::read_subject;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::order::{Record, SubjectOrder};
use crate::machine::channel::dedup::index::Index;
use crate::machine::shared;
use crate::machine::state_hash::{self, HashKind, HashSum};
use crate::types::{ChannelId, DedupKey, Seq, SeqRange};

/// The sequences that one block of entries covers. It is part of the snapshot format.
const BLOCK_SEQS: u64 = 256;

/// The 128-bit hash by which the machine knows a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SubjectKey(DedupKey);

impl SubjectKey {
    /// Hashes a subject.
    pub fn of(subject: &str) -> SubjectKey {
        SubjectKey(DedupKey(xxh3_128(subject.as_bytes())))
    }

    pub(super) fn shard(self) -> u8 {
        self.0.0 as u8
    }

    /// The key of an encoded event, if it has a subject.
    pub fn read(event: &[u8]) -> Option<SubjectKey> {
        read_subject(event).map(SubjectKey::of)
    }
}

/// The latest event of one subject.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Entry {
    pub seq: Seq,
    pub subject: SubjectKey,
    /// Whether `keep_last` retains it.
    pub is_kept: bool,
    /// With `keep_first`, whether a proxy with a filter has selected and settled it. Serialized in a separate
    /// snapshot section.
    #[serde(skip)]
    pub is_finished: bool,
}

impl Entry {
    fn term(&self) -> u64 {
        let SubjectKey(DedupKey(hash)) = self.subject;
        let words = [self.seq, (hash >> 64) as u64, hash as u64, self.is_kept.into()];
        let kind = if self.is_finished { HashKind::FinishedSubject } else { HashKind::Subject };
        state_hash::of_words(kind, words)
    }
}

fn cancelled_term(seq: Seq) -> u64 {
    state_hash::of_words(HashKind::Cancelled, [seq])
}

/// What one channel knows about subjects. Snapshots hold it, so its stored fields cannot change.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SubjectTable {
    /// The entries, ascending by sequence. No block is empty.
    #[serde(with = "shared")]
    blocks: BTreeMap<u64, Arc<Vec<Entry>>>,
    cancelled: SeqSet,
    /// Serialized in a separate snapshot section.
    #[serde(skip)]
    pub order: SubjectOrder,
    #[serde(skip)]
    pub(in crate::machine::channel) index: Index,
    #[serde(skip)]
    len: u64,
    #[serde(skip)]
    sum: HashSum,
}

impl SubjectTable {
    /// Whether it has neither subjects nor cancelled events.
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty() && self.cancelled.is_empty() && self.order.is_empty()
    }

    /// The number of subjects.
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn latest(&self, subject: SubjectKey) -> Option<Seq> {
        self.index.get(subject.0)
    }

    /// The subject of an event that is or was its latest.
    pub fn subject_of(&self, seq: Seq) -> Option<SubjectKey> {
        if let Some(Record::Earlier(subject)) = self.order.get(seq) {
            return Some(subject);
        }
        self.entry(seq).map(|entry| entry.subject)
    }

    fn entry(&self, seq: Seq) -> Option<&Entry> {
        let block = self.blocks.get(&(seq / BLOCK_SEQS))?;
        block.get(block.binary_search_by_key(&seq, |entry| entry.seq).ok()?)
    }

    /// Whether an event is its subject's latest, and was [finished](SubjectTable::finish).
    pub fn is_finished(&self, seq: Seq) -> bool {
        self.entry(seq).is_some_and(|entry| entry.is_finished)
    }

    /// Marks the entries of these events as finished.
    pub fn finish(&mut self, events: SeqRange) {
        for (_, block) in
            self.blocks.range_mut(events.first / BLOCK_SEQS..=events.last / BLOCK_SEQS)
        {
            let from = block.partition_point(|entry| entry.seq < events.first);
            let to = block.partition_point(|entry| entry.seq <= events.last);
            for entry in &mut Arc::make_mut(block)[from..to] {
                self.sum.remove(entry.term());
                entry.is_finished = true;
                self.sum.add(entry.term());
            }
        }
    }

    /// The first known event of a subject in a range.
    pub fn first_in(&self, subject: SubjectKey, range: RangeInclusive<Seq>) -> Option<Seq> {
        let latest = self.latest(subject).filter(|seq| range.contains(seq));
        self.order.events(subject, &range).take(1).chain(latest).min()
    }

    /// The last known event of a subject in a range.
    pub fn last_in(&self, subject: SubjectKey, range: RangeInclusive<Seq>) -> Option<Seq> {
        let latest = self.latest(subject).filter(|seq| range.contains(seq));
        self.order.events(subject, &range).next_back().max(latest)
    }

    /// The known events of a subject, ascending.
    pub fn events(&self, subject: SubjectKey) -> impl Iterator<Item = Seq> {
        let after = move |seq: &Seq| self.first_in(subject, seq.checked_add(1)?..=Seq::MAX);
        std::iter::successors(after(&0), after)
    }

    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.blocks.values().flat_map(|block| block.iter())
    }

    pub fn cancelled(&self) -> &SeqSet {
        &self.cancelled
    }

    /// Adds an entry for a subject and an event that have none.
    pub fn insert(&mut self, entry: Entry) {
        let block = Arc::make_mut(self.blocks.entry(entry.seq / BLOCK_SEQS).or_default());
        block.insert(block.partition_point(|other| other.seq < entry.seq), entry);
        self.index.set(entry.subject.0, Some(entry.seq));
        self.len += 1;
        self.sum.add(entry.term());
    }

    /// Removes the entry of an event, if it has one.
    pub fn remove(&mut self, seq: Seq) -> Option<Entry> {
        let block = self.blocks.get_mut(&(seq / BLOCK_SEQS))?;
        let position = block.binary_search_by_key(&seq, |entry| entry.seq).ok()?;
        let block = Arc::make_mut(block);
        let entry = block.remove(position);
        if block.is_empty() {
            self.blocks.remove(&(seq / BLOCK_SEQS));
        } else if block.len() < block.capacity() * 2 / 3 {
            block.shrink_to_fit();
        }
        self.index.set(entry.subject.0, None);
        self.len -= 1;
        self.sum.remove(entry.term());
        Some(entry)
    }

    /// Records the cancellation of an event that was not cancelled before.
    pub fn cancel(&mut self, seq: Seq) {
        self.cancelled.insert(SeqRange::one(seq));
        self.sum.add(cancelled_term(seq));
    }

    /// Forgets an event that is no longer retained.
    #[inline]
    pub fn drop_event(&mut self, seq: Seq) {
        if self.is_empty() {
            return;
        }
        self.remove(seq);
        self.order.remove(seq);
        if self.cancelled.contains(seq) {
            self.cancelled.remove(SeqRange::one(seq));
            self.sum.remove(cancelled_term(seq));
        }
    }

    /// Recomputes the derived fields, as after decoding.
    pub fn resum(&mut self) {
        self.order.resum();
        self.index = self.entries().map(|entry| (entry.subject.0, entry.seq)).collect();
        self.len = self.entries().count() as u64;
        let cancelled = self.cancelled.runs().flat_map(|run| run.first..=run.last);
        self.sum = self.entries().map(Entry::term).chain(cancelled.map(cancelled_term)).collect();
    }

    /// Whether a decoded table has a shape that this code can have written.
    pub fn is_sound(&self, next_seq: Seq) -> bool {
        self.cancelled.first_from(next_seq).is_none()
            && self.entries().is_sorted_by(|entry, next| entry.seq < next.seq)
            && self.blocks.iter().all(|(number, block)| {
                !block.is_empty() && block.iter().all(|entry| entry.seq / BLOCK_SEQS == *number)
            })
    }

    /// Its part of the state hash; 0 while it is empty.
    pub fn hash(&self, channel: ChannelId) -> u64 {
        if self.is_empty() {
            return 0;
        }
        state_hash::of_words(
            HashKind::Subject,
            [channel.0, self.sum.value().wrapping_add(self.order.sum.value())],
        )
    }
}
