//! Durable proxies: creating, reporting, purging and moving them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::input::{Position, QosInput, subscription};
use super::losses::{
    self, Consent, Outlook, RemovalOptions, RemovalRequest, WithLosses, is_dry_run,
};
use super::webhooks::WebhookInput;
use super::{Admin, Reply, listing, made, ok, split, uncached, visible_channel, with};
use crate::adapters::http::extract::{Json, Path};
use crate::adapters::http::warning::{Warned, Warnings};
use crate::adapters::http::{Api, ApiError, Caller, ConsentingCaller};
use crate::client::AdminError;
use crate::core::filter::with_existing_text;
use crate::support::actions;
use crate::support::reports::{
    FilterFields, OneProxy, one_proxy, other_qos, other_subscription, start_warnings, state_text,
};
use crate::types::{
    Code, Level, Name, PropertyValues, ProxyActivity, Qos, QosKey, Rejection, Side, Start,
    Subscription, TypePattern,
};
use crate::wire::admin::{
    AdminServiceRequest, Answer, ChannelReport, NamedProxy, ProxyBacklog, ProxyCreated, ProxyMoved,
    ProxyReport, ProxySpec, Purged, Target, WebhookReport,
};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_proxies))
        .routes(routes!(get_proxy, create_proxy, remove_proxy))
        .routes(routes!(purge_proxy))
        .routes(routes!(seek_proxy))
}

/// A durable proxy with its ledger, filters and webhook.
#[derive(Serialize, ToSchema)]
struct ProxyView {
    #[serde(flatten)]
    proxy: ProxyReport,
    /// `active`, `suspended` or `suspended by admin`.
    state: &'static str,
    admin_types: Subscription,
    #[serde(flatten)]
    filters: FilterFields,
    webhook: Option<WebhookReport>,
    /// Absent if the proxy was removed meanwhile.
    #[serde(skip_serializing_if = "Option::is_none")]
    backlog: Option<ProxyBacklog>,
    /// Absent if the proxy was removed meanwhile.
    #[serde(skip_serializing_if = "Option::is_none")]
    activity: Option<ProxyActivity>,
}

/// The durable proxies of a channel.
#[derive(Serialize, ToSchema)]
struct ProxyViews {
    channel: Name,
    /// Whether the channel's events are only in the leader's memory.
    best_effort: bool,
    proxies: Vec<ProxyView>,
}

async fn views(admin: &Admin, channel: Name) -> Result<Answer<ProxyViews>, AdminError> {
    let (head, mut report) = split(admin.channel(&channel).await?);
    let filters = admin.filters(&channel).await?.value;
    let backlogs = admin.backlogs(&channel, None).await?.value;
    let webhooks = admin.webhooks(&channel).await?.value.webhooks;
    let webhooks: BTreeMap<_, _> = webhooks.iter().map(|found| (&found.proxy, found)).collect();
    let filters: BTreeMap<_, _> =
        filters.proxies.iter().map(|found| (&found.name, found)).collect();
    let proxies = std::mem::take(&mut report.proxies).into_iter().map(|proxy| {
        let group = report.admin(Side::Consumer, &proxy.admin);
        ProxyView {
            state: state_text(proxy.suspended, group.is_some_and(|group| group.suspended)),
            admin_types: group.map(|group| group.types.clone()).unwrap_or_default(),
            filters: filters.get(&proxy.name).copied().map(FilterFields::of).unwrap_or_default(),
            webhook: webhooks.get(&proxy.name).copied().cloned(),
            backlog: backlogs.backlogs.get(&proxy.name).copied(),
            activity: backlogs.activities.get(&proxy.name).copied(),
            proxy,
        }
    });
    let (best_effort, proxies) = (report.best_effort, proxies.collect());
    Ok(with(&head, ProxyViews { channel, best_effort, proxies }))
}

/// List the durable proxies of a channel
#[utoipa::path(get, path = "/v1/channels/{channel}/proxies", tag = "proxies",
    responses((status = 200, description = "The proxies.", body = Answer<ProxyViews>)))]
async fn list_proxies(caller: Caller, Path(channel): Path<Name>) -> Reply {
    listing(&caller, views(&caller.admin(), channel).await?).await
}

/// A durable proxy with its effective QoS properties.
#[derive(Serialize, ToSchema)]
struct ProxyDetail {
    channel: Name,
    /// Whether the channel's events are only in the leader's memory.
    best_effort: bool,
    #[serde(flatten)]
    view: ProxyView,
    properties: Vec<PropertyValues>,
}

/// Report a proxy with its ledger, filters, webhook and properties
#[utoipa::path(get, path = "/v1/channels/{channel}/proxies/{proxy}", tag = "proxies",
    responses((status = 200, description = "The proxy.", body = Answer<ProxyDetail>)))]
