//! Building a snapshot: copies payloads out of the log into segments, writes the snapshot file, and
//! commits both atomically.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::compaction::Compaction;
use super::files;
use super::keys::Keys;
use super::orphans::OrphanFiles;
use super::pages::{PageFile, PageFiles};
use super::segment::{Draft, Segment};
use super::snapshot::{self, Snapshot, SnapshotInfo};
use super::spill::{SpillSegment, SpillSegments};
use super::store::{EventStore, FileGuard, State};
use crate::core::storage::error::StorageError;
use crate::support::planted::{Bug, planted};
use crate::types::limits::{SEGMENT_BYTES_TARGET, SEGMENTS_CACHED_BYTES};
use crate::types::{EntryId, Payload, PayloadKey};

/// A snapshot under construction. If it is dropped unfinished, its files are deleted.
pub struct SnapshotWriter {
    pub(super) store: EventStore,
    pub(super) pages: Vec<PageFile>,
    /// Keep the new page files until the commit.
    pub(super) page_pins: Vec<Arc<FileGuard>>,
    segments: SegmentWriter,
    orphans: Arc<OrphanFiles>,
    /// Adopted spill segments. Holding them keeps their files until the commit.
    taken: Vec<SpillSegment>,
    _building: Arc<()>,
}

impl SnapshotWriter {
    fn new(store: EventStore, building: Arc<()>) -> SnapshotWriter {
        let orphans = OrphanFiles::of(&store);
        let segments = SegmentWriter::new(orphans.clone());
        SnapshotWriter {
            store,
            pages: Vec::new(),
            page_pins: Vec::new(),
            segments,
            orphans,
            taken: Vec::new(),
            _building: building,
        }
    }

    /// Copies a payload into the store. It should not be there yet: see [`EventStore::missing`].
    /// Cheapest in the order of keys.
    pub fn relocate(&mut self, key: PayloadKey, payload: Payload) -> Result<(), StorageError> {
        self.segments.put(key, payload)
    }

    /// Adopts the spill segments that hold `live` payloads, and makes them durable.
    pub fn take_over(&mut self, spill: &SpillSegments, live: &Keys) -> Result<(), StorageError> {
        self.taken = spill.make_durable(live)?;
        self.segments.written.extend(self.taken.iter().map(|spilled| spilled.segment.clone()));
        Ok(())
    }

    /// Returns the keys whose payloads are neither in the store nor in this writer's segments.
    pub fn missing(&self, live: &Keys) -> Keys {
        let written = self.segments.written.iter().map(|segment| &segment.keys);
        self.store.missing(live).minus(&Keys::union(written))
    }

    /// Whether the payload is in the store, or was copied.
    pub fn holds(&self, key: PayloadKey) -> bool {
        self.store.holds(key) || self.segments.holds(key)
    }

    /// The keys that the current snapshot needs from segments.
    pub(crate) fn held_now(&self) -> Keys {
        self.store.state().current.as_ref().map(|current| current.held.clone()).unwrap_or_default()
    }

    /// Whether one of the page files that it has may hold the payload.
    pub(crate) fn may_hold_in_page(&self, key: PayloadKey) -> bool {
        self.pages.iter().any(|file| file.may_hold(key))
    }

    /// Makes the snapshot current. `last` is the last entry it covers, `machine` the serialized
    /// state machine, and `live` the payloads that it still needs. Durable on return.
    ///
    /// If the store has a snapshot at least as new by now, returns that one instead. The exception
    /// is an equally new one while a retained snapshot is suspect, or if this one has other page files.
    pub fn finish(
        mut self,
        meta: Bytes,
        last: EntryId,
        machine: Bytes,
        live: &Keys,
    ) -> Result<SnapshotInfo, StorageError> {
        let store = self.store.clone();
        let _commit = store.lock_commit();
        let old = store.state();
        let suspects = store.damage().peek().suspects;
        let is_intact = |snapshot: &&Arc<Snapshot>| !suspects.contains_key(&snapshot.file.name);
        let retained = || old.current.iter().chain(&old.previous);
        let pages = PageFiles::new(std::mem::take(&mut self.pages));
        if let Some(current) = &old.current {
            let newest = current.info.last.index;
            let is_as_good =
                pages == current.pages && retained().all(|snapshot| is_intact(&snapshot));
            if newest > last.index || newest == last.index && is_as_good {
                return Ok(current.info.clone());
            }
        }
        let previous = retained().find(is_intact).or(old.current.as_ref()).cloned();
        let fresh = self.segments.finish()?;
        // The end of a long backlog is read last. Evict it, so that its pages are reused for the
        // next segments and displace nothing else.
        if store.bytes() > SEGMENTS_CACHED_BYTES {
            fresh.iter().for_each(|new| store.disk().evict(&files::path(&new.info.file.name)));
        }
        let segments: Vec<Arc<Segment>> = old.segments.iter().cloned().chain(fresh).collect();
        let held = live.both(&Keys::union(segments.iter().map(|segment| &segment.keys)));
        let mut before = previous.as_ref().map(|snapshot| &snapshot.held);
        if planted(Bug::OlderSnapshotForgotten) {
            before = None;
        }
        let needed = Keys::union(before.into_iter().chain([&held]));
        let name = self.orphans.snapshot_name();
        let snapshot = Snapshot::write(store.disk(), name, (last, meta, held, pages), &machine)?;
        let info = snapshot.info.clone();
        let compaction = Compaction {
            orphans: &self.orphans,
            needed: &needed,
            last: last.index,
            forced: &[],
            channels: &[],
        };
        compaction.commit(State { current: Some(Arc::new(snapshot)), previous, segments })?;
        Ok(info)
    }
}

