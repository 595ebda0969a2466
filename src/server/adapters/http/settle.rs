//! Settling deliveries by token.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aqueduct_client::unstable::shorten;
use axum::http::HeaderMap;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all, ready};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout, timeout_at};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::error::ErrorBody;
use super::extract::{Json, Path};
use super::pull::pool::Pool;
use super::pull::{in_range, instance, lease_ms, proxies};
use super::warning::{Warning, Warnings};
use super::{Api, ApiError, Caller, limits};
use crate::client::{Client, DeliveryToken, Verdict};
use crate::core::access::Need;
use crate::types::limits::{NACK_DELAY_MS_MAX, REASON_BYTES_MAX, STACK_TRACE_BYTES_MAX};
use crate::types::{Code, Name, ProxyId, Rejection, Seq};

/// Tokens per request. A request with more is refused with 400.
pub const TOKENS_MAX: usize = 10_000;
/// The earlier proxy ids per request about which the leader is asked. Each costs a round trip.
const SEEKS_MAX: usize = 16;
/// The longest that an answer waits for its stack trace to be recorded.
const STACK_TRACE_WAIT: Duration = Duration::from_secs(1);

pub(super) fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::new().routes(routes!(settle))
}

/// The tokens of deliveries, by what is to become of them.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SettleRequest {
    /// Processed: never delivered again.
    #[serde(default)]
    ack: Vec<String>,
    /// Failed: delivered again after `delay_ms`.
    #[serde(default)]
    nack: Vec<String>,
    /// Still being processed: the lease restarts, and lasts `lease_ms`.
    #[serde(default)]
    touch: Vec<String>,
    /// Can never be processed: moved to the dead-letter channel with `reason`.
    #[serde(default)]
    give_up: Vec<String>,
    /// Not processed: delivered again at once, and no failed attempt is counted.
    #[serde(default)]
    release: Vec<String>,
    /// Put off: delivered again after `delay_ms`, and no failed attempt is counted.
    #[serde(default)]
    snooze: Vec<String>,
    #[schema(maximum = 604800000)]
    delay_ms: Option<u64>,
    /// Gives `nack` the proxy's pauses, which double by default. `delay_ms` then does not apply to it.
    /// Default: true unless `delay_ms` is given. `false` alone declines only the default pause.
    back_off: Option<bool>,
    /// The new length of the leases in `touch`, in milliseconds. It may shorten them, and 0 ends them as
    /// failed attempts. Default: the proxy's `ack_wait`, or the rest of a longer lease.
    #[schema(maximum = 43200000)]
    lease_ms: Option<u64>,
    /// Why the events in `nack` and `give_up` have failed. It is cut at 512 bytes.
    reason: Option<String>,
    /// Where in the program they have failed. It is cut at 4,096 bytes. It can outlast its events, so it
    /// should quote none of their data.
    stack_trace: Option<String>,
    /// The worker's name, as in its pull. A new leader learns from it who holds the events in `touch`.
    pub consumer: Option<Name>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = SettleAction)]
enum Action {
    Ack,
    Nack,
    Touch,
    GiveUp,
    Release,
    Snooze,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Settled {
    /// One for each token: those of `ack`, `nack`, `touch`, `give_up`, `release` and `snooze`, in that order.
    pub results: Vec<TokenResult>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    #[schema(required = false)]
    pub warnings: Warnings,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct TokenResult {
    token: String,
    action: Action,
    /// Whether the action took effect.
    ok: bool,
    /// Why it did not. `already_settled` is the usual answer to a repeated request.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ApiError>,
}

/// Tokens that get one verdict.
struct List {
    action: Action,
    verdict: Verdict,
    /// Each as it was written, and as it was understood.
    tokens: Vec<(String, Result<DeliveryToken, Rejection>)>,
}

/// Settle pulled events
///
/// Answers after the commit, with a result for each token. An ack counts however late it is. The other
/// actions apply only while the token names the event's latest delivery. At most 10,000 tokens.
#[utoipa::path(
    post,
    path = "/v1/channels/{channel}/proxies/{proxy}/settle",
    tag = "events",
    operation_id = "settle",
    params(
        ("Aqueduct-Instance" = Option<String>, Header, nullable = false,
            description = "The `instance` of an earlier pull. Any other node answers 421."),
    ),
    request_body(content = SettleRequest, example = json!({"ack": ["17-4211-93-1"]})),
    responses(
        (status = 200, description = "A result for each token", body = Settled),
        (status = 421, description = "This node is another instance.", body = ErrorBody),
    ),
)]
async fn settle(
    caller: Caller,
    Path((channel, proxy)): Path<(Name, Name)>,
    headers: HeaderMap,
    Json(request): Json<SettleRequest>,
) -> Result<Json<Settled>, ApiError> {
    caller.require(Need::of_proxy(&channel, &proxy, None)).await?;
    instance::check(caller.api(), &headers)?;
    Settlement::prepare(&caller, &channel, &proxy, request).await?.finish().await.map(Json)
}

