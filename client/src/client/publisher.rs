//! [`Publisher`]: pipelined publishing on a lane.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::client::ClientGuard;
use super::conversation::{Key, Lane, LaneIdentity};
use super::shared::State;
use super::{Ack, AckRange, ExpiredOnArrival, PublishError, PublishOptions};
use crate::types::{Code, Event, EventBytes, LaneId, Name, Rejection, limits};
use crate::wire::all::features::BODY_LIMIT;

/// Publishes events on one lane, in the order in which they are queued. Created by
/// [`Client::publisher`](super::Client::publisher).
///
/// Clones share the lane. After the last is dropped, its queued events are still sent as long as the client is open;
/// call [`Publisher::flush`] to wait for them. A [bridged](PublishOptions::bridged) publisher
/// abandons them instead.
#[derive(Clone)]
pub struct Publisher {
    client_guard: Arc<ClientGuard>,
    key: Key,
    notify: Arc<Notify>,
    channel: Name,
    identity: LaneIdentity,
    interest: bool,
    best_effort: bool,
    bridged: bool,
    _lane_guard: Arc<LaneGuard>,
}

/// Releases a lane when its last publisher is dropped.
struct LaneGuard {
    client_guard: Arc<ClientGuard>,
    key: Key,
    bridged: bool,
}

impl fmt::Debug for Publisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publisher")
            .field("channel", &self.channel)
            .field("lane", &self.identity.lane)
            .finish_non_exhaustive()
    }
}

/// A future for the outcome of one event, from [`Publisher::send`]. Dropping it does not cancel the
/// publish.
#[must_use = "await it to learn whether the event was accepted"]
#[derive(Debug)]
pub struct Receipt {
    sequence: u64,
    answer: oneshot::Receiver<Result<Ack, PublishError>>,
}

impl Receipt {
    /// The event's sequence on the lane.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }
}

impl Future for Receipt {
    type Output = Result<Ack, PublishError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // Every waiter is answered by the time the client closes. A dropped sender means that the
        // runtime has stopped.
        let gone = || {
            PublishError::Unknown(Rejection::new(
                Code::ShuttingDown,
                "the client's background task has stopped",
            ))
        };
        Pin::new(&mut self.answer).poll(cx).map(|answer| answer.unwrap_or_else(|_| Err(gone())))
    }
}

impl Publisher {
    pub(super) async fn open(
        client_guard: Arc<ClientGuard>,
        channel: Name,
        options: PublishOptions,
    ) -> Result<Publisher, Rejection> {
        let bridged = options.bridged;
        let (key, notify) = {
            let shared = &client_guard.shared;
            let mut state = shared.lock();
            let key = state.conversation.open_lane(channel.clone(), options, shared.now());
            (key, state.register(key))
        };
        client_guard.shared.wake.notify_one();
        let identity = LaneIdentity { lane: LaneId::default(), epoch: 0 };
        let (interest, best_effort) = (true, false);
        let mut publisher = Publisher {
            _lane_guard: Arc::new(LaneGuard { client_guard: client_guard.clone(), key, bridged }),
            client_guard,
            key,
            notify,
            channel,
            identity,
            interest,
            best_effort,
            bridged,
        };
        publisher.opened().await?;
        Ok(publisher)
    }

    /// Waits until the lane is open.
    async fn opened(&mut self) -> Result<(), Rejection> {
        let (shared, key) = (&self.client_guard.shared, self.key);
        let outcome = shared.wait(&self.notify, |state| {
            let lane = state.conversation.lane(key)?;
            match (lane.failed(), lane.identity()) {
                (Some(rejection), _) => Some(Err(rejection.clone())),
                (None, identity) => {
                    identity.map(|identity| Ok((identity, lane.interest(), lane.best_effort())))
                }
            }
        });
        (self.identity, self.interest, self.best_effort) = outcome.await?;
        Ok(())
    }

    /// The lane's id, for reopening it with [`LaneChoice::Existing`](super::LaneChoice::Existing).
    /// After this call, the lane is never passed on to another publisher.
    pub fn lane(&self) -> LaneId {
        if let Some(lane) = self.client_guard.shared.lock().conversation.lane(self.key) {
            lane.is_reserved = true;
        }
        self.identity.lane
    }

