//! What an endpoint's answer means, and how it is described.

use std::time::{Duration, SystemTime};

use aqueduct_client::unstable::shorten;
use hyper::header::{DATE, HeaderName, LOCATION, RETRY_AFTER};
use hyper::{HeaderMap, StatusCode};

use super::limits::{ANSWER_TEXT_BYTES_MAX, RETRY_AFTER_MAX};
use super::redact::redacted;
use crate::types::{Rejection, WebhookUrl};

/// The result of one attempt to post an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Outcome {
    pub kind: Kind,
    /// The status code, if there was an answer.
    pub status: Option<u16>,
    /// Whether the request can have reached the endpoint.
    pub was_sent: bool,
    /// How long the endpoint wants no request.
    pub retry_after: Option<Duration>,
    /// One line for people.
    pub text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// 2xx.
    Accepted,
    /// Any other answer that is not listed here. It may be about this event alone.
    Refused,
    /// No answer, or a gateway's word that the endpoint is down.
    Unavailable,
    /// 429.
    Throttled,
    /// 410.
    Gone,
    /// No request was made, because `webhook_allow` has none of the host's addresses.
    NotAllowed,
}

impl Outcome {
    /// The outcome of an answer from `url`. `body` is as much as was read of it.
    pub fn of(
        url: &WebhookUrl,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
        now: SystemTime,
    ) -> Outcome {
        let kind = match status.as_u16() {
            200..=299 => Kind::Accepted,
            410 => Kind::Gone,
            429 => Kind::Throttled,
            502..=504 => Kind::Unavailable,
            _ => Kind::Refused,
        };
        let reason = status.canonical_reason().unwrap_or_default();
        let head = one_line(&format!("HTTP {} {reason}", status.as_u16()));
        let said = String::from_utf8_lossy(body);
        let text = match header(headers, LOCATION).filter(|_| status.is_redirection()) {
            Some(location) => {
                // A redirect has the URL's path and query, or others that are as secret.
                let origin = location.parse().map(|to: WebhookUrl| to.origin() + "/***");
                let target = origin.unwrap_or_else(|_| "another path".into());
                one_line(&format!("{head}: redirects are not followed; it names {target}"))
            }
            None if kind == Kind::Accepted || said.trim().is_empty() => head,
            None => one_line(&format!("{head}: {}", redacted(&said, url))),
        };
        let retry_after = retry_after(headers, now).filter(|_| kind != Kind::Accepted);
        Outcome { kind, status: Some(status.as_u16()), was_sent: true, retry_after, text }
    }

    /// The outcome of a request that got no answer.
    pub fn unanswered(why: &str) -> Outcome {
        Outcome { was_sent: true, ..Outcome::unsent(why) }
    }

    /// The outcome of an attempt that got no connection.
    pub fn unsent(why: &str) -> Outcome {
        let (kind, text) = (Kind::Unavailable, one_line(why));
        Outcome { kind, status: None, was_sent: false, retry_after: None, text }
    }

    pub fn not_allowed(refusal: &Rejection) -> Outcome {
        Outcome { kind: Kind::NotAllowed, ..Outcome::unsent(&refusal.message) }
    }

    /// Whether the endpoint says that the fault is in this event.
    pub fn blames_event(&self) -> bool {
        matches!(self.status, Some(400 | 409 | 413 | 415 | 422))
    }

    /// Whether any other event would have failed too.
    pub fn blames_endpoint(&self) -> bool {
        !self.was_sent || self.status == Some(503)
    }
}

fn header(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    Some(headers.get(name)?.to_str().ok()?.trim())
}

/// The wait in `Retry-After`. A date counts from the answer's own `Date`, so that the clocks need not
/// agree.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let date = |name| httpdate::parse_http_date(header(headers, name)?).ok();
    let seconds = header(headers, RETRY_AFTER)?.parse::<f64>().ok();
    let wait = match seconds.filter(|seconds| *seconds >= 0.0) {
        Some(seconds) => Duration::try_from_secs_f64(seconds).unwrap_or(RETRY_AFTER_MAX),
        None => date(RETRY_AFTER)?.duration_since(date(DATE).unwrap_or(now)).unwrap_or_default(),
    };
    Some(wait.min(RETRY_AFTER_MAX))
}

/// Makes untrusted text safe for a log or a terminal: one line of limited length, without characters
/// that control a display.
pub(super) fn one_line(text: &str) -> String {
    let is_blank = |c: char| {
        let sets_direction = matches!(
            c,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        );
        c.is_whitespace() || c.is_control() || sets_direction
    };
    let words: Vec<&str> = text.split(is_blank).filter(|word| !word.is_empty()).collect();
    shorten(&words.join(" "), ANSWER_TEXT_BYTES_MAX).into_owned()
}
