//! Replicates the state machine with Raft: an acknowledged command is on a majority's disks.
//!
//! This is the only module that uses openraft.
//!
//! ```text
//! submit ─► Proposer (intake, batches) ─► openraft ─► RaftLog ─► disk
//!                                           │  ▲
//!                              Peers (links)│  │serve_peer
//!                                           ▼  │
//! replies ◄─ StateMachine ◄──────────── committed entries      election: tenure, leadership
//!             │ machine, payload cache, changes, audits          compaction: snapshot, purge
//! ```
//!
//! Invariants
//! - *Tenure.* A node serves only in a tenure that it began and applied. The tenure ends as soon as
//!   leadership or the quorum is lost ([`Leadership`]).
//! - *One answer per command*: applied, definitely refused, or unknown ([`ProposeError`]).
//! - *Applying an entry deletes nothing* and never waits for the disk. The log is purged only up to
//!   the older of two retained snapshots, after its live events were copied to the event store.
//! - *Entries are encoded once*: the same bytes on disk, on the wire and in the payload cache.
//! - *Ids are never reused*: the next one follows from the configurations in the log.
//! - *No direct I/O*: tasks and time come from a [`RaftRuntime`], which pairs our runtime with
//!   openraft's, and connections come from a `Net`.
//!
//! Reads never rely on the leader's lease: [`Replica::linearize`] asks a majority.
//!
//! Timing and memory
//! - Settlements wait up to 5 ms for the next entry of events.
//! - A new leader probes its followers with entry ids only, and reads entries from the disk only
//!   for a follower that lacks them.
//! - The log's tail in memory grows to eight times `log_tail_bytes` for a lagging follower, because
//!   the disk serves it more slowly than the log grows at full load.

mod archiving;
mod catch_up;
mod changes;
mod disk;
mod divergence;
mod election;
mod error;
mod level;
mod member;
mod memory;
mod payload;
mod peer;
mod propose;
mod raft;
mod replica;
mod route;
mod shared_state;
mod snapshot;
pub(crate) mod stored;
#[cfg(test)]
pub(crate) mod tests;
mod timings;

pub(crate) use changes::ChangeHub;
pub use changes::Changes;
pub use disk::monitor::SpaceOptions;
#[cfg(test)]
pub use disk::space::DiskSpace;
pub(crate) use divergence::KeyEntry;
pub(crate) use election::participation::Participation;
pub(crate) use election::preparation::Prepare;
pub(crate) use election::timeouts::Cause;
pub use error::{MembershipError, ProposeError, StartError};
pub(crate) use level::BEGIN_NEWEST;
#[cfg(test)]
pub(crate) use level::tenure_commands;
pub use member::{Leadership, Member, MemberInfo, ReplicaStatus, Role, SnapshotCounts};
pub use payload::lookup::PayloadError;
pub use payload::scrub::Pace;
pub use peer::serve::serve_peer;
pub use raft::config::{RaftRuntime, Timing};
pub(crate) use replica::PageCounts;
pub(crate) use replica::PageError;
pub(crate) use replica::RoundTrip;
pub use replica::{Options, Replica, start};
pub use route::{ClientRoute, LEADER_WAIT, route};
pub use timings::{Timings, TimingsPoll, TimingsRecorder, Waits};
