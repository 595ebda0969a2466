//! Runs one webhook: pulls as many events as it can post at once, and settles each by its answer.
//!
//! A worker holds no event that it is not posting, so priorities, timeouts and purges apply to all
//! the others. A pull cannot be cancelled. So before a pause, and after a change of plan, the worker
//! finishes its requests and detaches, which gives back what it was sent meanwhile. It then attaches
//! again at once, because a proxy without a consumer may expire.

mod verdict;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::State;
use super::context::Context;
use super::endpoint::Endpoint;
use super::limits::IDLE_TIME_MAX;
use super::message::{Message, Source};
use super::pace::Pace;
use super::plan::Plan;
use super::requests::Requests;
use super::status::SharedRecord;
use crate::client::Puller;
use crate::support::log::debug;
use crate::types::{Rejection, Seq};
use crate::wire::Delivery;

/// How long one pull waits for an event.
const PULL_WAIT: Duration = Duration::from_secs(60);
/// The pause after the cluster has refused or ended the consumer.
const ATTACH_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Worker {
    context: Arc<Context>,
    plans: watch::Receiver<Plan>,
    plan: Plan,
    record: SharedRecord,
    pace: Pace,
    requests: Requests,
    /// What the last outcome makes of the state, and the reason if that is `Blocked`.
    health: (State, Option<String>),
    /// Events to give back without a failed attempt.
    unprocessed: Vec<Seq>,
    /// Whether it takes no more events until it has detached.
    is_leaving: bool,
}

impl Worker {
    pub fn new(
        context: Arc<Context>,
        plans: watch::Receiver<Plan>,
        record: SharedRecord,
    ) -> Worker {
        let plan = plans.borrow().clone();
        Worker {
            context,
            plans,
            plan,
            record,
            pace: Pace::default(),
            requests: Requests::default(),
            health: (State::Running, None),
            unprocessed: Vec::new(),
            is_leaving: false,
        }
    }

    /// Never completes.
    pub async fn run(mut self) {
        loop {
            if let Err(rejection) = self.attach_and_post().await {
                let (channel, proxy) = (&self.plan.channel, &self.plan.name);
                debug!(%channel, %proxy, %rejection, "a webhook cannot consume");
                self.report(Some(&rejection.message));
                sleep(ATTACH_PAUSE).await;
            }
        }
    }

    async fn attach_and_post(&mut self) -> Result<(), Rejection> {
        self.follow_plan();
        self.unprocessed.clear();
        self.is_leaving = false;
        let mut puller = self.context.attach(&self.plan.channel, &self.plan.name).await?;
        let posted = self.post(&mut puller).await;
        if posted.is_err() {
            self.abort_requests();
        }
        // If a verdict was refused, its event is delivered again.
        let _ = puller.leave(&self.unprocessed).await;
        posted
    }

    /// Posts events until the worker has to detach and no request is open.
    async fn post(&mut self, puller: &mut Puller) -> Result<(), Rejection> {
        let endpoint = Arc::new(Endpoint {
            webhook: self.plan.webhook.clone(),
            policy: self.plan.policy.0.clone(),
            resolver: self.context.handle.resolver.clone(),
        });
        while !(self.is_leaving && self.requests.is_empty()) {
            self.report(None);
            let now = Instant::now();
            let (room, pause) = (self.room(now), self.pace.not_before(now));
            let connections = if self.is_leaving { 0 } else { self.plan.connections };
            let wake = pause.into_iter().chain(self.requests.trim(connections, now)).min();
            tokio::select! { biased;
                Ok(()) = self.plans.changed() => self.follow_plan(),
                Some(first) = self.requests.next() => {
                    self.settle(puller, first).await?;
                    // Let the answers of this moment free their places before the next pull.
                    while let Some(Some(next)) = self.requests.next().now_or_never() {
                        self.settle(puller, next).await?;
                    }
                }
                fetched = puller.fetch(room as u32, PULL_WAIT), if room > 0 => {
                    self.start(puller, &endpoint, fetched?).await?;
                }
                () = sleep_until(wake.unwrap_or(now + IDLE_TIME_MAX)) => {}
            }
        }
        self.requests = Requests::default();
        Ok(())
    }

