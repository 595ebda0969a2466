//! Repairing damaged files. A segment is rewritten from its intact events and from copies fetched
//! elsewhere; a snapshot is replaced by the next one.
//!
//! The damaged file stays live until the manifest lists the new one, so an interrupted repair
//! changes nothing. Events that neither retained snapshot needs are left out.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::files::{self, FileInfo};
use super::orphans::OrphanFiles;
use super::pages::page_of;
use super::reader::Reader;
use super::segment::{self, IndexEntry, Segment};
use super::store::{EventStore, State};
use crate::core::storage::error::StorageError;
use crate::support::log::warn;
use crate::types::{Payload, PayloadKey};

/// A file found damaged.
pub enum CorruptFile {
    /// A snapshot, by name. Building a new snapshot repairs it.
    Snapshot(String),
    Segment(CorruptSegment),
}

/// A damaged segment.
pub struct CorruptSegment {
    segment: Arc<Segment>,
    intact: BTreeMap<PayloadKey, Payload>,
    /// The damaged events that must be fetched elsewhere, in key order.
    pub lost: Vec<CorruptEvent>,
}

/// An event that is needed and damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CorruptEvent {
    pub key: PayloadKey,
    known: Option<IndexEntry>,
}

impl CorruptEvent {
    /// An event of which no index entry is known.
    pub(super) fn unknown(key: PayloadKey) -> CorruptEvent {
        CorruptEvent { key, known: None }
    }

    /// Whether `payload` matches the segment's index entry for this event. True if the index is
    /// damaged too.
    pub fn is(&self, payload: &Payload) -> bool {
        self.known.is_none_or(|known| known == IndexEntry::of(payload))
    }
}

impl CorruptSegment {
    /// The name of the segment.
    pub fn name(&self) -> &str {
        &self.segment.info.file.name
    }
}

impl State {
    /// Whether a retained snapshot needs the payload.
    fn needs(&self, key: PayloadKey) -> bool {
        self.current.iter().chain(&self.previous).any(|snapshot| snapshot.held.contains(key))
    }
}

impl EventStore {
    /// Marks a file as possibly damaged.
    pub fn suspect(&self, name: &str) {
        self.set_damage(|damage| {
            damage.suspects.entry(name.to_owned()).or_default();
        });
    }

    /// Verifies all suspect files but page files, and returns the damaged ones. Clears those that are intact or no
    /// longer live.
    pub fn examine(&self) -> Result<Vec<CorruptFile>, StorageError> {
        let mut corrupt_files = Vec::new();
        for name in self.damage().peek().suspects.into_keys().filter(|name| page_of(name).is_none())
        {
            match self.examine_file(&name)? {
                Some(corrupt_file) => corrupt_files.push(corrupt_file),
                None => self.clear(&name),
            }
        }
        Ok(corrupt_files)
    }

    fn examine_file(&self, name: &str) -> Result<Option<CorruptFile>, StorageError> {
        let state = self.state();
        let mut snapshots = state.current.iter().chain(&state.previous);
        if let Some(snapshot) = snapshots.find(|snapshot| snapshot.file.name == name) {
            let damaged = self.is_damaged(&snapshot.file)?;
            return Ok(damaged.then(|| {
                self.diagnosed(name, &[]);
                CorruptFile::Snapshot(name.to_owned())
            }));
        }
        let mut segments = state.segments.iter();
        let Some(segment) = segments.find(|segment| segment.info.file.name == name) else {
            return Ok(None);
        };
        if !self.is_damaged(&segment.info.file)? {
            return Ok(None);
        }
        let corrupt = self.diagnose(&state, segment)?;
        self.diagnosed(name, &corrupt.lost);
        Ok(Some(CorruptFile::Segment(corrupt)))
    }

    /// Records that a file is damaged, and which events are affected.
    pub(super) fn diagnosed(&self, name: &str, lost: &[CorruptEvent]) {
        self.set_damage(|damage| {
            let Some(suspect) = damage.suspects.get_mut(name) else { return };
            suspect.lost = lost.len() as u64;
            suspect.first = lost.first().map(|lost| lost.key);
            let found = suspect.lost.max(1).max(suspect.found);
            damage.found += found - suspect.found;
            suspect.found = found;
        });
    }

