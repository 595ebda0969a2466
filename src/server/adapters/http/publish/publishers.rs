//! The publishers of an account: one lane for each channel, which all its requests share.
//!
//! A request queues its events and awaits their receipts. The lane owns queued events, so a request
//! that is dropped takes nothing from the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::adapters::http::accounts::Account;
use crate::adapters::http::error::no_leader;
use crate::adapters::http::{ApiError, limits};
use crate::client::{Ack, Client, ExpiredOnArrival, PublishError, PublishOptions, Publisher};
use crate::types::limits::{LANE_IN_FLIGHT_MAX, LANES_PER_SESSION_MAX};
use crate::types::{Cause, Code, EventBytes, LaneId, Name, Rejection};

/// Bytes of unanswered events per account and channel. The events are [`LANE_IN_FLIGHT_MAX`] at most.
pub const UNANSWERED_BYTES_MAX: usize = 16 << 20;
/// How long a request waits while a lane is at those limits. After it the answer is 429.
pub const ROOM_WAIT_MAX: Duration = Duration::from_secs(2);
/// A publisher that was unused for this long is dropped when another is opened.
const UNUSED_MAX: Duration = Duration::from_secs(600);
/// Lanes opened on one client. A session counts every lane that it has ever had.
const LANES_PER_CLIENT_MAX: usize = LANES_PER_SESSION_MAX / 2;

/// What became of the events of a request.
pub struct Outcomes {
    /// In the order of the events.
    pub each: Vec<Result<Ack, PublishError>>,
    pub best_effort: bool,
    /// The lane's latest report of expired events, which may be about another request.
    pub expired: Option<ExpiredOnArrival>,
}

impl Outcomes {
    /// Answers each event under a known id as a duplicate, whatever it says. That is for senders which cannot be
    /// changed, and whose repeats may differ.
    pub fn take_conflicts_as_repeats(&mut self) {
        for outcome in &mut self.each {
            if let Err(PublishError::Refused(refusal)) = &*outcome
                && let Some(&Cause::IdConflict { seq }) = refusal.cause()
            {
                *outcome = Ok(Ack { lane: LaneId::default(), sequence: 0, seq, duplicate: true });
            }
        }
    }
}

/// Publishes `events` in their order.
///
/// # Errors
/// None of the events was queued.
pub async fn publish(
    account: &Account,
    channel: &Name,
    events: &[EventBytes],
) -> Result<Outcomes, ApiError> {
    let publishers = account.state::<Publishers>();
    let mut may_repeat = true;
    loop {
        let cell = publishers.cell(channel);
        let lane = match cell.get() {
            Some(lane) => lane,
            // Boxed, so that this rare path does not add to the size of every request.
            None => Box::pin(publishers.open(&cell, account, channel)).await?,
        };
        let (each, has_failed) = lane.publish(events).await?;
        if has_failed {
            publishers.forget(channel, &cell);
        }
        // The lane may have expired, or its channel may have been removed and created again.
        let is_refused = |outcome: &_| matches!(outcome, Err(PublishError::Refused(_)));
        if !(has_failed && may_repeat && each.iter().all(is_refused)) {
            let stops = events.iter().any(|event| event.qos().stop_ms > 0);
            let expired = stops.then(|| lane.publisher.expired_on_arrival()).flatten();
            return Ok(Outcomes { each, best_effort: lane.publisher.is_best_effort(), expired });
        }
        may_repeat = false;
    }
}

#[derive(Default)]
struct Publishers {
    /// With the time of the latest use.
    lanes: Mutex<BTreeMap<Name, (LaneCell, Instant)>>,
    /// The client for new lanes, and how many were opened on it. Its publishers keep an earlier one.
    client: tokio::sync::Mutex<Option<(Client, usize)>>,
}

type LaneCell = Arc<OnceCell<SharedLane>>;

impl Publishers {
    fn cell(&self, channel: &Name) -> LaneCell {
        let (mut lanes, now) = (self.lanes.lock(), Instant::now());
        if let Some((cell, used)) = lanes.get_mut(channel) {
            *used = now;
            return cell.clone();
        }
        // A cell without a lane and without a request is left of a request that was dropped.
        let is_wanted = |cell: &LaneCell| cell.initialized() || Arc::strong_count(cell) > 1;
        lanes.retain(|_, (cell, used)| is_wanted(cell) && now < *used + UNUSED_MAX);
        lanes.entry(channel.clone()).or_insert((LaneCell::default(), now)).0.clone()
    }

