//! The schedule misses no second in which the recorder saw the cluster at work.
//!
//! `schedule_once` accepts any number of seconds that the schedule itself calls missed. Here a second
//! between two of its events needs a cause near it on the recorder's own clock: a fault, or half a second
//! without an acknowledgement. It is not judged after a jump of a clock, or where commits are slow.

use std::collections::BTreeSet;

use super::dates::{Dates, SECOND};
use super::rules::micros;
use super::{Invariant, Rules};
use crate::history::{Once, Outcome, Record, Stage, What};

/// Time is divided into periods of this length.
const PERIOD: u64 = SECOND / 2;
/// A cause is near if it is within this time and the tolerance of dates.
const NEAR: u64 = 2 * SECOND;

#[derive(Default)]
pub(super) struct MissesExplained {
    dates: Dates,
    has_slow_commits: bool,
    /// The number of active faults.
    faults: u64,
    /// The periods with an acknowledgement, and those with a fault.
    working: BTreeSet<u64>,
    faulty: BTreeSet<u64>,
    last_fired: Option<u64>,
    judged: u64,
}

impl MissesExplained {
    pub fn new(rules: &Rules) -> MissesExplained {
        let has_slow_commits = micros(rules.commit_delay) > PERIOD;
        MissesExplained { dates: Dates::new(rules), has_slow_commits, ..MissesExplained::default() }
    }

    /// Whether nothing explains a miss of this second.
    fn is_calm(&self, second: u64) -> bool {
        let reach = NEAR + self.dates.tolerance;
        let first = (second * SECOND).saturating_sub(reach) / PERIOD;
        let last = (second * SECOND + reach) / PERIOD;
        let is_calm = |period| self.working.contains(&period) && !self.faulty.contains(&period);
        !self.has_slow_commits && (first..=last).all(is_calm)
    }

    fn fired(&mut self, due: u64) -> Result<(), String> {
        self.judged += u64::from(self.is_calm(due));
        let first_missed = self.last_fired.replace(due).map_or(due, |last| last + 1);
        match (first_missed..due).find(|second| self.is_calm(*second)) {
            Some(second) => Err(format!("second {second} is missed, although the cluster worked")),
            None => Ok(()),
        }
    }
}

impl Invariant for MissesExplained {
    fn name(&self) -> &'static str {
        "misses-explained"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Once(Once::Fired { due, .. }) if self.is_calm(*due))
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        self.dates.observe(record);
        let period = self.dates.of(record.at).map(|now| now / PERIOD);
        match record.what {
            What::Fault { stage, .. } => {
                self.faulty.extend(period);
                self.faults = match stage {
                    Stage::Begin => self.faults + 1,
                    Stage::End => self.faults.saturating_sub(1),
                };
            }
            What::Published { outcome: Outcome::Ok(_), .. } if self.faults == 0 => {
                self.working.extend(period);
            }
            What::Once(Once::Fired { due, .. }) => return self.fired(due),
            _ => {}
        }
        Ok(())
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("calm_seconds_fired", self.judged)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    /// The cluster works from second 100 to 120, with something in its middle. Second 111 is missed.
    fn run(middle: fn(HistoryBuilder) -> HistoryBuilder) -> HistoryBuilder {
        let work = |story| (0..40).fold(story, |at: HistoryBuilder, _| at.event(1, 1).wait(250));
        let fired = [110, 112].map(|due| Once::Fired { due, accepted: due });
        work(middle(work(story().date(100_000)))).once(fired)
    }

    #[test]
    fn a_missed_second_needs_a_fault_or_a_pause_near_it() {
        let one = || MissesExplained::new(&Rules::default());
        catches(one(), run(|story| story), "second 111 is missed");
        holds(one(), run(|story| story.fault(Stage::Begin).fault(Stage::End)));
        holds(one(), run(|story| story.wait(1_000)));
    }
}
