//! Admin values that describe nodes, channels, membership and backups.

use serde::{Deserialize, Serialize};

use super::{AdminReport, BridgeReport, DeadLetterLedger};
use crate::types::{
    ChannelId, ClusterId, Name, NodeId, ProxyId, Qos, Seq, Side, Subscription, Tenure,
};

/// The result of an admin request, with the node that produced it and how fresh it is.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Answer<T> {
    /// The node that produced the answer: the leader, if the request was forwarded.
    pub answered_by: NodeId,
    /// That node's role at the time.
    pub role: Role,
    /// The latest tenure known to that node, or 0 if there was none.
    pub tenure: Tenure,
    /// The last log index that the node had applied.
    pub applied: u64,
    /// Whether the answer reflects everything acknowledged before the request was sent.
    pub linearizable: bool,
    /// An upper bound on the milliseconds since the node last heard from a leader; 0 if the answer
    /// is linearizable.
    pub stale_ms: u64,
    /// The result. In JSON its fields appear next to those above.
    #[serde(flatten)]
    pub value: T,
}

impl<T> Answer<T> {
    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Answer<U> {
        let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } = self;
        Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value: convert(value) }
    }
}

/// A backup that has begun on the answering node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupBegun {
    /// The backup's id on that node. It is valid until the backup ends or is idle for a minute.
    pub backup: u64,
    /// The backup covers the log at least up to this index.
    pub index: u64,
}

/// The origin and the files of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPlan {
    pub cluster_id: ClusterId,
    /// The node that the backup is taken from.
    pub node_id: NodeId,
    /// The index of the last log entry that the backup covers.
    pub last_index: u64,
    /// The Raft term of that entry.
    pub last_term: u64,
    /// The snapshot, followed by the segments that it refers to.
    pub files: Vec<BackupFile>,
}

/// A file of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFile {
    pub name: String,
    /// The file's length in bytes.
    pub len: u64,
    /// The CRC-32 of the whole file.
    pub crc: u32,
}

/// A piece of a backup's file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPiece {
    /// At most [`limits::BACKUP_PIECE_BYTES`](crate::types::limits::BACKUP_PIECE_BYTES) bytes in
    /// Base64. Empty beyond the end of the file.
    pub base64: String,
}

/// A node's role in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    /// Receives the log but does not vote yet.
    Learner,
    /// Stopped, quarantined or unreachable; [`NodeReport::state`] says which.
    Down,
}

impl Role {
    /// The stable name used in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Learner => "learner",
            Role::Down => "down",
        }
    }
}

impl std::fmt::Display for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

/// The result of `status`: all nodes, channels and bridges.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterStatus {
    pub cluster_id: ClusterId,
    /// The leader, if the answering node knows of one.
    pub leader: Option<NodeId>,
    /// The current Raft term.
    pub term: u64,
    pub nodes: Vec<NodeReport>,
    pub channels: Vec<ChannelReport>,
    pub bridges: Vec<BridgeReport>,
}

/// A node's status, reported by the node itself. For a node that does not answer, the asking node
/// fills in what it knows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeReport {
    pub id: NodeId,
    /// The node's client address.
    pub addr: String,
    pub role: Role,
    /// The node's health, for example `healthy`, `unreachable`, `catching up`, `stopping`,
    /// `quarantined: REASON`, `disk short` (running, but low on space), `memory short: DETAILS` or
    /// `disk full: REASON` (out of service until space is freed).
    pub state: String,
    /// The node's Raft term, or 0 if Raft is not running on it.
    pub term: u64,
    /// The leader, if the node knows of one.
    pub leader: Option<NodeId>,
    /// The node's tenure, if it is serving as the leader.
    pub tenure: Option<Tenure>,
    /// The last log index that the node has applied.
    pub applied: u64,
    /// The last log index that the node knows to be committed. For a node that is down, the last
    /// index that the leader knows it to have.
    pub committed: u64,
    /// The last log index covered by the node's snapshot, or 0 if it has none.
    pub snapshot_index: u64,
    /// The size of the Raft log.
    pub log_bytes: u64,
    /// The size of the event store.
    pub store_bytes: u64,
    /// The resident memory of the process.
    pub rss_bytes: u64,
    /// Free disk space, or 0 if not reported.
    pub free_bytes: u64,
    /// The node's release, or empty if not reported.
    pub release: String,
    /// The newest protocol version that the node offers, or 0 if not reported.
    pub protocol: u16,
    /// Snapshots sent and received.
    pub snapshots: SnapshotReport,
}

/// Counts of the snapshots that a node has sent and received since its process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
pub struct SnapshotReport {
    pub sent: u64,
    /// Bytes sent, including those of interrupted transfers.
    pub sent_bytes: u64,
    pub received: u64,
    pub received_bytes: u64,
    /// The progress of an incoming snapshot, in percent of its events.
    pub receiving: Option<u8>,
}

