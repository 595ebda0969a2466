//! What is said of a bridge: which events go from where to where, and how.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{ClusterId, Name, Property, Qos, Subscription, debug_without_token};

/// Which way a leg goes, seen from the cluster that has the bridge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// From a channel here to one at the peer.
    Export,
    /// From a channel at the peer to one here.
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

/// Events of one channel on their way to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leg {
    pub way: Direction,
    /// The channel here.
    pub local: Name,
    /// The channel at the peer.
    pub remote: Name,
    /// The types of events that travel; none named: all.
    pub types: Subscription,
}

impl Leg {
    /// The channel that the events come from.
    pub fn source(&self) -> &Name {
        match self.way {
            Direction::Export => &self.local,
            Direction::Import => &self.remote,
        }
    }

    /// The channel that they go to.
    pub fn destination(&self) -> &Name {
        match self.way {
            Direction::Export => &self.remote,
            Direction::Import => &self.local,
        }
    }
}

/// A bridge as it is asked for.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeSpec {
    /// Names the proxies that it has at the peer: drawn by who defines it, so that no other bridge, past
    /// or present, has the same, and a cluster restored from a backup finds them again.
    #[serde(default)]
    pub tag: u64,
    /// Client addresses of the peer, any of them.
    pub servers: Vec<String>,
    /// What the peer wants to see; empty: nothing.
    pub token: String,
    pub legs: Vec<Leg>,
    /// Events of a priority that is named here have another one at the destination.
    pub priorities: BTreeMap<i16, i16>,
    /// What is set for the proxies that the events wait at.
    pub qos: Qos,
    /// The name of this cluster in the [address](super::Recipients) of events; `None`: it takes only those
    /// without an address.
    #[serde(default)]
    pub known_as: Option<Name>,
    /// The bridge whose exports this one carries while that has no link; it names none of its own.
    #[serde(default)]
    pub standby_for: Option<Name>,
}

debug_without_token!(BridgeSpec { tag, servers, legs, priorities, qos, known_as, standby_for });

impl BridgeSpec {
    /// What the proxies of its legs have. They wait for as long as it takes: only a bridge that is
    /// gone gives events back, and none is given up because many bridges have failed.
    pub fn proxy_qos(&self) -> Qos {
        let mut qos = Qos::from([
            (Property::AckWait, 86_400_000),
            (Property::MaxDeliveries, 0),
            (Property::InactivityExpiry, 0),
        ]);
        self.qos.iter().for_each(|(property, value)| qos.set(property, Some(value)));
        qos.set(Property::ExclusiveConsumer, Some(1));
        qos
    }
}

/// The two clusters that a bridge was first between. Another one at either end is a stranger, even if
/// it was made from a backup of the first: what was carried over since then it does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedClusters {
    /// The cluster that has the bridge.
    pub home: ClusterId,
    pub peer: ClusterId,
}
