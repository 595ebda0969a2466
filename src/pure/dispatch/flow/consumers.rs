//! The attached consumers: the demand of each, and the batch being assembled for it.

use std::collections::{BTreeMap, BTreeSet};

use super::demand::{Demand, OpenPull, RequestError, Terms};
use crate::dispatch::owner::Owner;
use crate::dispatch::{Action, ConsumerKey, Delivery, Mode, Pull, UserKey, WorkerKey};
use crate::types::{ChannelId, Code, ProxyId, Rejection, Timestamp, limits};

/// The proxy and channel that a consumer is attached to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origin {
    /// `None` for a plain subscriber.
    pub proxy: Option<ProxyId>,
    pub channel: ChannelId,
}

#[derive(Debug)]
struct Consumer {
    origin: Origin,
    user: UserKey,
    worker: WorkerKey,
    demand: Demand,
    /// The deadline of its latest pull, if a node made that on behalf of a worker.
    worker_deadline: Option<Timestamp>,
    /// It gets no events, because the leader is about to hand over.
    is_paused: bool,
    batch: Vec<Delivery>,
    batch_bytes: usize,
    /// The size limit of the latest batch.
    batch_max: usize,
    /// The consumer got an event in the current round.
    in_round: bool,
}

/// All consumers of a dispatcher, and the deadlines of their pulls.
#[derive(Debug, Default)]
pub(crate) struct Consumers {
    all: BTreeMap<ConsumerKey, Consumer>,
    /// Deadline, consumer and request number of each waiting pull.
    deadlines: BTreeSet<(Timestamp, ConsumerKey, u64)>,
    /// The same with the id in place of the deadline, for those that have one.
    ids: BTreeSet<(u64, ConsumerKey, u64)>,
}

impl Consumers {
    pub fn insert(&mut self, key: ConsumerKey, origin: Origin, mode: Mode) {
        let demand = Demand::new(mode);
        let (batch, batch_max) = (Vec::new(), limits::FRAME_EVENTS_MAX);
        let user = UserKey::UNNAMED;
        let consumer = Consumer {
            origin,
            user,
            worker: WorkerKey::UNKNOWN,
            demand,
            worker_deadline: None,
            is_paused: false,
            batch,
            batch_bytes: 0,
            batch_max,
            in_round: false,
        };
        self.all.insert(key, consumer);
    }

    /// Forgets a consumer; its pulls get no answer.
    pub fn remove(&mut self, key: ConsumerKey) -> Option<Origin> {
        let consumer = self.all.remove(&key)?;
        for open in consumer.demand.pulls() {
            self.forget_pull(key, open);
        }
        Some(consumer.origin)
    }

    pub fn origin(&self, key: ConsumerKey) -> Option<Origin> {
        self.all.get(&key).map(|c| c.origin)
    }

    /// Whether an event may go to this consumer now.
    pub fn wants(&self, key: ConsumerKey) -> bool {
        self.demand(key).is_some()
    }

    /// The consumer's user and worker, and the terms of its next lease, if an event may go to it now.
    pub fn demand(&self, key: ConsumerKey) -> Option<((UserKey, WorkerKey), Terms)> {
        let consumer = self.all.get(&key).filter(|c| c.demand.wants() && !c.is_paused)?;
        Some(((consumer.user, consumer.worker), consumer.demand.terms()))
    }

    pub fn set_paused(&mut self, key: ConsumerKey, is_paused: bool) {
        self.all.get_mut(&key).into_iter().for_each(|c| c.is_paused = is_paused);
    }

    /// Sets the terms of the consumer's latest pull.
    pub fn set_terms(&mut self, key: ConsumerKey, terms: Terms) {
        let Some(consumer) = self.all.get_mut(&key) else { return };
        consumer.demand.set_terms(terms);
        let Some(latest) = consumer.demand.pulls().last().map(|open| open.pull) else { return };
        consumer.worker_deadline = terms.is_for_worker.then_some(latest.deadline);
        if let Some(id) = terms.id {
            self.ids.insert((id, key, latest.request));
        }
    }

    /// The deadline of the consumer's latest pull, if a node made that on behalf of a worker.
    pub fn worker_deadline(&self, key: ConsumerKey) -> Option<Timestamp> {
        self.all.get(&key)?.worker_deadline
    }

