//! How fast an endpoint is called, judged by its latest answers.
//!
//! Only an outage pauses the requests, because a pause holds up every event. An event that fails
//! again says little about the endpoint, so such failures delay only that event's next attempt.

use std::time::Duration;

use tokio::time::Instant;

use super::limits::CONNECTIONS_EACH_MAX;
use super::outcome::{Kind, Outcome};

/// Concurrent requests before the first answer. Each success adds one.
const FIRST_WINDOW: usize = 8;
/// After so many signs of an outage in a row, the endpoint gets one request at a time, with pauses.
const SIGNS_TOLERATED: u32 = 5;
/// What each further sign adds to the pause, and the longest pause.
const PAUSE: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));
/// A status such as 500 or 401 may be about one event or about all. It is a sign of an outage once
/// so many events in a row got one at their first attempt.
const REFUSALS_TOLERATED: u32 = 250;
/// What each failure in a row adds to the least delay of an event that has failed again, and the
/// most. Without it, a short `redelivery_delay` would repeat refused events in a tight loop.
const RETRY_DELAY: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(60));
/// The wait after an answer that stops all requests and names no time.
const DEFAULT_WAIT: Duration = Duration::from_secs(1);
/// The shortest wait, even if `Retry-After` is 0 or in the past.
const WAIT_MIN: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Pace {
    window: usize,
    /// Failures since the last success.
    failures: u32,
    /// Signs of an outage since the endpoint last seemed to work.
    signs: u32,
    /// See [`REFUSALS_TOLERATED`].
    refusals: u32,
    /// The end of the pause in an outage.
    pause_until: Option<Instant>,
    /// The end of a wait that the endpoint asked for.
    wait_until: Option<Instant>,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace {
            window: FIRST_WINDOW,
            failures: 0,
            signs: 0,
            refusals: 0,
            pause_until: None,
            wait_until: None,
        }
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

    /// The least delay before the next attempt of an event that has just failed again.
    pub fn retry_delay(&self) -> Duration {
        grown(RETRY_DELAY, self.failures).unwrap_or_default()
    }

    /// Takes an outcome into account. `is_retry`: its event has failed before.
    pub fn record(&mut self, outcome: &Outcome, is_retry: bool, now: Instant) {
        let mut wait = outcome.retry_after;
        self.failures = self.failures.saturating_add(1);
        match outcome.kind {
            Kind::Accepted => {
                (self.failures, self.refusals) = (0, 0);
                self.recover(CONNECTIONS_EACH_MAX);
            }
            Kind::Refused => {
                self.refusals = match outcome.blames_event() {
                    true => 0,
                    false => self.refusals.saturating_add((!is_retry).into()),
                };
                match self.refusals > REFUSALS_TOLERATED {
                    true => self.fail(!is_retry, now),
                    false => self.recover(FIRST_WINDOW),
                }
            }
            // One event can crash or hang its handler each time.
            Kind::Unavailable => self.fail(!is_retry || outcome.blames_endpoint(), now),
            Kind::Throttled | Kind::Gone | Kind::NotAllowed => {
                // These use up no attempt, so only the pauses slow down endless repeats.
                self.fail(true, now);
                wait = wait.or(Some(DEFAULT_WAIT));
            }
        }
        if let Some(wait) = wait {
            self.window = 1;
            self.wait_until = self.wait_until.max(Some(now + wait.max(WAIT_MIN)));
        }
    }

    /// Ends the pauses, and widens a window that is below `widest`.
    fn recover(&mut self, widest: usize) {
        (self.signs, self.pause_until) = (0, None);
        self.window += usize::from(self.window < widest);
    }

    /// In an outage any failure is followed by a pause, but only a sign makes the pauses longer.
    fn fail(&mut self, is_sign: bool, now: Instant) {
        self.signs = self.signs.saturating_add(is_sign.into());
        if let Some(pause) = grown(PAUSE, self.signs) {
            self.window = 1;
            self.pause_until = Some(now + pause);
        }
    }
}

/// A time that grows by `step` with each count from [`SIGNS_TOLERATED`] on.
fn grown((step, longest): (Duration, Duration), count: u32) -> Option<Duration> {
    let further = count.checked_sub(SIGNS_TOLERATED)?;
    Some(longest.min(step * (further + 1)))
}
