//! The files of a backup: those of a pinned snapshot, without the events that it does not need.
//!
//! A segment with dead events is encoded anew in memory, once for its length and checksum and once when it
//! is read. So a backup needs no room on the node's disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::files::{self, DIR, FileInfo};
use super::pinned::Pinned;
use super::segment::Segment;
use crate::core::storage::error::StorageError;
use crate::support::env::disk::{Disk, MemDisk};
use crate::types::{EntryId, PayloadKey};

pub(crate) struct BackupFiles {
    pinned: Pinned,
    files: Vec<FileInfo>,
    /// The segments that have dead events, by name.
    with_dead: BTreeMap<String, Arc<Segment>>,
    /// The name and the new content of the one that was read last.
    encoded: Mutex<Option<(String, Vec<u8>)>>,
}

impl BackupFiles {
    /// Reads every segment that has a dead event. Blocks.
    pub fn new(pinned: Pinned) -> Result<BackupFiles, StorageError> {
        let with_dead =
            pinned.segments.iter().filter(|segment| !segment.keys.minus(&pinned.held).is_empty());
        let with_dead: BTreeMap<_, _> =
            with_dead.map(|segment| (segment.info.file.name.clone(), segment.clone())).collect();
        let mut files = pinned.files().to_vec();
        for file in &mut files {
            if let Some(segment) = with_dead.get(&file.name) {
                *file = encode_live(&pinned, segment)?.0;
            }
        }
        Ok(BackupFiles { pinned, files, with_dead, encoded: Mutex::default() })
    }

    /// The last entry that the backup covers.
    pub fn last(&self) -> EntryId {
        self.pinned.snapshot.last
    }

    /// The snapshot file first, then the segments.
    pub fn files(&self) -> &[FileInfo] {
        &self.files
    }

    /// Reads up to `len` bytes of a file at `offset`. Blocks.
    pub fn read(&self, name: &str, offset: u64, len: usize) -> Result<Vec<u8>, StorageError> {
        let Some(segment) = self.with_dead.get(name) else {
            // The client would detect corruption too, but only finding it here starts a repair.
            if offset == 0 {
                self.pinned.verify(name)?;
            }
            return self.pinned.read_chunk(name, offset, len);
        };
        let mut encoded = self.encoded.lock();
        let file = match encoded.take().filter(|(known, _)| known == name) {
            Some(file) => file,
            None => (name.to_string(), encode_live(&self.pinned, segment)?.1),
        };
        let (_, bytes) = encoded.insert(file);
        let rest = usize::try_from(offset).ok().and_then(|at| bytes.get(at..)).unwrap_or_default();
        Ok(rest[..len.min(rest.len())].to_vec())
    }
}

/// A segment with only the events that the snapshot needs, and its bytes.
fn encode_live(
    pinned: &Pinned,
    segment: &Arc<Segment>,
) -> Result<(FileInfo, Vec<u8>), StorageError> {
    let name = &segment.info.file.name;
    let keys: Vec<PayloadKey> = segment.keys.both(&pinned.held).iter().collect();
    let read = pinned.guard.store.read_in(std::slice::from_ref(segment), &keys);
    let mut events = BTreeMap::new();
    for (key, found) in keys.into_iter().zip(read) {
        let missing =
            || StorageError::corrupt(format!("segment {name}"), format!("it lacks event {key}"));
        events.insert(key, found?.ok_or_else(missing)?);
    }
    let failed = || StorageError::io(format!("encoding {name} for a backup"));
    let memory = MemDisk::new();
    memory.make_dir(DIR).map_err(failed())?;
    let live = Segment::write_unsynced(&memory, name.clone(), &events)?;
    Ok((live.info.file.clone(), memory.read_all(&files::path(name)).map_err(failed())?))
}
