//! Notices a node that exchanges heartbeats and does not do its work, and makes such a leader give way.
//!
//! A wrong MTU, for example, passes heartbeats and loses entries. Any bytes of entries that arrive count as
//! progress, so a narrow link is no stall. Nor is a slow disk, until it counts as hung.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{LogIdOptionExt, ServerState};
use parking_lot::Mutex;

use super::timer::is_majority;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::replica::Replica;
use crate::core::storage::write_probe;
use crate::support::env::disk::Disk;
use crate::support::log::{debug, info, warn};
use crate::support::planted::{Bug, planted};
use crate::types::NodeId;
use crate::types::unstable::NodeTrouble;

const CHECK_EVERY: Duration = Duration::from_millis(250);

/// While the log is idle, a node writes to its disk this often, to notice if it hangs.
const PROBE_EVERY: Duration = Duration::from_secs(10);

/// A handover within this time of the last one shows that the last one has not helped.
const REPEAT_WITHIN: Duration = Duration::from_secs(600);

/// Each such handover doubles the wait for the next, up to this many times.
const DOUBLINGS_MAX: u32 = 4;

/// What a node has failed to do, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stall {
    pub work: Work,
    pub time: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Write,
    Commit,
    Receive,
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.work {
            Work::Write => "the disk has finished no write",
            Work::Commit => "this leader has committed nothing",
            Work::Receive => "the leader's heartbeats arrive, but its entries have not",
        };
        f.write_str(&NodeTrouble::Stalled.because(format!("{what} for {} s", self.time.as_secs())))
    }
}

/// What the watch shares with the rest of the replica.
#[derive(Default)]
pub(crate) struct StallState {
    found: Mutex<Option<Stall>>,
    received_bytes: AtomicU64,
    gave_way_at: Mutex<Option<Duration>>,
    /// When the probe of the disk began that has not ended.
    probing_since: Mutex<Option<Duration>>,
}

impl StallState {
    /// Counts bytes of entries or of a snapshot that have arrived.
    pub fn received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// When this node last handed over because it was stalled.
    pub fn gave_way_at(&self) -> Option<Duration> {
        *self.gave_way_at.lock()
    }
}

/// Work that waits. Any change of this is progress.
#[derive(Clone, Copy, PartialEq)]
struct Waiting {
    work: Work,
    term: u64,
    committed: Option<u64>,
    bytes: u64,
}

impl<E: RaftRuntime> Replica<E> {
    /// Why this node does not do its work, if it does not.
    pub(crate) fn stall(&self) -> Option<Stall> {
        *self.stall_state().found.lock()
    }

    /// For how long this node has been waiting for a write to its log.
    pub(crate) fn disk_wait(&self) -> Duration {
        self.log_activity().busy_for(self.env().monotonic())
    }

    /// Runs until it is dropped.
    pub(in crate::core::consensus) async fn watch_for_stalls(self) {
        let mut waiting = None;
        let mut since = Duration::ZERO;
        let mut doublings = 0;
        loop {
            self.env().sleep(CHECK_EVERY).await;
            let now = self.env().monotonic();
            if std::mem::replace(&mut waiting, self.waiting()) != waiting {
                since = now;
            }
            let limit = self.times().replication_stall();
            let stall = match self.log_activity().hung_for(now).or_else(|| self.probe_hung_for(now))
            {
                Some(time) => Some(Stall { work: Work::Write, time }),
                None => waiting
                    .map(|waiting| Stall { work: waiting.work, time: now.saturating_sub(since) })
                    .filter(|stall| stall.time >= limit),
            };
            self.report(stall);

            if self.stall_state().gave_way_at().is_some_and(|at| now > at + REPEAT_WITHIN) {
                doublings = 0;
            }
            let is_due = stall.is_some_and(|stall| stall.time >= limit * (1 << doublings));
            if is_due && self.give_way().await {
                doublings = DOUBLINGS_MAX.min(doublings + 1);
            }
        }
    }

    /// Writes to the disk while the log does not. Runs until it is dropped.
    pub(in crate::core::consensus) async fn probe_disk(self, disk: Arc<dyn Disk>) {
        loop {
            self.env().sleep(PROBE_EVERY).await;
            let now = self.env().monotonic();
            if self.log_activity().idle_for(now) < PROBE_EVERY {
                continue;
            }
            *self.stall_state().probing_since.lock() = Some(now);
            let disk = disk.clone();
            // What an error means is decided when the log meets it.
            if let Some(Err(error)) = self.env().blocking(move || write_probe(&*disk)).await {
                debug!(%error, "a probe of the disk has failed");
            }
            *self.stall_state().probing_since.lock() = None;
        }
    }

    fn probe_hung_for(&self, now: Duration) -> Option<Duration> {
        let time = now.saturating_sub((*self.stall_state().probing_since.lock())?);
        Some(time).filter(|time| *time >= self.times().disk_stall())
    }

    /// The work that waits although neither heartbeats nor the local disk are missing.
    fn waiting(&self) -> Option<Waiting> {
        if !self.has_lease() || self.log_activity().is_writing() {
            return None;
        }
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let (work, wanted, bytes) = if metrics.state == ServerState::Leader {
            let voters = metrics.membership_config.membership().voter_ids();
            let delivered = voters.map(|id| self.links().delivered_bytes(NodeId(id))).sum();
            (Work::Commit, metrics.last_log_index, delivered)
        } else {
            let received = self.stall_state().received_bytes.load(Ordering::Relaxed);
            (Work::Receive, metrics.cluster_committed.index(), received)
        };
        let committed = metrics.local_committed.index();
        (committed < wanted).then_some(Waiting {
            work,
            term: metrics.current_term,
            committed,
            bytes,
        })
    }

    fn report(&self, stall: Option<Stall>) {
        let before = std::mem::replace(&mut *self.stall_state().found.lock(), stall);
        match (before, stall) {
            (None, Some(stall)) => warn!("{stall}"),
            (Some(_), None) => info!("this node is no longer stalled"),
            _ => {}
        }
    }

    /// Hands over, if this node leads and the others can elect a leader without its vote. The successor
    /// may lack the last entries and decline. Heartbeats end all the same, so an election follows.
    async fn give_way(&self) -> bool {
        let mut others = self.heard_within(self.patience());
        others.remove(&self.me().0);
        if !is_majority(&self.membership(), &others) || planted(Bug::StalledLeaderStays) {
            return false;
        }
        let Some(successor) = self.successor() else { return false };
        warn!(%successor, "this leader is stalled; handing over");
        *self.stall_state().gave_way_at.lock() = Some(self.env().monotonic());
        self.raft().trigger().transfer_leader(successor.0).await.is_ok()
    }
}
