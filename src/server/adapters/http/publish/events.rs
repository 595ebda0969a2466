//! The events of a request, checked and encoded.

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;

use super::extensions::Extensions;
use super::mode::Mode;
use super::options::{Attributes, Options};
use super::plain;
use crate::adapters::http::ApiError;
use crate::adapters::http::warning::{Warning, Warnings};
use crate::types::{CloudEventError, Code, Event, EventBytes, EventError, Rejection, limits};

/// Events per batch. Beyond it the answer is 413.
pub const BATCH_EVENTS_MAX: usize = 1000;

/// Reads all events of a request, each of at most `bytes_max`.
pub fn read(
    mode: Mode,
    (request, options, body): (&Parts, Options, Bytes),
    bytes_max: usize,
    warnings: &mut Warnings,
) -> Result<Vec<EventBytes>, ApiError> {
    let extensions = Extensions::of(request, &options, warnings)?;
    let complete =
        |mut event| extensions.add_to(&mut event).and_then(|()| encode(&event, bytes_max));
    let has_own_id =
        mode != Mode::Plain && (mode != Mode::Binary || request.headers.contains_key("ce-id"));
    if has_own_id && request.headers.contains_key("idempotency-key") {
        let hint = "a CloudEvent's source and id identify duplicates";
        warnings.add(Warning::new("the header Idempotency-Key is ignored", hint));
    }
    let event = match mode {
        Mode::Plain => plain::event(request, options.attributes, body, warnings)?,
        _ if options.attributes != Attributes::default() => {
            return Err(ApiError::malformed(
                "the query has attributes that apply only to a plain body",
            )
            .hint("a CloudEvent has its own attributes: leave out all but keep_headers and field.NAME"));
        }
        Mode::Binary => binary(&request.headers, body)?,
        Mode::Structured => Event::from_cloud_event(&body).map_err(|why| {
            ApiError::malformed(format!("the body is not a CloudEvent 1.0: {why}")).hint(
                "send one JSON object in UTF-8, or an array as application/cloudevents-batch+json",
            )
        })?,
        Mode::Batch => return batch(&body, &complete),
    };
    Ok(vec![complete(event)?])
}

fn binary(headers: &HeaderMap, body: Bytes) -> Result<Event, ApiError> {
    let id = if headers.contains_key("ce-id") { None } else { plain::idempotency_key(headers)? };
    // Unlike a ce- header, the key is not percent-encoded.
    let id = id.map(|id| id.replace('%', "%25").replace('"', "%22"));
    let listed = headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
    let listed = listed.chain(id.as_ref().map(|id| ("ce-id", id.as_bytes())));
    Event::from_binary_message(listed, body).map_err(|why| {
        let error = ApiError::malformed(format!("the ce- headers are not a CloudEvent 1.0: {why}"));
        match why {
            CloudEventError::Missing(_) => error.hint(
                "send ce-specversion: 1.0, ce-id, ce-source and ce-type; or send no ce- header, \
                 and give the type as ?type=NAME",
            ),
            _ => error,
        }
    })
}

/// Gives an event what its request adds, and encodes it.
type Complete<'a> = &'a dyn Fn(Event) -> Result<EventBytes, ApiError>;

fn batch(body: &[u8], complete: Complete) -> Result<Vec<EventBytes>, ApiError> {
    let (mut events, mut refusal) = (Vec::new(), None);
    let parsed = Event::read_cloud_event_batch(body, &mut |event| {
        match batch_event(event, events.len() + 1, complete) {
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
    complete: Complete,
) -> Result<EventBytes, ApiError> {
    if place > BATCH_EVENTS_MAX {
        return Err(ApiError::malformed(format!(
            "the batch has more than {BATCH_EVENTS_MAX} events"
        ))
        .status(StatusCode::PAYLOAD_TOO_LARGE)
        .hint("send smaller batches; nothing was published"));
    }
    let event = event.map_err(|why| ApiError::malformed(format!("not a CloudEvent 1.0: {why}")));
    event.and_then(complete).map_err(|error| {
        let message = format!("event {place} of the batch: {}", error.message);
        ApiError { message, ..error }
            .hint("correct it and send the batch again; nothing was published")
    })
}

pub fn encode(event: &Event, bytes_max: usize) -> Result<EventBytes, ApiError> {
    let event = event.encode().map_err(|error| match error {
        EventError::HeaderLength(bytes) => {
            let max = limits::EVENT_HEADER_BYTES_MAX;
            let message =
                format!("the event's attributes have {bytes} bytes, and the limit is {max}");
            Rejection::new(Code::EventTooLarge, message).into()
        }
        error => ApiError::malformed(error.to_string()),
    })?;
    event.check_size(bytes_max)?;
    Ok(event)
}
