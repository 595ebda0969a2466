//! Events on their way from memory to the store.
//!
//! What leaves memory while somebody waits for it is likely to be read soon, and to be relocated by
//! the next snapshot. So it is written as a segment at once: out of the log it would have to be read
//! entry by entry, twice. Nothing here is synced or named by the manifest before a snapshot takes it
//! over; a crash takes it away, and the log has it still.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::keys::Keys;
use super::orphans::OrphanFiles;
use super::segment::Segment;
use super::store::EventStore;
use crate::storage::error::StorageError;
use crate::types::limits::ANTEROOM_BYTES_MAX;
use crate::types::{Payload, PayloadKey};

/// Segments that no snapshot has taken over yet.
pub struct SpillSegments {
    store: EventStore,
    segments: Mutex<Vec<SpillSegment>>,
}

/// One of them. Its file goes with the last clone, unless it has become part of the store.
#[derive(Clone)]
pub(super) struct SpillSegment {
    pub segment: Arc<Segment>,
    _file: Arc<OrphanFiles>,
}

impl SpillSegments {
    /// That of a store, empty.
    pub fn new(store: EventStore) -> SpillSegments {
        SpillSegments { store, segments: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<SpillSegment>> {
        self.segments.lock()
    }

    /// Bytes of its segments.
    pub fn bytes(&self) -> u64 {
        self.lock().iter().map(|waiting| waiting.segment.info.file.len).sum()
    }

    /// Writes events, unless there are [`ANTEROOM_BYTES_MAX`] here.
    pub fn put(&self, events: &BTreeMap<PayloadKey, Payload>) -> Result<(), StorageError> {
        if events.is_empty() || self.bytes() >= ANTEROOM_BYTES_MAX {
            return Ok(());
        }
        let file = OrphanFiles::of(&self.store);
        let segment = Segment::write_unsynced(self.store.disk(), file.segment_name(), events)?;
        self.lock().push(SpillSegment { segment: Arc::new(segment), _file: file });
        Ok(())
    }

    /// Reads payloads, verified; `None` where one is not here, or not whole. A segment that fails is given
    /// up, so that the next snapshot takes its events from the log. Cheapest in the order of keys.
    pub fn read_all(&self, keys: &[PayloadKey]) -> Vec<Option<Payload>> {
        let waiting = self.lock().clone();
        if waiting.is_empty() {
            return vec![None; keys.len()];
        }
        let segments: Vec<_> = waiting.iter().map(|waiting| waiting.segment.clone()).collect();
        let read = |(found, key): (Result<_, _>, &PayloadKey)| {
            if found.is_err() {
                self.give_up(|segment| segment.keys.contains(*key));
            }
            found.ok().flatten()
        };
        self.store.read_in(&segments, keys).into_iter().zip(keys).map(read).collect()
    }

    /// Makes the segments durable that hold something of what is alive and nothing that the store has,
    /// and hands them out.
    pub(super) fn make_durable(&self, live: &Keys) -> Result<Vec<SpillSegment>, StorageError> {
        let mut waiting = self.lock().clone();
        waiting.retain(|SpillSegment { segment, .. }| {
            let is_fresh = self.store.missing(&segment.keys).count() == segment.info.events;
            is_fresh && !segment.keys.both(live).is_empty()
        });
        let synced = waiting.iter().try_for_each(|one| one.segment.sync(self.store.disk()));
        if let Err(error) = synced {
            // A sync that failed must not be repeated.
            self.give_up(|_| true);
            return Err(error);
        }
        Ok(waiting)
    }

    /// Lets go of what ends with this entry or before: a snapshot covers it.
    pub fn leave(&self, index: u64) {
        self.give_up(|segment| !segment.is_beyond(index));
    }

    fn give_up(&self, goes: impl Fn(&Segment) -> bool) {
        let gone: Vec<SpillSegment> =
            self.lock().extract_if(.., |one| goes(&one.segment)).collect();
        // Not under the lock: files are removed.
        drop(gone);
    }
}
