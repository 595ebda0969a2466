//! The lock that gives one node at a time a data directory, and a way to wait for its release.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::error::StorageError;
use crate::support::env::disk::{Disk, RealDisk};
use crate::support::env::{Watch, WatchSender, watch};

/// The file that is locked.
pub(super) const LOCK: &str = "LOCK";

/// Locks a data directory until the file is dropped.
pub(super) fn lock_dir(dir: &Path) -> Result<File, StorageError> {
    let lock = RealDisk::open(dir).and_then(|disk| disk.lock(LOCK));
    let lock = lock.map_err(StorageError::io(format!("locking {}", dir.display())))?;
    lock.ok_or_else(|| StorageError::Locked { dir: dir.display().to_string() })
}

/// Writes and syncs a byte that nobody reads. The lock's file takes it, because every directory has that file.
pub(crate) fn write_probe(disk: &dyn Disk) -> std::io::Result<()> {
    // A write would make the file anew in a directory that was emptied.
    disk.len(LOCK)?;
    disk.write_at(LOCK, 0, b"\n")?;
    disk.sync(LOCK)
}

/// An exclusive lock on a data directory, released on drop.
pub struct DirLock {
    // Field order matters: the lock must be free before waiters are woken.
    lock: Option<File>,
    _released: WatchSender<()>,
}

/// Signals when a directory's lock has been released.
#[derive(Clone)]
pub struct Released(Watch<()>);

impl DirLock {
    /// Wraps a locked file. Simulated directories have none.
    pub fn new(lock: Option<File>) -> (DirLock, Released) {
        let (sender, watch) = watch(());
        (DirLock { lock, _released: sender }, Released(watch))
    }

    /// Records which file is locked in `dir`; `None` without a lock file.
    pub fn identity(&self, dir: &Path) -> Option<DirIdentity> {
        let held = self.lock.as_ref()?.metadata().ok()?;
        Some(DirIdentity { dir: dir.to_owned(), file: (held.dev(), held.ino()) })
    }
}

/// Detects that a locked directory was deleted or replaced. Writes to open files would still
/// succeed then, but the next start would not find them.
#[derive(Debug)]
pub struct DirIdentity {
    dir: PathBuf,
    /// Device and inode of the lock file.
    file: (u64, u64),
}

impl DirIdentity {
    /// Fails if the directory is gone or is a different one. Costs one `stat` of the lock file: a
    /// microsecond, next to a sync of milliseconds.
    pub fn check(&self) -> Result<(), StorageError> {
        let is_held = match std::fs::metadata(self.dir.join(LOCK)) {
            Ok(found) => (found.dev(), found.ino()) == self.file,
            // Other errors do not show that the directory has moved.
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