    /// Drops a failed lane, unless another request has replaced it already.
    fn forget(&self, channel: &Name, failed: &LaneCell) {
        let mut lanes = self.lanes.lock();
        if lanes.get(channel).is_some_and(|(cell, _)| Arc::ptr_eq(cell, failed)) {
            lanes.remove(channel);
        }
    }

    /// Opens the lane of `cell`, or waits for the request that does.
    async fn open<'a>(
        &self,
        cell: &'a LaneCell,
        account: &Account,
        channel: &Name,
    ) -> Result<&'a SharedLane, ApiError> {
        let opened = cell.get_or_try_init(|| async {
            SharedLane::open(&self.client(account).await?, channel).await
        });
        let late = |_| Err(no_leader());
        timeout(limits::WAIT_MAX, opened).await.unwrap_or_else(late).map_err(super::answer::refused)
    }

    /// A client with room for one more lane. Consumers use others, because a session that has too
    /// many unanswered publishes reads no settlements.
    async fn client(&self, account: &Account) -> Result<Client, Rejection> {
        let mut latest = self.client.lock().await;
        if let Some((client, lanes)) = &mut *latest
            && !client.is_closed()
            && *lanes < LANES_PER_CLIENT_MAX
        {
            *lanes += 1;
            return Ok(client.clone());
        }
        Ok(latest.insert((account.connect().await?, 1)).0.clone())
    }
}

struct SharedLane {
    publisher: Publisher,
    /// A permit for each place in the lane. A request takes all that it needs at once, so that
    /// overload does not cut a batch in two.
    room: Semaphore,
}

impl SharedLane {
    async fn open(client: &Client, channel: &Name) -> Result<SharedLane, Rejection> {
        let options = PublishOptions {
            deadline: limits::WAIT_MAX,
            // `room` is the limit. This one is met only if dropped requests have left events behind.
            in_flight_bytes: 2 * UNANSWERED_BYTES_MAX,
            ..PublishOptions::default()
        };
        let publisher = client.publisher(channel.clone(), options).await?;
        publisher.refuse_when_full();
        Ok(SharedLane { publisher, room: Semaphore::new(LANE_IN_FLIGHT_MAX) })
    }

    /// The outcome of each event, and whether the lane has failed.
    async fn publish(
        &self,
        events: &[EventBytes],
    ) -> Result<(Vec<Result<Ack, PublishError>>, bool), ApiError> {
        let _room = self.take_room(events).await?;
        let receipts = self.publisher.send_batch(events).await;
        let (mut outcomes, mut has_failed) = (Vec::with_capacity(events.len()), false);
        for receipt in receipts {
            let was_queued = receipt.is_ok();
            let outcome = match receipt {
                Ok(receipt) => receipt.await,
                Err(error) => Err(error),
            };
            has_failed |= outcome.as_ref().is_err_and(|error| match error.rejection().code {
                Code::UnknownChannel | Code::UnknownLane | Code::LaneFenced => true,
                code => !was_queued && code != Code::EventTooLarge,
            });
            outcomes.push(outcome);
        }
        Ok((outcomes, has_failed))
    }

    async fn take_room(&self, events: &[EventBytes]) -> Result<SemaphorePermit<'_>, ApiError> {
        let bytes: usize = events.iter().map(EventBytes::len).sum();
        let places = events.len().max(bytes / (UNANSWERED_BYTES_MAX / LANE_IN_FLIGHT_MAX));
        let room = self.room.acquire_many(places.min(LANE_IN_FLIGHT_MAX) as u32);
        timeout(ROOM_WAIT_MAX, room).await.ok().and_then(Result::ok).ok_or_else(|| {
            let channel = self.publisher.channel();
            let message = format!("too many of this user's events wait for channel '{channel}'");
            ApiError::overloaded(StatusCode::TOO_MANY_REQUESTS, message)
                .hint("try again, with fewer requests at a time")
        })
    }
}
