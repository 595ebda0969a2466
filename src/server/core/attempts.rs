//! The events of a channel of attempts, which `job_history` writes.
//!
//! The subject of a note is the sequence under which its job was first published, and the index of ids finds it by
//! that. Its key is the hash of the job's key, so that an erasure finds it after the job has left the history.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::dispatch::{AttemptNote, Ending};
use crate::core::machine::{Command, Machine, Publish};
use crate::types::unstable::read_subject_and_id;
use crate::types::{ChannelId, Event, EventBytes, LaneId, Name, OrderKey, Seq};

const TYPE: &str = "aqueduct.attempt";

/// The data of a note. Channels have stored it, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Note {
    pub proxy: Name,
    pub seq: Seq,
    pub attempt: u32,
    pub started_us: u64,
    pub ended_us: u64,
    pub worker: Option<String>,
    pub error: Option<String>,
    /// The attempt goes on, so the earlier note about it no longer holds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resumed: bool,
}

impl Note {
    /// `None` if the proxy is gone.
    pub fn new(machine: &Machine, note: &AttemptNote) -> Option<Note> {
        let calendar = machine.calendar();
        Some(Note {
            proxy: machine.proxy(note.proxy)?.name().clone(),
            seq: note.seq,
            attempt: note.attempt,
            started_us: calendar.date(note.started).0,
            ended_us: calendar.date(note.ended).0,
            worker: Some(note.worker.to_string()).filter(|name| !name.is_empty()),
            error: match &note.ending {
                Ending::Failed(failure) => Some(failure.to_string()),
                Ending::Acked | Ending::Resumed => None,
            },
            resumed: note.ending == Ending::Resumed,
        })
    }

    pub fn read(event: &EventBytes) -> Option<Note> {
        serde_json::from_slice(&event.body()).ok()
    }

    fn event(&self, job: Seq, key: OrderKey) -> Option<EventBytes> {
        let event = Event::of_json(self).ok()?.with_type(TYPE).with_subject(job.to_string());
        if key.is_none() { event } else { event.with_key(key_of_notes(key)) }.encode().ok()
    }
}

/// The key of the notes about the jobs that have a key with this hash.
pub(crate) fn key_of_notes(key: OrderKey) -> String {
    format!("{:08x}", key.0)
}

/// The first sequence of the job that a note is about.
pub(crate) fn job_of_note(event: &EventBytes) -> Option<Seq> {
    read_subject_and_id(event.as_bytes())?.0.parse().ok()
}

/// The notes of one proposal, with their names and dates. Encoding them needs no lock on the machine.
pub(crate) struct Proposal(BTreeMap<ChannelId, Vec<(Note, Seq, OrderKey)>>);

impl Proposal {
    /// Leaves out the notes of channels that no longer have `job_history`.
    pub fn new(machine: &Machine, notes: &[AttemptNote]) -> Proposal {
        let mut by_channel = BTreeMap::<_, Vec<_>>::new();
        for notes in notes.chunk_by(|a, b| a.channel == b.channel) {
            let origin = machine.channel(notes[0].channel);
            if let Some(attempts) = origin.and_then(|origin| machine.attempts_of(origin.name())) {
                let named = |note| Some((Note::new(machine, note)?, note.job, note.key));
                by_channel.entry(attempts.id()).or_default().extend(notes.iter().filter_map(named));
            }
        }
        Proposal(by_channel)
    }

    /// The command, whose events are numbered on a lane from `next_sequence` on.
    pub fn command(self, lane: LaneId, next_sequence: &mut u64) -> Command {
        let (mut notes, mut jobs) = (Vec::new(), Vec::new());
        for (channel, own) in self.0 {
            let mut events = Vec::new();
            for (note, job, key) in own {
                if let Some(event) = note.event(job, key) {
                    events.push(event);
                    jobs.push(note.seq);
                }
            }
            notes.push(Publish::without_lane(channel, (lane, *next_sequence), &events));
            *next_sequence += events.len() as u64;
        }
        Command::NoteAttempts { notes, jobs }
    }
}
