//! Repairs corrupt files of the event store from this node's log or from other members.
//!
//! ```text
//! a read, a scrub, a refused snapshot ─► suspect ─► examine ─► fetch what is lost ─► heal
//!                                                      └─ a snapshot: build another one
//! ```
//!
//! A member serves only events that it has applied: a key is a position in the committed log, and
//! an uncommitted entry may hold a different event there. A fetched event must pass its CRC and
//! match the corrupt segment's index. An event that no member has stays listed as damaged; its
//! delivery is retried, and so is the repair, every [`limits::REPAIR_RETRY_MS`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use super::fetch::{Fits, fetch};
use super::lookup::page_keys;
use crate::core::consensus::snapshot::build::live_keys;
use crate::core::storage::{CorruptFile, CorruptSegment, EventStore, Keys, PageFile, StorageError};
use crate::support::log::{error, warn};
use crate::support::planted::{Bug, planted};
use crate::transport::Net;
use crate::types::{Payload, PayloadKey, limits};

use crate::core::consensus::member::Member;
use crate::core::consensus::peer::dial::Dialer;
use crate::core::consensus::peer::link::Link;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::raft::instance::Raft;
use crate::core::consensus::shared_state::SharedState;

/// Longest wait for a fetch. It allows for a busy disk, and for the slowest supported link being
/// shared with the answers of other members.
const FETCH_MAX: Duration =
    Duration::from_secs(5 + (limits::FETCH_BYTES_MAX / limits::SLOWEST_SHARE_BYTES_PER_S) as u64);

/// The task that repairs the event store.
pub(crate) struct Repairer<N, E: RaftRuntime> {
    pub raft: Raft<E>,
    pub shared: Arc<SharedState>,
    pub dialer: Dialer<N>,
    pub env: E,
}

impl<N: Net, E: RaftRuntime> Repairer<N, E> {
    /// Runs until dropped.
    pub async fn run(self) {
        let mut damage = self.store().damage();
        while let Some(before) = damage.wait_for(|damage| !damage.suspects.is_empty()).await {
            if let Err(error) = self.round().await {
                warn!(%error, "repairing failed; trying again in a while");
            }
            // The round may have missed a file that became suspect meanwhile.
            let left = damage.get().suspects;
            if !left.is_empty() && left.keys().all(|name| before.suspects.contains_key(name)) {
                tokio::select! { biased;
                    _ = damage.changed() => {}
                    () = self.env.sleep(Duration::from_millis(limits::REPAIR_RETRY_MS)) => {}
                }
            }
        }
    }

    /// Examines every suspect file once and repairs the corrupt ones.
    async fn round(&self) -> Result<(), StorageError> {
        let store = self.store().clone();
        for file in self.blocking(move || store.examine()).await? {
            match file {
                CorruptFile::Snapshot(name) => {
                    warn!(snapshot = name, "a snapshot is damaged: another one is due");
                    self.shared.snapshot_due.notify_one();
                }
                CorruptFile::Segment(segment) => self.repair_segment(segment).await?,
            }
        }
        let store = self.store().clone();
        for file in self.blocking(move || store.examine_pages()).await? {
            self.repair_page(file).await?;
        }
        Ok(())
    }

    /// The page's records tell which payloads the file has, even if nothing is left of it.
    async fn repair_page(&self, file: PageFile) -> Result<(), StorageError> {
        warn!(file = file.name(), "a page file is damaged");
        let records = self.gather(vec![file.page]).await;
        let events = records.get(&file.page).and_then(page_keys);
        let mut keys = match events {
            Some(events) => {
                events.iter().chain([file.page]).filter(|key| file.may_hold(*key)).collect()
            }
            None => self.keys_without_records(&file).await?,
        };
        let found = self.gather(keys.clone()).await;
        keys.retain(|key| !found.contains_key(key));
        if let Some(key) = keys.first() {
            let lost = keys.len();
            error!(file = file.name(), lost, first = %key, "no member has an intact copy of damaged events");
            self.store().page_lacks(&file, &keys);
            return self.leave_page(&file, found, &keys).await;
        }
        let store = self.store().clone();
        self.blocking(move || store.heal_page(&file, &found)).await
    }

