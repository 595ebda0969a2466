//! The order of a subject's events: those before its latest, and where a bridged latest one came from.
//!
//! It names only retained events, and is empty before protocol level 16.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::table::SubjectKey;
use crate::machine::shared;
use crate::machine::state_hash::{self, HashKind, HashSum};
use crate::types::{ClusterId, Route, Seq, Timestamp};

/// The sequences that one block covers. It is part of the snapshot format.
const BLOCK_SEQS: u64 = 1024;

/// When and under which sequence a bridged event was accepted: at its origin, and by its last sender.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct RemotePlaces([(ClusterId, (Timestamp, Seq)); 2]);

impl RemotePlaces {
    /// The places of an encoded event, if it came over a bridge.
    pub fn read(event: &[u8]) -> Option<RemotePlaces> {
        let route = Route::read(event)?;
        let (origin, first) = route.first_place()?;
        Some(RemotePlaces([
            (origin, (first.accepted, first.seq)),
            (route.sender(), (route.accepted, route.seq)),
        ]))
    }

    /// Whether a cluster that had both events accepted this one first. The clocks of two clusters are
    /// never compared.
    pub fn precedes(&self, other: &RemotePlaces) -> bool {
        let common = self.0.iter().zip(&other.0).find(|(own, other)| own.0 == other.0);
        common.is_some_and(|(own, other)| own.1 < other.1)
    }
}

/// What is known of one event.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Record {
    /// It was the latest of this subject, until another came.
    Earlier(SubjectKey),
    /// It crossed a bridge after a newer event of this subject, and so was never the latest.
    Late(SubjectKey),
    /// It is the latest of its subject, and came over a bridge.
    Bridged(RemotePlaces),
}

impl Record {
    pub fn subject(self) -> Option<SubjectKey> {
        match self {
            Record::Earlier(subject) | Record::Late(subject) => Some(subject),
            Record::Bridged(_) => None,
        }
    }

    fn term(self, seq: Seq) -> u64 {
        state_hash::of_value(HashKind::SubjectOrder, &(seq, self))
    }
}

/// The records of one channel. Clones share its blocks and shards.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SubjectOrder {
    /// No block is empty.
    #[serde(with = "shared")]
    blocks: BTreeMap<u64, Arc<BTreeMap<Seq, Record>>>,
    #[serde(skip)]
    by_subject: BTreeMap<u8, Arc<BTreeSet<(SubjectKey, Seq)>>>,
    #[serde(skip)]
    pub(super) sum: HashSum,
}

impl SubjectOrder {
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub fn get(&self, seq: Seq) -> Option<Record> {
        self.blocks.get(&(seq / BLOCK_SEQS))?.get(&seq).copied()
    }

    pub fn records(&self) -> impl Iterator<Item = (Seq, Record)> {
        self.blocks.values().flat_map(|block| block.iter()).map(|(seq, record)| (*seq, *record))
    }

    /// The events of a subject in a range, except its latest.
    pub fn events(
        &self,
        subject: SubjectKey,
        range: &RangeInclusive<Seq>,
    ) -> impl DoubleEndedIterator<Item = Seq> {
        let shard = self.by_subject.get(&subject.shard()).filter(|_| !range.is_empty());
        let found =
            shard.map(|shard| shard.range((subject, *range.start())..=(subject, *range.end())));
        found.into_iter().flatten().map(|(_, seq)| *seq)
    }

    /// Adds the record of an event that has none.
    pub fn insert(&mut self, seq: Seq, record: Record) {
        Arc::make_mut(self.blocks.entry(seq / BLOCK_SEQS).or_default()).insert(seq, record);
        if let Some(subject) = record.subject() {
            Arc::make_mut(self.by_subject.entry(subject.shard()).or_default())
                .insert((subject, seq));
        }
        self.sum.add(record.term(seq));
    }

    pub fn remove(&mut self, seq: Seq) {
        let Some(record) = self.get(seq) else { return };
        let block = Arc::make_mut(self.blocks.entry(seq / BLOCK_SEQS).or_default());
        block.remove(&seq);
        if block.is_empty() {
            self.blocks.remove(&(seq / BLOCK_SEQS));
        }
        if let Some(subject) = record.subject() {
            Arc::make_mut(self.by_subject.entry(subject.shard()).or_default())
                .remove(&(subject, seq));
        }
        self.sum.remove(record.term(seq));
    }

    /// Rebuilds it from its records, as after decoding.
    pub fn resum(&mut self) {
        std::mem::take(self).records().for_each(|(seq, record)| self.insert(seq, record));
    }
}
