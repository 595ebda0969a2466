//! Congestion control for a leg: how many events may be in flight, and when the next are sent.
//! Pure.
//!
//! The window aims at the link's bandwidth-delay product. A larger one gains no throughput: the
//! excess queues at the destination and delays its own suppliers, who should not notice a draining
//! backlog. As in TCP Vegas (Brakmo and Peterson 1994), the shortest round trip seen is taken as
//! the link's delay, and any time above it as queueing.
//!
//! Local suppliers need CPU and disk too, so while any is publishing, events are paced in bursts.
//! Bursts are used because a round of commits costs both clusters about the same however few events
//! it has.

use std::time::Duration;

/// The number of events in a burst.
const BURST: usize = 512;
/// The initial and smallest window: one burst, plus some late answers.
const SIZE_MIN: usize = BURST + BURST / 8;
/// The largest window. Bytes are limited separately.
const SIZE_MAX: usize = 1 << 16;
/// The window grows while fewer events than this are queued.
const QUEUED_MIN: usize = BURST / 2;
/// The window shrinks while more events than this are queued.
const QUEUED_MAX: usize = BURST * 3 / 2;
/// The base round trip is the minimum over the current and the previous epoch, because routes
/// change.
const EPOCH: Duration = Duration::from_secs(30);
/// While pacing, one window is spread over this many round trips.
const STRETCH: f64 = 1.4;
/// Pacing ends when local suppliers have not published for this long.
const QUIET: Duration = Duration::from_millis(500);
/// The longest gap between bursts. Round trips may have taken hours if a channel was full.
const GAP_MAX: Duration = Duration::from_secs(1);

/// The send window of a leg.
#[derive(Debug)]
pub struct SendWindow {
    size: usize,
    /// Whether the window has delayed events since the last adjustment.
    was_full: bool,
    /// The number of answers since the last adjustment, and the sum of their round trips in
    /// seconds.
    answered: usize,
    took: f64,
    /// The shortest round trips of this and the previous epoch, and the end of this one.
    base_round_trips: [Duration; 2],
    epoch_end: Duration,
    /// The last seen count of local publishes, and the time until which pacing applies.
    published: u64,
    paced_until: Duration,
    /// The events left in this burst, and the earliest start of the next.
    left: usize,
    next_burst: Duration,
    /// The time between the starts of two bursts.
    gap: Duration,
}

/// Whether more events may be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendPermission {
    /// This many events, at least one.
    For(usize),
    /// None until an answer arrives.
    Full,
    /// None before this time.
    From(Duration),
}

impl SendWindow {
    /// Creates the window for a link with no measurements yet.
    pub fn new(now: Duration) -> Self {
        SendWindow {
            size: SIZE_MIN,
            was_full: false,
            answered: 0,
            took: 0.0,
            base_round_trips: [Duration::MAX; 2],
            epoch_end: now + EPOCH,
            published: 0,
            paced_until: Duration::ZERO,
            left: 0,
            next_burst: now,
            gap: Duration::ZERO,
        }
    }

    /// Takes the current count of local publishes, and starts pacing if it has changed.
    pub fn observe_publishes(&mut self, published: u64, now: Duration) {
        if std::mem::replace(&mut self.published, published) != published {
            self.paced_until = now + QUIET;
        }
    }

