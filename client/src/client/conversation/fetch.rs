//! The state of one `fetch` call, which may take several pull requests.

use std::time::Duration;

use crate::types::limits;
use crate::wire::Pull;

/// A fetch in progress. A pull consumer has at most one.
#[derive(Debug, Clone, Copy)]
pub struct Fetch {
    events_max: u32,
    bytes_max: u64,
    /// The end of the wait for a first event.
    until: Duration,
    /// The time at which the fetch fails if no server answers.
    give_up_at: Duration,
    /// The end of the wait that was requested from the server.
    asked_until: Duration,
    /// The earliest time to retry a refused pull.
    not_before: Duration,
    got: usize,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// A pull must be sent.
    Waiting,
    Asked,
    /// The call has returned, but the pull that it inherited from an earlier call is still open.
    Left,
    Done,
    /// The fetch timed out without an answer.
    Late,
}

impl Fetch {
    /// Starts a fetch of up to `events_max` events and `bytes_max` bytes. It waits for the first
    /// event until `until`, and `patience` longer for a server.
    pub fn new(events_max: u32, bytes_max: u64, until: Duration, patience: Duration) -> Fetch {
        Fetch {
            events_max: events_max.clamp(1, limits::CREDIT_EVENTS_MAX),
            bytes_max: bytes_max.min(limits::CREDIT_BYTES_MAX),
            until,
            give_up_at: until.saturating_add(patience),
            asked_until: Duration::ZERO,
            not_before: Duration::ZERO,
            got: 0,
            stage: Stage::Waiting,
        }
    }

    /// Inherits the open pull of a dropped call, because a pull cannot be cancelled.
    pub fn after(mut self, before: Option<Fetch>) -> Fetch {
        if let Some(before) = before.filter(|b| matches!(b.stage, Stage::Asked | Stage::Left)) {
            (self.stage, self.asked_until) = (Stage::Asked, before.asked_until);
        }
        self
    }

    /// Whether the open pull waits longer than this call.
    fn is_outlasted(&self) -> bool {
        self.stage == Stage::Asked && self.until < self.asked_until
    }

    /// The pull to send now; it counts as sent.
    pub fn ask(&mut self, request: u32, consumer: u32, now: Duration) -> Option<Pull> {
        if self.stage != Stage::Waiting || self.not_before > now {
            return None;
        }
        self.stage = Stage::Asked;
        let wait = self.until.saturating_sub(now).as_millis();
        // The server limits each wait, so a longer one takes several pulls.
        let wait_ms = wait.min(u128::from(limits::PULL_WAIT_MS_MAX)) as u64;
        self.asked_until = self.until.min(now + Duration::from_millis(wait_ms));
        let Fetch { events_max, bytes_max, .. } = *self;
        Some(Pull { request, consumer, events_max, bytes_max, wait_ms })
    }

    /// Counts newly buffered events.
    pub fn got(&mut self, events: usize) {
        self.got += events;
    }

    /// Waits at least until `at` for the answer to the open pull, unless an earlier one was refused.
    pub fn postpone(&mut self, at: Duration) {
        if self.stage == Stage::Asked && self.not_before.is_zero() {
            self.give_up_at = self.give_up_at.max(at);
        }
    }

    /// Begins anew if a pull is unanswered, and returns whether one was.
    pub(super) fn restart_if_asked(&mut self) -> bool {
        let is_asked = self.stage == Stage::Asked;
        if is_asked {
            self.got = 0;
            self.stage = Stage::Waiting;
        }
        is_asked
    }

    /// Handles `PullDone`.
    pub fn answered(&mut self, now: Duration) {
        let enough = self.got > 0 || self.until <= now + Duration::from_millis(1);
        self.stage = if enough { Stage::Done } else { Stage::Waiting };
    }

    /// Handles a lost connection: completes the fetch if events arrived, and otherwise pulls again.
    pub fn disconnected(&mut self) {
        if self.stage == Stage::Left {
            self.stage = Stage::Done;
        }
        if self.stage == Stage::Asked {
            self.stage = if self.got > 0 { Stage::Done } else { Stage::Waiting };
        }
    }

    /// Handles a retryable rejection.
    pub fn refused(&mut self, again_at: Duration) {
        self.disconnected();
        self.not_before = again_at;
    }

    /// Ends the fetch if its time is up. Returns whether it did.
    pub fn tick(&mut self, now: Duration) -> bool {
        let due = self.give_up_at().is_some_and(|at| at <= now);
        if due && self.is_outlasted() {
            self.stage = Stage::Left;
        } else if due {
            self.stage = if self.got > 0 { Stage::Done } else { Stage::Late };
        }
        due
    }

    /// The time at which the fetch ends, or `None` if it has ended.
    pub fn give_up_at(&self) -> Option<Duration> {
        let at = if self.is_outlasted() { self.until } else { self.give_up_at };
        (!self.is_over()).then_some(at)
    }

    /// The earliest time to send the next pull.
    pub fn ask_at(&self) -> Option<Duration> {
        (self.stage == Stage::Waiting).then_some(self.not_before)
    }

    /// Whether the fetch has completed or timed out.
    pub fn is_over(&self) -> bool {
        matches!(self.stage, Stage::Left | Stage::Done | Stage::Late)
    }

    /// Whether a pull goes on although the call is over.
    pub fn is_left(&self) -> bool {
        self.stage == Stage::Left
    }

    /// Whether the fetch timed out without an answer.
    pub fn is_late(&self) -> bool {
        self.stage == Stage::Late
    }
}
