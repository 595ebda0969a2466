//! Log entries and the bounds of a log.

use bytes::Bytes;

use crate::types::EntryId;

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub id: EntryId,
    /// The entry's type, which storage does not interpret.
    pub kind: u8,
    pub body: Bytes,
}

/// The bounds of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogState {
    /// The last entry purged.
    pub purged: Option<EntryId>,
    /// The last entry, or the last one purged if there is none after it.
    pub last: Option<EntryId>,
}
