//! What can be done with the data of a node that does not run: begin a new incarnation of its
//! cluster with it, and look inside.
//!
//! ```text
//! recover   a data directory ─► survey (snapshot + log) ─┐
//!                                                        ├─► refound ─► a data directory
//! restore   a backup ─► verify ──────────────────────────┘
//! ```
//!
//! A new *incarnation* has a new cluster id and one member under a node id that the old cluster
//! never gave out. Its state is one snapshot that ends with an entry of its own: a configuration of
//! that member alone, one index and one term past everything that was found. So nothing of the old
//! cluster can be mistaken for it, in a handshake or in a log.

mod backup;
mod dump;
mod recover;
mod reinit;
mod replay;
mod restore;
#[cfg(test)]
mod tests;

use std::io;

use thiserror::Error;

pub use backup::{BackupHead, BackupReader, BackupWriter};
pub use dump::{
    Content, DumpedChannel, DumpedCommand, DumpedConsumer, DumpedEntry, DumpedPublish,
    DumpedRegisters, DumpedSegment, DumpedSnapshot, DumpedState, DumpedStore, LogFilter, LogItem,
    dump_log, dump_store,
};
pub use recover::{
    Destination, LogExtent, LostEvents, RecoveredChannel, Recovery, SourceNode, recover,
};
pub use restore::{Restored, restore};

use crate::storage::StorageError;

// Former names, for programs that use them.
#[doc(hidden)]
pub use self::{
    Destination as Target, DumpedChannel as ChannelInside, DumpedCommand as CommandInside,
    DumpedConsumer as ConsumerInside, DumpedEntry as EntryInside, DumpedPublish as PublishInside,
    DumpedRegisters as Registers, DumpedSegment as SegmentShown, DumpedSnapshot as SnapshotInside,
    DumpedState as StateInside, DumpedStore as StoreInside, LogExtent as Known, LostEvents as Lost,
    RecoveredChannel as ChannelLeft, SourceNode as Origin,
};

/// Why nothing was made of it.
#[derive(Debug, Error)]
pub enum OfflineError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// No state can be put together.
    #[error("nothing can be recovered from {dir}: {reason}")]
    Nothing { dir: String, reason: String },
    /// A newer build wrote it.
    #[error("{what}: a newer build wrote it; use that build")]
    Newer { what: String },
    /// The state that was put together does not hold.
    #[error("{0}; nothing was changed")]
    Unsound(String),
    /// The directories cannot be exchanged.
    #[error(
        "the new directory could not be put in the place of the old one: {error}. A mount point \
         cannot be replaced: write to another directory with --into"
    )]
    NotReplaced { error: StorageError },
}

impl From<io::Error> for OfflineError {
    fn from(error: io::Error) -> OfflineError {
        OfflineError::Unsound(error.to_string())
    }
}
