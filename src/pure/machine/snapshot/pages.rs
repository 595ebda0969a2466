//! The sections of snapshot versions 34 and 35. Data directories hold them, so they cannot change.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::SnapshotError;
use crate::machine::channel::pages::{Pages, StoredPages};
use crate::machine::{Channel, Machine, ProtocolLevel};
use crate::types::{ChannelId, Seq, SeqRanges};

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

#[derive(Serialize, Deserialize)]
pub(super) struct LossSection {
    has_level_18: bool,
    /// Each channel's lost events, and the last sequences of its pages that store provenances.
    channels: Vec<(ChannelId, SeqRanges, Vec<Seq>)>,
}

impl LossSection {
    pub fn of(machine: &Machine) -> LossSection {
        let entry = |channel: &Channel| {
            let pages = channel.slots.pages.all().filter(|page| page.has_provenances);
            let pages: Vec<Seq> = pages.map(|page| page.range.last).collect();
            let lost = channel.slots.lost.clone();
            (!lost.is_empty() || !pages.is_empty()).then_some((channel.id(), lost, pages))
        };
        let channels = machine.channels().filter_map(entry).collect();
        LossSection { has_level_18: machine.has_reached(ProtocolLevel::V18), channels }
    }

    /// Entries without a channel or page are dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        if self.has_level_18 {
            machine.level = ProtocolLevel::V18;
        }
        for (id, lost, pages) in self.channels {
            let Some(channel) = machine.channels.get_mut(&id).map(Arc::make_mut) else { continue };
            channel.slots.lost = lost.iter().collect();
            pages.into_iter().for_each(|last| channel.slots.pages.restore_provenances(last));
            if !channel.is_sound() {
                return Err(SnapshotError::Parse(format!(
                    "the holes of channel {id} are malformed"
                )));
            }
        }
        Ok(())
    }
}
