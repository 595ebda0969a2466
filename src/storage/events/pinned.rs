//! A snapshot that stays while it is sent or carried off.

use std::sync::Arc;

use super::files::{self, FileInfo};
use super::keys::Keys;
use super::reader::Reader;
use super::segment::Segment;
use super::snapshot::SnapshotInfo;
use super::store::{EventStore, FileGuard};
use crate::storage::error::StorageError;
use crate::types::PayloadKey;

/// The files of a snapshot, which stay while this lives.
pub struct Pinned {
    /// The snapshot that is pinned.
    pub snapshot: SnapshotInfo,
    segments: Vec<Arc<Segment>>,
    hold: FileGuard,
}

impl EventStore {
    /// Keeps the files of the current snapshot from being deleted; `None` if there is no snapshot.
    pub fn pin(&self) -> Option<Pinned> {
        let (snapshot, segments, hold) = self.hold_current()?;
        Some(Pinned { snapshot, segments, hold })
    }
}

impl Pinned {
    /// The snapshot file first, then the segments it needs.
    pub fn files(&self) -> &[FileInfo] {
        &self.hold.files
    }

    /// Takes note that a pinned file may be damaged.
    pub fn suspect(&self, name: &str) {
        self.hold.store.suspect(name);
    }

    /// Reads up to `len` bytes of a pinned file at `offset`; fewer at its end, none beyond.
    pub fn read_chunk(&self, name: &str, offset: u64, len: usize) -> Result<Vec<u8>, StorageError> {
        let file = files::find(&self.hold.files, name)?;
        let len = file.len.saturating_sub(offset).min(len as u64) as usize;
        let read = self.hold.store.disk().read(&files::path(name), offset, len);
        if read.as_ref().is_err_and(files::is_damage) {
            self.suspect(name);
        }
        read.map_err(StorageError::io(format!("reading {name}")))
    }

    /// Reads a pinned file as a whole; [`StorageError::Corrupt`], and a suspect, if it is not what was written.
    pub fn verify(&self, name: &str) -> Result<(), StorageError> {
        let file = files::find(&self.hold.files, name)?;
        let verified = files::verify(self.hold.store.disk(), &files::path(name), file);
        if verified.as_ref().is_err_and(StorageError::is_corruption) {
            self.suspect(name);
        }
        verified
    }

    /// Records of some of the keys, each checked: as many as fit in `bytes`, or one. A damaged
    /// event makes its segment a suspect.
    pub fn records(&self, keys: &Keys, bytes: usize) -> Result<Vec<u8>, StorageError> {
        let mut records = Vec::new();
        let mut reader = Reader::new(self.hold.store.disk());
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
