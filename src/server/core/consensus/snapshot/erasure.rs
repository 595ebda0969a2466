//! Removes deleted events from this node's files within a set time, also on a quiet cluster.
//!
//! Ordinary snapshots keep a segment that is half live, and a purge keeps the log's newest database. So twice
//! in that time, a pass ends the pages that have dead events, begins new log files, builds a snapshot, gives up the
//! previous one, rewrites each segment that has a dead event, and purges the log. What was deleted before a pass
//! began is gone at its end. While the log has nothing new but audits, no pass is needed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::pages::ended_pages;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::replica::Replica;
use crate::core::machine::{Channel, Machine};
use crate::core::storage::events::APART_BYTES_MIN;
use crate::core::storage::{EventStore, Keys, StorageError};
use crate::support::log::warn;

/// The longest time to the first pass, so that a node that is often restarted erases too.
const FIRST_PASS_MAX: Duration = Duration::from_secs(3600);
/// The longest time until a failed pass is repeated, and that a pass waits for a snapshot or a purge.
const RETRY_MAX: Duration = Duration::from_secs(600);
/// The longest time that followers get to fetch the entries that are about to be purged.
const FOLLOWER_WAIT_MAX: Duration = Duration::from_secs(10);
/// How often a pass asks again for a snapshot or a purge.
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// The segments that are rewritten at a time, in memory. No snapshot can be completed meanwhile.
const SEGMENTS_PER_STEP: usize = 4;

pub(crate) struct Eraser<E: RaftRuntime> {
    pub replica: Replica<E>,
    /// The setting `erase_within`.
    pub within: Duration,
}

impl<E: RaftRuntime> Eraser<E> {
    pub async fn run(self) {
        let interval = self.within / 2;
        let mut pause = interval.min(FIRST_PASS_MAX);
        let mut erased = None;
        loop {
            self.replica.env().sleep(pause).await;
            let began = self.replica.env().monotonic();
            let date = self.replica.env().wall();
            let idle_entries = self.replica.shared().idle_entries.load(Ordering::Relaxed);
            let changes = Some(self.replica.read(Machine::applied).saturating_sub(idle_entries));
            let result = if changes == erased { Ok(()) } else { self.pass().await };
            pause = match result {
                Ok(()) => {
                    erased = changes;
                    self.replica.shared().erased_at_s.store(date.as_secs(), Ordering::Relaxed);
                    interval.saturating_sub(self.replica.env().monotonic().saturating_sub(began))
                }
                Err(why) => {
                    warn!(why, "deleted events stay in this node's files for now");
                    (self.within / 8).min(RETRY_MAX)
                }
            };
        }
    }

    async fn pass(&self) -> Result<(), String> {
        let have_pages_ended = self.replica.end_incomplete_pages().await;
        let payloads = &self.replica.shared().payloads;
        let had_ended = self.replica.read(ended_pages);
        let last = payloads.log.begin_new_files();
        self.replica.env().sleep((self.within / 16).min(FOLLOWER_WAIT_MAX)).await;
        let deadline = self.replica.env().monotonic() + RETRY_MAX;
        while payloads.store.current().is_none_or(|current| current.last.index < last) {
            if self.replica.shared().read().applied() >= last {
                self.replica
                    .raft()
                    .trigger()
                    .snapshot()
                    .await
                    .map_err(|error| error.to_string())?;
            }
            self.pause_before(deadline, "no snapshot could be built").await?;
        }
        let names = self.on_disk(EventStore::begin_erasure).await?;
        let machine = self.replica.read(Machine::clone);
        let channels = Arc::new(self.on_disk(move |_| Ok(keys_of_large_channels(&machine))).await?);
        for step in names.chunks(SEGMENTS_PER_STEP) {
            let step = step.to_vec();
            let channels = channels.clone();
            self.on_disk(move |store| store.rewrite(&step, &channels)).await?;
        }
        let spill = payloads.spill.clone();
        self.replica.env().blocking(move || spill.leave_all_up_to(last)).await;

        // An archiver gets some time, but cannot put off the erasure.
        let deadline = self.replica.env().monotonic() + self.within / 4;
        let lacks_entries = || {
            self.replica
                .shared()
                .log_kept_for_archives(self.replica.env().wall())
                .is_some_and(|kept| kept < last)
        };
        while lacks_entries() && self.replica.env().monotonic() < deadline {
            self.replica.env().sleep(CHECK_EVERY).await;
        }
        let deadline = self.replica.env().monotonic() + RETRY_MAX;
        while payloads.log.state().purged.is_none_or(|purged| purged.index < last) {
            if self.replica.shared().log_kept_after().is_none_or(|kept| kept >= last) {
                self.replica
                    .raft()
                    .trigger()
                    .purge_log(last)
                    .await
                    .map_err(|error| error.to_string())?;
            }
            self.pause_before(deadline, "a member that catches up needs the log").await?;
        }
        if have_pages_ended
            && !payloads.store.keeps_dead_events()
            && payloads.store.has_erased(&names)
            && payloads.store.page_bytes(&had_ended) == 0
        {
            return Ok(());
        }
        Err("a backup or a transfer holds old files, a file is damaged, the disk is short, or no node leads"
            .into())
    }

    async fn pause_before(&self, deadline: Duration, obstacle: &str) -> Result<(), String> {
        self.replica.env().sleep(CHECK_EVERY).await;
        if self.replica.env().monotonic() < deadline { Ok(()) } else { Err(obstacle.into()) }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&EventStore) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, String> {
        let store = self.replica.shared().payloads.store.clone();
        let result = self.replica.env().blocking(move || work(&store)).await;
        result.ok_or("the node is stopping")?.map_err(|error| error.to_string())
    }
}

/// The payloads of each channel that may get segments of its own. Otherwise a history would be written again
/// for each deletion in another channel.
fn keys_of_large_channels(machine: &Machine) -> Vec<Keys> {
    let large = machine.channels().filter(|channel| channel.retained().bytes >= APART_BYTES_MIN);
    let keys =
        |channel: &Channel| Keys::of_runs(channel.live_runs().map(|run| (run.first, run.count)));
    large.map(keys).collect()
}
