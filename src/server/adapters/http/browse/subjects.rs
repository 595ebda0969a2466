//! The last event of each subject: reading, awaiting, listing and cancelling it.

use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::selection::Selection;
use super::{EventListing, EventView, event_answer, page_answer, page_query};
use crate::adapters::http::extract::{Json, Path, Query};
use crate::adapters::http::wait::{self, Wait};
use crate::adapters::http::warning::Warnings;
use crate::adapters::http::{Api, ApiError, Caller};
use crate::core::machine::SubjectKey;
use crate::core::waits::Awaited;
use crate::types::{Name, Seq};
use crate::wire::admin::{EventPage, SubjectCancelled};

pub(super) fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::new().routes(routes!(list_subjects)).routes(routes!(get_subject, cancel_subject))
}

/// List the last event of each subject
///
/// The channel must have `keep_last`. A subject that changes between two pages is listed again. The events
/// from the last page's `end` on are all changes since.
#[utoipa::path(get, path = "/v1/channels/{channel}/subjects", tag = "events",
    params(
        ("channel" = Name, Path, description = "The channel's name"),
        ("from" = Option<String>, Query, example = "all", description = "`all` (the default), a sequence, or a time such as `-2h`"),
        ("max" = Option<u64>, Query, minimum = 1, description = "Events per page: at most 1,000, and 100 by default"),
        ("type" = Option<Vec<String>>, Query, description = "Patterns of event types, such as `order.*`"),
        ("filter" = Option<String>, Query, example = "subject LIKE 'web%'", description = "An expression in CloudEvents SQL"),
    ),
    responses((status = 200, description = "One page", body = EventListing)))]
async fn list_subjects(
    caller: Caller,
    Path(channel): Path<Name>,
    uri: Uri,
) -> Result<Response, ApiError> {
    let mut warnings = Warnings::default();
    let query = page_query(Selection::parse(&uri, false, &mut warnings)?)?;
    let page = caller.admin().subjects(&channel, &query).await?.value;
    Ok(page_answer(&caller, page, warnings).await)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct WaitQuery {
    /// How long to wait for the event: 0 by default.
    #[param(maximum = 60000)]
    wait_ms: Option<u64>,
    /// Only an event above this sequence, to wait for a change.
    after: Option<u64>,
}

/// Read the last event of a subject, or wait for it
///
/// The channel must have `keep_last`. Answers 404 with the code `not_found` if there is no such event.
#[utoipa::path(get, path = "/v1/channels/{channel}/subjects/{subject}", tag = "events",
    params(WaitQuery, ("Prefer" = Option<String>, Header, nullable = false, example = "keep-waiting=60000",
        description = "`keep-waiting=MS`: wait for up to MS in all, and send a newline after each `wait_ms`. \
            An answer that has begun so has the status 200, and is `null` in place of an error.")),
    responses((status = 200, description = "The event", body = EventView)))]
async fn get_subject(
    caller: Caller,
    Path((channel, subject)): Path<(Name, String)>,
    Query(WaitQuery { wait_ms, after }, warnings): Query<WaitQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    wait::answer(caller, &headers, wait_ms, move |caller, wait| async move {
        let page = await_subject(&caller, &channel, &subject, after.unwrap_or(0), wait).await?;
        event_answer(&caller, page, warnings).await.ok_or_else(|| no_event(&channel, after))
    })
    .await
}

fn no_event(channel: &Name, after: Option<Seq>) -> ApiError {
    let which = after.map(|seq| format!(" after sequence {seq}")).unwrap_or_default();
    let message = format!("channel '{channel}' has no event of this subject{which}");
    ApiError::new(StatusCode::NOT_FOUND, "not_found", message)
        .hint(format!("wait_ms waits for one; GET /v1/channels/{channel}/subjects lists all"))
}

/// A page with the subject's last event once that is above `after`, or an empty one at the end of `wait`.
async fn await_subject(
    caller: &Caller,
    channel: &Name,
    subject: &str,
    after: Seq,
    mut wait: Wait,
) -> Result<EventPage, ApiError> {
    loop {
        let page = caller.admin().subject_page(channel, subject, after, wait.at_leader()).await?;
        if !page.events.is_empty() || wait.is_over() {
            return Ok(page);
        }
        let event = Awaited::Subject { subject: SubjectKey::of(subject), after };
        wait.idle(channel, Some(event)).await?;
        if wait.is_over_at_leader() {
            return Ok(page);
        }
    }
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct CancelRequest {
    /// Also cancel the events that are due, or wait for a retry.
    pending: Option<bool>,
}

/// Cancel the delayed event of a subject, and forget its last one
///
/// The channel must have `on_same_subject` or `keep_last`. The status is 200 even if there was no such event.
#[utoipa::path(delete, path = "/v1/channels/{channel}/subjects/{subject}", tag = "events",
    request_body = Option<CancelRequest>,
    responses((status = 200, description = "What was cancelled and forgotten", body = SubjectCancelled)))]
async fn cancel_subject(
    caller: Caller,
    Path((channel, subject)): Path<(Name, String)>,
    Json(body): Json<Option<CancelRequest>>,
) -> Result<Json<SubjectCancelled>, ApiError> {
    let admin = caller.admin();
    let answer = if body.is_some_and(|body| body.pending == Some(true)) {
        admin.cancel_pending(&channel, &subject).await?
    } else {
        admin.cancel_subject(&channel, &subject).await?
    };
    Ok(Json(answer.value))
}
