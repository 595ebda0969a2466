//! The route that erases events.

use serde::Deserialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{Reply, ok};
use crate::adapters::http::extract::{Json, Path};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::support::actions::{self, ErasureMode};
use crate::types::Name;
use crate::wire::admin::{Answer, Erased, Erasure};

pub(super) fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::new().routes(routes!(erase_events))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"key": "customer-17", "dry_run": true})))]
struct EraseRequest {
    /// Erases the events with this key.
    key: Option<String>,
    /// Erases the events that pass this expression, in place of those of a key.
    filter: Option<String>,
    /// Lets the filter read a name that no event has. Otherwise that is refused, as a likely mistake.
    if_any: Option<bool>,
    /// Changes nothing, and counts the events.
    dry_run: Option<bool>,
}

/// Erase the events of a key, or those that pass a filter
///
/// Their dead letters go too. The bytes leave every running node within `erase_within`. If an event cannot be
/// read, or the filter fails for one, the others are erased and the answer is an error.
#[utoipa::path(post, path = "/v1/channels/{channel}/events/erase", tag = "events",
    request_body = EraseRequest,
    responses((status = 200, description = "What was erased, and where copies may remain.", body = Answer<Erased>)))]
async fn erase_events(
    caller: Caller,
    Path(channel): Path<Name>,
    Json(body): Json<EraseRequest>,
) -> Reply {
    let erasure = match (body.key, body.filter) {
        (Some(key), None) => Erasure::Key(key),
        (None, Some(filter)) => Erasure::Filter(filter),
        _ => {
            return Err(ApiError::malformed("the body needs either `key` or `filter`")
                .hint("nothing was erased"));
        }
    };
    let mode = if body.dry_run == Some(true) { ErasureMode::DryRun } else { ErasureMode::Direct };
    let admin = caller.admin();
    let options = (mode, body.if_any == Some(true));
    let (_, result) = actions::erase_events(&admin, &channel, &erasure, options).await?.start();
    let answer = result.await?;
    answer.value.check()?;
    ok(&answer)
}