    pub fn set_user(&mut self, key: ConsumerKey, user: UserKey) {
        self.all.get_mut(&key).into_iter().for_each(|c| c.user = user);
    }

    pub fn set_worker(&mut self, key: ConsumerKey, worker: WorkerKey) {
        self.all.get_mut(&key).into_iter().for_each(|c| c.worker = worker);
    }

    /// The workers of all consumers.
    pub fn workers(&self) -> impl Iterator<Item = WorkerKey> {
        self.all.values().map(|c| c.worker)
    }

    /// Whether this is a pull consumer.
    pub fn pulls(&self, key: ConsumerKey) -> bool {
        self.all.get(&key).is_some_and(|c| matches!(c.demand, Demand::Pull(_)))
    }

    /// Adds push credit.
    pub fn grant(&mut self, key: ConsumerKey, events: u32, bytes: u64) -> Result<(), Rejection> {
        let granted = self.all.get_mut(&key).is_none_or(|c| c.demand.grant(events, bytes));
        if granted {
            return Ok(());
        }
        Err(Rejection::new(Code::NotAllowed, "credit for a consumer that pulls")
            .hint("send a pull request, or attach as a push consumer"))
    }

    /// Queues a pull request.
    pub fn request(&mut self, key: ConsumerKey, pull: Pull) -> Result<(), Rejection> {
        let Some(consumer) = self.all.get_mut(&key) else { return Ok(()) };
        let what = || format!("pull request {}", pull.request);
        consumer.demand.request(pull).map_err(|error| match error {
            RequestError::Pushed => {
                Rejection::new(Code::NotAllowed, format!("{} of a push consumer", what()))
                    .hint("grant credit, or attach as a pull consumer")
            }
            RequestError::TooMany => Rejection::new(
                Code::Overloaded,
                format!("{}: {} are waiting", what(), limits::PULLS_PER_CONSUMER_MAX),
            )
            .hint("wait for one to end"),
            RequestError::Duplicate => {
                Rejection::new(Code::BadRequest, format!("{}: its number is in use", what()))
                    .hint("give each pull request its own number")
            }
        })?;
        self.deadlines.insert((pull.deadline, key, pull.request));
        Ok(())
    }

    /// Whether the consumer's first pull has events, and room for more.
    pub fn is_filling_pull(&self, key: ConsumerKey) -> bool {
        self.all
            .get(&key)
            .and_then(|c| c.demand.pulls().next())
            .is_some_and(|open| open.delivered > 0)
    }

    /// Whether this pull is waiting.
    pub fn has_pull(&self, key: ConsumerKey, request: u64) -> bool {
        let is_it = |open: &OpenPull| open.pull.request == request;
        self.all.get(&key).is_some_and(|consumer| consumer.demand.pulls().any(is_it))
    }

    /// Changes the deadline of a waiting pull.
    pub fn set_deadline(&mut self, key: ConsumerKey, request: u64, deadline: Timestamp) {
        let consumer = self.all.get_mut(&key);
        if let Some(old) = consumer.and_then(|c| c.demand.set_deadline(request, deadline)) {
            self.deadlines.remove(&(old, key, request));
            self.deadlines.insert((deadline, key, request));
        }
    }

    /// Adds an event to the consumer's batch, which is sent at `batch_max` events or a full frame.
    /// Returns true for the first event of a round; the caller must then call
    /// [`Consumers::end_round`].
    pub fn give(
        &mut self,
        key: ConsumerKey,
        delivery: Delivery,
        batch_max: usize,
        out: &mut Vec<Action>,
    ) -> bool {
        let Some(consumer) = self.all.get_mut(&key) else { return false };
        let first = !std::mem::replace(&mut consumer.in_round, true);
        consumer.batch.push(delivery);
        consumer.batch_bytes += delivery.size as usize;
        consumer.batch_max = batch_max.min(limits::FRAME_EVENTS_MAX);
        let completed = consumer.demand.spend(delivery.size);
        if completed.is_some()
            || consumer.batch.len() >= consumer.batch_max
            || consumer.batch_bytes >= limits::FRAME_BYTES_TARGET
        {
            consumer.flush(key, out);
        }
        if let Some(open) = completed {
            self.done(key, open, out);
        }
        first
    }

