//! Spaces the leader's entries, so that the log grows no faster than a limit.

use std::time::Duration;

use parking_lot::Mutex;

/// Unused time counts for this long, so that a load with gaps still reaches the limit.
const CREDIT_MAX: Duration = Duration::from_millis(100);
/// The longest pause after one entry, however large: all commands wait, not only publishes.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The limit on the log's growth, if there is one.
#[derive(Debug, Default)]
pub(crate) struct Throttle(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    bytes_per_s: Option<u64>,
    /// The monotonic time from which the next entry is within the limit.
    next_at: Duration,
    slowed: Duration,
}

impl Throttle {
    /// Sets the limit for the next period.
    pub(super) fn set(&self, bytes_per_s: Option<u64>) {
        let mut state = self.0.lock();
        state.bytes_per_s = bytes_per_s;
        if bytes_per_s.is_some() {
            state.slowed += super::PERIOD;
        }
    }

    /// Counts an entry that is formed `now`, and returns the earliest time for the next one.
    pub fn next_entry_at(&self, bytes: usize, now: Duration) -> Duration {
        let mut state = self.0.lock();
        let Some(bytes_per_s) = state.bytes_per_s else { return Duration::ZERO };
        let takes = Duration::from_secs_f64(bytes as f64 / bytes_per_s.max(1) as f64);
        let begins = state.next_at.max(now.saturating_sub(CREDIT_MAX));
        state.next_at = (begins + takes).min(now + PAUSE_MAX);
        state.next_at
    }

    /// For how long there has been a limit, in total.
    pub fn slowed(&self) -> Duration {
        self.0.lock().slowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::from_secs(60);

    #[test]
    fn entries_reach_the_limit_although_timers_are_late() {
        let throttle = Throttle::default();
        throttle.set(Some(1_000_000));
        let mut now = START;
        for _ in 0..10_000 {
            let next_at = throttle.next_entry_at(1_000, now);
            if next_at > now {
                now = next_at + Duration::from_millis(3);
            }
        }
        assert!((9_890..=9_910).contains(&(now - START).as_millis()), "{now:?}");
    }

    #[test]
    fn a_large_entry_causes_a_bounded_pause() {
        let throttle = Throttle::default();
        throttle.set(Some(0));
        assert_eq!(throttle.next_entry_at(8 << 20, START), START + PAUSE_MAX);
    }

    #[test]
    fn without_a_limit_nothing_waits_and_no_time_counts() {
        let throttle = Throttle::default();
        throttle.set(Some(1));
        throttle.next_entry_at(1_000, START);
        throttle.set(None);
        assert_eq!(throttle.next_entry_at(1_000, START), Duration::ZERO);
        assert_eq!(throttle.slowed(), super::super::PERIOD);
    }
}
