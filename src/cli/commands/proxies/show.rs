//! `proxy show`: a proxy's settings, filters, webhook and ledger.

use serde::Serialize;

use super::{duration_text, target};
use crate::args::{Common, ProxyName};
use crate::commands::filter::report::{error_line, filter_lines};
use crate::commands::qos::values;
use crate::commands::webhook::report as webhooks;
use crate::server::reports::{FilterFields, OneProxy, one_proxy, state_text};
use crate::support::exit::Failure;
use crate::support::{connect, output};
use crate::types::{Name, OnFilterError, PropertyValues, QosKey, QosSource, Subscription};
use crate::wire::admin::{NamedProxy, ProxyBacklog, ProxyReport, WebhookReport};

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
    #[serde(flatten)]
    filters: FilterFields,
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook: Option<WebhookReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backlog: Option<ProxyBacklog>,
    properties: Vec<PropertyValues>,
}

/// Runs `proxy show`.
pub async fn show(common: &Common, of: &ProxyName) -> Result<(), Failure> {
    let admin_client = connect::admin(common)?;
    let properties = admin_client.qos_values(&target(of)).await?.value.properties;
    let OneProxy { named, filters, backlog, .. } =
        one_proxy(&admin_client, &of.channel, &of.name).await?.value;
    let NamedProxy { report: proxy, best_effort, admin_suspended, admin_types, webhook } = named;
    let state = state_text(proxy.suspended, admin_suspended);
    let shown = ProxyDetail {
        channel: of.channel.clone(),
        best_effort,
        proxy,
        state,
        admin_types,
        filters,
        webhook,
        backlog,
        properties,
    };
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
        [] => "no standby clients".to_string(),
        clients => format!("{} on standby: {}", clients.len(), clients.join(" ")),
    };
    format!("held by    {holder}, fencing token {token}; {standby}\n")
}

/// The proxy's delivery settings on one line.
fn delivery(proxy: &ProxyReport) -> String {
    let ProxyReport { ack_wait_ms, max_in_flight, max_deliveries, .. } = proxy;
    let limit = match max_deliveries {
        0 => "unlimited deliveries".to_string(),
        most => format!("{most} deliveries"),
    };
    let end = match proxy.inactivity_expiry_ms {
        0 => String::new(),
        idle => format!(", deleted after {} without a client", duration_text(idle)),
    };
    format!("ack wait {ack_wait_ms} ms, {max_in_flight} in flight, {limit}{end}")
}

fn backlog_line(ProxyBacklog { ready, leased, delayed, .. }: ProxyBacklog) -> String {
    let [ready, leased, delayed] = [ready, leased, delayed].map(output::count);
    format!("backlog    {ready} ready, {leased} leased, {delayed} delayed\n")
}

/// The line about events that lack a value which a filter reads. The value of `on_filter_error` does not tell.
fn unknown_line(ProxyDetail { filters, properties, .. }: &ProxyDetail) -> &'static str {
    let is_set = properties.iter().any(|of| {
        of.property == QosKey::ON_FILTER_ERROR && of.effective_from != QosSource::Default
    });
    if filters.filter.is_none() && filters.admin_filter.is_none() {
        ""
    } else if is_set && filters.on_filter_error != OnFilterError::Skip {
        "unknown    an event that lacks a value is an error too, because on_filter_error is set\n"
    } else {
        "unknown    an event that lacks a value is filtered out; setting on_filter_error to dead_letter or \
         deliver makes it an error\n"
    }
}

fn detail_text(shown: &ProxyDetail) -> String {
    let proxy = &shown.proxy;
    let count = output::count;
    format!(
        "proxy      {} of channel {}{}, admin {}, {}\ndelivery   {}\ntypes      {}{}\n{}{}{}\
         events     {} offered, {} acked, {} pending, {} in flight\n{}\
         other      {} filtered, {} expired, {} discarded, {} dead-lettered, {} skipped\n\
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
                "; its admin narrows them to: {}",
                output::escape(&shown.admin_types.to_string())
            ),
        },
        filter_lines(&shown.filters),
        error_line(&shown.filters) + unknown_line(shown),
        shown.webhook.as_ref().map(webhooks::lines).unwrap_or_default(),
        count(proxy.offered),
        count(proxy.acked),
        count(proxy.pending),
        count(proxy.in_flight),
        shown.backlog.map(backlog_line).unwrap_or_default(),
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