/// A channel with its ledger, settings and proxies.
///
/// Fields marked "leader only" are not replicated, and are zero or empty in answers of other nodes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChannelReport {
    pub id: ChannelId,
    pub name: Name,
    /// Events accepted since the channel was created.
    pub accepted: u64,
    /// Events that can still be read.
    pub retained: u64,
    /// The size of the retained events.
    pub retained_bytes: u64,
    /// Bytes of events that some durable proxy has not settled.
    pub pending_bytes: u64,
    /// Events accepted while no durable proxy existed.
    pub no_interest: u64,
    /// What it holds for its first proxy. Absent if it has a proxy, or if its settings say what it keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_for_proxy: Option<WaitingEvents>,
    /// Proxies deleted because they had no client for longer than their inactivity limit.
    pub expired_proxies: u64,
    /// The sequence of the newest event, or 0 if there is none.
    pub last_seq: Seq,
    /// The sequence of the oldest retained event.
    pub first_retained: Seq,
    /// The value of `pending_bytes` at which publishes are refused.
    pub max_queue_bytes: u64,
    /// The most events kept as history. History is the newest events, settled or not, within all
    /// three `history_` limits.
    pub history_events: u64,
    /// The most bytes kept as history.
    pub history_bytes: u64,
    /// The greatest age of history in milliseconds, or 0 for no limit.
    pub history_age_ms: u64,
    /// The QoS properties set on the channel.
    pub qos: Qos,
    /// The channel's consumer and supplier admins.
    pub admins: Vec<AdminReport>,
    /// The number of plain subscribers, which share the volatile default proxy. Leader only.
    pub subscribers: u64,
    /// Scheduler statistics of those subscribers. Leader only.
    pub subscriber_turns: Turns,
    /// The channel's dead-letter counts, or `None` if it has never had a dead letter.
    pub dead_letters: Option<DeadLetterLedger>,
    /// The channel's durable proxies.
    pub proxies: Vec<ProxyReport>,
    /// Whether events are kept only in the leader's memory. The counts then cover the current
    /// tenure.
    pub best_effort: bool,
    /// Changes with each erasure that searches a channel of this name. Absent before the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure_checksum: Option<u32>,
    /// The channel's lanes. Empty in `status`, which reports all channels at once.
    pub suppliers: Suppliers,
}

impl ChannelReport {
    /// Finds an admin by side and name.
    pub fn admin(&self, side: Side, name: &Name) -> Option<&AdminReport> {
        self.admins.iter().find(|admin| admin.side == side && admin.name == *name)
    }
}

/// The events that wait for a channel's first proxy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WaitingEvents {
    /// Their number.
    pub events: u64,
    /// Their size.
    pub bytes: u64,
    /// Their share of the nearest limit at which publishes are refused, a quota included.
    pub percent_of_limit: u64,
}

/// Scheduler statistics of a group of consumers in the current tenure.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Turns {
    /// The total number of turns that the group was given.
    pub turns: u64,
    /// The longest current wait for a turn, in milliseconds.
    pub waiting_ms: u64,
    /// The longest wait so far, in milliseconds.
    pub longest_wait_ms: u64,
}

/// The lanes of a channel. Connections and scheduler statistics are known to the leader only.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Suppliers {
    /// The number of lanes without a name, a setting or an admin of their own. Together they form
    /// the default proxy, and the next four fields describe them.
    pub shared_lanes: u64,
    /// How many shared lanes are connected.
    pub clients: u64,
    /// The total number of turns at the log that the shared lanes were given.
    pub turns: u64,
    /// The longest current wait for a turn, in milliseconds.
    pub waiting_ms: u64,
    /// The longest wait so far, in milliseconds.
    pub longest_wait_ms: u64,
    /// All other lanes.
    pub lanes: Vec<LaneReport>,
}

/// A lane: the state that a channel keeps for one supplier. The connection, polls and scheduler
/// statistics are known to the leader only.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LaneReport {
    /// The lane's id, such as `5.0`.
    pub lane: String,
    /// The lane's name, if it has one.
    pub name: Option<Name>,
    /// The supplier admin that the lane belongs to.
    pub admin: Name,
    /// The QoS properties set on the lane itself.
    pub qos: Qos,
    /// Whether the lane itself is suspended. It also accepts nothing while its admin is suspended,
    /// which the admin's report shows.
    pub suspended: bool,
    /// How often the lane has been opened.
    pub epoch: u32,
    /// The last lane sequence that was accepted or skipped, or 0 if there is none.
    pub last_sequence: u64,
    /// Whether the supplier is connected.
    pub connected: bool,
    /// Whether the supplier is a pull supplier, which the channel polls.
    pub pulled: bool,
    /// The number of polls on the current connection.
    pub polls: u64,
    /// The number of turns at the log that the lane was given.
    pub turns: u64,
    /// The current wait for a turn in milliseconds, or 0 if no publish is waiting.
    pub waiting_ms: u64,
    /// The longest wait so far, in milliseconds.
    pub longest_wait_ms: u64,
    /// Milliseconds since the lane was last used.
    pub idle_ms: u64,
}

