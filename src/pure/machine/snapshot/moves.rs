//! The snapshot section of provenances and move tasks. Data directories hold it, so it cannot change.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::machine::Machine;
use crate::machine::channel::provenance::ProvenanceTable;
use crate::types::{ChannelId, MoveTask};

#[derive(Serialize, Deserialize)]
pub(super) struct MoveSection {
    provenances: BTreeMap<ChannelId, ProvenanceTable>,
    tasks: Vec<MoveTask>,
}

impl MoveSection {
    pub fn is_needed(machine: &Machine) -> bool {
        !machine.move_tasks.is_empty()
            || machine.channels().any(|channel| !channel.slots.provenances.is_empty())
    }

    pub fn of(machine: &Machine) -> MoveSection {
        let channels = machine.channels().filter(|channel| !channel.slots.provenances.is_empty());
        MoveSection {
            provenances: channels
                .map(|channel| (channel.id(), channel.slots.provenances.clone()))
                .collect(),
            tasks: machine.move_tasks.to_vec(),
        }
    }

    /// Entries without a channel are dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) {
        machine.move_tasks = Arc::new(self.tasks);
        for (id, table) in self.provenances {
            if let Some(channel) = machine.channels.get_mut(&id) {
                Arc::make_mut(channel).slots.provenances = table;
            }
        }
    }
}
