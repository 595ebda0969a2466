//! `POST /v1/channels/{channel}/events`: publishes CloudEvents, or any body as one event.
//!
//! | file | job |
//! |---|---|
//! | `mode` | tells from the headers how the body is to be read |
//! | `events`, `plain` | make the events of a request, and check all before any is published |
//! | `publishers` | the lanes that the requests of one account share |
//! | `answer` | turns the outcome of each event into a status and a body |

mod answer;
mod events;
mod mode;
mod plain;
mod publishers;

use axum::extract::Request;
use axum::response::Response;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::answer::{PublishFailed, Published};
use self::mode::Mode;
use self::plain::Attributes;
use super::extract::{Body, Path, Query};
use super::{Api, ApiError, Caller, limits};
use crate::core::access::Need;
use crate::types::{Name, Right};

pub(super) fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::new().routes(routes!(publish))
}

/// Publish events
///
/// Takes a CloudEvent in binary mode (`ce-` headers) or structured mode, a batch of up to 1,000
/// CloudEvents, or any other body as one event. The query applies only to such a plain body.
///
/// A repeat of a CloudEvent's `source` and `id`, or of an `Idempotency-Key`, within the channel's
/// `dedup_window` is not published again. A batch is checked whole before any of it is published.
#[utoipa::path(
    post,
    path = "/v1/channels/{channel}/events",
    tag = "events",
    operation_id = "publish",
    params(
        Attributes,
        ("Idempotency-Key" = Option<String>, Header, nullable = false, min_length = 1,
            description = "The id of a plain body, or of a CloudEvent without `ce-id`."),
    ),
    request_body(content(
        (Object = "application/json", example = json!({"order": 17, "total": 99.5})),
        (String = "text/plain", example = "paid"),
        (events::CloudEventSchema = "application/cloudevents+json", example = json!(
            {"specversion": "1.0", "id": "17", "source": "/shop", "type": "order.paid", "data": {"total": 99.5}}
        )),
        (Vec<events::CloudEventSchema> = "application/cloudevents-batch+json"),
    )),
    responses(
        (status = 200, body = Published,
            description = "A majority has synced every event, unless the channel is best-effort."),
        (status = 409, body = PublishFailed,
            description = "A part of the batch was accepted, and the rest refused for good."),
        (status = 504, body = PublishFailed,
            description = "Events may have been accepted. Repeat the request with the same ids."),
    ),
)]
async fn publish(
    caller: Caller,
    Path(channel): Path<Name>,
    Query(attributes): Query<Attributes>,
    request: Request,
) -> Result<Response, ApiError> {
    caller.require(Need::Data(Right::Publish, &channel)).await?;
    let (head, body) = request.into_parts();
    let mode = Mode::of(&head.headers)?;
    let event_bytes_max = caller.api().options().event_bytes_max;
    let body_bytes_max = match mode {
        Mode::Plain | Mode::Binary => event_bytes_max,
        Mode::Structured | Mode::Batch => limits::BODY_BYTES_MAX,
    };
    // The events replace the body in memory, so its room stays taken until they are answered.
    let mut body = Body::read(body, body_bytes_max, caller.api()).await?;
    let bytes = std::mem::take(&mut body.bytes);
    let events = events::read(mode, (&head.headers, attributes, bytes), event_bytes_max)?;
    let outcomes = publishers::publish(caller.account(), &channel, &events).await?;
    Ok(answer::of(&events, outcomes))
}