    /// Sends the batch as it is.
    pub fn flush(&mut self, key: ConsumerKey, out: &mut Vec<Action>) {
        if let Some(consumer) = self.all.get_mut(&key) {
            consumer.flush(key, out);
        }
    }

    /// Sends the consumer's batch and ends a partly filled pull.
    pub fn end_round(&mut self, key: ConsumerKey, out: &mut Vec<Action>) {
        let Some(consumer) = self.all.get_mut(&key) else { return };
        consumer.in_round = false;
        consumer.flush(key, out);
        if let Some(open) = consumer.demand.end_round() {
            self.done(key, open, out);
        }
    }

    /// Ends a partly filled pull before its round is over. Returns whether there was one.
    pub fn end_pull(&mut self, key: ConsumerKey, out: &mut Vec<Action>) -> bool {
        let Some(open) = self.all.get_mut(&key).and_then(|c| c.demand.end_round()) else {
            return false;
        };
        self.flush(key, out);
        self.done(key, open, out);
        true
    }

    /// Ends the pulls whose deadline has passed, except empty ones whose owner still `waits` for
    /// its turn.
    pub fn expire(
        &mut self,
        now: Timestamp,
        waits: impl Fn(ChannelId, Owner) -> bool,
        out: &mut Vec<Action>,
    ) {
        let due = self.deadlines.iter().take_while(|(deadline, ..)| *deadline <= now);
        let is_over = |(_, key, request): &&(Timestamp, ConsumerKey, u64)| {
            self.all.get(key).is_none_or(|Consumer { origin, demand, .. }| {
                let owner = origin.proxy.map_or(Owner::Volatile(*key), Owner::Proxy);
                let mut pulls = demand.pulls();
                let got_some =
                    |open: &OpenPull| open.pull.request == *request && open.delivered > 0;
                pulls.any(got_some) || !waits(origin.channel, owner)
            })
        };
        let due: Vec<_> = due.filter(is_over).copied().collect();
        for (deadline, key, request) in due {
            self.deadlines.remove(&(deadline, key, request));
            if let Some(open) = self.all.get_mut(&key).and_then(|c| c.demand.cancel(request)) {
                self.flush(key, out);
                self.done(key, open, out);
            }
        }
    }

    /// Ends the pulls that wait at a proxy under this id.
    pub fn end_pulls(&mut self, proxy: ProxyId, id: u64, out: &mut Vec<Action>) {
        let same = self.ids.range((id, ConsumerKey(0), 0)..).take_while(|pull| pull.0 == id);
        for (_, key, request) in same.copied().collect::<Vec<_>>() {
            let consumer = self.all.get_mut(&key).filter(|c| c.origin.proxy == Some(proxy));
            if let Some(open) = consumer.and_then(|c| c.demand.cancel(request)) {
                self.flush(key, out);
                self.done(key, open, out);
            }
        }
    }

    /// The user and the worker of a pull consumer's next deliveries.
    pub fn puller(&self, key: ConsumerKey) -> Option<(UserKey, WorkerKey)> {
        self.all.get(&key).filter(|_| self.pulls(key)).map(|c| (c.user, c.worker))
    }

    /// The earliest deadline.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.deadlines.first().map(|(deadline, ..)| *deadline)
    }

    fn forget_pull(&mut self, key: ConsumerKey, open: &OpenPull) {
        self.deadlines.remove(&(open.pull.deadline, key, open.pull.request));
        if let Some(id) = open.terms.id {
            self.ids.remove(&(id, key, open.pull.request));
        }
    }

    fn done(&mut self, consumer: ConsumerKey, open: OpenPull, out: &mut Vec<Action>) {
        let request = open.pull.request;
        self.forget_pull(consumer, &open);
        out.push(Action::PullDone { consumer, request, delivered: open.delivered });
    }
}

impl Consumer {
    fn flush(&mut self, consumer: ConsumerKey, out: &mut Vec<Action>) {
        if self.batch.is_empty() {
            return;
        }
        let Origin { proxy, channel } = self.origin;
        let events = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        let batch_max = self.batch_max;
        out.push(Action::Deliver { consumer, proxy, channel, events, batch_max });
    }
}
