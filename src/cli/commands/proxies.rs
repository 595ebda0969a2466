//! `proxy`: manages a channel's durable proxies, and lists and suspends its lanes.

mod earlier;
mod show;

use aqueduct_client::unstable::QosEntry;
use serde::Serialize;

pub(super) use self::earlier::earlier_events_note;
use self::show::show;
use super::admins::change_types;
use super::losses::{self, Review};

use super::filter::report::{filter_lines, own_filters, proxy_fields};
use super::qos::brief;
use super::{repair, webhook};
use crate::args::{Common, Proxy, ProxyCreate, ProxyName, ProxyOrLane, ProxyTypes};
use crate::server::actions;
use crate::server::reports::{FilterFields, start_warnings, state_text};
use crate::support::exit::{Exit, Failure};
use crate::support::output::Extended;
use crate::support::{connect, expression, output, values};
use crate::types::{Level, Name, ProxyActivity, ProxyCondition, QosKey, Side, Start, parse};
use crate::wire::admin::{
    BacklogList, ChannelFilters, ChannelReport, LaneReport, ProxyBacklog, ProxyReport, ProxySpec,
    Target, WebhookReport,
};

/// Runs a `proxy` command.
pub async fn run(common: &Common, command: &Proxy) -> Result<Exit, Failure> {
    match command {
        Proxy::Create(flags) => return create(common, flags).await,
        Proxy::Ls { channel } => list(common, channel).await?,
        Proxy::Show(of) => show(common, of).await?,
        &Proxy::Rm { ref of, yes, dry_run } => {
            let ProxyName { channel, name } = of;
            let admin = connect::admin(common)?;
            let action = actions::remove_proxy(&admin, channel, name).await?;
            let Some(answer) = (Review { common, yes, dry_run }).run(action).await? else {
                return Ok(Exit::Ok);
            };
            output::result(common.output, &answer, |_| {
                format!("removed proxy {name} of channel {channel}")
            });
        }
        Proxy::Subscribe(ProxyTypes { of, patterns, yes, dry_run }) => {
            change_types(
                Review { common, yes: *yes, dry_run: *dry_run },
                target(of),
                patterns,
                &[],
            )
            .await?;
        }
        Proxy::Unsubscribe(ProxyTypes { of, patterns, yes, dry_run }) => {
            change_types(
                Review { common, yes: *yes, dry_run: *dry_run },
                target(of),
                &[],
                patterns,
            )
            .await?;
        }
        Proxy::Suspend(of) => suspend(common, of, true).await?,
        Proxy::Resume(of) => suspend(common, of, false).await?,
        Proxy::Purge(flags) => repair::purge(common, flags).await?,
        Proxy::Seek(flags) => repair::seek(common, flags).await?,
    }
    Ok(Exit::Ok)
}

fn target(of: &ProxyName) -> Target {
    Target::Proxy { channel: of.channel.clone(), proxy: of.name.clone() }
}

/// The properties from `--qos` and from the shorthand flags.
fn changes(flags: &ProxyCreate) -> Vec<QosEntry> {
    let own = [
        (QosKey::ACK_WAIT, flags.ack_wait_ms),
        (QosKey::MAX_DELIVERIES, flags.max_deliveries.map(u64::from)),
        (QosKey::MAX_IN_FLIGHT, flags.max_in_flight.map(u64::from)),
    ];
    flags
        .qos
        .iter()
        .cloned()
        .chain(values::with_flags(&[], own).into_iter().map(Into::into))
        .collect()
}

async fn create(common: &Common, flags: &ProxyCreate) -> Result<Exit, Failure> {
    let spec = ProxySpec {
        name: flags.of.name.clone(),
        start: flags.from.unwrap_or(Start::UNSET),
        admin: flags.admin.clone(),
        qos: values::qos_spec(Level::Proxy, &changes(flags))?,
        types: expression::subscription(&flags.types, flags.filter.as_deref())?,
    };
    let admin_client = connect::admin(common)?;
    losses::warn(&start_warnings(&admin_client, &flags.of.channel, spec.start, Some(&spec)).await);
    let note = earlier_events_note(&admin_client, &flags.of.channel, &spec).await;
    if let Some(url) = &flags.webhook.webhook {
        let exit = webhook::create(common, &flags.of.channel, spec, url, &flags.webhook).await?;
        note.iter().for_each(|note| eprintln!("{note}"));
        return Ok(exit);
    }
    let report = admin_client.create_proxy(&flags.of.channel, &spec).await?;
    note.iter().for_each(|note| eprintln!("{note}"));
    // The proxy exists now, so a failed lookup must not fail the command.
    let filters = admin_client.proxy_filters(&flags.of.channel, &spec.name).await.ok();
    let added = filters.map(|filters| proxy_fields(&filters.value, &spec.name));
    output::result(common.output, &Extended { report, added }, |Extended { report, added }| {
        let head = webhook::report::created(&report.value);
        format!("{head}\n{}", added.as_ref().map(filter_lines).unwrap_or_default())
    });
    Ok(Exit::Ok)
}

