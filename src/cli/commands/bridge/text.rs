//! Bridges as text for people.

use std::collections::BTreeMap;

use crate::commands::filter::report::errors_text;
use crate::server::reports::DroppedEvents;
use crate::support::output;
use crate::types::{Direction, Name, advice};
use crate::wire::admin::{BridgeDetails, BridgeFilters, BridgeReport, LegFilter};

/// Formats bridges as a table.
pub fn table(bridges: &[BridgeReport], details: &BTreeMap<Name, BridgeDetails>) -> String {
    let mut table = output::table(&[
        "bridge",
        "peer",
        "state",
        "lag",
        "lag time",
        "sent",
        "settled",
        "duplicates",
        "looped",
        "filtered",
        "last error",
    ]);
    for bridge in bridges {
        let is_known = details.get(&bridge.name).is_none_or(|details| details.lag_known);
        let (lag_events, lag_time) = lag(bridge.lag_events, bridge.lag_s, is_known);
        let failed_ms = details.get(&bridge.name).and_then(|details| details.last_error_ms);
        table.add_row(vec![
            bridge.name.to_string(),
            bridge.peer_cluster.map_or("unknown".into(), |cluster| cluster.to_string()),
            bridge.state.clone(),
            lag_events,
            lag_time,
            output::count(bridge.sent),
            output::count(bridge.settled),
            output::count(bridge.deduplicated),
            output::count(bridge.echo_refused),
            output::bytes(bridge.bytes_saved),
            bridge.last_error.as_deref().map_or(String::new(), |error| dated(error, failed_ms)),
        ]);
    }
    let lost = |bridge: &BridgeReport| {
        let lost = details.get(&bridge.name).map(|details| details.discarded + details.expired);
        lost.filter(|lost| *lost > 0).map(output::count)
    };
    let lost: Vec<_> = bridges.iter().map(lost).collect();
    table.add_optional_column(
        "discarded or expired",
        &lost.iter().map(Option::as_deref).collect::<Vec<_>>(),
    );
    table.to_string()
}

/// An error with its time, because a bridge keeps its last error after it has recovered.
fn dated(error: &str, at_ms: Option<u64>) -> String {
    at_ms.map_or_else(|| error.to_owned(), |ms| format!("{}: {error}", output::time(ms)))
}

/// The events and the time of a lag. One that the source has not just reported is marked.
fn lag(events: u64, seconds: f64, is_known: bool) -> (String, String) {
    if !is_known && events == 0 {
        // Without known events, the age is the time since the source has last reported.
        return ("unknown".into(), output::unknown_for(seconds as u64));
    }
    let mark = if is_known { "" } else { " (estimate)" };
    (output::count(events) + mark, format!("{seconds:.1} s{mark}"))
}

