//! Busy polling: threads stay awake between log entries that follow each other closely.
//!
//! An entry is handed from thread to thread a dozen times on its way to a majority. A processor that
//! has gone to sleep in between takes longer to wake than the step takes, above all a virtual one, whose
//! host has given it to somebody else. So a thread looks for the next entry instead of sleeping, if
//!
//! - the host was lately seen to keep processors waiting: on a quiet one polling gains little;
//! - the entry came soon after the one before, and for no longer than it has earned by its bytes: a
//!   trickle of events costs nothing;
//! - it was small: large ones keep the processors awake by their work; and
//! - nobody else wants the processor. It is offered at each look; whoever keeps it for long ends the
//!   polling for a while, as a thread that sleeps would have got it back at once.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use super::steal::Ticks;

/// While the log is busy the host is watched, so long at a time.
const WATCH: Duration = Duration::from_millis(200);
/// It is crowded if it stole so many percent of the time in which there was work, …
const CROWDED_PERCENT: f64 = 8.0;
/// … and counts as such for so long: polling hides what it is a remedy for.
const CROWDED_US: u64 = 30_000_000;
/// A larger entry earns nothing.
const SMALL_BYTES_MAX: u64 = 32 << 10;
/// An entry earns a microsecond with so many bytes: a log that takes 5 MB/s is polled without a break.
const BYTES_PER_US: u64 = 5;
/// No entry earns more.
const POLL_US_MAX: u64 = 3_000;
/// It came soon if within so many times that. Entries come later while nobody polls: with 1, polling
/// that has ended once hardly begins again.
const GAP_FACTOR: u64 = 3;
/// A processor that was given away for longer than this is wanted, …
const YIELD_US_MAX: u64 = 1_500;
/// … and is left alone so many times as long, …
const REST_FACTOR: u64 = 10;
/// … up to this.
const REST_US_MAX: u64 = 1_000_000;

/// Says when to poll, to all threads of a node. Moments are microseconds since it was made.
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
    /// One that takes the host for quiet, until [`BusyPoll::watch_host`] finds otherwise.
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
    /// One that polls on any host.
    pub fn always() -> BusyPoll {
        BusyPoll { crowded_until: u64::MAX.into(), ..BusyPoll::default() }
    }

    /// So many bytes are appended to the log now.
    pub fn appended(&self, bytes: usize) {
        let now = self.now();
        self.appended_at(now, bytes as u64);
        if self.is_on(now) {
            self.begun.notify_one();
        } else if now < self.polls_until.load(Relaxed) {
            self.busy.notify_one();
        }
    }

    /// Finds out whether the host is crowded while the log is busy and not polled, until it is dropped.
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

    /// Whether a thread that has found no work should look again; other threads have had their turn
    /// then. If not, it should sleep.
    pub fn again(&self) -> bool {
        let now = self.now();
        if !self.is_on(now) {
            return false;
        }
        thread::yield_now();
        self.yielded(now, self.now());
        true
    }

    /// Has the runtime on which this is a task poll its sockets, until it is dropped. Ends at once if
    /// the runtime has several workers: one of the others would sleep on the sockets all the same.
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
            tracing::info!(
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