    pub(super) fn is_damaged(&self, file: &FileInfo) -> Result<bool, StorageError> {
        match files::verify(self.disk(), &files::path(&file.name), file) {
            Ok(()) => Ok(false),
            Err(StorageError::Corrupt { .. }) => Ok(true),
            Err(StorageError::Io { error, .. }) if files::is_damage(&error) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Reads every needed event of a segment, and separates intact from damaged ones.
    fn diagnose(
        &self,
        state: &State,
        segment: &Arc<Segment>,
    ) -> Result<CorruptSegment, StorageError> {
        let known = match segment::index_entries(self.disk(), &segment.info.file) {
            Err(StorageError::Io { error, .. }) if files::is_damage(&error) => BTreeMap::new(),
            other => other?,
        };
        let (mut intact, mut lost) = (BTreeMap::new(), Vec::new());
        let mut reader = Reader::new(self.disk());
        let keys: Vec<_> = segment.keys.iter().filter(|key| state.needs(*key)).collect();
        for (at, key) in keys.iter().copied().enumerate() {
            match reader.event(segment, &keys[at..]) {
                Ok((_, payload)) => drop(intact.insert(key, payload)),
                Err(StorageError::CorruptEvent { .. }) => {
                    lost.push(CorruptEvent { key, known: known.get(&key).copied() });
                }
                Err(error) => return Err(error),
            }
        }
        Ok(CorruptSegment { segment: segment.clone(), intact, lost })
    }

    /// Rewrites a damaged segment with the copies in `found`. Durable on return. Returns the keys
    /// that are still missing; if there are any, nothing was changed.
    ///
    /// The previous snapshot is dropped if it alone needs the missing events. If more of the
    /// segment is needed now than was examined, the segment stays suspect and must be examined
    /// again.
    pub fn heal(
        &self,
        corrupt: CorruptSegment,
        found: BTreeMap<PayloadKey, Payload>,
    ) -> Result<Vec<PayloadKey>, StorageError> {
        let CorruptSegment { segment, intact, lost } = corrupt;
        let name = segment.info.file.name.clone();
        let orphans = OrphanFiles::of(self);
        let _commit = self.lock_commit();
        let state = self.state();
        let Some(at) = state.segments.iter().position(|held| held.id == segment.id) else {
            self.clear(&name);
            return Ok(Vec::new());
        };
        let is_known = |key: PayloadKey| {
            intact.contains_key(&key) || lost.binary_search_by_key(&key, |lost| lost.key).is_ok()
        };
        // Up to `covered`, a snapshot being built needs no event that the newest one does not.
        let covered = state.current.as_ref().map_or(0, |current| current.info.last.index);
        let is_in_doubt = self.is_building() && segment.is_beyond(covered);
        if is_in_doubt || segment.keys.iter().any(|key| state.needs(key) && !is_known(key)) {
            return Ok(Vec::new());
        }
        let missing: Vec<PayloadKey> = lost
            .iter()
            .map(|lost| lost.key)
            .filter(|key| state.needs(*key) && !found.contains_key(key))
            .collect();
        let mut next = State {
            current: state.current.clone(),
            previous: state.previous.clone(),
            segments: state.segments.clone(),
        };
        if !missing.is_empty() {
            next.previous = None;
            let still: Vec<_> = missing.into_iter().filter(|key| next.needs(*key)).collect();
            if !still.is_empty() {
                self.repair_failed(&name);
                return Ok(still);
            }
            warn!(
                segment = name,
                "dropping the previous snapshot: it needs events \
                that are damaged here, and settled everywhere"
            );
        }
        let fetched = found.len();
        let mut events = intact;
        events.extend(found);
        events.retain(|key, _| next.needs(*key));
        match events.is_empty() {
            true => drop(next.segments.remove(at)),
            false => {
                let fresh = Segment::write(self.disk(), orphans.segment_name(), &events)?;
                next.segments[at] = Arc::new(fresh);
            }
        }
        self.commit(next)?;
        warn!(segment = name, fetched, "a damaged segment was rewritten");
        self.clear(&name);
        Ok(Vec::new())
    }

    /// Records that a repair lacks copies.
    pub(super) fn repair_failed(&self, name: &str) {
        self.set_damage(|damage| {
            damage.suspects.entry(name.into()).and_modify(|suspect| suspect.repair_failed = true);
        });
    }

    pub(super) fn clear(&self, name: &str) {
        self.set_damage(|damage| {
            let found = damage.suspects.remove(name).map_or(0, |suspect| suspect.found);
            damage.repaired += found;
        });
    }
}
