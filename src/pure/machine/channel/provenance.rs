//! The provenances of a channel's events.
//!
//! They are grouped like the chunks of slots, and dropped with those. So clones share them, and one is
//! usually still there for a delivery whose event has just been settled.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Channel;
use super::slots::place;
use crate::machine::shared;
use crate::machine::state_hash::{self, HashKind, HashSum};
use crate::types::{ChannelId, Provenance, Seq};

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

    /// The pasts of all events that came from other channels, and of some that are no longer retained.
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
        let table = &mut self.slots.provenances;
        table.sum.add(term(self.id, (&seq, &past)));
        Arc::make_mut(table.chunks.entry(place(seq).0).or_default()).insert(seq, past);
    }
}
