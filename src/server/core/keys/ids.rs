//! The ids of jobs, which the index has for the channels with `job_history`.
//!
//! They are stored like the keys of a further channel. Records have no ids, so indexing them reads the events.

use std::borrow::Cow;
use std::ops::Range;
use std::time::Duration;

use super::lookup::{Lookup, STEP_BYTES_TARGET, STEP_EVENTS_MAX, find, not_ready};
use super::{Keys, Source};
use crate::core::machine::{Channel, KeyedEvents, Machine, Slot};
use crate::support::env::Runtime;
use crate::types::unstable::read_subject_and_id;
use crate::types::{ChannelId, Code, OrderKey, Payload, Rejection, Seq, limits};

/// No channel has an id with this bit.
const OF_IDS: u64 = 1 << 62;
/// How long a lookup waits for the index to take the newest events.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);
/// A step of indexing ends with the read that passes this size.
const INDEXING_BYTES_TARGET: u64 = 16 << 20;
/// The candidates that are fetched at once.
const CANDIDATES_MAX: usize = 4096;

/// The id under which the index has the ids of a channel's jobs.
pub(super) fn table_of_ids(channel: ChannelId) -> ChannelId {
    ChannelId(channel.0 | OF_IDS)
}

/// The channel whose keys or ids a table has.
pub(super) fn channel_of(table: ChannelId) -> ChannelId {
    ChannelId(table.0 & !OF_IDS)
}

/// What names an event, as far as the state machine knows.
#[derive(Clone, Copy)]
pub(super) enum Naming {
    /// Its id, or else this sequence, as in a listing.
    Id(Seq),
    /// It is a note about an attempt, whose subject names its job.
    Subject,
}

impl Naming {
    pub fn of(channel: &Channel, seq: Seq, slot: &Slot) -> Naming {
        match channel.dead_letter(seq) {
            Some(letter) => Naming::Id(letter.seq),
            None if channel.is_attempts() => Naming::Subject,
            None => Naming::Id(channel.first_seq_of_job(seq, slot)),
        }
    }

    pub fn name(self, payload: &Payload) -> Cow<'_, str> {
        let (subject, id) = read_subject_and_id(payload.event.as_bytes()).unwrap_or_default();
        match self {
            Naming::Id(seq) => id.map_or_else(|| seq.to_string().into(), Cow::from),
            Naming::Subject => subject.into(),
        }
    }
}

impl<S: Source> Keys<S> {
    /// The events before `end` that have an id, ascending: the `max` newest, and up to `max` older ones that are
    /// wanted. In a channel of attempts, the id is a job's first sequence.
    ///
    /// # Errors
    /// `overloaded` while the index is behind, and `storage_failed` if an event that may have the id is unreadable.
    pub async fn with_id(
        &self,
        (channel, end): (ChannelId, Seq),
        id: &str,
        max: usize,
        is_wanted: impl Fn(&Machine, Seq) -> bool,
    ) -> Result<Vec<(Seq, Payload)>, Rejection> {
        let lookup = self.await_ids(channel, id, end).await?;
        let (mut chosen, mut below) = (Vec::new(), end);
        while chosen.len() < 2 * max {
            let seqs = self.candidates(&lookup, 0..below, true, CANDIDATES_MAX).await?;
            let Some(&oldest) = seqs.last() else { break };
            below = oldest;
            self.source.read(|machine| {
                for seq in seqs {
                    if chosen.len() < max || (chosen.len() < 2 * max && is_wanted(machine, seq)) {
                        chosen.push(seq);
                    }
                }
            });
        }
        chosen.reverse();
        let (mut rest, mut found) = (&chosen[..], Vec::new());
        while !rest.is_empty() {
            let step = self.read_candidates(&lookup, &mut rest, STEP_EVENTS_MAX).await?;
            if let Some((seq, why)) = step.unreadable.first() {
                return Err(unreadable(*seq, why));
            }
            found.extend(step.events.into_iter().map(|(seq, _, payload)| (seq, payload)));
        }
        Ok(found)
    }

