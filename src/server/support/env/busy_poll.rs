//! Busy polling: threads stay awake between log entries that follow each other closely.
//!
//! An entry passes between threads several times on its way to a majority. Waking a sleeping CPU
//! takes longer than such a step, especially a virtual CPU that its host has given to another
//! guest. So a thread polls for the next entry instead of sleeping, if
//!
//! - the host recently showed high steal time, since polling gains little on a quiet host;
//! - the last entry came soon after the one before. Each entry earns polling time in proportion to
//!   its size, so a trickle of events costs nothing;
//! - that entry was small, since large entries keep the CPUs busy anyway; and
//! - no other thread wants the CPU. Each poll yields, and a long yield suspends polling for a
//!   while, because a sleeping thread would have been scheduled sooner.
//!
//! The thresholds come from one machine, which is why `busy_poll` is `"never"` by default.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use super::steal::Ticks;
use crate::support::log::info;

/// Length of one steal measurement while the log is busy.
const WATCH: Duration = Duration::from_millis(200);
/// The host counts as crowded from this percentage of steal in non-idle time.
const CROWDED_PERCENT: f64 = 8.0;
/// How long a host counts as crowded. Polling hides steal, so it cannot be measured meanwhile.
const CROWDED_US: u64 = 30_000_000;
/// Larger entries earn no polling time.
const SMALL_BYTES_MAX: u64 = 32 << 10;
/// Bytes that earn one microsecond of polling: at 5 MB/s the log is polled continuously.
const BYTES_PER_US: u64 = 5;
/// The most polling time that one entry earns.
const POLL_US_MAX: u64 = 3_000;
/// An entry counts if the gap before it is at most this multiple of the time it earns. Gaps are
/// longer without polling, so with a factor of 1 polling would rarely resume.
const GAP_FACTOR: u64 = 3;
/// A yield longer than this means that another thread wants the CPU.
const YIELD_US_MAX: u64 = 1_500;
/// Polling then pauses for this multiple of the yield's duration.
const REST_FACTOR: u64 = 10;
/// The longest such pause.
const REST_US_MAX: u64 = 1_000_000;

/// Decides for all threads of a node when to poll. Times are microseconds since its creation.
#[derive(Debug)]
pub struct BusyPoll {
    made: Instant,
    last_append: AtomicU64,
    polls_until: AtomicU64,
    rests_until: AtomicU64,
    crowded_until: AtomicU64,
    busy: Notify,
    begun: Notify,
}

impl Default for BusyPoll {
    /// Assumes a quiet host until [`BusyPoll::watch_host`] measures otherwise.
    fn default() -> BusyPoll {
        let (last_append, polls_until, rests_until, crowded_until, busy, begun) =
            Default::default();
        BusyPoll {
            made: Instant::now(),
            last_append,
            polls_until,
            rests_until,
            crowded_until,
            busy,
            begun,
        }
    }
}

impl BusyPoll {
    /// Polls a busy log regardless of steal time.
    pub fn always() -> BusyPoll {
        BusyPoll { crowded_until: u64::MAX.into(), ..BusyPoll::default() }
    }

    /// Reports an append of `bytes` to the log.
    pub fn appended(&self, bytes: usize) {
        let now = self.now();
        self.appended_at(now, bytes as u64);
        if self.is_on(now) {
            self.begun.notify_one();
        } else if now < self.polls_until.load(Relaxed) {
            self.busy.notify_one();
        }
    }

    /// Measures steal time whenever the log is busy and not polled. Runs until it is dropped.
    pub async fn watch_host(&self) {
        loop {
            self.busy.notified().await;
            let Some(before) = Ticks::now() else { return };
            tokio::time::sleep(WATCH).await;
            if let Some(percent) = Ticks::now().and_then(|now| now.steal_of_work_since(before)) {
                self.stolen(self.now(), percent);
            }
        }
    }

