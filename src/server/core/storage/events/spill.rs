//! Spill segments: events evicted from the payload cache that no snapshot covers yet.
//!
//! An evicted event that a consumer still waits for will probably be read soon, and be relocated by
//! the next snapshot. Writing it to a segment at once saves reading it from the log twice, entry by
//! entry. Spill segments are neither synced nor listed in the manifest until a snapshot adopts
//! them. A crash loses them, but the log still has their events.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::keys::Keys;
use super::orphans::OrphanFiles;
use super::segment::Segment;
use super::store::EventStore;
use crate::core::storage::error::StorageError;
use crate::types::limits::SPILL_BYTES_MAX;
use crate::types::{Payload, PayloadKey};

/// The spill segments that no snapshot has adopted yet.
pub struct SpillSegments {
    store: EventStore,
    segments: Mutex<Vec<SpillSegment>>,
}

/// One spill segment. Its file is deleted with the last clone, unless it has become live.
#[derive(Clone)]
pub(super) struct SpillSegment {
    pub segment: Arc<Segment>,
    _file: Arc<OrphanFiles>,
}

impl SpillSegments {
    /// Creates an empty set for `store`.
    pub fn new(store: EventStore) -> SpillSegments {
        SpillSegments { store, segments: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<SpillSegment>> {
        self.segments.lock()
    }

    /// Total size of the spill segments.
    pub fn bytes(&self) -> u64 {
        self.lock().iter().map(|spilled| spilled.segment.info.file.len).sum()
    }

    /// Writes events as a new segment. Does nothing once the set holds [`SPILL_BYTES_MAX`].
    pub fn put(&self, events: &BTreeMap<PayloadKey, Payload>) -> Result<(), StorageError> {
        if events.is_empty() || self.bytes() >= SPILL_BYTES_MAX {
            return Ok(());
        }
        let file = OrphanFiles::of(&self.store);
        let segment = Segment::write_unsynced(self.store.disk(), file.segment_name(), events)?;
        self.lock().push(SpillSegment { segment: Arc::new(segment), _file: file });
        Ok(())
    }

    /// Reads and verifies payloads; `None` for one that is absent or damaged. A segment that fails
    /// is discarded, so that the next snapshot takes its events from the log. Fastest with
    /// ascending keys.
    pub fn read_all(&self, keys: &[PayloadKey]) -> Vec<Option<Payload>> {
        let spilled = self.lock().clone();
        if spilled.is_empty() {
            return vec![None; keys.len()];
        }
        let segments: Vec<_> = spilled.iter().map(|spilled| spilled.segment.clone()).collect();
        let read = |(found, key): (Result<_, _>, &PayloadKey)| {
            if found.is_err() {
                self.give_up(|segment| segment.keys.contains(*key));
            }
            found.ok().flatten()
        };
        self.store.read_in(&segments, keys).into_iter().zip(keys).map(read).collect()
    }

    /// Syncs and returns the segments that hold some `live` event and no event that the store has.
    pub(super) fn make_durable(&self, live: &Keys) -> Result<Vec<SpillSegment>, StorageError> {
        let mut spilled = self.lock().clone();
        spilled.retain(|SpillSegment { segment, .. }| {
            let is_fresh = self.store.missing(&segment.keys).count() == segment.info.events;
            is_fresh && !segment.keys.both(live).is_empty()
        });
        let synced = spilled.iter().try_for_each(|one| one.segment.sync(self.store.disk()));
        if let Err(error) = synced {
            // A sync that failed must not be repeated.
            self.give_up(|_| true);
            return Err(error);
        }
        Ok(spilled)
    }

    /// Discards the segments that end at or before entry `index`, which a snapshot now covers.
    pub fn leave(&self, index: u64) {
        self.give_up(|segment| !segment.is_beyond(index));
    }

    /// Discards the segments that have an event of entry `index` or of an earlier one. A snapshot must cover
    /// that entry, and the log have all later ones.
    pub(crate) fn leave_all_up_to(&self, index: u64) {
        self.give_up(|segment| segment.keys.first().is_some_and(|key| key.index <= index));
    }

    fn give_up(&self, goes: impl Fn(&Segment) -> bool) {
        let gone: Vec<SpillSegment> =
            self.lock().extract_if(.., |one| goes(&one.segment)).collect();
        // Drop them outside the lock, because that deletes files.
        drop(gone);
    }
}
