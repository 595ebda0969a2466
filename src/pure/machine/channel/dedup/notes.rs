//! What a few ids need beyond their takers: the replays of their events, and the stop times of events that wait for a
//! first proxy. The slots have both, but those may be sealed or trimmed while an id is remembered.

use serde::{Deserialize, Serialize};

use super::{Dedup, TakerChange};
use crate::machine::state_hash::{self, HashKind};
use crate::types::{ChannelId, Seq, SeqRange, Timestamp, limits};

/// A fact about one event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) enum Note {
    /// It is a replay, and counts for the id of this earlier event.
    ReplayOf(Seq),
    /// It was accepted without a proxy that would record its expiry at this time.
    StopsAt(Timestamp),
}

impl Note {
    fn replayed(self) -> Option<Seq> {
        match self {
            Note::ReplayOf(first) => Some(first),
            Note::StopsAt(_) => None,
        }
    }
}

impl Dedup {
    /// Adds a note about the newest event, and returns whether it had room. Without it the id stays taken.
    pub(in crate::machine) fn note(&mut self, channel: ChannelId, seq: Seq, note: Note) -> bool {
        let has_room = self.notes.len() < limits::DEDUP_KEYS_CEILING;
        if has_room {
            self.sum.add(note_term(channel, seq, note));
            self.notes.push_back((seq, note));
        }
        has_room
    }

    /// Lets a new replay count for the id of the event that `failed`. One of the `proxies` that get it takes the
    /// place of the dead letter.
    pub(in crate::machine) fn follow_replay(
        &mut self,
        channel: ChannelId,
        (failed, replay): (Seq, Seq),
        proxies: usize,
    ) {
        let first = self.note_of(failed).and_then(Note::replayed).unwrap_or(failed);
        if self.takers_of(first).is_some() && self.note(channel, replay, Note::ReplayOf(first)) {
            for _ in 1..proxies {
                self.change_own_takers(channel, SeqRange::one(first), TakerChange::Joins);
            }
        }
    }

    fn notes_in(&self, events: SeqRange) -> impl Iterator<Item = Note> {
        let start = self.notes.partition_point(|(seq, _)| *seq < events.first);
        let notes = (start..self.notes.len()).filter_map(move |position| self.notes.get(position));
        notes.take_while(move |(seq, _)| *seq <= events.last).map(|(_, note)| *note)
    }

    pub(super) fn note_of(&self, seq: Seq) -> Option<Note> {
        self.notes_in(SeqRange::one(seq)).next()
    }

    /// For each replay among these events, the event that has its id.
    pub(super) fn originals(&self, events: SeqRange) -> Vec<SeqRange> {
        self.notes_in(events).filter_map(Note::replayed).map(SeqRange::one).collect()
    }

    /// Drops the oldest notes, as far as their ids are forgotten.
    pub(super) fn forget_notes(&mut self, channel: ChannelId) {
        while let Some((seq, note)) = self.notes.front().copied()
            && self.seen.front().is_none_or(|oldest| note.replayed().unwrap_or(seq) < oldest.seq)
        {
            self.sum.remove(note_term(channel, seq, note));
            self.notes.pop_front();
        }
    }
}

pub(super) fn note_term(channel: ChannelId, seq: Seq, note: Note) -> u64 {
    state_hash::of_value(HashKind::IdTakers, &(channel, seq, note))
}
