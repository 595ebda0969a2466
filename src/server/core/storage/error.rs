//! Storage errors, distinguished by what the caller must do about them.

use std::io;
use std::sync::Arc;

use thiserror::Error;

use crate::types::{ClusterId, NodeId, PayloadKey};

/// Why storage refused or failed. Cheap to clone, because every waiter receives a copy.
#[derive(Debug, Clone, Error)]
pub enum StorageError {
    /// The operating system refused. Nothing written afterwards is acknowledged.
    #[error("{what} failed: {error}; check the path, its permissions and the disk")]
    Io { what: String, error: Arc<io::Error> },
    /// The disk is full. Like every log failure this is permanent for the open log: the node stops,
    /// and restarts when there is space.
    #[error("{what} failed: the disk is full; free some space")]
    Full { what: String },
    /// Bytes on disk are not what was written.
    #[error("{what} is damaged: {detail}")]
    Corrupt { what: String, detail: String },
    /// The payload of one event is damaged; a peer may have it intact.
    #[error("payload {key} is damaged on disk: {detail}; a running node fetches it from a member")]
    CorruptEvent { key: PayloadKey, detail: String },
    /// Another process works on the directory.
    #[error(
        "{dir} is in use by another node or command; stop that first (no two share a directory)"
    )]
    Locked { dir: String },
    /// The directory was deleted, moved or replaced under the running node.
    #[error(
        "the data directory {dir} was deleted, moved or replaced while this node was running: nothing \
         more is acknowledged; restore the directory and start the node again, or let another node join"
    )]
    Gone { dir: String },
    /// The directory belongs to another node or cluster.
    #[error(
        "{dir} belongs to node {found_node} of cluster {found_cluster}, not to node {node} of \
         cluster {cluster}; choose another directory"
    )]
    Foreign {
        dir: String,
        found_cluster: ClusterId,
        found_node: NodeId,
        cluster: ClusterId,
        node: NodeId,
    },
    /// A newer build wrote the data. This is not damage, and nothing may be deleted because of it.
    #[error(
        "{what} has format {found}, this build reads up to {known}: a newer build wrote it; use \
         that build, or a newer one"
    )]
    NewerFormat { what: String, found: u32, known: u32 },
    /// The directory has an old format that this build no longer reads.
    #[error(
        "{dir} has format {found}, this build reads {known} only; start with the build that wrote \
         it, or with an empty directory"
    )]
    OlderFormat { dir: String, found: u32, known: u32 },
    /// There is no node in the directory and none was to be created.
    #[error(
        "{dir} holds no node: name the data directory of one, or bootstrap a cluster or join one"
    )]
    Empty { dir: String },
    /// The path for a new directory is not empty.
    #[error("{dir} is not empty; name an empty directory, or one that does not exist yet")]
    Occupied { dir: String },
    /// The log does not hold these entries (purged, or never written).
    #[error("log entries from {from} are not in the log, which holds {first}..={last}")]
    Absent { from: u64, first: u64, last: u64 },
    /// Appended entries do not continue the log: a fault of the caller.
    #[error("entry {found} does not continue the log, which expects {expected}")]
    Hole { expected: u64, found: u64 },
    /// A limit of the formats is exceeded: a fault of the caller.
    #[error("{what} has {bytes} bytes, at most {max} are possible")]
    TooLarge { what: String, bytes: usize, max: usize },
    /// A file offered by a peer is not one that was announced.
    #[error("file {0} is not part of this transfer")]
    UnknownFile(String),
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
}

impl StorageError {
    /// An operating-system error while doing `what`.
    pub fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> StorageError {
        let what = what.into();
        move |error| match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                StorageError::Full { what }
            }
            _ => StorageError::Io { what, error: Arc::new(error) },
        }
    }

    /// A failed sync while doing `what`. Never [`StorageError::Full`], even for lack of space: the
    /// kernel may have dropped the unwritten pages, so the caller must not continue.
    pub fn sync(what: impl Into<String>) -> impl FnOnce(io::Error) -> StorageError {
        let what = what.into();
        move |error| StorageError::Io { what, error: Arc::new(error) }
    }

    /// A format that this build does not know.
    pub fn newer(what: impl Into<String>, found: u32, known: u32) -> StorageError {
        StorageError::NewerFormat { what: what.into(), found, known }
    }

    /// Damage found in `what`.
    pub fn corrupt(what: impl Into<String>, detail: impl Into<String>) -> StorageError {
        StorageError::Corrupt { what: what.into(), detail: detail.into() }
    }

    /// Whether the error is only a lack of disk space.
    pub fn is_full(&self) -> bool {
        matches!(self, StorageError::Full { .. })
    }

    /// Returns the storage error that an [`io::Error`] wraps, if any.
    pub fn within(error: &io::Error) -> Option<&StorageError> {
        error.get_ref().and_then(|inner| inner.downcast_ref())
    }

    /// Whether data on disk is damaged.
    pub fn is_corruption(&self) -> bool {
        matches!(self, StorageError::Corrupt { .. } | StorageError::CorruptEvent { .. })
    }
}

/// Whether the device failed to read. Unreadable data is treated like corrupt data.
pub(super) fn is_unreadable(error: &io::Error) -> bool {
    /// The same number on Linux and macOS.
    const EIO: i32 = 5;
    error.raw_os_error() == Some(EIO)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn want_of_room_is_told_from_a_failed_sync() {
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        let quota = io::Error::from(io::ErrorKind::QuotaExceeded);
        assert!(StorageError::io("a")(full()).is_full() && StorageError::io("a")(quota).is_full());
        assert!(!StorageError::sync("a")(full()).is_full());
        assert!(!StorageError::io("a")(io::Error::from_raw_os_error(5)).is_full());
        let wrapped = io::Error::other(StorageError::io("a")(full()));
        assert!(StorageError::within(&wrapped).is_some_and(StorageError::is_full));
        assert!(StorageError::within(&full()).is_none());
    }
}