/// Formats one bridge with its legs.
pub fn show(bridge: &BridgeReport, details: &BridgeDetails, filters: &BridgeFilters) -> String {
    let mut legs = output::table(&[
        "direction",
        "local",
        "remote",
        "types",
        "lag",
        "lag time",
        "filtered",
        "blocked by",
    ]);
    for (place, leg) in bridge.legs.iter().enumerate() {
        let is_known = details.ledgers.get(place).is_none_or(|ledger| ledger.lag_known);
        let (lag_events, lag_time) = lag(leg.lag_events, leg.lag_s, is_known);
        legs.add_row(vec![
            leg.way.to_string(),
            leg.local.to_string(),
            leg.remote.to_string(),
            leg.types.to_string(),
            lag_events,
            lag_time,
            output::bytes(leg.bytes_saved),
            leg.blocked.clone().unwrap_or_default(),
        ]);
    }
    let filters: Vec<_> = bridge.legs.iter().map(|leg| filters.of(&bridge.name, leg)).collect();
    let own: Vec<_> = filters.iter().map(|&leg| leg?.filter.as_deref()).collect();
    legs.add_optional_column("filter", &own);
    let inherited: Vec<_> = filters.iter().map(|&leg| leg?.admin_filter.as_deref()).collect();
    legs.add_optional_column("admin's filter", &inherited);
    let errors: String = filters.into_iter().flatten().filter_map(filter_error_line).collect();
    let lost = match bridge.proxies_lost {
        0 => String::new(),
        n => format!(
            "proxies lost {n} at the peer: events that it did not retain meanwhile are missing\n"
        ),
    };
    format!(
        "bridge       {}\nstate        {}{}\npeer         {} at {}\n\
         sent         {}, of which {} are settled ({} were duplicates)\n\
         not sent     {} looped back, {} addressed to other clusters\n\
         dead letters {} that may not be passed on, {} refused permanently\n\
         lost         {} discarded by a limit, {} expired while they waited\n\
         filtered     {} of events that were not selected\n{lost}last error   {}{}\n\n{legs}{errors}",
        bridge.name,
        bridge.state,
        bridge.leader_node.map_or(String::new(), |node| format!(", run by node {node}")),
        bridge.peer_cluster.map_or("unknown".into(), |cluster| format!("cluster {cluster}")),
        output::escape(&bridge.servers.join(", ")),
        output::count(bridge.sent),
        output::count(bridge.settled),
        output::count(bridge.deduplicated),
        output::count(bridge.echo_refused),
        output::count(bridge.addressed_elsewhere),
        output::count(bridge.hops_refused),
        output::count(bridge.dead_lettered),
        output::count(details.discarded),
        output::count(details.expired),
        output::bytes(bridge.bytes_saved),
        details.last_error_ms.map_or(String::new(), |ms| format!("{}: ", output::time(ms))),
        output::escape(bridge.last_error.as_deref().unwrap_or("none")),
    )
}

/// A line about a leg's filter errors, after a line end; `None` without filters and errors.
fn filter_error_line(leg: &LegFilter) -> Option<String> {
    let errors = match &leg.errors {
        Some(errors) if errors.count > 0 => errors_text(errors),
        _ if leg.filter.is_none() && leg.admin_filter.is_none() => return None,
        Some(_) => "none".into(),
        None => format!("run {} at the other cluster", advice!(filter_ls, leg.remote)),
    };
    Some(format!("\nfilter errors of the {} '{}': {errors}", leg.way, leg.local))
}

/// Lines about the legs that were removed, each after a line end. An import whose proxy is left
/// has dropped nothing.
pub fn removals(dropped: &[DroppedEvents], left_at_peer: &[String]) -> String {
    let mut text = String::new();
    for DroppedEvents { way, channel, events } in dropped {
        let prefix = format!("{channel}/");
        if *way == Direction::Import && left_at_peer.iter().any(|left| left.starts_with(&prefix)) {
            continue;
        }
        let events = events.map_or("an unknown number of events".into(), output::events);
        text.push_str(&format!("\ndropped {events} that waited for the {way} of '{channel}'"));
    }
    for proxy in left_at_peer {
        let (channel, proxy) = proxy.split_once('/').unwrap_or((proxy, ""));
        text.push_str(&format!(
            "\nthe other cluster may still keep events for it; there, run\n  {}",
            advice!(proxy_rm, channel, proxy)
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_its_time_if_that_is_known() {
        assert_eq!(dated("refused", Some(1_000)), format!("{}: refused", output::time(1_000)));
        assert_eq!(dated("refused", None), "refused");
    }

    #[test]
    fn an_import_whose_proxy_is_left_is_not_reported_as_dropped() {
        let legs = [Direction::Export, Direction::Import].map(|way| DroppedEvents {
            way,
            channel: Name::default_channel(),
            events: Some(1),
        });
        let text = removals(&legs, &["default/hq".into()]);
        assert!(text.contains("the export of") && !text.contains("the import of"), "{text}");
        assert!(text.contains("`aqueduct proxy rm default hq`"), "{text}");
        assert!(removals(&legs, &["default2/hq".into()]).contains("the import of"));
    }
}
