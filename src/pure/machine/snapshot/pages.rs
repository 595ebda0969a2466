//! The section of snapshot version 34. Data directories hold it, so it cannot change.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::SnapshotError;
use crate::machine::Machine;
use crate::machine::channel::pages::{Pages, StoredPages};
use crate::types::ChannelId;

#[derive(Serialize, Deserialize)]
pub(super) struct PageSection(Vec<(ChannelId, StoredPages)>);

impl PageSection {
    pub fn of(machine: &Machine) -> PageSection {
        let channels = machine.channels().filter(|channel| !channel.slots.pages.is_empty());
        PageSection(channels.map(|channel| (channel.id(), channel.slots.pages.stored())).collect())
    }

    /// Entries without a channel are dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        for (id, stored) in self.0 {
            let Some(channel) = machine.channels.get_mut(&id) else { continue };
            Arc::make_mut(channel).slots.pages = Pages::restored(stored);
            if !channel.is_sound() {
                return Err(SnapshotError::Parse(format!(
                    "the pages of channel {id} are malformed"
                )));
            }
        }
        Ok(())
    }
}
