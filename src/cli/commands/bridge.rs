//! `bridge`: manages the bridges that transfer events between clusters.

use std::path::Path;

use serde::Serialize;
use serde_json::{Value, json};

use super::filter::report::{errors_text, lookup_bridges};
use crate::cli::args::{Bridge, BridgeAdd, Common};
use crate::cli::support::exit::{Exit, Failure};
use crate::cli::support::{connect, expression, output, token, values};
use crate::types::{BridgeSpec, Code, Direction, Leg, Level, Name, QosKey, Rejection, TypePattern};
use crate::wire::admin::{Answer, BridgeChange, BridgeFilters, BridgeReport, LegFilter};

/// Runs a `bridge` command.
pub async fn run(common: &Common, command: &Bridge) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    let change = async |name: &Name, change| -> Result<(), Failure> {
        let answer = admin.change_bridge(name, change).await?;
        output::result(common.output, &answer, |a| format!("bridge {name}: {}", a.value.state));
        Ok(())
    };
    match command {
        Bridge::Add(flags) => {
            let (name, spec) = (&flags.name, bridge_spec(flags)?);
            let answer = admin.define_bridge(name, &spec).await?;
            let exposed = connect::first_exposed(&spec.servers, false);
            if let Some(server) = exposed.filter(|_| !spec.token.is_empty()) {
                eprintln!("note: the bridge sends its token to {server} unencrypted; use tls://");
            }
            let mut filters = BridgeFilters::default();
            filters.legs.extend(spec.legs.iter().map(|leg| LegFilter::new(name, leg)));
            let mut document = json!(answer);
            add_leg_filters(&mut document, &answer.value, &filters);
            output::result(common.output, &document, |_| {
                format!("added bridge {name}; `aqueduct bridge ls` shows its state")
            });
        }
        Bridge::Ls => {
            let (answer, filters) = (admin.bridges().await?, lookup_bridges(&admin).await?);
            let (bridges, mut document) = (&answer.value.bridges, json!(answer));
            for (index, bridge) in bridges.iter().enumerate() {
                add_leg_filters(&mut document["bridges"][index], bridge, &filters);
            }
            output::result(common.output, &document, |_| table(bridges));
        }
        Bridge::Show { name } => {
            let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } =
                admin.bridges().await?;
            let found = value.bridges.into_iter().find(|bridge| bridge.name == *name);
            let value = found.ok_or_else(|| {
                Rejection::new(Code::UnknownBridge, format!("there is no bridge '{name}'"))
            })?;
            let answer =
                Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value };
            let (filters, mut document) = (lookup_bridges(&admin).await?, json!(answer));
            add_leg_filters(&mut document, &answer.value, &filters);
            output::result(common.output, &document, |_| show(&answer.value, &filters));
        }
        Bridge::Pause { name } => change(name, BridgeChange::Pause).await?,
        Bridge::Resume { name } => change(name, BridgeChange::Resume).await?,
        Bridge::Reseed { name } => change(name, BridgeChange::Reseed).await?,
        Bridge::Rm { name } => {
            let known = admin.bridges().await?.value.bridges;
            let bridge = known.into_iter().find(|bridge| bridge.name == *name);
            let bridge = bridge.map(|bridge| BridgeReport { state: "removed".into(), ..bridge });
            let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } =
                admin.remove_bridge(name).await?;
            let value = RemovedBridge { bridge, left_at_peer: value.left_at_peer };
            let answer =
                Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value };
            output::result(common.output, &answer, |a| removed(name, &a.value.left_at_peer));
        }
    }
    Ok(Exit::Ok)
}

/// Adds the fields about filters to each leg in the JSON of `bridge`.
fn add_leg_filters(document: &mut Value, bridge: &BridgeReport, filters: &BridgeFilters) {
    for (index, leg) in bridge.legs.iter().enumerate() {
        let (fields, leg) = (&mut document["legs"][index], filters.of(&bridge.name, leg));
        let errors = leg.and_then(|leg| leg.errors.as_ref());
        fields["filter"] = json!(leg.map(|leg| &leg.filter));
        fields["admin_filter"] = json!(leg.map(|leg| &leg.admin_filter));
        fields["filter_errors"] = json!(errors.map(|errors| errors.count));
        fields["last_filter_error"] = json!(errors.map(|errors| &errors.latest));
    }
}

fn bridge_spec(flags: &BridgeAdd) -> Result<BridgeSpec, Failure> {
    let mut legs = legs(Direction::Export, &flags.export, flags.export_as.as_ref())?;
    legs.extend(self::legs(Direction::Import, &flags.import, flags.import_as.as_ref())?);
    for (way, filters) in [
        (None, &flags.filter),
        (Some(Direction::Export), &flags.export_filter),
        (Some(Direction::Import), &flags.import_filter),
    ] {
        filters.iter().try_for_each(|filter| add_filter(&mut legs, way, filter))?;
    }
    let token = flags.peer_token_file.as_ref().map(|path| read_token(path));
    let own = [(QosKey::RATE_LIMIT, flags.rate), (QosKey::MAXIMUM_BATCH_SIZE, flags.batch)];
    Ok(BridgeSpec {
        tag: 0,
        servers: flags.to.clone(),
        token: token.transpose()?.unwrap_or_default(),
        legs,
        priorities: flags.priority.iter().copied().collect(),
        qos: values::qos(Level::Proxy, &values::with_flags(&flags.qos, own))?,
        known_as: flags.known_as.clone(),
        standby_for: flags.standby_for.clone(),
    })
}

