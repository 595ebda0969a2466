//! Deleting the files of failed or superseded work at once, since a full disk needs the space.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::manifest::Manifest;
use super::store::EventStore;
use crate::core::storage::error::StorageError;
use crate::support::log::warn;

/// Allocates and tracks the file names of one task. On drop it deletes the files that did not
/// become live. The commit lock must be free at that point.
pub(super) struct OrphanFiles {
    store: EventStore,
    names: Mutex<Vec<String>>,
}

impl OrphanFiles {
    /// Starts tracking the files of a new task.
    pub fn of(store: &EventStore) -> Arc<OrphanFiles> {
        Arc::new(OrphanFiles { store: store.clone(), names: Mutex::default() })
    }

    /// The store that holds the files.
    pub fn store(&self) -> &EventStore {
        &self.store
    }

    /// The name of a segment that is about to be written.
    pub fn segment_name(&self) -> String {
        self.note(self.store.next_segment_name())
    }

    /// The name of a snapshot that is about to be written.
    pub fn snapshot_name(&self) -> String {
        self.note(self.store.next_snapshot_name())
    }

    /// How many names were given out.
    pub fn count(&self) -> usize {
        self.names().len()
    }

    /// Deletes the tracked files after the first `kept`, unless they are live. The caller holds the
    /// commit lock.
    pub fn discard_after(&self, kept: usize) -> Result<(), StorageError> {
        let names = self.names();
        self.store.sweep(|name| names.iter().skip(kept).any(|orphan| orphan == name))
    }

    /// Stops tracking the files, which have other names by now.
    pub fn forget_all(&self) {
        self.names().clear();
    }

    fn note(&self, name: String) -> String {
        self.names().push(name.clone());
        name
    }

    fn names(&self) -> MutexGuard<'_, Vec<String>> {
        self.names.lock()
    }
}

impl Drop for OrphanFiles {
    fn drop(&mut self) {
        if self.count() == 0 {
            return;
        }
        let store = &self.store;
        let _commit = store.lock_commit();
        // A manifest whose sync failed may be on disk anyway, and list these files.
        let counts = Manifest::read(store.disk()).is_ok_and(|found| {
            let next = found.as_ref().map_or(0, |manifest| manifest.next);
            found == Some(store.state().manifest(next))
        });
        if counts && let Err(error) = self.discard_after(0) {
            warn!(%error, "unused event files stay until the next start");
        }
    }
}
