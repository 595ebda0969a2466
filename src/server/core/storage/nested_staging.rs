//! New data that is written inside its data directory, and then moved up entry by entry. It needs
//! neither a writable parent nor a directory that can be renamed, so it works in a mount point.
//! The name of the staging directory records the progress:
//!
//! ```text
//! DIR/new-data.writing      incomplete; the next attempt begins again
//! DIR/new-data.replacing    complete; the old node's files are moving into its `before-N`
//! DIR/new-data.moving       complete; its entries, `before-N` too, are moving into DIR
//! ```
//!
//! After a crash, whoever locks `DIR` next finishes moving complete data. A node refuses a directory
//! with incomplete data and no old node, because it would take that for an empty one.
//!
//! The data of a restore includes the empty file `unreported`, until the restore has given its report or a node
//! has started. A restore that finds it begins again, so one that was killed at any step can be repeated.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use super::ballast::BALLAST;
use super::clearing::{DAMAGED, LOST_AND_FOUND};
use super::error::StorageError;
use super::inspect::Inspector;
use super::key_index::KEYS_DIR;
use super::lock::{LOCK, lock_dir};
use super::open::{make_private, peek};
use crate::support::env::private;
use crate::support::log::warn;

const WRITING: &str = "new-data.writing";
const REPLACING: &str = "new-data.replacing";
const MOVING: &str = "new-data.moving";
const UNREPORTED: &str = "unreported";
/// The prefix of the directories that hold the files of replaced nodes.
const BEFORE: &str = "before-";
/// What a node without data may have noted. None of it is true of the new data.
const NOTES: [&str; 7] = [
    "members",
    "monitors",
    "oidc-keys.json",
    "second-cluster",
    "copy-of-node",
    "other-cluster",
    "removed",
];
/// A node's other files. Anything else in the directory is not the node's, and is never moved.
const DATA: [&str; 11] = [
    "identity",
    "vote",
    "floor",
    "mark",
    "log",
    "events",
    KEYS_DIR,
    "committed",
    "diverged",
    "CLEARING",
    UNREPORTED,
];
/// Entries beside which a directory counts as empty. File servers add `.snapshot` to their volumes.
const IGNORED: [&str; 7] =
    [LOCK, BALLAST, "ballast.probe", DAMAGED, LOST_AND_FOUND, ".snapshot", WRITING];

/// New data under construction. If it is dropped before it is complete, all that it has added to
/// the directory is removed.
pub(crate) struct NestedStaging {
    target: PathBuf,
    work: PathBuf,
    /// What to remove besides `work`, until the data is complete.
    made_target: bool,
    made_lock: bool,
    /// `None` if an [`Inspector`] holds the lock.
    _lock: Option<File>,
}

impl NestedStaging {
    /// Begins in `target`, which must be absent or hold no node.
    pub fn in_empty(target: &Path) -> Result<NestedStaging, StorageError> {
        finish_moving(target)?;
        check_empty(target)?;
        let made_target = !target.exists();
        let failed = || StorageError::io(format!("creating {}", target.display()));
        private::create_dir(target).map_err(failed())?;
        let staging = NestedStaging::lock(target, made_target, false)?;
        // A node may have started there before the lock was taken.
        check_empty(target)?;
        if made_target {
            sync(&target.join("..")).map_err(failed())?;
        }
        staging.begin()
    }

    /// Like [`NestedStaging::in_empty`], and also in place of the data of a restore that gave no report.
    pub fn for_restore(target: &Path) -> Result<NestedStaging, StorageError> {
        finish_moving(target)?;
        if target.join(UNREPORTED).exists() {
            let _lock = lock_dir(target)?;
            let failed = || format!("removing an interrupted restore from {}", target.display());
            while is_unreported(target) {
                step_back(target).map_err(StorageError::io(failed()))?;
            }
        }
        let staging = NestedStaging::in_empty(target)?;
        let failed = StorageError::io(format!("creating {}", staging.work.display()));
        private::options().create_new(true).open(staging.work.join(UNREPORTED)).map_err(failed)?;
        Ok(staging)
    }

