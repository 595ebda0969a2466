//! Pulling from a durable proxy, with long polling.

pub(super) mod pool;
pub(super) mod proxies;
pub(super) mod waiting;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::pool::{Consumer, PollKey, Pool, Turn};
use self::proxies::KnownProxy;
use self::waiting::Waiting;
use super::event::{ANSWER_BYTES, CloudEvent, EVENTS_DEFAULT, EVENTS_MAX, body_base64};
use super::extract::{Json, Path};
use super::warning::{Warning, Warnings};
use super::{Api, ApiError, Caller, limits};
use crate::client::{Delivery, LeaseTerms, SubscribeOptions};
use crate::core::access::Need;
use crate::types::limits::{LEASE_MS_MAX, PULL_WAIT_MS_MAX};
use crate::types::{Code, Name, Start};
use crate::wire::DeadLetter;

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
    /// The worker's name. An exclusive proxy needs it to tell its holder from those who stand by.
    consumer: Option<Name>,
    /// Add the exact bytes of each event's body, as for checking its sender's signature. Default: false.
    body_base64: Option<bool>,
}

#[derive(Debug, Serialize, ToSchema)]
struct Pulled {
    /// Empty if no event could be delivered in time.
    deliveries: Vec<PulledEvent>,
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
    /// The fencing token of an exclusive proxy. It rises with each new holder.
    #[serde(skip_serializing_if = "Option::is_none")]
    fencing: Option<u64>,
    /// Where the event comes from, in a dead-letter channel.
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter: Option<DeadLetter>,
    event: CloudEvent,
    /// The exact bytes of the event's body, if the request asks for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<String>,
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
    request_body(content = Option<PullRequest>, example = json!({"max": 100, "wait_ms": 1000})),
    responses((status = 200, description = "The leased events", body = Pulled)),
)]
async fn pull(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    Json(request): Json<PullRequest>,
) -> Result<Json<Pulled>, ApiError> {
    caller.require(Need::of_proxy(&channel, &proxy, None)).await?;
    let max = in_range("max", request.max.unwrap_or(EVENTS_DEFAULT), 1, EVENTS_MAX)?;
    let wait_ms = in_range("wait_ms", request.wait_ms.unwrap_or(0), 0, PULL_WAIT_MS_MAX)?;
    let mut terms = LeaseTerms::default().commit(request.commit_lease.unwrap_or(false));
    terms.length_ms = lease_ms(request.lease_ms)?;
    let _waiting = Waiting::admit(&caller)?;
    let until = Instant::now() + Duration::from_millis(wait_ms);
    let (worker, with_body) = (request.consumer, request.body_base64.unwrap_or(false));
    let poll = Poll { caller: &caller, channel, proxy, worker, max, with_body, terms, until };
    tokio::select! { biased;
        reason = caller.ended() => Err(reason.into()),
        pulled = poll.run() => pulled.map(Json),
    }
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

/// One pull request.
struct Poll<'a> {
    caller: &'a Caller,
    channel: Name,
    proxy: Name,
    worker: Option<Name>,
    max: u32,
    with_body: bool,
    terms: LeaseTerms,
    until: Instant,
}

/// How often a poll begins anew because its proxy is not what it was.
const CHANGES_MAX: usize = 3;

