//! The time limits of consensus. They follow from the configured [`Timing`], and stretch with the
//! delays that this node measures.
//!
//! | limit | stretched by |
//! |---|---|
//! | the lease of a leader | round trips to a majority, and waits for a processor |
//! | the silence that ends a leader, and the limits of requests | those, and late heartbeats |
//! | the time that an election gets | all of those, slow syncs, and elections that failed |
//!
//! Syncs stretch only elections, because heartbeats do not wait for a disk. Reads ask a majority, so
//! safety does not depend on any of these times, nor on nodes having equal ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::samples::Samples;
use crate::core::consensus::raft::config::Timing;
use crate::support::env::Runtime;
use crate::support::metrics::Histogram;
use crate::support::planted::{Bug, planted};

/// The most by which the lease and the silence are stretched. It bounds how long a hung leader stays.
pub(crate) const STRETCH_MAX: u32 = 16;
/// The most by which the time of an election is stretched.
const ELECTION_STRETCH_MAX: f64 = 128.0;
/// A lease lasts this many delays: a heartbeat's answer is renewed after two round trips.
const DELAYS_PER_LEASE: f64 = 3.0;
/// The longest time of an election is this many syncs. The shortest covers two saved votes.
const SYNCS_PER_ELECTION: f64 = 8.0;
/// A slow sync that has not recurred counts as this long at most: the disk has only paused.
const SINGLE_SYNC_MAX: Duration = Duration::from_secs(1);
/// Each failed election doubles the time of the next, up to this many times.
const DOUBLINGS_MAX: u32 = 3;
/// A disk that has finished nothing for this long counts as hung, at the default timing.
const DISK_STALL_MAX: Duration = Duration::from_secs(10);

/// Entries that make no progress for this long and two elections are stalled, at the default timing.
const REPLICATION_STALL_MAX: Duration = Duration::from_secs(6);

/// Why timing is stretched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Network,
    Processor,
    Heartbeats,
    Disk,
    Elections,
}

impl Cause {
    pub const ALL: [Cause; 5] =
        [Cause::Network, Cause::Processor, Cause::Heartbeats, Cause::Disk, Cause::Elections];

    /// Its name in metrics and reports.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Network => "network",
            Cause::Processor => "processor",
            Cause::Heartbeats => "heartbeats",
            Cause::Disk => "disk",
            Cause::Elections => "elections",
        }
    }
}

/// A lasting stretch of the timing, with its greatest cause.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Stretch {
    pub factor: f64,
    pub cause: Cause,
    /// The measured delay; zero for failed elections.
    pub delay: Duration,
}

impl fmt::Display for Stretch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.delay.as_millis();
        // A slight stretch must not be rounded to none.
        write!(f, "timing is stretched {:.1} times, because ", self.factor.max(1.1))?;
        match self.cause {
            Cause::Network => write!(f, "a round trip to a majority takes {ms} ms"),
            Cause::Processor => write!(f, "the node waits {ms} ms or more for a processor"),
            Cause::Heartbeats => write!(f, "the leader's heartbeats arrive {ms} ms or more apart"),
            Cause::Disk => write!(f, "a sync of the disk takes {ms} ms"),
            Cause::Elections => write!(f, "elections fail although a majority answers"),
        }
    }
}

/// The time limits at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Times {
    timing: Timing,
    lease_factor: f64,
    silence_factor: f64,
    election_factor: f64,
    /// The shortest recent round trip to a majority: the latency of the links themselves.
    pub round_trip: Duration,
    /// Set if delays recur. A single one stretches the limits briefly, and is not reported.
    pub stretch: Option<Stretch>,
}

