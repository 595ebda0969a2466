//! The stored part of the index of keys: a sorted set of channels, hashes of keys and sequences.
//!
//! It is derived from the events, so it has no journal, and is in no snapshot or backup. An entry only says
//! that an event once had a hash. A channel's *mark* says that no entry is missing before a sequence.

mod lsm;
mod memory;
mod runs;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use serde::{Deserialize, Serialize};

pub(crate) use self::lsm::LsmIndex;
pub(crate) use self::memory::MemoryIndex;
pub(crate) use self::runs::Runs;
use crate::types::{ChannelId, ClusterId, OrderKey, Seq};

/// The index's directory within the data directory.
pub const KEYS_DIR: &str = "keys";
/// A merge writes at most about this much before it frees its input.
pub(crate) const MERGE_BYTES_MAX: u64 = 256 << 20;

/// Entries in memory.
#[derive(Debug, Clone, Default)]
pub(crate) struct Entries(pub BTreeMap<ChannelId, Runs>);

/// What the stored entries cover. It is written together with them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Marks {
    pub cluster: ClusterId,
    /// The log index at which these were the indexed channels.
    pub applied: u64,
    /// For each, the first event that is still retained, and the mark. Entries of other channels, and those of
    /// earlier events, may be dropped.
    pub channels: BTreeMap<ChannelId, Range<Seq>>,
}

/// Asks for the first or the last entries of one hash.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    pub channel: ChannelId,
    pub key: OrderKey,
    /// Not empty.
    pub range: Range<Seq>,
    pub is_descending: bool,
    pub max: usize,
}

impl Query {
    /// Takes its answer from the ascending sequences of its range.
    fn take<T>(&self, found: impl DoubleEndedIterator<Item = T>) -> Vec<T> {
        if self.is_descending {
            found.rev().take(self.max).collect()
        } else {
            found.take(self.max).collect()
        }
    }
}

impl Entries {
    pub fn find(&self, query: &Query) -> Vec<Seq> {
        self.0.get(&query.channel).map(|runs| runs.find(query)).unwrap_or_default()
    }
}

/// What a store takes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    pub disk_bytes: u64,
    pub memory_bytes: u64,
    /// Whether a write must wait for [`KeyIndex::compact`].
    pub is_congested: bool,
}

/// Whether a store's error has its cause outside the store's files.
pub(crate) fn is_passing(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let causes = [Errno::NOSPC, Errno::DQUOT, Errno::FBIG, Errno::ROFS, Errno::MFILE, Errno::NFILE];
    // `lsm-tree` writes through `tempfile`, whose errors keep the system's number only in their text.
    let text = error.to_string();
    error.kind() == io::ErrorKind::OutOfMemory
        || causes.iter().any(|cause| text.starts_with(&io::Error::from(*cause).to_string()))
}

/// A store of entries. Except for `usage` and `events_per_write`, its calls block.
pub(crate) trait KeyIndex: Send + Sync {
    /// Opens the store, or opens it again after an error. Returns the marks of the last write, if there was one.
    fn open(&self) -> io::Result<Option<Marks>>;

    /// Adds entries and replaces the marks, durably and in one step.
    fn write(&self, entries: &Entries, marks: &Marks) -> io::Result<()>;

    fn find(&self, query: &Query) -> io::Result<Vec<Seq>>;

    /// Deletes the files that hold only channels which the marks no longer have. It needs no room, and must not run
    /// beside `compact`, which takes those channels out of the other files.
    fn drop_removed(&self) -> io::Result<()>;

    /// Merges some files. Returns whether there was anything to do.
    fn compact(&self) -> io::Result<bool>;

    /// Deletes all that is stored.
    fn delete(&self) -> io::Result<()>;

    fn usage(&self) -> Usage;

    /// How many events to collect for one write. A crash costs the time to read as many records again.
    fn events_per_write(&self) -> u64;
}
