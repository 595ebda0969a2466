//! Removes every event that the current snapshot does not need, also from segments that are mostly live.

use super::compaction::Compaction;
use super::keys::Keys;
use super::orphans::OrphanFiles;
use super::store::{EventStore, State};
use crate::core::storage::error::StorageError;

impl EventStore {
    /// Gives up the previous snapshot, and returns the names of the segments that still have dead events.
    pub(crate) fn begin_erasure(&self) -> Result<Vec<String>, StorageError> {
        let Some(current) = self.state().current.clone() else { return Ok(Vec::new()) };
        self.double()?;
        let state = self.state();
        let stored =
            state.segments.iter().filter(|segment| !segment.is_beyond(current.info.last.index));
        let with_dead = stored.filter(|segment| !segment.keys.minus(&current.held).is_empty());
        Ok(with_dead.map(|segment| segment.info.file.name.clone()).collect())
    }

    /// Rewrites these segments without their dead events, as far as the disk has room. The keys of each of
    /// the `channels` are kept together.
    pub(crate) fn rewrite(&self, names: &[String], channels: &[Keys]) -> Result<(), StorageError> {
        let orphans = OrphanFiles::of(self);
        let _commit = self.lock_commit();
        let old = self.state();
        let Some(last) = old.current.as_ref().map(|snapshot| snapshot.info.last.index) else {
            return Ok(());
        };
        let needed =
            Keys::union(old.current.iter().chain(&old.previous).map(|snapshot| &snapshot.held));
        let state = State {
            current: old.current.clone(),
            previous: old.previous.clone(),
            segments: old.segments.clone(),
        };
        Compaction { orphans: &orphans, needed: &needed, last, forced: names, channels }
            .commit(state)
    }

    /// Whether these segments have left the disk, and all else that is no longer live.
    pub(crate) fn has_erased(&self, names: &[String]) -> bool {
        let state = self.state();
        !self.has_pinned_leftovers()
            && !state.segments.iter().any(|segment| names.contains(&segment.info.file.name))
    }
}
