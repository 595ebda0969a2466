//! `proxy`: manages a channel's durable proxies, and lists and suspends its lanes.

use serde::Serialize;

use super::admins::subscribed;
use super::qos::{brief, values};
use crate::cli::args::{Common, Proxy, ProxyCreate, ProxyName, ProxyOrLane, ProxyTypes};
use crate::cli::support::exit::{Exit, Failure};
use crate::cli::support::{connect, output, values};
use crate::types::{Code, Level, Name, Property, QosChange, Rejection, Side, Subscription};
use crate::wire::admin::{
    ChannelReport, LaneReport, PropertyReport, ProxyReport, ProxySpec, Target, qos_spec,
};

/// Runs a `proxy` command.
pub async fn run(common: &Common, command: &Proxy) -> Result<Exit, Failure> {
    match command {
        Proxy::Create(flags) => create(common, flags).await?,
        Proxy::Ls { channel } => list(common, channel).await?,
        Proxy::Show(of) => show(common, of).await?,
        Proxy::Rm(ProxyName { channel, name }) => {
            let answer = connect::admin(common)?.remove_proxy(channel, name).await?;
            output::result(common.output, &answer, |_| {
                format!("removed proxy {name} of channel {channel}")
            });
        }
        Proxy::Subscribe(ProxyTypes { of, patterns }) => {
            let answer = connect::admin(common)?.subscribe(&target(of), patterns, &[]).await?;
            output::result(common.output, &answer, subscribed);
        }
        Proxy::Unsubscribe(ProxyTypes { of, patterns }) => {
            let answer = connect::admin(common)?.subscribe(&target(of), &[], patterns).await?;
            output::result(common.output, &answer, subscribed);
        }
        Proxy::Suspend(of) => suspend(common, of, true).await?,
        Proxy::Resume(of) => suspend(common, of, false).await?,
    }
    Ok(Exit::Ok)
}

fn target(of: &ProxyName) -> Target {
    Target::Proxy { channel: of.channel.clone(), proxy: of.name.clone() }
}

/// The properties from `--qos` and from the shorthand flags.
fn changes(flags: &ProxyCreate) -> Vec<QosChange> {
    let own = [
        (Property::AckWait, flags.ack_wait_ms),
        (Property::MaxDeliveries, flags.max_deliveries.map(u64::from)),
        (Property::MaxInFlight, flags.max_in_flight.map(u64::from)),
    ];
    values::with_flags(&flags.qos, own)
}