async fn get_proxy(caller: Caller, Path((channel, name)): Path<(Name, Name)>) -> Reply {
    let admin = caller.admin();
    let target = Target::Proxy { channel: channel.clone(), proxy: name.clone() };
    let properties = admin.qos_values(&target).await?.value.properties;
    let (head, OneProxy { named, filters, backlog, activity }) =
        split(one_proxy(&admin, &channel, &name).await?);
    let NamedProxy { report: proxy, best_effort, admin_suspended, admin_types, webhook } = named;
    let state = state_text(proxy.suspended, admin_suspended);
    let view = ProxyView { proxy, state, admin_types, filters, webhook, backlog, activity };
    ok(&with(&head, ProxyDetail { channel, best_effort, view, properties }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"from": "all", "qos": {"ack_wait": "1m", "max_deliveries": 5}})))]
struct ProxyRequest {
    qos: Option<QosInput>,
    /// Where a new proxy starts. By default, a channel's first proxy begins with the events that wait for it, and
    /// any other with new events. One that exists keeps its position.
    from: Option<Position>,
    /// The event types that it receives. By default all.
    types: Option<Vec<TypePattern>>,
    /// An expression in CloudEvents SQL that events must pass.
    filter: Option<String>,
    /// The consumer admin that it belongs to.
    admin: Option<Name>,
    webhook: Option<WebhookInput>,
}

/// A proxy that was created, or was there.
#[derive(Serialize, ToSchema)]
struct ProxyReady {
    #[serde(flatten)]
    proxy: ProxyCreated,
    #[serde(flatten)]
    filters: FilterFields,
    /// The webhook, if the request has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook: Option<WebhookReport>,
    /// The secret that was made for a new webhook. It is never shown again.
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
}

/// Create a durable proxy, unless it exists with these settings
///
/// With `webhook` the cluster posts its events to a URL. That needs the rights `consume` and `manage`,
/// and a host that the setting `webhook_allow` lists.
#[utoipa::path(put, path = "/v1/channels/{channel}/proxies/{proxy}", tag = "proxies",
    request_body = ProxyRequest,
    responses((status = 201, description = "It was created.", body = Answer<Warned<ProxyReady>>),
        (status = 200, description = "It was there like this.", body = Answer<Warned<ProxyReady>>)))]
async fn create_proxy(
    caller: Caller,
    Path((channel, name)): Path<(Name, Name)>,
    Json(body): Json<ProxyRequest>,
) -> Reply {
    let input = body.qos.unwrap_or_default();
    let qos = input.qos(Level::Proxy)?;
    let spec = ProxySpec {
        name,
        start: body.from.map_or(Start::UNSET, |from| from.0),
        admin: body.admin,
        qos: qos.to_spec(),
        types: subscription(body.types, body.filter.as_deref()),
    };
    let (admin, filter) = (caller.admin(), spec.types.filter().map(String::from));
    let mut warnings = Warnings::default();
    warnings.add_forecast(start_warnings(&admin, &channel, spec.start, Some(&spec)).await);
    warnings.check_units(&input.0);
    let (answer, webhook, secret) = match body.webhook {
        None => (create_or_compare(&caller, &admin, &channel, &spec, &qos).await?, None, None),
        Some(WebhookInput(webhook)) => {
            let webhook = webhook.into_spec()?;
            let secret = webhook.any_secret.then(|| webhook.secret.expose());
            let (head, created) = split(admin.create_webhook(&channel, spec, webhook).await?);
            let secret = secret.filter(|_| created.has_secret);
            (with(&head, created.proxy), Some(created.webhook), secret)
        }
    };
    let (head, proxy) = split(answer);
    // The proxy exists now, so a failed lookup must not fail the request.
    let filters =
        admin.proxy_filters(&channel, &proxy.proxy.name).await.ok().map(|answer| answer.value);
    let filters = filters.and_then(|all| all.proxy(&proxy.proxy.name).map(FilterFields::of));
    let filters = filters.unwrap_or(FilterFields { filter, ..FilterFields::default() });
    let (is_new, ready) = (proxy.created, ProxyReady { proxy, filters, webhook, secret });
    uncached(made(is_new, &with(&head, warnings.about(ready))))
}

/// Creates a proxy. For a caller that may only see it, it is enough that it exists as described.
async fn create_or_compare(
    caller: &Caller,
    admin: &Admin,
    channel: &Name,
    spec: &ProxySpec,
    qos: &Qos,
) -> Result<Answer<ProxyCreated>, ApiError> {
    let request = AdminServiceRequest::CreateProxy { channel: channel.clone(), wish: spec.clone() };
    if caller.principal().decide_request(&request).is_err()
        && let Some(report) = visible_channel(admin, channel).await?
        && let Some(proxy) = report.value.proxies.iter().find(|proxy| proxy.name == spec.name)
    {
        let filters = admin.proxy_filters(channel, &spec.name).await?.value;
        let filter = filters.proxy(&spec.name).and_then(|proxy| proxy.filter.as_deref());
        if let Some(difference) = difference(spec, qos, &report.value, proxy, filter) {
            let message = format!("proxy '{}' exists with other settings: {difference}", spec.name);
            let hint = "name its current settings, or let a user with `manage` change them";
            return Err(Rejection::new(Code::ProxyExists, message).hint(hint).into());
        }
        // A proxy is offered every event from its start on.
        let start_seq = report.value.last_seq.saturating_sub(proxy.offered) + 1;
        let found = ProxyCreated {
            channel: channel.clone(),
            created: false,
            start_seq,
            proxy: proxy.clone(),
        };
        return Ok(with(&report, found));
    }
    Ok(admin.create_proxy(channel, spec).await?)
}

