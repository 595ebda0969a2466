//! A directory that is built next to its destination and then renamed there atomically.
//!
//! ```text
//! DIR.preparing      the staging directory; holds the file UNFINISHED until it is complete
//! DIR                the destination
//! DIR.before-N       the old directory, if one was replaced
//! ```
//!
//! After a crash `DIR` is either the old or the new directory. The next attempt removes an
//! unfinished `DIR.preparing`. It keeps a finished one under a new name, because that may be the
//! old directory.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, CWD, RenameFlags, access, renameat_with};

use super::error::StorageError;
use super::open::make_private;
use crate::support::env::private;
use crate::support::log::warn;

const UNFINISHED: &str = "UNFINISHED";

/// A directory under construction. It is removed if dropped before it is moved into place.
pub struct StagingDir {
    target: PathBuf,
    work: PathBuf,
}

impl StagingDir {
    /// Creates the staging directory for `target`.
    pub fn beside(target: &Path) -> Result<StagingDir, StorageError> {
        let target = absolute(target)?;
        let work = suffixed(&target, "preparing");
        if work.join(UNFINISHED).exists() {
            let failed = StorageError::io(format!("removing {}", work.display()));
            fs::remove_dir_all(&work).map_err(failed)?;
        } else if work.exists() {
            let kept = free_name(&target);
            warn!("{} is kept as {}", work.display(), kept.display());
            rename(&work, &kept)?;
        }
        let failed = || StorageError::io(format!("creating {}", work.display()));
        private::create_dir(&work).map_err(failed())?;
        File::create(work.join(UNFINISHED)).map_err(failed())?;
        sync(&work)?;
        sync(parent(&work))?;
        Ok(StagingDir { target, work })
    }

    /// Whether `target` can be replaced: it is no mount point, and its parent is writable.
    pub(crate) fn can_replace(target: &Path) -> bool {
        let is_writable = access(target.join(".."), Access::WRITE_OK | Access::READ_OK).is_ok();
        is_writable && !is_mount_point(target)
    }

    /// The directory to write into.
    pub fn dir(&self) -> &Path {
        &self.work
    }

    /// Fails if `target` exists and is not an empty directory.
    pub fn check_free(target: &Path) -> Result<(), StorageError> {
        let occupied = match fs::read_dir(target) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => false,
            Err(error) => {
                return Err(StorageError::io(format!("listing {}", target.display()))(error));
            }
            Ok(mut entries) => entries.next().is_some(),
        };
        if occupied {
            return Err(StorageError::Occupied { dir: target.display().to_string() });
        }
        Ok(())
    }

    /// Moves the directory to its target, which must be absent or empty.
    pub fn place(self) -> Result<(), StorageError> {
        StagingDir::check_free(&self.target)?;
        self.complete()?;
        rename(&self.work, &self.target).inspect_err(|_| self.clear())
    }

    /// Swaps the directory with the existing target, and returns the old directory's new path.
    pub fn replace(self) -> Result<PathBuf, StorageError> {
        self.take_owner()?;
        self.complete()?;
        let what = format!("exchanging {} and {}", self.work.display(), self.target.display());
        renameat_with(CWD, &self.work, CWD, &self.target, RenameFlags::EXCHANGE)
            .map_err(|error| StorageError::io(what)(error.into()))
            .inspect_err(|_| self.clear())?;
        sync(parent(&self.target))?;
        // The old directory stays, with all its events.
        make_private(&self.work);
        let kept = free_name(&self.target);
        match rename(&self.work, &kept) {
            Ok(()) => Ok(kept),
            // The swap succeeded; the next attempt renames the old directory.
            Err(_) => Ok(self.work.clone()),
        }
    }

    /// Gives all files to the owner of the replaced directory, so that the node can read them.
    fn take_owner(&self) -> Result<(), StorageError> {
        let failed = || StorageError::io(format!("changing the owner of {}", self.work.display()));
        let old = fs::metadata(&self.target).map_err(failed())?;
        let new = fs::metadata(&self.work).map_err(failed())?;
        if (old.uid(), old.gid()) == (new.uid(), new.gid()) {
            return Ok(());
        }
        give(&self.work, old.uid(), old.gid()).map_err(failed())
    }

    fn clear(&self) {
        // A leftover is harmless.
        let _ = fs::remove_dir_all(&self.work);
    }

    fn complete(&self) -> Result<(), StorageError> {
        let marker = self.work.join(UNFINISHED);
        let failed = StorageError::io(format!("removing {}", marker.display()));
        fs::remove_file(&marker).map_err(failed)?;
        sync(&self.work)
    }
}

impl Drop for StagingDir {
    fn drop(&mut self) {
        if self.work.join(UNFINISHED).exists() {
            self.clear();
        }
    }
}

/// Whether a file system, or a part of one, is mounted on `dir`.
pub(super) fn is_mount_point(dir: &Path) -> bool {
    let (own, above) = (dir.join("."), dir.join("../."));
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    // A bind mount has the device of its parent. This rename always fails, and Linux checks first
    // whether it would cross mounts.
    device(&own) != device(&above)
        || fs::rename(&own, &above).is_err_and(|e| e.kind() == io::ErrorKind::CrossesDevices)
}

/// Changes the owner of `path` and of all below it.
pub(super) fn give(path: &Path, user: u32, group: u32) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            give(&entry?.path(), user, group)?;
        }
    }
    lchown(path, Some(user), Some(group))
}

fn absolute(path: &Path) -> Result<PathBuf, StorageError> {
    let failed = StorageError::io(format!("finding {}", path.display()));
    // Follow symbolic links: the link stays and its target is replaced.
    match path.canonicalize() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            std::path::absolute(path).map_err(failed)
        }
        other => other.map_err(failed),
    }
}

fn suffixed(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_os_string();
    name.push(format!(".{suffix}"));
    path.with_file_name(name)
}

fn free_name(target: &Path) -> PathBuf {
    let names = (1..).map(|n: u32| suffixed(target, &format!("before-{n}")));
    names.into_iter().find(|path| !path.exists()).unwrap_or_else(|| suffixed(target, "before"))
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn rename(from: &Path, to: &Path) -> Result<(), StorageError> {
    let failed = StorageError::io(format!("renaming {} to {}", from.display(), to.display()));
    fs::rename(from, to).map_err(failed)?;
    sync(parent(to))
}

fn sync(dir: &Path) -> Result<(), StorageError> {
    let failed = StorageError::io(format!("syncing {}", dir.display()));
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(failed)
}
