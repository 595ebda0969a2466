//! Builds and loads snapshots: the encoded machine, openraft's metadata, and the live payloads.
//!
//! Before a snapshot is written, every event that is live at its index is *relocated*: copied to
//! the event store, unless it is there already. The log up to that index can then be purged. The
//! events of pages go into files of their own (`pages`). The build works on a clone of the machine, off the apply task.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::RaftSnapshotBuilder;
use serde::{Deserialize, Serialize};

use crate::core::machine::Machine;
use crate::core::storage::{
    EventStore, Keys, Pinned, Received, SnapshotInfo, SnapshotWriter, StorageError,
};
use crate::support::planted::{Bug, planted};
use crate::types::limits;

use super::pages::add_pages;
use super::sources::Sources;
use super::survivors;
use crate::core::consensus::payload::lookup::PayloadError;
use crate::core::consensus::raft::config::{
    RaftLeaderId, RaftLogId, RaftMembership, RaftRuntime, SnapshotMeta, StoredMembership, Types,
};
use crate::core::consensus::raft::entry::entry_id;
use crate::core::consensus::shared_state::SharedState;

/// Pause before retrying a snapshot that failed for lack of space.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// A snapshot as openraft passes it around.
pub(crate) type RaftSnapshot = openraft::Snapshot<RaftLeaderId, RaftMembership, SnapshotData>;

/// A snapshot's content: held on this disk, or received and not yet installed.
pub(crate) enum SnapshotData {
    /// The snapshot of a machine that has applied nothing.
    Empty,
    Held(Arc<Pinned>),
    Received(Box<ReceivedSnapshot>),
}

/// A received snapshot that has been decoded and verified.
pub(crate) struct ReceivedSnapshot {
    received: Received,
    store: EventStore,
    header: SnapshotHeader,
    machine: Machine,
}

impl ReceivedSnapshot {
    /// Decodes what was received for `store`. Blocks.
    pub fn decode(received: Received, store: EventStore) -> io::Result<ReceivedSnapshot> {
        let machine = received.read_machine().map_err(io::Error::other)?;
        let machine = Machine::decode(&machine).map_err(io::Error::other)?;
        let header = SnapshotHeader::decode(&received.info().meta)?;
        Ok(ReceivedSnapshot { received, store, header, machine })
    }

    /// Checks that the snapshot ends with the announced entry.
    pub fn check(&self, announced: Option<RaftLogId>) -> io::Result<()> {
        match self.header.last == announced {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "it ends with {:?}, not with {announced:?} as announced",
                self.header.last
            ))),
        }
    }

    /// Installs the snapshot and returns its state, or the state of an equally new one that the
    /// store has by now. Blocks.
    fn load(self) -> io::Result<(SnapshotHeader, Machine)> {
        let ReceivedSnapshot { received, store, header, machine } = self;
        let name = received.info().name.clone();
        let info = received.install().map_err(io::Error::other)?;
        if info.name == name { Ok((header, machine)) } else { read(&info, &store) }
    }
}

/// The Raft metadata stored with the machine in a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SnapshotHeader {
    /// Last entry applied.
    pub last: Option<RaftLogId>,
    pub membership: StoredMembership,
    /// Greatest node id that any configuration in the log ever held.
    pub last_node: u64,
}

impl SnapshotHeader {
    /// Records an applied configuration entry.
    pub fn enter(&mut self, log_id: RaftLogId, membership: RaftMembership) {
        let greatest = membership.nodes().map(|(id, _)| *id).max().unwrap_or(0);
        self.last_node = self.last_node.max(greatest);
        self.membership = StoredMembership::new(Some(log_id), membership);
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() }
    }

    pub fn encode(&self) -> io::Result<Vec<u8>> {
        postcard::to_stdvec(self).map_err(io::Error::other)
    }

    pub fn decode(bytes: &[u8]) -> io::Result<SnapshotHeader> {
        postcard::from_bytes(bytes)
            .map_err(|e| io::Error::other(format!("the snapshot's head does not parse: {e}")))
    }
}

