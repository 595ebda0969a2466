//! [`Wait`]: how a request waits for a job or a subject between its questions to the leader.
//!
//! It waits on this node's replica, because an open admin connection takes many times the memory of the request.
//!
//! A client knows that a node hangs only when an answer is overdue, so it keeps `wait_ms` short. With the
//! preference `keep-waiting`, it need not repeat its request: the node sends a *heartbeat* after each `wait_ms`.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use tokio::sync::Notify;

use super::long_answer::counted;
use super::prefer::preference;
use super::pull::in_range;
use super::stream::UNBUFFERED;
use super::{ApiError, Caller};
use crate::core::waits::{Awaited, Waits};
use crate::types::{Name, Rejection, limits};

/// The preference for a longer wait with heartbeats. Its value is the whole wait in milliseconds.
const KEEP_WAITING: &str = "keep-waiting";
/// With a shorter `wait_ms` the preference is ignored, which bounds what heartbeats cost.
const HEARTBEAT_MS_MIN: u64 = 100;
const HEARTBEAT: &str = "\n";
/// Ends an answer that has begun, in place of an error. The client asks again.
const NO_ANSWER: &str = "null\n";
/// A follower learns late of a commit, so it leaves the start of a wait to the leader. Quick jobs end in it.
const FOLLOWER_START: Duration = Duration::from_millis(250);
/// A follower may fall behind, so it asks the leader this often.
const FOLLOWER_IDLE_MAX: Duration = Duration::from_secs(10);

/// Answers a request that may wait, with what `work` returns. The answer begins at the first heartbeat.
pub async fn answer<F>(
    caller: Caller,
    headers: &HeaderMap,
    wait_ms: Option<u64>,
    work: impl FnOnce(Caller, Wait) -> F,
) -> Result<Response, ApiError>
where
    F: Future<Output = Result<Response, ApiError>> + Send + 'static,
{
    let wait_ms = in_range("wait_ms", wait_ms.unwrap_or(0), 0, limits::PULL_WAIT_MS_MAX)?;
    let whole_ms = preference(headers, KEEP_WAITING)
        .and_then(|text| text.parse::<u64>().ok())
        .filter(|_| wait_ms >= HEARTBEAT_MS_MIN)
        .map_or(wait_ms, |ms| ms.clamp(wait_ms, limits::PULL_WAIT_MS_MAX));
    let wait = Wait::begin(&caller, wait_ms, whole_ms);
    let (heartbeats, peer) = (wait.clock.heartbeats.clone(), caller.peer().clone());
    let work = Box::pin(work(caller.clone(), wait));
    let mut work = Box::pin(async move {
        tokio::select! {
            answer = work => answer,
            reason = caller.ended(), if wait_ms > 0 => Err(ApiError::from(reason)),
        }
    });
    tokio::select! { biased;
        answer = &mut work => return answer,
        () = heartbeats.notified() => {}
    }
    let rest = stream::unfold(Some((work, heartbeats, peer)), |state| async move {
        let (mut work, heartbeats, peer) = state?;
        let answer = tokio::select! { biased;
            answer = &mut work => Some(counted(answer.into_response(), &peer, true)),
            () = heartbeats.notified() => None,
        };
        Some(match answer {
            None => (Body::from(HEARTBEAT), Some((work, heartbeats, peer))),
            Some(answer) if answer.status() == StatusCode::OK => (answer.into_body(), None),
            Some(_) => (Body::from(NO_ANSWER), None),
        })
    });
    let body = stream::iter([Body::from(HEARTBEAT)]).chain(rest).flat_map(Body::into_data_stream);
    let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
    let applied = [("preference-applied", format!("{KEEP_WAITING}={whole_ms}"))];
    Ok((headers, [UNBUFFERED], applied, Body::from_stream(body)).into_response())
}

/// The wait of one request.
pub struct Wait {
    waits: Waits,
    clock: Clock,
    at_leader: Duration,
}

impl Wait {
    fn begin(caller: &Caller, wait_ms: u64, whole_ms: u64) -> Wait {
        let waits = caller.api().options().waits.clone();
        let at_leader = if waits.is_leader() { Duration::ZERO } else { FOLLOWER_START };
        let (now, interval) = (Instant::now(), Duration::from_millis(wait_ms));
        let end = now + Duration::from_millis(whole_ms);
        let clock = Clock { end, interval, due: now + interval, heartbeats: Arc::default() };
        Wait { waits, clock, at_leader }
    }

    /// How long the next question to the leader waits there.
    pub fn at_leader(&self) -> Duration {
        self.at_leader.min(until(self.clock.due))
    }

    /// Makes it end in place of its next heartbeat.
    pub fn shorten(&mut self) {
        self.clock.end = self.clock.due;
    }

    /// Whether its time is up.
    pub fn is_over(&self) -> bool {
        until(self.clock.end).is_zero()
    }

    /// Whether its time has run out at the leader, which would have woken it.
    pub fn is_over_at_leader(&self) -> bool {
        self.is_over() && self.waits.is_leader()
    }

    /// Waits until the leader may have another answer. If this node cannot tell when that is, or without
    /// `awaited`, the next question waits instead. So it does after a new event, since many more may follow.
    ///
    /// Only this sends heartbeats, so a client also leaves a node that gets no answer from the leader.
    pub async fn idle(
        &mut self,
        channel: &Name,
        awaited: Option<Awaited>,
    ) -> Result<(), Rejection> {
        self.clock.beat_if_due();
        let is_new_event = matches!(awaited, Some(Awaited::NewEvent { .. }));
        let left = until(self.clock.end);
        let most = if self.waits.is_leader() { left } else { left.min(FOLLOWER_IDLE_MAX) };
        let asks_briefly = match awaited {
            Some(awaited) => tokio::select! { biased;
                has_waited = self.waits.until(channel, awaited, most) => has_waited? && !is_new_event,
                never = self.clock.keep_beating() => match never {},
            },
            None => false,
        };
        let at_leader_ms = if asks_briefly { 0 } else { limits::SUBJECT_WAIT_MS_MAX };
        self.at_leader = Duration::from_millis(at_leader_ms);
        Ok(())
    }
}

/// The times of a wait.
struct Clock {
    end: Instant,
    interval: Duration,
    /// When the client expects a heartbeat. It is `end` if no more will come.
    due: Instant,
    heartbeats: Arc<Notify>,
}

impl Clock {
    fn beat_if_due(&mut self) {
        let now = Instant::now();
        if self.due <= now && self.due < self.end {
            self.heartbeats.notify_one();
            self.due = self.end.min(now + self.interval);
        }
    }

    async fn keep_beating(&mut self) -> Infallible {
        while self.due < self.end {
            tokio::time::sleep(until(self.due)).await;
            self.beat_if_due();
        }
        std::future::pending().await
    }
}

fn until(time: Instant) -> Duration {
    time.saturating_duration_since(Instant::now())
}
