//! Decides when to build a snapshot and how far to purge the log.
//!
//! A snapshot is due when the entries applied since the last one exceed a number of bytes, which
//! rises with the state's size. The log is then purged up to the *older* of the two retained
//! snapshots, so that the older snapshot and the log can rebuild the state if the newer one is lost.
//!
//! The older snapshot's data thus stays until two more snapshots are built, which may never happen
//! after a large backlog was consumed. An idle node therefore builds them anyway if that frees
//! enough space; with no new entries, it copies the last snapshot. A node whose disk is short does
//! not wait to be idle and accepts a smaller gain, because an early snapshot is a small one. Nor does a node
//! wait that needs the snapshots for its memory, or to leave a damaged file.
//!
//! The log after a snapshot that is being sent is also kept, up to a limit. Otherwise the follower
//! would need another snapshot as soon as this one arrived. So is the log that an archive lacks.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::errors::Fatal as RaftFatal;

use super::build::oldest_retained;
use super::pages::live_pages;
use crate::core::consensus::raft::config::{RaftRuntime, Types};
use crate::core::consensus::raft::instance::Raft;
use crate::core::consensus::shared_state::SharedState;
use crate::support::log::warn;

type Fatal<E> = RaftFatal<Types<E>>;

/// Interval between checks for reclaimable space. It doubles after each attempt that freed nothing.
const TIDY_EVERY: Duration = Duration::from_secs(5);
/// Upper bound of that interval: the remaining data may be live, only fragmented.
const TIDY_EVERY_MAX: Duration = Duration::from_secs(600);
/// [`TIDY_EVERY`] for a disk that is short.
const SHORT_DISK_EVERY: Duration = Duration::from_secs(1);
/// [`TIDY_EVERY_MAX`] for a disk that is short.
const SHORT_DISK_EVERY_MAX: Duration = Duration::from_secs(5);
/// On a disk that is short, the waste that justifies a snapshot is divided by this.
const SHORT_DISK_DIVISOR: u64 = 8;
/// Interval between requests for a snapshot that stays due. openraft ignores requests until it has
/// seen the previous snapshot finish.
const DUE_EVERY: Duration = Duration::from_millis(100);
/// A node is idle if it applied at most this many bytes a second since the last check.
const QUIET_BYTES_PER_S: u64 = 16 << 10;

/// Decides when snapshots are built and the log is purged.
pub(crate) struct SnapshotScheduler<E: RaftRuntime> {
    pub raft: Raft<E>,
    pub shared: Arc<SharedState>,
    /// Waste on the disk beyond this is worth a snapshot.
    pub waste_max: u64,
    pub env: E,
}

/// The figures of the last check, and the time until the next.
#[derive(Default)]
struct LastCheck {
    applied_bytes: u64,
    wasted_bytes: u64,
    /// The most bytes that were retained since `removed_at`.
    peak_bytes: u64,
    /// The index by which many events had last been removed.
    removed_at: u64,
    again_in: Duration,
}

impl<E: RaftRuntime> SnapshotScheduler<E> {
    /// Runs until openraft stops.
    pub async fn run(self) {
        let applied_bytes = self.shared.applied_bytes();
        let mut last_check = LastCheck {
            applied_bytes,
            peak_bytes: self.shared.payloads.store.bytes(),
            again_in: TIDY_EVERY,
            ..LastCheck::default()
        };
        let mut leftovers = self.shared.payloads.store.leftovers();
        loop {
            let due = self.shared.is_due();
            let wait = if due { DUE_EVERY } else { last_check.again_in };
            let asked = tokio::select! { biased;
                () = self.shared.snapshot_done.notified() => self.purge().await,
                () = self.shared.snapshot_due.notified() => self.raft.trigger().snapshot().await,
                () = self.shared.space_wanted.notified() => self.tidy(&mut last_check).await,
                _ = leftovers.wait_for(|names| !names.is_empty()) => self.clear().await,
                () = self.env.sleep(wait) => match due {
                    true => self.raft.trigger().snapshot().await,
                    false => self.tidy(&mut last_check).await,
                },
            };
            if asked.is_err() {
                return;
            }
        }
    }

    async fn purge(&self) -> Result<(), Fatal<E>> {
        let Some(oldest) = oldest_retained(&self.shared.payloads.store) else { return Ok(()) };
        let kept =
            [self.shared.log_kept_after(), self.shared.log_kept_for_archives(self.env.wall())];
        self.raft.trigger().purge_log(kept.into_iter().flatten().fold(oldest, u64::min)).await
    }

    /// Deletes files that were kept only for a pinned snapshot.
    async fn clear(&self) -> Result<(), Fatal<E>> {
        let store = self.shared.payloads.store.clone();
        if let Some(Err(error)) = self.env.blocking(move || store.clear_leftovers()).await {
            warn!(%error, "cannot delete unused files; they stay until the next start");
        }
        Ok(())
    }

    /// Whether snapshots would free enough. Sets the time of the next check.
    fn is_worth_tidying(&self, last_check: &mut LastCheck) -> bool {
        let store = &self.shared.payloads.store;
        let covered = oldest_retained(store).unwrap_or(0);
        let is_short = self.shared.is_disk_short();
        let is_wanted = covered < self.shared.wanted_index.load(Ordering::Relaxed);
        let (every, every_max, worth) = if is_short || is_wanted {
            (SHORT_DISK_EVERY, SHORT_DISK_EVERY_MAX, self.waste_max / SHORT_DISK_DIVISOR)
        } else {
            (TIDY_EVERY, TIDY_EVERY_MAX, self.waste_max)
        };
        // The estimate of waste does not show a removal beside much that is retained.
        let needed = self.shared.needed_bytes();
        last_check.peak_bytes = last_check.peak_bytes.max(needed);
        if last_check.peak_bytes - needed > worth {
            last_check.peak_bytes = needed;
            last_check.removed_at = self.shared.read().applied();
        }
        let pages = live_pages(&self.shared.read());
        let wasted = self.shared.wasted_bytes() + store.page_bytes(&|page| !pages.contains(&page));
        let bytes = self.shared.applied_bytes();
        let fresh = bytes - std::mem::replace(&mut last_check.applied_bytes, bytes);
        let is_quiet = fresh <= QUIET_BYTES_PER_S * last_check.again_in.as_secs();
        let has_gained = wasted < std::mem::replace(&mut last_check.wasted_bytes, wasted);
        let has_waste = wasted > worth || covered < last_check.removed_at;
        let is_worth = is_wanted || (has_waste && (is_quiet || is_short));
        last_check.again_in =
            if has_gained || !is_worth { every } else { every_max.min(last_check.again_in * 2) };
        is_worth
    }

    async fn tidy(&self, last_check: &mut LastCheck) -> Result<(), Fatal<E>> {
        if !self.is_worth_tidying(last_check) {
            return Ok(());
        }
        let store = self.shared.payloads.store.clone();
        let applied = self.shared.read().applied();
        let are_alike = store.are_snapshots_alike();
        if store.current().is_none_or(|current| current.last.index < applied)
            || (are_alike && self.shared.has_survivors_left.load(Ordering::Relaxed))
        {
            return self.raft.trigger().snapshot().await;
        }
        if !are_alike && let Some(Err(error)) = self.env.blocking(move || store.double()).await {
            warn!(%error, "compaction failed: disk space will be freed later");
        }
        // Entries may also have been kept for a slow member.
        self.purge().await
    }
}
