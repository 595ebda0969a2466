//! `POST /v1/channels/{channel}/events`: publishes CloudEvents, or any body as one event.
//!
//! | file | job |
//! |---|---|
//! | `mode` | tells from the headers how the body is to be read |
//! | `options` | reads the query |
//! | `events`, `plain`, `extensions` | make the events of a request, and check all before any is published |
//! | `publishers` | the lanes that the requests of one account share |
//! | `event_warnings` | warns of versions that can fall |
//! | `answer` | turns the outcome of each event into a status and a body |
//! | `transactions` | the route that publishes and acknowledges in one step |
//! | `expect` | publishes an event that expects a version, as a transaction |
//! | `stored_ids` | finds the ids of a repeated transaction's events |

pub(super) mod answer;
mod event_warnings;
mod events;
mod expect;
mod extensions;
mod mode;
mod options;
mod plain;
pub(super) mod publishers;
mod stored_ids;
mod transactions;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::answer::{PublishFailed, Published};
use self::mode::Mode;
use self::options::{Attributes, Options};
use super::body::{Body, parse_in_turn};
use super::event::CloudEvent;
use super::extract::Path;
use super::warning::Warnings;
use super::{Api, ApiError, Caller, EventsCaller, limits};
use crate::core::access::Need;
use crate::types::{EventBytes, Name, Right};

pub(super) fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::new()
        .routes(routes!(publish))
        .routes(routes!(publish_batch))
        .merge(transactions::routes())
}

/// Any bytes.
#[derive(utoipa::ToSchema)]
#[schema(value_type = String, format = Binary)]
struct AnyBytes(#[expect(dead_code, reason = "only the OpenAPI document has it")] Vec<u8>);

/// Publish an event
///
/// Takes a CloudEvent in binary mode (`ce-` headers) or structured mode, or a body of any other media
/// type as one event. Of the parameters, only `expect`, `keep_headers` and `field.NAME=VALUE` apply to a
/// CloudEvent; the last two add attributes. A batch in `application/cloudevents-batch+json` is taken too. The
/// token may also be the parameter `access_token`, or the password of Basic credentials.
///
/// A repeat of a CloudEvent's `source` and `id`, or of an `Idempotency-Key`, within the channel's
/// `dedup_window` is not published again. Another event under such an id is refused with 409 `id_conflict`.
#[utoipa::path(
    post,
    path = "/v1/channels/{channel}/events",
    tag = "events",
    operation_id = "publish",
    params(
        Attributes,
        ("expect" = Option<u64>, Query, nullable = false, description =
            "Publishes only if the event's key has this version, which is 0 for a key without events. The \
             channel needs `index_keys`. Otherwise the answer is 409 `version_conflict`, with `version`."),
        ("keep_headers" = Option<String>, Query, nullable = false, description =
            "Headers that become attributes, separated by commas. `x-github-event` becomes `xgithubevent`."),
        ("ignore" = Option<String>, Query, nullable = false, description =
            "Parameters that the sender adds itself, separated by commas. They are not refused as mistakes."),
        ("Idempotency-Key" = Option<String>, Header, nullable = false, min_length = 1,
            description = "The id of a plain body, or of a CloudEvent without `ce-id`."),
    ),
    request_body(content(
        (Object = "application/json", example = json!({"order": 17, "total": 99.5})),
        (AnyBytes = "application/octet-stream"),
        (CloudEvent = "application/cloudevents+json", example = json!(
            {"specversion": "1.0", "id": "17", "source": "/shop", "type": "order.paid", "data": {"total": 99.5}}
        )),
    )),
    responses(
        (status = 200, body = Published,
            description = "A majority has synced the event, unless the channel is best-effort."),
        (status = 504, body = PublishFailed,
            description = "The event may have been accepted. Repeat the request with the same id."),
    ),
)]
async fn publish(
    EventsCaller(caller): EventsCaller,
    Path(channel): Path<Name>,
    request: Request,
) -> Result<Response, ApiError> {
    publish_as(None, caller, channel, request).await
}

// Generated clients cannot send a route objects and lists, so a batch has a route of its own.
/// Publish a batch of CloudEvents
///
/// Up to 1,000, which are checked before any is published. A repeat of an event's `source` and `id`
/// within the channel's `dedup_window` is not published again.
#[utoipa::path(
    post,
    path = "/v1/channels/{channel}/events/batch",
    tag = "events",
    operation_id = "publish_batch",
    request_body(content = Vec<CloudEvent>, content_type = "application/cloudevents-batch+json"),
    responses(
        (status = 200, body = Published,
            description = "A majority has synced every event, unless the channel is best-effort."),
        (status = 409, body = PublishFailed,
            description = "A part of the batch was accepted, and the rest refused for good."),
        (status = 504, body = PublishFailed,
            description = "Events may have been accepted. Repeat the request with the same ids."),
    ),
)]
async fn publish_batch(
    EventsCaller(caller): EventsCaller,
    Path(channel): Path<Name>,
    request: Request,
) -> Result<Response, ApiError> {
    publish_as(Some(Mode::Batch), caller, channel, request).await
}

/// Without `mode`, the headers say how the body is read.
async fn publish_as(
    mode: Option<Mode>,
    caller: Caller,
    channel: Name,
    request: Request,
) -> Result<Response, ApiError> {
    caller.require(Need::Data(Right::Append, &channel)).await?;
    let (head, body) = request.into_parts();
    let mode = mode.map_or_else(|| Mode::of(&head.headers), Ok)?;
    let event_bytes_max = caller.api().options().event_bytes_max;
    let body_bytes_max = match mode {
        Mode::Plain | Mode::Binary => event_bytes_max,
        Mode::Structured | Mode::Batch => limits::BODY_BYTES_MAX,
    };
    let body = Body::read(&head.headers, body, body_bytes_max, (caller.api(), caller.room())).await;
    let Body { bytes, mut room } = body.map_err(|error| {
        if error.status == StatusCode::PAYLOAD_TOO_LARGE && body_bytes_max == event_bytes_max {
            error.hint("publish a reference to the data, or raise the nodes' event_bytes_max")
        } else {
            error
        }
    })?;
    let mut warnings = Warnings::default();
    let options = Options::parse(&head, &mut warnings)?;
    let expect = options.expect;
    let has_foreign_id = options.attributes.id_header.is_some();
    // The body, the events that are parsed from it, and their encoding.
    let length = bytes.len();
    room.resize(3 * length)?;
    // The room goes along, because the parsing goes on if the client leaves.
    let read = move || {
        let events = events::read(mode, (&head, options, bytes), event_bytes_max, &mut warnings)?;
        Ok::<_, ApiError>((events, warnings, room))
    };
    let (events, warnings, mut room) =
        parse_in_turn(&caller.api().0.long_bodies, length, read).await?;
    // They stay until they are answered. With the attributes of the query, they can be far larger than the body.
    room.resize(events.iter().map(EventBytes::len).sum())?;
    if let Some(version) = expect {
        // Boxed, so that it does not add to the size of every request.
        return Box::pin(expect::publish(&caller, &channel, &events, version, warnings)).await;
    }
    let mut outcomes = publishers::publish(caller.account(), &channel, &events).await?;
    if has_foreign_id {
        outcomes.take_conflicts_as_repeats();
    }
    Ok(answer::of(&events, outcomes, warnings))
}
