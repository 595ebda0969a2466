//! Finds the changes that destroy something which no later file can bring back.

use super::delta;
use super::model::{Cluster, Definition, Key, Kind, Settings};
use super::plan::Change;
use crate::client::AdminError;
use crate::commands::bridge::comparison;
use crate::commands::dropping::tightens_limit;
use crate::server::reports::{
    DroppedEvents, details_of_bridges, if_supported, last_values_lost_by_change,
};
use crate::support::connect::Admin;
use crate::support::output;
use crate::types::{BridgeUpdate, Direction, Name, Side};
use crate::wire::admin::{ChannelReport, ProxyReport};

/// Sets the `loss` of each change.
pub async fn note(
    admin: &Admin,
    cluster: &Cluster,
    changes: &mut [Change],
) -> Result<(), AdminError> {
    for Change { key, old, new, loss } in changes {
        let report = cluster.reports.get(key.channel());
        *loss = match (&*old, &*new, report) {
            (Some(Definition::User(_) | Definition::Member(_)), None, _) => {
                Some("this revokes its token".into())
            }
            (Some(Definition::Bridge(old)), Some(Definition::Bridge(new)), _) => {
                of_bridge(admin, &key.name, &delta::bridge(old, new)).await?
            }
            (Some(Definition::Bridge(old)), None, _) => {
                of_bridge(admin, &key.name, &delta::bridge(old, &Default::default())).await?
            }
            (Some(Definition::Settings(_)), None, Some(report)) => of_removal(key, report),
            (Some(Definition::Settings(old)), Some(Definition::Settings(new)), Some(report)) => {
                let settings = delta::settings(&old.qos, &new.qos);
                let values = last_values_lost_by_change(admin, &key.target(), &settings).await?;
                let both = [of_change(key, report, old, new), values.map(|(message, _)| message)];
                both.into_iter().flatten().reduce(|one, other| format!("{one}, and {other}"))
            }
            _ => None,
        };
    }
    Ok(())
}

/// The pending events of the proxies at or below `key` that are affected, in words.
fn pending(
    key: &Key,
    channel: &ChannelReport,
    is_affected: &dyn Fn(&ProxyReport) -> bool,
) -> Option<String> {
    let below = channel.proxies.iter().filter(|proxy| match key.kind {
        Kind::Admin(side) => side == Side::Consumer && proxy.admin == key.name,
        Kind::Proxy => proxy.name == key.name,
        _ => true,
    });
    let count: u64 =
        below.filter(|of| of.pending > 0 && is_affected(of)).map(|of| of.pending).sum();
    (count > 0).then(|| format!("{} pending", output::events(count)))
}

fn of_removal(key: &Key, channel: &ChannelReport) -> Option<String> {
    let has_events = key.kind == Kind::Channel && channel.retained > 0;
    let retained = has_events.then(|| format!("{} retained", output::events(channel.retained)));
    pending(key, channel, &|_| true).or(retained).map(|events| format!("this drops {events}"))
}

fn of_change(key: &Key, channel: &ChannelReport, old: &Settings, new: &Settings) -> Option<String> {
    let has_new_filter = new.types.filter().is_some() && new.types.filter() != old.types.filter();
    // Without patterns, every type matches.
    let has_fewer_types = new.types.has_patterns()
        && (!old.types.has_patterns() || !delta::patterns(&old.types, &new.types).is_empty());
    let settings = delta::settings(&old.qos, &new.qos);
    let level = key.target().level();
    let is_affected = |proxy: &ProxyReport| {
        has_new_filter || has_fewer_types || tightens_limit(channel, proxy, level, &settings)
    };
    pending(key, channel, &is_affected).map(|events| format!("this drops up to {events}"))
}

async fn of_bridge(
    admin: &Admin,
    name: &Name,
    update: &BridgeUpdate,
) -> Result<Option<String>, AdminError> {
    let bridges = admin.bridges().await?.value.bridges;
    let Some(bridge) = bridges.iter().find(|bridge| bridge.name == *name) else { return Ok(None) };
    let filters = if_supported(admin.bridge_filters().await)?.unwrap_or_default();
    let details = details_of_bridges(admin).await?;
    let is_affected = |way: Direction, source: &Name| {
        update.removed.contains(&(way, source.clone()))
            || comparison::narrows(update, bridge, &filters, way, source)
    };
    let legs = DroppedEvents::of(bridge, &details, &is_affected);
    Ok(match legs.iter().map(|leg| leg.events).sum::<Option<u64>>() {
        Some(0) => None,
        Some(count) => Some(format!("this drops up to {} pending", output::events(count))),
        None => Some("this drops an unknown number of pending events".into()),
    })
}
