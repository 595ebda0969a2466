//! What the log is doing, as elections and replication need to know it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::core::consensus::election::timeouts::Timeouts;
use crate::support::env::{Watch, WatchSender, watch};

/// Follows the writes that openraft gives to the log, and times them. Clones share the state.
#[derive(Clone)]
pub(crate) struct LogActivity(Arc<Shared>);

struct Shared {
    timeouts: Timeouts,
    state: Mutex<State>,
    end: (WatchSender<u64>, Watch<u64>),
}

#[derive(Default)]
struct State {
    unfinished: usize,
    /// When the oldest unfinished write began to be worked on.
    working_since: Duration,
    is_saving_vote: bool,
    vote_saved_at: Option<Duration>,
    committed: u64,
}

impl LogActivity {
    pub fn new(timeouts: Timeouts) -> LogActivity {
        LogActivity(Arc::new(Shared { timeouts, state: Mutex::default(), end: watch(0) }))
    }

    /// Records that a write was queued.
    pub fn began(&self, now: Duration) {
        let mut state = self.0.state.lock();
        if state.unfinished == 0 {
            state.working_since = now;
        }
        state.unfinished += 1;
    }

    /// Records that the oldest write has finished, after this many `syncs`.
    pub fn finished(&self, syncs: u32, now: Duration) {
        let mut state = self.0.state.lock();
        let took = now.saturating_sub(state.working_since);
        state.working_since = now;
        state.unfinished = state.unfinished.saturating_sub(1);
        drop(state);
        self.0.timeouts.synced(took / syncs);
    }

    /// Records that the saving of a vote has begun.
    pub fn vote_began(&self, now: Duration) {
        self.began(now);
        self.0.state.lock().is_saving_vote = true;
    }

    /// Records that the vote is saved, after this many `syncs`.
    pub fn vote_finished(&self, syncs: u32, now: Duration) {
        self.finished(syncs, now);
        let mut state = self.0.state.lock();
        state.is_saving_vote = false;
        state.vote_saved_at = Some(now);
    }

    /// When this run of the node last saved a vote. While it is saving one, that is `now`.
    pub fn voted_at(&self, now: Duration) -> Option<Duration> {
        let state = self.0.state.lock();
        if state.is_saving_vote { Some(now) } else { state.vote_saved_at }
    }

    /// Whether a write is unfinished.
    pub fn is_writing(&self) -> bool {
        self.0.state.lock().unfinished > 0
    }

    /// For how long the disk has had work and finished none.
    pub fn busy_for(&self, now: Duration) -> Duration {
        let state = self.0.state.lock();
        if state.unfinished > 0 { now.saturating_sub(state.working_since) } else { Duration::ZERO }
    }

    /// For how long the disk has had no work from the log.
    pub fn idle_for(&self, now: Duration) -> Duration {
        let state = self.0.state.lock();
        if state.unfinished > 0 { Duration::ZERO } else { now.saturating_sub(state.working_since) }
    }

    /// [`LogActivity::busy_for`], if that is so long that the disk counts as hung.
    pub fn hung_for(&self, now: Duration) -> Option<Duration> {
        Some(self.busy_for(now)).filter(|time| *time >= self.0.timeouts.current().disk_stall())
    }

    /// Records that the entries up to `index` are committed.
    pub fn commit(&self, index: u64) {
        self.0.state.lock().committed = index;
    }

    /// The index that was committed last. openraft's metrics lag behind it while a vote is synced.
    pub fn committed(&self) -> u64 {
        self.0.state.lock().committed
    }

    /// Records that the log now ends before the index `end`.
    pub fn appended(&self, end: u64) {
        self.0.end.0.set(end);
    }

    /// Watches the index after the entry that was appended last.
    pub fn end(&self) -> Watch<u64> {
        self.0.end.1.clone()
    }
}
