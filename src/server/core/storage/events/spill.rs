//! Spill segments: events evicted from the payload cache that no snapshot covers yet.
//!
//! An evicted event that a consumer still waits for will probably be read soon, and be relocated by
//! the next snapshot. Writing it to a segment at once saves reading it from the log twice, entry by
//! entry. Spill segments are not listed in the manifest until a snapshot adopts them. A crash
//! loses them, but the log still has their events.
//!
//! Most are synced in pieces while they are written. A snapshot that synced them all at once would hold up
//! the syncs of the log.
//!
//! Events that are sealed by then go to their page's files instead, which the next snapshot lists.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::keys::Keys;
use super::orphans::OrphanFiles;
use super::pages::{ReadPayloads, WrittenPage};
use super::segment::Segment;
use super::store::EventStore;
use crate::core::storage::error::StorageError;
use crate::support::env::disk::Disk;
use crate::types::limits::SPILL_BYTES_MAX;
use crate::types::{Payload, PayloadKey};

/// The spill segments that no snapshot has adopted yet.
pub struct SpillSegments {
    store: EventStore,
    segments: Mutex<Vec<SpillSegment>>,
    pages: Mutex<Vec<WrittenPage>>,
    /// Held while a page is written, so that a snapshot waits for it and does not write it too.
    writing_page: Mutex<()>,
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
        let (segments, pages, writing_page) = Default::default();
        SpillSegments { store, segments, pages, writing_page }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<SpillSegment>> {
        self.segments.lock()
    }

    /// The spill segments and the page files.
    fn all(&self) -> Vec<Arc<Segment>> {
        let mut all = Vec::from_iter(self.lock().iter().map(|spilled| spilled.segment.clone()));
        all.extend(self.pages.lock().iter().flat_map(WrittenPage::segments).cloned());
        all
    }

    /// Total size of the spill segments and the page files.
    pub fn bytes(&self) -> u64 {
        self.all().iter().map(|segment| segment.info.file.len).sum()
    }

    /// Writes the files of a page, unless the set has them or holds [`SPILL_BYTES_MAX`]. Returns whether it has
    /// them now.
    pub(crate) fn put_page(
        &self,
        page: PayloadKey,
        events: (&Keys, u64),
        read: &ReadPayloads,
    ) -> Result<bool, StorageError> {
        if self.page(page).is_some() {
            return Ok(true);
        }
        if self.bytes() >= SPILL_BYTES_MAX {
            return Ok(false);
        }
        let _writing = self.writing_page.lock();
        let written = self.store.write_page(page, events, read)?;
        Ok(written.map(|written| self.pages.lock().push(written)).is_some())
    }

    /// The keys of the events and records in the files of the pages that were sealed from entry `index` on.
    pub(crate) fn keys_in_pages(&self, index: u64) -> Keys {
        let pages = self.pages.lock().clone();
        let later = pages.iter().filter(|page| page.id.index >= index);
        Keys::union(later.flat_map(WrittenPage::segments).map(|segment| &segment.keys))
    }

    /// The files that [`SpillSegments::put_page`] has written for a page.
    pub(super) fn page(&self, page: PayloadKey) -> Option<WrittenPage> {
        let _writing = self.writing_page.lock();
        self.pages.lock().iter().find(|written| written.id == page).cloned()
    }

    /// Writes events as a new segment, without a sync. Does nothing once the set holds [`SPILL_BYTES_MAX`].
    pub fn put(&self, events: &BTreeMap<PayloadKey, Payload>) -> Result<(), StorageError> {
        self.put_with(events, Segment::write_unsynced)
    }

    /// Does the same, and syncs the segment piece by piece.
    pub(crate) fn put_synced(
        &self,
        events: &BTreeMap<PayloadKey, Payload>,
    ) -> Result<(), StorageError> {
        self.put_with(events, Segment::write)
    }

    fn put_with(
        &self,
        events: &BTreeMap<PayloadKey, Payload>,
        write: impl Fn(
            &dyn Disk,
            String,
            &BTreeMap<PayloadKey, Payload>,
        ) -> Result<Segment, StorageError>,
    ) -> Result<(), StorageError> {
        if events.is_empty() || self.bytes() >= SPILL_BYTES_MAX {
            return Ok(());
        }
        let file = OrphanFiles::of(&self.store);
        let segment = write(self.store.disk(), file.segment_name(), events)?;
        self.lock().push(SpillSegment { segment: Arc::new(segment), _file: file });
        Ok(())
    }

    /// Reads and verifies payloads; `None` for one that is absent or damaged. A segment that fails
    /// is discarded, so that the next snapshot takes its events from the log. Fastest with
    /// ascending keys.
    pub fn read_all(&self, keys: &[PayloadKey]) -> Vec<Option<Payload>> {
        // The clones keep the files during the read.
        let _files = (self.lock().clone(), self.pages.lock().clone());
        let segments = self.all();
        if segments.is_empty() {
            return vec![None; keys.len()];
        }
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
        let is_gone = |page: &mut WrittenPage| page.segments().any(|segment| goes(segment));
        let pages: Vec<WrittenPage> = self.pages.lock().extract_if(.., is_gone).collect();
        // Drop them outside the locks, because that deletes files.
        drop((gone, pages));
    }
}
