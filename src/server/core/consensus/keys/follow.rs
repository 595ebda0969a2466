//! Keeps the index of keys up with the applied state. It reads only records, and no events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Store;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::replica::Replica;
use crate::core::machine::{Channel, KeyedEvents, Machine};
use crate::core::storage::key_index::Marks;
use crate::support::planted::{Bug, planted};
use crate::types::{ChannelId, Seq};

/// The pause once the index has caught up. Lookups find the events of that time by their records.
const FOLLOW_EVERY: Duration = Duration::from_millis(100);
/// The pause while no channel has an index, or the store cannot be used.
const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// The pause before a page that could not be read is tried again.
const STALL_PAUSE: Duration = Duration::from_secs(10);
/// A merge writes at most about this much before it frees its input.
const MERGE_BYTES_MAX: u64 = 256 << 20;
/// The entries that are buffered under one lock, which lookups need too.
const ENTRIES_PER_LOCK: usize = 1024;

/// When each stalled channel is to be tried again.
type Retries = BTreeMap<ChannelId, Duration>;

impl<E: RaftRuntime> Replica<E> {
    /// Runs until it is dropped.
    pub(in crate::core::consensus) async fn follow_keys(self) {
        let mut retries = Retries::new();
        loop {
            let pause = self.index_some(&mut retries).await.unwrap_or(IDLE_PAUSE);
            if !pause.is_zero() {
                self.env().sleep(pause).await;
            }
        }
    }

    /// Merges the store's files, beside [`Replica::follow_keys`]. Runs until it is dropped.
    pub(in crate::core::consensus) async fn compact_keys(self) {
        let keys = self.keys();
        loop {
            keys.written.notified().await;
            loop {
                while !self.has_room_to_merge() {
                    self.env().sleep(IDLE_PAUSE).await;
                }
                let generation = keys.state.lock().generation;
                if self.in_key_store(generation, |store| store.compact()).await != Some(true) {
                    break;
                }
            }
        }
    }

    fn has_room_to_merge(&self) -> bool {
        let needed = self.keys().store.usage().disk_bytes.min(MERGE_BYTES_MAX);
        self.shared().spare_bytes.load(Ordering::Relaxed) >= needed
    }

    /// Whether the disk lets the index write, now or after a merge.
    pub(super) fn has_room_for_keys(&self) -> bool {
        !self.shared().is_disk_short()
            && (!self.keys().store.usage().is_congested || self.has_room_to_merge())
    }

    /// Makes one step for each channel that is behind. Returns the pause before the next.
    async fn index_some(&self, retries: &mut Retries) -> Option<Duration> {
        let keys = self.keys();
        self.open_key_store().await?;
        let indexed = |machine: &Machine| {
            let channels = machine.channels().filter(|channel| channel.indexes_keys());
            (machine.applied(), BTreeSet::from_iter(channels.map(Channel::id)))
        };
        let (applied, channels) = self.read(indexed);
        if applied < keys.state.lock().applied {
            return Some(FOLLOW_EVERY);
        }
        self.drop_marks_except(&channels);
        if channels.is_empty() {
            return None;
        }
        let now = self.env().monotonic();
        retries.retain(|_, retry_at| *retry_at > now);
        let mut is_behind = false;
        for channel in channels {
            if keys.state.lock().unwritten >= keys.store.events_per_write() {
                if self.shared().is_disk_short() || keys.store.usage().is_congested {
                    return Some(FOLLOW_EVERY);
                }
                self.write_keys().await?;
            }
            if !retries.contains_key(&channel) {
                is_behind |= self.index_next(channel, retries).await?;
            }
        }
        Some(if is_behind { Duration::ZERO } else { FOLLOW_EVERY })
    }

    async fn open_key_store(&self) -> Option<()> {
        let keys = self.keys();
        let (store, generation) = {
            let state = keys.state.lock();
            (state.store, state.generation)
        };
        let marks = match store {
            Store::Open => return Some(()),
            Store::ToOpen => self.in_key_store(generation, |store| store.open()).await?,
            Store::ToDelete => {
                self.in_key_store(generation, |store| store.delete()).await.map(|()| None)?
            }
        };
        let mut state = keys.state.lock();
        if state.generation != generation {
            return None;
        }
        state.store = Store::Open;
        let Some(marks) = marks else { return Some(()) };
        if marks.cluster != self.cluster_id() {
            state.reset(Store::ToDelete);
            return None;
        }
        state.marks = marks.channels.iter().map(|(channel, range)| (*channel, range.end)).collect();
        state.applied = marks.applied;
        keys.written.notify_one();
        Some(())
    }

    fn drop_marks_except(&self, indexed: &BTreeSet<ChannelId>) {
        let keys = self.keys();
        let mut state = keys.state.lock();
        state.stalls.retain(|channel, _| indexed.contains(channel));
        if state.marks.keys().all(|channel| indexed.contains(channel)) {
            return;
        }
        if indexed.is_empty() {
            return state.reset(Store::ToDelete);
        }
        state.generation += 1;
        state.marks.retain(|channel, _| indexed.contains(channel));
        Arc::make_mut(&mut state.buffer).0.retain(|channel, _| indexed.contains(channel));
        // The write frees their files.
        state.unwritten = state.unwritten.max(keys.store.events_per_write());
    }

    /// Buffers the entries of a channel's next records. Returns whether it was behind by more than those.
    async fn index_next(&self, channel: ChannelId, retries: &mut Retries) -> Option<bool> {
        let keys = self.keys();
        let (mark, generation) = {
            let state = keys.state.lock();
            (state.marks.get(&channel).copied().unwrap_or(0), state.generation)
        };
        let end = self.read(|machine| machine.channel(channel).map_or(0, Channel::next_seq));
        if mark >= end {
            return Some(false);
        }
        let KeyedEvents { mut events, next } =
            match self.keyed_events(channel, mark..end, None).await {
                Ok(found) => found,
                Err(why) => {
                    retries.insert(channel, self.env().monotonic() + STALL_PAUSE);
                    keys.state.lock().stalls.insert(channel, why);
                    return Some(false);
                }
            };
        if planted(Bug::MarkAhead) {
            events.pop();
        }
        let replica = self.clone();
        let buffer = move || {
            let lock =
                || Some(replica.keys().state.lock()).filter(|now| now.generation == generation);
            for part in events.chunks(ENTRIES_PER_LOCK) {
                Arc::make_mut(&mut lock()?.buffer).0.entry(channel).or_default().extend(part);
            }
            let mut state = lock()?;
            state.marks.insert(channel, next);
            state.stalls.remove(&channel);
            state.unwritten += next - mark;
            Some(next < end)
        };
        self.env().blocking(buffer).await?
    }

    async fn write_keys(&self) -> Option<()> {
        let keys = self.keys();
        let (generation, entries, marks) = self.read(|machine| {
            let state = keys.state.lock();
            let floor =
                |id: &ChannelId| machine.channel(*id).map_or(Seq::MAX, Channel::first_retained);
            let channels = state.marks.iter().map(|(id, mark)| (*id, floor(id)..*mark)).collect();
            let marks = Marks { cluster: self.cluster_id(), applied: machine.applied(), channels };
            (state.store == Store::Open).then(|| (state.generation, state.buffer.clone(), marks))
        })?;
        self.in_key_store(generation, move |store| store.write(&entries, &marks)).await?;
        keys.written.notify_one();
        let mut state = keys.state.lock();
        state.unwritten = 0;
        state.buffer = Arc::default();
        (state.generation == generation).then_some(())
    }
}