    /// Whether an idle thread should poll again instead of sleeping. Yields the CPU before it
    /// returns true.
    pub fn again(&self) -> bool {
        let now = self.now();
        if !self.is_on(now) {
            return false;
        }
        thread::yield_now();
        self.yielded(now, self.now());
        true
    }

    /// Makes the current runtime poll its sockets while polling is on. Runs until it is dropped.
    /// Returns at once on a runtime with several workers, where another worker would block on the
    /// sockets anyway.
    pub async fn poll_sockets(&self) {
        if tokio::runtime::Handle::current().metrics().num_workers() > 1 {
            return;
        }
        loop {
            self.begun.notified().await;
            // The entry's own work comes first.
            tokio::task::yield_now().await;
            while self.again() {
                tokio::task::yield_now().await;
            }
        }
    }

    fn now(&self) -> u64 {
        self.made.elapsed().as_micros() as u64
    }

    fn is_on(&self, now: u64) -> bool {
        let until = self.polls_until.load(Relaxed).min(self.crowded_until.load(Relaxed));
        (self.rests_until.load(Relaxed)..until).contains(&now)
    }

    fn stolen(&self, now: u64, percent: f64) {
        if percent >= CROWDED_PERCENT
            && self.crowded_until.fetch_max(now + CROWDED_US, Relaxed) <= now
        {
            info!(
                steal_percent = percent.round(),
                "the host is crowded: a busy log is polled (see busy_poll)"
            );
        }
    }

    fn appended_at(&self, now: u64, bytes: u64) {
        let earned = POLL_US_MAX.min(bytes / BYTES_PER_US);
        let is_soon = now <= self.last_append.swap(now, Relaxed) + GAP_FACTOR * earned;
        if is_soon && bytes <= SMALL_BYTES_MAX {
            self.polls_until.fetch_max(now + earned, Relaxed);
        }
    }

    fn yielded(&self, from: u64, to: u64) {
        let away = to.saturating_sub(from);
        if away > YIELD_US_MAX {
            self.rests_until.fetch_max(to + REST_US_MAX.min(away * REST_FACTOR), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Microseconds of polling in a fifth of a second, in the first half of which entries come.
    fn polled(poll: &BusyPoll, every_us: u64, bytes: u64) -> usize {
        let polls = |now: &u64| {
            if *now <= 100_000 && now.is_multiple_of(every_us) {
                poll.appended_at(*now, bytes);
            }
            poll.is_on(*now)
        };
        (1..200_000).filter(polls).count()
    }

    #[test]
    fn only_a_busy_log_is_polled_and_only_while_it_is() {
        assert_eq!(polled(&BusyPoll::always(), 500, 300), 0, "single events");
        assert_eq!(polled(&BusyPoll::always(), 10_000, 20_000), 0, "far apart");
        assert_eq!(polled(&BusyPoll::always(), 1_000, 40_000), 0, "large entries");
        assert_eq!(polled(&BusyPoll::always(), 1_000, 20_000), 99_000 + 3_000);
        assert_eq!(polled(&BusyPoll::always(), 5_000, 10_000), 20 * 2_000, "what was earned");
    }

    #[test]
    fn a_host_is_taken_for_crowded_for_a_while_after_it_stole_much() {
        for (percent, at, is_on) in
            [(7.0, 1_000, false), (9.0, 1_000, true), (9.0, CROWDED_US, false)]
        {
            let poll = BusyPoll::default();
            poll.stolen(0, percent);
            poll.appended_at(at - 500, 20_000);
            poll.appended_at(at, 20_000);
            assert_eq!(poll.is_on(at), is_on, "{percent} %, {at} us ago");
        }
    }

    #[test]
    fn a_processor_that_is_wanted_is_left_alone_for_a_while() {
        for (away, left) in [(1_000, 102_000), (4_000, 103_000 - 44_000)] {
            let poll = BusyPoll::always();
            poll.yielded(0, away);
            assert_eq!(polled(&poll, 1_000, 20_000), left);
        }
    }
}