    /// The channel that the lane publishes to.
    pub fn channel(&self) -> &Name {
        &self.channel
    }

    /// Whether the channel had a durable proxy or a plain subscriber when the lane was opened.
    /// Without one, events are kept only as the channel's history.
    pub fn channel_interest(&self) -> bool {
        self.interest
    }

    /// Whether the channel is best-effort. Acknowledged events are then only in the leader's
    /// memory, and are lost if it fails.
    pub fn is_best_effort(&self) -> bool {
        self.best_effort
    }

    /// Makes a permanently refused event, such as one larger than its channel, fail the lane and
    /// all later events. By default its sequence is skipped and later events continue.
    /// [`PublishOptions::ends_at_deadline`] does the same for an event that times out.
    pub fn end_at_refusal(&self) {
        self.on_lane(Lane::end_at_refusal);
    }

    /// Makes waiting events end as refused as soon as the cluster has no room for them, for example
    /// because the channel is full or the lane is suspended. By default they are sent again until
    /// their deadline. They still wait through a failover.
    pub fn refuse_when_full(&self) {
        self.on_lane(Lane::refuse_when_full);
    }

    /// The lane sequence that the next event gets.
    pub fn next_sequence(&self) -> u64 {
        let mut state = self.client_guard.shared.lock();
        state.conversation.lane(self.key).map_or(0, |lane| lane.next_sequence())
    }

    /// The last sequence that earlier publishers have used or skipped on the lane.
    #[doc(hidden)]
    pub fn earlier_through(&self) -> u64 {
        let mut state = self.client_guard.shared.lock();
        state.conversation.lane(self.key).map_or(0, |lane| lane.earlier_through())
    }

    /// Gives the next event this higher sequence. It does nothing while an event lacks its outcome.
    #[doc(hidden)]
    pub fn skip_to(&self, sequence: u64) {
        self.on_lane(|lane| lane.skip_to(sequence));
    }

    /// Publishes an event and waits for its outcome. To keep many events in flight, call it
    /// concurrently or use [`Publisher::send`].
    ///
    /// # Errors
    /// [`PublishError::Refused`] if the event was certainly not accepted, and
    /// [`PublishError::Unknown`] if it was sent but not answered by its deadline.
    pub async fn publish(&self, event: &Event) -> Result<Ack, PublishError> {
        self.publish_encoded(encode(event)?).await
    }

    /// Like [`Publisher::publish`], for an event that is already encoded.
    ///
    /// # Errors
    /// As [`Publisher::publish`].
    pub async fn publish_encoded(&self, event: EventBytes) -> Result<Ack, PublishError> {
        self.send(event).await?.await
    }

    /// Queues an event and returns a [`Receipt`] for its outcome. Waits only while the lane's
    /// buffer is full.
    ///
    /// # Errors
    /// The event is too large, or the lane has failed.
    pub async fn send(&self, event: EventBytes) -> Result<Receipt, PublishError> {
        let (shared, event) = (&self.client_guard.shared, self.strip_route(event));
        let receipt = shared.wait(&self.notify, |state| self.queue_one(state, &event, false)).await;
        shared.wake.notify_one();
        receipt
    }

    /// Like [`Publisher::send`] for each event. After [`Publisher::refuse_when_full`], an event that meets
    /// a limit on subjects or types is refused together with the rest of its batch. Events that have to
    /// wait for room in the lane's buffer begin a new batch.
    pub async fn send_batch(&self, events: &[EventBytes]) -> Vec<Result<Receipt, PublishError>> {
        let shared = &self.client_guard.shared;
        let mut receipts = Vec::with_capacity(events.len());
        while receipts.len() < events.len() {
            let done = receipts.len();
            let queued = shared.wait(&self.notify, |state| {
                let mut has_begun = false;
                for event in &events[done..] {
                    let event = self.strip_route(event.clone());
                    let Some(receipt) = self.queue_one(state, &event, has_begun) else { break };
                    has_begun |= receipt.is_ok();
                    receipts.push(receipt);
                }
                (receipts.len() > done).then_some(())
            });
            queued.await;
            shared.wake.notify_one();
        }
        receipts
    }

