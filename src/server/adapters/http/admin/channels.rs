//! Channels, what they hold, and what became of their events.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::input::QosInput;
use super::losses::{self, RemovalOptions, RemovalRequest, WithLosses, is_dry_run};
use super::{
    Reply, has_code, listing, made, not_found_if, ok, repeated, split, visible_channel, warned,
    with,
};
use crate::adapters::http::extract::{Json, Path, Query};
use crate::adapters::http::warning::{Warned, Warnings};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::core::access::Need;
use crate::support::actions;
use crate::support::reports::{explain_by_id, other_qos};
use crate::types::{Code, Level, Name, Qos, Rejection, Right};
use crate::wire::admin::{
    Answer, ChannelLabels, ChannelListing, ChannelReport, DedupReport, ExplainReport, OfferedTypes,
    RecordsReport, Suppliers,
};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_channels))
        .routes(routes!(get_channel, create_channel, remove_channel))
        .routes(routes!(get_labels, change_labels))
        .routes(routes!(list_types))
        .routes(routes!(list_lanes))
        .routes(routes!(get_dedup))
        .routes(routes!(explain))
}

/// List the channels that the caller may see
#[utoipa::path(get, path = "/v1/channels", tag = "channels",
    responses((status = 200, description = "The channels.", body = Answer<ChannelListing>)))]
async fn list_channels(caller: Caller) -> Reply {
    listing(&caller, caller.admin().channel_listing().await?).await
}

/// A channel with its labels, and where its records are.
#[derive(Serialize, ToSchema)]
struct ChannelDetail {
    #[serde(flatten)]
    report: ChannelReport,
    labels: BTreeMap<String, String>,
    records: RecordsReport,
}

/// Report a channel with its ledger, admins, proxies and labels
#[utoipa::path(get, path = "/v1/channels/{channel}", tag = "channels",
    responses((status = 200, description = "The channel.", body = Answer<ChannelDetail>)))]
async fn get_channel(caller: Caller, Path(channel): Path<Name>) -> Reply {
    let admin = caller.admin();
    let (head, report) = split(admin.channel(&channel).await?);
    let labels = admin.labels(&channel).await?.value.labels;
    let records = admin.records(&channel).await?.value;
    listing(&caller, with(&head, ChannelDetail { report, labels, records })).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"qos": {"history_age": "1h", "max_deliveries": 5}})))]
struct ChannelRequest {
    qos: Option<QosInput>,
}

/// Create a channel, unless it exists with these properties
#[utoipa::path(put, path = "/v1/channels/{channel}", tag = "channels", request_body = ChannelRequest,
    responses((status = 201, description = "It was created.", body = Answer<Warned<ChannelReport>>),
        (status = 200, description = "It was there like this.", body = Answer<Warned<ChannelReport>>)))]
async fn create_channel(
    caller: Caller,
    Path(channel): Path<Name>,
    Json(body): Json<ChannelRequest>,
) -> Reply {
    let admin = caller.admin();
    let input = body.qos.unwrap_or_default();
    let qos = input.qos(Level::Channel)?;
    let mut warnings = Warnings::default();
    warnings.check_units(&input.0);
    if !caller.principal().meets(Need::AnyOf(&[Right::Manage], &channel))
        && let Some(existing) = visible_channel(&admin, &channel).await?
    {
        return compare(existing, &qos, warnings);
    }
    let existing = match repeated(|| admin.create_channel_with(&channel, &qos)).await {
        Err(error) if has_code(&error, Code::ChannelExists) => admin.channel(&channel).await?,
        outcome => {
            let (head, created) = super::split(outcome?);
            return made(true, &super::with(&head, warnings.about(created)));
        }
    };
    compare(existing, &qos, warnings)
}

/// Answers a request to create a channel that exists.
fn compare(existing: Answer<ChannelReport>, qos: &Qos, warnings: Warnings) -> Reply {
    let Some(difference) = other_qos(qos, &[&existing.value.qos]) else {
        return ok(&warned(existing, warnings));
    };
    let channel = &existing.value.name;
    let message = format!("channel '{channel}' exists with other properties: {difference}");
    let hint = format!(
        "PATCH /v1/channels/{channel}/qos changes its properties, and so does the option `update` of a client package"
    );
    Err(Rejection::new(Code::ChannelExists, message).hint(hint).into())
}

