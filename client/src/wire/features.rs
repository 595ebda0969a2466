//! The gates: what a peer of [`PROTOCOL_VERSION_MIN`] lacks. This file is their only home.
//!
//! Each is a constant made by [`Feature::new`]. When the minimum rises, the build fails at every gate that all
//! peers pass, so that it is deleted together with the branch for older peers.

use super::PROTOCOL_VERSION_MIN;

/// The operation that ends the hold on a restored or recovered cluster.
pub const HOLD: Feature = Feature::new(19);
/// The ids of a stream's messages name the cluster and the channel. A reader may resume at any node, so
/// all nodes must read them.
pub const STREAM_IDS: Feature = Feature::new(19);
/// The admin operation `finish_upgrade`.
pub const FINISH_UPGRADE: Feature = Feature::new(19);
/// The admin operation `redefine` may add bridges.
pub const BRIDGES_IN_STEPS: Feature = Feature::new(19);
/// Only the body of an event counts towards `event_bytes_max`.
pub const BODY_LIMIT: Feature = Feature::new(19);
/// The admin operation `node_log`.
pub const NODE_LOG: Feature = Feature::new(19);
/// Tokens and access keys that expire, and users without a token. An older node would ignore those arguments.
pub const TOKEN_EXPIRY: Feature = Feature::new(19);
/// Clients may present JWTs. Any node may come to lead, so all must read the identity in a relayed hello.
pub const JWTS: Feature = Feature::new(19);
/// A bare `key` in a filter reads the event's key. Any node may come to lead, and then evaluates the filter.
pub const KEY_IN_FILTERS: Feature = Feature::new(19);

/// Something that only peers of a later protocol version have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    since: u16,
}

impl Feature {
    /// The feature that protocol version `since` introduces.
    ///
    /// ```
    /// use aqueduct_client::unstable::wire::{PROTOCOL_VERSION_MIN, features::Feature};
    /// const GATE: Feature = Feature::new(PROTOCOL_VERSION_MIN + 1);
    /// ```
    ///
    /// # Panics
    /// If every peer has that version. In a constant, that fails the build:
    ///
    /// ```compile_fail,E0080
    /// use aqueduct_client::unstable::wire::{PROTOCOL_VERSION_MIN, features::Feature};
    /// const GATE: Feature = Feature::new(PROTOCOL_VERSION_MIN);
    /// ```
    pub const fn new(since: u16) -> Feature {
        assert!(
            since > PROTOCOL_VERSION_MIN,
            "every peer has this feature: delete its gate, and the branch for older peers"
        );
        Feature { since }
    }

    /// Whether a peer that speaks `version` has it.
    pub const fn is_in(self, version: u16) -> bool {
        version >= self.since
    }
}

/// A durable consumer may attach with `Start::UNSET`.
pub const UNSET_START: Feature = Feature::new(19);
/// A nack may tell the last event that its consumer takes.
pub const CONSUMER_ENDS: Feature = Feature::new(19);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_of_the_next_version_tells_the_peers_apart() {
        const GATE: Feature = Feature::new(PROTOCOL_VERSION_MIN + 1);
        assert!(!GATE.is_in(PROTOCOL_VERSION_MIN) && GATE.is_in(PROTOCOL_VERSION_MIN + 1));
    }

    #[test]
    #[should_panic(expected = "delete its gate")]
    fn a_gate_that_every_peer_passes_cannot_be_made() {
        Feature::new(PROTOCOL_VERSION_MIN);
    }
}
