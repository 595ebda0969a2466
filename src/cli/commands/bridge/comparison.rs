//! Compares what a command asks for with a bridge as it is.

use std::collections::BTreeMap;

use crate::commands::existing::other_flags;
use crate::server::filter::with_existing_text;
use crate::server::reports::other_qos;
use crate::types::{BridgeSpec, BridgeUpdate, Direction, Leg, Name, QosKey};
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

/// Whether an update gives the leg from `source` other types, another filter or a tighter limit.
pub fn narrows(
    update: &BridgeUpdate,
    bridge: &BridgeReport,
    filters: &BridgeFilters,
    way: Direction,
    source: &Name,
) -> bool {
    let tightens = update.qos.iter().any(|(key, value)| {
        let old = key.resolve(&[&bridge.qos]);
        [QosKey::TIMEOUT, QosKey::MAX_EVENTS_PER_CONSUMER].contains(key)
            && value.is_some_and(|new| new > 0 && (old == 0 || new < old))
    });
    let legs = own_legs(bridge, filters);
    let old = legs.iter().find(|leg| leg.way == way && leg.source() == source);
    let new = update.legs.iter().find(|leg| leg.way == way && leg.source == *source);
    let Some((old, new)) = old.zip(new) else { return tightens };
    let filter = new.filter.as_deref().filter(|filter| !filter.trim().is_empty());
    tightens
        || (filter.is_some() && filter != old.types.filter())
        || new.patterns.as_ref().is_some_and(|patterns| !patterns.iter().eq(old.types.iter()))
}
