//! One sled database of the log: a directory that is created durably, filled tree by tree, closed
//! at rollover, and removed as a whole.
//!
//! sled is used through its API, with four precautions. Records stay far below its blob limit,
//! because it never syncs blob files. A new tree starts before leaves are consolidated or split,
//! which would write records again. Each flush is followed by our own `fdatasync`, because sled's
//! flush is not durable. And records carry their own checksums, because sled silently drops damaged
//! data.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ::sled::{Config, Db, Tree};
use rustix::fs::FallocateFlags;

use super::record::Record;
use crate::core::storage::error::{StorageError, is_unreadable};
use crate::support::env::disk::{Disk, RealDisk};
use crate::support::log::debug;
use crate::support::planted::{Bug, planted};

/// sled's segment size. It must never change: with another value sled opens a database as empty.
const SEGMENT_BYTES: usize = 8 << 20;
const CACHE_BYTES: u64 = 8 << 20;
/// A tree receives at least this many records and bytes before the next one starts.
const TREE_CHUNKS_MIN: usize = 8;
const TREE_BYTES_MIN: usize = 64 << 10;
/// Zero-filling writes pieces of this size, with a pause after each.
const ZERO_FILL_PIECE_BYTES: usize = 256 << 10;
const ZERO_FILL_PAUSE: Duration = Duration::from_millis(2);
/// sled releases its file lock some time after the last handle is dropped.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// The action name under which [`protect`] treats a device error as damage.
const READING: &str = "reading";
/// Attempts to read a file before it counts as damaged.
const READS_MAX: u32 = 3;
const READ_PIECE_BYTES: usize = 256 << 10;
/// Marks a completely created database. A directory without it never held an acknowledged record.
const READY: &str = "ready";

/// The key of a record: the index of its first entry, and its part.
type Key = (u64, u32);

/// Where the records of a database lie.
#[derive(Debug, Clone, Default)]
pub struct Contents {
    /// First key and number of each tree that holds records, in order.
    pub trees: Vec<(Key, u32)>,
    /// Index of the last entry.
    pub last: u64,
    /// Bytes of all records.
    pub bytes: u64,
    next_tree: u32,
}

/// An open database.
#[derive(Clone)]
pub struct Database {
    path: PathBuf,
    db: Db,
}

/// The tree that is being filled, and the file that makes it durable.
pub struct ActiveTree {
    database: Database,
    file: File,
    tree: Option<(Tree, usize, usize)>,
    /// Bytes that sled has written, with its overhead, and bytes of records not yet flushed.
    flushed: u64,
    unflushed: u64,
}

/// Disk space that a new database reserves up front, so that syncs write less metadata.
#[derive(Debug, Clone)]
pub struct Space {
    pub bytes: u64,
    /// Whether and how to zero-fill the space as well. This pays off when syncs are small.
    pub prealloc: Option<Prealloc>,
}

/// How new space is filled with zeros.
#[derive(Debug, Clone)]
pub enum Prealloc {
    /// All at once: there is no log yet that this could delay.
    AtOnce,
    /// In pieces, with pauses for the log's own syncs, until the flag says that the log needs the
    /// database.
    Until(Arc<AtomicBool>),
}

/// Creates a database, or opens an empty one; all its files and names are durable on return.
pub fn create(path: &Path, space: &Space) -> Result<Database, StorageError> {
    let failed = || StorageError::io(format!("creating log database {}", path.display()));
    if path.exists() && !is_ready(path) {
        // An earlier creation was interrupted.
        std::fs::remove_dir_all(path).map_err(failed())?;
    }
    let database = Database::open(path)?;
    database.protect("flushing", |db| db.flush())?;
    match (reserve(&path.join("db"), space.bytes), &space.prealloc) {
        (Ok((file, unused)), Some(how)) => zero_fill(&file, unused, how)
            .map_err(StorageError::sync(format!("syncing log database {}", path.display())))?,
        (Ok(_), None) => {}
        // The database only gets slower without it. Free space is monitored elsewhere.
        (Err(error), _) => debug!(%error, path = %path.display(), "no space was reserved"),
    }
    File::create(path.join(READY)).map_err(failed())?;
    make_durable(path)?;
    Ok(database)
}

/// Reserves whole sled segments, and returns the file and its unused range. Syncing a growing file
/// also writes its size, which this avoids. The first write to a reserved block still updates
/// metadata, which [`zero_fill`] avoids.
fn reserve(file: &Path, bytes: u64) -> io::Result<(File, Range<u64>)> {
    let file = File::options().write(true).open(file)?;
    let (used, end) = (file.metadata()?.len(), bytes.next_multiple_of(SEGMENT_BYTES as u64));
    // On macOS, a smaller length would cut the file.
    rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, end.max(used))?;
    Ok((file, used..end))
}

