//! Notes of the jobs that were cancelled or erased, by which they are known after their events have gone.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::rejections::unknown_proxy;
use super::state_hash::{self, HashKind};
use super::{Machine, Reply};
use crate::types::{ChannelId, Name, ProxyId, Rejection, Seq, SeqRange, Timestamp};

crate::machine::commands! { |machine, place|
    NoteCancelled(jobs) => {
        run: machine.note_cancelled(jobs),
        since: 18, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [Hashes], best_effort: None,
    }
}

/// Beyond these limits, the oldest notes of the proxy with the most go. Few in tests, so that they get there.
const NOTES_PER_PROXY_MAX: usize = if cfg!(test) { 4 } else { 100_000 };
const NOTES_MAX: usize = if cfg!(test) { 6 } else { 1_000_000 };

/// How long an erased job is expected to run on at most.
const ERASED_KEEP_MS: u64 = 7 * 24 * 3600 * 1000;

/// The jobs that a request has cancelled at one proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelledJobs {
    pub proxy: ProxyId,
    /// How long the notes are kept.
    pub keep_ms: u64,
    /// The sequence of each job, and the [hash](CancelledJobs::hash_of) of its id.
    pub jobs: Vec<(Seq, u64)>,
}

impl CancelledJobs {
    pub fn hash_of(id: &str) -> u64 {
        xxh3_64(id.as_bytes())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Note {
    seq: Seq,
    id: u64,
    until: Timestamp,
}

/// The notes of each proxy, oldest first. It has a name, because a seek and a restore give it another id.
/// Those of a channel's erased jobs have no id, and stand under the name `@system`.
pub(super) type Notes = BTreeMap<(ChannelId, Name), Arc<VecDeque<Note>>>;

impl Machine {
    /// The sequences of the cancelled jobs with this id, in the order of their cancellations.
    pub fn cancelled_with_id(
        &self,
        channel: ChannelId,
        proxy: &Name,
        id: &str,
        now: Timestamp,
    ) -> Vec<Seq> {
        let id = CancelledJobs::hash_of(id);
        let notes = self.cancelled_jobs.get(&(channel, proxy.clone()));
        let notes = notes.into_iter().flat_map(|notes| notes.iter());
        notes.filter(|note| note.id == id && note.until > now).map(|note| note.seq).collect()
    }

    pub(super) fn is_noted_as_erased(&self, channel: ChannelId, seq: Seq) -> bool {
        let notes = self.cancelled_jobs.get(&(channel, Name::system()));
        notes.is_some_and(|notes| notes.iter().any(|note| note.seq == seq && note.id == 0))
    }

    pub(super) fn note_erased(&mut self, channel: ChannelId, jobs: Vec<Seq>) {
        let jobs = jobs.into_iter().map(|seq| (seq, 0));
        self.add_notes((channel, Name::system()), jobs, ERASED_KEEP_MS);
    }

    fn note_cancelled(&mut self, new: &CancelledJobs) -> Result<Reply, Rejection> {
        let proxy = self.proxy(new.proxy).ok_or_else(unknown_proxy)?;
        let owner = (proxy.channel(), proxy.name().clone());
        if let Some(channel) = self.channels.get_mut(&owner.0) {
            Arc::make_mut(channel).free_ids(new.jobs.iter().map(|(seq, _)| SeqRange::one(*seq)));
        }
        self.add_notes(owner, new.jobs.iter().copied(), new.keep_ms);
        Ok(Reply::Done)
    }

    fn add_notes(
        &mut self,
        owner: (ChannelId, Name),
        jobs: impl Iterator<Item = (Seq, u64)>,
        keep_ms: u64,
    ) {
        let now = self.stamp;
        let until = now.plus_millis(keep_ms);
        let own = Arc::make_mut(self.cancelled_jobs.entry(owner).or_default());
        own.extend(jobs.map(|(seq, id)| Note { seq, id, until }));
        own.drain(..own.len().saturating_sub(NOTES_PER_PROXY_MAX));
        for notes in self.cancelled_jobs.values_mut() {
            while notes.front().is_some_and(|note| note.until <= now) {
                Arc::make_mut(notes).pop_front();
            }
        }
        let total: usize = self.cancelled_jobs.values().map(|notes| notes.len()).sum();
        let mut excess = total.saturating_sub(NOTES_MAX);
        while excess > 0
            && let Some(longest) = self.cancelled_jobs.values_mut().max_by_key(|notes| notes.len())
        {
            let count = excess.min(longest.len());
            Arc::make_mut(longest).drain(..count);
            excess -= count;
        }
        self.cancelled_jobs.retain(|_, notes| !notes.is_empty());
    }

    /// The terms of the notes in the state hash.
    pub(super) fn cancelled_job_terms(&self) -> impl Iterator<Item = u64> {
        let term = |(owner, notes): (_, &Arc<_>)| {
            state_hash::of_value(HashKind::CancelledJobs, &(owner, &**notes))
        };
        self.cancelled_jobs.iter().map(term)
    }
}
