//! The Raft log: one ordered writer, group commit, and a tail in memory.
//!
//! ```text
//! append ─► tail (readable at once) ─► queue ─► Writer: pack, write, sync ─► callbacks, in order
//! vote, truncate, purge ──────────────┘              │
//!                                                 Backend: sled databases, or plain files
//! ```
//!
//! * All changes go through one queue and one writer, in order.
//! * A callback with `Ok` means durable. After the first failure every operation fails. A failed
//!   sync is never retried, because the kernel may have dropped the pages.
//! * A small append is durable in the [journal] first, and in the backend later.
//! * The high-water mark is raised only after a sync, and lowered durably before a truncation. A
//!   log that is shorter than its mark has lost acknowledged entries, and the node is quarantined.
//! * The purge floor (the id of the last purged entry) is durable before any entry is deleted.
//!
//! Entries are opaque here; consensus interprets them.

mod backend;
mod database;
mod database_set;
mod entry;
mod files;
mod inspect;
mod journal;
mod mark;
mod record;
mod recovery;
mod shared;
mod sled;
mod store;
mod sync_times;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

pub use entry::Entry;
#[cfg(test)]
pub use entry::LogState;
pub use inspect::LogPiece;
pub use shared::Done;
pub use store::{LogStore, WriterMode};
pub use writer::HighWaterMark;

pub(super) use backend::Backend;
pub(super) use files::FileBackend;
pub(super) use inspect::LogInspector;
pub(super) use recovery::{Recovered, recover};
pub(super) use sled::{SledBackend, SledOptions};
pub(super) use writer::{Registers, read_floor, read_mark};