    /// Has the index take the events before `end`. All lookups share that work.
    async fn await_ids<'a>(
        &self,
        channel: ChannelId,
        id: &'a str,
        end: Seq,
    ) -> Result<Lookup<'a>, Rejection> {
        let (env, table) = (self.source.env(), table_of_ids(channel));
        let deadline = env.monotonic() + CATCH_UP_WAIT;
        loop {
            let advanced = self.index.advanced.notified();
            let lookup = Lookup { finds_replays: true, ..self.begin_lookup(table, id) };
            let first =
                self.source.read(|machine| find(machine, channel).map(Channel::first_retained))?;
            let behind = end.saturating_sub(lookup.mark.max(first));
            if behind == 0 {
                return Ok(lookup);
            }
            if let Some(why) = self.index.state.lock().stalls.get(&table) {
                return Err(why.clone());
            }
            let left = deadline.saturating_sub(env.monotonic());
            if behind > limits::UNINDEXED_EVENTS_MAX || left.is_zero() {
                return Err(not_ready(&format!("lacks the ids of {behind} events"), behind));
            }
            self.index.wanted.notify_one();
            tokio::select! { biased;
                () = advanced => {}
                () = env.sleep(left) => {}
            }
        }
    }

    /// The hashes of the ids of the first events in a range. An unreadable event ends them, or else is the error.
    pub(super) async fn read_ids(
        &self,
        channel: ChannelId,
        range: Range<Seq>,
    ) -> Result<KeyedEvents, Rejection> {
        let (records, next) = self.records(channel, range).await?;
        let mut found = KeyedEvents { events: Vec::with_capacity(records.len()), next };
        let (mut rest, mut bytes) = (&records[..], 0);
        while let Some((first, ..)) = rest.first() {
            if bytes >= INDEXING_BYTES_TARGET {
                return Ok(KeyedEvents { next: *first, ..found });
            }
            let until = bytes + STEP_BYTES_TARGET;
            let has_room = |(_, slot, _): &&(Seq, Slot, Naming)| {
                bytes < until && {
                    bytes += u64::from(slot.size);
                    true
                }
            };
            let part;
            (part, rest) = rest.split_at(rest.iter().take_while(has_room).count());
            let payloads = self.source.payloads(part.iter().map(|it| it.1.key()).collect()).await;
            for ((seq, _, naming), payload) in part.iter().zip(payloads) {
                match payload {
                    Ok(payload) => found.events.push((OrderKey::of(&naming.name(&payload)), *seq)),
                    // The next step knows whether it has gone meanwhile.
                    Err(_) if !found.events.is_empty() => {
                        return Ok(KeyedEvents { next: *seq, ..found });
                    }
                    Err(why) => {
                        let is_there = |machine: &Machine| {
                            machine.channel(channel).is_some_and(|it| it.has_payload(*seq))
                        };
                        if self.source.read(is_there) {
                            return Err(unreadable(*seq, &why));
                        }
                    }
                }
            }
        }
        Ok(found)
    }

    /// The records of the first events in a range that have payloads, and the sequence that follows them. It reads
    /// a sealed page without loading it.
    async fn records(
        &self,
        id: ChannelId,
        range: Range<Seq>,
    ) -> Result<(Vec<(Seq, Slot, Naming)>, Seq), Rejection> {
        let mut page = None;
        loop {
            let found = self.source.read(|machine| {
                let channel = find(machine, id)?;
                let slots = channel.first_slots(range.clone(), page.as_ref());
                Ok::<_, Rejection>(slots.map(|(slots, next)| {
                    let named = |(seq, slot)| (seq, slot, Naming::of(channel, seq, &slot));
                    (slots.into_iter().map(named).collect(), next)
                }))
            });
            match found? {
                Ok(found) => return Ok(found),
                Err(sealed) => page = self.source.read_page(id, sealed).await?,
            }
        }
    }
}

fn unreadable(seq: Seq, why: &str) -> Rejection {
    Rejection::new(Code::StorageFailed, format!("the id of event {seq} cannot be read: {why}"))
        .hint("bring back any member that is down, or see docs/operate/damage.md")
}
