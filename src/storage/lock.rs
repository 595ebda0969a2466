//! The hold on a data directory: one node at a time has it, and others may wait for its end.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::error::StorageError;
use crate::env::{Watch, WatchSender, watch};

/// The file that is locked.
pub(super) const LOCK: &str = "LOCK";

/// Keeps others out of a directory until it is dropped.
pub struct DirLock {
    // In this order: whoever hears of the end must find the directory free.
    lock: Option<File>,
    _released: WatchSender<()>,
}

/// Tells when nobody holds a directory any more.
#[derive(Clone)]
pub struct Released(Watch<()>);

impl DirLock {
    /// A hold by the lock file, if there is one: simulated directories have none.
    pub fn by(lock: Option<File>) -> (DirLock, Released) {
        let (publisher, watch) = watch(());
        (DirLock { lock, _released: publisher }, Released(watch))
    }

    /// Where the lock file is to stay; `None` if there is none.
    pub fn place(&self, dir: &Path) -> Option<DirIdentity> {
        let held = self.lock.as_ref()?.metadata().ok()?;
        Some(DirIdentity { dir: dir.to_owned(), file: (held.dev(), held.ino()) })
    }
}

/// The place of a directory that is held: files that are open go on being written when their directory
/// is deleted or another is put in its place, and nobody will find them again.
#[derive(Debug)]
pub struct DirIdentity {
    dir: PathBuf,
    /// Device and inode of the lock file.
    file: (u64, u64),
}

impl DirIdentity {
    /// Fails if the directory is not there any more, or is another one. One look at the lock file: a
    /// microsecond beside a sync of milliseconds.
    pub fn check(&self) -> Result<(), StorageError> {
        let is_held = match std::fs::metadata(self.dir.join(LOCK)) {
            Ok(found) => (found.dev(), found.ino()) == self.file,
            // What else may fail says nothing of where it is.
            Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        };
        match is_held {
            true => Ok(()),
            false => Err(StorageError::Gone { dir: self.dir.display().to_string() }),
        }
    }
}

impl Released {
    /// Completes once the directory can be opened again.
    pub async fn wait(mut self) {
        while self.0.changed().await.is_some() {}
    }
}
