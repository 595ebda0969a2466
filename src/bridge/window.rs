//! How many events a leg has on its way, and when the next ones go: about as many as the way holds, and
//! with pauses while others publish here. Pure.
//!
//! More of them would cross no sooner. They would wait in front of the destination, whose own
//! suppliers wait behind them, and a backlog that drains should not be felt there. So it is watched
//! how long answers take, as TCP Vegas does (Brakmo and Peterson 1994): the shortest time seen is that
//! of the way alone, and what an answer takes longer was spent in queues.
//!
//! Suppliers here want processors and disks, too: while there are some, events go in bursts with pauses
//! between them. In bursts, because a round of commits costs both clusters the same however little it
//! carries.

use std::time::Duration;

/// Events that go at once.
const BURST: usize = 512;
/// Events at the beginning, and at least: a burst, and a few that are late.
const SIZE_MIN: usize = BURST + BURST / 8;
/// Events at most; bytes are limited as well.
const SIZE_MAX: usize = 1 << 16;
/// With fewer events in queues the window grows …
const QUEUED_MIN: usize = BURST / 2;
/// … and with more it shrinks.
const QUEUED_MAX: usize = BURST * 3 / 2;
/// The shortest time is that of the last one or two of these: ways change.
const EPOCH: Duration = Duration::from_secs(30);
/// A window's worth takes so many times as long to go as its answers take to come.
const STRETCH: f64 = 1.4;
/// Who has published nothing for so long does not count any more.
const QUIET: Duration = Duration::from_millis(500);
/// No burst waits longer for its turn: answers may have taken hours because a channel was full.
const GAP_MAX: Duration = Duration::from_secs(1);

/// The window of a leg.
#[derive(Debug)]
pub struct SendWindow {
    size: usize,
    /// Whether events have had to wait for it since the last change.
    was_full: bool,
    /// Events answered since the last change, and the time that they took in all, in seconds.
    answered: usize,
    took: f64,
    /// Shortest times of this epoch and of the last one, and when this one ends.
    bases: [Duration; 2],
    epoch_end: Duration,
    /// How often others had published here, and until when they count as doing so.
    published: u64,
    shares_until: Duration,
    /// What is left of the burst, and when the next one may begin.
    left: usize,
    next_burst: Duration,
    /// From the beginning of one burst to that of the next.
    gap: Duration,
}

/// Whether more events may go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendPermission {
    /// So many, at least one.
    For(usize),
    /// Not before an answer comes.
    Full,
    /// Not before this moment.
    From(Duration),
}

impl SendWindow {
    /// A window for a way that nothing is known about.
    pub fn new(now: Duration) -> Self {
        SendWindow {
            size: SIZE_MIN,
            was_full: false,
            answered: 0,
            took: 0.0,
            bases: [Duration::MAX; 2],
            epoch_end: now + EPOCH,
            published: 0,
            shares_until: Duration::ZERO,
            left: 0,
            next_burst: now,
            gap: Duration::ZERO,
        }
    }

    /// Learns how often others have published here.
    pub fn hear(&mut self, published: u64, now: Duration) {
        if std::mem::replace(&mut self.published, published) != published {
            self.shares_until = now + QUIET;
        }
    }

    /// How many more events may go at `now` while so many are on their way.
    pub fn room(&mut self, on_way: usize, now: Duration) -> SendPermission {
        if now >= self.shares_until {
            return match self.size.saturating_sub(on_way) {
                0 => {
                    self.was_full = true;
                    SendPermission::Full
                }
                free => SendPermission::For(free),
            };
        }
        if self.left > 0 {
            return SendPermission::For(self.left);
        }
        let room = if now < self.next_burst {
            SendPermission::From(self.next_burst)
        } else if on_way + BURST > self.size {
            SendPermission::Full
        } else {
            (self.left, self.next_burst) = (BURST, now + self.gap);
            return SendPermission::For(BURST);
        };
        self.was_full = true;
        room
    }

    /// One of them went.
    pub fn sent(&mut self) {
        self.left = self.left.saturating_sub(1);
    }

    /// An event was answered at `now`, after so long.
    pub fn answered(&mut self, took: Duration, now: Duration) {
        if now >= self.epoch_end {
            self.bases = [Duration::MAX, self.bases[0]];
            self.epoch_end = now + EPOCH;
        }
        self.bases[0] = self.bases[0].min(took);
        self.took += took.as_secs_f64();
        self.answered += 1;
        if self.answered >= self.size {
            self.adjust();
            (self.answered, self.took, self.was_full) = (0, 0.0, false);
        }
    }

