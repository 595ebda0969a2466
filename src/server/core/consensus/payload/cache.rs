//! An in-memory cache of the payloads of the most recently applied entries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::core::machine::{Batch, Command, EVENT_PREFIX_BYTES, Publish, events};
use crate::support::planted::{Bug, planted};
use crate::types::{ChannelId, EventBytes, Payload, PayloadKey, limits};

/// The newest applied entries that carry events, bounded in bytes.
pub(crate) struct PayloadCache {
    bytes_max: usize,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    newest: Entries,
    /// Older entries, kept until a full batch has gathered and has been spilled to disk.
    evicted: Entries,
    /// A batch is being spilled.
    is_spilling: bool,
    /// Copies of the few events of quiet channels in evicted entries, until a snapshot has them.
    /// They take at most as many bytes as `newest`.
    scattered: BTreeMap<PayloadKey, Payload>,
    scattered_bytes: usize,
}

/// The memory that a scattered event takes.
fn scattered_size(payload: &Payload) -> usize {
    size_of::<(PayloadKey, Payload)>() + payload.event.len()
}

/// Entries by index.
#[derive(Default)]
struct Entries {
    list: BTreeMap<u64, Arc<EntryEvents>>,
    bytes: usize,
}

impl Entries {
    fn insert(&mut self, index: u64, entry: Arc<EntryEvents>) {
        self.bytes += entry.bytes;
        let old = self.list.insert(index, entry);
        self.bytes -= old.map_or(0, |old| old.bytes);
    }

    fn pop_first(&mut self) -> Option<(u64, Arc<EntryEvents>)> {
        let (index, entry) = self.list.pop_first()?;
        self.bytes -= entry.bytes;
        Some((index, entry))
    }
}

/// A batch of entries that is being evicted, by index.
pub(crate) type Evicted = Vec<(u64, Arc<EntryEvents>)>;