impl EventStore {
    /// Begins a snapshot.
    pub fn writer(&self) -> SnapshotWriter {
        let _commit = self.lock_commit();
        SnapshotWriter::new(self.clone(), self.building_token())
    }

    /// Replaces the previous snapshot by a copy of the current one, so that events needed only by
    /// the previous one can be deleted. Durable on return.
    pub fn double(&self) -> Result<(), StorageError> {
        let orphans = OrphanFiles::of(self);
        let _commit = self.lock_commit();
        let old = self.state();
        let Some(current) = old.current.clone() else { return Ok(()) };
        let machine = snapshot::read_machine(self.disk(), &current.file.name)?;
        let head = (
            current.info.last,
            current.info.meta.clone(),
            current.held.clone(),
            current.pages.clone(),
        );
        let copy = Snapshot::write(self.disk(), orphans.snapshot_name(), head, &machine)?;
        let (last, segments) = (current.info.last.index, old.segments.clone());
        let state =
            State { current: Some(Arc::new(copy)), previous: old.current.clone(), segments };
        Compaction { orphans: &orphans, needed: &current.held, last, forced: &[], channels: &[] }
            .commit(state)
    }
}

/// Gathers events and writes them as segments.
pub(super) struct SegmentWriter {
    orphans: Arc<OrphanFiles>,
    events: BTreeMap<PayloadKey, Payload>,
    /// The already written part of the next segment.
    draft: Option<Draft>,
    /// Total size of the events in `events` and `draft`.
    bytes: usize,
    written: Vec<Arc<Segment>>,
}

impl SegmentWriter {
    pub fn new(orphans: Arc<OrphanFiles>) -> SegmentWriter {
        SegmentWriter {
            orphans,
            events: BTreeMap::new(),
            draft: None,
            bytes: 0,
            written: Vec::new(),
        }
    }

    fn holds(&self, key: PayloadKey) -> bool {
        self.events.contains_key(&key)
            || self.written.iter().any(|segment| segment.keys.contains(key))
    }

    pub fn put(&mut self, key: PayloadKey, payload: Payload) -> Result<(), StorageError> {
        self.bytes += payload.event.len();
        self.events.insert(key, payload);
        if self.bytes >= SEGMENT_BYTES_TARGET { self.cut() } else { Ok(()) }
    }

    /// Writes out the buffered events with keys below `next`. No such key may be put afterwards.
    pub fn write_below(&mut self, next: PayloadKey) -> Result<(), StorageError> {
        let later = self.events.split_off(&next);
        let events = std::mem::replace(&mut self.events, later);
        if !events.is_empty() {
            self.draft = Some(self.take_draft()?.append(self.orphans.store().disk(), &events)?);
        }
        Ok(())
    }

    fn take_draft(&mut self) -> Result<Draft, StorageError> {
        let disk = self.orphans.store().disk();
        let begin = || Draft::begin(disk, self.orphans.segment_name(), files::write_at);
        self.draft.take().map_or_else(begin, Ok)
    }

    fn cut(&mut self) -> Result<(), StorageError> {
        let events = std::mem::take(&mut self.events);
        self.bytes = 0;
        if !events.is_empty() || self.draft.is_some() {
            let segment = self.take_draft()?.finish(self.orphans.store().disk(), &events)?;
            self.written.push(Arc::new(segment));
        }
        Ok(())
    }

    /// Writes the buffered events, and returns the segments completed since the last call.
    pub fn finish(&mut self) -> Result<Vec<Arc<Segment>>, StorageError> {
        self.cut()?;
        Ok(self.written())
    }

    /// Returns the segments completed since the last call.
    pub fn written(&mut self) -> Vec<Arc<Segment>> {
        std::mem::take(&mut self.written)
    }
}
