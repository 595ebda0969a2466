//! A cluster's data outside a running node: backups, archives, recovery, restore and dumps.
//!
//! ```text
//! recover   a data directory ─► replay (snapshot + log) ─┐
//!                                                        ├─► reinit ─► a data directory
//! restore   a backup ─► verify ─► an archive's log ──────┘
//! ```
//!
//! Recovery and restore create a new *incarnation* of the cluster, with a new cluster id and a
//! single member whose node id the old cluster never assigned. Its state is one snapshot. That
//! snapshot ends with a new entry: a configuration of that member alone, one index and one term
//! past everything found. Handshakes and logs therefore cannot confuse the old cluster with the new
//! one. The new cluster is held until an operator releases it.

mod archive;
mod archive_piece;
mod archive_replay;
mod backup;
mod dump;
#[cfg(fuzzing)]
pub mod fuzz;
mod held;
mod later_erasures;
mod recover;
mod reinit;
mod replay;
mod restore;
mod salvage;
#[cfg(test)]
mod tests;

use std::io;

use thiserror::Error;

pub use archive::{ArchivedBase, ArchivedEntry, ArchivedLog, LogTime, is_archived_record};
pub use archive_replay::{ArchiveReplay, Observer, ReplayError};
pub use backup::{BackupHead, BackupReader, BackupWriter};
pub use dump::{
    Content, DumpedChannel, DumpedCommand, DumpedConsumer, DumpedEntry, DumpedPublish,
    DumpedRegisters, DumpedSegment, DumpedSnapshot, DumpedState, DumpedStore, LogFilter, LogItem,
    dump_log, dump_store,
};
pub use held::held_in;
pub use later_erasures::{ErasureReport, LaterErasures};
pub use recover::recover_as;
pub use recover::{
    Destination, LogExtent, LostEvents, RecoveredChannel, Recovery, SourceNode, recover,
};
pub use reinit::NewCluster;
pub use restore::{Installing, RestoreReport, Restoring};
pub use restore::{Restored, restore};
pub use salvage::Salvage;

use crate::core::storage::StorageError;

/// Why an offline operation failed.
#[derive(Debug, Error)]
pub enum OfflineError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Neither a snapshot nor the log yields a state.
    #[error("nothing can be recovered from {dir}: {reason}")]
    Nothing { dir: String, reason: String },
    /// A newer build wrote the data.
    #[error("{what}: a newer build wrote it; use that build")]
    Newer { what: String },
    /// The data or the rebuilt state failed a consistency check.
    #[error("{0}; nothing was changed")]
    Unsound(String),
}

impl From<io::Error> for OfflineError {
    fn from(error: io::Error) -> OfflineError {
        OfflineError::Unsound(error.to_string())
    }
}
