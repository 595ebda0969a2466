//! Tells a channel's ids of the events that end without a run, other than by a settlement.

use std::sync::Arc;

use super::settle::pending_of;
use crate::machine::Machine;
use crate::machine::channel::dedup::TakerChange;
use crate::types::{ChannelId, ProxyId, Seq, SeqRange, SeqRanges};

impl Machine {
    /// Counts a change for those of these events that a proxy has pending, before it skips them.
    pub(super) fn change_takers_of_pending(
        &mut self,
        id: ProxyId,
        sequences: &SeqRanges,
        change: TakerChange,
    ) {
        let Ok((proxy, channel)) = self.proxy_and_channel(id) else { return };
        // A decoded entry may hold ranges that overlap.
        let pending: SeqRanges = pending_of(proxy, channel, sequences).collect();
        channel.change_takers(pending.iter(), change);
    }

    /// Counts the events of these dead letters as lost, before the letters go without a replay.
    pub(in crate::machine) fn lose_events_of_letters(
        &mut self,
        dead: ChannelId,
        letters: impl Iterator<Item = SeqRange>,
    ) {
        let Some(dead) = self.channel(dead) else { return };
        let within = |range: SeqRange| {
            dead.dead_letters_from(range.first).take_while(move |(seq, _)| *seq <= range.last)
        };
        let events: Vec<(ChannelId, Seq)> =
            letters.flat_map(within).map(|(_, letter)| (letter.channel, letter.seq)).collect();
        for (origin, seq) in events {
            if let Some(origin) = self.channels.get_mut(&origin) {
                let event = std::iter::once(SeqRange::one(seq));
                Arc::make_mut(origin).change_takers(event, TakerChange::Loses);
            }
        }
    }
}