    /// Begins in `target`, next to the files of the node that `old` has opened.
    pub fn in_place(target: &Path, old: &Inspector) -> Result<NestedStaging, StorageError> {
        let failed = || StorageError::io(format!("replacing the files in {}", target.display()));
        let mut paths = DATA.iter().map(|name| target.join(name));
        if let Some(path) = paths.find(|path| !path.is_symlink() && is_mount_point(path)) {
            let why = format!("{} is a mount point (use --into)", path.display());
            return Err(failed()(io::Error::other(why)));
        }
        NestedStaging::lock(target, false, old.holds_lock())?.begin()
    }

    fn lock(target: &Path, made_target: bool, held: bool) -> Result<NestedStaging, StorageError> {
        let made_lock = !target.join(LOCK).exists();
        let _lock = (!held).then(|| lock_dir(target)).transpose()?;
        let (target, work) = (target.to_owned(), target.join(WRITING));
        Ok(NestedStaging { target, work, made_target, made_lock, _lock })
    }

    fn begin(self) -> Result<NestedStaging, StorageError> {
        let begin = || {
            self.give_to_owner(&self.target.join(LOCK))?;
            private::create_dir(&self.work)?;
            // A leftover is emptied, not removed: it must keep a node away at every moment.
            for entry in fs::read_dir(&self.work)? {
                let entry = entry?;
                match entry.file_type()?.is_dir() {
                    true => fs::remove_dir_all(entry.path())?,
                    false => fs::remove_file(entry.path())?,
                }
            }
            sync(&self.work)?;
            sync(&self.target)
        };
        begin().map_err(StorageError::io(format!("creating {}", self.work.display())))?;
        Ok(self)
    }

    /// The directory to write into.
    pub fn dir(&self) -> &Path {
        &self.work
    }

    /// Moves the data into the empty directory.
    pub fn place(self) -> Result<(), StorageError> {
        self.place_and(|| ())
    }

    /// The same, and calls `report` while a restore can still be repeated.
    pub fn place_and(mut self, report: impl FnOnce()) -> Result<(), StorageError> {
        self.commit(None)?;
        finish_locked(&self.target)?;
        report();
        let removed = match fs::remove_file(self.target.join(UNREPORTED)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync(&self.target)),
        };
        removed.map_err(StorageError::io(format!("completing {}", self.target.display())))
    }

    /// Puts the data in the place of the old node's files, and returns where those are now:
    /// in `DIR.before-N`, or in `DIR/before-N` if they cannot leave the directory.
    pub fn replace(mut self) -> Result<PathBuf, StorageError> {
        let mut names = (1..u32::MAX).map(|n| format!("{BEFORE}{n}"));
        let kept = names.find(|name| !self.target.join(name).exists()).unwrap_or_default();
        self.commit(Some(&kept))?;
        finish_locked(&self.target)?;
        let kept = self.target.join(kept);
        Ok(move_beside(&self.target, &kept).unwrap_or(kept))
    }

    /// Marks the data as complete. `kept` names the directory for the old node's files.
    fn commit(&mut self, kept: Option<&str>) -> Result<(), StorageError> {
        let commit = || {
            match kept {
                Some(kept) => private::create_dir(&self.work.join(kept))?,
                None => {
                    for name in names(&self.target)?.iter().filter(|name| is_one_of(&NOTES, name)) {
                        fs::remove_file(self.target.join(name))?;
                    }
                }
            }
            self.give_to_owner(&self.work)?;
            sync(&self.work)?;
            sync(&self.target)?;
            rename(&self.work, &self.target.join(if kept.is_some() { REPLACING } else { MOVING }))
        };
        commit().map_err(StorageError::io(format!("completing {}", self.work.display())))?;
        (self.made_target, self.made_lock) = (false, false);
        make_private(&self.target);
        Ok(())
    }

    /// Gives root's files to the owner of the directory, so that the node can read them. Other users
    /// keep theirs: a volume may belong to root, and be writable by the node's group.
    fn give_to_owner(&self, path: &Path) -> io::Result<()> {
        let (owner, made) = (fs::metadata(&self.target)?, fs::metadata(path)?);
        match made.uid() == 0 && owner.uid() != 0 {
            true => give(path, owner.uid(), owner.gid()),
            false => Ok(()),
        }
    }
}

impl Drop for NestedStaging {
    fn drop(&mut self) {
        // The next attempt deals with a leftover.
        let _ = fs::remove_dir_all(&self.work);
        if self.made_lock {
            let _ = fs::remove_file(self.target.join(LOCK));
        }
        if self.made_target {
            let _ = fs::remove_dir(&self.target);
        }
    }
}

