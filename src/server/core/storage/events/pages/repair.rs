//! Rewrites a damaged page file from copies of its payloads.

use std::collections::BTreeMap;

use super::super::files::DIR;
use super::super::orphans::OrphanFiles;
use super::super::repair::CorruptEvent;
use super::super::store::EventStore;
use super::write::{put_in_place, write_draft};
use super::{PageFile, page_of};
use crate::core::storage::error::StorageError;
use crate::support::log::warn;
use crate::types::{Payload, PayloadKey};

impl EventStore {
    /// Verifies the suspect page files, and returns the damaged ones. Clears the others.
    pub(crate) fn examine_pages(&self) -> Result<Vec<PageFile>, StorageError> {
        let state = self.state();
        let mut damaged = Vec::new();
        for name in self.damage().peek().suspects.into_keys().filter(|name| page_of(name).is_some())
        {
            match state.page_file(&name) {
                Some(file) if self.is_damaged(&file.info.file)? => damaged.push(file.clone()),
                _ => self.clear(&name),
            }
        }
        Ok(damaged)
    }

    /// Records that no copy of these payloads of a damaged file could be found.
    pub(crate) fn page_lacks(&self, file: &PageFile, lost: &[PayloadKey]) {
        let lost: Vec<CorruptEvent> = lost.iter().copied().map(CorruptEvent::unknown).collect();
        self.diagnosed(file.name(), &lost);
        self.repair_failed(file.name());
    }

    /// Rewrites a damaged file from all its payloads. Durable on return.
    pub(crate) fn heal_page(
        &self,
        file: &PageFile,
        payloads: &BTreeMap<PayloadKey, Payload>,
    ) -> Result<(), StorageError> {
        let name = file.name();
        self.diagnosed(name, &[]);
        let draft = OrphanFiles::of(self);
        let written = write_draft(&draft, payloads)?.info;
        if (written.file.len, written.file.crc) != (file.info.file.len, file.info.file.crc) {
            self.repair_failed(name);
            return Err(StorageError::corrupt(name, "the copies of its events differ from them"));
        }
        let commit = self.lock_commit();
        if self.state().page_file(name).is_some() {
            put_in_place(&draft, &written.file.name, name)?;
            self.disk().sync_dir(DIR).map_err(StorageError::io("syncing the event store"))?;
            warn!(file = name, "a damaged page file was rewritten");
        }
        drop(commit);
        self.page_indexes().forget(file);
        self.clear(name);
        Ok(())
    }
}
