//! Pinning a snapshot's files while it is sent to a peer or backed up.

use std::sync::Arc;

use super::files::{self, FileInfo};
use super::keys::Keys;
use super::reader::Reader;
use super::segment::Segment;
use super::snapshot::SnapshotInfo;
use super::store::{EventStore, FileGuard};
use crate::core::storage::error::StorageError;
use crate::types::PayloadKey;

/// A snapshot and its segments, protected from deletion until this is dropped.
pub struct Pinned {
    /// The snapshot that is pinned.
    pub snapshot: SnapshotInfo,
    /// The keys that it needs from the segments.
    pub(super) held: Keys,
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) guard: FileGuard,
}

impl EventStore {
    /// Keeps the files of the current snapshot from being deleted; `None` if there is no snapshot.
    pub fn pin(&self) -> Option<Pinned> {
        let (snapshot, segments, guard) = self.pin_current()?;
        Some(Pinned {
            snapshot: snapshot.info.clone(),
            held: snapshot.held.clone(),
            segments,
            guard,
        })
    }
}

impl Pinned {
    /// The snapshot file first, then the segments and the page files it needs.
    pub fn files(&self) -> &[FileInfo] {
        &self.guard.files
    }

    /// The files without the page files, which the snapshot file lists itself.
    pub(crate) fn files_without_pages(&self) -> &[FileInfo] {
        &self.guard.files[..1 + self.segments.len()]
    }

    /// Whether the snapshot has page files.
    pub(crate) fn has_pages(&self) -> bool {
        self.files_without_pages().len() < self.guard.files.len()
    }

    /// Marks a pinned file as possibly damaged.
    pub fn suspect(&self, name: &str) {
        self.guard.store.suspect(name);
    }

    /// Reads up to `len` bytes of a pinned file at `offset`; fewer at its end, none beyond.
    pub fn read_chunk(&self, name: &str, offset: u64, len: usize) -> Result<Vec<u8>, StorageError> {
        let file = files::find(&self.guard.files, name)?;
        let len = file.len.saturating_sub(offset).min(len as u64) as usize;
        let read = self.guard.store.disk().read(&files::path(name), offset, len);
        if read.as_ref().is_err_and(files::is_damage) {
            self.suspect(name);
        }
        read.map_err(StorageError::io(format!("reading {name}")))
    }

    /// Verifies a whole pinned file. A mismatch is [`StorageError::Corrupt`] and makes the file a
    /// suspect.
    pub fn verify(&self, name: &str) -> Result<(), StorageError> {
        let file = files::find(&self.guard.files, name)?;
        let verified = files::verify(self.guard.store.disk(), &files::path(name), file);
        if verified.as_ref().is_err_and(StorageError::is_corruption) {
            self.suspect(name);
        }
        verified
    }

    /// Returns verified records for some of the keys: as many as fit in `bytes`, but at least one.
    /// A damaged event makes its segment a suspect.
    pub fn records(&self, keys: &Keys, bytes: usize) -> Result<Vec<u8>, StorageError> {
        let mut records = Vec::new();
        let mut reader = Reader::new(self.guard.store.disk());
        for segment in &self.segments {
            let keys: Vec<PayloadKey> = keys.both(&segment.keys).iter().collect();
            for at in 0..keys.len() {
                let record = reader.event(segment, &keys[at..]);
                if record.as_ref().is_err_and(StorageError::is_corruption) {
                    self.suspect(&segment.info.file.name);
                }
                let (record, _) = record?;
                if !records.is_empty() && records.len() + record.len() > bytes {
                    return Ok(records);
                }
                records.extend_from_slice(&record);
            }
        }
        match keys.first().filter(|_| records.is_empty()) {
            Some(key) => Err(StorageError::corrupt(
                format!("snapshot {}", self.snapshot.name),
                format!("event {key}, which it needs, is in none of its segments"),
            )),
            None => Ok(records),
        }
    }
}
