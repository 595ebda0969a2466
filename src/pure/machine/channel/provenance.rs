//! The provenances of a channel's events.
//!
//! They are grouped like the chunks of slots, and dropped with those. So clones share them, and one is
//! usually still there for a delivery whose event has just been settled.
//! A sealed page that stores them leaves only those of its copies here.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Channel;
use super::slots::place;
use crate::machine::shared;
use crate::machine::state_hash::{self, HashKind, HashSum};
use crate::types::{ChannelId, Provenance, Seq, SeqRange};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ProvenanceTable {
    #[serde(with = "shared")]
    chunks: BTreeMap<u64, Arc<BTreeMap<Seq, Provenance>>>,
    #[serde(skip)]
    sum: HashSum,
}

fn term(channel: ChannelId, event: (&Seq, &Provenance)) -> u64 {
    state_hash::of_value(HashKind::Provenance, &(channel, event))
}

impl ProvenanceTable {
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub fn drop_chunk(&mut self, channel: ChannelId, number: u64) {
        if let Some(chunk) = self.chunks.remove(&number) {
            chunk.iter().for_each(|event| self.sum.remove(term(channel, event)));
        }
    }

    /// Sets the provenance of an event.
    pub fn insert(&mut self, channel: ChannelId, seq: Seq, past: Provenance) {
        self.sum.add(term(channel, (&seq, &past)));
        if let Some(old) =
            Arc::make_mut(self.chunks.entry(place(seq).0).or_default()).insert(seq, past)
        {
            self.sum.remove(term(channel, (&seq, &old)));
        }
    }

    /// Those of a page's range that `is_wanted` selects.
    pub fn select(
        &self,
        page: SeqRange,
        is_wanted: &dyn Fn(Seq) -> bool,
    ) -> BTreeMap<Seq, Provenance> {
        let chunks = self.chunks.range(place(page.first).0..=place(page.last).0);
        let events = chunks.flat_map(|(_, chunk)| chunk.iter()).filter(|(seq, _)| is_wanted(**seq));
        events.map(|(seq, past)| (*seq, past.clone())).collect()
    }

    /// Drops those of a page's range, unless `stays` selects them.
    pub fn retain(&mut self, channel: ChannelId, page: SeqRange, stays: &dyn Fn(Seq) -> bool) {
        let staying = self.select(page, stays);
        (place(page.first).0..=place(page.last).0)
            .for_each(|number| self.drop_chunk(channel, number));
        staying.into_iter().for_each(|(seq, past)| self.insert(channel, seq, past));
    }

    /// Its part of the state hash; 0 while it is empty.
    pub fn hash(&self) -> u64 {
        self.sum.value()
    }

    /// Recomputes the cached sum, as after decoding.
    pub fn resum(&mut self, channel: ChannelId) {
        let events = self.chunks.values().flat_map(|chunk| chunk.iter());
        self.sum = events.map(|event| term(channel, event)).collect();
    }
}

impl Channel {
    /// The past of an event that came from another channel.
    pub fn provenance(&self, seq: Seq) -> Option<&Provenance> {
        self.slots.provenances.chunks.get(&place(seq).0)?.get(&seq)
    }

    /// The pasts that are in memory, also of some events that are no longer retained.
    pub fn provenances(&self) -> impl Iterator<Item = (Seq, &Provenance)> {
        self.slots
            .provenances
            .chunks
            .values()
            .flat_map(|chunk| chunk.iter())
            .map(|(seq, past)| (*seq, past))
    }

    /// Records the past of an event that was just appended.
    pub(in crate::machine) fn record_provenance(&mut self, seq: Seq, past: Provenance) {
        self.slots.provenances.insert(self.id, seq, past);
    }
}
