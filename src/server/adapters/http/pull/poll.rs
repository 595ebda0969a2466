//! One poll of a durable proxy.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::time::{Instant, timeout};

use super::pool::{Consumer, PollKey, Pool, Turn};
use super::proxies::{self, KnownProxy};
use super::waiting::Waiting;
use crate::adapters::http::accounts::Account;
use crate::adapters::http::event::ANSWER_BYTES;
use crate::adapters::http::settle::{Settled, Settlement};
use crate::adapters::http::{ApiError, Caller, limits};
use crate::client::{Client, Delivery, LeaseTerms, SubscribeOptions};
use crate::types::{Code, Name, Start};
use crate::wire::LeaseRule;

/// Leased events, each with its token and whether it is a suspect.
type Leased = Vec<(String, Delivery, bool)>;

/// The events of a poll with their proxy. `None` if it has ended before it could take any.
pub type Polled = Result<Option<(Leased, KnownProxy)>, ApiError>;

/// One pull request.
pub struct Poll<'a> {
    pub caller: &'a Caller,
    pub channel: Name,
    pub proxy: Name,
    pub worker: Option<Name>,
    /// From [`pull_id`].
    pub id: Option<u64>,
    pub max: u32,
    pub terms: LeaseTerms,
    /// The rule under which the events will be settled.
    pub rule: LeaseRule,
    pub until: Instant,
}

/// How often a poll begins anew because its proxy is not what it was.
const CHANGES_MAX: usize = 3;
/// How long a stopping node asks for the deliveries of a poll's id.
const LAST_FETCH_MAX: Duration = Duration::from_millis(1500);
/// The longest id of a pull, as in SQS.
pub const ID_BYTES_MAX: usize = 128;

/// The form in which the leader knows an id. All nodes and releases must agree on it. `None` if the
/// text is empty or too long.
pub fn pull_id(text: &str) -> Option<u64> {
    (1..=ID_BYTES_MAX).contains(&text.len()).then(|| xxhash_rust::xxh3::xxh3_64(text.as_bytes()))
}

