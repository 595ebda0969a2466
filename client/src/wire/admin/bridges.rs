//! Admin values that describe bridges.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, Direction, Name, NodeId, Qos, Subscription};

/// A bridge's definition and status.
///
/// The counters from `sent` to `dead_lettered` start at zero with each leader.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BridgeReport {
    pub name: Name,
    /// The cluster at the other end, or `None` before the first contact.
    pub peer_cluster: Option<ClusterId>,
    /// One of `connecting`, `running`, `standby` (another bridge forwards its exports), `blocked`
    /// (a leg cannot proceed), `replaced` (one of the clusters differs from that of the first
    /// contact), `paused` and `unknown` (the answering node does not run the bridge).
    pub state: String,
    /// The node that runs the bridge: the leader, if one is known.
    pub leader_node: Option<NodeId>,
    /// Events waiting to be forwarded, over all legs. For imports, as last reported by the peer.
    pub lag_events: u64,
    /// The age of the oldest waiting event, in seconds.
    pub lag_s: f64,
    /// Events sent to the destination.
    pub sent: u64,
    /// Events accepted by the destination and acknowledged at the source.
    pub settled: u64,
    /// Settled events that the destination already had.
    pub deduplicated: u64,
    /// Events not forwarded because they had already passed through the destination.
    pub echo_refused: u64,
    /// Events not forwarded because they are addressed to other clusters.
    pub addressed_elsewhere: u64,
    /// Events not forwarded because they had reached the hop limit.
    pub hops_refused: u64,
    /// Events that the destination rejected permanently. They are dead letters at the source.
    pub dead_lettered: u64,
    /// Bytes of events that type patterns filtered out at the source, over all legs.
    pub bytes_saved: u64,
    /// How often an import found its proxy at the peer deleted, since the first contact. Events
    /// that the peer did not retain until the proxy was recreated are missing here.
    #[serde(default)]
    pub proxies_lost: u64,
    /// The most recent error, even if it has been resolved.
    pub last_error: Option<String>,
    /// The peer's addresses.
    pub servers: Vec<String>,
    pub legs: Vec<LegReport>,
    /// Maps priorities at the source to priorities at the destination.
    pub priorities: BTreeMap<String, i16>,
    /// The QoS properties of the bridge's source proxies.
    pub qos: Qos,
    /// The name by which events address this cluster.
    pub known_as: Option<Name>,
    /// The bridge whose exports this one takes over while that one is disconnected.
    pub standby_for: Option<Name>,
}

/// One leg of a bridge: the flow between one pair of channels in one direction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LegReport {
    /// Whether the leg exports or imports.
    pub way: Direction,
    /// The channel in this cluster.
    pub local: Name,
    /// The channel at the peer.
    pub remote: Name,
    /// The event types that are forwarded; empty means all.
    pub types: Subscription,
    /// The durable proxy at the source where events wait.
    pub proxy: Name,
    /// Events waiting to be forwarded.
    pub lag_events: u64,
    /// The age of the oldest waiting event, in seconds.
    pub lag_s: f64,
    /// Bytes of events that `types` has filtered out since the proxy was created. For an import, as
    /// last reported by the peer.
    pub bytes_saved: u64,
    /// Why the leg is blocked. `None` does not imply that the bridge is connected.
    pub blocked: Option<String>,
}

/// All bridges, sorted by name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BridgeList {
    pub bridges: Vec<BridgeReport>,
}

/// A change to an existing bridge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BridgeChange {
    /// Stops forwarding. Events wait at the source proxies.
    Pause,
    /// Continues after a pause.
    Resume,
    /// Forgets the clusters of the first contact, and binds the bridge to those at its ends now.
    Reseed,
}

/// The result of removing a bridge.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BridgeRemoved {
    pub name: Name,
    /// Proxies at the peer whose removal was not confirmed, as `CHANNEL/PROXY`. They keep
    /// accumulating events until they are removed there.
    pub left_at_peer: Vec<String>,
}
