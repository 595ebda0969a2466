//! One machine on many nodes: what is acknowledged is on a majority's disks.
//!
//! The only place that knows openraft.
//!
//! ```text
//! submit ─► Proposer (intake, batches) ─► openraft ─► RaftLog ─► disk
//!                                           │  ▲
//!                              Peers (links)│  │serve_peer
//!                                           ▼  │
//! replies ◄─ StateMachine ◄──────────── committed entries      Office: tenure, leadership
//!             │ machine, payload cache, changes, audits          compaction: snapshot, purge
//! ```
//!
//! Invariants
//! - *Tenure.* A node serves only in a tenure that it began and applied; it is withdrawn at once
//!   when leadership, or the majority behind it, is lost ([`Leadership`]).
//! - *One answer per command*: applied, definitely refused, or unknown ([`ProposeError`]).
//! - *Apply never destroys* and never waits for the disk; the log is purged only up to the older
//!   of two retained snapshots, and every event still needed was relocated before.
//! - *Entries are encoded once*: the same bytes on disk, on the wire and in the payload cache.
//! - *Ids are never reused*: the next one follows from the configurations in the log.
//! - Nothing here uses a runtime, socket or disk directly: [`RaftRuntime`] ties ours and
//!   openraft's view of a runtime together, streams come from a `Net`.
//!
//! Left out: reads from a leader's lease (never trusted; [`Replica::linearize`] asks a majority).

mod changes;
mod disk;
mod election;
mod error;
mod member;
pub mod offline;
mod payload;
mod peer;
mod propose;
mod raft;
mod replica;
mod route;
mod shared_state;
mod snapshot;
#[cfg(test)]
mod tests;

pub use changes::Changes;
pub use disk::monitor::SpaceOptions;
pub use disk::space::DiskSpace;
pub use error::{MembershipError, ProposeError, StartError};
pub use member::{Leadership, Member, MemberInfo, ReplicaStatus, Role, SnapshotCounts};
pub use payload::lookup::PayloadError;
pub use payload::scrub::Pace;
pub use peer::serve::{PeerError, serve_peer};
pub use propose::proposer::Done;
pub use raft::config::{RaftRuntime, Timing};
pub use replica::{Options, Replica, start, start_with_protocol};
pub use route::{ClientRoute, LEADER_WAIT, route};
pub use shared_state::Audit;

// Former names, for programs that use them.
#[doc(hidden)]
pub use self::{ClientRoute as Route, DiskSpace as Room};
