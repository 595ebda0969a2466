//! The content modes of the HTTP binding of CloudEvents, and bodies that are no CloudEvent.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};

use crate::adapters::http::ApiError;

const STRUCTURED: &str = "application/cloudevents+json";
const BATCH: &str = "application/cloudevents-batch+json";
/// What the media types of all event formats begin with.
const FORMATS: &str = "application/cloudevents";

/// How the body of a request is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The body is that of one event, which is no CloudEvent.
    Plain,
    /// The body is the data of a CloudEvent, whose attributes are in headers.
    Binary,
    /// The body is a CloudEvent in JSON.
    Structured,
    /// The body is a JSON array of CloudEvents.
    Batch,
}

impl Mode {
    pub fn of(headers: &HeaderMap) -> Result<Mode, ApiError> {
        let media = single(headers, CONTENT_TYPE.as_str())?.unwrap_or_default();
        let essence = media.split(';').next().unwrap_or_default().trim();
        if essence.eq_ignore_ascii_case(STRUCTURED) {
            return Ok(Mode::Structured);
        }
        if essence.eq_ignore_ascii_case(BATCH) {
            return Ok(Mode::Batch);
        }
        if essence.get(..FORMATS.len()).is_some_and(|start| start.eq_ignore_ascii_case(FORMATS)) {
            return Err(unsupported(format!("the event format '{essence}' is not supported"))
                .hint(format!("send {STRUCTURED} or {BATCH}, or use ce- headers")));
        }
        // One attribute is enough: the sender then learns which are missing, and none is dropped.
        let has_attribute = headers.keys().any(|name| name.as_str().starts_with("ce-"));
        Ok(if has_attribute { Mode::Binary } else { Mode::Plain })
    }
}

/// The text of a header that may appear once.
pub fn single<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, ApiError> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(ApiError::malformed(format!("the header {name} appears twice")));
    }
    let text = std::str::from_utf8(value.as_bytes());
    text.map(Some).map_err(|_| {
        ApiError::malformed(format!("the header {name} is not UTF-8 text"))
            .hint("send it in UTF-8, or percent-encode the bytes that are not ASCII")
    })
}

fn unsupported(message: String) -> ApiError {
    ApiError::malformed(message).status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
}