    /// How many events may be sent at `now`, given the number in flight.
    pub fn permission(&mut self, in_flight: usize, now: Duration) -> SendPermission {
        if now >= self.paced_until {
            return match self.size.saturating_sub(in_flight) {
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
        let permission = if now < self.next_burst {
            SendPermission::From(self.next_burst)
        } else if in_flight + BURST > self.size {
            SendPermission::Full
        } else {
            (self.left, self.next_burst) = (BURST, now + self.gap);
            return SendPermission::For(BURST);
        };
        self.was_full = true;
        permission
    }

    /// Records that one event was sent.
    pub fn sent(&mut self) {
        self.left = self.left.saturating_sub(1);
    }

    /// Records an answer at `now`, with its round trip.
    pub fn answered(&mut self, took: Duration, now: Duration) {
        if now >= self.epoch_end {
            self.base_round_trips = [Duration::MAX, self.base_round_trips[0]];
            self.epoch_end = now + EPOCH;
        }
        self.base_round_trips[0] = self.base_round_trips[0].min(took);
        self.took += took.as_secs_f64();
        self.answered += 1;
        if self.answered >= self.size {
            self.adjust();
            (self.answered, self.took, self.was_full) = (0, 0.0, false);
        }
    }

    /// The shortest recent round trip; zero before the first answer.
    pub fn base_round_trip(&self) -> Duration {
        Some(self.base_round_trips[0].min(self.base_round_trips[1]))
            .filter(|base| *base < Duration::MAX)
            .unwrap_or_default()
    }

    /// Resizes the window. Called once for each window's worth of answers.
    fn adjust(&mut self) {
        let base = self.base_round_trip().as_secs_f64();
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

    /// Round trips of the link, in milliseconds.
    const DELAYS: [u64; 5] = [0, 1, 10, 100, 300];
    /// Events a second that the destination takes.
    const RATES: [usize; 2] = [20_000, 100_000];

    /// Simulates ten seconds of sending over a link with round trip `delay`, to a destination that
    /// commits `rate` events a second in rounds of a millisecond. Returns the events answered in
    /// the last second, and the longest queue during it.
    fn run(delay: Duration, rate: usize, shares: bool) -> (usize, usize) {
        const TICK: Duration = Duration::from_millis(1);
        let mut window = SendWindow::new(Duration::ZERO);
        // Events travelling to the destination, queued there, and travelling back, each with its
        // send time and count.
        let mut flying: VecDeque<(Duration, Duration, usize)> = VecDeque::new();
        let mut returning = flying.clone();
        let mut queue: VecDeque<(Duration, usize)> = VecDeque::new();
        let (mut in_flight, mut crossed, mut longest) = (0, 0, 0);
        for tick in 0..10_000 {
            let now = TICK * tick;
            while returning.front().is_some_and(|(due, ..)| *due <= now) {
                let (_, sent, events) = returning.pop_front().unwrap();
                in_flight -= events;
                (0..events).for_each(|_| window.answered(now - sent, now));
                crossed += if tick >= 9_000 { events } else { 0 };
            }
            window.observe_publishes(if shares { u64::from(tick) } else { 0 }, now);
            if let SendPermission::For(events) = window.permission(in_flight, now) {
                in_flight += events;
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
    fn the_window_fills_a_link_of_any_delay_with_little_queueing() {
        for (shares, tenths) in [(false, 8), (true, 4)] {
            for (delay, rate) in DELAYS.into_iter().flat_map(|ms| RATES.map(|rate| (ms, rate))) {
                let (crossed, longest) = run(Duration::from_millis(delay), rate, shares);
                let what = format!("{delay} ms, {rate}/s, shares: {shares}");
                assert!(crossed >= rate * tenths / 10, "{what}: {crossed} in a second");
                // On a long link a window is sent as one burst, and is seldom adjusted.
                let most = QUEUED_MAX + rate * delay as usize / 1000 / 2;
                assert!(longest <= most, "{what}: {longest} events in the queue");
            }
        }
    }

    #[test]
    fn an_underused_window_does_not_grow() {
        let mut window = SendWindow::new(Duration::ZERO);
        for ms in 1..10_000 {
            let now = Duration::from_millis(ms);
            assert!(matches!(window.permission(1, now), SendPermission::For(_)));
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
            let SendPermission::For(events) = window.permission(0, now) else {
                panic!("{window:?}")
            };
            (0..events).for_each(|_| window.sent());
            (0..events).for_each(|_| window.answered(now, now));
            now += GAP_MAX;
        }
    }
}
