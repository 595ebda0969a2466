//! The log clock that stamps log entries.
//!
//! Replicated time advances with this node's monotonic clock and slews towards wall time by at most
//! 10 %. It never runs backwards along the log, and a wrong wall clock does little harm. It jumps
//! only when it is far behind and a majority's clocks agree ([`tenure_start`]). A new cluster
//! starts at wall time.
//!
//! A new leader continues from the log's time, at most a second ahead of it. If its own clock is
//! further ahead, or it has applied nothing yet, it takes the median of the voters' clocks. Leases
//! and timers use these timestamps.
//!
//! Every wall time is converted by the replicated [`TimeOffset`] before it is compared with log time.

pub mod tenure_start;

use std::time::Duration;

use crate::machine::TimeOffset;
use crate::planted::{Bug, planted};
use crate::types::Timestamp;

/// Slew: at most one part in this many.
const SLEW_PARTS: u64 = 10;

/// The clock's logic without I/O: callers pass in monotonic and wall time.
#[derive(Debug, Clone, Default)]
pub struct Clock {
    stamp: Timestamp,
    at: Duration,
    /// The highest stamp that this clock has given. It may be a little later than `stamp`.
    given: Timestamp,
    /// The newest timestamp from the log, and when it was observed.
    logged: Option<(Timestamp, Duration)>,
    offset: TimeOffset,
}

impl Clock {
    /// Takes the log's difference between wall time and log time.
    pub fn set_offset(&mut self, offset: TimeOffset) {
        self.offset = offset;
    }

    /// Advances the clock to at least a timestamp from the log.
    pub fn observe(&mut self, stamp: Timestamp, monotonic: Duration) {
        if stamp > self.logged.unwrap_or_default().0 {
            self.logged = Some((stamp, monotonic));
        }
        if planted(Bug::ClockLosesCommits) {
            self.given = Timestamp(0);
        }
        // A stamp of this clock comes back after its commit. A restart from it would lose that time.
        if stamp > self.stamp.max(self.given) {
            (self.stamp, self.at) = (stamp, monotonic);
        }
    }

    /// The newest timestamp from the log plus the time since, which no wall clock has affected.
    fn by_log(&self, monotonic: Duration) -> Option<Timestamp> {
        let (stamp, at) = self.logged?;
        Some(advanced(stamp, at, monotonic))
    }

    /// Goes back to `time`, if that is earlier, but not to before the log's newest timestamp.
    fn hold_back(&mut self, time: Timestamp, monotonic: Duration, wall: Duration) {
        let time = time.max(self.logged.unwrap_or_default().0);
        if time < self.now(monotonic, wall) {
            (self.stamp, self.at) = (time, monotonic);
            self.given = time;
        }
    }

    /// The stamp for this moment, and never less than one given or observed before.
    pub fn now(&mut self, monotonic: Duration, wall: Duration) -> Timestamp {
        let wall = self.offset.log_time(Timestamp(micros(wall))).0;
        if self.stamp == Timestamp(0) {
            (self.stamp, self.at) = (Timestamp(wall.max(1)), monotonic);
            return self.stamp;
        }
        let elapsed = micros(monotonic.saturating_sub(self.at));
        let straight = self.stamp.0.saturating_add(elapsed);
        let lean = elapsed / SLEW_PARTS;
        let leaned = wall.clamp(straight - lean, straight.saturating_add(lean));
        // Let intervals that are too short to slew accumulate.
        if lean > 0 {
            (self.stamp, self.at) = (Timestamp(leaned), self.at.max(monotonic));
        }
        self.given = self.given.max(Timestamp(leaned));
        self.given
    }

    /// Jumps forward to `time`, if that is later than log time.
    fn catch_up(&mut self, time: Timestamp, monotonic: Duration, wall: Duration) {
        if time > self.now(monotonic, wall) {
            (self.stamp, self.at) = (time, monotonic);
        }
    }
}