impl SnapshotData {
    /// Makes the snapshot current if it is not yet, and decodes it. Blocks.
    pub fn load(self, store: &EventStore) -> io::Result<(SnapshotHeader, Machine)> {
        let info = match self {
            SnapshotData::Empty => return Ok((SnapshotHeader::default(), Machine::new())),
            SnapshotData::Held(pinned) => adopt(&pinned, store).map_err(io::Error::other)?,
            SnapshotData::Received(arrived) => return arrived.load(),
        };
        read(&info, store)
    }
}

/// Reads and decodes a retained snapshot.
fn read(info: &SnapshotInfo, store: &EventStore) -> io::Result<(SnapshotHeader, Machine)> {
    let machine = store.read_machine(info).map_err(io::Error::other)?;
    let machine = Machine::decode(&machine).map_err(io::Error::other)?;
    Ok((SnapshotHeader::decode(&info.meta)?, machine))
}

/// Makes a pinned snapshot current in `store`, copying it if it is held by another one.
fn adopt(pinned: &Pinned, store: &EventStore) -> Result<SnapshotInfo, StorageError> {
    if store.current().is_some_and(|current| current == pinned.snapshot) {
        return Ok(pinned.snapshot.clone());
    }
    let mut staging = store.stage(pinned.files_without_pages().to_vec())?;
    let mut next = Some(staging.image().clone());
    while let Some(file) = next {
        let mut offset = staging.arrived(&file.name);
        while offset < file.len {
            let piece = pinned.read_chunk(&file.name, offset, limits::SNAPSHOT_PIECE_BYTES)?;
            staging.write_chunk(&file.name, offset, &piece)?;
            offset += piece.len() as u64;
        }
        next = staging.missing_pages().next().cloned();
    }
    while let Some(keys) = staging.wanted().cloned() {
        staging.put(pinned.records(&keys, limits::SNAPSHOT_PIECE_BYTES)?.into())?;
    }
    staging.complete()?.install()
}

/// The newest snapshot on this disk, pinned: its files stay while it is sent.
pub(crate) fn held_snapshot(store: &EventStore) -> io::Result<Option<RaftSnapshot>> {
    let held = |pinned: Pinned| {
        let meta = SnapshotHeader::decode(&pinned.snapshot.meta)?.meta();
        Ok(RaftSnapshot { meta, snapshot: SnapshotData::Held(Arc::new(pinned)) })
    };
    store.pin().map(held).transpose()
}

/// Log index of the older of the two retained snapshots; `None` until there are two.
pub(crate) fn oldest_retained(store: &EventStore) -> Option<u64> {
    store.previous().map(|snapshot: SnapshotInfo| snapshot.last.index)
}

/// Builds a snapshot of the machine as it was when the builder was made.
pub(crate) struct Builder<E> {
    machine: Option<Machine>,
    header: SnapshotHeader,
    shared: Arc<SharedState>,
    env: E,
}

impl<E: RaftRuntime> Builder<E> {
    pub fn new(
        machine: Machine,
        header: SnapshotHeader,
        shared: Arc<SharedState>,
        env: E,
    ) -> Builder<E> {
        Builder { machine: Some(machine), header, shared, env }
    }
}

impl<E: RaftRuntime> RaftSnapshotBuilder<Types<E>> for Builder<E> {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let machine = self.machine.take();
        let machine = machine.ok_or_else(|| io::Error::other("a builder builds once"))?;
        let (header, shared) = (self.header.clone(), self.shared.clone());
        let built = self.env.blocking(move || build(&machine, &header, &shared)).await;
        match built.ok_or_else(|| io::Error::other("the build was aborted"))? {
            Ok(snapshot) => {
                self.shared.snapshot_stored();
                Ok(snapshot)
            }
            Err(error) if is_full(&error) => {
                if self.shared.postpone_snapshot(&error) {
                    self.try_again();
                }
                // Any error would stop openraft. Returning the current snapshot changes nothing.
                Ok(held_snapshot(&self.shared.payloads.store)?.unwrap_or_else(empty_snapshot))
            }
            Err(error) => {
                StorageError::within(&error).into_iter().for_each(|e| self.shared.failed(e));
                Err(error)
            }
        }
    }
}

impl<E: RaftRuntime> Builder<E> {
    fn try_again(&self) {
        let (shared, pause) = (Arc::downgrade(&self.shared), self.env.sleep(RETRY_PAUSE));
        self.env.spawn(async move {
            pause.await;
            if let Some(shared) = shared.upgrade() {
                shared.resume_snapshots();
            }
        });
    }
}

