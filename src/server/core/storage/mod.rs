//! A node's data directory: its layout, and its recovery after a crash or damage.
//!
//! ```text
//! LOCK                  advisory lock: one node per directory
//! identity.{a,b}        registers (two checksummed slots each): the owning node and cluster,
//! vote.{a,b}            the Raft vote,
//! floor.{a,b}           the last log entry purged,
//! mark.{a,b}            how far the log was durable (high-water mark)
//! ballast               reserved space, freed when the disk is full
//! log/                  the Raft log: sled databases (plain files in a simulation)
//! events/               event store: segments, snapshots, manifest
//! keys/                 the index of keys, which is derived from the events
//! ```
//!
//! Invariants
//! * Acknowledged data survives a crash; unacknowledged data may or may not.
//! * Damage is harmless, repaired or reported; it never changes an answer. Unrepairable damage to
//!   acknowledged data gives [`Opened::Quarantined`]: no log is returned, so the node can neither
//!   vote nor serve, and the files are kept for investigation. (sled may truncate a damaged
//!   database when it opens it; the high-water mark reveals that.)
//! * One thread writes the log; every other call here blocks its caller.
//!
//! Known limit: the mark is raised up to 100 ms after the log's sync. Damage to entries
//! acknowledged within that time before a crash looks like an unfinished write.
//!
//! Callers fetch damaged events from peers, pace the scrub, and interpret the stored bytes.

mod ballast;
mod clearing;
pub(crate) mod diverged;
mod error;
pub mod events;
mod format;
mod fresh;
mod identity;
mod inspect;
pub(crate) mod key_index;
mod lock;
pub mod log;
mod nested_staging;
mod open;
pub mod register;
mod register_check;
#[cfg(test)]
mod tests;

pub use ballast::{BALLAST, Ballast};
pub use clearing::{clear, finish_clearing};
pub use error::StorageError;
pub(crate) use events::BackupFiles;
pub(crate) use events::PageFile;
pub use events::{
    CorruptFile, CorruptSegment, Damage, EventStore, FileInfo, Keys, Pinned, Received, Salvaged,
    SegmentSummary, SnapshotInfo, SnapshotWriter, SpillSegments, Staging,
};
pub use fresh::NewDataDir;
pub use identity::{Identity, Owner};
pub use inspect::{Inspector, Register as RegisterLook};
pub use lock::Released;
pub(crate) use lock::write_probe;
pub use log::{Done, Entry, HighWaterMark, LogPiece, LogStore, WriterMode};
pub(crate) use nested_staging::{NestedStaging, finish_moving};
pub use open::{Opened, Options, Storage, is_in_use, open, open_on, peek};
pub use register_check::Registers;