/// Reads a file that holds only a token.
fn read_token(path: &Path) -> Result<String, Failure> {
    let token = token::read(path)?;
    let fault = match token.lines().count() {
        0 => "is empty",
        1 => return Ok(token),
        _ => "has more than one line",
    };
    Err(Failure::usage(format!("{} {fault}", path.display()))
        .hint("the file must contain only the token, on one line"))
}

/// Builds one leg per channel, with all type patterns given for that channel.
fn legs(
    way: Direction,
    channels: &[(Name, Option<TypePattern>)],
    renamed: Option<&Name>,
) -> Result<Vec<Leg>, Failure> {
    let mut legs: Vec<Leg> = Vec::new();
    for (name, pattern) in channels {
        let types = pattern.clone().into_iter();
        match legs.iter_mut().find(|leg| leg.source() == name) {
            Some(leg) if !leg.types.has_patterns() || pattern.is_none() => {
                let message = format!("channel '{name}' is given with and without a type");
                return Err(Failure::usage(message)
                    .hint("a channel without a type already includes all types"));
            }
            Some(leg) => leg.types.change(&types.collect::<Vec<_>>(), &[]),
            None => {
                let (local, remote) = (name.clone(), name.clone());
                legs.push(Leg { way, local, remote, types: types.collect() });
            }
        }
    }
    if let Some(renamed) = renamed {
        let [leg] = legs.as_mut_slice() else {
            return Err(Failure::usage(format!("only a single {way} can be renamed, not several"))
                .hint("add a separate bridge for each channel that you rename"));
        };
        match way {
            Direction::Export => leg.remote = renamed.clone(),
            Direction::Import => leg.local = renamed.clone(),
        }
    }
    Ok(legs)
}

/// Gives a filter, written as `[CHANNEL:]EXPR`, to the legs of that channel and direction. An
/// expression has colons only within quotes, so it never begins like a channel's name.
fn add_filter(legs: &mut [Leg], way: Option<Direction>, text: &str) -> Result<(), Failure> {
    let named = text
        .split_once(':')
        .and_then(|(name, rest)| name.trim().parse::<Name>().ok().map(|name| (Some(name), rest)));
    let (channel, filter) = named.unwrap_or((None, text));
    expression::check(Some(filter))?;
    let is_meant = |leg: &Leg| {
        way.is_none_or(|way| way == leg.way)
            && channel.as_ref().is_none_or(|channel| channel == leg.source())
    };
    if !legs.iter().any(is_meant) {
        return Err(Failure::usage(format!("the filter '{text}' applies to no channel"))
            .hint("name the channel as in --export or --import"));
    }
    for leg in legs.iter_mut().filter(|leg| is_meant(leg)) {
        if leg.types.filter().is_some() {
            let message = format!("the {} of '{}' is given two filters", leg.way, leg.source());
            return Err(Failure::usage(message).hint("combine them with AND or OR"));
        }
        leg.types = std::mem::take(&mut leg.types).with_filter(Some(filter));
    }
    Ok(())
}

/// Formats bridges as a table.
pub fn table(bridges: &[BridgeReport]) -> String {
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
        table.add_row(vec![
            bridge.name.to_string(),
            bridge.peer_cluster.map_or("unknown".into(), |cluster| cluster.to_string()),
            bridge.state.clone(),
            output::count(bridge.lag_events),
            format!("{:.1} s", bridge.lag_s),
            output::count(bridge.sent),
            output::count(bridge.settled),
            output::count(bridge.deduplicated),
            output::count(bridge.echo_refused),
            output::bytes(bridge.bytes_saved),
            bridge.last_error.clone().unwrap_or_default(),
        ]);
    }
    table.to_string()
}

fn show(bridge: &BridgeReport, filters: &BridgeFilters) -> String {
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
    for leg in &bridge.legs {
        legs.add_row(vec![
            leg.way.to_string(),
            leg.local.to_string(),
            leg.remote.to_string(),
            leg.types.to_string(),
            output::count(leg.lag_events),
            format!("{:.1} s", leg.lag_s),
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
         not sent     {} looped back, {} addressed to other clusters, {} at the hop limit\n\
         refused      {} permanently; they are dead letters at their source\n\
         filtered     {} of events that were not selected\n{lost}last error   {}\n\n{legs}{errors}",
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
        output::bytes(bridge.bytes_saved),
        output::escape(bridge.last_error.as_deref().unwrap_or("none")),
    )
}

/// A line about a leg's filter errors, after a line end; `None` without filters and errors.
fn filter_error_line(leg: &LegFilter) -> Option<String> {
    let errors = match &leg.errors {
        Some(errors) if errors.count > 0 => errors_text(errors),
        _ if leg.filter.is_none() && leg.admin_filter.is_none() => return None,
        Some(_) => "none".into(),
        None => format!("run `aqueduct filter ls {}` at the other cluster", leg.remote),
    };
    Some(format!("\nfilter errors of the {} '{}': {errors}", leg.way, leg.local))
}

/// The output of `bridge rm`: the bridge's last report.
#[derive(Serialize)]
struct RemovedBridge {
    #[serde(flatten)]
    bridge: Option<BridgeReport>,
    /// Proxies that may remain in the remote cluster, as `CHANNEL/PROXY`.
    left_at_peer: Vec<String>,
}

fn removed(name: &Name, left_at_peer: &[String]) -> String {
    let mut text = format!("removed bridge {name}");
    for proxy in left_at_peer {
        let (channel, proxy) = proxy.split_once('/').unwrap_or((proxy, ""));
        text.push_str(&format!(
            "\nthe other cluster may still keep events for it; there, run\n  \
             aqueduct proxy rm {channel} {proxy}"
        ));
    }
    text
}
