//! Sizes the bytes that a leg has on the link to the link's measured rate. Pure.
//!
//! All legs of a bridge share one connection, so what one has queued there delays the others.

use std::time::Duration;

/// The initial and smallest window. A larger event crosses alone.
pub const BYTES_MIN: usize = 16 << 10;
/// The largest window, which bounds a leg's memory.
pub const BYTES_MAX: usize = 8 << 20;
/// A window holds what crosses in this time.
const HORIZON: Duration = Duration::from_millis(1_500);
/// The largest growth in one step. A shaper lets the first bytes pass faster than the rest.
const GROWTH_MAX: usize = 8;

/// The limit on a leg's bytes in transit.
#[derive(Debug)]
pub struct ByteWindow {
    size: usize,
    /// The bytes that have crossed since the start of this measurement.
    crossed: usize,
    since: Duration,
}

impl ByteWindow {
    pub fn new(now: Duration) -> ByteWindow {
        ByteWindow { size: BYTES_MIN, crossed: 0, since: now }
    }

    pub fn size(&self) -> usize {
        self.size
    }

    /// Records bytes that have crossed. `round_trip` is the shortest time in which any can.
    pub fn record(&mut self, bytes: usize, round_trip: Duration, now: Duration) {
        // A window must be able to grow where a round trip takes seconds, as with slow disks.
        let horizon = HORIZON.max(round_trip.saturating_mul(3));
        let took = now.saturating_sub(self.since);
        self.crossed += bytes;
        if self.crossed < self.size / 2 && took < horizon {
            return;
        }
        let in_horizon = self.crossed as f64 * horizon.as_secs_f64() / took.as_secs_f64().max(1e-6);
        self.size = (in_horizon as usize).min(self.size * GROWTH_MAX).clamp(BYTES_MIN, BYTES_MAX);
        self.crossed = 0;
        self.since = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes after each of some rounds in which a whole window crosses a link.
    fn sizes(
        window: &mut ByteWindow,
        rate: usize,
        round_trip_ms: u64,
        rounds: usize,
    ) -> Vec<usize> {
        let round_trip = Duration::from_millis(round_trip_ms);
        let round = |_| {
            let takes = Duration::from_secs_f64(window.size as f64 / rate as f64).max(round_trip);
            window.record(window.size, round_trip, window.since + takes);
            window.size >> 10
        };
        (0..rounds).map(round).collect()
    }

    #[test]
    fn the_window_follows_the_rate_of_the_link() {
        let mut window = ByteWindow::new(Duration::ZERO);
        assert_eq!(sizes(&mut window, 100 << 20, 70, 4), [128, 1024, 8192, 8192]);
        assert_eq!(sizes(&mut window, 32 << 10, 70, 2), [48, 48]);
        assert_eq!(sizes(&mut window, 1 << 10, 70, 1), [16]);
    }

    #[test]
    fn the_window_grows_although_a_round_trip_takes_seconds() {
        let mut window = ByteWindow::new(Duration::ZERO);
        assert_eq!(sizes(&mut window, 100 << 20, 4_000, 3), [48, 144, 432]);
    }
}
