//! Pulling from a durable proxy, with long polling.

pub(super) mod instance;
pub(super) mod poll;
pub(super) mod pool;
pub(super) mod proxies;
pub(super) mod waiting;

use std::time::Duration;

use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::poll::{ID_BYTES_MAX, Poll, Polled, pull_id};
use super::error::ErrorBody;
use super::event::{CloudEvent, DataFormat, EVENTS_DEFAULT, EVENTS_MAX, body_base64};
use super::extract::{Json, Path};
use super::prefer::preference;
use super::settle::{SettleRequest, Settled, Settlement, TokenResult};
use super::warning::{Warning, Warnings};
use super::{Api, ApiError, Caller};
use crate::client::{Delivery, LeaseTerms};
use crate::core::access::Need;
use crate::core::filter::Origin;
use crate::types::Name;
use crate::types::limits::{LEASE_MS_MAX, PULL_WAIT_MS_MAX};
use crate::wire::admin::QueueResults;
use crate::wire::{DeadLetter, LeaseRule};

pub(super) fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::new().routes(routes!(pull))
}

/// How many events to pull, and how long to wait for the first.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PullRequest {
    /// The most events to return. Default: 100.
    #[schema(minimum = 1, maximum = 1000)]
    max: Option<u32>,
    /// How long to wait for a first event, in milliseconds. Default: 0.
    #[schema(maximum = 60000)]
    wait_ms: Option<u64>,
    /// The length of the leases, in milliseconds. Default: the proxy's `ack_wait`. A lease of 0 ends at
    /// once, and its delivery counts as a failed attempt.
    #[schema(maximum = 43200000)]
    lease_ms: Option<u64>,
    /// Answer only after the leases are committed, so that no change of leader can end them. Default: false.
    commit_lease: Option<bool>,
    /// A text that is new for each pull, such as a UUID. A repeat with this id, at any node, gets the same
    /// deliveries while they are in flight, and renews their leases. The leases are committed.
    #[schema(min_length = 1, max_length = 128)]
    id: Option<String>,
    /// The worker's name, which is shown as the holder of its leases. An exclusive proxy needs it.
    consumer: Option<Name>,
    /// Add the exact bytes of each event's body, as for checking its sender's signature. Default: false.
    body_base64: Option<bool>,
    /// Pull nothing, and give up the exclusive proxy that `consumer` holds at this node. Default: false.
    leave: Option<bool>,
    /// A settlement that is carried out first, and shares its commit with the new leases. If it has a
    /// token, the pull does not wait.
    settle: Option<SettleRequest>,
}

#[derive(Debug, Default, Serialize, ToSchema)]
struct Pulled {
    /// Empty if no event could be delivered in time.
    deliveries: Vec<PulledEvent>,
    /// The result for each token in `settle`, as in the answer to a settle request.
    #[serde(skip_serializing_if = "Option::is_none")]
    results: Option<Vec<TokenResult>>,
    /// Why the pull has failed, although `settle` was carried out. Repeat it with its id and without `settle`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pull_error: Option<ApiError>,
    /// Names this run of the node, if the proxy is exclusive. See the header `Aqueduct-Instance`.
    #[serde(skip_serializing_if = "Option::is_none")]
    instance: Option<String>,
    /// Present if an event is newer than the sequence in `Prefer: results-after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<QueueResults>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    #[schema(required = false)]
    warnings: Warnings,
}

/// An event that is leased to the caller until it is settled, or until its lease ends.
#[derive(Debug, Serialize, ToSchema)]
struct PulledEvent {
    /// Settles this delivery, at any node.
    token: String,
    seq: u64,
    /// The number of this delivery of the event, from 1.
    delivery: u32,
    /// Whether the event may have been delivered before.
    maybe_redelivered: bool,
    /// Present if earlier attempts ended without an answer, so that the event may have killed its worker.
    /// It comes alone, and should run beside no other job.
    #[serde(skip_serializing_if = "Option::is_none")]
    suspect: Option<bool>,
    /// The fencing token of an exclusive proxy. It rises with each new holder.
    #[serde(skip_serializing_if = "Option::is_none")]
    fencing: Option<u64>,
    /// Where the event comes from, in a dead-letter channel.
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter: Option<DeadLetter>,
    event: CloudEvent,
    /// When the channel accepted the event, in microseconds since the Unix epoch.
    accepted_us: u64,
    /// The exact bytes of the event's body, if the request asks for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<String>,
    /// Present if `event` has no data because of `Prefer: body-once`: how to read `body_base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    data_format: Option<DataFormat>,
}

/// How an answer has the bodies of its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bodies {
    Data,
    Bytes,
    Both,
}

