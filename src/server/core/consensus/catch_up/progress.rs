//! What a leader sees of its followers: who answers, how much each takes, and who was away.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::decision::Follower;
use crate::types::NodeId;

/// A follower that answers nothing for so many whole periods is away. One period is too few: a
/// follower that is simply slow may take a second to sync.
const SILENT_PERIODS: u32 = 2;
/// About the most bytes that one answer stands for.
const REQUEST_BYTES: u64 = 4 << 20;

/// The answers of the followers, and the growth of the log that they have to match.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// A follower that is away has no entry.
    followers: Mutex<BTreeMap<NodeId, Answers>>,
    growth: AtomicU64,
}

#[derive(Debug, Default)]
struct Answers {
    /// The run of its process that confirmed last.
    incarnation: Option<u64>,
    has_restarted: bool,
    /// The index of the last entry that it has confirmed.
    confirmed: u64,
    rate: Rate,
    /// Whether it had answered before this period.
    is_known: bool,
    /// The periods that have ended since its last answer.
    periods_since: u32,
}

/// Measures from answer to answer, because on a narrow link one request takes many periods.
#[derive(Debug, Default)]
struct Rate {
    /// The bytes stored after `since`, of which the last were stored at `until`.
    bytes: u64,
    since: Option<Duration>,
    until: Duration,
    bytes_per_s: u64,
}

impl Rate {
    fn end_period(&mut self, period: &Range<Duration>) -> u64 {
        let since = *self.since.get_or_insert(period.start);
        if self.bytes > 0 && self.until > since {
            self.bytes_per_s = per_second(std::mem::take(&mut self.bytes), self.until - since);
            self.since = Some(self.until);
        } else {
            // The last rate holds until an answer is overdue at that rate.
            let most = per_second(REQUEST_BYTES, period.end.saturating_sub(since));
            self.bytes_per_s = self.bytes_per_s.min(most);
        }
        self.bytes_per_s
    }
}

impl Progress {
    /// Records that this run of the follower's process has all entries up to `index`.
    pub fn confirmed(&self, follower: NodeId, incarnation: u64, index: u64) {
        let mut followers = self.followers.lock();
        let answers = followers.entry(follower).or_default();
        let before = answers.incarnation.replace(incarnation);
        answers.has_restarted |= before.is_some_and(|before| before != incarnation);
        answers.confirmed = index;
        answers.periods_since = 0;
    }

    /// Records that the follower has stored `bytes` of entries or of a snapshot.
    pub fn stored(&self, follower: NodeId, bytes: u64, now: Duration) {
        let mut followers = self.followers.lock();
        let answers = followers.entry(follower).or_default();
        if bytes > 0 {
            answers.rate.bytes += bytes;
            answers.rate.until = now;
        }
        answers.periods_since = 0;
    }

    /// The bytes a second by which the log grew in the last period.
    pub fn growth(&self) -> u64 {
        self.growth.load(Ordering::Relaxed)
    }

    pub(super) fn set_growth(&self, bytes_per_s: u64) {
        self.growth.store(bytes_per_s, Ordering::Relaxed);
    }

    /// Ends a period of monotonic time. `is_near` judges a confirmed index.
    pub(super) fn end_period(
        &self,
        period: Range<Duration>,
        is_near: impl Fn(u64) -> bool,
    ) -> BTreeMap<NodeId, Follower> {
        let mut followers = self.followers.lock();
        followers.retain(|_, answers| answers.periods_since < SILENT_PERIODS);
        let ended = followers.iter_mut().map(|(id, answers)| {
            let is_near = is_near(answers.confirmed);
            let is_new = !std::mem::replace(&mut answers.is_known, true);
            // A new leader meets all followers anew, and takes those that are behind as away.
            let has_returned = std::mem::take(&mut answers.has_restarted) || (is_new && !is_near);
            let rate = answers.rate.end_period(&period);
            answers.periods_since += 1;
            (*id, Follower { rate, is_near, has_returned })
        });
        ended.collect()
    }
}

pub(super) fn per_second(bytes: u64, elapsed: Duration) -> u64 {
    (bytes as f64 / elapsed.as_secs_f64()) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: NodeId = NodeId(2);
    const NEAR: u64 = 100;

    fn end_period(progress: &Progress) -> Option<Follower> {
        end_period_at(progress, 1)
    }

    fn end_period_at(progress: &Progress, second: u64) -> Option<Follower> {
        let period = Duration::from_secs(second - 1)..Duration::from_secs(second);
        progress.end_period(period, |index| index >= NEAR).remove(&FOLLOWER)
    }

    /// Whether a follower has returned if it confirms `index` after so many silent periods.
    fn has_returned(silent_periods: u32, incarnation: u64, index: u64) -> bool {
        let progress = Progress::default();
        progress.confirmed(FOLLOWER, 1, NEAR);
        assert!(!end_period(&progress).unwrap().has_returned);
        for _ in 0..silent_periods {
            end_period(&progress);
        }
        progress.confirmed(FOLLOWER, incarnation, index);
        end_period(&progress).unwrap().has_returned
    }

    #[test]
    fn a_follower_was_away_if_it_restarted_or_fell_behind_in_silence() {
        assert!(has_returned(0, 2, NEAR));
        assert!(has_returned(SILENT_PERIODS, 1, 0));
        assert!(!has_returned(SILENT_PERIODS, 1, NEAR));
        assert!(!has_returned(SILENT_PERIODS - 1, 1, 0));
    }

    /// The rates in so many periods, if the follower stores `bytes` at the end of some of them.
    fn rates(periods: u64, bytes: u64, stored_in: &[u64]) -> Vec<u64> {
        let progress = Progress::default();
        let rate = |second| {
            let bytes = if stored_in.contains(&second) { bytes } else { 0 };
            progress.stored(FOLLOWER, bytes, Duration::from_secs(second));
            end_period_at(&progress, second).unwrap().rate
        };
        (1..=periods).map(rate).collect()
    }

    #[test]
    fn requests_that_take_several_periods_give_a_steady_rate() {
        assert_eq!(rates(7, 900, &[3, 6]), [0, 0, 300, 300, 300, 300, 300]);
    }

    #[test]
    fn the_rate_falls_when_a_fast_follower_answers_only_heartbeats() {
        assert_eq!(rates(3, 40 << 20, &[1]), [40 << 20, 4 << 20, 2 << 20]);
    }
}