impl Poll<'_> {
    /// Waits for events, and returns them with their proxy. It ends early as [`Caller::ended`] says, and
    /// with `None` if the node stops before there are events.
    pub async fn run(&self) -> Polled {
        self.run_with(None).await
    }

    /// Like [`Poll::run`], in one commit with a settlement. For a poll that does not wait.
    ///
    /// # Errors
    /// Nothing was settled, or the outcome is unknown.
    pub(super) async fn run_after(
        &self,
        mut settlement: Settlement<'_>,
    ) -> Result<(Settled, Polled), ApiError> {
        let mut polled = self.run_with(Some(&mut settlement)).await;
        // A limit on polls must not keep a worker from settling.
        if let Err(error) = &polled
            && error.status != StatusCode::TOO_MANY_REQUESTS
            && !settlement.is_started()
        {
            return Err(error.clone());
        }
        let settled = settlement.finish().await?;
        // The next event of an ordered key is free only after the commit.
        if matches!(&polled, Ok(Some((leased, _))) if leased.is_empty()) {
            polled = self.run().await;
        }
        Ok((settled, polled))
    }

    /// Gives up the exclusive proxy that the worker holds at this node, in place of a poll.
    pub(super) async fn leave(&self) -> Polled {
        proxies::recent(self.caller, &self.channel, &self.proxy).await?;
        self.caller.holding_account().state::<Pool>().leave(&self.key(self.worker.clone()));
        Ok(None)
    }

    async fn run_with(&self, settlement: Option<&mut Settlement<'_>>) -> Polled {
        let _waiting = Waiting::admit(self.caller)?;
        let _open = self.caller.api().0.polls.subscribe();
        let reason = tokio::select! { biased;
            reason = self.caller.ended() => reason,
            pulled = self.pull(settlement) => return self.unless_expired(pulled?),
        };
        if reason.code != Code::ShuttingDown {
            return Err(reason.into());
        }
        if self.id.is_none() {
            return Ok(None);
        }
        let last = Box::pin(timeout(LAST_FETCH_MAX, self.last_fetch())).await;
        last.unwrap_or_else(|_| Err(reason.into()))
    }

    /// An empty answer becomes a refusal if the wait has ended with the caller's JWT.
    fn unless_expired(&self, pulled: (Leased, KnownProxy)) -> Polled {
        let sign_in = self.caller.sign_in().filter(|jwt| jwt.time_left().is_zero());
        sign_in.filter(|_| pulled.0.is_empty()).map_or(Ok(()), |jwt| jwt.check())?;
        Ok(Some(pulled))
    }

    /// Asks once more, without waiting. An earlier pull with this id may have taken events, and the client
    /// would not repeat it after an empty answer. An exclusive proxy takes its events back by itself.
    async fn last_fetch(&self) -> Polled {
        let mut known = proxies::recent(self.caller, &self.channel, &self.proxy).await?;
        if known.exclusive {
            return Ok(None);
        }
        Ok(self.fetch(&mut known, Instant::now(), None).await?.map(|leased| (leased, known)))
    }

    async fn pull(
        &self,
        mut settlement: Option<&mut Settlement<'_>>,
    ) -> Result<(Leased, KnownProxy), ApiError> {
        let mut known = proxies::recent(self.caller, &self.channel, &self.proxy).await?;
        if known.exclusive && self.worker.is_none() {
            known = self.look_up().await?;
        }
        for _ in 0..CHANGES_MAX {
            let fetched = self.fetch(&mut known, self.until, settlement.as_deref_mut()).await?;
            if let Some(deliveries) = fetched {
                return Ok((deliveries, known));
            }
            known = self.look_up().await?;
        }
        let message = format!("proxy '{}' keeps being replaced", self.proxy);
        Err(ApiError::overloaded(StatusCode::SERVICE_UNAVAILABLE, message).hint("try again"))
    }

    async fn look_up(&self) -> Result<KnownProxy, ApiError> {
        proxies::current(self.caller, &self.channel, &self.proxy).await
    }

    /// Returns `None` if the proxy is no longer as `known` describes it. Completes `known.origin`.
    async fn fetch(
        &self,
        known: &mut KnownProxy,
        until: Instant,
        settlement: Option<&mut Settlement<'_>>,
    ) -> Result<Option<Leased>, ApiError> {
        let mut turn = self.begin(known)?;
        if turn.consumer.is_none() {
            // A new holder would fence the settlement, so it attaches afterwards.
            if known.exclusive && settlement.is_some() {
                return Ok(Some(Vec::new()));
            }
            // Boxed, so that attaching does not add to the size of every waiting poll.
            turn.consumer = Box::pin(self.attach(known)).await?;
        }
        let Some(consumer) = &mut turn.consumer else { return Ok(None) };
        let worker = self.caller.worker(self.worker.as_ref());
        consumer.puller.name_pulls(self.id, Some(worker), self.rule);
        let valid = self.caller.sign_in().map_or(Duration::MAX, |jwt| jwt.time_left());
        // Pulls count in milliseconds, and this one must not end before the JWT.
        let valid = valid.saturating_add(Duration::from_millis(2));
        let wait = until.saturating_duration_since(Instant::now()).min(valid);
        let fetched = match settlement {
            Some(settlement) => {
                let client: &Client = &consumer.place;
                let give = || settlement.start(client);
                consumer.puller.fetch_after(give, self.max, wait, self.terms).await
            }
            None => consumer.puller.fetch_with(self.max, wait, self.terms).await,
        };
        let deliveries = match fetched {
            Ok(deliveries) => deliveries,
            Err(why) if is_gone(why.code) => return Ok(None),
            // A repeat has replaced this poll.
            Err(why) if why.code == Code::Fenced => return Ok(Some(Vec::new())),
            Err(why) => return Err(why.into()),
        };
        let fencing = deliveries.last().map(|last| last.fencing).filter(|fencing| *fencing > 0);
        if fencing.is_some() && !known.exclusive {
            turn.unsent = deliveries.iter().map(|delivery| delivery.seq).collect();
            return Ok(None);
        }
        let bytes = deliveries.iter().map(|delivery| delivery.event.len()).sum::<usize>();
        if let Err(error) = self.caller.reserve(bytes) {
            // With an id the repeat gets these deliveries, and a release could take them from its receiver.
            if self.id.is_none() {
                turn.unsent = deliveries.iter().map(|delivery| delivery.seq).collect();
            }
            return Err(error);
        }
        known.origin.set_predecessors(&consumer.puller.predecessors());
        let token = |delivery: &_| consumer.puller.token(delivery).map(|token| token.to_string());
        let events = deliveries
            .into_iter()
            .map(|delivery| {
                let is_suspect = consumer.puller.is_suspect(&delivery);
                (token(&delivery).unwrap_or_default(), delivery, is_suspect)
            })
            .collect();
        let lease = self.terms.length_ms.map_or(known.ack_wait, Duration::from_millis);
        turn.finish(fencing.map(|fencing| (fencing, lease)));
        Ok(Some(events))
    }

    fn key(&self, worker: Option<Name>) -> PollKey {
        PollKey { channel: self.channel.clone(), proxy: self.proxy.clone(), worker }
    }

    fn begin(&self, known: &KnownProxy) -> Result<Turn, ApiError> {
        let proxy = &self.proxy;
        if known.exclusive && self.worker.is_none() {
            let message =
                format!("proxy '{proxy}' is exclusive, and the request names no consumer");
            return Err(ApiError::malformed(message)
                .hint(r#"give each worker a name of its own, as in {"consumer":"worker-1"}"#));
        }
        let key = self.key(self.worker.clone().filter(|_| known.exclusive));
        let pool = self.account(known).state::<Pool>();
        let mut turn = pool.begin(key, self.caller.api().0.polls.subscribe())?;
        turn.holds_for = known.exclusive.then(|| self.caller.account().clone());
        Ok(turn)
    }

    fn account(&self, known: &KnownProxy) -> Arc<Account> {
        if known.exclusive { self.caller.holding_account() } else { self.caller.account().clone() }
    }

    /// Returns `None` if the name no longer belongs to the proxy `known`.
    async fn attach(&self, known: &KnownProxy) -> Result<Option<Consumer>, ApiError> {
        let place = self.account(known).consumer_place().await?;
        let options = SubscribeOptions {
            from: Start::EXISTING_ONLY,
            credit_bytes: ANSWER_BYTES,
            deadline: limits::WAIT_MAX,
            ..SubscribeOptions::durable(self.proxy.clone())
        };
        match place.puller(self.channel.clone(), options).await {
            Ok(puller) if puller.proxy() == Some(known.id) => Ok(Some(Consumer { puller, place })),
            Err(why) if !is_gone(why.code) => Err(why.into()),
            _ => Ok(None),
        }
    }
}

/// Whether a consumer's error means that its proxy was deleted.
fn is_gone(code: Code) -> bool {
    matches!(code, Code::UnknownProxy | Code::UnknownChannel)
}