async fn create(common: &Common, flags: &ProxyCreate) -> Result<(), Failure> {
    let changes = changes(flags);
    values::check(Level::Proxy, &changes)?;
    let spec = ProxySpec {
        name: flags.of.name.clone(),
        start: flags.from,
        admin: flags.admin.clone(),
        qos: qos_spec(&changes),
        types: flags.types.iter().cloned().collect(),
    };
    let answer = connect::admin(common)?.create_proxy(&flags.of.channel, &spec).await?;
    output::result(common.output, &answer, |a| {
        let made = &a.value;
        let (name, channel, admin) = (&made.proxy.name, &made.channel, &made.proxy.admin);
        match made.created {
            true => format!(
                "created proxy {name} of channel {channel} under admin {admin}; it starts with \
                 sequence {}",
                made.start_seq
            ),
            false => format!("proxy {name} of channel {channel} is there already, as asked for"),
        }
    });
    Ok(())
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
            format!("suspended proxy {name}: it delivers nothing, and keeps what comes")
        }
        (true, true) => format!("suspended lane {name}: it takes nothing"),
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
    let report = connect::admin(common)?.channel(channel).await?.value;
    let head = match report.best_effort {
        true => format!("channel {channel}{}\n\n", output::best_effort_note(true)),
        false => String::new(),
    };
    let text = format!("{head}{}\n\n{}", consumers(&report), suppliers(&report));
    let clients = report.subscribers;
    let shared = ProxyLine::Shared { durable: false, why: SHARED, name: None, clients };
    let durable = |proxy: &ProxyReport| {
        let (why, state) = (own(proxy), state(&report, proxy));
        ProxyLine::Durable { durable: true, why, state, proxy: Box::new(proxy.clone()) }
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

fn state_text(itself: bool, admin: bool) -> &'static str {
    match (itself, admin) {
        (true, _) => "suspended",
        (false, true) => "suspended by admin",
        (false, false) => "active",
    }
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

fn consumers(channel: &ChannelReport) -> String {
    let mut table = output::table(&[
        "to consumers",
        "why",
        "admin",
        "durable",
        "clients",
        "pending",
        "in flight",
        "state",
        "types",
        "set for it",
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
    table.to_string()
}

fn suppliers(channel: &ChannelReport) -> String {
    let mut table = output::table(&[
        "to suppliers",
        "why",
        "admin",
        "lanes",
        "clients",
        "last sequence",
        "last used",
        "state",
        "set for it",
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

/// The output of `proxy show`: the proxy and its effective QoS.
#[derive(Serialize)]
struct ProxyDetail {
    channel: Name,
    /// Whether the channel's events are only in the leader's memory.
    best_effort: bool,
    #[serde(flatten)]
    proxy: ProxyReport,
    /// Active, suspended, or suspended by its admin.
    state: &'static str,
    /// The subscription of the proxy's admin.
    admin_types: Subscription,
    properties: Vec<PropertyReport>,
}

async fn show(common: &Common, of: &ProxyName) -> Result<(), Failure> {
    let admin_client = connect::admin(common)?;
    let properties = admin_client.qos(&target(of)).await?.value.properties;
    let channel = admin_client.channel(&of.channel).await?.value;
    let Some(proxy) = channel.proxies.iter().find(|proxy| proxy.name == of.name).cloned() else {
        let message = format!("channel '{}' has no proxy '{}' any more", of.channel, of.name);
        return Err(Rejection::new(Code::UnknownProxy, message).into());
    };
    let state = state(&channel, &proxy);
    let admin = channel.admins.iter().find(|admin| admin.name == proxy.admin);
    let admin_types = admin.map(|admin| admin.types.clone()).unwrap_or_default();
    let (name, best_effort) = (of.channel.clone(), channel.best_effort);
    let shown = ProxyDetail { channel: name, best_effort, proxy, state, admin_types, properties };
    output::result(common.output, &shown, detail_text);
    Ok(())
}

/// The line about an exclusive proxy's holder and standby clients.
fn holder_text(proxy: &ProxyReport) -> String {
    if !proxy.exclusive {
        return String::new();
    }
    let holder =
        proxy.holder.as_ref().map_or("nobody".to_string(), |holder| format!("client {holder}"));
    let token = proxy.fencing_token.map_or("none".to_string(), |token| token.to_string());
    let standby = match proxy.standby.as_slice() {
        [] => "nobody stands by".to_string(),
        clients => format!("{} stand by: {}", clients.len(), clients.join(" ")),
    };
    format!("held by    {holder}, fencing token {token}; {standby}\n")
}

fn duration_text(millis: u64) -> String {
    humantime::format_duration(std::time::Duration::from_millis(millis)).to_string()
}

/// Whether the proxy is permanent or expires when idle.
fn durability_text(proxy: &ProxyReport) -> String {
    match proxy.inactivity_expiry_ms {
        0 => "yes".into(),
        idle => format!("until idle {}", duration_text(idle)),
    }
}

/// The proxy's delivery settings on one line.
fn delivery(proxy: &ProxyReport) -> String {
    let ProxyReport { ack_wait_ms, max_in_flight, max_deliveries, .. } = proxy;
    let limit = match max_deliveries {
        0 => "deliveries without limit".to_string(),
        most => format!("{most} deliveries"),
    };
    let end = match proxy.inactivity_expiry_ms {
        0 => String::new(),
        idle => format!(", deleted after {} without a client", duration_text(idle)),
    };
    format!("ack wait {ack_wait_ms} ms, {max_in_flight} in flight, {limit}{end}")
}

fn detail_text(shown: &ProxyDetail) -> String {
    let proxy = &shown.proxy;
    let count = output::count;
    format!(
        "proxy      {} of channel {}{}, admin {}, {}\ndelivery   {}\ntypes      {}{}\n\
         events     {} offered, {} acked, {} pending, {} in flight\n\
         otherwise  {} filtered, {} expired, {} discarded, {} dead-lettered, {} skipped\n\
         clients    {}\n{}\n{}",
        proxy.name,
        shown.channel,
        output::best_effort_note(shown.best_effort),
        proxy.admin,
        shown.state,
        delivery(proxy),
        output::escape(&proxy.types.to_string()),
        match shown.admin_types.is_empty() {
            true => String::new(),
            false => format!(
                "; of these what its admin wants: {}",
                output::escape(&shown.admin_types.to_string())
            ),
        },
        count(proxy.offered),
        count(proxy.acked),
        count(proxy.pending),
        count(proxy.in_flight),
        count(proxy.filtered),
        count(proxy.expired),
        count(proxy.discarded),
        count(proxy.dead_lettered),
        count(proxy.skipped),
        count(proxy.clients),
        holder_text(proxy),
        values(&shown.properties),
    )
}
