//! The interface between the log writer and its storage: sled databases, or plain files.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use super::record::Record;
use crate::core::storage::error::StorageError;

/// A visitor that receives records until it breaks.
pub type Visit<'a> = dyn FnMut(Bytes) -> ControlFlow<()> + 'a;

/// Stores records in key order (first index, part). Only one thread writes.
pub trait Backend: Send {
    /// Visits all records in order. Ends with [`StorageError::Corrupt`] at an unreadable part.
    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<(), StorageError>;

    /// Appends records. They are durable after [`Backend::sync`].
    fn write(&mut self, records: &[Record]) -> Result<(), StorageError>;

    /// Makes everything written durable.
    fn sync(&mut self) -> Result<(), StorageError>;

    /// Removes all records with entries after `last` (all records if `None`), newest first. The
    /// record that straddles `last` is atomically replaced by `prefix`. Durable on return.
    fn truncate_after(
        &mut self,
        last: Option<u64>,
        prefix: Option<Record>,
    ) -> Result<(), StorageError>;

    /// May remove records whose entries all lie below `index`. Recovery ignores any that remain.
    fn drop_below(&mut self, index: u64) -> Result<(), StorageError>;

    /// Keeps the records after entry `index` apart from the earlier ones, so that [`Backend::drop_below`]
    /// can remove all of those.
    fn separate_after(&mut self, index: u64);

    /// Returns a reader of the same records, for use on any thread.
    fn reader(&self) -> Arc<dyn BackendReader>;

    /// Bytes of all records.
    fn bytes(&self) -> u64;

    /// Finishes background work; nothing is called afterwards.
    fn close(&mut self) {}
}

/// Reads synced records while the log is written.
pub trait BackendReader: Send + Sync {
    /// Visits records in order, starting at the first part of the record that holds entry `from`.
    fn read(&self, from: u64, visit: &mut Visit<'_>) -> Result<(), StorageError>;

    /// Frees what it keeps in memory for later reads. It may wait for the disk.
    fn release_memory(&self) {}
}
