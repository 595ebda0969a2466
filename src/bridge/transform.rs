//! What becomes of an event on its way from one cluster to the next. Pure.

use std::collections::BTreeMap;

use crate::client::Delivery;
use crate::machine::has_passed;
use crate::types::{ClusterId, Direction, EventBytes, Name, ProxyId, Recipients, Route, Timestamp};

/// A way from cluster to cluster.
#[derive(Debug, Clone)]
pub struct Transform {
    pub way: Direction,
    /// The name of the cluster that has the bridge in addresses of events.
    pub known_as: Option<Name>,
    /// The cluster that the other bridge leads to: what was there need not come this way.
    pub beside: Option<ClusterId>,
    pub source: ClusterId,
    pub destination: ClusterId,
    /// So many clusters may an event have been in, the source among them.
    pub hops_max: usize,
    /// The destination understands when an event was accepted, and its first place.
    pub dated: bool,
    /// Events of a priority that is named here get another one.
    pub priorities: BTreeMap<i16, i16>,
}

/// What becomes of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// It goes, as these bytes.
    Goes(EventBytes),
    /// It has been at its destination, or at the one beside it.
    Echo,
    /// It is addressed to clusters that are not this way.
    Elsewhere,
    /// It has been in as many clusters as it may.
    TooFar,
}

impl Transform {
    /// Judges an event that was delivered by the source's `proxy`. Its header and body stay as they
    /// are, byte for byte.
    pub fn judge(&self, delivery: &Delivery, proxy: ProxyId) -> Decision {
        let event = &delivery.event;
        let route = event.route();
        let passed = |cluster| route.as_ref().is_some_and(|route| has_passed(route, cluster));
        if passed(self.destination) || self.beside.is_some_and(passed) {
            return Decision::Echo;
        }
        if self.leads_away(event) {
            return Decision::Elsewhere;
        }
        let begins = route.is_none();
        let first = route.as_ref().and_then(Route::first_place).map(|(_, place)| place);
        let mut path = route.map(|route| route.path).unwrap_or_default();
        if path.len() >= self.hops_max {
            return Decision::TooFar;
        }
        path.push(self.source);
        let (seq, floor) = (delivery.seq, delivery.settled_below);
        let accepted = if self.dated { delivery.accepted } else { Timestamp(0) };
        let route = Route { path, proxy, seq, floor, accepted, first };
        let mut routed = event.routed(&route);
        if begins {
            // The key of a supplier tells repeats where it was published. What was accepted there is an
            // event of its own everywhere, whatever others have the same key.
            routed = routed.unkeyed();
        }
        if delivery.dead_letter.is_some() {
            // What it asked for was over when it became one.
            routed = routed.untimed();
        } else {
            // What is left of its timeout. Not when it ends: the clocks of two clusters need not agree.
            routed = routed.having_waited(delivery.now.millis_since(delivery.accepted));
        }
        let priority = self.priorities.get(&event.qos().priority);
        Decision::Goes(match priority {
            Some(priority) => routed.prioritized(*priority),
            None => routed,
        })
    }

    /// Whether an event has an address that is not this way. Beyond the peer there may be any cluster;
    /// what comes in stays here.
    fn leads_away(&self, event: &EventBytes) -> bool {
        let Some(address) = Recipients::of(event) else { return false };
        let known_as = self.known_as.as_ref();
        match self.way {
            Direction::Export => known_as.is_some_and(|name| address.is_only(name)),
            Direction::Import => !known_as.is_some_and(|name| address.includes(name)),
        }
    }
}