/// A settle request that has been checked.
pub(super) struct Settlement<'a> {
    caller: &'a Caller,
    channel: &'a Name,
    proxy: &'a Name,
    ack_wait: Duration,
    /// Sends the verdicts, unless a pull has taken them along.
    client: Client,
    unsent: Verdicts,
    sent: Option<BoxFuture<'static, Result<Verdicts, ApiError>>>,
    deadline: Instant,
    stack_trace: Option<String>,
    warnings: Warnings,
}

/// The lists of a request, and the options that apply to them.
#[derive(Default)]
struct Verdicts {
    lists: Vec<List>,
    lease: Option<Duration>,
    worker: String,
    reason: String,
    backs_off: bool,
}

impl<'a> Settlement<'a> {
    /// Checks a request and its tokens. Nothing is settled yet.
    pub async fn prepare(
        caller: &'a Caller,
        channel: &'a Name,
        proxy: &'a Name,
        mut request: SettleRequest,
    ) -> Result<Settlement<'a>, ApiError> {
        let stack_trace = request.stack_trace.take().filter(|text| !text.is_empty());
        let lease = request.lease()?;
        let warnings = request.unused_options();
        let (back_off, has_delay) = (request.back_off, request.delay_ms.is_some());
        let worker = caller.worker(request.consumer.as_ref());
        let reason = request.reason.clone().unwrap_or_default();
        let mut lists = Vec::from(request.into_lists()?);
        lists.retain(|list| !list.tokens.is_empty());
        let mut known = proxies::recent(caller, channel, proxy).await?;
        if lists.iter().flat_map(List::valid).any(|token| token.proxy != known.id) {
            known = proxies::current(caller, channel, proxy).await?;
        }
        let client = caller.account().client().await?;
        let deadline = Instant::now() + limits::WAIT_MAX;
        let seeks = timeout_at(deadline, seeks(&client, &lists, known.id)).await;
        let seeks = seeks.map_err(|_| unconfirmed())?;
        lists.iter_mut().for_each(|list| list.keep_to(known.id, proxy, &seeks));
        let backs_off = match back_off {
            Some(true) => true,
            Some(false) => !has_delay && known.has_chosen_pause,
            None => !has_delay,
        };
        let unsent = Verdicts { lists, lease, worker, reason, backs_off };
        let ack_wait = known.ack_wait;
        Ok(Settlement {
            caller,
            channel,
            proxy,
            ack_wait,
            client,
            unsent,
            sent: None,
            deadline,
            stack_trace,
            warnings,
        })
    }

    pub fn is_started(&self) -> bool {
        self.sent.is_some()
    }

    /// Queues the verdicts at `client` before it returns, unless that has been done.
    pub fn start(&mut self, client: &Client) {
        if self.is_started() {
            return;
        }
        let mut sent = std::mem::take(&mut self.unsent).send(client.clone()).boxed();
        // The first poll queues them.
        if let Some(done) = sent.as_mut().now_or_never() {
            sent = ready(done).boxed();
        }
        self.sent = Some(sent);
    }

    /// Sends the verdicts if that is still to do, and waits for their commit.
    pub async fn finish(self) -> Result<Settled, ApiError> {
        let sent = match self.sent {
            Some(sent) => sent,
            None => self.unsent.send(self.client).boxed(),
        };
        let Verdicts { lists, lease, .. } =
            timeout_at(self.deadline, sent).await.map_err(|_| unconfirmed())??;
        let touched =
            lists.iter().filter(|list| list.action == Action::Touch).flat_map(List::valid);
        if let Some(fencing) =
            touched.map(|token| token.fencing).max().filter(|fencing| *fencing > 0)
        {
            let pool = self.caller.holding_account().state::<Pool>();
            pool.touched(self.channel, self.proxy, fencing, lease.unwrap_or(self.ack_wait));
        }
        if let Some(text) = self.stack_trace {
            // A worker with a short lease soon repeats a request that has no answer.
            let wait = STACK_TRACE_WAIT.min(self.ack_wait / 16).max(STACK_TRACE_WAIT / 4);
            let recorded =
                record_stack_trace(self.caller, (self.channel, self.proxy), &lists, text);
            let _may_be_late = timeout(wait, Box::pin(recorded)).await;
        }
        let results = lists.into_iter().flat_map(List::into_results).collect();
        Ok(Settled { results, warnings: self.warnings })
    }
}

