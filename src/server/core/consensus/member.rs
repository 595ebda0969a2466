//! Cluster members, their roles, and the status that a replica reports.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::core::storage::Damage;
use crate::types::{NodeId, Tenure};

use super::disk::space::DiskSpace;

/// A node of the cluster: its id and addresses. An id is never reused for another disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    /// `host:port` for other members: consensus and relays.
    pub peer_addr: String,
    /// `host:port` for suppliers and consumers.
    pub client_addr: String,
    /// `host:port` for administration.
    pub admin_addr: String,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} at {}", self.id, self.peer_addr)
    }
}

/// A node's role in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Receives the log, has no vote.
    Learner,
    Follower,
    Candidate,
    Leader,
    /// Has stopped: shut down, or its storage failed.
    Stopped,
}

/// A member as the cluster's configuration knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    pub member: Member,
    /// Counts for the majority; otherwise it is a learner.
    pub voter: bool,
    /// Last log index known to be on its disk; known to the leader only.
    pub matched: Option<u64>,
}

/// This node's view of who leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    pub me: NodeId,
    /// The leader, if one is known.
    pub leader: Option<Member>,
    pub term: u64,
    /// Set while this node may serve clients: it leads and has applied its own `BeginTenure`.
    pub tenure: Option<Tenure>,
    /// This node became leader through a handover, not a failure.
    pub handed_over: bool,
    /// The cluster's committed configuration no longer has this node: it must stop.
    pub removed: bool,
}

/// Snapshots that a node has sent and received since it started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SnapshotCounts {
    pub sent: u64,
    /// Bytes that receivers have stored, including those of aborted transfers.
    pub sent_bytes: u64,
    pub received: u64,
    pub received_bytes: u64,
    /// Progress of the snapshot being received, in percent of its events.
    pub receiving: Option<u8>,
}

/// The state of this node's Raft replica and its storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub role: Role,
    pub term: u64,
    pub leader: Option<NodeId>,
    pub tenure: Option<Tenure>,
    /// Last log index applied to the machine here.
    pub applied: u64,
    /// Last log index here that is known to be on a majority's disks.
    pub committed: u64,
    /// The cluster's commit index, as last reported by the leader.
    pub committed_anywhere: u64,
    /// Last log index in the log here.
    pub last_log: u64,
    /// Last log index that was purged here.
    pub purged: u64,
    /// Last log index in the newest snapshot here.
    pub snapshot_index: u64,
    /// Bytes of log kept here.
    pub log_bytes: u64,
    /// Bytes of snapshots and segments here.
    pub store_bytes: u64,
    /// Bytes that the scrub has read since the start.
    pub scrubbed_bytes: u64,
    /// Damage found in the event store here.
    pub damage: Damage,
    /// Free space on this node's disk.
    pub room: DiskSpace,
    /// Snapshots sent and received.
    pub snapshots: SnapshotCounts,
    /// Why the node stopped taking part, if it did.
    pub failure: Option<String>,
}
