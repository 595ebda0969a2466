//! A body that is no CloudEvent as one event, with the attributes that the request gives it.

use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName};
use bytes::Bytes;

use super::extensions::is_without_token;
use super::mode::single;
use super::options::Attributes;
use crate::adapters::http::ApiError;
use crate::adapters::http::warning::{Warning, Warnings};
use crate::types::{DedupKey, Event, Header, OrderKey, Value};

/// The event of a plain body. Its id is the same as that of `pub --id`, unless it has a source.
pub fn event(
    request: &Parts,
    given: Attributes,
    body: Bytes,
    warnings: &mut Warnings,
) -> Result<Event, ApiError> {
    let headers = &request.headers;
    let id = match named_header(request, "id_header", given.id_header.as_ref(), warnings)? {
        Some(id) => Some(id),
        None => idempotency_key(headers)?,
    };
    let kind = named_header(request, "type_header", given.type_header.as_ref(), warnings)?;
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
            kind: kind.map(String::from).or(given.r#type).unwrap_or_default(),
            name: given.subject.unwrap_or_default(),
            fields: Vec::new(),
        },
        ..Event::of_body(body)
    })
}

/// The value of the header that `parameter` names. A request without it is still published, because
/// its sender would not send it again.
fn named_header<'a>(
    request: &'a Parts,
    parameter: &str,
    name: Option<&HeaderName>,
    warnings: &mut Warnings,
) -> Result<Option<&'a str>, ApiError> {
    let Some(name) = name else { return Ok(None) };
    let value = single(&request.headers, name.as_str())?.filter(|value| !value.is_empty());
    if value.is_none() {
        let message = format!("the request has no header {name}");
        warnings.add(Warning::new(message, format!("check the parameter {parameter}")));
    }
    Ok(value.filter(|value| is_without_token(name, value, request, warnings)))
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