    /// Queues an event with a receipt, or returns `None` if the lane's buffer is full.
    fn queue_one(
        &self,
        state: &mut State,
        event: &EventBytes,
        continues_batch: bool,
    ) -> Option<Result<Receipt, PublishError>> {
        if let Err(error) = self.check_event(state, event) {
            return Some(Err(error));
        }
        let lane = state.conversation.lane(self.key).filter(|lane| lane.has_room())?;
        let now = self.client_guard.shared.now();
        let sequence = lane.push(event.clone(), now, now);
        if continues_batch {
            lane.continue_batch();
        }
        let (waiter, answer) = oneshot::channel();
        state.add_waiter(self.key, Some(waiter));
        Some(Ok(Receipt { sequence, answer }))
    }

    /// Queues many events without a receipt for each. Their outcomes come from [`Publisher::acks`],
    /// which must be read or this call eventually blocks.
    ///
    /// Returns the lane sequence of the first event once all are queued. Events from concurrent
    /// calls may be interleaved with them.
    ///
    /// # Errors
    /// An event is too large, or the lane has failed. The events before it remain queued.
    pub async fn publish_many(
        &self,
        events: impl IntoIterator<Item = EventBytes>,
    ) -> Result<u64, PublishError> {
        let shared = &self.client_guard.shared;
        let mut first = None;
        let mut events = events.into_iter().peekable();
        while events.peek().is_some() {
            // The next event has left the iterator, so its waiting time starts now.
            let mut since = Some(shared.now());
            let given =
                shared.wait(&self.notify, |state| self.queue_batch(state, &mut events, &mut since));
            let given = given.await;
            shared.wake.notify_one();
            first = first.or(Some(given?));
        }
        Ok(first.unwrap_or_else(|| self.next_sequence()))
    }

    /// Queues as many events as fit, and returns the sequence of the first, or `None` if none fit.
    /// `since` is when the first event began to wait.
    fn queue_batch(
        &self,
        state: &mut State,
        events: &mut std::iter::Peekable<impl Iterator<Item = EventBytes>>,
        since: &mut Option<Duration>,
    ) -> Option<Result<u64, PublishError>> {
        let now = self.client_guard.shared.now();
        let mut given = None;
        while let Some(event) = events.peek() {
            if let Err(error) = self.check_event(state, event) {
                return Some(Err(error));
            }
            if !state.has_room_for_ranges(self.key) {
                break;
            }
            let Some(lane) = state.conversation.lane(self.key).filter(|lane| lane.has_room())
            else {
                break;
            };
            if let Some(event) = events.next() {
                let sequence = lane.push(self.strip_route(event), since.take().unwrap_or(now), now);
                state.add_waiter(self.key, None);
                given.get_or_insert(Ok(sequence));
            }
        }
        given
    }

    /// Removes the event's route, unless this is a bridge's publisher.
    fn strip_route(&self, event: EventBytes) -> EventBytes {
        if event.is_routed() && !self.bridged { event.unrouted() } else { event }
    }

    /// Checks that the event is within the size limit and the lane has not failed.
    fn check_event(&self, state: &mut State, event: &EventBytes) -> Result<(), PublishError> {
        let welcome = state.conversation.welcome();
        let max = welcome.map_or(limits::EVENT_BYTES_CEILING, |w| w.event_bytes_max as usize);
        let counts_all = welcome.is_some_and(|w| !BODY_LIMIT.is_in(w.version));
        event.check_size(max).map_err(PublishError::Refused)?;
        if counts_all && event.len() > max {
            let message = format!(
                "event of {} bytes is larger than the {max} allowed by event_bytes_max",
                event.len()
            );
            return Err(PublishError::Refused(Rejection::new(Code::EventTooLarge, message)));
        }
        let Some(lane) = state.conversation.lane(self.key) else { return Ok(()) };
        lane.failed().map_or(Ok(()), |rejection| Err(PublishError::Refused(rejection.clone())))
    }

    /// Waits for outcomes of events queued by [`Publisher::publish_many`], and returns them in lane
    /// order. Returns `None` once the lane has failed and no outcomes remain.
    pub async fn acks(&self) -> Option<Vec<AckRange>> {
        let shared = &self.client_guard.shared;
        let acks = shared.wait(&self.notify, |state| {
            let ranges = state.take_ranges(self.key);
            if !ranges.is_empty() {
                return Some(Some(ranges));
            }
            let failed = state.conversation.lane(self.key).is_none_or(|l| l.failed().is_some());
            failed.then_some(None)
        });
        let acks = acks.await;
        // `publish_many` may be waiting for the space that this freed.
        self.notify.notify_waiters();
        acks
    }

