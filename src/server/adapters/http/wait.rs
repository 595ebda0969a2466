//! [`Wait`]: how a request waits for a job or a subject between its questions to the leader.
//!
//! It waits on this node's replica, because an open admin connection takes many times the memory of the request.

use std::time::{Duration, Instant};

use super::Caller;
use crate::core::waits::{Awaited, Waits};
use crate::types::{Name, Rejection, limits};

/// A follower learns late of a commit, so it leaves the start of a wait to the leader. Quick jobs end in it.
const FOLLOWER_START: Duration = Duration::from_millis(250);
/// A follower may fall behind, so it asks the leader this often.
const FOLLOWER_IDLE_MAX: Duration = Duration::from_secs(10);

/// The wait of one request.
pub struct Wait<'a> {
    waits: &'a Waits,
    end: Instant,
    at_leader: Duration,
}

impl<'a> Wait<'a> {
    /// Begins a wait of `wait_ms`.
    pub fn begin(caller: &'a Caller, wait_ms: u64) -> Wait<'a> {
        let waits = &caller.api().options().waits;
        let at_leader = if waits.is_leader() { Duration::ZERO } else { FOLLOWER_START };
        Wait { waits, end: Instant::now() + Duration::from_millis(wait_ms), at_leader }
    }

    /// How long the next question to the leader waits there.
    pub fn at_leader(&self) -> Duration {
        self.at_leader.min(self.left())
    }

    /// Whether its time is up.
    pub fn is_over(&self) -> bool {
        self.left().is_zero()
    }

    /// Whether its time has run out at the leader, which would have woken it.
    pub fn is_over_at_leader(&self) -> bool {
        self.is_over() && self.waits.is_leader()
    }

    /// Waits until the leader may have another answer. If this node cannot tell when that is, or without
    /// `awaited`, the next question waits instead. So it does after a new event, since many more may follow.
    pub async fn idle(
        &mut self,
        channel: &Name,
        awaited: Option<Awaited>,
    ) -> Result<(), Rejection> {
        let most = match self.waits.is_leader() {
            true => self.left(),
            false => self.left().min(FOLLOWER_IDLE_MAX),
        };
        let is_new_event = matches!(awaited, Some(Awaited::NewEvent { .. }));
        let asks_briefly = match awaited {
            Some(awaited) => self.waits.until(channel, awaited, most).await? && !is_new_event,
            None => false,
        };
        let at_leader_ms = if asks_briefly { 0 } else { limits::SUBJECT_WAIT_MS_MAX };
        self.at_leader = Duration::from_millis(at_leader_ms);
        Ok(())
    }

    fn left(&self) -> Duration {
        self.end.saturating_duration_since(Instant::now())
    }
}
