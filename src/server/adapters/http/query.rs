//! The parameters of a request's query.
//!
//! A route that changes or consumes something refuses every parameter but its `accept_losses`, because a filter
//! or a `dry_run` that is ignored does harm. The others ignore unknown ones, because senders and caches add their own,
//! but refuse one that is [a known mistake](Parameter::is_mistake).

use axum::http::Uri;
use percent_encoding::percent_decode_str;

use super::ApiError;
use super::warning::Warning;

/// The parameter that may hold a token.
pub const ACCESS_TOKEN: &str = "access_token";
/// The characters of a name that a message quotes.
const QUOTED_MAX: usize = 64;
/// Names that are meant to select, on whichever route they are.
const SELECTING: [&str; 16] = [
    "from", "until", "since", "after", "before", "max", "limit", "offset", "type", "filter",
    "subject", "key", "proxy", "state", "status", "wait_ms",
];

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

    /// Whether this parameter, which its route does not take, is one of `names` or a misspelling of one.
    pub fn is_mistake(&self, names: &[&str]) -> bool {
        // The time of a comparison grows with the length.
        self.name.len() <= QUOTED_MAX && names.iter().any(|name| resembles(&self.name, name))
    }

    /// The warning that this parameter is none of `known`.
    pub fn ignored(&self, known: &[&str]) -> Warning {
        let message = format!("the parameter {} is ignored", self.quoted());
        Warning::new(message, format!("this route takes {}", known.join(", ")))
    }

    /// Ignores this parameter of a route that reads and takes only `known`, unless it is meant to select.
    pub fn ignore_in_reading(&self, known: &[&str]) -> Result<Warning, ApiError> {
        if self.is_mistake(known) || self.is_mistake(&SELECTING) {
            return Err(self.refused().hint(format!("it takes {}", known.join(", "))));
        }
        Ok(self.ignored(known))
    }

    /// The refusal of a parameter that its route does not take. It has no hint yet.
    pub fn refused(&self) -> ApiError {
        ApiError::malformed(format!("this route does not take the parameter {}", self.quoted()))
    }

    fn not_taken(&self) -> ApiError {
        self.refused().hint(
            "nothing was done. Leave the query out: options go in a JSON body, and /v1/openapi.json \
             lists those of each route",
        )
    }

    fn quoted(&self) -> String {
        format!("'{:.QUOTED_MAX$}'", self.name)
    }
}

/// Whether `given` is `name` but for its case, separators, unit, and the slips that the name's length allows.
/// Of a name with a dot, such as `field.NAME`, only the part before the dot counts.
fn resembles(given: &str, name: &str) -> bool {
    let bare = |text: &str| {
        let letters = text.chars().take_while(|c| *c != '.').filter(|c| c.is_alphanumeric());
        let text = letters.collect::<String>().to_lowercase();
        let stem = ["ms", "seconds"].iter().find_map(|unit| text.strip_suffix(unit));
        stem.unwrap_or(&text).to_owned()
    };
    if given.contains('.') != name.contains('.') {
        return false;
    }
    let (given, name) = (bare(given), bare(name));
    let slips = match name.len() {
        // One new letter makes another word of so short a name.
        3 if given.chars().all(|c| name.contains(c)) => 1,
        ..=3 => 0,
        4..=9 => 1,
        _ => 2,
    };
    strsim::osa_distance(&given, &name) <= slips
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_resembles_another_after_a_slip_but_not_as_another_word() {
        for (given, name, is_similar) in [
            ("expcet", "expect", true),
            ("Type", "type", true),
            ("idHeader", "id_header", true),
            ("timeout", "timeout_ms", true),
            ("DelaySeconds", "delay", true),
            ("kye", "key", true),
            ("feild.team", "field.NAME", true),
            ("tel", "ttl", false),
            ("sid", "id", false),
            ("timestamp", "timeout_ms", false),
            ("source.id", "source", false),
            ("data.id", "field.NAME", false),
            ("_", "id", false),
        ] {
            assert_eq!(resembles(given, name), is_similar, "{given}");
        }
    }
}
