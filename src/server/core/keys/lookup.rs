//! Looks up a key: its version, and its events. An answer is whole, or it is an error.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use aqueduct_client::unstable::Room;

use super::ids::{Naming, channel_of};
use super::{Keys, Source};
use crate::core::machine::{Channel, KeyedEvents, Machine, PageRecords, Slot};
use crate::core::storage::key_index::Query;
use crate::support::env::Runtime;
use crate::support::planted::{Bug, planted};
use crate::types::unstable::read_key;
use crate::types::{
    Cause, ChannelId, Code, EventBytes, OrderKey, Payload, Rejection, Seq, advice, limits,
};

/// How long a lookup waits for an index that is behind.
const BUILD_WAIT: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_millis(20);
/// One step reads events until it has this many, or this many bytes.
pub(super) const STEP_EVENTS_MAX: usize = 256;
pub(super) const STEP_BYTES_TARGET: u64 = 1 << 20;
/// The candidates for a version that are fetched at once. Nearly always, the first is the one. Erased events stay
/// in the index, so the number grows with each round.
const VERSION_CANDIDATES: RangeInclusive<usize> = 8..=16_384;

/// Some events of one key.
#[derive(Debug, Default)]
pub struct KeyEvents {
    pub events: Vec<(Seq, Slot, Payload)>,
    /// The events that may have the key but cannot be read, each with the reason.
    pub unreadable: Vec<(Seq, String)>,
    /// Where the next step begins.
    pub next: Seq,
}

impl KeyEvents {
    /// Refuses a step that has left events out.
    pub fn whole(self) -> Result<KeyEvents, Rejection> {
        let Some((seq, reason)) = self.unreadable.first() else { return Ok(self) };
        let message = format!("event {seq} may have this key, and cannot be read: {reason}");
        Err(Rejection::new(Code::StorageFailed, message)
            .hint(concat!(advice!(status), " shows the damage; see docs/operate/damage.md")))
    }
}

/// The lookup of one key or id, with the mark that it relies on.
pub(super) struct Lookup<'a> {
    pub channel: ChannelId,
    /// The channel itself for a key, and its table of ids for an id.
    pub table: ChannelId,
    pub key: &'a str,
    pub mark: Seq,
    pub generation: u64,
    /// Whether it also finds the replays of the key's events.
    pub finds_replays: bool,
}

impl<S: Source> Keys<S> {
    /// The sequence of a key's last event before `end` that is retained, not erased and no replay, or 0.
    pub async fn version(&self, channel: ChannelId, key: &str, end: Seq) -> Result<Seq, Rejection> {
        self.await_index(channel).await?;
        let lookup = self.begin_lookup(channel, key);
        let mut below = lookup.mark.min(end);
        let mut candidates = Vec::new();
        let mut from = below;
        while from < end {
            let found = self.keyed_events(channel, from..end, Some(OrderKey::of(key))).await?;
            candidates.extend(found.events.iter().map(|(_, seq)| *seq));
            from = found.next;
        }
        candidates.reverse();
        let mut max = *VERSION_CANDIDATES.start();
        let mut passed = 0;
        loop {
            let mut rest = &candidates[..];
            while let Some(&newest) = rest.first() {
                if let Some(absence) = self.index.absences.around(channel, key, newest) {
                    rest = &rest[rest.partition_point(|seq| *seq >= absence.start)..];
                    below = below.min(absence.start);
                    continue;
                }
                let before = rest;
                let step = passed.clamp(1, STEP_EVENTS_MAX);
                let mut found = self.read_candidates(&lookup, &mut rest, step).await?;
                let version = found.events.first().map(|(seq, ..)| *seq);
                found.unreadable.retain(|(seq, _)| Some(*seq) > version);
                found.whole()?;
                if let Some(version) = version {
                    return Ok(version);
                }
                let taken = &before[..before.len() - rest.len()];
                passed += taken.len();
                if let Some(&oldest) = taken.last().filter(|_| passed >= STEP_EVENTS_MAX) {
                    self.index.absences.add(channel, key, oldest..end);
                }
            }
            candidates = self.candidates(&lookup, 0..below, true, max).await?;
            max = (max * 8).min(*VERSION_CANDIDATES.end());
            let Some(oldest) = candidates.last() else { return Ok(0) };
            below = *oldest;
        }
    }

    /// The first event of a key's history in a range, which may be empty.
    pub async fn first(
        &self,
        channel: ChannelId,
        key: &str,
        mut range: Range<Seq>,
    ) -> Result<Option<(Seq, EventBytes)>, Rejection> {
        let mut max = 1;
        while !range.is_empty() {
            let mut found = self.history(channel, key, range.clone(), max).await?;
            let first = found.events.first().map(|(seq, _, payload)| (*seq, payload.event.clone()));
            found.unreadable.retain(|(seq, _)| first.as_ref().is_none_or(|first| *seq < first.0));
            range.start = found.whole()?.next;
            if first.is_some() {
                return Ok(first);
            }
            max = (max * 8).min(STEP_EVENTS_MAX);
        }
        Ok(None)
    }

