//! Where a request has its token.
//!
//! Webhook senders and `EventSource` take only a URL. So publishing and streams also look in the query
//! and in Basic credentials. Other routes do not, because URLs end up in logs and histories.

use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use base64::prelude::*;
use percent_encoding::percent_decode_str;

use super::query::{ACCESS_TOKEN, parameters};

/// A shorter token may be a part of any text by chance.
const SEARCHABLE_BYTES_MIN: usize = 8;

/// The token in the header `Authorization: Bearer`.
pub fn bearer(request: &Parts) -> Option<String> {
    authorization(request, "bearer").map(trimmed)
}

/// The token of a request whose sender may have been given only a URL. That of the query comes first,
/// because such a sender may use `Authorization` for something of its own.
pub fn anywhere(request: &Parts) -> Option<String> {
    in_query(request).or_else(|| bearer(request)).or_else(|| basic(request))
}

/// The token of [`anywhere`], if a text that contains it must be a copy.
pub fn searchable(request: &Parts) -> Option<String> {
    anywhere(request).filter(|token| token.len() >= SEARCHABLE_BYTES_MIN)
}

/// Whether a request has its token where a URL can put it.
pub fn is_from_url(request: &Parts) -> bool {
    in_query(request).or_else(|| basic(request)).is_some()
}

fn in_query(request: &Parts) -> Option<String> {
    let parameter = parameters(&request.uri).find(|parameter| parameter.name == ACCESS_TOKEN)?;
    // `+` stays, because tokens in base64 are pasted as they are.
    let token = trimmed(&percent_decode_str(parameter.encoded_value).decode_utf8_lossy());
    (!token.is_empty()).then_some(token)
}

/// The password, or the user's name if there is no password.
fn basic(request: &Parts) -> Option<String> {
    let encoded = authorization(request, "basic")?.trim().trim_end_matches('=');
    let pair = String::from_utf8(BASE64_STANDARD_NO_PAD.decode(encoded).ok()?).ok()?;
    let (user, password) = pair.split_once(':').unwrap_or((&pair, ""));
    Some(trimmed(if password.is_empty() { user } else { password }))
}

fn authorization<'a>(request: &'a Parts, wanted: &str) -> Option<&'a str> {
    let value = str::from_utf8(request.headers.get(AUTHORIZATION)?.as_bytes()).ok()?;
    let (scheme, credentials) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case(wanted).then_some(credentials)
}

/// `$(cat FILE)` keeps the byte order mark that some editors save.
fn trimmed(token: &str) -> String {
    token.trim().trim_start_matches('\u{feff}').into()
}
