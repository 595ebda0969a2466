//! A body that is no CloudEvent as one event, with the attributes that the request gives it.

use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use bytes::Bytes;
use serde::Deserialize;
use utoipa::IntoParams;

use super::mode::single;
use crate::adapters::http::ApiError;
use crate::types::{DedupKey, Event, Header, OrderKey, Value};

/// The attributes of a plain body.
#[derive(Debug, Default, PartialEq, Eq, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Attributes {
    /// The event's type, by which consumers select it.
    #[param(nullable = false, example = "order.paid")]
    r#type: Option<String>,
    /// The domain of the type.
    #[param(nullable = false)]
    domain: Option<String>,
    /// What the event is about.
    #[param(nullable = false)]
    subject: Option<String>,
    /// Where the event comes from, as a URI reference. Each source has ids of its own.
    #[param(nullable = false, format = "uri-reference")]
    source: Option<String>,
    /// The ordering key.
    #[param(nullable = false)]
    key: Option<String>,
    /// Greater is more urgent.
    #[param(nullable = false, minimum = -32767, maximum = 32767)]
    priority: Option<i16>,
    /// The event expires this long after it is accepted.
    #[param(nullable = false, maximum = 4294967295u32)]
    timeout_ms: Option<u32>,
}

/// The event of a plain body. Its id is the same as that of `pub --id`, unless it has a source.
pub fn event(headers: &HeaderMap, given: Attributes, body: Bytes) -> Result<Event, ApiError> {
    let id = idempotency_key(headers)?;
    let source = given.source.as_deref().unwrap_or_default();
    if !source.is_empty() && !Header::is_valid_attribute("source", source) {
        return Err(ApiError::malformed("the parameter 'source' is not a URI reference")
            .hint("use a path or a URL, such as /shop/orders"));
    }
    let named = [
        ("id", id),
        ("source", Some(source)),
        ("datacontenttype", single(headers, CONTENT_TYPE.as_str())?),
        (OrderKey::HEADER, given.key.as_deref()),
    ];
    let entry = |(name, text): (&str, Option<&str>)| {
        Some((name.into(), Value::Text(text.filter(|text| !text.is_empty())?.into())))
    };
    Ok(Event {
        priority: given.priority.unwrap_or(0).max(-i16::MAX),
        timeout_ms: given.timeout_ms.unwrap_or(0),
        dedup: id.map(|id| DedupKey::of(source, id)),
        header: Header {
            variable: named.into_iter().filter_map(entry).collect(),
            domain: given.domain.unwrap_or_default(),
            kind: given.r#type.unwrap_or_default(),
            name: given.subject.unwrap_or_default(),
            fields: Vec::new(),
        },
        ..Event::of_body(body)
    })
}

/// The header `Idempotency-Key`, which some clients put in quotes.
pub fn idempotency_key(headers: &HeaderMap) -> Result<Option<&str>, ApiError> {
    let Some(key) = single(headers, "idempotency-key")? else { return Ok(None) };
    match key.strip_prefix('"').and_then(|key| key.strip_suffix('"')).unwrap_or(key) {
        "" => Err(ApiError::malformed("the header Idempotency-Key is empty")
            .hint("give each event a key of its own, or leave the header out")),
        key => Ok(Some(key)),
    }
}