/// Writes zeros until a write fails, as on a full disk. A failed sync is an error, because the
/// first piece shares a block with sled's data.
fn zero_fill(file: &File, range: Range<u64>, how: &Prealloc) -> io::Result<()> {
    let zeros = vec![0; ZERO_FILL_PIECE_BYTES];
    let is_wanted = || matches!(how, Prealloc::Until(wanted) if wanted.load(Ordering::Relaxed));
    for at in range.clone().step_by(ZERO_FILL_PIECE_BYTES) {
        let len = ZERO_FILL_PIECE_BYTES.min((range.end - at) as usize);
        if is_wanted() || file.write_all_at(&zeros[..len], at).is_err() {
            break;
        }
        if let Prealloc::Until(_) = how {
            file.sync_data()?;
            std::thread::sleep(ZERO_FILL_PAUSE);
        }
    }
    Ok(())
}

/// Syncs a database's files and directory entries.
pub fn make_durable(path: &Path) -> Result<(), StorageError> {
    let files = ["db", "conf", READY].map(|name| path.join(name));
    let dirs = [path, path.parent().unwrap_or(path)];
    for file in files.iter().map(PathBuf::as_path).chain(dirs) {
        let failed = StorageError::sync(format!("syncing log database {}", path.display()));
        sync(file).map_err(failed)?;
    }
    Ok(())
}

/// Rewrites and syncs a database that an earlier process may have left unsynced. Call it before
/// opening the database. See [`Disk::renew`].
pub fn renew(path: &Path) -> Result<(), StorageError> {
    let failed = || StorageError::io(format!("writing log database {} again", path.display()));
    let disk = RealDisk::open(path).map_err(failed())?;
    for file in ["db", "conf"] {
        match disk.renew(file) {
            // A missing file is dealt with when the database is opened.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            other => other.map_err(failed())?,
        }
        let failed = StorageError::sync(format!("syncing log database {}", path.display()));
        disk.sync(file).map_err(failed)?;
    }
    Ok(())
}

/// Path of the database of a generation.
pub fn path_in(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("db-{generation:010}"))
}

/// The databases in a directory whose creation was finished, the oldest first.
pub fn ready_in(dir: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let failed = || StorageError::io(format!("listing log directory {}", dir.display()));
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other.map_err(failed())?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry.map_err(failed())?;
        let name = entry.file_name();
        let generation = name.to_str().and_then(|name| name.strip_prefix("db-"));
        if let Some(Ok(generation)) = generation.map(str::parse::<u64>) {
            found.push((generation, entry.path()));
        }
    }
    found.sort();
    Ok(found.into_iter().map(|(_, path)| path).filter(|path| is_ready(path)).collect())
}

/// Whether the creation of a database was finished.
pub fn is_ready(path: &Path) -> bool {
    path.join(READY).exists()
}

