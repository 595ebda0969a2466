//! A schedule of every second accounts for each second once, as fired or as missed.
//!
//! The due times of its events rise, and no event is accepted before its time. In every read of the
//! schedule, the counts add up to the seconds from its first time to its last event, and its next
//! time is the second after that. In the end it has counted exactly the events in its channel.

use super::Invariant;
use crate::history::{Once, Record, ScheduleCounts, What};

#[derive(Default)]
pub(super) struct ScheduleOnce {
    began: bool,
    reads: Vec<ScheduleCounts>,
    /// The due times of its events, in the channel's order.
    times: Vec<u64>,
}

impl ScheduleOnce {
    fn check_counts(&self) -> Result<(), String> {
        let events = self.times.len() as u64;
        let counted = self.reads.last().map_or(0, |counts| counts.fired);
        if events == 0 || events != counted {
            return Err(format!("the schedule has {events} events, and counts {counted}"));
        }
        let mut first = None;
        for &ScheduleCounts { fired, missed, next } in &self.reads {
            let last = fired.checked_sub(1).and_then(|index| self.times.get(index as usize));
            for end in next.into_iter().chain(last.map(|due| due + 1)) {
                let first = *first.get_or_insert(end.saturating_sub(fired + missed));
                if first + fired + missed != end {
                    return Err(format!(
                        "from second {first} to before {end}, {fired} are fired and {missed} missed"
                    ));
                }
            }
        }
        Ok(())
    }
}

impl Invariant for ScheduleOnce {
    fn name(&self) -> &'static str {
        "schedule-once"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Once(Once::Fired { .. }))
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        match record.what {
            What::Once(Once::Began) => self.began = true,
            What::Once(Once::Counted { counts }) => self.reads.push(counts),
            What::Once(Once::Fired { due, accepted }) => {
                let before = self.times.last().copied().unwrap_or(0);
                self.times.push(due);
                if due <= before {
                    return Err(format!("second {due} is fired after second {before}"));
                }
                if accepted < due {
                    return Err(format!("second {due} is fired early, in second {accepted}"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, drained: bool) -> Vec<String> {
        Vec::from_iter(self.check_counts().err().filter(|_| drained && self.began))
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let Some(last) = self.reads.last() else { return Vec::new() };
        vec![("seconds_fired", last.fired), ("seconds_missed", last.missed)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{HistoryBuilder, catches, holds, story};
    use super::*;

    /// A schedule from second 10 on, whose events are accepted in second 20.
    fn run(times: &[u64], fired: u64, missed: u64) -> HistoryBuilder {
        let first = ScheduleCounts { fired: 0, missed: 0, next: Some(10) };
        let last = ScheduleCounts { fired, missed, next: None };
        let reads = [first, last].map(|counts| Once::Counted { counts });
        let events = times.iter().map(|&due| Once::Fired { due, accepted: 20 });
        story().once([Once::Began]).once(reads).once(events)
    }

    #[test]
    fn each_second_is_fired_or_missed_once() {
        let one = ScheduleOnce::default;
        holds(one(), run(&[10, 11, 14], 3, 2));
        catches(one(), run(&[10, 10, 12], 3, 0), "second 10 is fired after second 10");
        catches(one(), run(&[10, 12], 2, 0), "2 are fired and 0 missed");
        catches(one(), run(&[10, 11], 2, 1), "2 are fired and 1 missed");
        catches(one(), run(&[10], 2, 0), "has 1 events, and counts 2");
        catches(one(), run(&[21], 1, 11), "early");
        catches(one(), run(&[], 0, 0), "has 0 events");
    }
}
