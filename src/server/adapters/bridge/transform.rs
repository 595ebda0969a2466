//! Decides whether an event is forwarded to the next cluster, and rewrites its routing data. Pure.

use std::collections::BTreeMap;

use crate::client::Delivery;
use crate::core::filter::Origin;
use crate::core::machine::has_passed;
use crate::types::{ClusterId, Direction, EventBytes, Name, ProxyId, Recipients, Route};

/// The forwarding rules of one leg.
#[derive(Debug, Clone)]
pub struct Transform {
    pub way: Direction,
    /// The name by which events address the cluster that has the bridge.
    pub known_as: Option<Name>,
    /// The peer of the other bridge in a standby pair. Events that have been there are not
    /// forwarded.
    pub beside: Option<ClusterId>,
    pub source: ClusterId,
    pub destination: ClusterId,
    /// The most clusters that a forwarded event may have been in, including the source.
    pub hops_max: usize,
    /// The source channel, if the source has said which it is.
    pub origin: Option<Origin>,
    /// The largest event that the destination accepts.
    pub event_bytes_max: usize,
    /// Maps priorities at the source to priorities at the destination.
    pub priorities: BTreeMap<i16, i16>,
}

/// What a leg does with an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// The event is forwarded, as these bytes.
    Forward(EventBytes),
    /// The event has already been at the destination, or at the peer of the paired bridge.
    Echo,
    /// The event is addressed to clusters in another direction.
    Elsewhere,
    /// The event has reached the hop limit.
    TooFar,
}

impl Transform {
    /// Decides on an event that the source's `proxy` delivered. Its body is preserved byte for byte.
    /// Its header gains the CloudEvents `source` and `id` that it had by default at its origin.
    pub fn decide(&self, delivery: &Delivery, proxy: ProxyId) -> Decision {
        let event = &delivery.event;
        let route = event.route();
        let passed = |cluster| route.as_ref().is_some_and(|route| has_passed(route, cluster));
        if passed(self.destination) || self.beside.is_some_and(passed) {
            return Decision::Echo;
        }
        if self.is_addressed_elsewhere(event) {
            return Decision::Elsewhere;
        }
        let is_first_hop = route.is_none();
        let first = route.as_ref().and_then(Route::first_place).map(|(_, place)| place);
        let mut path = route.map(|route| route.path).unwrap_or_default();
        if path.len() >= self.hops_max {
            return Decision::TooFar;
        }
        path.push(self.source);
        let (seq, floor, accepted) = (delivery.seq, delivery.settled_below, delivery.accepted);
        let route = Route { path, proxy, seq, floor, accepted, first };
        let mut routed = event.routed(&route);
        if is_first_hop {
            // A supplier's deduplication key applies only in the cluster of publication. Elsewhere
            // the event is distinct from others with the same key.
            routed = routed.unkeyed();
            let identified = self
                .origin
                .as_ref()
                .map(|origin| origin.identified_everywhere(routed.clone(), seq));
            routed =
                identified.filter(|event| event.len() <= self.event_bytes_max).unwrap_or(routed);
        }
        if delivery.dead_letter.is_some() {
            // A dead letter's time limits ended when it was dead-lettered.
            routed = routed.untimed();
        } else {
            // Send the remaining timeout rather than a deadline, because the clusters' clocks may
            // differ.
            routed = routed.having_waited(delivery.now.millis_since(delivery.accepted));
        }
        let priority = self.priorities.get(&event.qos().priority);
        Decision::Forward(match priority {
            Some(priority) => routed.prioritized(*priority),
            None => routed,
        })
    }

    /// Whether an event's recipients exclude this direction. An export may reach any cluster beyond
    /// the peer, but an import ends in this cluster.
    fn is_addressed_elsewhere(&self, event: &EventBytes) -> bool {
        let Some(address) = Recipients::of(event) else { return false };
        let known_as = self.known_as.as_ref();
        match self.way {
            Direction::Export => known_as.is_some_and(|name| address.is_only(name)),
            Direction::Import => !known_as.is_some_and(|name| address.includes(name)),
        }
    }
}
