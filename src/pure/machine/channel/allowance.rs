//! The pending events that take no room from suppliers.
//!
//! A proxy that starts in the history makes events pending that were stored already. They stay in the
//! allowance until no proxy waits for them.

use super::slot::Tally;
use crate::machine::state_hash::{self, HashKind};
use crate::seq_set::SeqSet;
use crate::types::{ChannelId, Seq, SeqRange};

#[derive(Debug, Clone, Default)]
pub(crate) struct Allowance {
    pub sequences: SeqSet,
    /// Derived, as the waiting counts are.
    pub tally: Tally,
}

impl Allowance {
    /// Notes that a retained event has got its first waiting proxy, by a replay or after decoding.
    pub fn wait(&mut self, seq: Seq, size: u32, is_replay: bool) {
        if is_replay {
            self.sequences.insert(SeqRange::one(seq));
        }
        if is_replay || self.sequences.contains(seq) {
            self.tally.add(size);
        }
    }

    /// Notes that no proxy waits for an event any more.
    pub fn release(&mut self, seq: Seq, size: u32) {
        if self.tally.events > 0 && self.sequences.contains(seq) {
            self.sequences.remove(SeqRange::one(seq));
            self.tally.remove(size);
        }
    }

    /// Its part of the state hash; 0 while it is empty.
    pub fn hash(&self, channel: ChannelId) -> u64 {
        let term = |run: SeqRange| {
            state_hash::of_words(HashKind::Allowance, [channel.0, run.first, run.last])
        };
        self.sequences.runs().map(term).fold(0, u64::wrapping_add)
    }
}