impl Times {
    /// The interval between a leader's heartbeats.
    pub fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.timing.heartbeat_ms)
    }

    /// For this long after contact, a leader and its followers refuse to elect another.
    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.timing.election_max_ms).mul_f64(self.lease_factor)
    }

    /// How long a leader or a majority may be silent before it counts as lost.
    pub fn patience(&self) -> Duration {
        self.timing.patience().mul_f64(self.silence_factor)
    }

    /// The silence of its leader after which a follower campaigns.
    pub fn silence(&self, random: u64) -> Duration {
        let leases = if planted(Bug::SilenceWaitedOut) { 3 } else { 1 };
        let lease = Duration::from_millis(leases * self.timing.election_max_ms);
        (lease + self.drawn(random)).mul_f64(self.silence_factor)
    }

    /// The time that an election gets before the next one begins.
    pub fn election(&self, random: u64) -> Duration {
        self.drawn(random).mul_f64(self.election_factor)
    }

    /// How long a disk may finish nothing before it counts as hung.
    pub fn disk_stall(&self) -> Duration {
        self.scale(DISK_STALL_MAX)
    }

    /// How long entries may make no progress. The time of the elections allows for slow disks.
    pub fn replication_stall(&self) -> Duration {
        self.scale(REPLICATION_STALL_MAX) + 2 * self.election(0)
    }

    /// Adapts a limit for an exchange with a peer, which was chosen for the default timing.
    pub fn scale(&self, limit: Duration) -> Duration {
        let configured = self.timing.patience().div_duration_f64(Timing::default().patience());
        limit.mul_f64(self.silence_factor * configured.max(1.0))
    }

    fn drawn(&self, random: u64) -> Duration {
        let Timing { election_min_ms, election_max_ms, .. } = self.timing;
        let spread = election_max_ms.saturating_sub(election_min_ms).max(1);
        Duration::from_millis(election_min_ms + random % spread)
    }
}

/// The delays that a node has measured.
#[derive(Default)]
struct Delays {
    round_trips: BTreeMap<u64, Samples>,
    /// The other voters, and how many of them make a majority with this node.
    voters: BTreeSet<u64>,
    needed: usize,
    scheduling: Samples,
    heartbeat_gaps: Samples,
    syncs: Samples,
    failed_elections: u32,
}

impl Delays {
    fn times(&self, timing: Timing, now: Duration) -> Times {
        let lease = Duration::from_millis(timing.election_max_ms);
        let factor = |cause, delay: Duration| match cause {
            Cause::Elections => f64::from(1 << self.failed_elections.min(DOUBLINGS_MAX)),
            Cause::Disk => {
                (SYNCS_PER_ELECTION * delay.div_duration_f64(lease)).min(ELECTION_STRETCH_MAX)
            }
            _ => (DELAYS_PER_LEASE * delay.div_duration_f64(lease)).min(STRETCH_MAX.into()),
        };
        let delay = |cause, estimate: fn(&Samples, Duration) -> Duration| match cause {
            Cause::Network => self.to_majority(|samples| estimate(samples, now)),
            Cause::Processor => estimate(&self.scheduling, now),
            // One long gap is a fault that has ended, and says nothing about the next.
            Cause::Heartbeats => self.heartbeat_gaps.recurring(now),
            Cause::Disk => {
                estimate(&self.syncs, now).min(self.syncs.recurring(now).max(SINGLE_SYNC_MAX))
            }
            Cause::Elections => Duration::ZERO,
        };
        let of = |cause| factor(cause, delay(cause, Samples::expected)).max(1.0);
        let lease_factor = of(Cause::Network).max(of(Cause::Processor));
        let silence_factor = lease_factor.max(of(Cause::Heartbeats));
        let election_factor = silence_factor.max(of(Cause::Disk)) * of(Cause::Elections);
        let stretches = Cause::ALL.into_iter().map(|cause| {
            let delay = delay(cause, Samples::recurring);
            Stretch { factor: factor(cause, delay), cause, delay }
        });
        Times {
            timing,
            lease_factor,
            silence_factor,
            election_factor: election_factor.min(ELECTION_STRETCH_MAX),
            round_trip: self.to_majority(|samples| samples.shortest(now)),
            stretch: stretches
                .filter(|stretch| stretch.factor > 1.0)
                .max_by(|one, other| one.factor.total_cmp(&other.factor)),
        }
    }

