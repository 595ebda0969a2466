//! How many entries may be in flight.
//!
//! An entry costs the same whatever it holds, so on a short link a few are in flight and the next
//! one fills meanwhile. On a long link that would make commands wait for a round trip. There, one
//! more entry is allowed for each [`SPACING`] of the round trip.
//!
//! Commands that wait in the intake are served fairly, and those in flight are not. So the bytes in
//! flight grow only while entries commit about as fast as the link allows.

use std::time::Duration;

use crate::types::limits::{BATCH_BYTES_TARGET, ENTRIES_IN_FLIGHT_MAX};

/// The shortest time between further entries, which bounds their cost.
const SPACING: Duration = Duration::from_millis(1);
/// The most further entries.
const FURTHER_MAX: usize = 252;
/// The bounds of the bytes in flight up to which further entries are formed.
const BYTES_MIN: usize = ENTRIES_IN_FLIGHT_MAX * BATCH_BYTES_TARGET;
const BYTES_MAX: usize = 16 << 20;

/// Decides when the next entry may be formed.
pub(super) struct Depth {
    bytes_allowed: usize,
    formed_at: Duration,
}

impl Depth {
    pub fn new() -> Depth {
        Depth { bytes_allowed: BYTES_MIN, formed_at: Duration::ZERO }
    }

    /// From when an entry may be formed, while entries of these sizes are in flight. `None` if one of
    /// them must finish first.
    pub fn next_at(
        &self,
        in_flight: impl ExactSizeIterator<Item = usize>,
        round_trip: impl FnOnce() -> Duration,
    ) -> Option<Duration> {
        let Some(further) = in_flight.len().checked_sub(ENTRIES_IN_FLIGHT_MAX) else {
            return Some(Duration::ZERO);
        };
        let further_max = FURTHER_MAX.min(round_trip().div_duration_f64(SPACING) as usize);
        let has_room = further < further_max && in_flight.sum::<usize>() < self.bytes_allowed;
        has_room.then_some(self.formed_at + SPACING)
    }

    /// Records that an entry was formed.
    pub fn formed(&mut self, now: Duration) {
        self.formed_at = now;
    }

    /// Records that an entry of `bytes` was applied, and how long that `took`.
    pub fn applied(&mut self, bytes: usize, took: Duration, round_trip: Duration) {
        let allowed = if took < 3 * round_trip {
            self.bytes_allowed + bytes
        } else {
            self.bytes_allowed.saturating_sub(bytes)
        };
        self.bytes_allowed = allowed.clamp(BYTES_MIN, BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_millis(70);

    /// How many entries of `bytes` may be in flight.
    fn entries(depth: &Depth, bytes: usize, round_trip: Duration) -> usize {
        let is_full = |count: &usize| {
            depth.next_at(std::iter::repeat_n(bytes, *count), || round_trip).is_none()
        };
        (0..).find(is_full).unwrap()
    }

    #[test]
    fn only_a_long_link_has_more_entries_in_flight() {
        let counts = [Duration::from_micros(900), LONG, Duration::from_secs(9)]
            .map(|round_trip| entries(&Depth::new(), 100, round_trip));
        assert_eq!(counts, [4, 74, 256]);
    }

    #[test]
    fn the_bytes_in_flight_grow_only_while_entries_commit_quickly() {
        let mut depth = Depth::new();
        assert_eq!(entries(&depth, BATCH_BYTES_TARGET, LONG), 4);
        for (took, count) in [(2 * LONG, 32), (5 * LONG, 4)] {
            (0..100).for_each(|_| depth.applied(BATCH_BYTES_TARGET, took, LONG));
            assert_eq!(entries(&depth, BATCH_BYTES_TARGET, LONG), count);
        }
    }
}