    /// Once for each window's worth of answers.
    fn adjust(&mut self) {
        let base = self.bases[0].min(self.bases[1]).as_secs_f64();
        let mean = (self.took / self.answered as f64).max(f64::MIN_POSITIVE);
        let queued = (self.size as f64 * (1.0 - base / mean)) as usize;
        if queued > QUEUED_MAX {
            self.size -= self.size / 8;
        } else if queued < QUEUED_MIN && self.was_full {
            self.size += self.size / 2;
        }
        self.size = self.size.clamp(SIZE_MIN, SIZE_MAX);
        let gap = mean * STRETCH / (self.size / BURST) as f64;
        self.gap = Duration::from_secs_f64(gap.min(GAP_MAX.as_secs_f64()));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Of the way, in milliseconds.
    const DELAYS: [u64; 5] = [0, 1, 10, 100, 300];
    /// Events a second that the destination takes.
    const RATES: [usize; 2] = [20_000, 100_000];

    /// Sends without end over a way of `delay` to a destination that takes `rate` events a second, one
    /// round of commits each millisecond. What crossed in the last of ten seconds, and the longest queue
    /// then.
    fn run(delay: Duration, rate: usize, shares: bool) -> (usize, usize) {
        const TICK: Duration = Duration::from_millis(1);
        let mut window = SendWindow::new(Duration::ZERO);
        // What arrives at the destination when, what waits there, and what is answered when; each with
        // the time it was sent, and a number of events.
        let mut flying: VecDeque<(Duration, Duration, usize)> = VecDeque::new();
        let mut returning = flying.clone();
        let mut queue: VecDeque<(Duration, usize)> = VecDeque::new();
        let (mut on_way, mut crossed, mut longest) = (0, 0, 0);
        for tick in 0..10_000 {
            let now = TICK * tick;
            while returning.front().is_some_and(|(due, ..)| *due <= now) {
                let (_, sent, events) = returning.pop_front().unwrap();
                on_way -= events;
                (0..events).for_each(|_| window.answered(now - sent, now));
                crossed += if tick >= 9_000 { events } else { 0 };
            }
            window.hear(if shares { u64::from(tick) } else { 0 }, now);
            if let SendPermission::For(events) = window.room(on_way, now) {
                on_way += events;
                (0..events).for_each(|_| window.sent());
                flying.push_back((now + delay / 2, now, events));
            }
            while flying.front().is_some_and(|(due, ..)| *due <= now) {
                let (_, sent, events) = flying.pop_front().unwrap();
                queue.push_back((sent, events));
            }
            let mut capacity = rate / 1000;
            while let Some((sent, events)) = queue.front_mut() {
                let taken = capacity.min(*events);
                returning.push_back((now + delay / 2 + TICK, *sent, taken));
                (capacity, *events) = (capacity - taken, *events - taken);
                if *events > 0 {
                    break;
                }
                queue.pop_front();
            }
            let waiting: usize = queue.iter().map(|(_, events)| events).sum();
            longest = if tick >= 9_000 { longest.max(waiting) } else { 0 };
        }
        (crossed, longest)
    }

    #[test]
    fn a_way_is_filled_and_hardly_more_whatever_its_length() {
        for (shares, tenths) in [(false, 8), (true, 4)] {
            for (delay, rate) in DELAYS.into_iter().flat_map(|ms| RATES.map(|rate| (ms, rate))) {
                let (crossed, longest) = run(Duration::from_millis(delay), rate, shares);
                let what = format!("{delay} ms, {rate}/s, shares: {shares}");
                assert!(crossed >= rate * tenths / 10, "{what}: {crossed} in a second");
                // On a long way a window crosses as one burst, and changes seldom.
                let most = QUEUED_MAX + rate * delay as usize / 1000 / 2;
                assert!(longest <= most, "{what}: {longest} events in the queue");
            }
        }
    }

    #[test]
    fn a_way_that_is_not_filled_leaves_the_window_alone() {
        let mut window = SendWindow::new(Duration::ZERO);
        for ms in 1..10_000 {
            let now = Duration::from_millis(ms);
            assert!(matches!(window.room(1, now), SendPermission::For(_)));
            window.sent();
            window.answered(Duration::from_millis(2), now);
        }
        assert_eq!(window.size, SIZE_MIN);
    }

    #[test]
    fn a_destination_that_was_full_for_hours_is_not_waited_for_again() {
        let mut window = SendWindow::new(Duration::ZERO);
        let mut now = Duration::from_secs(7200);
        for _ in 0..4 {
            let SendPermission::For(events) = window.room(0, now) else { panic!("{window:?}") };
            (0..events).for_each(|_| window.sent());
            (0..events).for_each(|_| window.answered(now, now));
            now += GAP_MAX;
        }
    }
}
