//! The route that erases events.

use axum::http::StatusCode;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;
use xxhash_rust::xxh3::xxh3_64;

use super::{Reply, ok};
use crate::adapters::http::error::json_response;
use crate::adapters::http::extract::{Json, Path};
use crate::adapters::http::{Api, ApiError, Caller};
use crate::client::admin::ErasureStage;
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
    /// Answers after about a second, so that no timeout ends a long erasure. While the status is 202, send the
    /// request again with that answer's `resume`. Each step can be repeated.
    in_steps: Option<bool>,
    /// Goes on where an earlier step of the same erasure has ended. It implies `in_steps`.
    resume: Option<String>,
}

/// An erasure in steps that is not complete.
#[derive(Serialize, ToSchema)]
struct ErasureUnfinished {
    /// Whether the events are only counted.
    dry_run: bool,
    /// What the next request must have.
    resume: String,
}

/// Erase the events of a key, or those that pass a filter
///
/// Their dead letters, forwarded copies and results go too, and so do the schedules that publish such events.
/// The bytes leave every running node within `erase_within`. If an event cannot be
/// read, or the filter fails for one, the others are erased and the answer is an error.
#[utoipa::path(post, path = "/v1/channels/{channel}/events/erase", tag = "events",
    request_body = EraseRequest,
    responses((status = 200, description = "What was erased, and where copies may remain.", body = Answer<Erased>),
        (status = 202, description = "With `in_steps`: the erasure is not complete.", body = ErasureUnfinished)))]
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
    let (dry_run, if_any) = (body.dry_run == Some(true), body.if_any == Some(true));
    let in_steps = body.in_steps == Some(true) || body.resume.is_some();
    let id = xxh3_64(&serde_json::to_vec(&(&channel, &erasure, dry_run)).unwrap_or_default());
    let mut stage = match body.resume {
        Some(text) => read_resume(&text, id)?,
        None => ErasureStage::first(&erasure, if_any),
    };
    let admin = caller.admin();
    loop {
        match admin.erase_step(&channel, &erasure, dry_run, stage).await? {
            (answer, None) => {
                answer.value.check()?;
                return ok(&answer);
            }
            (_, Some(next)) if in_steps => {
                let resume =
                    BASE64_STANDARD.encode(serde_json::to_vec(&(id, next)).unwrap_or_default());
                return Ok(json_response(
                    StatusCode::ACCEPTED,
                    &ErasureUnfinished { dry_run, resume },
                ));
            }
            (_, Some(next)) => stage = next,
        }
    }
}

/// Refuses the place of another erasure, after which this one would pass over events.
fn read_resume(text: &str, id: u64) -> Result<ErasureStage, ApiError> {
    let bytes = BASE64_STANDARD.decode(text).unwrap_or_default();
    match serde_json::from_slice::<(u64, ErasureStage)>(&bytes) {
        Ok((of, stage)) if of == id => Ok(stage),
        _ => Err(ApiError::malformed("`resume` is not that of a step of this erasure")
            .hint("keep the other fields as they were, or begin again without it")),
    }
}
