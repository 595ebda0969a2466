//! Changes to the definition of a bridge. Log entries hold these types, so their fields cannot change.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Direction, Name, QosKey, QosSetting, Subscription, TypePattern};

/// A change to a bridge. What it does not name stays as it is.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BridgeUpdate {
    /// Replaces the peer's addresses. They must lead to the same cluster.
    pub servers: Option<Vec<String>>,
    /// Replaces the token.
    pub token: Option<String>,
    /// The legs to add or to change.
    pub legs: Vec<LegUpdate>,
    /// The legs to remove, by direction and source channel. Their waiting events are dropped.
    pub removed: Vec<(Direction, Name)>,
    /// Further mappings of priorities. One that maps a priority to itself removes its mapping.
    pub priorities: BTreeMap<i16, i16>,
    /// Sets or unsets QoS properties of the legs' proxies.
    pub qos: Vec<QosSetting>,
    /// Replaces the name by which events address this cluster.
    pub known_as: Option<Name>,
    /// Makes the bridge the standby of this one.
    pub standby_for: Option<Name>,
}

impl fmt::Debug for BridgeUpdate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BridgeUpdate")
            .field("servers", &self.servers)
            .field("token", &self.token.as_ref().map(|_| "<redacted>"))
            .field("legs", &self.legs)
            .field("removed", &self.removed)
            .finish_non_exhaustive()
    }
}

/// A change to one leg of a bridge. A leg that does not exist is added.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LegUpdate {
    /// Whether the leg exports or imports.
    pub way: Direction,
    /// The channel that the leg consumes from.
    pub source: Name,
    /// The channel that the leg publishes to. For a new leg, by default the one of the same name.
    pub destination: Option<Name>,
    /// Replaces the type patterns. Empty means all types.
    pub patterns: Option<Vec<TypePattern>>,
    /// Replaces the filter. An empty text removes it.
    pub filter: Option<String>,
}

impl LegUpdate {
    /// Adds this leg if it is missing, and changes nothing else.
    pub fn new(way: Direction, source: Name) -> LegUpdate {
        LegUpdate { way, source, destination: None, patterns: None, filter: None }
    }
}

/// A change to the proxy of a leg. What it does not name stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ProxyUpdate {
    /// Replaces the type patterns. Empty means all types.
    pub patterns: Option<Vec<TypePattern>>,
    /// Replaces the filter. An empty text removes it.
    pub filter: Option<String>,
    /// Sets or unsets QoS properties.
    pub qos: Vec<QosSetting>,
}

impl ProxyUpdate {
    /// The subscription that results from this change.
    pub fn applied_to(&self, old: &Subscription) -> Subscription {
        let patterns = match &self.patterns {
            Some(patterns) => patterns.iter().cloned().collect(),
            None => old.without_filter(),
        };
        let filter = self.filter.as_deref().or(old.filter());
        patterns.with_filter(filter.filter(|filter| !filter.trim().is_empty()))
    }

    /// Adds a later change to this one.
    pub fn merge(&mut self, later: ProxyUpdate) {
        self.patterns = later.patterns.or(self.patterns.take());
        self.filter = later.filter.or(self.filter.take());
        self.qos.retain(|(key, _)| later.qos.iter().all(|(changed, _)| changed != key));
        if later.qos.iter().any(|(key, _)| *key == QosKey::RATE_LIMIT) {
            self.qos.retain(|(key, _)| *key != QosKey::RATE_LIMIT_PERIOD);
        }
        self.qos.extend(later.qos);
    }
}
