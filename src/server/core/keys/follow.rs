//! Keeps the index up with the applied state. For keys, it reads only records, and no events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::ids::channel_of;
use super::{Keys, Source, Store, tables};
use crate::core::machine::{Channel, KeyedEvents, Machine};
use crate::core::storage::key_index::{MERGE_BYTES_MAX, Marks};
use crate::support::env::Runtime;
use crate::support::planted::{Bug, planted};
use crate::types::{ChannelId, Seq};

/// The pause once the index has caught up. Lookups find the events of that time by their records.
const FOLLOW_EVERY: Duration = Duration::from_millis(100);
/// The pause while no channel has an index, or the store cannot be used.
const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// The pause before a page that could not be read is tried again.
const STALL_PAUSE: Duration = Duration::from_secs(10);
/// The time for which removals of channels are collected, because each write adds a file to merge.
const REMOVAL_PAUSE: Duration = Duration::from_secs(2);

/// When each stalled channel is to be tried again.
type Retries = BTreeMap<ChannelId, Duration>;

impl<S: Source> Keys<S> {
    /// Runs until it is dropped.
    pub(crate) async fn follow(self) {
        let mut retries = Retries::new();
        loop {
            let pause = self.index_some(&mut retries).await.unwrap_or(IDLE_PAUSE);
            if !pause.is_zero() {
                tokio::select! { biased;
                    () = self.index.wanted.notified() => {}
                    () = self.source.env().sleep(pause) => {}
                }
            }
        }
    }

    /// Merges the store's files, beside [`Keys::follow`]. Runs until it is dropped.
    pub(crate) async fn compact(self) {
        let index = &self.index;
        loop {
            index.written.notified().await;
            loop {
                let generation = index.state.lock().generation;
                if self.in_store(generation, |store| store.drop_removed()).await.is_none() {
                    break;
                }
                if !self.has_room_to_merge() {
                    self.source.env().sleep(IDLE_PAUSE).await;
                } else if self.in_store(generation, |store| store.compact()).await != Some(true) {
                    break;
                }
            }
        }
    }

    fn has_room_to_merge(&self) -> bool {
        let needed = self.index.store.usage().disk_bytes.min(MERGE_BYTES_MAX);
        self.source.spare_bytes() >= needed
    }

    /// Whether the disk lets the index write, now or after a merge.
    pub(crate) fn has_room(&self) -> bool {
        !self.source.is_disk_short()
            && (!self.index.store.usage().is_congested || self.has_room_to_merge())
    }

    /// Makes one step for each channel that is behind. Returns the pause before the next.
    async fn index_some(&self, retries: &mut Retries) -> Option<Duration> {
        let index = &self.index;
        self.open_store().await?;
        let indexed = |machine: &Machine| {
            (machine.applied(), BTreeSet::from_iter(tables(machine).map(|(table, _)| table)))
        };
        let (applied, channels) = self.source.read(indexed);
        if applied < index.state.lock().applied {
            return Some(FOLLOW_EVERY);
        }
        self.drop_marks_except(&channels);
        if channels.is_empty() {
            return None;
        }
        let now = self.source.env().monotonic();
        retries.retain(|_, retry_at| *retry_at > now);
        // This write frees files, so it does not wait for room on the disk.
        let is_due = index.state.lock().write_at.is_some_and(|at| at <= now);
        if is_due && !index.store.usage().is_congested {
            self.write().await?;
        }
        let mut is_behind = false;
        for channel in channels {
            if index.state.lock().unwritten >= index.store.events_per_write() {
                if self.source.is_disk_short() || index.store.usage().is_congested {
                    return Some(FOLLOW_EVERY);
                }
                self.write().await?;
            }
            if !retries.contains_key(&channel) {
                is_behind |= self.index_next(channel, retries).await?;
            }
        }
        Some(if is_behind { Duration::ZERO } else { FOLLOW_EVERY })
    }

    async fn open_store(&self) -> Option<()> {
        let index = &self.index;
        let (store, generation) = {
            let state = index.state.lock();
            (state.store, state.generation)
        };
        let marks = match store {
            Store::Open => return Some(()),
            Store::ToOpen => self.in_store(generation, |store| store.open()).await?,
            Store::ToDelete => {
                self.in_store(generation, |store| store.delete()).await.map(|()| None)?
            }
        };
        let mut state = index.state.lock();
        if state.generation != generation {
            return None;
        }
        state.store = Store::Open;
        let Some(marks) = marks else { return Some(()) };
        if marks.cluster != self.source.cluster_id() {
            state.reset(Store::ToDelete);
            return None;
        }
        state.marks = marks.channels.iter().map(|(channel, range)| (*channel, range.end)).collect();
        state.applied = marks.applied;
        index.written.notify_one();
        Some(())
    }

    fn drop_marks_except(&self, indexed: &BTreeSet<ChannelId>) {
        let index = &self.index;
        let mut state = index.state.lock();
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
        state.write_at.get_or_insert(self.source.env().monotonic() + REMOVAL_PAUSE);
    }

    /// Buffers the entries of a table's next events. Returns whether it was behind by more than those.
    async fn index_next(&self, table: ChannelId, retries: &mut Retries) -> Option<bool> {
        let (index, channel) = (&self.index, channel_of(table));
        let (mark, generation) = {
            let state = index.state.lock();
            (state.marks.get(&table).copied().unwrap_or(0), state.generation)
        };
        let end = self.source.read(|machine| machine.channel(channel).map_or(0, Channel::next_seq));
        if mark >= end {
            return Some(false);
        }
        let found = if table == channel {
            self.keyed_events(channel, mark..end, None).await
        } else {
            self.read_ids(channel, mark..end).await
        };
        let KeyedEvents { mut events, next } = match found {
            Ok(found) => found,
            Err(why) => {
                retries.insert(table, self.source.env().monotonic() + STALL_PAUSE);
                index.state.lock().stalls.insert(table, why);
                return Some(false);
            }
        };
        if planted(Bug::MarkAhead) {
            events.pop();
        }
        let keys = self.clone();
        let buffer = move || {
            let lock = || Some(keys.index.state.lock()).filter(|now| now.generation == generation);
            // Lookups need the lock too, so they do not wait for the sorting. Only this task adds entries.
            let mut runs = lock()?.buffer.0.get(&table).cloned().unwrap_or_default();
            runs.add(events);
            let mut state = lock()?;
            Arc::make_mut(&mut state.buffer).0.insert(table, runs);
            state.marks.insert(table, next);
            state.stalls.remove(&table);
            state.unwritten += next - mark;
            Some(next < end)
        };
        let is_behind = self.source.env().blocking(buffer).await?;
        index.advanced.notify_waiters();
        is_behind
    }

    async fn write(&self) -> Option<()> {
        let index = &self.index;
        let (generation, entries, marks) = self.source.read(|machine| {
            let state = index.state.lock();
            let floor = |id: &ChannelId| {
                machine.channel(channel_of(*id)).map_or(Seq::MAX, Channel::first_retained)
            };
            let channels = state.marks.iter().map(|(id, mark)| (*id, floor(id)..*mark)).collect();
            let marks =
                Marks { cluster: self.source.cluster_id(), applied: machine.applied(), channels };
            (state.store == Store::Open).then(|| (state.generation, state.buffer.clone(), marks))
        })?;
        self.in_store(generation, move |store| store.write(&entries, &marks)).await?;
        index.written.notify_one();
        let mut state = index.state.lock();
        state.unwritten = 0;
        state.write_at = None;
        state.buffer = Arc::default();
        (state.generation == generation).then_some(())
    }
}
