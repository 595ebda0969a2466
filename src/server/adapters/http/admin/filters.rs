//! What proxies and admins subscribe to: type patterns and filters.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::losses::{self, Consent, WithLosses};
use super::target::{ADMIN, Named, PROXY, below};
use super::{Reply, listing, ok};
use crate::adapters::http::extract::{Json, NoOptions, Path};
use crate::adapters::http::warning::Warning;
use crate::adapters::http::{Api, Caller, ConsentingCaller, ReadingCaller};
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
#[utoipa::path(put, path = "/filter", tag = "filters", params(Consent), request_body = FilterRequest,
    responses((status = 200, description = "The change.", body = Answer<WithLosses<FilterChanged>>)))]
async fn set_target_filter(
    ConsentingCaller(caller, consents): ConsentingCaller,
    Named(target): Named,
    Json(body): Json<FilterRequest>,
) -> Reply {
    let admin = caller.admin();
    let action = actions::set_filter(&admin, &target, &body.filter).await?;
    losses::answer(action.accepting_losses(consents), body.dry_run == Some(true)).await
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
    /// Empty, because each likely mistake is an error.
    warnings: Vec<Warning>,
}

/// Check an expression for errors and likely mistakes
///
/// To see which events pass it, browse a channel with the parameter `filter`.
#[utoipa::path(post, path = "/v1/filters/check", tag = "filters", request_body = FilterRequest,
    responses((status = 200, description = "The error, if any.", body = FilterCheck)))]
async fn check_filter(_: ReadingCaller, Json(body): Json<FilterRequest>) -> Reply {
    let error = body.filter.parse::<Filter>().err().as_ref().map(Warning::from);
    ok(&FilterCheck { valid: error.is_none(), error, warnings: Vec::new() })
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
#[utoipa::path(patch, path = "/types", tag = "filters", params(Consent), request_body = TypesRequest,
    responses((status = 200, description = "The new patterns.", body = Answer<WithLosses<Subscribed>>)))]
async fn change_target_types(
    ConsentingCaller(caller, consents): ConsentingCaller,
    Named(target): Named,
    Json(body): Json<TypesRequest>,
) -> Reply {
    let (add, remove) = (body.add.unwrap_or_default(), body.remove.unwrap_or_default());
    let admin = caller.admin();
    let action =
        actions::change_types(&admin, &target, &add, &remove).await?.accepting_losses(consents);
    losses::answer(action, body.dry_run == Some(true)).await
}