/// What a clock that showed `time` at the monotonic time `then` shows at `now`.
fn advanced(time: Timestamp, then: Duration, now: Duration) -> Timestamp {
    Timestamp(time.0.saturating_add(micros(now.saturating_sub(then))))
}

/// A duration in the unit of timestamps.
pub fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn a_fresh_clock_takes_wall_time() {
        assert_eq!(Clock::default().now(ms(5), ms(1_000_000)), Timestamp(1_000_000_000));
    }

    #[test]
    fn leans_by_a_tenth_toward_wall_time_and_no_more() {
        for (wall, expected_ms) in
            [(10_000, 1_100), (0, 900), (1_050, 1_050), (1_000, 1_000), (1_100, 1_100)]
        {
            let mut clock = Clock::default();
            clock.observe(Timestamp(1), ms(0));
            let stamp = clock.now(ms(1_000), ms(wall));
            assert!(stamp.0.abs_diff(expected_ms * 1000) <= 1, "wall {wall}: {stamp}");
        }
    }

    #[test]
    fn an_older_stamp_changes_nothing() {
        let mut clock = Clock::default();
        clock.observe(Timestamp(5_000_000), ms(0));
        clock.observe(Timestamp(4_000_000), ms(900));
        assert_eq!(clock.now(ms(1_000), ms(6_000)), Timestamp(6_000_000));
    }

    #[test]
    fn a_stamp_that_comes_back_after_its_commit_loses_no_time() {
        let mut clock = Clock::default();
        let wall = |monotonic| ms(1_000_000) + monotonic;
        for publish in 0..1000 {
            // The proposer reads the clock twice, too close together to slew.
            let submitted = ms(2 * publish);
            let formed = submitted + Duration::from_micros(5);
            clock.now(submitted, wall(submitted));
            let stamp = clock.now(formed, wall(formed));
            assert_eq!(stamp.0, micros(wall(formed)));
            clock.observe(stamp, formed + ms(1));
        }
    }

    #[test]
    fn catches_up_and_never_goes_back() {
        let mut clock = Clock::default();
        clock.observe(Timestamp(5_000_000), ms(0));
        clock.catch_up(Timestamp(4_000_000), ms(0), ms(5_000));
        assert_eq!(clock.now(ms(0), ms(5_000)), Timestamp(5_000_000));
        clock.catch_up(Timestamp(9_000_000), ms(0), ms(5_000));
        assert_eq!(clock.now(ms(10), ms(9_010)), Timestamp(9_010_000));
    }

    #[test]
    fn a_wrong_start_is_taken_back_as_far_as_the_log_allows() {
        let (mut clock, wrong) = (Clock::default(), ms(900_000));
        clock.now(ms(0), wrong);
        assert_eq!(clock.by_log(ms(0)), None);
        clock.observe(Timestamp(5_000_000), ms(100));
        assert_eq!(clock.by_log(ms(300)), Some(Timestamp(5_200_000)));
        for (limit, time) in [(5_200_000, 5_200_000), (7_000_000, 5_200_000), (1, 5_000_000)] {
            clock.hold_back(Timestamp(limit), ms(300), wrong);
            assert_eq!(clock.now(ms(300), wrong), Timestamp(time));
        }
    }

    #[test]
    fn a_wall_clock_that_differs_by_the_offset_causes_no_slewing() {
        let mut clock = Clock { offset: TimeOffset::ZERO.plus_millis(-4_000), ..Clock::default() };
        clock.observe(Timestamp(5_000_000), ms(0));
        assert_eq!(clock.now(ms(1_000), ms(2_000)), Timestamp(6_000_000));
    }

    proptest! {
        #[test]
        fn never_runs_backwards(
            steps in prop::collection::vec((0u64..50_000, 0u64..10_000_000), 1..200)
        ) {
            let mut clock = Clock::default();
            let (mut monotonic, mut last) = (Duration::ZERO, Timestamp(0));
            for (step, wall) in steps {
                monotonic += Duration::from_micros(step);
                let now = clock.now(monotonic, Duration::from_micros(wall));
                prop_assert!(now >= last);
                last = now;
            }
        }
    }
}
