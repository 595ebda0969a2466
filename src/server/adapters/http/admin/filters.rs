//! What proxies and admins subscribe to: type patterns and filters.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::losses::{self, Outlook, WithLosses};
use super::target::{ADMIN, Named, PROXY, below};
use super::{Reply, listing, ok};
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::warning::Warning;
use crate::adapters::http::{Api, Caller, ReadingCaller};
use crate::core::filter::Filter;
use crate::support::actions;
use crate::types::{Name, TypePattern};
use crate::wire::admin::{Answer, ChannelFilters, FilterChanged, Subscribed};

pub fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::default()
        .routes(routes!(list_filters))
        .routes(routes!(check_filter))
        .routes(below(&[PROXY, ADMIN], routes!(set_target_filter, clear_target_filter)))
        .routes(below(&[PROXY, ADMIN], routes!(change_target_types)))
}

/// List the filters of a channel's admins and proxies, with their errors
#[utoipa::path(get, path = "/v1/channels/{channel}/filters", tag = "filters",
    responses((status = 200, description = "The filters.", body = Answer<ChannelFilters>)))]
async fn list_filters(caller: Caller, Path(channel): Path<Name>) -> Reply {
    listing(&caller, caller.admin().filters(&channel).await?).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"filter": "region = 'eu' AND data.total > 100"})))]
struct FilterRequest {
    /// An expression in CloudEvents SQL.
    filter: String,
    /// Changes nothing, and answers only with `dry_run`, `losses` and `warnings`.
    dry_run: Option<bool>,
}

/// Replace the target's filter
///
/// On the consumer side, the new filter applies to every pending event that is not in flight.
#[utoipa::path(put, path = "/filter", tag = "filters", request_body = FilterRequest,
    responses((status = 200, description = "The change.", body = Answer<WithLosses<FilterChanged>>)))]
async fn set_target_filter(
    caller: Caller,
    Named(target): Named,
    Json(body): Json<FilterRequest>,
) -> Reply {
    let admin = caller.admin();
    let (mut outlook, result) =
        Outlook::of(actions::set_filter(&admin, &target, &body.filter).await?);
    outlook.warnings.check_filter(Some(&body.filter));
    if body.dry_run == Some(true) {
        return outlook.dry_run();
    }
    ok(&outlook.added_to(result.await?))
}

/// Remove the target's filter
#[utoipa::path(delete, path = "/filter", tag = "filters",
    responses((status = 200, description = "The change.", body = Answer<FilterChanged>)))]
async fn clear_target_filter(caller: Caller, Named(target): Named, _: NoOptions) -> Reply {
    ok(&caller.admin().set_filter(&target, None).await?)
}

/// Whether an expression can be used as a filter.
#[derive(Serialize, ToSchema)]
struct FilterCheck {
    valid: bool,
    /// Why it would be refused.
    error: Option<Warning>,
    /// The places where a valid expression probably does not mean what its author thinks.
    warnings: Vec<Warning>,
}

/// Check an expression for errors and likely mistakes
///
/// To see which events pass it, browse a channel with the parameter `filter`.
#[utoipa::path(post, path = "/v1/filters/check", tag = "filters", request_body = FilterRequest,
    responses((status = 200, description = "The error or the warnings.", body = FilterCheck)))]
async fn check_filter(_: ReadingCaller, Json(body): Json<FilterRequest>) -> Reply {
    let (error, warnings) = match body.filter.parse::<Filter>() {
        Ok(filter) => (None, filter.warnings().iter().map(Warning::from).collect()),
        Err(error) => (Some(Warning::from(&error)), Vec::new()),
    };
    ok(&FilterCheck { valid: error.is_none(), error, warnings })
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"add": ["shop::order.*"]})))]
struct TypesRequest {
    add: Option<Vec<TypePattern>>,
    /// Without any pattern left, every type matches.
    remove: Option<Vec<TypePattern>>,
    /// Changes nothing, and answers only with `dry_run`, `losses` and `warnings`.
    dry_run: Option<bool>,
}

/// Add and remove patterns of the event types that the target receives
#[utoipa::path(patch, path = "/types", tag = "filters", request_body = TypesRequest,
    responses((status = 200, description = "The new patterns.", body = Answer<WithLosses<Subscribed>>)))]
async fn change_target_types(
    caller: Caller,
    Named(target): Named,
    Json(body): Json<TypesRequest>,
) -> Reply {
    let (add, remove) = (body.add.unwrap_or_default(), body.remove.unwrap_or_default());
    let admin = caller.admin();
    let action = actions::change_types(&admin, &target, &add, &remove).await?;
    losses::answer(action, body.dry_run == Some(true)).await
}
