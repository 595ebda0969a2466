//! Reads the files of tokens, keys and certificates, and notices when they change.
//!
//! Contents are compared, not times or inodes, so it does not matter how a file is replaced: in
//! place, by a rename, or by swapping a link on the way to it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_128;

/// The interval of [`Changes::look`].
pub const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The most that is read of a file. Readers refuse less than this.
const BYTES_MAX: u64 = 5 << 20;

/// What each pipe has given, by device and inode. Another read would get nothing, or wait for ever.
static PIPES: Mutex<BTreeMap<(u64, u64), Vec<u8>>> = Mutex::new(BTreeMap::new());

/// The contents of a file. A pipe or device is read only once.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(BYTES_MAX).read_to_end(&mut bytes).map(|_| bytes)
    };
    let Some(id) = pipe(path) else { return read() };
    let known = PIPES.lock().get(&id).cloned();
    let bytes = known.map_or_else(read, Ok)?;
    Ok(PIPES.lock().entry(id).or_insert(bytes).clone())
}

/// Whether `path` is a pipe or device.
pub fn is_pipe(path: &Path) -> bool {
    pipe(path).is_some()
}

/// Whether `path` is a pipe or device that [`read`] would wait for.
pub fn is_unread_pipe(path: &Path) -> bool {
    pipe(path).is_some_and(|id| !PIPES.lock().contains_key(&id))
}

/// Whether `path` is mounted by itself, and its source has since been replaced or deleted. Such a
/// mount shows the old contents for ever.
pub fn is_stale_mount(path: &Path) -> bool {
    let is_listed = || {
        let target = path.canonicalize().ok()?.to_str()?.replace(' ', "\\040");
        let mounts = std::fs::read("/proc/self/mountinfo").ok()?;
        Some(String::from_utf8_lossy(&mounts).contains(&format!("//deleted {target} ")))
    };
    path.metadata().is_ok_and(|file| file.nlink() == 0) && is_listed() == Some(true)
}

fn pipe(path: &Path) -> Option<(u64, u64)> {
    let file = path.metadata().ok().filter(|file| !file.is_file() && !file.is_dir())?;
    Some((file.dev(), file.ino()))
}

/// The result of a look at some files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Look {
    Same,
    /// They differ from the previous look, so somebody may still be writing. Half a token or half a
    /// list of CAs would pass for a whole one.
    Changing,
    /// They have changed and come to rest. Reported once.
    Changed,
}

/// Follows the contents of some files.
pub struct Changes {
    paths: Vec<PathBuf>,
    reported: Digests,
    seen: Digests,
}

/// `None` for a file that cannot be read, and for a pipe.
type Digests = Vec<Option<u128>>;

impl Changes {
    /// Call it before reading the files, so that no change in between is missed.
    pub fn new(paths: Vec<PathBuf>) -> Changes {
        let seen = digests(&paths);
        Changes { paths, reported: seen.clone(), seen }
    }

    pub fn paths(&self) -> &[PathBuf] {
        &self.paths
    }

    /// Reads the files, and blocks meanwhile.
    pub fn look(&mut self) -> Look {
        let before = std::mem::replace(&mut self.seen, digests(&self.paths));
        if before != self.seen {
            Look::Changing
        } else if std::mem::replace(&mut self.reported, before) != self.seen {
            Look::Changed
        } else {
            Look::Same
        }
    }
}

fn digests(paths: &[PathBuf]) -> Digests {
    let of = |path: &PathBuf| if is_pipe(path) { None } else { read(path).ok() };
    paths.iter().map(|path| of(path).map(|bytes| xxh3_128(&bytes))).collect()
}

#[cfg(test)]
mod tests {
    use super::Look::{Changed, Changing, Same};
    use super::*;

    #[test]
    fn a_change_is_reported_once_when_it_has_come_to_rest() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        std::fs::write(&path, "old").unwrap();
        let mut changes = Changes::new(vec![path.clone()]);
        let steps = [
            (Some("old"), Same),
            (Some("ne"), Changing),
            (Some("new"), Changing),
            (Some("new"), Changed),
            (Some("new"), Same),
            (None, Changing),
            (Some("new"), Changing),
            (Some("new"), Same),
            (None, Changing),
            (None, Changed),
        ];
        for (step, (text, look)) in steps.into_iter().enumerate() {
            let _ = std::fs::remove_file(&path);
            text.inspect(|text| std::fs::write(&path, text).unwrap());
            assert_eq!(changes.look(), look, "step {step}");
        }
    }
}
