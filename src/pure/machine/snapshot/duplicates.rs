//! The sections of what tells a duplicate from new work. Data directories hold them, so they cannot change.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::SnapshotError;
use crate::machine::channel::dedup::{Note, Queue, Takers};
use crate::machine::{Channel, Machine};
use crate::types::unstable::ContentHash;
use crate::types::{ChannelId, Seq, SeqRange};

/// For each channel that has any: the contents of its ids, and the finished events of its subjects.
#[derive(Serialize, Deserialize)]
pub(super) struct DuplicateSection(Vec<(ChannelId, Queue<ContentHash>, Vec<Seq>)>);

type Notes = Queue<(Seq, Note)>;

/// The takers and notes of the ids, for each channel that has notes, or other takers than [`Takers::ONE`].
#[derive(Serialize, Deserialize)]
pub(super) struct TakerSection(Vec<(ChannelId, Queue<Takers>, Notes)>);

impl TakerSection {
    pub fn is_needed(machine: &Machine) -> bool {
        machine.channels().any(|channel| channel.dedup.has_unusual_takers())
    }

    pub fn of(machine: &Machine) -> TakerSection {
        let channels = machine.channels().filter(|channel| channel.dedup.has_unusual_takers());
        let part = |channel: &Channel| {
            (channel.id(), channel.dedup.takers.clone(), channel.dedup.notes.clone())
        };
        TakerSection(channels.map(part).collect())
    }

    /// Parts without a channel are dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        for (id, takers, notes) in self.0 {
            let Some(channel) = machine.channels.get_mut(&id).map(Arc::make_mut) else { continue };
            (channel.dedup.takers, channel.dedup.notes) = (takers, notes);
            check_ids(channel)?;
        }
        Ok(())
    }
}

fn check_ids(channel: &Channel) -> Result<(), SnapshotError> {
    if channel.dedup.is_sound(channel.next_seq()) {
        return Ok(());
    }
    Err(SnapshotError::Parse(format!("the ids of channel {} are malformed", channel.id())))
}

fn finished(channel: &Channel) -> impl Iterator<Item = Seq> {
    channel.slots.subjects.entries().filter(|entry| entry.is_finished).map(|entry| entry.seq)
}

fn has_any(channel: &Channel) -> bool {
    channel.dedup.contents.front().is_some() || finished(channel).next().is_some()
}

impl DuplicateSection {
    pub fn is_needed(machine: &Machine) -> bool {
        machine.channels().any(has_any)
    }

    pub fn of(machine: &Machine) -> DuplicateSection {
        let part = |channel: &Channel| {
            (channel.id(), channel.dedup.contents.clone(), finished(channel).collect())
        };
        DuplicateSection(machine.channels().filter(|channel| has_any(channel)).map(part).collect())
    }

    /// Parts without a channel or an event are dropped, which the hash check then detects.
    pub fn restore(self, machine: &mut Machine) -> Result<(), SnapshotError> {
        for (id, contents, finished) in self.0 {
            let Some(channel) = machine.channels.get_mut(&id).map(Arc::make_mut) else { continue };
            channel.dedup.contents = contents;
            check_ids(channel)?;
            for seq in finished {
                channel.slots.subjects.finish(SeqRange::one(seq));
            }
        }
        Ok(())
    }
}
