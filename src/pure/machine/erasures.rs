//! Keeps a rescue from bringing erased events back.
//!
//! Each channel has a checksum of the erasures that have searched it. A copy with another checksum may have events
//! that were erased. A rescue compares the two after it has opened its lane, and a later erasure fences that lane.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::state_hash::{self, HashKind};
use super::{Command, Lane, Machine, Reply};
use crate::types::{Name, Opener, Rejection, Timestamp, limits};

crate::machine::commands! { |machine, place|
    NoteErasure(note) => {
        run: {
            if machine.erasures.len() >= CHECKSUMS_MAX {
                machine.erasures.retain(|name, _| machine.names.contains_key(name));
            }
            let term = ErasureNote::term(machine.applied, machine.stamp);
            for name in note.channels() {
                machine.add_erasures(name, term);
                machine.fence_rescues(name);
            }
            Ok(Reply::Done)
        },
        since: 19, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [Selection(note.text)],
        best_effort: None,
    }
}

/// A checksum outlasts its channel, because so do copies. At this many, those of removed channels go.
const CHECKSUMS_MAX: usize = if cfg!(test) { 5 } else { 2 * limits::CHANNELS_MAX };

/// An erasure that begins. Only the log has it, so that a restore of an earlier moment can repeat it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureNote {
    pub channel: Name,
    /// Its key or its filter.
    pub text: String,
    pub is_by_key: bool,
    /// The channels in which it searches for forwarded copies.
    pub forwarded: Vec<Name>,
    /// Those in which it searches for results.
    pub results: Vec<Name>,
    /// Those that it leaves out, for lack of a right or because they are protected.
    pub barred: Vec<Name>,
}

impl ErasureNote {
    /// What an erasure in this log entry adds to a checksum. Nothing about its key follows from that.
    pub fn term(index: u64, stamp: Timestamp) -> u32 {
        state_hash::of_words(HashKind::Erasures, [index, stamp.0]) as u32
    }

    /// All channels that it searches, each with its dead letters.
    pub fn channels(&self) -> impl Iterator<Item = &Name> {
        [&self.channel].into_iter().chain(&self.forwarded).chain(&self.results)
    }
}

impl Machine {
    /// The checksum of the erasures that have searched a channel of this name, if there were any.
    pub fn erasure_checksum(&self, name: &Name) -> Option<u32> {
        self.erasures.get(&name.without_dead_letter()).copied()
    }

    /// Adds the terms of erasures that a restore has repeated.
    pub fn add_erasures_offline(&mut self, name: &Name, terms: u32) -> Result<(), Rejection> {
        self.run_offline(&Command::BeginProtocol19)?;
        self.add_erasures(name, terms);
        Ok(())
    }

    fn add_erasures(&mut self, name: &Name, terms: u32) {
        let checksum = self.erasures.entry(name.without_dead_letter()).or_default();
        *checksum = checksum.wrapping_add(terms);
    }

    fn fence_rescues(&mut self, name: &Name) {
        let Some(channel) = self.channel_by_name(name) else { return };
        let is_of_rescue = |lane: &&Lane| lane.name().is_some_and(Name::is_rescue_lane);
        for id in Vec::from_iter(self.lanes_of(channel.id()).filter(is_of_rescue).map(Lane::id)) {
            let Some(lane) = self.lanes.get_mut(&id).map(Arc::make_mut) else { continue };
            let nobody = Opener { client: 0, attempt: 0 };
            lane.reopen(lane.epoch().saturating_add(1), nobody, self.stamp);
        }
    }

    /// The terms of the checksums in the state hash.
    pub(super) fn erasure_terms(&self) -> impl Iterator<Item = u64> {
        self.erasures.iter().map(|it| state_hash::of_value(HashKind::Erasures, &it))
    }
}