/// Remove a channel with all its events and proxies
#[utoipa::path(delete, path = "/v1/channels/{channel}", tag = "channels",
    request_body = Option<RemovalRequest>,
    responses((status = 200, description = "Its last report.", body = Answer<WithLosses<ChannelReport>>)))]
async fn remove_channel(
    caller: Caller,
    Path(channel): Path<Name>,
    options: RemovalOptions,
) -> Reply {
    let admin = caller.admin();
    losses::answer(actions::remove_channel(&admin, &channel).await?, is_dry_run(options)).await
}

/// Report the labels of a channel
#[utoipa::path(get, path = "/v1/channels/{channel}/labels", tag = "channels",
    responses((status = 200, description = "The labels.", body = Answer<ChannelLabels>)))]
async fn get_labels(caller: Caller, Path(channel): Path<Name>) -> Reply {
    ok(&caller.admin().labels(&channel).await?)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"labels": {"team": "shop", "owner": null}})))]
struct LabelRequest {
    /// Values by key. `null` removes a label.
    labels: BTreeMap<String, Option<String>>,
}

/// Set or remove labels of a channel; those that are not named stay
#[utoipa::path(patch, path = "/v1/channels/{channel}/labels", tag = "channels", request_body = LabelRequest,
    responses((status = 200, description = "All its labels.", body = Answer<ChannelLabels>)))]
async fn change_labels(
    caller: Caller,
    Path(channel): Path<Name>,
    Json(body): Json<LabelRequest>,
) -> Reply {
    ok(&caller.admin().change_labels(&channel, &body.labels).await?)
}

/// List the types of a channel's retained events
#[utoipa::path(get, path = "/v1/channels/{channel}/types", tag = "channels",
    responses((status = 200, description = "The types.", body = Answer<OfferedTypes>)))]
async fn list_types(caller: Caller, Path(channel): Path<Name>) -> Reply {
    ok(&caller.admin().offered_types(&channel).await?)
}

/// Report how many event ids a channel remembers, and how many it has forgotten early
#[utoipa::path(get, path = "/v1/channels/{channel}/dedup", tag = "channels",
    responses((status = 200, description = "The counts.", body = Answer<DedupReport>)))]
async fn get_dedup(caller: Caller, Path(channel): Path<Name>) -> Reply {
    ok(&caller.admin().dedup(&channel).await?)
}

/// The lanes of a channel: one for each supplier.
#[derive(Serialize, ToSchema)]
struct LaneList {
    channel: Name,
    #[serde(flatten)]
    suppliers: Suppliers,
}

/// List the lanes of a channel's suppliers
#[utoipa::path(get, path = "/v1/channels/{channel}/lanes", tag = "channels",
    responses((status = 200, description = "The lanes.", body = Answer<LaneList>)))]
async fn list_lanes(caller: Caller, Path(channel): Path<Name>) -> Reply {
    let (head, report) = split(caller.admin().channel(&channel).await?);
    listing(&caller, with(&head, LaneList { channel, suppliers: report.suppliers })).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ExplainQuery {
    /// The event. Without it, the answer says why each proxy is idle or behind.
    seq: Option<u64>,
    /// The CloudEvents id of the event, in place of `seq`. All retained events are searched.
    id: Option<String>,
    /// Only this proxy.
    proxy: Option<Name>,
}

/// Say what became of an event at each proxy
#[utoipa::path(get, path = "/v1/channels/{channel}/explain", tag = "channels", params(ExplainQuery),
    responses((status = 200, description = "States and reasons.", body = Answer<Warned<ExplainReport>>)))]
async fn explain(
    caller: Caller,
    Path(channel): Path<Name>,
    Query(query, warnings): Query<ExplainQuery>,
) -> Reply {
    let admin = caller.admin();
    let proxy = query.proxy.as_ref();
    let report = match (&query.id, query.seq) {
        (None, seq) => admin.explain(&channel, seq, proxy).await?,
        (Some(id), None) => {
            let found = explain_by_id(&admin, &channel, id, proxy).await;
            found.map_err(|error| not_found_if(Code::BadRequest, error))?
        }
        (Some(_), Some(_)) => return Err(ApiError::malformed("give either `seq` or `id`")),
    };
    listing(&caller, warned(report, warnings)).await
}