    /// How many more requests may start now.
    fn room(&self, now: Instant) -> usize {
        let Plan { suspended, blocked, connections, bytes, .. } = &self.plan;
        let is_stopped = self.is_leaving || *suspended || blocked.is_some();
        if is_stopped || self.pace.not_before(now).is_some() || self.requests.bytes() >= *bytes {
            return 0;
        }
        self.pace.window().min(*connections).saturating_sub(self.requests.len())
    }

    async fn start(
        &mut self,
        puller: &Puller,
        endpoint: &Arc<Endpoint>,
        deliveries: Vec<Delivery>,
    ) -> Result<(), Rejection> {
        let (channel, channel_id) = (self.plan.channel.clone(), self.plan.channel_id);
        let mut source = Source { cluster: self.context.cluster(), channel, channel_id };
        let seqs: Vec<Seq> = deliveries.iter().map(|delivery| delivery.seq).collect();
        let lease = Arc::new(puller.keep_leased(&seqs));
        for delivery in deliveries {
            // A lease can end while the process is stalled. The open request then answers for both.
            if self.requests.seqs().contains(&delivery.seq) {
                continue;
            }
            let first = match delivery.maybe_redelivered {
                true => self.context.state.first_published(channel_id, delivery.seq).await,
                false => Ok(None),
            };
            let Ok(first) = first else {
                // Under another id the endpoint would not recognize it.
                self.unprocessed.push(delivery.seq);
                self.is_leaving = true;
                continue;
            };
            let first = first.or_else(|| self.context.state.published(channel_id, delivery.seq));
            let first_seq = first.as_ref().map_or(delivery.seq, |first| first.seq);
            let predecessor = self.context.state.predecessor(channel_id, first_seq);
            source.cluster = predecessor.unwrap_or(self.context.cluster());
            match Message::new(&source, self.plan.webhook.mode, &delivery, first) {
                Ok(message) => {
                    let time_limit = self.plan.time_limit;
                    self.requests.start(endpoint.clone(), message, time_limit, lease.clone());
                }
                Err(why) => puller.terminate(&[delivery.seq], &why).await?,
            }
        }
        Ok(())
    }

    /// Adopts the latest plan.
    fn follow_plan(&mut self) {
        let latest = self.plans.borrow_and_update().clone();
        let old = std::mem::replace(&mut self.plan, latest);
        let new = &self.plan;
        let (was_sought, has_new_url) =
            (old.proxy != new.proxy, old.webhook.url != new.webhook.url);
        let was_resumed = old.suspended && !new.suspended;
        self.is_leaving |= was_sought
            || (&old.webhook, &old.policy) != (&new.webhook, &new.policy)
            || (old.suspended, &old.blocked) != (new.suspended, &new.blocked);
        let may_be_allowed = self.health.0 == State::Blocked && old.policy != new.policy;
        if has_new_url || was_resumed || may_be_allowed {
            (self.pace, self.health) = (Pace::default(), (State::Running, None));
        }
        if was_sought {
            self.record.lock().forget_all();
        }
        if was_sought || has_new_url {
            self.abort_requests();
        }
    }

    fn abort_requests(&mut self) {
        self.unprocessed.extend(std::mem::take(&mut self.requests).seqs());
    }

    /// Publishes the state. `refusal` is why the worker cannot consume.
    fn report(&self, refusal: Option<&String>) {
        let is_paused = self.pace.not_before(Instant::now()).is_some();
        let status = &mut self.record.lock().status;
        status.next_attempt = status.next_attempt.filter(|_| is_paused);
        status.in_flight = self.requests.len() as u64;
        (status.state, status.reason) = match self.plan.blocked.as_ref().or(refusal) {
            Some(reason) => (State::Blocked, Some(reason.clone())),
            None if self.plan.suspended => (State::Suspended, None),
            None if self.health.0 == State::Waiting && !is_paused => (State::Failing, None),
            None => self.health.clone(),
        };
    }
}
