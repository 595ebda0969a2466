//! How fast an endpoint is called, judged by its latest answers.
//!
//! This is about the endpoint as a whole. When a single event is tried again is up to its proxy.

use std::time::Duration;

use tokio::time::Instant;

use super::limits::CONNECTIONS_EACH_MAX;
use super::outcome::{Kind, Outcome};

/// Concurrent requests before the first answer. Each success adds one.
const FIRST_WINDOW: usize = 8;
/// After so many failures in a row, the endpoint gets one request at a time, with pauses.
const FAILURES_TOLERATED: u32 = 5;
/// What each further failure adds to the pause, and the longest pause. An endpoint that answers may
/// refuse only some events, and the others wait behind them, so its pauses are shorter.
const REFUSED_PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(2));
const UNAVAILABLE_PAUSE: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(10));
/// The wait after an answer that stops all requests and names no time.
const DEFAULT_WAIT: Duration = Duration::from_secs(1);
/// The shortest wait, even if `Retry-After` is 0 or in the past.
const WAIT_MIN: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Pace {
    window: usize,
    /// Failures since the last success.
    failures: u32,
    /// The end of the pause after a failure. A success cancels it.
    pause_until: Option<Instant>,
    /// The end of a wait that the endpoint asked for.
    wait_until: Option<Instant>,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace { window: FIRST_WINDOW, failures: 0, pause_until: None, wait_until: None }
    }
}

impl Pace {
    /// How many requests may be open at a time.
    pub fn window(&self) -> usize {
        self.window
    }

    /// The time before which no request may start, if that is after `now`.
    pub fn not_before(&self, now: Instant) -> Option<Instant> {
        self.pause_until.max(self.wait_until).filter(|until| *until > now)
    }

    pub fn record(&mut self, outcome: &Outcome, now: Instant) {
        let mut wait = outcome.retry_after;
        match outcome.kind {
            Kind::Accepted => {
                (self.failures, self.pause_until) = (0, None);
                self.window = CONNECTIONS_EACH_MAX.min(self.window + 1);
            }
            Kind::Refused => self.fail(REFUSED_PAUSE, now),
            Kind::Unavailable => self.fail(UNAVAILABLE_PAUSE, now),
            Kind::Throttled | Kind::Gone | Kind::NotAllowed => {
                // These use up no attempt, so only the pauses slow down endless repeats.
                self.fail(UNAVAILABLE_PAUSE, now);
                wait = wait.or(Some(DEFAULT_WAIT));
            }
        }
        if let Some(wait) = wait {
            self.window = 1;
            self.wait_until = self.wait_until.max(Some(now + wait.max(WAIT_MIN)));
        }
    }

    fn fail(&mut self, (step, longest): (Duration, Duration), now: Instant) {
        self.failures = self.failures.saturating_add(1);
        if let Some(further) = self.failures.checked_sub(FAILURES_TOLERATED) {
            self.window = 1;
            self.pause_until = Some(now + longest.min(step * (further + 1)));
        }
    }
}
