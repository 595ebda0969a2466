//! Applies an archive's log to the state of one of its bases, and checks it against what the cluster had.

use bytes::Bytes;
use thiserror::Error;

use super::OfflineError;
use super::archive::{ArchivedEntry, ArchivedLog};
use super::replay::{Unreadable, apply_entry, unsound};
use crate::core::consensus::stored::{SnapshotHeader, entry_id};
use crate::core::machine::Machine;
use crate::core::storage::events::parse_snapshot;
use crate::types::EntryId;

/// Sees an entry, and the state before it.
pub type Observer<'a> = dyn FnMut(&Machine, &ArchivedEntry) + 'a;

#[derive(Debug, Error)]
pub enum ReplayError {
    /// The replay does not give what the cluster had. It did up to the index `confirmed`. `release` is the one
    /// that the cluster ran, if the hashes differ.
    #[error("{why}")]
    Diverged { why: String, confirmed: u64, release: Option<String> },
    #[error(transparent)]
    Offline(#[from] OfflineError),
}

/// The state of a cluster, without its payloads.
pub struct ArchiveReplay {
    pub(super) machine: Machine,
    pub(super) header: SnapshotHeader,
    /// The last index at which the state was known to be the cluster's.
    confirmed: u64,
}

impl ArchiveReplay {
    /// Begins with the bytes of a base's snapshot file.
    pub fn of_snapshot(name: &str, bytes: Bytes) -> Result<ArchiveReplay, OfflineError> {
        let (meta, machine) = parse_snapshot(name, bytes)?;
        ArchiveReplay::new(&meta, &machine)
    }

    pub(super) fn new(meta: &[u8], machine: &[u8]) -> Result<ArchiveReplay, OfflineError> {
        let machine = Machine::decode(machine).map_err(unsound)?;
        let confirmed = machine.applied();
        Ok(ArchiveReplay { machine, header: SnapshotHeader::decode(meta)?, confirmed })
    }

    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// The last entry that the state has.
    pub fn last(&self) -> EntryId {
        self.header.last.as_ref().map(entry_id).unwrap_or_default()
    }

    /// Applies those entries of a piece that follow the state, up to the index `until`.
    pub fn apply(
        &mut self,
        log: &ArchivedLog,
        until: u64,
        observe: &mut Observer,
    ) -> Result<(), ReplayError> {
        let last = self.last();
        let mut ids = std::iter::once(log.after).chain(log.entries.iter().map(|entry| entry.id));
        if !ids.any(|id| id == last) {
            let why = format!("the archive's log does not continue entry {last}");
            return Err(ReplayError::Diverged { why, confirmed: last.index, release: None });
        }
        let is_wanted =
            |entry: &&ArchivedEntry| entry.id.index > last.index && entry.id.index <= until;
        for entry in log.entries.iter().filter(is_wanted) {
            observe(&self.machine, entry);
            apply_entry(&mut self.machine, &mut self.header, entry.entry()).map_err(|fault| {
                match fault {
                    Unreadable::Newer(what) => {
                        OfflineError::Newer { what: format!("{what}, of release {}", log.release) }
                    }
                    Unreadable::Damaged(why) => OfflineError::Unsound(why),
                }
            })?;
        }
        let Some(hash) = log.hash.filter(|_| self.last() == log.last()) else { return Ok(()) };
        let index = self.last().index;
        if hash != self.machine.hash() {
            return Err(ReplayError::Diverged {
                why: format!(
                    "the state after log entry {index} is not the one that the cluster had"
                ),
                confirmed: self.confirmed,
                release: Some(log.release.clone()),
            });
        }
        self.confirmed = index;
        Ok(())
    }
}
