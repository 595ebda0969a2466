//! The events of a request, checked and encoded.

use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use super::mode::Mode;
use super::plain::{self, Attributes};
use crate::adapters::http::ApiError;
use crate::types::{CloudEventError, Code, Event, EventBytes, EventError, Rejection, limits};

/// Events per batch. Beyond it the answer is 413.
pub const BATCH_EVENTS_MAX: usize = 1000;

/// Reads all events of a request, each of at most `bytes_max`.
pub fn read(
    mode: Mode,
    (headers, attributes, body): (&HeaderMap, Attributes, Bytes),
    bytes_max: usize,
) -> Result<Vec<EventBytes>, ApiError> {
    let event = match mode {
        Mode::Plain => plain::event(headers, attributes, body)?,
        _ if attributes != Attributes::default() => {
            return Err(ApiError::malformed("the query applies only to a plain body")
                .hint("a CloudEvent has its attributes in itself: leave the query out"));
        }
        Mode::Binary => binary(headers, body)?,
        Mode::Structured => Event::from_cloud_event(&body).map_err(|why| {
            ApiError::malformed(format!("the body is no CloudEvent 1.0: {why}")).hint(
                "send one JSON object in UTF-8, or an array as application/cloudevents-batch+json",
            )
        })?,
        Mode::Batch => return batch(&body, bytes_max),
    };
    Ok(vec![encode(&event, bytes_max)?])
}

fn binary(headers: &HeaderMap, body: Bytes) -> Result<Event, ApiError> {
    let id = if headers.contains_key("ce-id") { None } else { plain::idempotency_key(headers)? };
    let listed = headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
    let listed = listed.chain(id.map(|id| ("ce-id", id.as_bytes())));
    Event::from_binary_message(listed, body).map_err(|why| {
        let error = ApiError::malformed(format!("the ce- headers are no CloudEvent 1.0: {why}"));
        match why {
            CloudEventError::Missing(_) => error.hint(
                "send ce-specversion: 1.0, ce-id, ce-source and ce-type; or send no ce- header, \
                 and give the type as ?type=NAME",
            ),
            _ => error,
        }
    })
}

fn batch(body: &[u8], bytes_max: usize) -> Result<Vec<EventBytes>, ApiError> {
    let (mut events, mut refusal) = (Vec::new(), None);
    let parsed = Event::read_cloud_event_batch(body, &mut |event| {
        match batch_event(event, events.len() + 1, bytes_max) {
            Ok(event) => events.push(event),
            Err(error) => refusal = Some(error),
        }
        refusal.is_none()
    });
    match (refusal, parsed) {
        (Some(refusal), _) => Err(refusal),
        (None, Err(why)) => Err(ApiError::malformed(format!("the body is no batch: {why}"))
            .hint("send a JSON array of CloudEvents in UTF-8; nothing was published")),
        (None, Ok(())) => Ok(events),
    }
}

/// Checks and encodes the event at a place of a batch, counted from 1.
fn batch_event(
    event: Result<Event, CloudEventError>,
    place: usize,
    bytes_max: usize,
) -> Result<EventBytes, ApiError> {
    if place > BATCH_EVENTS_MAX {
        return Err(ApiError::malformed(format!(
            "the batch has more than {BATCH_EVENTS_MAX} events"
        ))
        .status(StatusCode::PAYLOAD_TOO_LARGE)
        .hint("send smaller batches; nothing was published"));
    }
    let event = event.map_err(|why| ApiError::malformed(format!("no CloudEvent 1.0: {why}")));
    event.and_then(|event| encode(&event, bytes_max)).map_err(|error| {
        let message = format!("event {place} of the batch: {}", error.message);
        ApiError { message, ..error }
            .hint("correct it and send the batch again; nothing was published")
    })
}

fn encode(event: &Event, bytes_max: usize) -> Result<EventBytes, ApiError> {
    let message = match event.encode() {
        Ok(event) if event.len() <= bytes_max => return Ok(event),
        Ok(event) => {
            let bytes = event.len();
            format!("the event has {bytes} bytes with its attributes, and the limit is {bytes_max}")
        }
        Err(EventError::HeaderLength(bytes)) => {
            let max = limits::EVENT_HEADER_BYTES_MAX;
            format!("the event's attributes have {bytes} bytes, and the limit is {max}")
        }
        Err(error) => return Err(ApiError::malformed(error.to_string())),
    };
    Err(Rejection::new(Code::EventTooLarge, message).into())
}

/// A CloudEvent of a request, in the OpenAPI document.
pub struct CloudEventSchema;

impl PartialSchema for CloudEventSchema {
    fn schema() -> RefOr<Schema> {
        let text = || ObjectBuilder::new().schema_type(Type::String).min_length(Some(1));
        let event = ObjectBuilder::new()
            .description(Some("A CloudEvent 1.0 in the JSON event format."))
            .property("specversion", text().enum_values(Some(["1.0"])))
            .required("specversion");
        let required = ["id", "source", "type"].into_iter();
        required.fold(event, |event, name| event.property(name, text()).required(name)).into()
    }
}

impl ToSchema for CloudEventSchema {
    fn name() -> std::borrow::Cow<'static, str> {
        "NewCloudEvent".into()
    }
}