/// The snapshot of a machine that has applied nothing.
fn empty_snapshot() -> RaftSnapshot {
    RaftSnapshot { meta: SnapshotMeta::default(), snapshot: SnapshotData::Empty }
}

/// Whether the error is due to a full disk.
fn is_full(error: &io::Error) -> bool {
    let of_reading = || error.get_ref().and_then(|inner| inner.downcast_ref::<PayloadError>());
    StorageError::within(error).is_some_and(StorageError::is_full)
        || matches!(of_reading(), Some(PayloadError::NoRoom(_)))
}

/// Relocates the live events, writes the snapshot and returns it pinned. If a newer snapshot was
/// installed meanwhile, returns that one.
fn build(
    machine: &Machine,
    header: &SnapshotHeader,
    shared: &SharedState,
) -> io::Result<RaftSnapshot> {
    let store = &shared.payloads.store;
    let Some(last) = header.last else { return Ok(empty_snapshot()) };
    let mut writer = store.writer();
    let sources = Sources {
        store,
        read: &|keys| shared.payloads.read(keys),
        spill: Some(&shared.payloads.spill),
        interval: shared.snapshot_interval(),
        lacks_space: shared.snapshot_lacks_space(),
        has_survivors_left: &shared.has_survivors_left,
    };
    let (live, has_more_pages) = match add_payloads(machine, &mut writer, &sources) {
        Ok(added) => added,
        Err(error) => {
            // A newer snapshot was installed meanwhile: what only this one needs may be gone.
            let newer = store.current().filter(|current| current.last.index >= last.index);
            return match held_snapshot(store)? {
                Some(held) if newer.is_some() => Ok(held),
                _ => Err(error),
            };
        }
    };
    let meta = header.encode()?.into();
    writer
        .finish(meta, entry_id(&last), machine.encode().into(), &live)
        .map_err(io::Error::other)?;
    shared.payloads.spill.leave(last.index);
    if has_more_pages {
        shared.snapshot_due.notify_one();
    }
    shared.payloads.cache.drop_scattered(last.index);
    let held = held_snapshot(store)?;
    held.ok_or_else(|| io::Error::other("the snapshot just written is not there"))
}

/// The payloads that a machine needs outside its pages.
pub(crate) fn live_keys(machine: &Machine) -> Keys {
    Keys::of_runs(machine.live_runs().map(|run| (run.first, run.count)))
}

/// Gives the writer every payload that the machine needs. Returns the keys that the snapshot needs from
/// segments, and whether more pages wait for their files.
pub(crate) fn add_payloads(
    machine: &Machine,
    writer: &mut SnapshotWriter,
    sources: &Sources,
) -> io::Result<(Keys, bool)> {
    let unfiled = add_pages(machine, writer, sources)?;
    let mut live = live_keys(machine);
    if !unfiled.keys.is_empty() {
        live = Keys::union([&live, &unfiled.keys]);
    }
    if let Some(spill) = sources.spill {
        writer.take_over(spill, &live).map_err(io::Error::other)?;
    }
    let mut missing = writer.missing(&live);
    if planted(Bug::RelocationSkipsOne) {
        missing = missing.iter().skip(1).collect();
    }
    // An event that the current snapshot covers and no segment has is in a page file: it has outlived its
    // page, or shares a payload with it. That file stays if the event is damaged, or there is no room to copy it.
    let covered = sources.store.current().map(|current| current.last.index);
    let in_pages: Keys = missing.iter().take_while(|key| Some(key.index) <= covered).collect();
    let left =
        in_pages.minus(&survivors::to_copy(&in_pages, writer, sources).map_err(io::Error::other)?);
    let skipped = if planted(Bug::PageFileServesAll) { &in_pages } else { &left };
    let mut damaged = Keys::default();
    for keys in missing.minus(skipped).batches() {
        for (key, payload) in keys.iter().zip((sources.read)(&keys)) {
            match payload {
                Ok(payload) => writer.relocate(*key, payload).map_err(io::Error::other)?,
                Err(error) if error.is_failed_read() && in_pages.contains(*key) => {
                    damaged.push(*key)
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
    }
    writer.keep_files_with(&Keys::union([&left, &damaged]));
    Ok((live, unfiled.has_more))
}