impl PayloadCache {
    pub fn new(mut bytes_max: usize) -> PayloadCache {
        if planted(Bug::BacklogInMemory) {
            bytes_max = usize::MAX;
        }
        PayloadCache { bytes_max, inner: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// The capacity. A channel with a larger backlog has events that are not cached.
    pub fn bytes_max(&self) -> u64 {
        self.bytes_max as u64
    }

    /// Caches an entry that is about to be applied, evicting the oldest, and returns it.
    pub fn keep(&self, index: u64, batch: Batch) -> Arc<EntryEvents> {
        let entry = Arc::new(EntryEvents::new(batch));
        if entry.bytes == 0 {
            return entry;
        }
        let mut inner = self.lock();
        let Inner { newest, evicted, .. } = &mut *inner;
        newest.insert(index, entry.clone());
        while newest.bytes > self.bytes_max && newest.list.len() > 1 {
            newest.pop_first().into_iter().for_each(|(index, entry)| evicted.insert(index, entry));
        }
        // Spilling has fallen behind: drop the oldest entries, which the log still has.
        while evicted.bytes > 4 * self.batch_bytes() {
            evicted.pop_first();
        }
        entry
    }

    /// Bytes of entries that are evicted as one batch.
    fn batch_bytes(&self) -> usize {
        self.bytes_max.min(limits::EVICTION_BYTES)
    }

    /// Starts evicting a batch, if a full one has gathered and no other is in progress. Its entries
    /// stay readable until [`PayloadCache::finish_eviction`] is called.
    pub fn start_eviction(&self) -> Option<Evicted> {
        let mut inner = self.lock();
        if inner.is_spilling || inner.evicted.bytes < self.batch_bytes() {
            return None;
        }
        inner.is_spilling = true;
        Some(inner.evicted.list.iter().map(|(index, entry)| (*index, entry.clone())).collect())
    }

    /// Whether half of the room for entries that wait for their eviction is taken.
    pub fn is_eviction_behind(&self) -> bool {
        self.lock().evicted.bytes > 2 * self.batch_bytes()
    }

    /// Drops a batch whose eviction is complete.
    pub fn finish_eviction(&self, gone: &Evicted) {
        let Some((last, _)) = gone.last() else { return };
        let mut inner = self.lock();
        inner.is_spilling = false;
        while inner.evicted.list.first_key_value().is_some_and(|(index, _)| index <= last) {
            inner.evicted.pop_first();
        }
    }

    /// Keeps copies of events beyond the eviction of their entries, as far as there is room.
    pub fn keep_scattered(&self, events: BTreeMap<PayloadKey, Payload>) {
        for (key, payload) in events {
            // A slice would keep its whole entry in memory.
            let bytes = Bytes::copy_from_slice(payload.event.as_bytes());
            let Ok(event) = EventBytes::check(bytes, limits::EVENT_BYTES_CEILING) else { continue };
            let mut inner = self.lock();
            let bytes = inner.scattered_bytes + scattered_size(&payload);
            if bytes > self.bytes_max {
                return;
            }
            if inner.scattered.insert(key, Payload { event, ..payload }).is_none() {
                inner.scattered_bytes = bytes;
            }
        }
    }

    /// Drops the scattered events up to entry `index`, which a snapshot now covers.
    pub fn drop_scattered(&self, index: u64) {
        let mut inner = self.lock();
        let later = inner.scattered.split_off(&PayloadKey { index: index + 1, position: 0 });
        inner.scattered_bytes = later.values().map(scattered_size).sum();
        inner.scattered = later;
    }

    /// The payload, if it is in memory.
    pub fn get(&self, key: PayloadKey) -> Option<Payload> {
        let entry = {
            let inner = self.lock();
            let entry = inner.newest.list.get(&key.index);
            match entry.or_else(|| inner.evicted.list.get(&key.index)) {
                Some(entry) => entry.clone(),
                None => return inner.scattered.get(&key).cloned(),
            }
        };
        entry.payload(key.position)
    }
}

/// The events of one entry, indexed by position.
pub(crate) struct EntryEvents {
    pub batch: Batch,
    bytes: usize,
    /// Built on first use, because followers rarely read payloads.
    offsets: OnceLock<Vec<PublishOffsets>>,
}

/// The offsets of the events of one publish.
struct PublishOffsets {
    /// Position of the first event within the entry.
    base: u32,
    /// It shares its block with the entry.
    publish: Publish,
    /// Byte offset of each event in the publish's block.
    starts: Vec<u32>,
}

impl EntryEvents {
    pub fn new(batch: Batch) -> EntryEvents {
        let mut bytes: usize = publishes(&batch).map(|publish| publish.events.len()).sum();
        if bytes > 0 {
            // Small events that were published singly take far less than their commands.
            bytes = bytes.max(batch.commands.iter().map(overhead).sum());
        }
        EntryEvents { batch, bytes, offsets: OnceLock::new() }
    }

    fn offsets(&self) -> &[PublishOffsets] {
        self.offsets.get_or_init(|| offsets(&self.batch))
    }

    /// The event at a position.
    pub fn payload(&self, position: u32) -> Option<Payload> {
        let after = self.offsets().partition_point(|place| place.base <= position);
        let place = self.offsets().get(after.checked_sub(1)?)?;
        self.payload_at(place, (position - place.base) as usize)
    }

    /// The events that go to these channels, with their positions.
    pub fn payloads_of<'a>(
        &'a self,
        channels: &'a BTreeSet<ChannelId>,
    ) -> impl Iterator<Item = (u32, Payload)> + 'a {
        let wanted = |place: &&PublishOffsets| channels.contains(&place.publish.channel);
        self.offsets().iter().filter(wanted).flat_map(|place| {
            let within = 0..place.starts.len();
            within.filter_map(|nth| Some((place.base + nth as u32, self.payload_at(place, nth)?)))
        })
    }

    fn payload_at(&self, place: &PublishOffsets, within: usize) -> Option<Payload> {
        let publish = &place.publish;
        let start = *place.starts.get(within)? as usize;
        let end = match place.starts.get(within + 1) {
            Some(next) => *next as usize - EVENT_PREFIX_BYTES,
            None => publish.events.len(),
        };
        let bytes = publish.events.get(start..end).map(|_| publish.events.slice(start..end))?;
        Some(Payload {
            lane: publish.lane,
            sequence: publish.first_sequence + within as u64,
            accepted: self.batch.stamp,
            event: EventBytes::check(bytes, limits::EVENT_BYTES_CEILING).ok()?,
        })
    }
}

/// The memory of a cached command without its events.
fn overhead(command: &Command) -> usize {
    let records = match command {
        Command::LoadPage { records, .. } => records.len(),
        Command::CopyRecords(copies) => size_of_val(&copies.records[..]),
        _ => 0,
    };
    size_of::<Command>() + size_of::<PublishOffsets>() + records
}

fn publishes(batch: &Batch) -> impl Iterator<Item = &Publish> {
    batch.commands.iter().flat_map(Command::publishes)
}

fn offsets(batch: &Batch) -> Vec<PublishOffsets> {
    let mut base = 0u32;
    let mut offsets = Vec::new();
    for publish in publishes(batch) {
        let starts = events(publish).scan(0, |at, event| {
            let start = *at + EVENT_PREFIX_BYTES;
            *at = start + event.len();
            Some(start as u32)
        });
        offsets.push(PublishOffsets { base, publish: publish.clone(), starts: starts.collect() });
        base = base.saturating_add(publish.count);
    }
    offsets
}
