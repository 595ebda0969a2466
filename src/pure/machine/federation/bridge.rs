//! The replicated definition of a bridge, and the names of its proxies and lanes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::machine::ImportBinding;
use crate::machine::state_hash::{self, HashKind};
use crate::types::parse::is_loopback;
use crate::types::{BridgeId, BridgeSpec, Direction, Leg, Name, PinnedClusters, ProxyUpdate};

/// What the name of a bridge's proxies begins with.
const PROXY_PREFIX: &str = "bridge.";

/// The definition of a bridge. The leader runs it; its runtime status is not replicated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridge {
    pub id: BridgeId,
    pub name: Name,
    pub spec: BridgeSpec,
    pub paused: bool,
    /// The pinned clusters, set at first contact.
    pub bond: Option<PinnedClusters>,
    /// By remote channel. Serialized in a separate snapshot section, which builds before protocol
    /// version 12 lack.
    #[serde(skip)]
    pub(crate) import_bindings: BTreeMap<Name, ImportBinding>,
    /// Serialized in a separate snapshot section, which builds before protocol version 14 lack.
    #[serde(skip)]
    pub learned_servers: Vec<String>,
    /// Serialized in a separate snapshot section, which builds before protocol version 15 lack.
    #[serde(skip)]
    pub changes: BridgeChanges,
}

/// The state that only a changed bridge has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeChanges {
    /// The number in the name of each leg's lane. Empty: it is the leg's position.
    lanes: Vec<u64>,
    /// What the peer has yet to change at the proxies of imports, by remote channel.
    pub unsent: BTreeMap<Name, ProxyUpdate>,
}

impl Bridge {
    pub fn new(id: BridgeId, name: Name, spec: BridgeSpec) -> Bridge {
        let (import_bindings, learned_servers, changes) = Default::default();
        Bridge {
            id,
            name,
            spec,
            paused: false,
            bond: None,
            import_bindings,
            learned_servers,
            changes,
        }
    }

    /// Replaces the settings. The legs that stay keep their lanes and bindings.
    pub(crate) fn redefine(&mut self, spec: BridgeSpec) {
        let highest = self.spec.legs.iter().filter_map(|leg| self.lane_number(leg)).max();
        let mut next = highest.unwrap_or(0);
        let number = |leg: &Leg| {
            self.lane_number(leg).unwrap_or_else(|| {
                next += 1;
                next
            })
        };
        self.changes.lanes = spec.legs.iter().map(number).collect();
        let imports = spec.legs.iter().filter(|leg| leg.way == Direction::Import);
        self.import_bindings.retain(|remote, _| imports.clone().any(|leg| leg.remote == *remote));
        if spec.servers != self.spec.servers {
            self.learned_servers.clear();
        }
        self.spec = spec;
    }

    /// Writes `tcp://` before each address that would otherwise mean TLS, because it has no scheme and
    /// leads the token beyond loopback.
    pub(crate) fn keep_plain_addresses(&mut self) {
        if self.spec.token.is_empty() {
            return;
        }
        for server in self.spec.servers.iter_mut().chain(&mut self.learned_servers) {
            if !server.contains("://") && !is_loopback(server) {
                server.insert_str(0, "tcp://");
            }
        }
    }

    fn lane_number(&self, leg: &Leg) -> Option<u64> {
        let is_same = |other: &Leg| other.way == leg.way && other.source() == leg.source();
        let place = self.spec.legs.iter().position(is_same)?;
        Some(self.changes.lanes.get(place).copied().unwrap_or(place as u64))
    }

    pub fn id(&self) -> BridgeId {
        self.id
    }

    pub fn name(&self) -> &Name {
        &self.name
    }

    /// The settings of the bridge.
    pub fn spec(&self) -> &BridgeSpec {
        &self.spec
    }

    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// The two clusters that it connects; `None` before first contact and after a reseed.
    pub fn pinned_clusters(&self) -> Option<PinnedClusters> {
        self.bond
    }

    /// The addresses of the peer's other members, which it has learned.
    pub fn learned_servers(&self) -> &[String] {
        &self.learned_servers
    }

    /// The remote proxy of an import; `None` before its first attach, and for exports.
    pub fn import_binding(&self, leg: &Leg) -> Option<&ImportBinding> {
        self.import_bindings.get(&leg.remote).filter(|_| leg.way == Direction::Import)
    }

    /// Whether it is the standby of the bridge of this name.
    pub fn stands_by_for(&self, first: &Name) -> bool {
        self.spec.standby_for.as_ref() == Some(first)
    }

    /// The name of a leg's proxy: local for an export, at the peer for an import, where the tag
    /// makes it unique.
    pub fn proxy_name(&self, leg: &Leg) -> Name {
        match leg.way {
            Direction::Export => self.export_proxy(),
            Direction::Import => {
                Name::made(format!("{PROXY_PREFIX}{:016x}.{}", self.spec.tag, self.name))
            }
        }
    }

    /// The name of a leg's lane at its destination. The lane is named so that restarts of the leg
    /// reuse it.
    pub fn lane_name(&self, leg: &Leg) -> Name {
        let number = self.lane_number(leg).unwrap_or_default();
        Name::made(format!("{}{number}", Bridge::lane_prefix(self.spec.tag)))
    }

    /// How the names of all lanes of the bridge with this tag begin.
    pub fn lane_prefix(tag: u64) -> String {
        format!("{PROXY_PREFIX}{tag:016x}.")
    }

    /// The name of its proxy in each exported channel.
    pub(crate) fn export_proxy(&self) -> Name {
        export_proxy(self.spec.standby_for.as_ref().unwrap_or(&self.name))
    }

    /// Whether it has a proxy in the channel of this name.
    pub(crate) fn exports(&self, channel: &Name) -> bool {
        self.spec.legs.iter().any(|leg| leg.way == Direction::Export && leg.local == *channel)
    }

    /// This part of the state hash.
    pub fn hash(&self) -> u64 {
        let import_bindings = self
            .import_bindings
            .iter()
            .map(|binding| state_hash::of_value(HashKind::ImportBinding, &(self.id, binding)));
        let learned = (self.learned_servers.iter().enumerate())
            .map(|server| state_hash::of_value(HashKind::LearnedServer, &(self.id, server)));
        let own = state_hash::of_value(HashKind::Bridge, self);
        let changes = (self.changes != BridgeChanges::default())
            .then(|| state_hash::of_value(HashKind::BridgeChanges, &(self.id, &self.changes)));
        import_bindings.chain(learned).chain(changes).fold(own, u64::wrapping_add)
    }
}

/// The proxy in each channel that the bridge of this name exports from.
pub(crate) fn export_proxy(bridge: &Name) -> Name {
    Name::made(format!("{PROXY_PREFIX}{bridge}"))
}

/// Whether a proxy of this name is that of a bridge.
pub fn is_of_bridge(proxy: &Name) -> bool {
    proxy.as_str().starts_with(PROXY_PREFIX)
}

/// The bridge whose proxy has this name, if it is one.
pub(crate) fn bridge_of(proxy: &Name) -> Option<Name> {
    Name::new(proxy.as_str().strip_prefix(PROXY_PREFIX)?).ok()
}
