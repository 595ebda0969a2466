//! The answer to a publish request. Its status is a promise about the whole request:
//!
//! | events | status |
//! |---|---|
//! | all accepted | 200 |
//! | none accepted, for certain | that of the first refusal |
//! | some accepted, the others refused for good | 409 |
//! | otherwise | 504: a repeat under the same ids completes the request |

use aqueduct_client::unstable::read_subject;
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use super::publishers::Outcomes;
use super::stored_ids::StoredId;
use crate::adapters::http::ApiError;
use crate::adapters::http::error::json_response;
use crate::adapters::http::warning::Warnings;
use crate::client::{Ack, ExpiredOnArrival, PublishError};
use crate::types::{Code, EventBytes, Placement, Rejection, Timestamp};

const REPEAT: &str = "send the request again; events with the same ids are not published twice";

/// The events of a request, all of which were accepted.
#[derive(Debug, Serialize, ToSchema)]
pub struct Published {
    /// In the order of the request.
    accepted: Vec<Accepted>,
    /// Present if the channel keeps its events only in the leader's memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    best_effort: Option<bool>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    #[schema(required = false)]
    warnings: Warnings,
}

impl Published {
    /// The answer for persistent events at these places.
    pub fn at(placements: &[Placement], ids: Vec<StoredId>, warnings: Warnings) -> Published {
        let accepted = |(at, id): (&Placement, StoredId)| Accepted {
            seq: Some(at.seq),
            duplicate: at.duplicate,
            id,
            expired: None,
        };
        Published {
            accepted: placements.iter().zip(ids).map(accepted).collect(),
            best_effort: None,
            warnings,
        }
    }
}

/// An accepted event.
#[derive(Debug, Serialize, ToSchema)]
pub struct Accepted {
    /// The event's sequence in the channel. It is null if a failover has made it unknown.
    #[schema(required)]
    seq: Option<u64>,
    /// Whether the channel had the event's id already: from an earlier request, or from this one
    /// before a failover. With `on_same_subject=keep_first`, also whether an event of its subject is
    /// pending. `seq` is then that of the first.
    duplicate: bool,
    /// Only in the answer to a repeated transaction: the id of the stored event, if its id or source is
    /// not that of this request. It is null if the channel does not retain the event.
    #[serde(skip_serializing_if = "StoredId::is_as_sent")]
    #[schema(value_type = Option<String>, required = false)]
    id: StoredId,
    /// Present if the event's stop time had passed when it arrived. After `cluster finish-upgrade`, such an
    /// event is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    expired: Option<Expired>,
}

/// Why an accepted event expires undelivered.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ExpiredOnArrival)]
pub struct Expired {
    /// The cluster's time, in milliseconds since the Unix epoch.
    cluster_time_ms: u64,
    /// How far that was ahead of the leader's clock, in milliseconds.
    ahead_ms: u64,
    message: String,
}

/// A request of which some events were, or may have been, accepted.
#[derive(Debug, Serialize, ToSchema)]
pub struct PublishFailed {
    error: ApiError,
    /// What became of each event, in the order of the request.
    #[schema(required = false)]
    results: Vec<PublishResult>,
}

/// What became of one event.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub enum PublishResult {
    Accepted(Accepted),
    Failed { error: ApiError },
}

/// The answer for `events` with these outcomes.
pub fn of(
    events: &[EventBytes],
    Outcomes { each, best_effort, expired }: Outcomes,
    warnings: Warnings,
) -> Response {
    let accepted = |event: &EventBytes, ack: &Ack| accepted(event, ack, expired);
    let errors: Vec<ApiError> =
        each.iter().filter_map(|outcome| outcome.as_ref().err()).map(failed).collect();
    let paired = events.iter().zip(&each);
    let Some(error) = summary(&errors, events.len()) else {
        let accepted = paired.filter_map(|(event, ack)| Some(accepted(event, ack.as_ref().ok()?)));
        let published = Published {
            accepted: accepted.collect(),
            best_effort: best_effort.then_some(true),
            warnings,
        };
        return json_response(StatusCode::OK, &published);
    };
    // With `results`, a client that has joined the events of several calls sends them again separately.
    let others_may_fit =
        matches!(&each[..], [Err(first), _, ..] if is_limit_of_one(first.rejection()));
    if errors.len() == events.len()
        && error.status != StatusCode::GATEWAY_TIMEOUT
        && !others_may_fit
    {
        return error.into_response();
    }
    let results = paired.map(|(event, outcome)| match outcome {
        Ok(ack) => PublishResult::Accepted(accepted(event, ack)),
        Err(error) => PublishResult::Failed { error: failed(error) },
    });
    let retry_after = error.retryable.then(|| (RETRY_AFTER, HeaderValue::from_static("1")));
    let mut response =
        json_response(error.status, &PublishFailed { error, results: results.collect() });
    response.headers_mut().extend(retry_after);
    response
}