/// Removes a database. It is first renamed to `*.gone`, durably, so a crash never leaves a part of
/// it in the log; the next open deletes such directories.
pub fn remove(path: &Path) -> Result<(), StorageError> {
    let gone = path.with_extension("gone");
    let failed = || StorageError::io(format!("removing log database {}", path.display()));
    std::fs::rename(path, &gone).map_err(failed())?;
    sync(path.parent().unwrap_or(path)).map_err(failed())?;
    std::fs::remove_dir_all(&gone).map_err(failed())
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

impl Database {
    /// Opens the database, creating it when absent. A database that sled refuses or panics on is
    /// [`StorageError::Corrupt`].
    pub fn open(path: &Path) -> Result<Database, StorageError> {
        sweep(path)?;
        check_readable(path)?;
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            let config = Config::new()
                .path(path)
                .segment_size(SEGMENT_BYTES)
                .cache_capacity(CACHE_BYTES)
                .flush_every_ms(None);
            match protect(path, "opening", || config.open()) {
                // sled reports a held lock with this kind, which no error of the system has.
                Err(StorageError::Io { error, .. })
                    if error.kind() == io::ErrorKind::Other && Instant::now() < deadline =>
                {
                    std::thread::sleep(Duration::from_millis(5));
                }
                Err(error) => return Err(error),
                Ok(db) => return Ok(Database { path: path.to_owned(), db }),
            }
        }
    }

    /// Numbers of the trees, in order.
    pub fn tree_numbers(&self) -> Result<Vec<u32>, StorageError> {
        let names = self.protect("listing the trees of", |db| Ok(db.tree_names()))?;
        let number = |name: &::sled::IVec| Some(u32::from_be_bytes(name[..].try_into().ok()?));
        let mut numbers: Vec<u32> = names.iter().filter_map(number).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// A tree by its number, created when absent.
    pub fn tree(&self, number: u32) -> Result<Tree, StorageError> {
        self.protect("opening a tree of", |db| db.open_tree(number.to_be_bytes()))
    }

    /// Runs `work` on the database, and turns sled's errors and panics into storage errors.
    pub fn protect<T>(
        &self,
        doing: &str,
        work: impl FnOnce(&Db) -> ::sled::Result<T>,
    ) -> Result<T, StorageError> {
        protect(&self.path, doing, || work(&self.db))
    }

    /// Visits the records of a tree from `start` on. Returns false if the visitor stopped.
    pub fn visit(
        &self,
        number: u32,
        start: Key,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<bool, StorageError> {
        let tree = self.tree(number)?;
        self.protect(READING, |_| {
            for item in tree.range(key(start)..) {
                let (key, value) = item?;
                if !visit(&key, &value) {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// The last key of a tree that is not after `at`.
    pub fn key_before(&self, number: u32, at: Key) -> Result<Option<Key>, StorageError> {
        let tree = self.tree(number)?;
        let found = self
            .protect(READING, |_| tree.range(..=key(at)).next_back().transpose())?
            .map(|(key, _)| key);
        Ok(found.and_then(|key| parse_key(&key)))
    }
}

impl ActiveTree {
    /// Continues a database that holds `flushed` bytes, starting with a new tree.
    pub fn new(database: Database, flushed: u64) -> Result<ActiveTree, StorageError> {
        let path = database.path.join("db");
        let failed = StorageError::io(format!("opening {}", path.display()));
        let file = File::open(&path).map_err(failed)?;
        Ok(ActiveTree { database, file, tree: None, flushed, unflushed: 0 })
    }

    /// Approximate bytes used in the file. Small records take several times their size.
    pub fn bytes(&self) -> u64 {
        self.flushed + self.unflushed
    }

    /// Whether a record was appended after the last sync.
    pub fn has_unsynced(&self) -> bool {
        self.unflushed > 0
    }

    /// Appends a record.
    pub fn put(&mut self, record: &Record, contents: &mut Contents) -> Result<(), StorageError> {
        let full =
            |tree: &(Tree, usize, usize)| tree.1 >= TREE_CHUNKS_MIN && tree.2 >= TREE_BYTES_MIN;
        let at = (record.first, record.part);
        let (tree, chunks, bytes) = match &mut self.tree {
            Some(tree) if !full(tree) => tree,
            slot => {
                contents.trees.push((at, contents.next_tree));
                let tree = self.database.tree(contents.next_tree)?;
                contents.next_tree += 1;
                slot.insert((tree, 0, 0))
            }
        };
        let key = key(at);
        self.database.protect("writing", |_| tree.insert(key, &record.bytes[..]))?;
        (*chunks, *bytes) = (*chunks + 1, *bytes + record.bytes.len());
        contents.last = record.last;
        contents.bytes += record.bytes.len() as u64;
        self.unflushed += record.bytes.len() as u64;
        Ok(())
    }

    /// Makes everything durable: sled's flush alone does not.
    pub fn sync(&mut self) -> Result<(), StorageError> {
        let written = self.database.protect("flushing", |db| db.flush())? as u64;
        // sled writes a full segment by itself, and `flush` does not count those bytes.
        self.flushed += written.max(std::mem::take(&mut self.unflushed));
        if planted(Bug::FlushTrusted) {
            return Ok(());
        }
        let failed = StorageError::sync(format!("syncing {}", self.database.path.display()));
        let mut synced = self.file.sync_data();
        if planted(Bug::SyncRetried) {
            synced = synced.or_else(|_| self.file.sync_data());
        }
        synced.map_err(failed)
    }

    /// Removes the records after entry `last`, newest first, and replaces the record that straddles
    /// it by `prefix`. Durable on return.
    pub fn truncate_after(
        &mut self,
        last: u64,
        prefix: Option<Record>,
        contents: &mut Contents,
    ) -> Result<(), StorageError> {
        self.tree = None;
        while let Some(&(first, number)) = contents.trees.last() {
            let tree = self.database.tree(number)?;
            let after = key((last.saturating_add(1), 0));
            self.database.protect("truncating", |_| {
                for item in tree.range(after..).rev() {
                    tree.remove(item?.0)?;
                }
                // Flush tree by tree, so that few writes queue up for sled's I/O threads.
                tree.flush().map(drop)
            })?;
            if first.0 <= last {
                break;
            }
            contents.trees.pop();
        }
        if let (Some(record), Some(&(_, number))) = (prefix, contents.trees.last()) {
            let tree = self.database.tree(number)?;
            let key = key((record.first, record.part));
            self.database.protect("truncating", |_| tree.insert(key, &record.bytes[..]))?;
        }
        contents.last = contents.last.min(last);
        self.sync()
    }
}

impl Contents {
    /// Adds a record found in tree `number`.
    pub fn add(&mut self, number: u32, at: Key, last: u64, bytes: usize) {
        if self.trees.last().is_none_or(|(_, tree)| *tree != number) {
            self.trees.push((at, number));
        }
        self.last = self.last.max(last);
        self.bytes += bytes as u64;
    }

    /// Adds a tree, which may be empty.
    pub fn add_tree(&mut self, number: u32) {
        self.next_tree = self.next_tree.max(number.saturating_add(1));
    }

    /// Index of the first entry, if there is one.
    pub fn first(&self) -> Option<u64> {
        self.trees.first().map(|(key, _)| key.0)
    }
}

/// The key of a record: index of its first entry and part, big endian.
fn key((first, part): Key) -> [u8; 12] {
    let mut key = [0; 12];
    key[..8].copy_from_slice(&first.to_be_bytes());
    key[8..].copy_from_slice(&part.to_be_bytes());
    key
}

/// The inverse of [`key`].
pub fn parse_key(key: &[u8]) -> Option<Key> {
    let first = u64::from_be_bytes(key.get(..8)?.try_into().ok()?);
    Some((first, u32::from_be_bytes(key.get(8..)?.try_into().ok()?)))
}

/// Removes half-written sled snapshots, which would make every open fail.
fn sweep(path: &Path) -> Result<(), StorageError> {
    let failed = || StorageError::io(format!("sweeping {}", path.display()));
    let entries = match std::fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other.map_err(failed())?,
    };
    for entry in entries {
        let path = entry.map_err(failed())?.path();
        if path.extension().is_some_and(|extension| extension == "generating") {
            std::fs::remove_file(path).map_err(failed())?;
        }
    }
    Ok(())
}

/// Reads the database's files to the end. sled would take an unreadable sector for the end of its
/// log and overwrite the rest.
fn check_readable(path: &Path) -> Result<(), StorageError> {
    for file in ["db", "conf"].map(|name| path.join(name)) {
        let what = format!("log database {}", path.display());
        let mut tries = 1..READS_MAX;
        loop {
            match read_through(&file) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => break,
                Err(error) if is_unreadable(&error) => match tries.next() {
                    Some(_) => continue,
                    None => return Err(StorageError::corrupt(what, error.to_string())),
                },
                other => break other.map_err(StorageError::io(what))?,
            }
        }
    }
    Ok(())
}

fn read_through(path: &Path) -> io::Result<()> {
    let mut file = File::open(path)?;
    let mut piece = vec![0; READ_PIECE_BYTES];
    while file.read(&mut piece)? > 0 {}
    Ok(())
}

fn protect<T>(
    path: &Path,
    doing: &str,
    work: impl FnOnce() -> ::sled::Result<T>,
) -> Result<T, StorageError> {
    let what = || format!("{doing} log database {}", path.display());
    // Unreadable data counts as damage, like corrupt data.
    let is_lost = |error: &io::Error| {
        let unread = doing == READING && is_unreadable(error);
        unread || error.kind() == io::ErrorKind::UnexpectedEof
    };
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(::sled::Error::Io(error))) if !is_lost(&error) => {
            Err(StorageError::io(what())(error))
        }
        Ok(Err(error)) => {
            let detail = format!("{doing} it failed: {error}");
            Err(StorageError::corrupt(format!("log database {}", path.display()), detail))
        }
        Err(_) => {
            let detail = format!("{doing} it made sled panic");
            Err(StorageError::corrupt(format!("log database {}", path.display()), detail))
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn zero_filling_may_fail_to_write_but_not_to_sync() {
        let filled = |device| {
            let file = File::options().write(true).open(device).unwrap();
            zero_fill(&file, 0..1, &Prealloc::Until(Arc::default()))
        };
        assert!(filled("/dev/full").is_ok());
        assert!(filled("/dev/null").is_err(), "it takes all writes, and no sync");
    }
}
