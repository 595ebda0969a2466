//! Adapts the machine to openraft: applies entries, and builds and installs snapshots.
//!
//! - Apply never waits for the disk and never destroys anything; a committed entry that does not
//!   decode stops the node.
//! - The builder gets a clone of the machine, which shares its chunks, so apply goes on meanwhile.
//! - An installed snapshot replaces the machine only after it has been decoded whole and its hash
//!   compared.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftStateMachine};

use crate::core::machine::{Batch, Command, Machine, Reply};
use crate::core::storage::StorageError;
use crate::support::planted::{Bug, planted};
use crate::types::Timestamp;

use super::config::{Proposal, RaftLogId, RaftPayload, RaftRuntime, Replies, SnapshotMeta, Types};
use super::entry::entry_id;
use crate::core::consensus::payload::lookup::Payloads;
use crate::core::consensus::propose::clock::LogClock;
use crate::core::consensus::shared_state::SharedState;
use crate::core::consensus::snapshot::build::{
    Builder, RaftSnapshot, SnapshotData, SnapshotHeader, held_snapshot,
};

/// The machine of this node, for openraft.
pub(crate) struct StateMachine<E> {
    shared: Arc<SharedState>,
    clock: LogClock<E>,
    env: E,
    state: SnapshotHeader,
}

impl<E: RaftRuntime> StateMachine<E> {
    /// A machine that has applied nothing; openraft installs what is on disk.
    pub fn new(shared: Arc<SharedState>, clock: LogClock<E>, env: E) -> StateMachine<E> {
        StateMachine { shared, clock, env, state: SnapshotHeader::default() }
    }

    fn apply_batch(&self, index: u64, entry: Proposal) -> io::Result<Replies> {
        let bytes = entry.0.len();
        let mut batch = Batch::decode(entry.0).map_err(|error| {
            io::Error::other(format!("committed log entry {index} does not decode: {error}"))
        })?;
        if planted(Bug::WallClockInApply) {
            batch.stamp = Timestamp(self.env.wall().as_micros() as u64);
        }
        let entry = self.shared.payloads.cache.keep(index, batch);
        let (replies, touched, stamp, offset) = {
            let mut machine = self.shared.write();
            let replies = machine.apply_batch(index, &entry.batch);
            (replies, machine.take_touched(), machine.stamp(), machine.time_offset())
        };
        self.clock.observe(stamp, offset);
        let changes_no_event =
            |command: &Command| matches!(command, Command::Checkpoint | Command::NoteArchive(_));
        if entry.batch.commands.iter().all(changes_no_event) {
            self.shared.idle_entries.fetch_add(1, Ordering::Relaxed);
        }
        self.shared.audit(&replies, &self.env);
        self.shared.changes.mark(&touched);
        self.shared.grow(bytes);
        self.shared.evict_payloads(&self.env);
        Ok(Replies { all: replies })
    }

    /// Replaces the machine with one loaded from a snapshot.
    fn replace(&mut self, mut machine: Machine, state: SnapshotHeader) {
        let channels = machine.channels().map(|channel| channel.id()).collect();
        self.clock.observe(machine.stamp(), machine.time_offset());
        if planted(Bug::InstallKeepsOldFacts) && self.shared.read().applied() > 0 {
            machine = self.shared.read().clone();
        }
        *self.shared.write() = machine;
        self.shared.note_last_node(state.last_node);
        self.shared.committed.lock().install(state.last);
        self.state = state;
        self.shared.changes.mark(&channels);
    }
}

impl<E: RaftRuntime> RaftStateMachine<Types<E>> for StateMachine<E> {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder<E>;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<RaftLogId>, super::config::StoredMembership)> {
        Ok((self.state.last, self.state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types<E>>>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let log_id = entry.log_id;
            self.shared.committed.lock().apply(&entry);
            let replies = match entry.payload {
                RaftPayload::Normal(entry) => self.apply_batch(log_id.index, entry)?,
                payload => {
                    self.shared.write().pass(log_id.index);
                    if let RaftPayload::Membership(membership) = payload {
                        self.state.enter(log_id, membership);
                        self.shared.note_last_node(self.state.last_node);
                    }
                    Replies::default()
                }
            };
            self.state.last = Some(log_id);
            let settles = |reply: &Reply| matches!(reply, Reply::Settled(_));
            if planted(Bug::PayloadDeletedByApply)
                && replies.all.iter().any(settles)
                && self.shared.read().channels().all(|channel| channel.pending().events == 0)
            {
                self.shared.payloads.log.purge(entry_id(&log_id), Box::new(drop));
            }
            if let Some(responder) = responder {
                responder.send(replies);
            }
        }
        Ok(())
    }

    /// Declines while snapshots are postponed, because each failed attempt uses up the free space.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder<E>> {
        match self.shared.is_snapshot_postponed() && !force {
            true => None,
            false => Some(self.get_snapshot_builder().await),
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder<E> {
        self.shared.snapshot_begins();
        let machine = self.shared.read().clone();
        Builder::new(machine, self.state.clone(), self.shared.clone(), self.env.clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        let shared = self.shared.clone();
        let load = move || {
            let Payloads { store, spill, .. } = &shared.payloads;
            let loaded = snapshot.load(store);
            spill.leave(store.current().map_or(0, |current| current.last.index));
            loaded
        };
        let loaded = self.env.blocking(load).await;
        let loaded = loaded.ok_or_else(|| io::Error::other("the load was aborted"))?;
        let (state, machine) = loaded.inspect_err(|error| {
            StorageError::within(error).into_iter().for_each(|error| self.shared.failed(error));
        })?;
        if state.last < meta.last_log_id {
            return Err(io::Error::other(format!(
                "the snapshot ends with {:?}, not with {:?} as announced",
                state.last, meta.last_log_id
            )));
        }
        self.replace(machine, state);
        self.shared.snapshot_begins();
        self.shared.snapshot_stored();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        held_snapshot(&self.shared.payloads.store)
    }
}
