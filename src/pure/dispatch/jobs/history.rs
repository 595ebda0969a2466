//! Collects the attempts that `job_history` keeps, until the driver has stored them.
//!
//! A job that succeeds at once leaves no note. No settlement waits for a note, so a leader's failure loses those of
//! its last moments.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::proxy::window::{State, WindowEntry};
use crate::dispatch::workers::Workers;
use crate::dispatch::{Dispatcher, Failure, StateView};
use crate::types::{ChannelId, OrderKey, ProxyId, Seq, SeqRange, Timestamp, limits};

/// How long notes are collected for one proposal, and the pause after a refused one.
const COLLECT_MS: u64 = 100;
/// A proposal ends with the note that passes this size.
const PROPOSAL_BYTES: usize = 256 << 10;

/// How an attempt has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    Acked,
    Failed(Failure),
    /// Its lease had expired, and has been renewed after all. This takes the note of that failure back.
    Resumed,
}

/// One attempt at a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptNote {
    pub channel: ChannelId,
    pub proxy: ProxyId,
    /// The sequence under which the job was first published, which its replays share.
    pub job: Seq,
    pub seq: Seq,
    pub key: OrderKey,
    pub attempt: u32,
    pub started: Timestamp,
    pub ended: Timestamp,
    /// Empty if the name is unknown.
    pub worker: Arc<str>,
    pub ending: Ending,
}

impl AttemptNote {
    fn bytes(&self) -> usize {
        let error = match &self.ending {
            Ending::Failed(Failure::Reported(text)) => text.len(),
            _ => 0,
        };
        size_of::<AttemptNote>() + self.worker.len() + error
    }
}

/// The notes of all proxies that are not known to be stored, oldest first.
#[derive(Debug, Default)]
pub(in crate::dispatch) struct AttemptNotes {
    notes: VecDeque<AttemptNote>,
    bytes: usize,
    /// How many of the first ones are being proposed.
    proposed: usize,
    due: Option<Timestamp>,
    was_refused: bool,
    /// Those for which there was no room, since the driver last asked.
    dropped: u64,
}

impl AttemptNotes {
    /// Takes the attempts that have ended since a proxy's last turn.
    pub fn collect(
        &mut self,
        view: &impl StateView,
        queue: &mut Queue,
        workers: &Workers,
        now: Timestamp,
    ) {
        let (channel, proxy) = (queue.definition.channel, queue.id);
        for (entry, ending) in std::mem::take(&mut queue.ended_attempts) {
            let State::InFlight { since, .. } = entry.state else { continue };
            let slot = view.slot(channel, entry.seq);
            let job = entry.seq - slot.map_or(0, |slot| slot.since_first().min(entry.seq));
            if ending == Ending::Acked && entry.attempts.failed == 0 && job == entry.seq {
                continue;
            }
            let may_be_late = ending == Ending::Acked && entry.attempts.may_be_acked_late;
            let note = AttemptNote {
                channel,
                proxy,
                job,
                seq: entry.seq,
                key: slot.map_or(entry.key, |slot| slot.order_key),
                attempt: entry.attempts.failed.saturating_add(1),
                started: since.min(now),
                ended: now,
                worker: if may_be_late { Arc::default() } else { workers.name(entry.worker) },
                ending,
            };
            if self.bytes + note.bytes() > limits::JOB_HISTORY_BUFFER_BYTES {
                self.dropped += 1;
                continue;
            }
            self.bytes += note.bytes();
            self.notes.push_back(note);
            self.due.get_or_insert(now.plus_millis(COLLECT_MS));
        }
    }

    /// When the next proposal is due.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.due.filter(|_| self.proposed == 0)
    }

    /// Deletes the errors of a channel's jobs that have ended, because they may have been erased.
    pub fn delete_texts(&mut self, view: &impl StateView, channel: ChannelId) {
        for note in self.notes.iter_mut().filter(|note| note.channel == channel) {
            if let Ending::Failed(failure) = &mut note.ending
                && !view.is_pending(note.proxy, note.seq)
            {
                failure.delete_text();
            }
        }
        self.bytes = self.notes.iter().map(AttemptNote::bytes).sum();
    }
}

impl Queue {
    /// Notes that the attempts at those events of a range that are in flight end, before their entries change.
    pub(in crate::dispatch) fn end_attempts(
        &mut self,
        range: SeqRange,
        ending: impl Fn() -> Ending,
        is_last: bool,
    ) {
        if self.definition.service.job_history {
            let is_kept = |entry: &&WindowEntry| {
                entry.state.is_in_flight()
                    && (is_last || entry.attempts.failed < limits::JOB_HISTORY_ATTEMPTS_MAX)
            };
            let ended = self.window.range(range).filter(is_kept);
            self.ended_attempts.extend(ended.map(|entry| (*entry, ending())));
        }
    }
}

impl Dispatcher {
    /// The notes to propose now, or with `at_once` ahead of their time. Report with [`Dispatcher::attempts_stored`].
    pub fn propose_attempts(&mut self, now: Timestamp, at_once: bool) -> Vec<AttemptNote> {
        let all = &mut self.attempt_notes;
        if all.next_due().is_none_or(|due| due > now && (!at_once || all.was_refused)) {
            return Vec::new();
        }
        let mut bytes = 0;
        let has_room = |note: &&AttemptNote| {
            bytes += note.bytes();
            bytes - note.bytes() < PROPOSAL_BYTES
        };
        let notes = Vec::from_iter(all.notes.iter().take_while(has_room).cloned());
        all.proposed = notes.len();
        all.due = all.due.filter(|_| notes.len() < all.notes.len());
        notes
    }

    /// Reports the outcome of that proposal. Notes that are not stored are proposed again after a pause.
    pub fn attempts_stored(&mut self, is_stored: bool, now: Timestamp) {
        let all = &mut self.attempt_notes;
        let proposed = std::mem::take(&mut all.proposed);
        all.was_refused = !is_stored;
        if is_stored {
            all.bytes -= all.notes.drain(..proposed).map(|note| note.bytes()).sum::<usize>();
        } else {
            all.due = Some(now.plus_millis(COLLECT_MS));
        }
    }

    /// Whether a proposal of notes is under way.
    pub fn is_storing_attempts(&self) -> bool {
        self.attempt_notes.proposed > 0
    }

    /// The notes of a proxy's job that are not known to be stored.
    pub fn unstored_attempts(&self, proxy: ProxyId, job: Seq) -> Vec<AttemptNote> {
        let notes = self.attempt_notes.notes.iter();
        notes.filter(|note| (note.proxy, note.job) == (proxy, job)).cloned().collect()
    }

    /// How many notes have found no room since the last call.
    pub fn take_dropped_attempts(&mut self) -> u64 {
        std::mem::take(&mut self.attempt_notes.dropped)
    }
}
