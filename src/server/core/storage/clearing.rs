//! Clearing the directory of a node that was removed from its cluster, so that a new node can use
//! it.
//!
//! ```text
//! DIR/CLEARING       marker: a clearing is in progress
//! DIR/damaged/…      the files of the most recently removed node
//! DIR/members        stays: the addresses of the cluster's members
//! ```
//!
//! The caller must know that the node was removed; this module does not check. The next start
//! finishes a clearing that a crash interrupted.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::ballast::BALLAST;
use super::error::StorageError;
use super::lock::{LOCK, lock_dir};
use super::nested_staging::{check_whole, finish_moving, is_kept};

const MARKER: &str = "CLEARING";
pub(super) const DAMAGED: &str = "damaged";
pub(super) const LOST_AND_FOUND: &str = "lost+found";
/// Entries that are not moved. The next node needs `members` to join the cluster, and only root may
/// move a volume's `lost+found`.
const STAYS: [&str; 6] = [MARKER, DAMAGED, LOCK, "members", BALLAST, LOST_AND_FOUND];

/// Moves the directory's content into its subdirectory `damaged`, replacing an earlier one, and
/// returns that path. The caller holds the directory's lock.
pub fn clear(dir: &Path) -> Result<PathBuf, StorageError> {
    let (marker, kept) = (dir.join(MARKER), dir.join(DAMAGED));
    let failed = || StorageError::io(format!("clearing {}", dir.display()));
    if !marker.exists() {
        match fs::remove_dir_all(&kept) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed()(error)),
            _ => {}
        }
        fs::create_dir(&kept).map_err(failed())?;
        sync(dir).map_err(failed())?;
        File::create(&marker).and_then(|file| file.sync_all()).map_err(failed())?;
        sync(dir).map_err(failed())?;
    }
    for entry in fs::read_dir(dir).map_err(failed())? {
        let name = entry.map_err(failed())?.file_name();
        // What a recovery has kept must not be removed with `damaged` later.
        if !name.to_str().is_some_and(|name| STAYS.contains(&name) || is_kept(name)) {
            fs::rename(dir.join(&name), kept.join(&name)).map_err(failed())?;
        }
    }
    sync(&kept).and_then(|()| sync(dir)).map_err(failed())?;
    fs::remove_file(&marker).and_then(|()| sync(dir)).map_err(failed())?;
    Ok(kept)
}

/// Finishes an interrupted clearing, restore or recovery, if there is one. Fails if a restore or
/// recovery has to be run again.
pub fn finish_clearing(dir: &Path) -> Result<(), StorageError> {
    finish_moving(dir)?;
    check_whole(dir)?;
    if !dir.join(MARKER).exists() {
        return Ok(());
    }
    let _lock = lock_dir(dir)?;
    clear(dir).map(drop)
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(dir: &Path, text: &str) {
        fs::create_dir_all(dir.join("log/db-1")).unwrap();
        fs::write(dir.join("identity.a"), text).unwrap();
        fs::write(dir.join("log/db-1/db"), text).unwrap();
        fs::write(dir.join("LOCK"), "").unwrap();
    }

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn one_copy_is_kept_and_the_place_is_free() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("lost+found")).unwrap();
        fs::create_dir(home.path().join("before-1")).unwrap();
        for text in ["first", "second"] {
            fill(home.path(), text);
            let kept = clear(home.path()).unwrap();
            assert_eq!(names(home.path()), ["LOCK", "before-1", "damaged", "lost+found"]);
            assert_eq!(names(&kept), ["identity.a", "log"]);
            assert_eq!(fs::read_to_string(kept.join("log/db-1/db")).unwrap(), text);
        }
    }

    #[test]
    fn what_was_interrupted_is_finished_and_loses_nothing() {
        let home = tempfile::tempdir().unwrap();
        fill(home.path(), "old");
        finish_clearing(home.path()).unwrap();
        assert_eq!(names(home.path()), ["LOCK", "identity.a", "log"], "nothing was begun");
        // A crash after the first of two renames.
        fs::create_dir(home.path().join(DAMAGED)).unwrap();
        fs::write(home.path().join(MARKER), "").unwrap();
        fs::rename(home.path().join("identity.a"), home.path().join("damaged/identity.a")).unwrap();
        finish_clearing(home.path()).unwrap();
        assert_eq!(names(home.path()), ["LOCK", "damaged"]);
        assert_eq!(names(&home.path().join(DAMAGED)), ["identity.a", "log"]);
    }
}