    /// The round trip to the fastest majority, so that one distant voter stretches nothing.
    fn to_majority(&self, estimate: impl Fn(&Samples) -> Duration) -> Duration {
        let answering = self.voters.iter().filter_map(|id| self.round_trips.get(id));
        let mut round_trips: Vec<_> = answering.map(estimate).collect();
        round_trips.sort_unstable();
        round_trips.into_iter().take(self.needed).next_back().unwrap_or_default()
    }
}

/// Collects delays, and gives the current [`Times`]. Clones share them.
#[derive(Clone)]
pub(crate) struct Timeouts(Arc<Shared>);

struct Shared {
    timing: Timing,
    now: Box<dyn Fn() -> Duration + Send + Sync>,
    state: Mutex<State>,
    latencies: Latencies,
}

/// The times of this node's work, for the metrics.
#[derive(Default)]
pub(crate) struct Latencies {
    /// From the proposal of an entry until it is applied.
    pub commits: Histogram,
    pub syncs: Histogram,
}

#[derive(Default)]
struct State {
    delays: Delays,
    /// The latest result and its timestamp, unless a delay has changed it.
    computed: Option<(Times, Duration)>,
}

impl fmt::Debug for Timeouts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.current().fmt(f)
    }
}

impl Timeouts {
    pub fn new(timing: Timing, env: impl Runtime) -> Timeouts {
        let now = Box::new(move || env.monotonic());
        Timeouts(Arc::new(Shared {
            timing,
            now,
            state: Mutex::default(),
            latencies: Latencies::default(),
        }))
    }

    pub fn latencies(&self) -> &Latencies {
        &self.0.latencies
    }

    /// The limits that apply now.
    pub fn current(&self) -> Times {
        let now = (self.0.now)();
        let mut state = self.0.state.lock();
        match state.computed {
            Some((times, at)) if now < at + times.heartbeat() => times,
            _ => {
                let times = state.delays.times(self.0.timing, now);
                state.computed = Some((times, now));
                times
            }
        }
    }

    /// The shortest recent round trip to `peer`; zero if none is known.
    pub fn round_trip_to(&self, peer: u64) -> Duration {
        let state = self.0.state.lock();
        let samples = state.delays.round_trips.get(&peer);
        samples.map_or(Duration::ZERO, |samples| samples.shortest((self.0.now)()))
    }

    /// Names the voters, of which this node is `me`.
    pub fn set_voters(&self, me: u64, mut voters: BTreeSet<u64>) {
        let majority = voters.len() / 2 + 1;
        let needed = majority - usize::from(voters.remove(&me));
        self.change(|delays| {
            delays.voters = voters;
            delays.needed = needed;
        });
    }

    /// Records the round trip of a request that waited for no disk.
    pub fn answered(&self, peer: u64, took: Duration) {
        self.add(took, |delays| delays.round_trips.entry(peer).or_default());
    }

    /// Records that `peer` did not answer. Its earlier round trips no longer count.
    pub fn unanswered(&self, peer: u64) {
        self.change(|delays| drop(delays.round_trips.remove(&peer)));
    }

    /// Records that a timer fired late. A pause of the process counts as one lease at most.
    pub fn woke_late(&self, by: Duration) {
        self.add(by.min(self.current().lease()), |delays| &mut delays.scheduling);
    }

    /// Records the time between two heartbeats, as one lease at most. An outage does not count: a
    /// leader without a majority pauses so that its followers campaign, and they must not adapt to that.
    pub fn heartbeat_after(&self, time: Duration) {
        let patience = self.current().patience();
        if time < patience {
            self.add(time.min(patience / 2), |delays| &mut delays.heartbeat_gaps);
        }
    }

    /// Records the time of one sync.
    pub fn synced(&self, took: Duration) {
        self.0.latencies.syncs.observe(took);
        self.add(took, |delays| &mut delays.syncs);
    }

    /// Records how many elections of this node have failed in a row.
    pub fn set_failed_elections(&self, count: u32) {
        self.change(|delays| delays.failed_elections = count);
    }

