//! How a new leader sets its clock before it serves, so that one wrong wall clock cannot make log time
//! jump.
//!
//! A follower's log clock follows its own wall clock, and may have started from it. Log time never
//! goes back, so a new leader first drops what it has gained over the log.
//!
//! Log time slews towards wall time by only 10 %, and after an outage or a rollback of the disks
//! it can be hours behind. A new leader then asks the voters for their wall clocks and jumps to the
//! median.
//!
//! ```text
//! elected ─► apply the log ─► ask the voters ─► hold back ─► ask the voters ─► propose ─► serve
//!            (if its time is   (if its time                   and jump
//!            old or unknown)   was unknown)                   (if behind)
//! ```
//!
//! The caller carries out each [`Step`], and reports what happens as [`Event`]s. Between any two events,
//! entries of earlier leaders can be applied, which [`Clock::observe`] hears of.

use std::time::Duration;

use super::{Clock, advanced, micros};
use crate::types::{Tenure, Timestamp};

/// A difference up to this is left to slewing.
const LAG_MAX: Duration = Duration::from_secs(1);
/// How often a leader whose time is behind asks the voters for theirs, before it serves without. After a
/// partition, some connections are not back at the first attempt.
const ATTEMPTS_MAX: u32 = 10;

/// What has happened to the new leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// It was elected, or a pause has ended, or its proposal has failed.
    Ready,
    /// Its whole log is applied.
    LogApplied,
    /// Another voter has answered with its wall time.
    Answer(Timestamp),
    /// No further answer will come.
    AnswersEnded {
        /// The number of voters, including the leader.
        voters: usize,
    },
    /// The entry that begins its tenure is applied.
    TenureBegun(Tenure),
}

/// What the new leader must do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Wait until the whole log is applied. An entry may set the time, and a jump by an outdated offset
    /// could not be taken back.
    AwaitLog,
    /// Collect the wall times of the other voters.
    AskVoters,
    /// Wait for a moment.
    Pause,
    /// Propose the entry that begins the tenure, with this timestamp.
    Propose(Timestamp),
    /// Serve clients.
    Serve(Tenure),
}

/// The decisions of one new leader.
#[derive(Debug, Default)]
pub struct TenureStart {
    state: State,
    failed_attempts: u32,
    /// The voters' wall times, each with the monotonic time of its arrival.
    answers: Vec<(Timestamp, Duration)>,
}

#[derive(Debug, Clone, Copy, Default)]
enum State {
    #[default]
    Paused,
    Applying {
        knew_log_time: bool,
    },
    /// The voters' time will limit how far the clock may be ahead.
    AskingForLimit,
    /// The clock is behind, and will jump to the voters' time.
    AskingForJump,
    Proposing {
        stamp: Timestamp,
        at: Duration,
    },
    Serving(Tenure),
}

impl TenureStart {
    /// Handles an event that happened at these times, and corrects `clock`. An event that does not belong
    /// to the current step changes nothing.
    pub fn handle(
        &mut self,
        event: Event,
        clock: &mut Clock,
        monotonic: Duration,
        wall: Duration,
    ) -> Step {
        let mut now = Moment { clock, monotonic, wall };
        self.state = match (self.state, event) {
            (State::Paused, Event::Ready) => now.begin(),
            (State::Applying { knew_log_time: true }, Event::LogApplied) => now.hold_back(None),
            (State::Applying { .. }, Event::LogApplied) => State::AskingForLimit,
            (State::AskingForLimit | State::AskingForJump, Event::Answer(time)) => {
                self.answers.push((time, monotonic));
                self.state
            }
            (State::AskingForLimit, Event::AnswersEnded { voters }) => {
                now.hold_back(self.take_voters_time(voters, &now))
            }
            (State::AskingForJump, Event::AnswersEnded { voters }) => self.jump(voters, now),
            (State::Proposing { .. }, Event::Ready) => {
                self.failed_attempts = 0;
                now.begin()
            }
            (State::Proposing { stamp, at }, Event::TenureBegun(tenure)) => {
                now.resume(stamp, at);
                State::Serving(tenure)
            }
            (state, _) => state,
        };
        match self.state {
            State::Paused => Step::Pause,
            State::Applying { .. } => Step::AwaitLog,
            State::AskingForLimit | State::AskingForJump => Step::AskVoters,
            State::Proposing { stamp, .. } => Step::Propose(stamp),
            State::Serving(tenure) => Step::Serve(tenure),
        }
    }

    fn jump(&mut self, voters: usize, mut now: Moment) -> State {
        if let Some(time) = self.take_voters_time(voters, &now) {
            now.clock.catch_up(time, now.monotonic, now.wall);
            return now.propose();
        }
        self.failed_attempts += 1;
        if self.failed_attempts < ATTEMPTS_MAX { State::Paused } else { now.propose() }
    }

    /// The median of the voters' wall clocks as log time, if a majority has answered.
    fn take_voters_time(&mut self, voters: usize, now: &Moment) -> Option<Timestamp> {
        // The early answers have aged during the wait for the last one.
        let others = self.answers.drain(..).map(|(time, at)| advanced(time, at, now.monotonic));
        let times = others.chain([Timestamp(micros(now.wall))]).collect();
        median(times, voters).map(|wall| now.clock.offset.log_time(wall))
    }
}

/// The log clock, with the readings of the node's two clocks at one event.
struct Moment<'a> {
    clock: &'a mut Clock,
    monotonic: Duration,
    wall: Duration,
}

impl Moment<'_> {
    fn begin(&mut self) -> State {
        match self.clock.by_log(self.monotonic) {
            Some(time) if time.0.abs_diff(self.by_wall().0) <= micros(LAG_MAX) => {
                self.hold_back(None)
            }
            Some(_) => State::Applying { knew_log_time: true },
            None => {
                // This starts the clock at wall time, and not at the last entry before a restart.
                self.read();
                State::Applying { knew_log_time: false }
            }
        }
    }

    /// Drops what the clock has gained over the voters' time, or else over the log's.
    fn hold_back(&mut self, voters_time: Option<Timestamp>) -> State {
        if let Some(time) = voters_time.or_else(|| self.clock.by_log(self.monotonic)) {
            let limit = Timestamp(time.0.saturating_add(micros(LAG_MAX)));
            self.clock.hold_back(limit, self.monotonic, self.wall);
        }
        let lag = self.by_wall().0.saturating_sub(self.read().0);
        if lag > micros(LAG_MAX) { State::AskingForJump } else { self.propose() }
    }

    fn propose(&mut self) -> State {
        State::Proposing { stamp: self.read(), at: self.monotonic }
    }

    /// Regains the time since `stamp` was proposed. An entry that is applied late sets the clock to its
    /// own timestamp, and so takes the wait off it.
    fn resume(&mut self, stamp: Timestamp, proposed_at: Duration) {
        let time = advanced(stamp, proposed_at, self.monotonic);
        self.clock.catch_up(time, self.monotonic, self.wall);
    }

    fn read(&mut self) -> Timestamp {
        self.clock.now(self.monotonic, self.wall)
    }

    fn by_wall(&self) -> Timestamp {
        self.clock.offset.log_time(Timestamp(micros(self.wall)))
    }
}

/// The lower median of the reported times. `None` unless a majority of `voters` reported.
fn median(mut times: Vec<Timestamp>, voters: usize) -> Option<Timestamp> {
    times.sort_unstable();
    times.get(times.len().saturating_sub(1) / 2).copied().filter(|_| times.len() > voters / 2)
}

#[cfg(test)]
mod tests;