/// How the settings that a request names differ from those of `proxy`, which has `filter`.
fn difference(
    spec: &ProxySpec,
    qos: &Qos,
    channel: &ChannelReport,
    proxy: &ProxyReport,
    filter: Option<&str>,
) -> Option<String> {
    if spec.admin.as_ref().is_some_and(|asked| *asked != proxy.admin) {
        return Some(format!("it belongs to the admin '{}'", proxy.admin));
    }
    if let Some(asked) = qos.dead_letter_channel()
        && proxy.qos.dead_letter_channel() != Some(asked)
    {
        return Some(format!("its dead_letter_channel is not '{asked}'"));
    }
    let unset = Qos::default();
    let of_admin = channel.admin(Side::Consumer, &proxy.admin).map_or(&unset, |admin| &admin.qos);
    let types = with_existing_text(spec.types.clone(), filter);
    // The default of this property depends on the kind of proxy.
    let in_effect = Qos::from([(QosKey::MAX_DELIVERIES, proxy.max_deliveries.into())]);
    other_qos(qos, &[&proxy.qos, of_admin, &channel.qos, &in_effect])
        .or_else(|| other_subscription(&types, &proxy.types, filter))
}

/// Remove a durable proxy; its pending events are no longer kept for it
#[utoipa::path(delete, path = "/v1/channels/{channel}/proxies/{proxy}", tag = "proxies",
    request_body = Option<RemovalRequest>,
    responses((status = 200, description = "The channel without it.", body = Answer<WithLosses<ChannelReport>>)))]
async fn remove_proxy(
    caller: Caller,
    Path((channel, name)): Path<(Name, Name)>,
    options: RemovalOptions,
) -> Reply {
    let admin = caller.admin();
    losses::answer(actions::remove_proxy(&admin, &channel, &name).await?, is_dry_run(options)).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PurgeRequest {
    /// Only the events that pass this expression. By default all.
    filter: Option<String>,
    /// The events after this sequence stay. With that of a dry run, no more is purged than it has counted.
    through: Option<u64>,
    /// Changes nothing, and answers only with `dry_run`, `through`, `losses` and `warnings`.
    dry_run: Option<bool>,
}

/// Settle a proxy's pending events as `skipped`
#[utoipa::path(post, path = "/v1/channels/{channel}/proxies/{proxy}/purge", tag = "proxies",
    request_body = PurgeRequest,
    responses((status = 200, description = "What was purged.", body = Answer<WithLosses<Purged>>)))]
async fn purge_proxy(
    caller: Caller,
    Path((channel, name)): Path<(Name, Name)>,
    Json(body): Json<PurgeRequest>,
) -> Reply {
    let filter = body.filter.as_deref();
    let admin = caller.admin();
    let (mut outlook, result) =
        Outlook::of(actions::purge(&admin, &channel, &name, filter, body.through).await?);
    if body.dry_run == Some(true) {
        return outlook.dry_run();
    }
    // The result has the exact count, so the forecast is no warning.
    outlook.warnings = Warnings::default();
    let answer = result.await?;
    let Purged { filter_errors, unreadable, .. } = &answer.value;
    let unjudged = filter_errors.count + unreadable.len() as u64;
    if unjudged > 0 {
        let message =
            format!("the filter cannot judge {unjudged} of the pending events, which stay");
        let cause = filter_errors.latest.as_ref().map(|error| error.message.clone());
        outlook.warnings.add_all([(message, cause.unwrap_or_default())]);
    }
    ok(&outlook.added_to(answer))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"from": "-1h"})))]
struct SeekRequest {
    from: Position,
    /// Changes nothing, and answers only with `dry_run`, `losses` and `warnings`.
    dry_run: Option<bool>,
}

/// Move a proxy back into history, or forward
///
/// Every retained event from the position on is pending, in a new ledger.
#[utoipa::path(post, path = "/v1/channels/{channel}/proxies/{proxy}/seek", tag = "proxies", params(Consent),
    request_body = SeekRequest,
    responses((status = 200, description = "The proxy before and after.", body = Answer<WithLosses<ProxyMoved>>)))]
async fn seek_proxy(
    ConsentingCaller(caller, consents): ConsentingCaller,
    Path((channel, name)): Path<(Name, Name)>,
    Json(body): Json<SeekRequest>,
) -> Reply {
    let start = body.from.0;
    let admin = caller.admin();
    let (outlook, result) = Outlook::of(
        actions::seek(&admin, &channel, &name, start).await?.accepting_losses(consents),
    );
    if body.dry_run == Some(true) {
        return outlook.dry_run();
    }
    ok(&outlook.added_to(result.await?))
}
