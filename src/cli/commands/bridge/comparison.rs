//! Compares what a command asks for with a bridge as it is.

use std::collections::BTreeMap;

use aqueduct_pure::filter::with_existing_text;

use crate::commands::existing::other_flags;
use crate::server::reports::other_qos;
use crate::types::{BridgeSpec, Direction, Leg};
use crate::wire::admin::{BridgeFilters, BridgeReport, LegReport};

/// The legs of a bridge with their filters. The exports of a standby are its primary's.
pub fn own_legs(bridge: &BridgeReport, filters: &BridgeFilters) -> Vec<Leg> {
    let is_own = |leg: &&LegReport| leg.way == Direction::Import || bridge.standby_for.is_none();
    let with_filter = |leg: &LegReport| {
        let filter = filters.of(&bridge.name, leg).and_then(|leg| leg.filter.as_deref());
        let types = leg.types.clone().with_filter(filter);
        Leg { way: leg.way, local: leg.local.clone(), remote: leg.remote.clone(), types }
    };
    bridge.legs.iter().filter(is_own).map(with_filter).collect()
}

/// How a bridge differs from a definition. No answer has its token, so that is not compared.
pub fn difference(
    asked: &BridgeSpec,
    bridge: &BridgeReport,
    filters: &BridgeFilters,
) -> Option<String> {
    let legs = own_legs(bridge, filters);
    let exists = |asked: &Leg| {
        legs.iter().any(|leg| {
            let types = with_existing_text(asked.types.clone(), leg.types.filter());
            *leg == Leg { types, ..asked.clone() }
        })
    };
    let priorities: BTreeMap<String, i16> =
        asked.priorities.iter().map(|(from, to)| (from.to_string(), *to)).collect();
    let in_flags = other_flags(&[
        ("--to", asked.servers != bridge.servers),
        (
            "its channels, types or filters",
            legs.len() != asked.legs.len() || !asked.legs.iter().all(exists),
        ),
        ("--priority", priorities != bridge.priorities),
        ("--known-as", asked.known_as != bridge.known_as),
        ("--standby-for", asked.standby_for != bridge.standby_for),
    ]);
    in_flags.or_else(|| other_qos(&asked.qos, &[&bridge.qos]))
}