    /// The key of the records, and those of the damaged events that have outlived the page. Other members may
    /// have these events although they have deleted the records.
    async fn keys_without_records(&self, file: &PageFile) -> Result<Vec<PayloadKey>, StorageError> {
        let machine = self.shared.read().clone();
        let payloads = self.shared.payloads.clone();
        let file = file.clone();
        self.blocking(move || {
            let near: Keys = live_keys(&machine).iter().filter(|key| file.may_hold(*key)).collect();
            let mut keys = BTreeSet::from([file.page]);
            for batch in near.batches() {
                let read = batch.iter().zip(payloads.read(&batch));
                keys.extend(read.filter(|(_, payload)| payload.is_err()).map(|(key, _)| *key));
            }
            Ok(Vec::from_iter(keys))
        })
        .await
    }

    /// Lets the next snapshots do without a file that cannot be rewritten, if its page has ended.
    async fn leave_page(
        &self,
        file: &PageFile,
        mut found: BTreeMap<PayloadKey, Payload>,
        lacking: &[PayloadKey],
    ) -> Result<(), StorageError> {
        if self.shared.read().pages().any(|(_, page)| page.id == file.page) {
            return Ok(());
        }
        let payloads = self.shared.payloads.clone();
        self.blocking(move || {
            // The snapshot must find the events that only other members have.
            let keys: Vec<PayloadKey> = found.keys().copied().collect();
            let mut local = payloads.read(&keys).into_iter();
            found.retain(|_, _| local.next().is_some_and(|read| read.is_err()));
            payloads.spill.put(&found)
        })
        .await?;
        let live = live_keys(&self.shared.read());
        if lacking.iter().any(|key| live.contains(*key)) {
            return Ok(());
        }
        self.shared.snapshot_due.notify_one();
        self.shared.want_snapshots_from(self.shared.read().applied());
        Ok(())
    }

    /// The payloads of these ascending keys, from this node or else from another member.
    async fn gather(&self, keys: Vec<PayloadKey>) -> BTreeMap<PayloadKey, Payload> {
        let payloads = self.shared.payloads.clone();
        let asked = keys.clone();
        let here = self.env.blocking(move || payloads.read(&asked)).await.unwrap_or_default();
        let here = keys.iter().zip(here).filter_map(|(key, read)| Some((*key, read.ok()?)));
        self.complete(here.collect(), &keys, &|_| true).await
    }

    async fn repair_segment(&self, segment: CorruptSegment) -> Result<(), StorageError> {
        let (name, lost) = (segment.name().to_owned(), segment.lost.len());
        warn!(segment = name, lost, "a segment is damaged");
        let found = self.find(&segment).await;
        let store = self.store().clone();
        let still = self.blocking(move || store.heal(segment, found)).await?;
        if let Some(key) = still.first() {
            let lost = still.len();
            error!(segment = name, lost, first = %key, "no member has an intact copy of damaged events");
            // If they are settled by now, the next snapshot does not need them.
            self.shared.snapshot_due.notify_one();
        }
        Ok(())
    }

    /// Collects intact copies of the corrupt events.
    async fn find(&self, segment: &CorruptSegment) -> BTreeMap<PayloadKey, Payload> {
        let lost: BTreeMap<_, _> = segment.lost.iter().map(|lost| (lost.key, *lost)).collect();
        let fits = |(key, payload): &(PayloadKey, Payload)| {
            if planted(Bug::RepairUnchecked) {
                return true;
            }
            lost.get(key).is_some_and(|lost| lost.is(payload))
        };
        let payloads = self.shared.payloads.clone();
        let keys: Vec<_> = lost.keys().copied().collect();
        let here = self.env.blocking(move || payloads.read_elsewhere(&keys)).await;
        let found = here.into_iter().flatten().filter(fits).collect();
        self.complete(found, &Vec::from_iter(lost.keys().copied()), &fits).await
    }

    /// Fetches those of `keys` that are not `found` yet.
    async fn complete(
        &self,
        mut found: BTreeMap<PayloadKey, Payload>,
        keys: &[PayloadKey],
        fits: &Fits<'_>,
    ) -> BTreeMap<PayloadKey, Payload> {
        let wanted: Vec<_> = keys.iter().copied().filter(|key| !found.contains_key(key)).collect();
        let link = |member| Link::new(member, self.dialer.clone(), self.env.clone());
        let links = self.others().into_iter().map(link).collect();
        found.extend(fetch(links, &wanted, fits, FETCH_MAX).await.payloads);
        found
    }

    /// All other members, voters and learners.
    fn others(&self) -> Vec<Member> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        let me = self.dialer.identity.node;
        nodes.map(|(_, member)| member.clone()).filter(|member| member.id != me).collect()
    }

    fn store(&self) -> &EventStore {
        &self.shared.payloads.store
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        self.env.blocking(work).await.unwrap_or(Err(StorageError::Closed))
    }
}