    /// The first events of a key in a range that is not empty; there may be none. Beyond the mark, and in a channel
    /// without an index, it searches the records. It passes over replays, so each published event appears once.
    pub async fn history(
        &self,
        channel: ChannelId,
        key: &str,
        range: Range<Seq>,
        max: usize,
    ) -> Result<KeyEvents, Rejection> {
        if planted(Bug::KeyListsReplays) {
            return self.events(channel, key, range, max).await;
        }
        self.step(self.begin_lookup(channel, key), range, max).await
    }

    /// Like [`Keys::history`], but with the replays. An erasure needs them, because they share the payload.
    pub async fn events(
        &self,
        channel: ChannelId,
        key: &str,
        range: Range<Seq>,
        max: usize,
    ) -> Result<KeyEvents, Rejection> {
        let lookup = Lookup { finds_replays: true, ..self.begin_lookup(channel, key) };
        self.step(lookup, range, max).await
    }

    async fn step(
        &self,
        lookup: Lookup<'_>,
        range: Range<Seq>,
        max: usize,
    ) -> Result<KeyEvents, Rejection> {
        let Lookup { channel, key, .. } = lookup;
        if !lookup.finds_replays
            && let Some(absence) = self.index.absences.around(channel, key, range.start)
        {
            return Ok(KeyEvents { next: absence.end.min(range.end), ..KeyEvents::default() });
        }
        let (candidates, next) = if range.start < lookup.mark {
            let end = range.end.min(lookup.mark);
            let seqs = self.candidates(&lookup, range.start..end, false, STEP_EVENTS_MAX).await?;
            let next = seqs.get(STEP_EVENTS_MAX - 1).map_or(end, |last| last + 1);
            (seqs, next)
        } else {
            let found = self.keyed_events(channel, range, Some(OrderKey::of(key))).await?;
            (found.events.iter().map(|(_, seq)| *seq).collect(), found.next)
        };
        let mut rest = &candidates[..];
        let found = self.read_candidates(&lookup, &mut rest, max.clamp(1, STEP_EVENTS_MAX)).await?;
        Ok(KeyEvents { next: rest.first().copied().unwrap_or(next), ..found })
    }

    /// [`Channel::keyed_events`], which reads a sealed page without loading it.
    pub(super) async fn keyed_events(
        &self,
        channel: ChannelId,
        range: Range<Seq>,
        only: Option<OrderKey>,
    ) -> Result<KeyedEvents, Rejection> {
        loop {
            let in_memory = self.source.read(|machine| {
                find(machine, channel).map(|channel| channel.keyed_events(range.clone(), only))
            });
            let first = match in_memory? {
                Ok(found) => return Ok(found),
                Err(first) => first,
            };
            if let Some(records) = self.source.read_page(channel, first).await? {
                return Ok(records.keyed_events(first..range.end, only));
            }
        }
    }

    async fn await_index(&self, id: ChannelId) -> Result<(), Rejection> {
        let deadline = self.source.env().monotonic() + BUILD_WAIT;
        loop {
            match self.source.read(|machine| self.check_index(find(machine, id)?)) {
                Err(why)
                    if why.code == Code::Overloaded && self.source.env().monotonic() < deadline =>
                {
                    self.source.env().sleep(CHECK_EVERY).await;
                }
                result => return result,
            }
        }
    }

    fn check_index(&self, channel: &Channel) -> Result<(), Rejection> {
        let name = channel.name();
        if !channel.indexes_keys() {
            let hint = if channel.is_ordinary() {
                format!("run {}", advice!(index_keys, name))
            } else {
                "only a persistent channel that suppliers publish to can have one".into()
            };
            let message = format!("channel '{name}' has no index of keys");
            return Err(Rejection::new(Code::BadRequest, message).hint(hint));
        }
        let state = self.index.state.lock();
        let behind = state.behind(channel.id(), channel);
        if behind <= limits::UNINDEXED_EVENTS_MAX {
            return Ok(());
        }
        let all = channel.next_seq() - channel.first_retained();
        let progress = format!("has {} of the {all} events of channel '{name}'", all - behind);
        Err(state
            .stalls
            .get(&channel.id())
            .cloned()
            .unwrap_or_else(|| not_ready(&progress, behind)))
    }

