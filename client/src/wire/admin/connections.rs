//! Admin values that describe the connected clients.

use serde::{Deserialize, Serialize};

use crate::types::{Identity, Name, NodeId};

/// The result of `connections`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ConnectionList {
    /// The connections by node, the oldest first.
    pub connections: Vec<ConnectionReport>,
    /// The nodes whose connections are missing from the list.
    pub unanswered: Vec<UnansweredNode>,
}

/// A node that did not list its connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UnansweredNode {
    pub node: NodeId,
    /// Why not: it cannot be reached, or is out of service.
    pub reason: String,
}

impl UnansweredNode {
    /// The entry of `node`.
    pub fn new(node: NodeId, reason: String) -> UnansweredNode {
        UnansweredNode { node, reason }
    }
}

/// One connection of a client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ConnectionReport {
    /// The id that `close_connection` takes. No other connection of the cluster ever has it.
    pub id: String,
    /// The user: `root` for the client token, and the name of its admins for a member cluster.
    pub user: String,
    /// Who acts as that user, if the client has presented a JWT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
    /// The name that the client gave itself. It may contain any characters.
    pub name: String,
    /// The client's own address, also if another node relays it.
    pub addr: String,
    /// How the client is connected, such as `tcp` or `tls`.
    pub adapter: String,
    /// `data` for a client that publishes or consumes, `admin` for an admin client, and `http` for a
    /// connection to the HTTP port.
    pub kind: String,
    /// The node that serves the connection. For `data` this is the leader.
    pub node: NodeId,
    /// The node that the client is connected to, if that relays it to the leader.
    pub via: Option<NodeId>,
    /// The time since the connection was opened, in milliseconds.
    pub age_ms: u64,
    /// The number of its open lanes.
    pub lanes: u64,
    /// The first [`ConnectionReport::LISTED_MAX`] of these lanes.
    pub publishes: Vec<ConnectionLane>,
    /// The number of its consumers.
    pub consumers: u64,
    /// The first [`ConnectionReport::LISTED_MAX`] of these consumers.
    pub consumes: Vec<ConnectionConsumer>,
    /// The number of events in flight at all its consumers.
    pub in_flight: u64,
}

impl ConnectionReport {
    /// The most lanes, and the most consumers, that a report lists. Its counts cover all of them.
    pub const LISTED_MAX: usize = 32;
}

/// A lane that a connection has open.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ConnectionLane {
    pub channel: Name,
    /// The lane's id, such as `5.0`.
    pub lane: String,
    /// The lane's name, if it has one.
    pub name: Option<Name>,
}

impl ConnectionLane {
    /// The entry of a lane of `channel`.
    pub fn new(channel: Name, lane: String, name: Option<Name>) -> ConnectionLane {
        ConnectionLane { channel, lane, name }
    }
}

/// A consumer of a connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ConnectionConsumer {
    pub channel: Name,
    /// The durable proxy, or `None` for a plain subscriber.
    pub proxy: Option<Name>,
    /// The number of events that it was delivered and has not settled. 0 for a plain subscriber,
    /// which settles nothing.
    pub in_flight: u64,
}

impl ConnectionConsumer {
    /// The entry of a consumer of `channel`.
    pub fn new(channel: Name, proxy: Option<Name>, in_flight: u64) -> ConnectionConsumer {
        ConnectionConsumer { channel, proxy, in_flight }
    }
}
