//! Creating a data directory from a snapshot, for a new incarnation of a cluster.
//!
//! The identity is written last, so a crash never leaves a directory that a node would start on.

use std::sync::Arc;

use super::error::StorageError;
use super::events::EventStore;
use super::identity::{Identity, IdentityRegister, Owner};
use super::log::Registers;
use super::register::Register;
use crate::support::env::disk::Disk;
use crate::types::NodeId;

/// A data directory under construction.
pub struct NewDataDir {
    disk: Arc<dyn Disk>,
    /// Receives the snapshot and the payloads it needs.
    pub events: EventStore,
}

impl NewDataDir {
    /// Begins on an empty disk.
    pub fn begin(disk: Arc<dyn Disk>) -> Result<NewDataDir, StorageError> {
        EventStore::create(&*disk)?;
        // No node has id 0, so these file names cannot collide with a member's.
        let events = EventStore::open(disk.clone(), NodeId(0), None)?;
        Ok(NewDataDir { disk, events })
    }

    /// Completes the directory, with an empty log that continues after the current snapshot. Fails
    /// without a snapshot. Durable on return.
    pub fn finish(self, owner: Owner, vote: &[u8]) -> Result<Identity, StorageError> {
        let snapshot = self.events.current();
        let last =
            snapshot.ok_or_else(|| StorageError::corrupt("a new directory", "no snapshot"))?;
        self.disk.make_dir("log").map_err(StorageError::io("creating the log directory"))?;
        let open = |path| Register::open(self.disk.clone(), path);
        let mut registers =
            Registers { vote: open("vote")?, floor: open("floor")?, mark: open("mark")? };
        registers.vote.write_both(vote)?;
        registers.write_floor(Some(last.last))?;
        registers.set_mark(0)?;
        let Owner { cluster, node } = owner;
        let identity = Identity { cluster, node, incarnation: 0 };
        IdentityRegister::open(self.disk.clone(), "a new directory")?.write(identity)?;
        Ok(identity)
    }
}
