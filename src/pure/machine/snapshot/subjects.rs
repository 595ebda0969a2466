//! The section of subjects. Data directories hold it, so it cannot change.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::SnapshotError;
use crate::machine::Machine;
use crate::machine::channel::subjects::table::SubjectTable;
use crate::types::ChannelId;

#[derive(Serialize, Deserialize)]
pub(super) struct SubjectSection(BTreeMap<ChannelId, SubjectTable>);

impl SubjectSection {
    pub fn of(machine: &Machine) -> SubjectSection {
        let channels = machine.channels().filter(|channel| channel.has_subjects());
        SubjectSection(
            channels.map(|channel| (channel.id(), channel.slots.subjects.clone())).collect(),
        )
    }

    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        for (id, table) in self.0 {
            let channel = machine.channels.get_mut(&id);
            let Some(channel) = channel.filter(|channel| table.is_sound(channel.next_seq())) else {
                return Err(SnapshotError::Parse(format!(
                    "the subjects of channel {id} are malformed"
                )));
            };
            Arc::make_mut(channel).slots.subjects = table;
        }
        Ok(())
    }
}
