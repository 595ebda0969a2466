//! A worker's decisions, as pure functions. All languages share their cases: see
//! `docs/internals/workers.md`.
//!
//! A suspect may kill the process, so it should run alone. But a job that hangs must stop neither the
//! worker nor the suspect. Suspects are kept apart the longest: a job that a crash has left with one
//! attempt is a suspect itself, so the next crash does not make it a dead letter.

#[cfg(test)]
mod tests;

use std::error::Error;
use std::time::Duration;

use super::ended::Ending;
use crate::client::job::{Interruption, JobError, Reaction};
use crate::types::Code;

/// The default of a worker's `job_timeout`.
pub const JOB_TIMEOUT: Duration = Duration::from_secs(1800);
/// A suspect is given back once a running job is this old, and comes again after the same time.
pub const WAIT: Duration = Duration::from_secs(5);
/// No job starts while a running suspect is younger than this.
const ALONE: Duration = Duration::from_secs(10);
/// A suspect that was first given back this long ago is kept, and starts beside jobs that are this old.
const OVERDUE: Duration = Duration::from_secs(60);
/// No suspect starts while a running one is younger than this.
const APART: Duration = Duration::from_secs(300);
/// The pause between the renewals whose answers may interrupt a job.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How long an interrupted handler has to end.
const INTERRUPTION_GRACE: Duration = Duration::from_secs(3);
/// A job of an unknown type waits ten minutes for a worker of a newer version of the program.
const UNKNOWN_TYPE_SNOOZE: Duration = Duration::from_secs(10);
const UNKNOWN_TYPE_DELIVERIES: u32 = 60;
/// The limits of the pauses after a job's first conflict of versions, and after any.
const CONFLICT_PAUSE: Duration = Duration::from_millis(50);
const CONFLICT_PAUSE_MAX: Duration = Duration::from_secs(30);

/// A suspect that has been fetched and has not started.
#[derive(Debug, Clone, Copy)]
pub struct Suspect {
    /// The time since it was first given back.
    pub given_back: Option<Duration>,
}

/// What to do with a [`Suspect`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Start,
    Wait,
    GiveBack,
}

/// What a worker does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Turn {
    pub step: Option<Step>,
    pub may_pull: bool,
}

/// Decides a turn from the ages of all running jobs, and of the suspects among them.
pub fn turn(
    ages: impl Iterator<Item = Duration>,
    suspect_ages: impl Iterator<Item = Duration>,
    suspect: Option<Suspect>,
) -> Turn {
    let youngest_suspect = suspect_ages.min();
    let step = suspect.map(|suspect| {
        let mut ages = ages.peekable();
        let is_overdue = suspect.given_back.is_some_and(|since| since >= OVERDUE)
            && youngest_suspect.is_none_or(|age| age >= APART);
        if is_overdue || ages.peek().is_none() {
            if ages.all(|age| age >= OVERDUE) { Step::Start } else { Step::Wait }
        } else if ages.any(|age| age >= WAIT) {
            Step::GiveBack
        } else {
            Step::Wait
        }
    });
    let may_pull = matches!(step, None | Some(Step::GiveBack))
        && youngest_suspect.is_none_or(|age| age >= ALONE);
    Turn { step, may_pull }
}

/// What the refusal of a renewal means for its job. With `None`, the renewals go on.
pub fn after_renewal(refusal: Option<Code>) -> Option<Interruption> {
    match refusal? {
        Code::AlreadySettled => Some(Interruption::Cancelled),
        code if code.retryable() => None,
        _ => Some(Interruption::LeaseLost),
    }
}

/// Whether a settlement without an answer is sent again, by a worker that has been `stopping` so long.
pub fn repeats_settlement(stopping: Option<Duration>, timeout: Duration) -> bool {
    stopping.is_none_or(|time| time < timeout)
}

/// How long a queue snoozes a job without a handler. With `None`, its attempt fails.
pub fn snooze_of_unknown_type(delivery: u32) -> Option<Duration> {
    (delivery <= UNKNOWN_TYPE_DELIVERIES).then_some(UNKNOWN_TYPE_SNOOZE)
}

/// The pause of a job whose expected version was out of date. `chance` is a random number from 0 to 1, which
/// keeps the losers of one race from meeting again.
pub fn pause_after_conflict(delivery: u32, chance: f64) -> Duration {
    let doubled = CONFLICT_PAUSE.saturating_mul(2u32.saturating_pow(delivery.saturating_sub(1)));
    doubled.min(CONFLICT_PAUSE_MAX).mul_f64((1.0 + chance) / 2.0)
}

/// A worker's limits of time. [`Duration::MAX`] is no limit.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub job_timeout: Duration,
    pub stop_timeout: Duration,
}

impl Limits {
    /// The limit that a job of this `age` has reached, in a worker that has been `stopping` so long.
    pub fn reached(self, age: Duration, stopping: Option<Duration>) -> Option<Interruption> {
        if age >= self.job_timeout {
            return Some(Interruption::Timeout);
        }
        stopping.is_some_and(|since| since >= self.stop_timeout).then_some(Interruption::Stop)
    }

    /// The time until such a job reaches a limit.
    pub fn time_left(self, age: Duration, stopping: Option<Duration>) -> Duration {
        let stop = stopping.map_or(Duration::MAX, |since| self.stop_timeout.saturating_sub(since));
        self.job_timeout.saturating_sub(age).min(stop)
    }

    /// How long a handler that is interrupted at this `age` may go on.
    pub fn grace(self, age: Duration) -> Duration {
        self.job_timeout.saturating_sub(age).min(INTERRUPTION_GRACE)
    }

    /// The verdict on an attempt. With `None`, nothing is sent.
    pub fn verdict(
        self,
        outcome: Result<(), JobError>,
        interruption: Option<Interruption>,
    ) -> Option<Ending> {
        let back_off = |reason| Ending::BackOff { reason };
        Some(match (interruption, outcome.map_err(|error| error.0)) {
            (Some(Interruption::Cancelled | Interruption::LeaseLost), _) => return None,
            (Some(Interruption::Timeout), _) => {
                back_off(format!("the handler ran for {:?}", self.job_timeout))
            }
            (Some(Interruption::Stop), _) => Ending::Release,
            (None, Ok(())) => Ending::Ack,
            (None, Err(Reaction::Retry { delay, reason })) => Ending::Retry { delay, reason },
            (None, Err(Reaction::Snooze(delay))) => Ending::Snooze(delay),
            (None, Err(Reaction::GiveUp(reason))) => Ending::GiveUp { reason },
            (None, Err(Reaction::BackOff(error))) => back_off(with_causes(&*error)),
        })
    }
}

/// An error's text, followed by those of its causes that it does not contain.
fn with_causes(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.map(ToString::to_string).fold(error.to_string(), |text, cause| {
        if text.contains(&cause) { text } else { format!("{text}: {cause}") }
    })
}
