//! openraft's type configuration, generic over the runtime, and its timing.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::{RaftTypeConfig, SnapshotPolicy};
use serde::{Deserialize, Serialize};

use crate::core::machine::Reply;
use crate::support::env;

use super::responder::Callback;
use crate::core::consensus::election::timeouts::STRETCH_MAX;
use crate::core::consensus::member::Member;

/// A runtime that can also run openraft: [`env::TokioRuntime`], or a simulated one.
pub trait RaftRuntime: env::Runtime {
    /// openraft's view of the same runtime.
    type Raft: openraft::AsyncRuntime;
}

impl RaftRuntime for env::TokioRuntime {
    type Raft = openraft_rt_tokio::TokioRuntime;
}

/// The types openraft works with.
pub struct Types<E>(PhantomData<fn() -> E>);

impl<E: RaftRuntime> RaftTypeConfig for Types<E> {
    type D = Proposal;
    type R = Replies;
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = RaftLeaderId;
    type Vote = RaftVote;
    type Membership = RaftMembership;
    type MembershipEdit = openraft::ChangeMembers<u64, Member>;
    type Payload = RaftPayload;
    type Entry = RaftEntry;
    type AsyncRuntime = E::Raft;
    type Responder<T>
        = Callback<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type RaftLeaderId = LeaderId<u64, u64>;
pub(crate) type RaftVote = openraft::Vote<RaftLeaderId>;
pub(crate) type RaftLogId = openraft::LogId<RaftLeaderId>;
pub(crate) type RaftPayload = openraft::EntryPayload<Proposal, RaftMembership>;
pub(crate) type RaftEntry = openraft::Entry<RaftLeaderId, RaftPayload>;
pub(crate) type RaftMembership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<RaftLeaderId, RaftMembership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<RaftLeaderId, RaftMembership>;

/// An encoded [`crate::core::machine::Batch`]: the same bytes on disk, on the wire and in the cache.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal(pub Bytes);

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The machine's answers to the commands of one entry, in order; empty for entries that carry
/// none.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Replies {
    /// openraft asks for serde's traits, but replies never leave their node.
    #[serde(skip)]
    pub all: Vec<Reply>,
}

// openraft requires these traits of its marker type; deriving them would require them of `E` too.
impl<E> Clone for Types<E> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<E> Copy for Types<E> {}
impl<E> Default for Types<E> {
    fn default() -> Self {
        Types(PhantomData)
    }
}
impl<E> fmt::Debug for Types<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Types")
    }
}
impl<E> PartialEq for Types<E> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
impl<E> Eq for Types<E> {}
impl<E> PartialOrd for Types<E> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl<E> Ord for Types<E> {
    fn cmp(&self, _: &Self) -> std::cmp::Ordering {
        std::cmp::Ordering::Equal
    }
}

/// Timing of the consensus, in milliseconds. Slow disks, links and processors stretch it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval between a leader's heartbeats.
    pub heartbeat_ms: u64,
    /// The shortest time that an election gets. A follower campaigns when its leader's lease and
    /// such a time have passed.
    pub election_min_ms: u64,
    /// The longest time that an election gets, and the length of a leader's lease.
    pub election_max_ms: u64,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing { heartbeat_ms: 80, election_min_ms: 250, election_max_ms: 500 }
    }
}

/// Entries in one append request. Their bytes are capped by the log reader and by the frame.
const APPEND_ENTRIES_MAX: u64 = 1024;
/// Longest wait for the answer to a snapshot chunk, in milliseconds.
const SNAPSHOT_STEP_MS: u64 = 30_000;

impl Timing {
    /// How long a leader or a quorum may be silent before it counts as lost.
    pub fn patience(&self) -> Duration {
        Duration::from_millis(2 * self.election_max_ms)
    }

    /// openraft's configuration. Its timers are off, and its own time limits are longer than ours
    /// can become: see [`crate::core::consensus::election::timer`].
    pub(crate) fn raft_config(self) -> Result<Arc<openraft::Config>, String> {
        let Timing { heartbeat_ms, election_min_ms, election_max_ms } = self;
        if !(1..election_min_ms).contains(&heartbeat_ms) || election_min_ms >= election_max_ms {
            return Err(format!("these times must rise from one to the next: {self:?}"));
        }
        let patience = self.patience().max(Timing::default().patience());
        let longest_ms = (2 * STRETCH_MAX * patience).as_millis() as u64;
        let config = openraft::Config {
            cluster_name: "aqueduct".to_string(),
            enable_heartbeat: false,
            enable_elect: false,
            heartbeat_interval: longest_ms,
            election_timeout_min: 2 * longest_ms,
            election_timeout_max: 4 * longest_ms,
            broadcast_submitted_on_append: Some(true),
            install_snapshot_timeout: SNAPSHOT_STEP_MS,
            max_payload_entries: APPEND_ENTRIES_MAX,
            max_append_entries: Some(APPEND_ENTRIES_MAX),

            // Both are decided by bytes, in `compaction`.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX >> 1,
            // A former leader would otherwise call an election at its start, without a poll.
            enable_leader_restore: Some(false),
            backoff: Some("20ms 40ms 80ms ..500ms".to_string()),
            ..openraft::Config::default()
        };
        config.validate().map(Arc::new).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_times_that_rise_are_accepted() {
        let config = Timing::default().raft_config().unwrap();
        assert_eq!(config.enable_leader_restore, Some(false));
        for heartbeat_ms in [0, 250] {
            assert!(Timing { heartbeat_ms, ..Timing::default() }.raft_config().is_err());
        }
        assert!(Timing { election_max_ms: 250, ..Timing::default() }.raft_config().is_err());
    }
}
