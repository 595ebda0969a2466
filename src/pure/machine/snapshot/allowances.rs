//! The section of snapshot version 19. Data directories hold it, so it cannot change.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::machine::{Machine, ProtocolLevel};
use crate::seq_set::SeqSet;
use crate::types::ChannelId;

#[derive(Serialize, Deserialize)]
pub(super) struct AllowanceSection {
    /// The snapshot's version does not tell this, because a later section may be in use without it.
    has_level_15: bool,
    allowances: BTreeMap<ChannelId, SeqSet>,
}

impl AllowanceSection {
    pub fn of(machine: &Machine) -> AllowanceSection {
        let mut allowances = BTreeMap::new();
        for channel in
            machine.channels().filter(|channel| !channel.slots.allowance.sequences.is_empty())
        {
            let mut sequences = channel.slots.allowance.sequences.clone();
            sequences.compress();
            allowances.insert(channel.id(), sequences);
        }
        AllowanceSection { has_level_15: machine.has_reached(ProtocolLevel::V15), allowances }
    }

    /// Entries without a channel are dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) {
        if self.has_level_15 {
            machine.level = ProtocolLevel::V15;
        }
        for (id, sequences) in self.allowances {
            if let Some(channel) = machine.channels.get_mut(&id) {
                Arc::make_mut(channel).slots.allowance.sequences = sequences;
            }
        }
    }
}