impl Verdicts {
    /// Waits for the commit, and puts the refusals in the place of their tokens.
    async fn send(mut self, client: Client) -> Result<Verdicts, ApiError> {
        let mut each = Vec::with_capacity(self.lists.len());
        for list in &mut self.lists {
            each.push(list.settle(&client, self.lease, &self.worker, &self.reason, self.backs_off));
        }
        join_all(each).await;
        if client.is_closed() {
            let message = "the connection to the leader was closed during the settlement";
            return Err(ApiError::unknown(message).hint("send it again"));
        }
        Ok(self)
    }
}

/// The failures count without their trace too, so an error here is not the worker's concern.
async fn record_stack_trace(
    caller: &Caller,
    (channel, proxy): (&Name, &Name),
    lists: &[List],
    text: String,
) {
    let failed = lists.iter().filter(|list| matches!(list.action, Action::Nack | Action::GiveUp));
    let seqs: Vec<Seq> = failed.flat_map(List::valid).map(|token| token.seq).collect();
    let text = shorten(&text, STACK_TRACE_BYTES_MAX).into_owned();
    if !seqs.is_empty() {
        let _may_fail = caller.admin().record_stack_trace(channel, proxy, seqs, text).await;
    }
}

fn unconfirmed() -> ApiError {
    ApiError::unknown("no leader has confirmed the settlement in time").hint("send it again")
}

/// The refusals for the tokens of other proxies than `current`, as far as a seek has ended those.
async fn seeks(client: &Client, lists: &[List], current: ProxyId) -> BTreeMap<ProxyId, Rejection> {
    let earlier =
        lists.iter().flat_map(List::valid).map(|token| token.proxy).filter(|id| *id < current);
    let mut seeks = BTreeMap::new();
    for id in earlier.collect::<BTreeSet<_>>().into_iter().rev().take(SEEKS_MAX) {
        seeks.extend(client.ended_by_seek(id).await.map(|refusal| (id, refusal)));
    }
    seeks
}

impl SettleRequest {
    pub fn token_count(&self) -> usize {
        let SettleRequest { ack, nack, touch, give_up, release, snooze, .. } = self;
        ack.len() + nack.len() + touch.len() + give_up.len() + release.len() + snooze.len()
    }

    fn lease(&self) -> Result<Option<Duration>, ApiError> {
        Ok(lease_ms(self.lease_ms)?.map(Duration::from_millis))
    }

    /// Only warnings, because a worker may send the same options whichever lists are empty.
    fn unused_options(&self) -> Warnings {
        let mut warnings = Warnings::default();
        for (option, is_given, list, count) in [
            (
                "delay_ms",
                self.delay_ms.is_some(),
                "nack and snooze",
                self.nack.len() + self.snooze.len(),
            ),
            ("lease_ms", self.lease_ms.is_some(), "touch", self.touch.len()),
            (
                "reason",
                self.reason.is_some(),
                "nack and give_up",
                self.nack.len() + self.give_up.len(),
            ),
        ] {
            if is_given && count == 0 {
                let hint = format!("it applies only to the tokens in {list}");
                warnings.add(Warning::new(format!("{option} has no effect"), hint));
            }
        }
        warnings
    }

