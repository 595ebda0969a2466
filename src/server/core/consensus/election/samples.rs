//! Recent measurements of one delay, and estimates from them.

use std::collections::VecDeque;
use std::time::Duration;

/// The slots that are kept: about ten seconds of heartbeats.
const SLOTS_MAX: usize = 128;
/// Older slots do not count, so that an idle node forgets a delay too.
const AGE_MAX: Duration = Duration::from_secs(30);
/// The newest slots, in which a single delay counts.
const LATEST: usize = 8;
/// A delay recurs if this many slots have it.
const RECURRENCES: usize = 3;

/// Measurements in slots of time, so that many quick ones do not push out a slow one.
#[derive(Debug, Default)]
pub(super) struct Samples(VecDeque<Slot>);

#[derive(Debug)]
struct Slot {
    began: Duration,
    shortest: Duration,
    longest: Duration,
}

impl Samples {
    /// Adds a delay to the slot of `now`, which is `slot` long. Returns whether an estimate may have
    /// risen.
    pub fn add(&mut self, delay: Duration, now: Duration, slot: Duration) -> bool {
        if let Some(newest) = self.0.front_mut().filter(|newest| now < newest.began + slot) {
            let rises = delay > newest.longest;
            newest.shortest = newest.shortest.min(delay);
            newest.longest = newest.longest.max(delay);
            return rises;
        }
        self.0.truncate(SLOTS_MAX - 1);
        self.0.push_front(Slot { began: now, shortest: delay, longest: delay });
        true
    }

    /// The delay to be prepared for: the longest that is new or that recurs.
    pub fn expected(&self, now: Duration) -> Duration {
        let latest = self.slots(now).take(LATEST).map(|slot| slot.longest);
        latest.fold(self.recurring(now), Duration::max)
    }

    /// The longest delay that recurs.
    pub fn recurring(&self, now: Duration) -> Duration {
        let mut longest = [Duration::ZERO; RECURRENCES];
        for slot in self.slots(now) {
            if slot.longest > longest[0] {
                longest[0] = slot.longest;
                longest.sort_unstable();
            }
        }
        longest[0]
    }

    /// The shortest of the newest delays.
    pub fn shortest(&self, now: Duration) -> Duration {
        self.slots(now).take(2 * LATEST).map(|slot| slot.shortest).min().unwrap_or_default()
    }

    fn slots(&self, now: Duration) -> impl Iterator<Item = &Slot> {
        self.0.iter().take_while(move |slot| now < slot.began + AGE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOT: Duration = Duration::from_millis(80);

    /// The expected, recurring and shortest delay after runs of (slots, delay in ms).
    fn estimates(runs: &[(usize, u64)], idle: Duration) -> [u128; 3] {
        let mut samples = Samples::default();
        let mut now = Duration::ZERO;
        for ms in runs.iter().flat_map(|(slots, ms)| std::iter::repeat_n(*ms, *slots)) {
            now += SLOT;
            samples.add(Duration::from_millis(ms), now, SLOT);
        }
        now += idle;
        [samples.expected(now), samples.recurring(now), samples.shortest(now)]
            .map(|d| d.as_millis())
    }

    #[test]
    fn a_single_delay_counts_briefly_and_a_recurring_one_for_long() {
        let busy = Duration::ZERO;
        assert_eq!(estimates(&[(50, 1), (1, 900)], busy), [900, 1, 1]);
        assert_eq!(estimates(&[(1, 900), (LATEST, 1)], busy), [1, 1, 1]);
        assert_eq!(estimates(&[(3, 900), (100, 1)], busy), [900, 900, 1]);
        assert_eq!(estimates(&[(3, 900), (SLOTS_MAX, 1)], busy), [1, 1, 1]);
        assert_eq!(estimates(&[(50, 1), (20, 70)], busy), [70, 70, 70]);
        assert_eq!(estimates(&[(20, 900)], AGE_MAX), [0, 0, 0]);
    }

    #[test]
    fn delays_that_end_together_are_one_stall() {
        let mut samples = Samples::default();
        for _ in 0..10 {
            samples.add(Duration::from_secs(1), SLOT, SLOT);
        }
        assert_eq!(samples.recurring(SLOT), Duration::ZERO);
    }
}