    /// Forgets the round trips, when this node has found a leader and measures them no longer.
    pub fn follow(&self) {
        self.change(|delays| delays.round_trips.clear());
    }

    fn add(&self, delay: Duration, of: impl FnOnce(&mut Delays) -> &mut Samples) {
        let slot = Duration::from_millis(self.0.timing.heartbeat_ms) / 2;
        let mut state = self.0.state.lock();
        if of(&mut state.delays).add(delay, (self.0.now)(), slot) {
            state.computed = None;
        }
    }

    fn change(&self, change: impl FnOnce(&mut Delays)) {
        let mut state = self.0.state.lock();
        change(&mut state.delays);
        state.computed = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::env::testing::TestTime;

    const NOW: Duration = Duration::from_secs(10);

    /// `count` samples of `ms`, the last of them at [`NOW`].
    fn samples(count: u32, ms: u64) -> Samples {
        let step = Duration::from_millis(80);
        let mut samples = Samples::default();
        for before in (0..count).rev() {
            samples.add(Duration::from_millis(ms), NOW - before * step, step);
        }
        samples
    }

    fn with_round_trips(to_others: [u64; 2]) -> Delays {
        let round_trips = (2..).zip(to_others.map(|ms| samples(5, ms))).collect();
        Delays { round_trips, voters: [2, 3].into(), needed: 1, ..Delays::default() }
    }

    #[test]
    fn a_slight_stretch_is_rounded_up() {
        let stretch = Stretch { factor: 1.02, cause: Cause::Disk, delay: Duration::ZERO };
        assert!(stretch.to_string().contains("stretched 1.1 times"), "{stretch}");
    }

    #[test]
    fn late_heartbeats_stretch_the_silence_and_outages_do_not() {
        let silence_after = |gap_ms| {
            let time = TestTime::default();
            let timeouts = Timeouts::new(Timing::default(), time.clone());
            for _ in 0..5 {
                time.advance(gap_ms);
                timeouts.heartbeat_after(Duration::from_millis(gap_ms));
            }
            timeouts.current().silence(0).as_millis()
        };
        assert_eq!([80, 500, 2_000].map(silence_after), [750, 2_250, 750]);
    }

    #[test]
    fn each_delay_stretches_only_the_limits_that_it_concerns() {
        let quick = Delays::default;
        // The lease, the shortest silence and the shortest election in ms, and the reported cause.
        for (delays, limits, cause) in [
            (quick(), [500, 750, 250], None),
            (with_round_trips([70, 70]), [500, 750, 250], None),
            (with_round_trips([1, 900]), [500, 750, 250], None),
            (with_round_trips([500, 900]), [1500, 2250, 750], Some(Cause::Network)),
            (Delays { syncs: samples(5, 1000), ..quick() }, [500, 750, 4000], Some(Cause::Disk)),
            (Delays { syncs: samples(1, 1000), ..quick() }, [500, 750, 4000], None),
            (Delays { syncs: samples(1, 5000), ..quick() }, [500, 750, 4000], None),
            (Delays { syncs: samples(3, 2000), ..quick() }, [500, 750, 8000], Some(Cause::Disk)),
            (Delays { heartbeat_gaps: samples(1, 500), ..quick() }, [500, 750, 250], None),
            (
                Delays { heartbeat_gaps: samples(3, 500), ..quick() },
                [500, 2250, 750],
                Some(Cause::Heartbeats),
            ),
            (
                Delays { scheduling: samples(3, 60_000), ..quick() },
                [8000, 12_000, 4000],
                Some(Cause::Processor),
            ),
            (Delays { failed_elections: 40, ..quick() }, [500, 750, 2000], Some(Cause::Elections)),
        ] {
            let times = delays.times(Timing::default(), NOW);
            let found = [times.lease(), times.silence(0), times.election(0)];
            assert_eq!(found, limits.map(Duration::from_millis), "{times:?}");
            assert_eq!(times.stretch.map(|stretch| stretch.cause), cause);
        }
    }
}
