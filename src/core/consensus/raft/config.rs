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
use crate::support::planted::{Bug, planted};

use super::responder::Callback;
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
pub(crate) type RaftPayload = openraft::EntryPayload<Proposal, u64, Member>;
pub(crate) type RaftEntry = openraft::Entry<RaftLeaderId, RaftPayload>;
pub(crate) type RaftMembership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<RaftLeaderId, u64, Member>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<RaftLeaderId, u64, Member>;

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
pub struct Replies(pub Vec<Reply>);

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

/// Timing of the consensus, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval between a leader's heartbeats.
    pub heartbeat_ms: u64,
    /// Lower bound of the election timeout.
    pub election_min_ms: u64,
    /// Upper bound of the election timeout. After a crash a follower may wait twice as long, so
    /// keep it at or below 500.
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

    /// openraft's configuration for this timing.
    pub(crate) fn raft_config(self) -> Result<Arc<openraft::Config>, openraft::ConfigError> {
        let mut config = openraft::Config {
            cluster_name: "aqueduct".to_string(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            install_snapshot_timeout: SNAPSHOT_STEP_MS,
            max_payload_entries: APPEND_ENTRIES_MAX,
            max_append_entries: Some(APPEND_ENTRIES_MAX),
            // A follower gets a snapshot only when the entries it needs are gone.
            replication_lag_threshold: u64::MAX >> 1,
            // Both are decided by bytes, in `compaction`.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX >> 1,
            enable_pre_vote: Some(true),
            // Several tenures in one term would otherwise begin without an election.
            enable_leader_restore: Some(false),
            // Lets a connected quorum elect although an old leader's heartbeats reach half of it.
            quorum_loss_probe_interval: Some(4 * self.election_max_ms),
            backoff: "20ms 40ms 80ms ..500ms".to_string(),
            ..openraft::Config::default()
        };
        if planted(Bug::SilenceWaitedOut) {
            config.election_timeout_min += self.election_max_ms;
            config.election_timeout_max += self.election_max_ms;
        }
        Ok(Arc::new(config.validate()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_timing_is_accepted() {
        let config = Timing::default().raft_config().unwrap();
        assert_eq!(config.heartbeat_interval, 80);
        assert_eq!(config.enable_leader_restore, Some(false));
    }
}
