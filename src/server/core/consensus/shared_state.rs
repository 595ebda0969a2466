//! State shared by openraft's state machine and the rest of the replica: the machine, payloads,
//! checkpoint results, and the counters that schedule snapshots.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::Notify;

use crate::core::machine::{Machine, Reply};
use crate::core::storage::StorageError;
use crate::support::env::Runtime;
use crate::support::log::{debug, error, warn};
use crate::types::limits;

use super::catch_up::progress::Progress;
use super::catch_up::throttle::Throttle;
use super::changes::ChangeHub;
use super::divergence::CommittedLog;
use super::payload::lookup::Payloads;
use super::payload::spilling::{
    ChannelsToSave, channels_to_spill, pages_to_write, scattered_channels,
};
use super::snapshot::marks::Marks;
use super::snapshot::transfers::Transfers;

/// How many checkpoint results are kept.
const AUDITS_MAX: usize = 16;
/// A snapshot is due after this many checkpoints. A restart repeats the audits
/// since the last snapshot, and a quiet cluster would collect those of months.
const CHECKPOINTS_PER_SNAPSHOT: u64 = 64;
/// A state of up to this size is cheap to write at any interval.
const SMALL_STATE_BYTES: u64 = 1 << 20;
/// The log between two snapshots is this many times the rest of the state.
const LOG_PER_STATE: u64 = 8;
/// The factor by which that may exceed the configured growth. It bounds the log and a restart's
/// replay, and stays well below [`limits::SENDING_LOGS_MAX`].
const STRETCH_MAX: u64 = 4;

/// The bytes of entries after which a snapshot is due. Each snapshot writes the whole state, so at a
/// fixed interval every event would cost more as the state grows.
fn snapshot_interval(growth_max: u64, state_bytes: u64) -> u64 {
    let wanted = state_bytes.saturating_sub(SMALL_STATE_BYTES).saturating_mul(LOG_PER_STATE);
    wanted.clamp(growth_max, growth_max.saturating_mul(STRETCH_MAX))
}

/// Shared by the state machine, the snapshot builder and the replica's handles.
pub(super) struct SharedState {
    machine: RwLock<Machine>,
    pub payloads: Payloads,
    pub changes: ChangeHub,
    /// When the last complete erasure began, in seconds since the Unix epoch, or 0.
    pub erased_at_s: AtomicU64,
    pub committed: Mutex<CommittedLog>,
    audits: Mutex<BTreeMap<u64, Audit>>,
    /// Checkpoints applied since the last snapshot was begun.
    checkpoints: AtomicU64,
    /// The applied entries that had nothing but checkpoints and notes of archives.
    pub idle_entries: AtomicU64,
    /// The free disk space above the floor, as last measured.
    pub spare_bytes: AtomicU64,
    /// Both snapshots should cover this index soon.
    pub wanted_index: AtomicU64,
    /// Whether the last snapshot lacked the room to copy all survivors out of page files.
    pub has_survivors_left: AtomicBool,
    /// Greatest node id that was ever a member.
    last_node: AtomicU64,
    /// Bytes of entries applied since the replica started.
    applied_bytes: AtomicU64,
    /// `applied_bytes` when the last snapshot was begun.
    covered_bytes: AtomicU64,
    /// `applied_bytes` when the last finished snapshot was begun.
    stored_bytes: AtomicU64,
    growth_max: u64,
    /// The last entry of the snapshot that was begun last.
    begun_index: AtomicU64,
    /// The [`snapshot_interval`] for the state of the newest snapshot.
    interval: AtomicU64,
    /// The last snapshot failed for lack of disk space.
    snapshot_lacks_space: AtomicBool,
    /// Snapshots are postponed until that one is retried.
    postponed: AtomicBool,
    /// The storage error that stopped the state machine.
    failure: Mutex<Option<StorageError>>,
    /// The log index and `applied_bytes` at the start of recent snapshots.
    marks: Mutex<Marks>,
    /// Bytes of entries that the log keeps for a member that is behind.
    log_kept_max: u64,
    /// Bytes read by the scrub.
    pub scrubbed: AtomicU64,
    pub transfers: Transfers,
    pub progress: Progress,
    pub throttle: Throttle,
    /// For each [`LogPin`], by number: the snapshot's last index, and `applied_bytes` when it
    /// began.
    sending: Mutex<BTreeMap<u64, (u64, u64)>>,
    /// Enough was applied since the last snapshot.
    pub snapshot_due: Notify,
    /// A snapshot was built or installed.
    pub snapshot_done: Notify,
    /// The disk has become short, or `wanted_index` has risen.
    pub space_wanted: Notify,
}