    pub(super) fn begin_lookup<'a>(&self, table: ChannelId, key: &'a str) -> Lookup<'a> {
        let state = self.index.state.lock();
        let mark = state.marks.get(&table).copied().unwrap_or(0);
        Lookup {
            channel: channel_of(table),
            table,
            key,
            mark,
            generation: state.generation,
            finds_replays: false,
        }
    }

    /// Up to `max` sequences that the index has for the key's hash, from one end of a range below the mark.
    /// In ascending order, fewer than `max` mean that the range has no more. In descending order only an empty
    /// list means that, because buffered entries are returned without the stored ones.
    pub(super) async fn candidates(
        &self,
        lookup: &Lookup<'_>,
        range: Range<Seq>,
        is_descending: bool,
        max: usize,
    ) -> Result<Vec<Seq>, Rejection> {
        let Lookup { channel, table, generation, .. } = *lookup;
        let first =
            self.source.read(|machine| find(machine, channel).map(Channel::first_retained))?;
        let range = range.start.max(first)..range.end;
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let query =
            Query { channel: table, key: OrderKey::of(lookup.key), range, is_descending, max };
        let withdrawn = || not_ready("has just begun again", 0);
        // The buffer comes first, because its entries move into the store.
        let mut found = self.index.state.lock().buffer.find(&query);
        if !is_descending || found.is_empty() {
            let stored = self.in_store(generation, move |store| store.find(&query)).await;
            found.extend(stored.ok_or_else(withdrawn)?);
        }
        if !is_descending {
            found.sort_unstable();
            found.dedup();
            found.truncate(max);
        }
        if self.index.state.lock().generation != generation {
            return Err(withdrawn());
        }
        Ok(found)
    }

    /// Takes candidates from the front, as far as they lie in one page and up to `max` events, and reads them.
    pub(super) async fn read_candidates(
        &self,
        lookup: &Lookup<'_>,
        candidates: &mut &[Seq],
        max: usize,
    ) -> Result<KeyEvents, Rejection> {
        let channel = lookup.channel;
        let mut found = KeyEvents::default();
        let Some(&first) = candidates.first() else { return Ok(found) };
        let (is_sealed, erased) = self.source.read(|machine| {
            find(machine, channel).map(|channel| (channel.is_sealed(first), channel.erased()))
        })?;
        let page = if is_sealed { self.source.read_page(channel, first).await? } else { None };
        let records = page.as_ref();
        let (slots, taken) = self.source.read(|machine| {
            find(machine, channel)
                .map(|channel| slots_of(lookup, channel, records, candidates, max))
        })?;
        Room::reserve(slots.iter().map(|(_, slot, _)| slot.size as usize).sum())?;
        let keys = Vec::from_iter(slots.iter().map(|(_, slot, _)| slot.key()));
        let cached: Option<Vec<_>> =
            keys.iter().map(|key| self.source.cached_payload(*key).map(Ok)).collect();
        let payloads = match cached {
            Some(payloads) => payloads,
            None => self.source.payloads(keys).await,
        };
        for ((seq, slot, naming), payload) in slots.into_iter().zip(payloads) {
            let is_meant = |payload: &Payload| match naming {
                Some(naming) => naming.name(payload) == lookup.key,
                None => read_key(payload.event.as_bytes()).as_deref() == Some(lookup.key),
            };
            match payload {
                Ok(payload) if is_meant(&payload) => found.events.push((seq, slot, payload)),
                Ok(_) => {}
                Err(why) => found.unreadable.push((seq, why)),
            }
        }
        if !found.unreadable.is_empty() {
            // An event that was dropped or erased meanwhile is not damaged. The caller then comes again.
            let has_changed = self.source.read(|machine| {
                let is_gone = |channel: &Channel| {
                    found.unreadable.iter().any(|(seq, _)| !channel.retains(*seq))
                };
                find(machine, channel).map(|channel| channel.erased() != erased || is_gone(channel))
            })?;
            if has_changed {
                return Ok(KeyEvents::default());
            }
        }
        *candidates = &candidates[taken..];
        Ok(found)
    }
}

/// The records of the first candidates that have payloads, up to a sealed one that `records` lacks. Also returns
/// how many candidates that covers.
fn slots_of(
    lookup: &Lookup<'_>,
    channel: &Channel,
    records: Option<&PageRecords>,
    candidates: &[Seq],
    max: usize,
) -> (Vec<(Seq, Slot, Option<Naming>)>, usize) {
    let mut slots = Vec::new();
    let mut bytes = 0;
    for (taken, &seq) in candidates.iter().enumerate() {
        if slots.len() == max || bytes >= STEP_BYTES_TARGET {
            return (slots, taken);
        }
        if !channel.retains(seq) {
            continue;
        }
        let Some(slot) = channel.slot(seq).or_else(|| records?.get(seq)) else {
            return (slots, taken);
        };
        if !slot.is_erased() && (lookup.finds_replays || !slot.is_replay()) {
            bytes += u64::from(slot.size);
            let naming = (lookup.table != lookup.channel).then(|| Naming::of(channel, seq, &slot));
            slots.push((seq, slot, naming));
        }
    }
    (slots, candidates.len())
}

pub(super) fn find(machine: &Machine, id: ChannelId) -> Result<&Channel, Rejection> {
    let gone =
        || Rejection::new(Code::UnknownChannel, "the channel was removed during the request");
    machine.channel(id).ok_or_else(gone)
}

pub(super) fn not_ready(progress: &str, behind: u64) -> Rejection {
    Cause::IndexBuilding { behind }.rejection_with(progress)
}
