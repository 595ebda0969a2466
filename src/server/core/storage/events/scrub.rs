//! Scrubbing: verifying the event store's files piece by piece.

use crc32fast::Hasher;

use super::files::{self, FileInfo};
use super::manifest::Manifest;
use super::store::EventStore;
use crate::core::storage::error::StorageError;
use crate::support::log::warn;

/// The progress of verifying one file.
pub struct FileCheck {
    file: FileInfo,
    offset: u64,
    crc: Hasher,
}

impl EventStore {
    /// Returns a new check for each live file, sorted by name.
    pub fn checks(&self) -> Vec<FileCheck> {
        let mut files = self.live_files();
        files.sort_by(|a, b| a.name.cmp(&b.name));
        files.into_iter().map(|file| FileCheck { file, offset: 0, crc: Hasher::new() }).collect()
    }

    /// Reads the next piece of a file, at most `bytes`, and returns its size. Returns `None` at the
    /// end of the file, or if it is no longer live. A damaged file becomes a suspect.
    pub fn check_piece(
        &self,
        check: &mut FileCheck,
        bytes: u64,
    ) -> Result<Option<u64>, StorageError> {
        let FileCheck { file, offset, crc } = check;
        if !self.state().names(&file.name) {
            return Ok(None);
        }
        let piece = bytes.min(file.len - *offset);
        if piece == 0 {
            if crc.clone().finalize() != file.crc {
                self.suspect(&file.name);
            }
            return Ok(None);
        }
        match self.disk().read(&files::path(&file.name), *offset, piece as usize) {
            Ok(read) => crc.update(&read),
            Err(error) if files::is_damage(&error) => {
                // The file may have become obsolete and been deleted meanwhile.
                if self.state().names(&file.name) {
                    self.suspect(&file.name);
                }
                return Ok(None);
            }
            Err(error) => return Err(StorageError::io(format!("reading {}", file.name))(error)),
        }
        *offset += piece;
        Ok(Some(piece))
    }

    /// Rewrites the manifest if it differs from the state in memory. Returns whether it did.
    pub fn mend_manifest(&self) -> Result<bool, StorageError> {
        let _commit = self.lock_commit();
        let state = self.state();
        match Manifest::read(self.disk()) {
            Ok(Some(found)) if found == state.manifest(found.next) => return Ok(false),
            Err(StorageError::Corrupt { .. }) | Ok(_) => {}
            Err(error) => return Err(error),
        }
        warn!("the manifest of the event store was damaged and has been rewritten");
        self.write_manifest(&state)?;
        self.set_damage(|damage| {
            damage.found += 1;
            damage.repaired += 1;
        });
        Ok(true)
    }
}