/// This node's result for a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Audit {
    /// The machine's hash at the checkpoint.
    pub hash: u64,
    /// Whether the ledger of every proxy and channel adds up.
    pub ledger_ok: bool,
}

impl SharedState {
    /// A fresh machine. `growth_max`: bytes of entries after which a snapshot is due.
    pub fn new(payloads: Payloads, growth_max: u64) -> SharedState {
        let log_kept_max = growth_max.saturating_mul(limits::SENDING_LOGS_MAX);
        SharedState {
            machine: RwLock::new(Machine::new()),
            payloads,
            changes: ChangeHub::default(),
            erased_at_s: AtomicU64::new(0),
            committed: Mutex::default(),
            audits: Mutex::default(),
            checkpoints: AtomicU64::new(0),
            idle_entries: AtomicU64::new(0),
            spare_bytes: AtomicU64::new(u64::MAX),
            wanted_index: AtomicU64::new(0),
            has_survivors_left: AtomicBool::new(false),
            last_node: AtomicU64::new(0),
            applied_bytes: AtomicU64::new(0),
            covered_bytes: AtomicU64::new(0),
            begun_index: AtomicU64::new(0),
            stored_bytes: AtomicU64::new(0),
            growth_max,
            interval: AtomicU64::new(growth_max),
            snapshot_lacks_space: AtomicBool::new(false),
            postponed: AtomicBool::new(false),
            failure: Mutex::default(),
            marks: Mutex::new(Marks::new(growth_max / 2, log_kept_max)),
            log_kept_max,
            scrubbed: AtomicU64::new(0),
            transfers: Transfers::default(),
            progress: Progress::default(),
            throttle: Throttle::default(),
            sending: Mutex::default(),
            snapshot_due: Notify::new(),
            snapshot_done: Notify::new(),
            space_wanted: Notify::new(),
        }
    }

    pub fn read(&self) -> RwLockReadGuard<'_, Machine> {
        self.machine.read()
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, Machine> {
        self.machine.write()
    }

    /// Records the result of a checkpoint among `replies`. The ledger is checked in the background
    /// on a clone of the machine, so applying does not wait.
    pub fn audit(self: &Arc<Self>, replies: &[Reply], env: &impl Runtime) {
        let found = replies.iter().find_map(|reply| match reply {
            Reply::Checkpoint { index, hash } => Some((*index, *hash)),
            _ => None,
        });
        let Some((index, hash)) = found else { return };
        if self.checkpoints.fetch_add(1, Ordering::Relaxed) + 1 == CHECKPOINTS_PER_SNAPSHOT {
            self.snapshot_due.notify_one();
        }
        let (shared, env, machine) = (self.clone(), env.clone(), self.read().clone());
        env.clone().spawn(async move {
            let checked = env.blocking(move || machine.check_ledger()).await;
            let ledger_ok = match checked {
                Some(Ok(())) => true,
                Some(Err(reason)) => {
                    error!(index, reason, "the ledger does not add up");
                    false
                }
                None => return,
            };
            let mut audits = shared.audits.lock();
            audits.insert(index, Audit { hash, ledger_ok });
            while audits.len() > AUDITS_MAX {
                audits.pop_first();
            }
        });
    }

    /// The result for the checkpoint at `index`, if it is recent.
    pub fn audit_at(&self, index: u64) -> Option<Audit> {
        self.audits.lock().get(&index).copied()
    }

    /// The results of the recent checkpoints, the oldest first.
    pub fn recent_audits(&self) -> Vec<(u64, Audit)> {
        self.audits.lock().iter().map(|(index, audit)| (*index, *audit)).collect()
    }

    /// Raises the greatest node id that was ever a member.
    pub fn note_last_node(&self, last_node: u64) {
        self.last_node.fetch_max(last_node, Ordering::Relaxed);
    }

    /// Greatest node id that was ever a member.
    pub fn last_node(&self) -> u64 {
        self.last_node.load(Ordering::Relaxed)
    }

    /// Counts an applied entry of `bytes`, and signals when a snapshot becomes due.
    pub fn grow(&self, bytes: usize) {
        let was_due = self.is_due();
        self.applied_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        // Signal only once; otherwise every entry would ask openraft again during the build.
        if !was_due && self.is_due() {
            self.snapshot_due.notify_one();
        }
    }

