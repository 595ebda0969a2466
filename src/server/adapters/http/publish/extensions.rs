//! The attributes that a request adds to each of its events: kept headers, fields of the query, and its
//! trace context.

use aqueduct_client::unstable::{is_reserved_attribute, shorten};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName};

use super::options::Options;
use crate::adapters::http::query::ACCESS_TOKEN;
use crate::adapters::http::warning::{Warning, Warnings};
use crate::adapters::http::{ApiError, token};
use crate::support::trace_context::{self, PARENT, STATE};
use crate::types::{Event, Value};

/// The kept headers and the fields of one request, and their bytes. Beyond them the answer is 400.
pub const EXTENSIONS_MAX: usize = 64;
pub const EXTENSION_BYTES_MAX: usize = 16 << 10;

/// Names and values.
#[derive(Debug, Default)]
pub struct Extensions {
    chosen: Vec<(String, String)>,
    trace: Vec<(String, String)>,
}

impl Extensions {
    pub fn of(
        request: &Parts,
        options: &Options,
        warnings: &mut Warnings,
    ) -> Result<Extensions, ApiError> {
        let Options { keep_headers, fields, .. } = options;
        if keep_headers.len() + fields.len() > EXTENSIONS_MAX {
            return Err(too_many());
        }
        let (mut chosen, mut names) = (Vec::new(), Vec::new());
        for (at, header) in keep_headers.iter().enumerate() {
            if !keep_headers[..at].contains(header) {
                let name = attribute_name(header.as_str());
                claim(&mut names, &name, format!("the header {header}"))?;
                let value = joined(&request.headers, header.as_str());
                let value =
                    value.filter(|value| is_without_token(header, value, request, warnings));
                chosen.extend(value.map(|value| (name, value)));
            }
        }
        for (name, value) in fields {
            claim(&mut names, name, format!("the parameter field.{}", shorten(name, 64)))?;
            if *name != attribute_name(name) {
                let message = format!(
                    "a CloudEvent shows the field '{}' only inside aqfields",
                    shorten(name, 64)
                );
                warnings.add(Warning::new(message, "name it with lower-case letters and digits"));
            }
            chosen.push((name.clone(), value.clone()));
        }
        let bytes: usize = chosen.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > EXTENSION_BYTES_MAX {
            return Err(too_many());
        }
        Ok(Extensions { chosen, trace: trace(&request.headers, warnings) })
    }

    /// An event keeps a trace context of its own, which names the span that has made it.
    pub fn add_to(&self, event: &mut Event) -> Result<(), ApiError> {
        let fields = &mut event.header.fields;
        for (name, text) in &self.chosen {
            let value = Value::Text(text.clone());
            match fields.iter().find(|(own, _)| own == name) {
                None => fields.push((name.clone(), value)),
                Some((_, own)) if *own == value => {}
                Some(_) => {
                    let message = format!(
                        "the event has another '{}' than the query gives it",
                        shorten(name, 64)
                    );
                    return Err(ApiError::malformed(message).hint("leave one of the two out"));
                }
            }
        }
        if fields.iter().all(|(name, _)| name != PARENT) {
            for (name, text) in &self.trace {
                if fields.iter().all(|(own, _)| own != name) {
                    fields.push((name.clone(), Value::Text(text.clone())));
                }
            }
        }
        Ok(())
    }
}

/// The letters and digits of a name, in lower case: an attribute's name has no other characters.
fn attribute_name(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

/// Notes that `giver` gives the attribute `name`, unless that is taken.
fn claim(names: &mut Vec<(String, String)>, name: &str, giver: String) -> Result<(), ApiError> {
    if name.is_empty() || is_reserved_attribute(name) {
        let message = format!("{giver} cannot give the attribute '{name}'");
        return Err(ApiError::malformed(message).hint(
            "use another name; an event's own attributes come from parameters such as type, \
             subject, id_header and type_header",
        ));
    }
    if let Some((_, first)) = names.iter().find(|(known, _)| known == name) {
        let message =
            format!("{first} and {giver} both give the attribute '{}'", shorten(name, 64));
        return Err(ApiError::malformed(message).hint("leave one of the two out"));
    }
    names.push((name.into(), giver));
    Ok(())
}

/// The values of a header as one list. One that is not UTF-8 is Latin-1, as HTTP once defined it.
fn joined(headers: &HeaderMap, name: &str) -> Option<String> {
    let text = |bytes: &[u8]| match str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().copied().map(char::from).collect(),
    };
    let values = headers.get_all(name).iter().map(|value| text(value.as_bytes()));
    values.reduce(|list, value| format!("{list}, {value}"))
}

/// Whether a header may go into an event. `Referer`, and those that reverse proxies add, can repeat
/// the URL with its token.
pub fn is_without_token(
    header: &HeaderName,
    value: &str,
    request: &Parts,
    warnings: &mut Warnings,
) -> bool {
    let token = token::searchable(request);
    let has_token = value.contains(ACCESS_TOKEN) || token.is_some_and(|t| value.contains(&t));
    if has_token {
        let message = format!("the header {header} is not kept, because it has a token");
        warnings.add(Warning::new(message, "remove it from the query"));
    }
    !has_token
}

fn trace(headers: &HeaderMap, warnings: &mut Warnings) -> Vec<(String, String)> {
    let mut valid = |name: &str, is_valid: fn(&str) -> bool| {
        let value = joined(headers, name).filter(|value| !value.is_empty())?;
        if !is_valid(&value) {
            let message = format!("the header {name} is not valid, and is ignored");
            warnings.add(Warning::new(message, "W3C Trace Context describes its form"));
            return None;
        }
        Some((name.to_string(), value))
    };
    let Some(parent) = valid(PARENT, trace_context::is_parent) else { return Vec::new() };
    [parent].into_iter().chain(valid(STATE, trace_context::is_state)).collect()
}

fn too_many() -> ApiError {
    let limit = format!("{EXTENSIONS_MAX} attributes, or {EXTENSION_BYTES_MAX} bytes");
    ApiError::malformed(format!("keep_headers and field.NAME give more than {limit}"))
        .hint("keep fewer headers")
}
