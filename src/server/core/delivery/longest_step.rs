//! The longest recent step of the delivery task, during which no other client of its thread was served.

use std::time::Duration;

use parking_lot::Mutex;

/// A step counts in the minute in which it ends, and in the next.
const PERIOD_S: u64 = 60;

/// The number of a minute and its longest step, for the last even and the last odd minute.
#[derive(Default)]
pub(super) struct LongestStep(Mutex<[(u64, Duration); 2]>);

impl LongestStep {
    /// Both times are monotonic.
    pub fn note(&self, began: Duration, ended: Duration) {
        let (minute, length) = (ended.as_secs() / PERIOD_S, ended.saturating_sub(began));
        let longest = &mut self.0.lock()[(minute % 2) as usize];
        *longest = (minute, length).max(*longest);
    }

    pub fn at(&self, now: Duration) -> Duration {
        let minutes = *self.0.lock();
        let recent =
            minutes.into_iter().filter(|(minute, _)| minute + 1 >= now.as_secs() / PERIOD_S);
        recent.map(|(_, length)| length).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_step_is_reported_for_at_least_a_minute_and_then_forgotten() {
        let (steps, s) = (LongestStep::default(), Duration::from_secs);
        steps.note(s(50), s(59));
        steps.note(s(59), s(59));
        steps.note(s(100), s(101));
        assert_eq!([59, 119, 120, 180].map(|now| steps.at(s(now))), [9, 9, 1, 0].map(s));
    }
}