/// Pull events from a proxy
///
/// Answers as soon as there are events, or with none after `wait_ms`. The answer ends with the event that
/// brings it to 1 MiB. Events that are not settled in time are delivered again. The proxy must exist.
#[utoipa::path(
    post,
    path = "/v1/channels/{channel}/proxies/{proxy}/pull",
    tag = "events",
    operation_id = "pull",
    params(
        ("Aqueduct-Instance" = Option<String>, Header, nullable = false,
            description = "The `instance` of an earlier pull. Any other node answers 421."),
        ("Prefer" = Option<String>, Header, nullable = false, example = "body-once",
            description = "`body-once`: with `body_base64`, leave the data out of each event. \
                `results-after=SEQUENCE`: add `queue` to an answer that has a later event."),
    ),
    request_body(content = Option<PullRequest>, example = json!({"max": 100, "wait_ms": 1000})),
    responses(
        (status = 200, description = "The leased events", body = Pulled),
        (status = 421, description = "This node is another instance.", body = ErrorBody),
    ),
)]
async fn pull(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    headers: HeaderMap,
    Json(request): Json<PullRequest>,
) -> Result<Json<Pulled>, ApiError> {
    caller.require(Need::of_proxy(&channel, &proxy, None)).await?;
    instance::check(caller.api(), &headers)?;
    let max = in_range("max", request.max.unwrap_or(EVENTS_DEFAULT), 1, EVENTS_MAX)?;
    let wait_ms = in_range("wait_ms", request.wait_ms.unwrap_or(0), 0, PULL_WAIT_MS_MAX)?;
    let mut terms = LeaseTerms::default().commit(request.commit_lease.unwrap_or(false));
    terms.length_ms = lease_ms(request.lease_ms)?;
    let settles = request.settle.as_ref().is_some_and(|settle| settle.token_count() > 0);
    let until = Instant::now() + Duration::from_millis(if settles { 0 } else { wait_ms });
    let id = request.id.as_deref().map(checked_id).transpose()?;
    let worker = request.consumer;
    let leaves = request.leave == Some(true);
    let bodies = match request.body_base64 {
        Some(true) if preference(&headers, "body-once").is_some() => Bodies::Bytes,
        Some(true) => Bodies::Both,
        _ => Bodies::Data,
    };
    let rule = LeaseRule::Native;
    let poll = Poll { caller: &caller, channel, proxy, worker, id, max, terms, rule, until };
    let mut answer =
        Pulled { results: request.settle.is_some().then(Vec::new), ..Pulled::default() };
    let polled = match request.settle {
        Some(settle) if settles => {
            // Boxed, so that settling does not add to the size of every waiting poll.
            let (settled, polled) = Box::pin(settle_first(&poll, settle, leaves)).await?;
            answer.results = Some(settled.results);
            answer.warnings = settled.warnings;
            answer.pull_error = polled.as_ref().err().cloned();
            polled.unwrap_or_default()
        }
        _ if leaves => poll.leave().await?,
        _ => poll.run().await?,
    };
    if let Some((leased, known)) = polled {
        let after = preference(&headers, "results-after").and_then(|seq| seq.parse::<u64>().ok());
        if after.is_some_and(|after| leased.iter().any(|(_, delivery, _)| delivery.seq > after)) {
            match Box::pin(queue_results(&poll)).await {
                Ok(queue) => answer.queue = queue,
                Err(error) if settles => {
                    return Ok(Json(Pulled { pull_error: Some(error), ..answer }));
                }
                Err(error) => return Err(error),
            }
        }
        known
            .failing_filter
            .iter()
            .for_each(|warning| answer.warnings.add(Warning::clone(warning)));
        answer.deliveries =
            leased.into_iter().map(|one| pulled(one, &known.origin, bodies)).collect();
        answer.instance = known.exclusive.then(|| instance::name(caller.api()));
    }
    Ok(Json(answer))
}

async fn queue_results(poll: &Poll<'_>) -> Result<Option<QueueResults>, ApiError> {
    let admin = poll.caller.admin();
    Ok(admin.backlogs(&poll.channel, Some(poll.proxy.clone())).await?.value.queue)
}

async fn settle_first(
    poll: &Poll<'_>,
    mut request: SettleRequest,
    leaves: bool,
) -> Result<(Settled, Polled), ApiError> {
    request.consumer = request.consumer.or_else(|| poll.worker.clone());
    let settlement = Settlement::prepare(poll.caller, &poll.channel, &poll.proxy, request).await?;
    if leaves {
        return Ok((settlement.finish().await?, poll.leave().await));
    }
    poll.run_after(settlement).await
}

fn checked_id(text: &str) -> Result<u64, ApiError> {
    pull_id(text).ok_or_else(|| {
        ApiError::malformed(format!("id has {} bytes", text.len()))
            .hint(format!("use 1 to {ID_BYTES_MAX}, such as a new UUID for each pull"))
    })
}

/// Checks the field `lease_ms`.
pub(super) fn lease_ms(value: Option<u64>) -> Result<Option<u64>, ApiError> {
    value.map(|ms| in_range("lease_ms", ms, 0, LEASE_MS_MAX)).transpose()
}

/// Refuses a number outside `least..=most`.
pub(super) fn in_range<T>(name: &str, value: T, least: T, most: T) -> Result<T, ApiError>
where
    T: PartialOrd + std::fmt::Display,
{
    if least <= value && value <= most {
        return Ok(value);
    }
    Err(ApiError::malformed(format!("{name} cannot be {value}"))
        .hint(format!("use a number from {least} to {most}")))
}

fn pulled(
    (token, delivery, is_suspect): (String, Delivery, bool),
    origin: &Origin,
    bodies: Bodies,
) -> PulledEvent {
    let source = origin.source(delivery.seq);
    let bare = match bodies {
        Bodies::Bytes => CloudEvent::without_data(&delivery.event, delivery.seq, source),
        Bodies::Data | Bodies::Both => None,
    };
    let (event, data_format) = bare.unzip();
    let event = event.unwrap_or_else(|| CloudEvent::new(&delivery.event, delivery.seq, source));
    PulledEvent {
        token,
        seq: delivery.seq,
        delivery: delivery.delivery,
        maybe_redelivered: delivery.maybe_redelivered,
        suspect: is_suspect.then_some(true),
        fencing: (delivery.fencing > 0).then_some(delivery.fencing),
        event,
        accepted_us: delivery.accepted.0,
        body_base64: (bodies != Bodies::Data).then(|| body_base64(&delivery.event)),
        data_format,
        dead_letter: delivery.dead_letter.map(|letter| *letter),
    }
}