async fn suspend(common: &Common, flags: &ProxyOrLane, suspended: bool) -> Result<(), Failure> {
    let ProxyName { channel, name } = &flags.of;
    let target = match flags.lane {
        true => Target::Lane { channel: channel.clone(), lane: name.clone() },
        false => target(&flags.of),
    };
    let answer = connect::admin(common)?.suspend(&target, suspended).await?;
    output::result(common.output, &answer, |_| match (suspended, flags.lane) {
        (true, false) => {
            format!("suspended proxy {name}: it delivers no events, and new events stay pending")
        }
        (true, true) => format!("suspended lane {name}: it accepts no events"),
        (false, false) => format!("resumed proxy {name}"),
        (false, true) => format!("resumed lane {name}"),
    });
    Ok(())
}

/// The JSON of `proxy ls`. Each list ends with the default proxy, which clients with default
/// settings share.
#[derive(Serialize)]
struct ProxyList {
    channel: Name,
    /// Whether the channel's events are only in the leader's memory.
    best_effort: bool,
    /// The consumer side.
    proxies: Vec<ProxyLine>,
    /// The supplier side.
    lanes: Vec<LaneLine>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum ProxyLine {
    Durable {
        durable: bool,
        /// Why this proxy is separate from the default proxy.
        why: &'static str,
        /// Active, suspended, or suspended by its admin.
        state: &'static str,
        #[serde(flatten)]
        proxy: Box<ProxyReport>,
        #[serde(flatten)]
        filters: FilterFields,
        #[serde(skip_serializing_if = "Option::is_none")]
        webhook: Option<Box<WebhookReport>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        backlog: Option<ProxyBacklog>,
        #[serde(skip_serializing_if = "Option::is_none")]
        activity: Option<Box<ProxyActivity>>,
    },
    /// Plain subscribers; they acknowledge nothing, so there is no ledger.
    Shared { durable: bool, why: &'static str, name: Option<Name>, clients: u64 },
}

#[derive(Serialize)]
#[serde(untagged)]
enum LaneLine {
    Own {
        why: String,
        /// Active, suspended, or suspended by its admin.
        state: &'static str,
        #[serde(flatten)]
        lane: Box<LaneReport>,
    },
    /// Suppliers with default settings.
    Shared { why: &'static str, name: Option<Name>, lanes: u64, clients: u64 },
}

/// The `why` column of a default proxy.
const SHARED: &str = "shared: push, default QoS";

async fn list(common: &Common, channel: &Name) -> Result<(), Failure> {
    let admin_client = connect::admin(common)?;
    let report = admin_client.channel(channel).await?.value;
    let filters = admin_client.filters(channel).await?.value;
    let head = match report.best_effort {
        true => format!("channel {channel}{}\n\n", output::best_effort_note(true)),
        false => String::new(),
    };
    let webhooks = webhook::report::lookup(&admin_client, channel).await?;
    let backlogs = admin_client.backlogs(channel, None).await?.value;
    let mut tables = vec![consumers(&report, &filters, &backlogs), suppliers(&report)];
    tables.extend((!webhooks.is_empty()).then(|| webhook::report::table(&webhooks)));
    let text = format!("{head}{}", tables.join("\n\n"));
    let clients = report.subscribers;
    let shared = ProxyLine::Shared { durable: false, why: SHARED, name: None, clients };
    let durable = |proxy: &ProxyReport| {
        let (why, state) = (own(proxy), state(&report, proxy));
        let filters = proxy_fields(&filters, &proxy.name);
        let webhook = webhook::report::find(&webhooks, &proxy.name).cloned().map(Box::new);
        let (backlog, proxy) =
            (backlogs.backlogs.get(&proxy.name).copied(), Box::new(proxy.clone()));
        let activity = backlogs.activities.get(&proxy.name).copied().map(Box::new);
        ProxyLine::Durable { durable: true, why, state, proxy, filters, webhook, backlog, activity }
    };
    let proxies = report.proxies.iter().map(durable).chain([shared]).collect();
    let (lanes, clients) = (report.suppliers.shared_lanes, report.suppliers.clients);
    let shared = LaneLine::Shared { why: SHARED, name: None, lanes, clients };
    let own = |lane: &LaneReport| {
        let (why, state) = (why(lane), lane_state(&report, lane));
        LaneLine::Own { why, state, lane: Box::new(lane.clone()) }
    };
    let lanes = report.suppliers.lanes.iter().map(own).chain([shared]).collect();
    let best_effort = report.best_effort;
    let listed = ProxyList { channel: channel.clone(), best_effort, proxies, lanes };
    output::result(common.output, &listed, |_| text);
    Ok(())
}

/// Why a proxy is separate from the default proxy.
fn own(proxy: &ProxyReport) -> &'static str {
    if proxy.name.is_own() { "own: QoS or admin" } else { "own: named" }
}

/// Why a lane is separate from the default proxy.
fn why(lane: &LaneReport) -> String {
    let pulled = lane.pulled.then(|| "pull".to_string());
    let named = lane.name.as_ref().map(|_| "named".to_string());
    let admin = (lane.admin != Name::default_admin()).then(|| format!("admin {}", lane.admin));
    let set = (!lane.qos.is_empty()).then(|| "QoS".to_string());
    let suspended = lane.suspended.then(|| "suspended".to_string());
    let reasons: Vec<String> =
        [pulled, named, admin, set, suspended].into_iter().flatten().collect();
    format!("own: {}", reasons.join(", "))
}

/// A lane's name, or its id if it has none.
pub fn lane_name(lane: &LaneReport) -> String {
    lane.name.as_ref().map_or_else(|| lane.lane.clone(), Name::to_string)
}

fn admin_suspended(channel: &ChannelReport, side: Side, admin: &Name) -> bool {
    channel.admin(side, admin).is_some_and(|admin| admin.suspended)
}

/// Whether a proxy is active, suspended, or suspended by its admin.
pub fn state(channel: &ChannelReport, proxy: &ProxyReport) -> &'static str {
    state_text(proxy.suspended, admin_suspended(channel, Side::Consumer, &proxy.admin))
}

/// Whether a lane is active, suspended, or suspended by its admin.
fn lane_state(channel: &ChannelReport, lane: &LaneReport) -> &'static str {
    state_text(lane.suspended, admin_suspended(channel, Side::Supplier, &lane.admin))
}

