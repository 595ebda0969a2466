//! Admin values that describe bridges.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, Direction, Name, NodeId, Qos, Rejection, Subscription};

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
    /// Due events that wait to be forwarded, over all legs. For imports, as last reported by the peer.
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
    /// Events that had reached the hop limit, or that a member may not pass on. They are dead letters
    /// at the source.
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

/// What `bridges` does not say about each bridge, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BridgeDetailList {
    /// The details by the name of their bridge.
    pub bridges: BTreeMap<Name, BridgeDetails>,
}

/// The part of a bridge's status that [`BridgeReport`] lacks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct BridgeDetails {
    /// Whether the sources of all legs have just reported their lag. Otherwise it is an estimate.
    pub lag_known: bool,
    /// Events that the legs' proxies have discarded because of a limit, as far as is known.
    pub discarded: u64,
    /// Events that have expired at the legs' proxies, as far as is known.
    pub expired: u64,
    /// When the last error occurred, in milliseconds since the Unix epoch.
    pub last_error_ms: Option<u64>,
    /// The same for each leg, in the order of `legs`.
    pub ledgers: Vec<LegDetails>,
}

/// The part of a leg's status that [`LegReport`] lacks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct LegDetails {
    /// Whether the source has just reported these figures.
    pub lag_known: bool,
    /// Events that wait at the leg's proxy, whether they are due or not.
    pub pending: u64,
    /// Events that the proxy has discarded because of a limit.
    pub discarded: u64,
    /// Events that have expired at the proxy.
    pub expired: u64,
}

/// The result of `update_bridge`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BridgeUpdated {
    /// As in [`BridgeRemoved`], for the imports that were removed.
    pub left_at_peer: Vec<String>,
}

/// The result of `check_bridge`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BridgeCheck {
    /// What keeps the bridge from working as it is probably meant to, each with what to do.
    pub warnings: Vec<(String, String)>,
}

/// A leg that a bridge asks its peer about.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LegQuery {
    /// The channel at the peer.
    pub channel: Name,
    /// The proxy of an import; `None` for an export.
    pub proxy: Option<Name>,
    /// The cluster that asks, if its bridge is running.
    #[serde(default)]
    pub importer: Option<ClusterId>,
}

/// What a cluster tells the bridge of another about its legs.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct PeerLegs {
    /// Whether the caller may pass on the events of other clusters.
    pub may_relay: bool,
    /// Always true. A bridge of release 0.6.0 calls `update_import` only if it is.
    pub takes_updates: bool,
    /// The caller's name, if it is a member cluster. A bridge without `known_as` goes by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<Name>,
    /// One for each question, in their order.
    pub legs: Vec<PeerLeg>,
}

/// One leg in [`PeerLegs`].
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct PeerLeg {
    /// Why the leg cannot run.
    pub refusal: Option<Rejection>,
    /// `None` for an export, and while an import's proxy does not exist.
    pub ledger: Option<LegLedger>,
    /// Whether the proxy would deliver events that are addressed to other clusters.
    pub lacks_address: bool,
    /// The importer that has asked about the proxy last, and how often importers have asked.
    #[serde(default)]
    pub last_importer: Option<(ClusterId, u64)>,
    /// Another importer that has asked about the proxy since the caller last did.
    #[serde(default)]
    pub other_importer: Option<ClusterId>,
}

/// The events of a leg's proxy, as its cluster counts them.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LegLedger {
    pub pending: u64,
    /// Those of the pending events that wait for no start time.
    pub due: u64,
    /// For how long the oldest of them has been due.
    pub oldest_ms: u64,
    pub discarded: u64,
    pub expired: u64,
    /// Bytes of events that types and filters have kept from being sent.
    pub spared_bytes: u64,
}
