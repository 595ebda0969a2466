//! The journal: one small file that makes small appends durable without a flush of the backend.
//!
//! sled hands each flush to a pool of threads, and wakes all of them. For one small record that costs
//! more than the disk does. So such a record is given to the backend as always, but what is synced is
//! a copy in the journal. When the journal is full, the backend is synced, and the journal begins again.
//!
//! The file holds records from its start, each after its length (u32, little endian). A length of
//! zero ends them. Two rules keep recovery simple:
//!
//! * The record before the journal's first one is durable in the backend, so the chain of checksums
//!   shows whether the journal continues the backend.
//! * The journal is erased before the backend removes any record, so it cannot bring one back.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::files::frames;
use super::record::{self, Record};
use crate::core::storage::error::{StorageError, is_unreadable};
use crate::support::env::disk::{Disk, SyncedWriter};
use crate::support::planted::{Bug, planted};

const DIR: &str = "log";
/// The journal's path in the data directory.
pub const PATH: &str = "log/journal";
/// The size of the file. It also bounds what one flush of the backend has to make up for.
const FILE_BYTES: usize = 64 << 10;
/// A larger append would save too few flushes to be worth a second copy.
const APPEND_BYTES_MAX: usize = FILE_BYTES / 4;
const LENGTH_BYTES: usize = 4;

/// The open journal.
pub struct Journal {
    write_synced: SyncedWriter,
    /// Where the next record goes. `None` until the backend has synced a record for it to follow.
    offset: Option<usize>,
    /// The file has only zeros from here on.
    used: usize,
}

impl Journal {
    /// Creates the file and fills it with zeros, so that later syncs write no metadata.
    pub fn create(disk: &Arc<dyn Disk>) -> Result<Journal, StorageError> {
        let failed = || StorageError::io("creating the log's journal");
        disk.create(PATH, &vec![0; FILE_BYTES]).map_err(failed())?;
        disk.sync(PATH).and_then(|()| disk.sync_dir(DIR)).map_err(failed())?;
        let write_synced = disk.clone().synced_writer(PATH).map_err(failed())?;
        Ok(Journal { write_synced, offset: None, used: 0 })
    }

    /// Makes the records durable if they fit, and returns whether it did.
    pub fn append(&mut self, records: &[Record]) -> Result<bool, StorageError> {
        let len: usize = records.iter().map(|record| LENGTH_BYTES + record.bytes.len()).sum();
        let fits = |offset: &usize| offset + len + LENGTH_BYTES <= FILE_BYTES;
        let Some(offset) = self.offset.filter(|offset| len <= APPEND_BYTES_MAX && fits(offset))
        else {
            return Ok(false);
        };
        let mut bytes = Vec::with_capacity(len + LENGTH_BYTES);
        for record in records {
            bytes.extend_from_slice(&(record.bytes.len() as u32).to_le_bytes());
            bytes.extend_from_slice(&record.bytes);
        }
        bytes.extend_from_slice(&[0; LENGTH_BYTES]);
        self.used = self.used.max(offset + bytes.len());
        self.offset = Some(offset + len);
        self.write(offset, &bytes).map(|()| true)
    }

    /// Begins again, because the backend has just synced a new record and all before it.
    pub fn rewind(&mut self) {
        self.offset = Some(0);
    }

    /// Whether the backend has yet to sync some of its records.
    pub fn is_ahead(&self) -> bool {
        self.offset.is_some_and(|offset| offset > 0)
    }

    /// Erases all records, durably. The backend must have synced them.
    pub fn erase(&mut self) -> Result<(), StorageError> {
        self.offset = None;
        match std::mem::take(&mut self.used) {
            0 => Ok(()),
            used => self.write(0, &vec![0; used]),
        }
    }

    fn write(&self, offset: usize, bytes: &[u8]) -> Result<(), StorageError> {
        // A file system that copies on write needs space even here. The node then waits for it.
        let mut synced = (self.write_synced)(offset as u64, bytes)
            .map_err(|error| StorageError::io("writing the log's journal")(error))?;
        if planted(Bug::SyncRetried) {
            synced = synced.or_else(|_| (self.write_synced)(offset as u64, bytes)?);
        }
        synced.map_err(|error| StorageError::sync("syncing the log's journal")(error))
    }
}

/// The content of the journal that an earlier run has left, if there is one.
pub fn read(disk: &dyn Disk) -> Result<Option<Bytes>, StorageError> {
    match disk.read_all(PATH) {
        Ok(content) => Ok(Some(content.into())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if is_unreadable(&error) => {
            Err(StorageError::corrupt("the log's journal", error.to_string()))
        }
        Err(error) => Err(StorageError::io("reading the log's journal")(error)),
    }
}

/// The records in a journal's content that come after the entry `last`, up to the first damaged one.
pub fn records_after(content: &Bytes, last: u64) -> impl Iterator<Item = Record> {
    let intact = frames(content).map_while(|frame| {
        let bytes = frame.ok()?;
        let header = record::check(&bytes).ok()?;
        Some(Record { first: header.first, last: header.last(), part: header.part, bytes })
    });
    intact.filter(move |record| record.first > last)
}

/// Removes the journal, durably. The backend must have synced its records.
pub fn remove(disk: &dyn Disk) -> Result<(), StorageError> {
    let failed = StorageError::io("removing the log's journal");
    disk.remove(PATH).and_then(|()| disk.sync_dir(DIR)).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_without_space_is_a_full_disk_and_a_sync_without_space_is_not() {
        let failure = |write_synced: SyncedWriter| {
            Journal { write_synced, offset: None, used: 1 }.erase().unwrap_err()
        };
        assert!(failure(Box::new(|_, _| Err(io::ErrorKind::StorageFull.into()))).is_full());
        assert!(!failure(Box::new(|_, _| Ok(Err(io::ErrorKind::StorageFull.into())))).is_full());
    }
}
