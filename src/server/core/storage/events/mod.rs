//! The event store: payloads relocated out of the log, snapshots, and the manifest.
//!
//! ```text
//! events/MANIFEST                     lists the live files; replaced by one rename
//! events/snap-<node>-<number>         a snapshot: meta, machine, keys it needs from segments
//! events/seg-<node>-<number>          a segment: immutable, events found by payload key
//! events/page-<key>-<part>-<crc>      a segment with the events of one page; a snapshot lists it
//! ```
//!
//! * A file is *live* if the manifest or one of its snapshots lists it. Files are synced before they are
//!   listed, and unlisted files are deleted at open. So a snapshot and its segments become current atomically.
//! * A payload is deleted only when neither of the two retained snapshots needs it.
//! * File names are unique in the cluster, and an event has the same key on every node. So a
//!   snapshot transfer sends only the events that the receiver lacks.
//! * A damaged event fails only reads of that event. A damaged snapshot is replaced by the previous
//!   one, if the log still reaches back to it. Either makes the file a suspect ([`Damage`]) until
//!   it is rewritten ([`EventStore::examine`], [`EventStore::heal`]).
//!
//! All calls block. Consensus and the state machine interpret a snapshot's content.
//!
//! Once the event store exceeds 128 MiB, new segments are evicted from the page cache. Fresh pages
//! cost a virtual machine up to a third of its processor time.

mod backup;
mod compaction;
mod damage;
mod erasure;
mod files;
mod keys;
mod layout;
mod manifest;
mod orphans;
mod pages;
mod pinned;
mod reader;
pub mod record;
mod repair;
mod salvage;
mod scrub;
mod segment;
mod snapshot;
mod spill;
mod staging;
mod store;
#[cfg(test)]
mod tests;

mod writer;

pub(crate) use backup::BackupFiles;
pub(crate) use compaction::{APART_BYTES_MIN, is_wasteful};
pub use damage::Damage;
pub use files::{DIR as EVENTS_DIR, FileInfo, is_snapshot};
pub use keys::Keys;
pub(crate) use pages::{PageFile, page_of};
pub use pinned::Pinned;
pub use repair::{CorruptFile, CorruptSegment};
pub(crate) use salvage::intact_payloads;
pub use salvage::{Salvaged, SegmentSummary, salvage};
pub use snapshot::SnapshotInfo;
pub(crate) use snapshot::parse_snapshot;
pub use spill::SpillSegments;
pub use staging::{Received, Staging};
pub use store::EventStore;
pub use writer::SnapshotWriter;