/// Whether an event was refused for its id, its times, or a limit on types or subjects, which other events need
/// not meet.
fn is_limit_of_one(refusal: &Rejection) -> bool {
    refusal.code == Code::TooManyTypes
        || (matches!(refusal.code, Code::ChannelFull | Code::BadRequest)
            && refusal.expected.is_some())
}

fn accepted(event: &EventBytes, ack: &Ack, expired: Option<ExpiredOnArrival>) -> Accepted {
    // Without an id or a subject, only the node's own resend can be a duplicate, which is nothing to the sender.
    let duplicate =
        ack.duplicate && (event.dedup_key().is_some() || read_subject(event.as_bytes()).is_some());
    let stop_ms = event.qos().stop_ms;
    let concerns_it = |report: &ExpiredOnArrival| {
        let has_passed = stop_ms > 0 && Timestamp(0).plus_millis(stop_ms) <= report.cluster_time;
        has_passed && !duplicate && ack.sequence <= report.last_sequence
    };
    let expired = expired.filter(concerns_it).map(|report| Expired {
        cluster_time_ms: report.cluster_time.millis_since(Timestamp(0)),
        ahead_ms: report.ahead_ms,
        message: report.to_string(),
    });
    Accepted { seq: (ack.seq > 0).then_some(ack.seq), duplicate, id: StoredId::AsSent, expired }
}

/// The error for one event that has no acknowledgement.
pub fn failed(error: &PublishError) -> ApiError {
    match error {
        PublishError::Refused(rejection) => refused(rejection.clone()),
        PublishError::Unknown(Rejection { message, .. }) => {
            ApiError::unknown(format!("the event may or may not have been accepted: {message}"))
                .hint(REPEAT)
        }
    }
}

/// The error for events that were certainly not accepted.
pub fn refused(rejection: Rejection) -> ApiError {
    match rejection.code {
        // The lane is the node's affair, and the next request gets another.
        Code::TenureLost | Code::UnknownLane | Code::LaneFenced => {
            ApiError::from(rejection).status(StatusCode::SERVICE_UNAVAILABLE).hint("try again")
        }
        _ => rejection.into(),
    }
}

/// The error of a request with `count` events, if some of them have these errors.
fn summary(errors: &[ApiError], count: usize) -> Option<ApiError> {
    let unknown = errors.iter().find(|error| error.status == StatusCode::GATEWAY_TIMEOUT);
    if unknown.is_some() || errors.len() == count {
        return unknown.or(errors.first()).cloned();
    }
    let worst = errors.iter().find(|error| error.retryable).or(errors.first())?;
    let (status, hint) = match worst.retryable {
        true => (StatusCode::GATEWAY_TIMEOUT, REPEAT),
        false => (StatusCode::CONFLICT, "`results` says what became of each event"),
    };
    let accepted = count - errors.len();
    let message = format!("only {accepted} of {count} events were accepted: {}", worst.message);
    let error = ApiError::new(status, "partly_accepted", message).hint(hint);
    Some(ApiError { cause: worst.cause.clone(), ..error })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Event, LaneId};

    #[test]
    fn a_status_promises_no_more_than_is_true_of_every_event() {
        let ok = || Ok(Ack { lane: LaneId::default(), sequence: 1, seq: 1, duplicate: false });
        let refused = |code| Err(PublishError::Refused(Rejection::new(code, "")));
        let unknown = || Err(PublishError::Unknown(Rejection::new(Code::ChannelFull, "")));
        for (each, status) in [
            (vec![], 200),
            (vec![ok(), ok()], 200),
            (vec![refused(Code::ChannelFull), refused(Code::ChannelFull)], 429),
            (vec![refused(Code::TenureLost)], 503),
            (vec![refused(Code::BadRequest)], 400),
            (vec![unknown()], 504),
            (vec![refused(Code::NoLeader), unknown()], 504),
            (vec![ok(), refused(Code::BadRequest)], 409),
            (vec![ok(), refused(Code::BadRequest), refused(Code::ChannelFull)], 504),
        ] {
            let events = vec![Event::default().encode().unwrap(); each.len()];
            let label = format!("{each:?}");
            assert_eq!(
                of(
                    &events,
                    Outcomes { each, best_effort: false, expired: None },
                    Warnings::default()
                )
                .status(),
                status,
                "{label}"
            );
        }
    }
}