/// A durable proxy with its ledger, in which `offered` is the sum of all outcomes and `pending`.
///
/// Fields marked "leader only" are not replicated, and are zero or empty in answers of other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ProxyReport {
    pub id: ProxyId,
    pub name: Name,
    /// Events offered to the proxy.
    pub offered: u64,
    pub acked: u64,
    pub filtered: u64,
    pub expired: u64,
    pub discarded: u64,
    pub dead_lettered: u64,
    pub skipped: u64,
    /// Events that are not settled yet.
    pub pending: u64,
    /// Events that were delivered and are neither settled nor returned. Leader only.
    pub in_flight: u64,
    /// The number of attached clients. Leader only.
    pub clients: u64,
    /// The effective lease of a delivery, in milliseconds.
    pub ack_wait_ms: u64,
    /// The effective number of failed deliveries after which an event is dead-lettered, or 0 for no
    /// limit.
    pub max_deliveries: u32,
    /// The effective limit on events that are in flight or await redelivery.
    pub max_in_flight: u32,
    /// The proxy is deleted after this many milliseconds without a client; 0 means never.
    pub inactivity_expiry_ms: u64,
    /// The last recorded time at which the proxy had a client, in microseconds since the Unix
    /// epoch.
    pub last_active_us: u64,
    /// Whether one client receives all events. The next three fields apply only then.
    pub exclusive: bool,
    /// The client that receives the events, as its client number and consumer handle.
    pub holder: Option<String>,
    /// The fencing token of the latest holder, or `None` if there has been none.
    pub fencing_token: Option<u64>,
    /// The standby clients, in order of arrival. Leader only.
    pub standby: Vec<String>,
    /// The consumer admin that the proxy belongs to.
    pub admin: Name,
    /// The QoS properties set on the proxy itself.
    pub qos: Qos,
    /// Whether the proxy itself is suspended. It also delivers nothing while its admin is
    /// suspended, which the admin's report shows.
    pub suspended: bool,
    /// The event types that the proxy subscribes to; empty means all. Its admin's subscription
    /// applies as well.
    pub types: Subscription,
    /// The number of turns that the scheduler gave the proxy. Leader only.
    pub turns: u64,
    /// The current wait for a turn in milliseconds, or 0 if the proxy has no work.
    pub waiting_ms: u64,
    /// The longest wait so far, in milliseconds.
    pub longest_wait_ms: u64,
}

/// A summary of one channel: a line of `channel ls`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChannelEntry {
    pub id: ChannelId,
    pub name: Name,
    /// The sequence of the newest event, or 0 if there is none.
    pub last_seq: Seq,
    /// Events that can still be read.
    pub retained: u64,
    /// The number of durable proxies, unless they are hidden.
    pub proxies: u64,
    /// Whether the caller has only the right `read`, which shows no proxies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proxies_hidden: bool,
    /// Whether events are kept only in the leader's memory.
    pub best_effort: bool,
}

/// All channels, sorted by name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChannelList {
    pub channels: Vec<ChannelEntry>,
}

/// The result of `audit`: whether all nodes have the same state at one log index.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Audit {
    /// The log index of the checkpoint.
    pub index: u64,
    /// Whether every member answered, all hashes are equal and all ledgers add up.
    pub equal: bool,
    pub nodes: Vec<NodeAudit>,
}

/// One node's audit result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeAudit {
    pub id: NodeId,
    /// The state hash as 16 hex digits, or `None` if the node did not answer or has not applied the
    /// checkpoint.
    pub hash: Option<String>,
    /// Whether the ledger of every proxy and channel adds up.
    pub ledger_ok: bool,
}

/// A member node and its addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Member {
    pub id: NodeId,
    pub peer_addr: String,
    pub client_addr: String,
    pub admin_addr: String,
}

/// A member with its role: a line of `cluster`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberEntry {
    pub id: NodeId,
    /// The member's client address.
    pub addr: String,
    pub peer_addr: String,
    pub admin_addr: String,
    pub role: Role,
    /// The last log index known to be replicated to the member. Only the leader knows it.
    pub matched: Option<u64>,
}

/// The members of the cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Members {
    pub members: Vec<MemberEntry>,
}

/// A cluster's id, leader and members, as a client or a joining node needs them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterInfo {
    pub cluster_id: ClusterId,
    pub leader: Option<Member>,
    pub members: Vec<Member>,
}

/// The result of `join`: the identity that the node starts with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    pub cluster_id: ClusterId,
    /// The node's id, which no other node has ever had.
    pub node_id: NodeId,
    pub members: Vec<Member>,
}

/// The result of a leadership transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Transferred {
    /// The new leader. If an election intervened, it may differ from the requested node.
    pub leader: NodeId,
    pub term: u64,
}
