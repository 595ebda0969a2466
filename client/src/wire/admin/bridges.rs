//! Bridges, in the words of the admin service. Field names are a contract with scripts: add, never
//! rename.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, Direction, Name, NodeId, Qos, Subscription};

/// A bridge: how it is defined, and how it fares.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BridgeReport {
    pub name: Name,
    /// The cluster at its other end; `None`: there was no contact yet.
    pub peer_cluster: Option<ClusterId>,
    /// `connecting`, `running`, `standby` (another bridge carries its exports), `blocked` (a leg cannot go on now), `replaced` (one of the clusters is
    /// not that of the first contact), `paused`, `unknown` (the node that answers does not run it).
    pub state: String,
    /// The node that runs it: the leader, if one is known.
    pub leader_node: Option<NodeId>,
    /// Events that wait to be carried, over all legs; at the peer, as far as it has told.
    pub lag_events: u64,
    /// How long the oldest of them has waited, in seconds.
    pub lag_s: f64,
    /// This and what follows up to `dead_lettered`: since this leader runs the bridge. Events given to
    /// the destination.
    pub sent: u64,
    /// Events that the destination has, and of which the source was told.
    pub settled: u64,
    /// Of these, those that the destination had before.
    pub deduplicated: u64,
    /// Events not sent, because they had been there.
    pub echo_refused: u64,
    /// Events not sent, because they are addressed to other clusters.
    pub addressed_elsewhere: u64,
    /// Events not sent, because they had passed as many clusters as they may.
    pub hops_refused: u64,
    /// Events that the destination refused for good: dead letters at the source.
    pub dead_lettered: u64,
    /// Bytes of events that type patterns kept from travelling, over all legs.
    pub bytes_saved: u64,
    /// How often an import found its proxy at the peer gone, since the first contact: what the peer did not
    /// retain until there was another is missing here.
    #[serde(default)]
    pub proxies_lost: u64,
    /// The last thing that went wrong, whether or not it is over.
    pub last_error: Option<String>,
    /// Where the peer is reached.
    pub servers: Vec<String>,
    pub legs: Vec<LegReport>,
    /// Events of these priorities have another one at the destination.
    pub priorities: BTreeMap<String, i16>,
    /// What is set for the proxies that the events wait at.
    pub qos: Qos,
    /// The name of this cluster in the addresses of events.
    pub known_as: Option<Name>,
    /// The bridge whose exports it carries while that has no link.
    pub standby_for: Option<Name>,
}

/// One leg of a bridge.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LegReport {
    pub way: Direction,
    /// The channel here.
    pub local: Name,
    /// The channel at the peer.
    pub remote: Name,
    /// The types of events that travel; none named: all.
    pub types: Subscription,
    /// The proxy of the source that the events wait at.
    pub proxy: Name,
    pub lag_events: u64,
    pub lag_s: f64,
    /// Bytes of events that its types kept from travelling, since the proxy was made; at the peer, as far
    /// as it has told.
    pub bytes_saved: u64,
    /// Why it does not go on; `None`: it does, as far as there is a connection.
    pub blocked: Option<String>,
}

/// Answer of `bridge ls`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BridgeList {
    pub bridges: Vec<BridgeReport>,
}

/// What can be changed of a bridge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BridgeChange {
    Pause,
    Resume,
    /// Begin anew, with whichever clusters are at its ends now.
    Reseed,
}

/// Answer of `bridge rm`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BridgeRemoved {
    pub name: Name,
    /// Proxies that were to be removed at the peer and may still be there, as `CHANNEL/PROXY`: they keep
    /// events for nobody.
    pub left_at_peer: Vec<String>,
}
