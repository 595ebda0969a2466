//! Finds an event's payload by key: in the cache, the spill segments, the event store, or the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use thiserror::Error;

use crate::core::machine::{Batch, page_runs};
use crate::core::storage::{EventStore, Keys, LogStore, SpillSegments, StorageError};
use crate::support::log::debug;
use crate::types::{Payload, PayloadKey};

use super::cache::{EntryEvents, Evicted, PayloadCache};
use super::spilling::ChannelsToSave;

/// Why a payload cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PayloadError {
    /// No event is stored under the key.
    #[error("no event is stored under {0}: it is settled, or never was")]
    Missing(PayloadKey),
    /// The event is corrupt, or the disk fails to read it.
    #[error("the event under {key} cannot be read: {reason}")]
    Unreadable { key: PayloadKey, reason: String },
    /// Reading failed for a reason that says nothing about the event, such as too many open files.
    #[error("the event under {key} cannot be read now: {reason}")]
    Unavailable { key: PayloadKey, reason: String },
    /// The disk is full, so the log database that holds the event cannot be opened.
    #[error("the event under {0} cannot be read: the disk is full")]
    NoRoom(PayloadKey),
}

impl PayloadError {
    fn of(key: PayloadKey, error: &StorageError) -> PayloadError {
        use std::io::ErrorKind::{NotFound, UnexpectedEof};
        const EIO: i32 = 5;
        let is_damage = match error {
            StorageError::Io { error, .. } => {
                matches!(error.kind(), NotFound | UnexpectedEof)
                    || error.raw_os_error().is_none_or(|code| code == EIO)
            }
            other => {
                matches!(other, StorageError::Corrupt { .. } | StorageError::CorruptEvent { .. })
            }
        };
        let reason = error.to_string();
        if is_damage {
            PayloadError::Unreadable { key, reason }
        } else {
            PayloadError::Unavailable { key, reason }
        }
    }

    /// Whether this node may have an intact copy all the same.
    pub(crate) fn is_temporary(&self) -> bool {
        matches!(self, PayloadError::Unavailable { .. } | PayloadError::NoRoom(_))
    }

    /// Whether the event is stored, and reading it has failed.
    pub(crate) fn is_failed_read(&self) -> bool {
        matches!(self, PayloadError::Unavailable { .. } | PayloadError::Unreadable { .. })
    }
}

/// Every store that can hold a payload. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Payloads {
    pub cache: Arc<PayloadCache>,
    pub spill: Arc<SpillSegments>,
    pub log: LogStore,
    pub store: EventStore,
}

/// The keys of the events in a page's records.
pub(crate) fn page_keys(records: &Payload) -> Option<Keys> {
    let runs = page_runs(&records.event.body())?;
    Some(Keys::of_runs(runs.into_iter().map(|run| (run.first, run.count))))
}

/// Reads the keys at the indexes `pending` into `found`, and removes from `pending` those found.
fn fill(
    found: &mut [Option<Payload>],
    pending: &mut Vec<usize>,
    keys: &[PayloadKey],
    read: impl Fn(&[PayloadKey]) -> Vec<Option<Payload>>,
) {
    if pending.is_empty() {
        return;
    }
    let wanted: Vec<PayloadKey> = pending.iter().map(|slot| keys[*slot]).collect();
    for (slot, payload) in pending.iter().zip(read(&wanted)) {
        found[*slot] = payload;
    }
    pending.retain(|slot| found[*slot].is_none());
}

impl Payloads {
    /// Reads from `log` and `store`, with a cache of up to `cached_bytes_max` bytes.
    pub fn new(cached_bytes_max: usize, log: LogStore, store: EventStore) -> Payloads {
        let cache = Arc::new(PayloadCache::new(cached_bytes_max));
        let spill = Arc::new(SpillSegments::new(store.clone()));
        Payloads { cache, spill, log, store }
    }

    /// Reads payloads from everywhere but the log. Also returns the indexes of the others, by ascending key.
    fn read_outside_log(&self, keys: &[PayloadKey]) -> (Vec<Option<Payload>>, Vec<usize>) {
        let mut pending: Vec<usize> = (0..keys.len()).collect();
        // The keys are usually a few ascending runs, which a stable sort exploits.
        pending.sort_by_key(|slot| keys[*slot]);
        let mut found: Vec<Option<Payload>> = vec![None; keys.len()];
        let in_memory = |key: &PayloadKey| self.cache.get(*key);
        let stored = |keys: &[PayloadKey]| {
            let found = self.store.read_all(keys).into_iter();
            // An event that is corrupt in the store may be intact in the log.
            found.map(|found| found.ok().flatten()).collect()
        };
        fill(&mut found, &mut pending, keys, |keys| keys.iter().map(in_memory).collect());
        fill(&mut found, &mut pending, keys, |keys| self.spill.read_all(keys));
        // The event store is faster to read than a log database, so try it first.
        fill(&mut found, &mut pending, keys, stored);
        (found, pending)
    }