fn consumers(channel: &ChannelReport, filters: &ChannelFilters, backlogs: &BacklogList) -> String {
    let mut table = output::table(&[
        "consumer proxy",
        "kind",
        "admin",
        "durable",
        "clients",
        "pending",
        "in flight",
        "state",
        "types",
        "own QoS",
    ]);
    for proxy in &channel.proxies {
        table.add_row(vec![
            proxy.name.to_string(),
            own(proxy).into(),
            proxy.admin.to_string(),
            durability_text(proxy),
            output::count(proxy.clients),
            output::count(proxy.pending),
            output::count(proxy.in_flight),
            state(channel, proxy).into(),
            proxy.types.to_string(),
            brief(&proxy.qos),
        ]);
    }
    let none = || "-".to_string();
    let suspended = admin_suspended(channel, Side::Consumer, &Name::default_admin());
    table.add_row(vec![
        "default".into(),
        SHARED.into(),
        Name::default_admin().to_string(),
        "no".into(),
        output::count(channel.subscribers),
        none(),
        none(),
        state_text(false, suspended).into(),
        none(),
        none(),
    ]);
    // The other columns tell the ready and the leased events.
    let delayed =
        |proxy: &ProxyReport| backlogs.backlogs.get(&proxy.name).map(|backlog| backlog.delayed);
    let delayed = channel.proxies.iter().map(|proxy| delayed(proxy).filter(|events| *events > 0));
    let delayed: Vec<_> = delayed.map(|events| events.map(output::count)).collect();
    table.add_optional_column("delayed", &delayed.iter().map(Option::as_deref).collect::<Vec<_>>());
    let trouble = |proxy: &ProxyReport| {
        let condition = backlogs.activities.get(&proxy.name)?.condition;
        (condition != ProxyCondition::Ok).then_some(condition.as_str())
    };
    table
        .add_optional_column("condition", &channel.proxies.iter().map(trouble).collect::<Vec<_>>());
    table.add_optional_column("filter", &own_filters(filters, &channel.proxies));
    table.to_string()
}

fn suppliers(channel: &ChannelReport) -> String {
    let mut table = output::table(&[
        "supplier proxy",
        "kind",
        "admin",
        "lanes",
        "clients",
        "last sequence",
        "last used",
        "state",
        "own QoS",
    ]);
    let none = || "-".to_string();
    for lane in &channel.suppliers.lanes {
        table.add_row(vec![
            lane_name(lane),
            why(lane),
            lane.admin.to_string(),
            lane.lane.clone(),
            output::count(lane.connected.into()),
            lane.last_sequence.to_string(),
            format!("{} s ago", lane.idle_ms / 1000),
            lane_state(channel, lane).into(),
            brief(&lane.qos),
        ]);
    }
    let suspended = admin_suspended(channel, Side::Supplier, &Name::default_admin());
    table.add_row(vec![
        "default".into(),
        SHARED.into(),
        Name::default_admin().to_string(),
        output::count(channel.suppliers.shared_lanes),
        output::count(channel.suppliers.clients),
        none(),
        none(),
        state_text(false, suspended).into(),
        none(),
    ]);
    table.to_string()
}

fn duration_text(millis: u64) -> String {
    parse::format_duration(std::time::Duration::from_millis(millis))
}

/// Whether the proxy is permanent or expires when idle.
fn durability_text(proxy: &ProxyReport) -> String {
    match proxy.inactivity_expiry_ms {
        0 => "yes".into(),
        idle => format!("until idle {}", duration_text(idle)),
    }
}