/// Moves `kept` out of `dir`, and returns its new path. That fails in a mount point, and under a parent
/// that is not writable.
fn move_beside(dir: &Path, kept: &Path) -> Option<PathBuf> {
    let dir = dir.canonicalize().ok()?;
    let mut paths = (1..u32::MAX).map(|n| dir.with_added_extension(format!("{BEFORE}{n}")));
    let beside = paths.find(|path| !path.exists())?;
    fs::rename(kept, &beside).ok()?;
    // A power cut before this leaves the files whole, in one of the two places.
    let _ = sync(beside.parent()?);
    Some(beside)
}

/// Whether a file system, or a part of one, is mounted on `dir`.
fn is_mount_point(dir: &Path) -> bool {
    let (own, above) = (dir.join("."), dir.join("../."));
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    // A bind mount has the device of its parent. This rename always fails, and Linux checks first
    // whether it would cross mounts.
    device(&own) != device(&above)
        || fs::rename(&own, &above).is_err_and(|e| e.kind() == io::ErrorKind::CrossesDevices)
}

/// Changes the owner of `path` and of all below it.
fn give(path: &Path, user: u32, group: u32) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            give(&entry?.path(), user, group)?;
        }
    }
    lchown(path, Some(user), Some(group))
}

/// Whether `name` is a directory with the files of a replaced node.
pub(super) fn is_kept(name: &str) -> bool {
    name.strip_prefix(BEFORE).is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Whether `dir` holds complete data that is not in its place yet.
fn is_moving(dir: &Path) -> bool {
    dir.join(REPLACING).exists() || dir.join(MOVING).exists()
}

/// Finishes an interrupted move of complete data, if there is one.
pub(crate) fn finish_moving(dir: &Path) -> Result<(), StorageError> {
    if is_moving(dir) {
        let _lock = lock_dir(dir)?;
        finish_locked(dir)?;
        warn!("an interrupted restore or recovery of {} is now complete", dir.display());
    }
    Ok(())
}

/// Fails if an interrupted restore or recovery has left `dir` without a whole node.
pub(super) fn check_whole(dir: &Path) -> Result<(), StorageError> {
    let has_node = || ["identity.a", "identity.b"].iter().any(|name| dir.join(name).exists());
    let advice = if is_moving(dir) {
        "start the node, which finishes it".to_owned()
    } else if dir.join(WRITING).exists() && !has_node() {
        format!("run the command again, or give it up by removing {}", dir.join(WRITING).display())
    } else {
        return Ok(());
    };
    let detail = format!("a restore or recovery into it has not finished; {advice}");
    Err(StorageError::corrupt(dir.display().to_string(), detail))
}

/// Frees the space of incomplete data next to a whole node. The caller holds the lock.
pub(super) fn discard_incomplete(dir: &Path) {
    // A leftover only takes space.
    let _ = fs::remove_dir_all(dir.join(WRITING));
    // If it stays, the identity still tells that a node has started.
    let _ = fs::remove_file(dir.join(UNREPORTED));
}

/// Whether `dir` holds data of a restore that gave no report, on which no node has started.
fn is_unreported(dir: &Path) -> bool {
    dir.join(UNREPORTED).exists()
        && match peek(dir) {
            Ok(Some(identity)) => identity.incarnation == 0,
            Ok(None) => dir.join(WRITING).exists(),
            Err(_) => false,
        }
}

/// Makes the next change that removes such data. The identity goes first, so that no node starts on the rest.
fn step_back(dir: &Path) -> io::Result<()> {
    if !dir.join(WRITING).exists() {
        return private::create_dir(&dir.join(WRITING)).and_then(|()| sync(dir));
    }
    let data = names(dir)?.into_iter().filter(|name| is_one_of(&DATA, name));
    let next = data.min_by_key(|name| (!is_one_of(&["identity"], name), name == UNREPORTED));
    let path = dir.join(next.as_deref().unwrap_or(UNREPORTED));
    if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
    sync(dir)
}

fn check_empty(dir: &Path) -> Result<(), StorageError> {
    let is_ignored =
        |name: &String| IGNORED.contains(&&**name) || is_one_of(&NOTES, name) || is_kept(name);
    match names(dir) {
        Ok(names) if names.iter().all(is_ignored) => Ok(()),
        Ok(_) => Err(StorageError::Occupied { dir: dir.display().to_string() }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(StorageError::io(format!("listing {}", dir.display()))(error)),
    }
}

fn finish_locked(dir: &Path) -> Result<(), StorageError> {
    let failed = || StorageError::io(format!("moving the new data into {}", dir.display()));
    while is_moving(dir) {
        step(dir).map_err(failed())?;
    }
    Ok(())
}

/// Makes the next atomic change, which follows from the names in `dir` alone.
fn step(dir: &Path) -> io::Result<()> {
    let (replacing, moving) = (dir.join(REPLACING), dir.join(MOVING));
    if replacing.exists() {
        let is_old = |name: &String| is_one_of(&DATA, name) || is_one_of(&NOTES, name);
        let Some(old) = names(dir)?.into_iter().find(is_old) else {
            return rename(&replacing, &moving);
        };
        let kept = names(&replacing)?.into_iter().find(|name| is_kept(name));
        let kept = kept.ok_or_else(|| io::Error::other("the place for the old files is gone"))?;
        return rename(&dir.join(&old), &replacing.join(kept).join(old));
    }
    match names(&moving)?.first() {
        Some(name) => rename(&moving.join(name), &dir.join(name)),
        None => fs::remove_dir(&moving).and_then(|()| sync(dir)),
    }
}

/// Whether `name` is one of these files, a slot of such a register, or an unfinished replacement.
fn is_one_of(files: &[&str], name: &str) -> bool {
    let stem = [".a", ".b", ".new"].iter().find_map(|suffix| name.strip_suffix(suffix));
    files.contains(&stem.unwrap_or(name))
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    let mut names: Vec<_> = fs::read_dir(dir)?.map(|e| e.map(name)).collect::<io::Result<_>>()?;
    names.sort();
    Ok(names)
}

/// Renames durably, so that a power cut cannot reorder the steps.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    [to, from].iter().filter_map(|path| path.parent()).try_for_each(sync)
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::core::storage::{Keys, NewDataDir, Options, Owner, finish_clearing, open};
    use crate::support::env::disk::RealDisk;
    use crate::types::{ClusterId, EntryId, NodeId};

    fn try_open(dir: &Path, cluster: u64) -> Result<(), StorageError> {
        let owner = Owner { cluster: ClusterId(cluster), node: NodeId(1) };
        open(dir, Some(owner), Options::default())?.healthy().map(drop)
    }

    /// Writes a node of this cluster, without its lock file.
    fn write_node(dir: &Path, cluster: u64) {
        try_open(dir, cluster).unwrap();
        fs::remove_file(dir.join(LOCK)).unwrap();
    }

    fn cluster_in(dir: &Path) -> u64 {
        peek(dir).unwrap().unwrap().cluster.0
    }

    fn touch(dir: &Path, names: &[&str]) {
        names.iter().for_each(|name| fs::write(dir.join(name), "").unwrap());
    }

    #[test]
    fn a_move_that_stops_after_any_step_is_refused_until_it_is_finished() {
        for replaces in [false, true] {
            for steps in 0.. {
                let home = tempfile::tempdir().unwrap();
                let dir = home.path();
                touch(dir, &["members", "second-cluster", BALLAST, LOST_AND_FOUND, "before-1"]);
                let mut staging = match replaces {
                    false => NestedStaging::in_empty(dir).unwrap(),
                    true => {
                        write_node(dir, 1);
                        NestedStaging::in_place(dir, &Inspector::open(dir).unwrap()).unwrap()
                    }
                };
                write_node(staging.dir(), 2);
                staging.commit(replaces.then_some("before-2")).unwrap();
                drop(staging);
                (0..steps).for_each(|_| step(dir).unwrap());
                let was_done = !is_moving(dir);
                if !was_done {
                    let refused = try_open(dir, 3).unwrap_err().to_string();
                    assert!(refused.contains("has not finished"), "{steps}: {refused}");
                    assert!(Inspector::open(dir).is_err(), "{steps}");
                }
                finish_clearing(dir).unwrap();
                try_open(dir, 2).unwrap();
                let mut others = names(dir).unwrap();
                others.retain(|name| !is_one_of(&DATA, name) && name != "before-2");
                assert_eq!(others, [LOCK, BALLAST, "before-1", LOST_AND_FOUND], "{steps}");
                if replaces {
                    assert!(dir.join("before-2/second-cluster").exists(), "{steps}");
                    try_open(&dir.join("before-2"), 1).unwrap();
                }
                if was_done {
                    assert!(steps > 10);
                    break;
                }
            }
        }
    }

    /// Leaves the complete data of a restore that is killed before it moves.
    fn restore_until_commit(dir: &Path, cluster: u64) {
        let mut staging = NestedStaging::for_restore(dir).unwrap();
        let disk = Arc::new(RealDisk::open(staging.dir()).unwrap());
        let fresh = NewDataDir::begin(disk).unwrap();
        let last = EntryId { term: 1, node: NodeId(1), index: 1 };
        fresh.events.writer().finish("m".into(), last, "s".into(), &Keys::default()).unwrap();
        fresh.finish(Owner { cluster: ClusterId(cluster), node: NodeId(1) }, b"vote").unwrap();
        staging.commit(None).unwrap();
    }

    #[test]
    fn a_restore_without_a_report_is_repeated_from_any_step_unless_a_node_has_started() {
        for steps in 0.. {
            let home = tempfile::tempdir().unwrap();
            let dir = home.path();
            restore_until_commit(dir, 1);
            // The steps of the first restore, and then those with which a second one removes its data.
            let advance = |_: &usize| match (is_moving(dir), is_unreported(dir)) {
                (true, _) => step(dir).map(|()| true).unwrap(),
                (_, true) => step_back(dir).map(|()| true).unwrap(),
                _ => false,
            };
            let taken = (0..steps).take_while(advance).count();
            if check_whole(dir).is_ok() {
                assert!(["events", "log", "vote.a"].iter().all(|name| dir.join(name).exists()));
            }
            restore_until_commit(dir, 2);
            finish_clearing(dir).unwrap();
            try_open(dir, 2).unwrap();
            touch(dir, &[UNREPORTED]);
            assert!(matches!(NestedStaging::for_restore(dir), Err(StorageError::Occupied { .. })));
            if taken < steps {
                assert!(steps > 20);
                break;
            }
        }
    }

    #[test]
    fn a_replaced_node_is_kept_beside_its_directory_with_its_index_of_keys() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().canonicalize().unwrap().join("node.d");
        write_node(&dir, 1);
        for (cluster, name) in [(1, "node.d.before-1"), (2, "node.d.before-2")] {
            fs::create_dir(dir.join(KEYS_DIR)).unwrap();
            let old = Inspector::open(&dir).unwrap();
            let staging = NestedStaging::in_place(&dir, &old).unwrap();
            write_node(staging.dir(), cluster + 1);
            let kept = staging.replace().unwrap();
            assert_eq!(kept, dir.with_file_name(name));
            assert_eq!((cluster_in(&kept), cluster_in(&dir)), (cluster, cluster + 1));
            assert!(kept.join(KEYS_DIR).exists() && !dir.join(KEYS_DIR).exists());
        }
    }

    #[test]
    fn incomplete_data_keeps_a_node_out_unless_the_old_one_is_there() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path();
        write_node(&dir.join(WRITING), 1);
        for refused in [finish_clearing(dir), try_open(dir, 3)] {
            assert!(refused.unwrap_err().to_string().contains("run the command again"));
        }
        let staging = NestedStaging::in_empty(dir).unwrap();
        assert!(matches!(NestedStaging::in_empty(dir), Err(StorageError::Locked { .. })));
        write_node(staging.dir(), 2);
        staging.place().unwrap();
        assert_eq!(cluster_in(dir), 2);

        write_node(&dir.join(WRITING), 3);
        finish_clearing(dir).unwrap();
        try_open(dir, 2).unwrap();
        assert!(!dir.join(WRITING).exists());
    }

    #[test]
    fn only_a_directory_without_data_is_taken_and_a_failure_leaves_it_as_it_was() {
        for (name, is_taken) in [
            ("members", true),
            ("members.new", true),
            ("second-cluster", true),
            ("damaged", true),
            (LOCK, true),
            ("identity.b", false),
            ("CLEARING", false),
            ("members.txt", false),
            ("before-upgrade", false),
        ] {
            let home = tempfile::tempdir().unwrap();
            touch(home.path(), &[name]);
            assert_eq!(NestedStaging::in_empty(home.path()).is_ok(), is_taken, "{name}");
            assert_eq!(names(home.path()).unwrap(), [name]);
        }
    }
}
