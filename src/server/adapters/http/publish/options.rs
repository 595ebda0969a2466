//! The query of a publish request.

use std::collections::BTreeSet;
use std::str::FromStr;

use axum::http::HeaderName;
use axum::http::request::Parts;
use utoipa::IntoParams;

use crate::adapters::http::query::{ACCESS_TOKEN, Parameter, parameters};
use crate::adapters::http::warning::Warnings;
use crate::adapters::http::{ApiError, token};

/// The parameter that names those of a sender's own.
const IGNORE: &str = "ignore";
const KNOWN: [&str; 14] = [
    "type",
    "domain",
    "subject",
    "source",
    "key",
    "priority",
    "timeout_ms",
    "expect",
    "id_header",
    "type_header",
    "keep_headers",
    "field.NAME",
    IGNORE,
    ACCESS_TOKEN,
];
/// Options that an event has elsewhere, or by another name, and what to do in their place.
const ELSEWHERE: [(&[&str], &str); 5] = [
    (
        &["delay", "at", "start_time", "run_at", "not_before"],
        "to delay an event, send a CloudEvent with its start time in aqstartms",
    ),
    (&["expires_in", "expires_at", "stop_time", "event_timeout", "ttl"], "write timeout_ms"),
    (&["order_key", "ordering_key", "partitionkey"], "write key"),
    (&["expected_version"], "write expect"),
    (&["dry_run"], "a publish has no dry run"),
];

/// The attributes of a plain body.
#[derive(Debug, Default, PartialEq, Eq, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Attributes {
    /// The event's type, by which consumers select it.
    #[param(nullable = false, example = "order.paid")]
    pub r#type: Option<String>,
    /// The domain of the type.
    #[param(nullable = false)]
    pub domain: Option<String>,
    /// What the event is about.
    #[param(nullable = false)]
    pub subject: Option<String>,
    /// Where the event comes from, as a URI reference. Each source has ids of its own.
    #[param(nullable = false, format = "uri-reference")]
    pub source: Option<String>,
    /// The event's key.
    #[param(nullable = false)]
    pub key: Option<String>,
    /// Greater is more urgent.
    #[param(nullable = false, minimum = -32767, maximum = 32767)]
    pub priority: Option<i16>,
    /// The event expires this long after it is accepted.
    #[param(nullable = false, maximum = 4294967295u32)]
    pub timeout_ms: Option<u32>,
    /// The header that has the event's id, such as `x-github-delivery`.
    #[param(value_type = Option<String>, nullable = false)]
    pub id_header: Option<HeaderName>,
    /// The header that has the event's type, such as `x-github-event`. Without it, `type` applies.
    #[param(value_type = Option<String>, nullable = false)]
    pub type_header: Option<HeaderName>,
}

/// All that a query says.
#[derive(Debug, Default)]
pub struct Options {
    pub attributes: Attributes,
    /// The headers that become attributes.
    pub keep_headers: Vec<HeaderName>,
    /// The names and values of `field.NAME=VALUE`.
    pub fields: Vec<(String, String)>,
    /// The version that the event's key must have.
    pub expect: Option<u64>,
}

impl Options {
    pub fn parse(request: &Parts, warnings: &mut Warnings) -> Result<Options, ApiError> {
        let mut options = Options::default();
        let token = request.uri.query().and_then(|_| token::searchable(request));
        let mut unknown = Vec::new();
        let mut ignored = BTreeSet::new();
        for parameter in parameters(&request.uri).filter(|parameter| parameter.name != ACCESS_TOKEN)
        {
            let has = |token: &String| {
                parameter.name.contains(token)
                    || parameter.value().is_ok_and(|value| value.contains(token))
            };
            if token.as_ref().is_some_and(has) {
                return Err(ApiError::malformed(
                    "another parameter than access_token has the token",
                )
                .hint("remove it, so that no event contains it; parameters are joined by &"));
            }
            let given = &mut options.attributes;
            match parameter.name.as_str() {
                "type" => set(&mut given.r#type, &parameter)?,
                "domain" => set(&mut given.domain, &parameter)?,
                "subject" => set(&mut given.subject, &parameter)?,
                "source" => set(&mut given.source, &parameter)?,
                "key" => set(&mut given.key, &parameter)?,
                "priority" => set(&mut given.priority, &parameter)?,
                "timeout_ms" => set(&mut given.timeout_ms, &parameter)?,
                "expect" => set(&mut options.expect, &parameter)?,
                "id_header" => set(&mut given.id_header, &parameter)?,
                "type_header" => set(&mut given.type_header, &parameter)?,
                "keep_headers" => {
                    for name in parameter.value()?.split([',', ' ']).filter(|n| !n.is_empty()) {
                        options.keep_headers.push(name.parse().map_err(|e| parameter.invalid(e))?);
                    }
                }
                IGNORE => ignored.extend(parameter.value()?.split([',', ' ']).map(String::from)),
                other => match other.strip_prefix("field.") {
                    Some(name) => options.fields.push((name.into(), parameter.value()?)),
                    None => unknown.push(parameter),
                },
            }
        }
        // Many senders of webhooks add an `id` of their own.
        let is_webhook = options.attributes.id_header.is_some() || token::is_from_url(request);
        for parameter in unknown.iter().filter(|parameter| !ignored.contains(&parameter.name)) {
            if let Some(advice) = advice_for_mistake(parameter, is_webhook) {
                return Err(parameter.refused().hint(format!(
                    "nothing was published: {advice}. If the sender adds this parameter itself, name it \
                     in the URL with {IGNORE}=NAME"
                )));
            }
            warnings.add(parameter.ignored(&KNOWN));
        }
        let Attributes { id_header, type_header, .. } = &options.attributes;
        options
            .keep_headers
            .iter()
            .chain(id_header)
            .chain(type_header)
            .try_for_each(check_keeping)?;
        Ok(options)
    }
}

/// What to write in place of an unknown parameter, if it is a known mistake.
fn advice_for_mistake(parameter: &Parameter, is_webhook: bool) -> Option<String> {
    if parameter.is_mistake(&KNOWN) {
        return Some(format!("the route takes {}", KNOWN.join(", ")));
    }
    if !is_webhook && parameter.is_mistake(&["id", "dedup_id", "idempotency_key"]) {
        return Some("give an event's id in the header Idempotency-Key".into());
    }
    let meant = ELSEWHERE.iter().find(|(names, _)| parameter.is_mistake(names));
    meant.map(|(_, advice)| advice.to_string())
}

fn set<T: FromStr<Err: std::fmt::Display>>(
    place: &mut Option<T>,
    parameter: &Parameter,
) -> Result<(), ApiError> {
    let value = parameter.value()?.parse().map_err(|why| parameter.invalid(why))?;
    place.replace(value).map_or(Ok(()), |_| Err(parameter.invalid("it appears twice")))
}

/// Refuses headers with credentials, also under the names that reverse proxies give them.
fn check_keeping(name: &HeaderName) -> Result<(), ApiError> {
    if ["authorization", "cookie"].iter().any(|word| name.as_str().contains(word)) {
        let message = format!("the header {name} has credentials, and is never kept in an event");
        return Err(ApiError::malformed(message).hint("remove it from the query"));
    }
    Ok(())
}
