//! The definition of a bridge, which copies events between this cluster and a peer cluster.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{ClusterId, Name, Qos, QosKey, Subscription, debug_without_token};

/// The direction of a [`Leg`], seen from the cluster that defines the bridge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// From a local channel to a channel of the peer.
    Export,
    /// From a channel of the peer to a local channel.
    Import,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Direction::Export => "export",
            Direction::Import => "import",
        })
    }
}

/// One flow of a bridge: it copies the events of one channel to a channel of the other cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leg {
    /// Whether events are exported or imported.
    pub way: Direction,
    /// The channel in this cluster.
    pub local: Name,
    /// The channel in the peer cluster.
    pub remote: Name,
    /// The event types to copy. Empty means all.
    pub types: Subscription,
}

impl Leg {
    /// The channel that the leg consumes from.
    pub fn source(&self) -> &Name {
        match self.way {
            Direction::Export => &self.local,
            Direction::Import => &self.remote,
        }
    }

    /// The channel that the leg publishes to.
    pub fn destination(&self) -> &Name {
        match self.way {
            Direction::Export => &self.remote,
            Direction::Import => &self.local,
        }
    }
}

/// The requested settings of a bridge.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeSpec {
    /// Part of the names of the bridge's proxies at the peer. It is chosen at random when the
    /// bridge is defined, so no other bridge shares those proxies and a cluster restored from a
    /// backup finds them again.
    #[serde(default)]
    pub tag: u64,
    /// Client addresses of any of the peer's nodes.
    pub servers: Vec<String>,
    /// The token to present to the peer. Empty if the peer requires none.
    pub token: String,
    /// The channels to copy.
    pub legs: Vec<Leg>,
    /// Maps an event's priority at the source to its priority at the destination. Other priorities
    /// are unchanged.
    pub priorities: BTreeMap<i16, i16>,
    /// QoS properties for the proxies that the legs consume from.
    pub qos: Qos,
    /// This cluster's name in the [recipients](super::Recipients) of events. With `None` it
    /// receives only events that name no recipients.
    #[serde(default)]
    pub known_as: Option<Name>,
    /// Makes this bridge a standby: it carries the exports of the named bridge while that one is
    /// disconnected, and defines none of its own.
    #[serde(default)]
    pub standby_for: Option<Name>,
}

debug_without_token!(BridgeSpec { tag, servers, legs, priorities, qos, known_as, standby_for });

impl BridgeSpec {
    /// The QoS of the legs' proxies, which are always exclusive. By default a lease lasts a day,
    /// deliveries are unlimited and the proxy never expires: events are redelivered only after the
    /// bridge disconnects, and repeated bridge failures never dead-letter one.
    pub fn proxy_qos(&self) -> Qos {
        let mut qos = Qos::from_iter([
            (QosKey::ACK_WAIT, Some(86_400_000)),
            (QosKey::MAX_DELIVERIES, Some(0)),
            (QosKey::INACTIVITY_EXPIRY, Some(0)),
        ]);
        self.qos.entries().for_each(|(key, value)| qos.apply(&[(key, Some(value))]));
        qos.apply(&[(QosKey::EXCLUSIVE_CONSUMER, Some(1))]);
        qos
    }
}

/// The ids of the two clusters that a bridge first connected. Another cluster at either end is
/// refused, even one restored from a backup, because it does not know which events were copied
/// since that backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedClusters {
    /// The cluster that defines the bridge.
    pub home: ClusterId,
    /// The cluster that the bridge connects to.
    pub peer: ClusterId,
}
