//! Measures how long the log's syncs take.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The syncs of appended entries since the log was opened, in real time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncTimes {
    /// The number of finished syncs.
    pub count: u64,
    /// The time that they took.
    pub total: Duration,
    /// How long the sync in progress has taken so far; zero if there is none.
    pub unfinished: Duration,
}

/// The finished syncs, and the start of the one in progress.
#[derive(Default)]
pub(super) struct SyncTimer(Mutex<(SyncTimes, Option<Instant>)>);

impl SyncTimer {
    /// Runs and times a sync.
    pub fn time<T>(&self, sync: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        self.0.lock().1 = Some(began);
        let result = sync();
        let (times, running) = &mut *self.0.lock();
        times.count += 1;
        times.total += began.elapsed();
        *running = None;
        result
    }

    pub fn times(&self) -> SyncTimes {
        let (times, running) = *self.0.lock();
        SyncTimes { unfinished: running.map_or(Duration::ZERO, |began| began.elapsed()), ..times }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_is_visible_before_it_ends() {
        let timer = SyncTimer::default();
        let during = timer.time(|| {
            std::iter::repeat_with(|| timer.times()).find(|times| !times.unfinished.is_zero())
        });
        let (during, after) = (during.unwrap(), timer.times());
        assert_eq!((during.count, after.count, after.unfinished), (0, 1, Duration::ZERO));
        assert!(after.total >= during.unfinished);
    }
}