impl Poll<'_> {
    async fn run(&self) -> Result<Pulled, ApiError> {
        let mut known = proxies::recent(self.caller, &self.channel, &self.proxy).await?;
        if known.exclusive && self.worker.is_none() {
            known = self.look_up().await?;
        }
        for _ in 0..CHANGES_MAX {
            if let Some(deliveries) = self.fetch(&known).await? {
                let mut warnings = Warnings::default();
                known
                    .failing_filter
                    .iter()
                    .for_each(|warning| warnings.add(Warning::clone(warning)));
                return Ok(Pulled { deliveries, warnings });
            }
            known = self.look_up().await?;
        }
        let message = format!("proxy '{}' keeps being replaced", self.proxy);
        Err(ApiError::overloaded(axum::http::StatusCode::SERVICE_UNAVAILABLE, message)
            .hint("try again"))
    }

    async fn look_up(&self) -> Result<KnownProxy, ApiError> {
        proxies::current(self.caller, &self.channel, &self.proxy).await
    }

    /// Returns `None` if the proxy is no longer as `known` describes it.
    async fn fetch(&self, known: &KnownProxy) -> Result<Option<Vec<PulledEvent>>, ApiError> {
        let mut turn = self.begin(known)?;
        if turn.consumer.is_none() {
            // Boxed, so that attaching does not add to the size of every waiting poll.
            turn.consumer = Box::pin(self.attach(known)).await?;
        }
        let Some(consumer) = &mut turn.consumer else { return Ok(None) };
        let wait = self.until.saturating_duration_since(Instant::now());
        let deliveries = match consumer.puller.fetch_with(self.max, wait, self.terms).await {
            Ok(deliveries) => deliveries,
            Err(why) if is_gone(why.code) => return Ok(None),
            Err(why) => return Err(why.into()),
        };
        let fencing = deliveries.last().map(|last| last.fencing).filter(|fencing| *fencing > 0);
        if fencing.is_some() && !known.exclusive {
            turn.unsent = deliveries.iter().map(|delivery| delivery.seq).collect();
            return Ok(None);
        }
        let events = deliveries
            .into_iter()
            .map(|delivery| pulled(consumer, delivery, self.with_body))
            .collect();
        let lease = self.terms.length_ms.map_or(known.ack_wait, Duration::from_millis);
        turn.finish(fencing.map(|fencing| (fencing, lease)));
        Ok(Some(events))
    }

    fn begin(&self, known: &KnownProxy) -> Result<Turn, ApiError> {
        let Poll { channel, proxy, .. } = self;
        if known.exclusive && self.worker.is_none() {
            let message =
                format!("proxy '{proxy}' is exclusive, and the request names no consumer");
            return Err(ApiError::malformed(message)
                .hint(r#"give each worker a name of its own, as in {"consumer":"worker-1"}"#));
        }
        let worker = self.worker.clone().filter(|_| known.exclusive);
        let key = PollKey { channel: channel.clone(), proxy: proxy.clone(), worker };
        self.caller.account().state::<Pool>().begin(key)
    }

    /// Returns `None` if the name no longer belongs to the proxy `known`.
    async fn attach(&self, known: &KnownProxy) -> Result<Option<Consumer>, ApiError> {
        let place = self.caller.account().consumer_place().await?;
        let options = SubscribeOptions {
            from: Start::EXISTING_ONLY,
            credit_bytes: ANSWER_BYTES,
            deadline: limits::WAIT_MAX,
            ..SubscribeOptions::durable(self.proxy.clone())
        };
        match place.puller(self.channel.clone(), options).await {
            Ok(puller) if puller.proxy() == Some(known.id) => {
                Ok(Some(Consumer { puller, source: known.source.clone(), _place: place }))
            }
            Err(why) if !is_gone(why.code) => Err(why.into()),
            _ => Ok(None),
        }
    }
}

/// Whether a consumer's error means that its proxy was deleted.
fn is_gone(code: Code) -> bool {
    matches!(code, Code::UnknownProxy | Code::UnknownChannel)
}

fn pulled(consumer: &Consumer, delivery: Delivery, with_body: bool) -> PulledEvent {
    let token = consumer.puller.token(&delivery).map(|token| token.to_string());
    PulledEvent {
        token: token.unwrap_or_default(),
        seq: delivery.seq,
        delivery: delivery.delivery,
        maybe_redelivered: delivery.maybe_redelivered,
        fencing: (delivery.fencing > 0).then_some(delivery.fencing),
        event: CloudEvent::new(&delivery.event, delivery.seq, &consumer.source),
        body_base64: with_body.then(|| body_base64(&delivery.event)),
        dead_letter: delivery.dead_letter.map(|letter| *letter),
    }
}
