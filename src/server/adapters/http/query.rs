//! The parameters of a request's query.
//!
//! A route that changes or consumes something refuses every parameter but its `accept_losses`, because a filter
//! or a `dry_run` that is ignored does harm. The others ignore unknown ones, because senders and caches add their own.

use axum::http::Uri;
use percent_encoding::percent_decode_str;

use super::ApiError;
use super::warning::Warning;

/// The parameter that may hold a token.
pub const ACCESS_TOKEN: &str = "access_token";
/// The characters of a name that a message quotes.
const QUOTED_MAX: usize = 64;

/// One parameter. Its value is checked only if it is used.
pub struct Parameter<'a> {
    pub name: String,
    /// As the request has it.
    pub encoded_value: &'a str,
}

/// The parameters in their order.
pub fn parameters(uri: &Uri) -> impl Iterator<Item = Parameter<'_>> {
    uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, encoded_value) = pair.split_once('=').unwrap_or((pair, ""));
        // A name that is not text keeps its escapes, so that it equals no other.
        Parameter { name: decode(name).unwrap_or_else(|| name.into()), encoded_value }
    })
}

fn decode(text: &str) -> Option<String> {
    String::from_utf8(percent_decode_str(&text.replace('+', " ")).collect()).ok()
}

impl Parameter<'_> {
    pub fn value(&self) -> Result<String, ApiError> {
        decode(self.encoded_value).ok_or_else(|| {
            self.invalid("it is not UTF-8 text").hint("percent-encode its UTF-8, as in M%C3%BCller")
        })
    }

    /// The refusal of this parameter.
    pub fn invalid(&self, why: impl std::fmt::Display) -> ApiError {
        ApiError::malformed(format!("the parameter {} is not valid: {why}", self.quoted()))
    }

    /// The warning that this parameter is none of `known`.
    pub fn ignored(&self, known: &str) -> Warning {
        let message = format!("the parameter {} is ignored", self.quoted());
        Warning::new(message, format!("this route takes {known}"))
    }

    fn not_taken(&self) -> ApiError {
        let message = format!("this route does not take the parameter {}", self.quoted());
        ApiError::malformed(message).hint(
            "nothing was done. Leave the query out: options go in a JSON body, and /v1/openapi.json \
             lists those of each route",
        )
    }

    fn quoted(&self) -> String {
        format!("'{:.QUOTED_MAX$}'", self.name)
    }
}

/// Refuses the first parameter, if there is one.
pub fn refuse_any(uri: &Uri) -> Result<(), ApiError> {
    parameters(uri).next().map_or(Ok(()), |parameter| Err(parameter.not_taken()))
}

/// Whether the query has `accept_losses=true`. It may have no other parameter.
pub fn accepts_losses(uri: &Uri) -> Result<bool, ApiError> {
    let mut accepts = None;
    for parameter in parameters(uri) {
        if parameter.name != "accept_losses" {
            return Err(parameter.not_taken());
        }
        let value = parameter.value()?.parse::<bool>();
        if accepts.replace(value.map_err(|_| parameter.invalid("write true or false"))?).is_some() {
            return Err(parameter.invalid("it appears twice"));
        }
    }
    Ok(accepts == Some(true))
}

/// A path as an error shows it. One with `&` in place of `?` may hold a token.
pub fn shown_path(uri: &Uri) -> &str {
    let path = uri.path();
    path.find(ACCESS_TOKEN).map_or(path, |at| &path[..at + ACCESS_TOKEN.len()])
}
