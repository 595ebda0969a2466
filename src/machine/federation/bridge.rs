//! A bridge: which events other clusters get, and which of theirs come here.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::machine::ImportBinding;
use crate::machine::state_hash::{self, HashKind};
use crate::types::{BridgeId, BridgeSpec, Direction, Leg, Name, PinnedClusters};

/// What the name of a bridge's proxies begins with.
const PROXY_PREFIX: &str = "bridge.";

/// A bridge as it is defined. The leader runs it; how that goes is no fact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridge {
    pub(crate) id: BridgeId,
    pub(crate) name: Name,
    pub(crate) wish: BridgeSpec,
    pub(crate) paused: bool,
    /// Known from the first contact on.
    pub(crate) bond: Option<PinnedClusters>,
    /// Of its imports, by their channels at the peer. Written apart: builds of before protocol version
    /// 12 know of none.
    #[serde(skip)]
    pub(crate) moorings: BTreeMap<Name, ImportBinding>,
}

impl Bridge {
    pub(crate) fn new(id: BridgeId, name: Name, wish: BridgeSpec) -> Bridge {
        Bridge { id, name, wish, paused: false, bond: None, moorings: BTreeMap::new() }
    }

    pub fn id(&self) -> BridgeId {
        self.id
    }

    pub fn name(&self) -> &Name {
        &self.name
    }

    /// What was asked for.
    pub fn wish(&self) -> &BridgeSpec {
        &self.wish
    }

    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// The clusters that it is between; `None` before the first contact, and when it is to begin anew.
    pub fn bond(&self) -> Option<PinnedClusters> {
        self.bond
    }

    /// Where an import is tied to the peer; `None` before it has been there, and of exports.
    pub fn mooring(&self, leg: &Leg) -> Option<&ImportBinding> {
        self.moorings.get(&leg.remote).filter(|_| leg.way == Direction::Import)
    }

    /// Whether it stands by for the bridge of this name.
    pub fn stands_by_for(&self, first: &Name) -> bool {
        self.wish.standby_for.as_ref() == Some(first)
    }

    /// The proxy that the events of a leg wait at: here for what goes out, at the peer for what comes
    /// in, where the tag tells whose it is.
    pub fn proxy_name(&self, leg: &Leg) -> Name {
        match leg.way {
            Direction::Export => self.export_proxy(),
            Direction::Import => {
                Name::made(format!("{PROXY_PREFIX}{:016x}.{}", self.wish.tag, self.name))
            }
        }
    }

    /// The lane that the events of a leg take into their destination. It has a name so that however often
    /// the leg begins anew there is one.
    pub fn lane_name(&self, leg: &Leg) -> Name {
        let place = self.wish.legs.iter().position(|other| other == leg).unwrap_or_default();
        Name::made(format!("{PROXY_PREFIX}{:016x}.{place}", self.wish.tag))
    }

    /// The proxy that its exports wait at, in each channel that has any.
    pub(crate) fn export_proxy(&self) -> Name {
        export_proxy(self.wish.standby_for.as_ref().unwrap_or(&self.name))
    }

    /// Whether it has a proxy in the channel of this name.
    pub(crate) fn exports(&self, channel: &Name) -> bool {
        self.wish.legs.iter().any(|leg| leg.way == Direction::Export && leg.local == *channel)
    }

    /// Hash of all its facts.
    pub(crate) fn hash(&self) -> u64 {
        let moorings =
            self.moorings.iter().map(|of| state_hash::of_value(HashKind::Mooring, &(self.id, of)));
        moorings.fold(state_hash::of_value(HashKind::Bridge, self), u64::wrapping_add)
    }
}

/// The proxy in each channel that the bridge of this name exports from.
pub(crate) fn export_proxy(bridge: &Name) -> Name {
    Name::made(format!("{PROXY_PREFIX}{bridge}"))
}

/// Whether a proxy of this name is that of a bridge.
pub(crate) fn is_of_bridge(proxy: &Name) -> bool {
    proxy.as_str().starts_with(PROXY_PREFIX)
}

/// The bridge whose proxy has this name, if it is one.
pub(crate) fn bridge_of(proxy: &Name) -> Option<Name> {
    Name::new(proxy.as_str().strip_prefix(PROXY_PREFIX)?).ok()
}
