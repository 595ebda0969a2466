//! When closed loops may publish, and when they stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use super::pace::Pace;
use crate::args::BenchLength;

/// The default duration.
const SECONDS: f64 = 10.0;
/// The longest run.
pub const RUN_SECONDS_MAX: f64 = 86_400.0;

/// Shared by all connections of a run.
pub struct Goal {
    /// Events still to be sent.
    left: AtomicU64,
    deadline: Option<Instant>,
    /// The consumer that publishing must not outrun.
    pub pace: Option<Arc<Pace>>,
}

impl Goal {
    /// A run that begins now.
    pub fn new(length: &BenchLength, pace: Option<Arc<Pace>>) -> Arc<Goal> {
        let seconds = length.seconds.or(length.count.is_none().then_some(SECONDS));
        let time = seconds.map(|s| Duration::from_secs_f64(s.clamp(0.0, RUN_SECONDS_MAX)));
        let left = AtomicU64::new(length.count.unwrap_or(u64::MAX));
        Arc::new(Goal { left, deadline: time.map(|time| Instant::now() + time), pace })
    }

    /// Reserves up to `wanted` events. Only a caller with nothing `in_flight` waits for the consumer,
    /// and for that caller 0 means that the run is over.
    pub async fn take(&self, wanted: u64, in_flight: u64) -> u64 {
        let Some(pace) = &self.pace else { return self.reserve(wanted) };
        let allowed = pace.allow(wanted, in_flight == 0).await;
        let taken = self.reserve(allowed);
        if taken < allowed {
            pace.end();
        }
        taken
    }

    fn reserve(&self, wanted: u64) -> u64 {
        if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return 0;
        }
        let taken = self.left.fetch_update(Relaxed, Relaxed, |left| Some(left - left.min(wanted)));
        taken.map_or(0, |left| left.min(wanted))
    }
}