    /// Evicts a batch from the payload cache. Events that will be read again go to segments
    /// or stay in memory, because both are faster to read than the log.
    pub fn evict_payloads(self: &Arc<Self>, env: &impl Runtime) {
        let Some(evicted) = self.payloads.cache.start_eviction() else { return };
        let most = self.payloads.cache.bytes_max();
        let machine = self.read();
        let mut spilled = channels_to_spill(&machine, &evicted, most, self.growth_max);
        if self.is_disk_short() {
            spilled.clear();
        }
        let scattered = &scattered_channels(&machine, &evicted) - &spilled;
        // The snapshot that was begun last stores the older events itself, so their spill segments are
        // mostly deleted before they reach the disk. Spilling that has fallen behind waits for no sync at all.
        let is_behind = self.payloads.cache.is_eviction_behind();
        let unsynced_up_to =
            if is_behind { u64::MAX } else { self.begun_index.load(Ordering::Relaxed) };
        let pages = pages_to_write(&machine, &spilled, &evicted, unsynced_up_to);
        drop(machine);
        if spilled.is_empty() && scattered.is_empty() {
            return self.payloads.cache.finish_eviction(&evicted);
        }
        let channels = ChannelsToSave { spilled, scattered, pages, unsynced_up_to };
        let (shared, env) = (self.clone(), env.clone());
        env.clone().spawn(async move {
            env.blocking(move || shared.payloads.save_evicted(evicted, &channels)).await;
        });
    }

    /// Whether enough was applied since the last snapshot was begun.
    pub fn is_due(&self) -> bool {
        let grown = self.applied_bytes() - self.covered_bytes.load(Ordering::Relaxed);
        let enough = grown >= self.interval.load(Ordering::Relaxed)
            || self.checkpoints.load(Ordering::Relaxed) >= CHECKPOINTS_PER_SNAPSHOT;
        !self.is_snapshot_postponed() && enough
    }

    /// The bytes of entries after which the next snapshot is due.
    pub fn snapshot_interval(&self) -> u64 {
        self.interval.load(Ordering::Relaxed)
    }

    /// Bytes of the entries applied since this process began.
    pub fn applied_bytes(&self) -> u64 {
        self.applied_bytes.load(Ordering::Relaxed)
    }

    /// Estimates the bytes that snapshots would free: the whole log, plus what the event store
    /// holds beyond twice the retained events. A snapshot being received does not count.
    pub fn wasted_bytes(&self) -> u64 {
        let (needed, store) = (self.needed_bytes(), &self.payloads.store);
        let stored = store.bytes().saturating_sub(store.staged_bytes());
        self.payloads.log.bytes() + stored.saturating_sub(needed.saturating_mul(2))
    }

    /// Bytes of the events that the machine needs.
    pub fn needed_bytes(&self) -> u64 {
        self.read().channels().map(|channel| channel.retained().bytes).sum()
    }

    /// An upper bound of the bytes of live events that are stored only in the log.
    pub fn unrelocated_bytes(&self) -> u64 {
        let fresh = self.applied_bytes() - self.stored_bytes.load(Ordering::Relaxed);
        fresh.min(self.needed_bytes())
    }

    /// A snapshot of the machine as it is now is about to be built, or was installed.
    pub fn snapshot_begins(&self) {
        let (index, bytes) = (self.read().applied(), self.applied_bytes());
        self.covered_bytes.store(bytes, Ordering::Relaxed);
        self.begun_index.store(index, Ordering::Relaxed);
        self.checkpoints.store(0, Ordering::Relaxed);
        self.marks.lock().note(index, bytes);
    }

    /// Keeps the log after `index` from being purged until the pin is dropped, because a snapshot
    /// that ends there is being sent.
    pub fn keep_log_after(self: &Arc<Self>, index: u64) -> LogPin {
        let mut sending = self.sending.lock();
        let number = sending.last_key_value().map_or(0, |(last, _)| last + 1);
        sending.insert(number, (index, self.applied_bytes()));
        LogPin { shared: Arc::downgrade(self), number }
    }

    /// The lowest index that a [`LogPin`] holds. A pin stops counting once the log has grown by
    /// [`limits::SENDING_LOGS_MAX`] snapshot intervals.
    pub fn log_kept_after(&self) -> Option<u64> {
        let now = self.applied_bytes();
        let sending = self.sending.lock();
        let counts =
            sending.values().filter(|(_, began)| now.saturating_sub(*began) < self.log_kept_max);
        counts.map(|(index, _)| *index).min()
    }