    fn into_lists(self) -> Result<[List; 6], ApiError> {
        let count = self.token_count();
        let SettleRequest { ack, nack, touch, give_up, release, snooze, delay_ms, reason, .. } =
            self;
        if count > TOKENS_MAX {
            return Err(ApiError::malformed(format!("the request has {count} tokens"))
                .hint(format!("send at most {TOKENS_MAX} at a time")));
        }
        if !snooze.is_empty() && delay_ms.is_none() {
            return Err(ApiError::malformed("snooze needs delay_ms")
                .hint("use release to give an event back at once"));
        }
        let delay_ms = in_range("delay_ms", delay_ms.unwrap_or(0), 0, NACK_DELAY_MS_MAX)?;
        let reason = reason.as_deref().unwrap_or("no reason given");
        let reason = shorten(reason, REASON_BYTES_MAX).into_owned();
        Ok([
            List::new(Action::Ack, Verdict::Ack, ack),
            List::new(Action::Nack, Verdict::Nack { delay_ms }, nack),
            List::new(Action::Touch, Verdict::Touch, touch),
            List::new(Action::GiveUp, Verdict::Terminate { reason }, give_up),
            List::new(Action::Release, Verdict::Nack { delay_ms: 0 }, release),
            List::new(Action::Snooze, Verdict::Nack { delay_ms }, snooze),
        ])
    }
}

impl List {
    fn new(action: Action, verdict: Verdict, texts: Vec<String>) -> List {
        let with_token = |text: String| {
            let token = parse_token(&text);
            (text, token)
        };
        List { action, verdict, tokens: texts.into_iter().map(with_token).collect() }
    }

    /// The tokens that have not been refused.
    fn valid(&self) -> impl Iterator<Item = DeliveryToken> {
        self.tokens.iter().filter_map(|(_, token)| token.as_ref().ok().copied())
    }

    /// Refuses the tokens of other proxies.
    fn keep_to(&mut self, id: ProxyId, name: &Name, seeks: &BTreeMap<ProxyId, Rejection>) {
        for (_, token) in &mut self.tokens {
            if let Some(other) = token.as_ref().ok().map(|t| t.proxy).filter(|proxy| *proxy != id) {
                let message = format!("the token is not one of proxy '{name}' as it is now");
                let hint =
                    "settle it at the proxy that delivered it; a seek or a restore ends all tokens";
                let unknown = || Rejection::new(Code::UnknownProxy, message).hint(hint);
                *token = Err(seeks.get(&other).cloned().unwrap_or_else(unknown));
            }
        }
    }

    async fn settle(
        &mut self,
        client: &Client,
        lease: Option<Duration>,
        worker: &str,
        reason: &str,
        backs_off: bool,
    ) {
        let valid: Vec<DeliveryToken> = self.valid().collect();
        let results = match self.verdict {
            _ if self.action == Action::Release => client.release_tokens(&valid).await,
            Verdict::Touch => client.touch_tokens_for(worker, &valid, lease).await,
            Verdict::Nack { delay_ms } if self.action == Action::Snooze => {
                client.snooze_tokens(&valid, Duration::from_millis(delay_ms)).await
            }
            Verdict::Nack { .. } if backs_off => client.back_off_tokens(&valid, reason).await,
            // No delay at all would mean the proxy's pause, which the request has declined.
            Verdict::Nack { delay_ms } => {
                client.fail_tokens(&valid, Duration::from_millis(delay_ms.max(1)), reason).await
            }
            _ => client.settle_tokens(&valid, self.verdict.clone()).await,
        };
        let sent = self.tokens.iter_mut().map(|(_, token)| token).filter(|token| token.is_ok());
        for (token, result) in sent.zip(results) {
            if let Err(why) = result {
                *token = Err(why);
            }
        }
    }

    fn into_results(self) -> impl Iterator<Item = TokenResult> {
        let action = self.action;
        self.tokens.into_iter().map(move |(token, result)| {
            let error = result.err().map(ApiError::from);
            TokenResult { token, action, ok: error.is_none(), error }
        })
    }
}

pub(super) fn parse_token(text: &str) -> Result<DeliveryToken, Rejection> {
    // Without a lease, a verdict would apply to whoever has the event now.
    let token = text.trim().parse().ok().filter(|token: &DeliveryToken| token.lease.is_some());
    token.ok_or_else(not_a_token)
}

fn not_a_token() -> Rejection {
    Rejection::new(Code::BadRequest, "this is not a delivery token")
        .hint("send the field `token` of a pulled event")
}
