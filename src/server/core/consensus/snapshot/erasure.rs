//! Removes deleted events from this node's files within a set time, also on a quiet cluster.
//!
//! Ordinary snapshots keep a segment that is half live, and a purge keeps the log's newest database. So twice
//! in that time, a pass begins new log files, builds a snapshot, gives up the previous one, rewrites each
//! segment that has a dead event, and purges the log. What was deleted before a pass began is gone at its end.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::raft::instance::Raft;
use crate::core::consensus::shared_state::SharedState;
use crate::core::storage::{EventStore, StorageError};
use crate::support::log::warn;

/// The longest time to the first pass, so that a node that is often restarted erases too.
const FIRST_PASS_MAX: Duration = Duration::from_secs(3600);
/// The longest time until a failed pass is repeated, and that a pass waits for a snapshot or a purge.
const RETRY_MAX: Duration = Duration::from_secs(600);
/// The longest time that followers get to fetch the entries that are about to be purged.
const FOLLOWER_WAIT_MAX: Duration = Duration::from_secs(10);
/// How often a pass asks again for a snapshot or a purge.
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// The segments that are rewritten at a time. No snapshot can be completed meanwhile.
const SEGMENTS_PER_STEP: usize = 8;

pub(crate) struct Eraser<E: RaftRuntime> {
    pub raft: Raft<E>,
    pub shared: Arc<SharedState>,
    /// The setting `erase_within`.
    pub within: Duration,
    pub env: E,
}

impl<E: RaftRuntime> Eraser<E> {
    pub async fn run(self) {
        let interval = self.within / 2;
        let mut pause = interval.min(FIRST_PASS_MAX);
        loop {
            self.env.sleep(pause).await;
            let began = self.env.monotonic();
            let date = self.env.wall();
            pause = match self.pass().await {
                Ok(()) => {
                    self.shared.erased_at_s.store(date.as_secs(), Ordering::Relaxed);
                    interval.saturating_sub(self.env.monotonic().saturating_sub(began))
                }
                Err(why) => {
                    warn!(why, "deleted events stay in this node's files for now");
                    (self.within / 8).min(RETRY_MAX)
                }
            };
        }
    }

    async fn pass(&self) -> Result<(), String> {
        let payloads = &self.shared.payloads;
        let last = payloads.log.begin_new_files();
        self.env.sleep((self.within / 16).min(FOLLOWER_WAIT_MAX)).await;
        let deadline = self.env.monotonic() + RETRY_MAX;
        while payloads.store.current().is_none_or(|current| current.last.index < last) {
            if self.shared.read().applied() >= last {
                self.raft.trigger().snapshot().await.map_err(|error| error.to_string())?;
            }
            self.pause_before(deadline, "no snapshot could be built").await?;
        }
        let names = self.on_disk(EventStore::begin_erasure).await?;
        for step in names.chunks(SEGMENTS_PER_STEP) {
            let step = step.to_vec();
            self.on_disk(move |store| store.rewrite(&step)).await?;
        }
        let spill = payloads.spill.clone();
        self.env.blocking(move || spill.leave_all_up_to(last)).await;

        let deadline = self.env.monotonic() + RETRY_MAX;
        while payloads.log.state().purged.is_none_or(|purged| purged.index < last) {
            if self.shared.log_kept_after().is_none_or(|kept| kept >= last) {
                self.raft.trigger().purge_log(last).await.map_err(|error| error.to_string())?;
            }
            self.pause_before(deadline, "a member that catches up needs the log").await?;
        }
        if payloads.store.has_erased(&names) {
            return Ok(());
        }
        Err("a backup or a transfer holds old files, a segment is damaged, or the disk is short"
            .into())
    }

    async fn pause_before(&self, deadline: Duration, obstacle: &str) -> Result<(), String> {
        self.env.sleep(CHECK_EVERY).await;
        if self.env.monotonic() < deadline { Ok(()) } else { Err(obstacle.into()) }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&EventStore) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, String> {
        let store = self.shared.payloads.store.clone();
        let result = self.env.blocking(move || work(&store)).await;
        result.ok_or("the node is stopping")?.map_err(|error| error.to_string())
    }
}