    /// Reads payloads wherever they are; blocks on the disk. Each block and each entry is read once,
    /// whatever the order of the keys.
    pub fn read(&self, keys: &[PayloadKey]) -> Vec<Result<Payload, PayloadError>> {
        let (mut found, pending) = self.read_outside_log(keys);
        let mut failed = BTreeMap::new();
        let (mut last, mut full) = (None, false);
        for slot in pending {
            let read = match full {
                // Failing to open a database is slow, so do not try again.
                true => Err(PayloadError::NoRoom(keys[slot])),
                false => self.read_logged(keys[slot], &mut last),
            };
            match read {
                Ok(payload) => found[slot] = Some(payload),
                Err(error) => {
                    full = matches!(error, PayloadError::NoRoom(_));
                    failed.insert(slot, error);
                }
            }
        }
        let result = |(slot, found): (usize, Option<Payload>)| {
            let missing = PayloadError::Missing(keys[slot]);
            found.ok_or_else(|| failed.remove(&slot).unwrap_or(missing))
        };
        found.into_iter().enumerate().map(result).collect()
    }

    /// Saves the evicted events that will be read again, and ends their eviction. Blocks.
    pub fn save_evicted(&self, evicted: Evicted, channels: &ChannelsToSave) {
        channels.pages.iter().for_each(|page| self.save_page(*page));
        let in_pages = self.spill.keys_in_pages(evicted.first().map_or(0, |(index, _)| *index));
        let covered = self.store.current().map(|current| current.last.index);
        let events_of = |channels| {
            let unsaved = evicted.iter().filter(|(index, _)| Some(*index) > covered);
            let events = unsaved.flat_map(|(index, entry)| {
                let keyed = |(position, payload)| (PayloadKey { index: *index, position }, payload);
                entry.payloads_of(channels).map(keyed)
            });
            events.filter(|(key, _)| !in_pages.contains(*key)).collect()
        };
        self.cache.keep_scattered(events_of(&channels.scattered));
        let mut unsynced: BTreeMap<_, _> = events_of(&channels.spilled);
        let last = PayloadKey { index: channels.unsynced_up_to, position: u32::MAX };
        let synced = unsynced.split_off(&last);
        if let Err(error) = self.spill.put(&unsynced).and_then(|()| self.spill.put_synced(&synced))
        {
            debug!(%error, "cannot spill evicted events; the log still has them");
        }
        self.cache.finish_eviction(&evicted);
    }

    /// Gives a page its files. If that fails, its events are spilled, and the snapshot tries again.
    fn save_page(&self, (page, bytes): (PayloadKey, u64)) {
        // Reading the log would take so long that further entries left the cache unsaved.
        let read = |keys: &[PayloadKey]| self.read_outside_log(keys).0;
        let Some(keys) = read(&[page]).pop().flatten().as_ref().and_then(page_keys) else { return };
        if let Err(error) = self.spill.put_page(page, (&keys, bytes), &read) {
            debug!(%error, "cannot write a page file");
        }
    }

    /// Reads from the cache and the log only, to repair events that are corrupt in the event store.
    pub fn read_elsewhere(&self, keys: &[PayloadKey]) -> BTreeMap<PayloadKey, Payload> {
        let mut last = None;
        let one = |key: &PayloadKey| Some((*key, self.read_cache_or_log(*key, &mut last).ok()??));
        keys.iter().filter_map(one).collect()
    }

    fn read_logged(
        &self,
        key: PayloadKey,
        last: &mut Option<(u64, EntryEvents)>,
    ) -> Result<Payload, PayloadError> {
        if let Some(payload) = self.read_cache_or_log(key, last)? {
            return Ok(payload);
        }
        // The entry may have been purged meanwhile; then the event is in the event store.
        match self.store.read(key) {
            Ok(Some(payload)) => Ok(payload),
            Ok(None) => Err(PayloadError::Missing(key)),
            Err(error) => Err(PayloadError::of(key, &error)),
        }
    }

    /// Looks in the cache and in the log. `last` is the entry read last.
    fn read_cache_or_log(
        &self,
        key: PayloadKey,
        last: &mut Option<(u64, EntryEvents)>,
    ) -> Result<Option<Payload>, PayloadError> {
        if let Some(payload) = self.cache.get(key) {
            return Ok(Some(payload));
        }
        if self.log.state().purged.is_some_and(|purged| key.index <= purged.index) {
            return Ok(None);
        }
        if last.as_ref().is_none_or(|(index, _)| *index != key.index) {
            *last = self.entry(key)?.map(|entry| (key.index, entry));
        }
        match last {
            Some((_, entry)) => match entry.payload(key.position) {
                Some(payload) => Ok(Some(payload)),
                None => Err(PayloadError::Missing(key)),
            },
            None => Ok(None),
        }
    }

    /// The log entry that brought an event, if it is not purged.
    fn entry(&self, key: PayloadKey) -> Result<Option<EntryEvents>, PayloadError> {
        let unreadable = |reason: String| PayloadError::Unreadable { key, reason };
        let mut found = match self.log.read(key.index..key.index + 1, 0) {
            Ok(found) => found,
            // Purged just now: then it is in the event store.
            Err(StorageError::Absent { .. }) => Vec::new(),
            Err(error) if error.is_full() => return Err(PayloadError::NoRoom(key)),
            Err(error) => {
                if error.is_corruption() {
                    // This node has lost an entry that it acknowledged.
                    self.log.condemn(error.clone());
                }
                return Err(PayloadError::of(key, &error));
            }
        };
        let Some(entry) = found.pop() else { return Ok(None) };
        let batch = Batch::decode(entry.body).map_err(|error| unreadable(error.to_string()))?;
        Ok(Some(EntryEvents::new(batch)))
    }
}