    /// Publishes `events` with pipelining, and returns their acknowledgements in order.
    ///
    /// # Errors
    /// The first failure. Any of the other events may have been accepted.
    pub async fn publish_all(&self, events: &[Event]) -> Result<Vec<Ack>, PublishError> {
        let mut receipts = Vec::with_capacity(events.len());
        for event in events {
            receipts.push(self.send(encode(event)?).await?);
        }
        let mut acks = Vec::with_capacity(receipts.len());
        for receipt in receipts {
            acks.push(receipt.await?);
        }
        Ok(acks)
    }

    /// Waits until `ready` returns a value for the lane.
    pub(super) async fn wait_on_lane<T>(&self, mut ready: impl FnMut(&mut Lane) -> Option<T>) -> T {
        let shared = &self.client_guard.shared;
        shared.wait(&self.notify, |state| ready(state.conversation.lane(self.key)?)).await
    }

    /// Applies `act` to the lane, then wakes the driver to send the result.
    pub(super) fn on_lane(&self, act: impl FnOnce(&mut Lane)) {
        if let Some(lane) = self.client_guard.shared.lock().conversation.lane(self.key) {
            act(lane);
        }
        self.client_guard.shared.wake.notify_one();
    }

    /// The retryable rejection that is holding up the lane, such as `channel_full`, if any. The
    /// client keeps resending until the events are accepted or their deadline passes.
    pub fn hindrance(&self) -> Option<Rejection> {
        let mut state = self.client_guard.shared.lock();
        state.conversation.lane(self.key).and_then(|lane| lane.hindrance().cloned())
    }

    /// The events of this publisher that were accepted although their stop time had passed in the
    /// cluster's time, if there were any: how many, and that time at the latest one. Consumers that
    /// heed stop times never get them. An event is included by the time it is acknowledged.
    pub fn expired_on_arrival(&self) -> Option<ExpiredOnArrival> {
        self.client_guard.shared.lock().conversation.lane(self.key)?.expired
    }

    /// The reason why the lane failed. Meaningful only after a failure, such as when
    /// [`Publisher::acks`] returns `None`.
    pub fn failure(&self) -> Rejection {
        let mut state = self.client_guard.shared.lock();
        let failed = state.conversation.lane(self.key).and_then(|lane| lane.failed().cloned());
        failed.unwrap_or_else(|| Rejection::new(Code::ShuttingDown, "the client was closed"))
    }

    /// Waits until no event of the lane lacks an outcome, including events queued during the wait.
    pub async fn flush(&self) {
        let shared = &self.client_guard.shared;
        let flushed = shared.wait(&self.notify, |state| {
            let done = state.conversation.lane(self.key).is_none_or(|lane| lane.unanswered() == 0);
            done.then_some(())
        });
        flushed.await;
    }

    /// Waits like [`Publisher::flush`], and then ends the lane, also for the clones of this publisher.
    ///
    /// The cluster forgets a lane without a name or settings at once, so a short-lived program that
    /// calls this leaves nothing behind. If the connection is down, the lane expires as usual.
    pub async fn close(self) {
        self.flush().await;
        let shared = &self.client_guard.shared;
        shared.lock().conversation.close_lane(self.key);
        shared.wake.notify_one();
        let answered = shared.wait(&self.notify, |state| {
            (!state.conversation.is_closing_lane(self.key)).then_some(())
        });
        answered.await;
    }
}

fn encode(event: &Event) -> Result<EventBytes, PublishError> {
    event.encode().map_err(|error| {
        PublishError::Refused(Rejection::new(Code::EventTooLarge, error.to_string()))
    })
}

impl Drop for LaneGuard {
    fn drop(&mut self) {
        let mut state = self.client_guard.shared.lock();
        if let Some(lane) = state.conversation.lane(self.key).filter(|_| self.bridged) {
            // The source channel still has the events, and may deliver them to another bridge.
            lane.fail(Rejection::new(Code::ShuttingDown, "the bridge stopped publishing here"));
            while lane.report().is_some() {}
        }
        state.conversation.leave_lane(self.key);
        state.forget(self.key);
    }
}
