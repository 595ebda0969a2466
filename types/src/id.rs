//! Identifiers and timestamps. Numeric ids are never reused, although names may be.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The position of an event in its channel. Sequences start at 1, have no gaps, and are assigned
/// when the publish is applied.
pub type Seq = u64;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

id!(
    /// The id of a node in a cluster. A node that lost its disk rejoins under a new id.
    NodeId
);
id!(
    /// The id of a channel, assigned when the channel is created.
    ChannelId
);

impl ChannelId {
    /// The id of `@system` in every cluster, so that the other channels get the ids that they would
    /// have without it. It is the greatest number that is exact in JSON.
    pub const SYSTEM: ChannelId = ChannelId((1 << 53) - 1);
}

id!(
    /// The id of a proxy, unique in the cluster. A proxy holds the state of one consumer or
    /// supplier in a channel.
    ProxyId
);
id!(
    /// The id of a bridge to another cluster. A bridge recreated under the same name gets a new id.
    BridgeId
);
id!(
    /// One leader's period of leadership, identified by the log index of its `BeginTenure` entry. It is
    /// the fencing token for everything that leader does. 0 means that there has been no leader
    /// yet.
    Tenure
);
id!(
    /// Replicated time in microseconds since the Unix epoch, carried by log entries. It never
    /// decreases along the log, and follows wall time only loosely.
    Timestamp
);

impl Timestamp {
    /// Adds `millis` milliseconds, saturating.
    pub fn plus_millis(self, millis: u64) -> Timestamp {
        Timestamp(self.0.saturating_add(millis.saturating_mul(1000)))
    }

    /// The milliseconds elapsed since `earlier`, or 0 if `earlier` is later.
    pub fn millis_since(self, earlier: Timestamp) -> u64 {
        self.0.saturating_sub(earlier.0) / 1000
    }
}

/// The id of a cluster, chosen at random at bootstrap and displayed as 16 hex digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ClusterId(pub u64);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl From<ClusterId> for String {
    fn from(id: ClusterId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for ClusterId {
    type Error = String;

    fn try_from(text: String) -> Result<ClusterId, String> {
        u64::from_str_radix(&text, 16)
            .map(ClusterId)
            .map_err(|_| format!("'{text}' is not a cluster id: expected 16 hex digits"))
    }
}

/// The Raft group that a key or peer message belongs to. A cluster has only group 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GroupId(pub u32);

/// The permanent key of an event's payload: the log entry that carried it, and its position there.
/// The key stays the same when storage moves the bytes from the log to a segment.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct PayloadKey {
    /// The Raft log index of the entry.
    pub index: u64,
    /// The position among the entry's events, from 0.
    pub position: u32,
}

impl fmt::Display for PayloadKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.index, self.position)
    }
}

/// The id of a lane, which is one supplier's numbered stream of events. The id is the log position
/// of the command that created the lane, displayed as `index.position`.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LaneId {
    /// The Raft log index of the entry that created the lane.
    pub index: u64,
    /// The position of the creating command in that entry, from 0.
    pub position: u32,
}

impl fmt::Display for LaneId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.index, self.position)
    }
}

/// Identifies one request to open a lane. It lets the cluster distinguish a takeover from a delayed
/// request that the same client has since repeated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Opener {
    /// The client's id, chosen at random when the client starts.
    pub client: u64,
    /// Increases with every open request of the client, across all its lanes and connections.
    pub attempt: u64,
}

impl Opener {
    /// Whether `other` is this request or an earlier one of the same client.
    pub fn overtakes(&self, other: Opener) -> bool {
        self.client == other.client && self.attempt >= other.attempt
    }
}

/// Identifies a consumer across reconnections.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ConsumerIdentity {
    /// The client's id, chosen at random when the client starts.
    pub client: u64,
    /// The consumer's number within the client.
    pub consumer: u32,
}

impl fmt::Display for ConsumerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{:016x}.{}", self.client, self.consumer))
    }
}

/// Identifies a Raft log entry by its term, proposer and index.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct EntryId {
    /// The Raft term.
    pub term: u64,
    /// The leader that proposed the entry. Several leaders can share a term.
    pub node: NodeId,
    /// The position in the log.
    pub index: u64,
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "T{}-N{}.{}", self.term, self.node, self.index)
    }
}