    /// Whether a follower that has confirmed `last` should get a snapshot instead of entries: a
    /// large part of the log is kept for it alone. openraft never purges entries that it is
    /// sending, so a slow follower that keeps answering would block purging for ever.
    pub fn is_left_behind(&self, last: u64) -> bool {
        let marks = self.marks.lock();
        let mark = marks.long_ago(self.applied_bytes());
        mark.is_some_and(|mark| last < mark)
            && self.payloads.store.previous().is_some_and(|oldest| last < oldest.last.index)
    }

    /// Postpones snapshots after one failed for lack of space. If this returns true, the caller
    /// must call [`SharedState::resume_snapshots`] after a pause.
    pub fn postpone_snapshot(&self, error: &io::Error) -> bool {
        if self.snapshot_lacks_space.swap(true, Ordering::Relaxed) {
            debug!(%error, "there is still no room for a snapshot");
        } else {
            warn!(%error, "there is no room for a snapshot; retrying");
        }
        !self.postponed.swap(true, Ordering::Relaxed)
    }

    /// Whether snapshots are postponed for lack of space.
    pub fn is_snapshot_postponed(&self) -> bool {
        self.postponed.load(Ordering::Relaxed)
    }

    /// Whether the last snapshot failed for lack of space.
    pub fn snapshot_lacks_space(&self) -> bool {
        self.snapshot_lacks_space.load(Ordering::Relaxed)
    }

    /// Records that the snapshot begun last is on disk.
    pub fn snapshot_stored(&self) {
        let state_bytes = self.payloads.store.current().map_or(0, |current| current.machine_bytes);
        self.interval.store(snapshot_interval(self.growth_max, state_bytes), Ordering::Relaxed);
        self.snapshot_lacks_space.store(false, Ordering::Relaxed);
        self.postponed.store(false, Ordering::Relaxed);
        self.stored_bytes.store(self.covered_bytes.load(Ordering::Relaxed), Ordering::Relaxed);
        self.snapshot_done.notify_one();
    }

    /// Makes a postponed snapshot due again, unless one has been stored meanwhile.
    pub fn resume_snapshots(&self) {
        if self.postponed.swap(false, Ordering::Relaxed) {
            self.covered_bytes.store(self.stored_bytes.load(Ordering::Relaxed), Ordering::Relaxed);
            self.snapshot_due.notify_one();
        }
    }

    /// Whether the disk is short.
    pub fn is_disk_short(&self) -> bool {
        self.payloads.store.is_short()
    }

    /// Records whether the disk is short.
    pub fn set_disk_short(&self, disk_short: bool) {
        self.payloads.store.set_short(disk_short);
        if disk_short {
            self.space_wanted.notify_one();
        }
    }

    /// Asks for both snapshots to cover an index, even if the node is busy.
    pub fn want_snapshots_from(&self, index: u64) {
        if self.wanted_index.fetch_max(index, Ordering::Relaxed) < index {
            self.space_wanted.notify_one();
        }
    }

    /// Records the storage error that stops the state machine.
    pub fn failed(&self, error: &StorageError) {
        let mut failure = self.failure.lock();
        failure.get_or_insert_with(|| error.clone());
    }

    /// Why storage failed, if it has.
    pub fn failure(&self) -> Option<StorageError> {
        let failure = self.failure.lock();
        self.payloads.log.failure().or_else(|| failure.clone())
    }
}

/// Keeps the log after a snapshot from being purged, until dropped.
pub(super) struct LogPin {
    /// Weak, so that a pin does not keep a stopped node's storage open.
    shared: Weak<SharedState>,
    number: u64,
}

impl Drop for LogPin {
    fn drop(&mut self) {
        let Some(shared) = self.shared.upgrade() else { return };
        let mut sending = shared.sending.lock();
        sending.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_state_lengthens_the_interval_and_only_so_far() {
        let mib = |growth: u64, state: u64| snapshot_interval(growth << 20, state << 20) >> 20;
        assert_eq!([0, 9, 17, 33, 500].map(|state| mib(64, state)), [64, 64, 128, 256, 256]);
        assert_eq!(snapshot_interval(4096, SMALL_STATE_BYTES), 4096);
        assert_eq!(snapshot_interval(u64::MAX, u64::MAX), u64::MAX);
    }
}
