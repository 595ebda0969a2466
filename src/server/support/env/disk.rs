//! A directory tree behind a trait, so that tests can simulate a power cut.
//!
//! Paths are relative to the root and use `/`. File content is durable only after [`Disk::sync`],
//! and a created, renamed or removed name only after [`Disk::sync_dir`]. [`MemDisk`] loses anything
//! else in a simulated crash; [`RealDisk`] leaves it to the kernel. [`RealDisk`] creates files that
//! only their owner can access. There are no links, and each write opens its file.

use std::fs::{File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use super::private;
use crate::support::planted::{Bug, planted};

mod mem;

pub use mem::{Keep, MemDisk};

/// Size of the pieces in which [`Disk::renew`] rewrites a file.
const RENEW_BYTES: usize = 256 << 10;

/// A directory tree. All calls block; errors are the operating system's.
pub trait Disk: Send + Sync + 'static {
    /// Writes `bytes` at `offset`, creating the file when absent.
    fn write_at(&self, path: &str, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes `bytes` the whole content of the file, creating it when absent. Not atomic.
    fn create(&self, path: &str, bytes: &[u8]) -> io::Result<()>;
    /// Opens a file for several reads.
    fn open_file(&self, path: &str) -> io::Result<Box<dyn OpenFile>>;
    /// Length of the file in bytes; `NotFound` if there is none.
    fn len(&self, path: &str) -> io::Result<u64>;
    /// Makes the content of a file durable.
    fn sync(&self, path: &str) -> io::Result<()>;
    /// Makes the names in a directory durable (`""` is the root).
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// Renames a file within its directory, replacing the target.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file; succeeds if there is none.
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Names of the files in a directory, sorted; empty if there is no such directory.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Creates a directory, durable on return; succeeds if it exists.
    fn make_dir(&self, dir: &str) -> io::Result<()>;
    /// Bytes that may still be written.
    fn free_bytes(&self) -> io::Result<u64>;
    /// Creates a file of `len` zeros with its space allocated. The content is durable on return,
    /// the name is not. A failure removes the file.
    fn allocate(&self, path: &str, len: u64) -> io::Result<()>;

    /// Advises the kernel to drop a synced file from the page cache.
    fn evict(&self, path: &str) {
        let _ = path;
    }

    /// Where the tree is in the file system, for a library that opens its own files. A simulated one is nowhere.
    #[doc(hidden)]
    fn location(&self) -> Option<&Path> {
        None
    }

    /// Opens an existing file for many small writes, each of which is synced.
    #[doc(hidden)]
    fn synced_writer(self: Arc<Self>, path: &'static str) -> io::Result<SyncedWriter> {
        Ok(Box::new(move |offset, bytes| {
            self.write_at(path, offset, bytes)?;
            Ok(self.sync(path))
        }))
    }

    /// Reads exactly `len` bytes at `offset`; `UnexpectedEof` if the file ends before.
    fn read(&self, path: &str, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        self.open_file(path)?.read_into(offset, &mut bytes)?;
        Ok(bytes)
    }

    /// The whole content of a file.
    fn read_all(&self, path: &str) -> io::Result<Vec<u8>> {
        let len = usize::try_from(self.len(path)?).map_err(io::Error::other)?;
        self.read(path, 0, len)
    }

    /// Whether a file of this name exists.
    fn exists(&self, path: &str) -> io::Result<bool> {
        match self.len(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Rewrites a file with its own content, so that the caller's next sync makes it durable. After
    /// an earlier process's failed sync, the content may exist only in clean cached pages, which a
    /// plain sync would skip.
    fn renew(&self, path: &str) -> io::Result<()> {
        let (len, file) = (self.len(path)?, self.open_file(path)?);
        let mut piece = vec![0; RENEW_BYTES];
        for at in (0..len).step_by(RENEW_BYTES) {
            let piece = &mut piece[..(len - at).min(RENEW_BYTES as u64) as usize];
            // An unreadable piece is not in the page cache.
            let is_there = file.read_into(at, piece).is_ok();
            if planted(Bug::SyncRepeated) {
                continue;
            }
            // Leave reserved but unwritten space as it is.
            if is_there && piece.iter().any(|byte| *byte != 0) {
                self.write_at(path, at, piece)?;
            }
        }
        Ok(())
    }

    /// Replaces a file's content in one step: after a crash it is the old or the new one.
    /// Durable on return.
    fn replace(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let temporary = format!("{path}.new");
        self.create(&temporary, bytes)?;
        self.sync(&temporary)?;
        self.rename(&temporary, path)?;
        self.sync_dir(directory_of(path))
    }
}

/// Writes bytes at an offset of its file, and syncs them. The outer result is that of the write, and
/// the inner one that of the sync.
pub(crate) type SyncedWriter = Box<dyn Fn(u64, &[u8]) -> io::Result<io::Result<()>> + Send>;

/// A file that is open for reading. Drop it promptly: the space of a removed file is freed only
/// when its last handle is closed.
pub trait OpenFile {
    /// Fills `bytes` with what lies at `offset`; `UnexpectedEof` if the file ends before.
    fn read_into(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()>;
}

/// The directory part of a path; `""` for a name at the root.
pub fn directory_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

/// The directory tree below a path of the file system.
#[derive(Debug, Clone)]
pub struct RealDisk {
    root: PathBuf,
}

impl RealDisk {
    /// The tree below `root`, which is created when absent.
    pub fn open(root: impl Into<PathBuf>) -> io::Result<RealDisk> {
        let root = root.into();
        private::create_dir(&root)?;
        Ok(RealDisk { root })
    }

    /// The path of the root.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Takes the exclusive advisory lock on a file; `None` if it is already locked. The lock is
    /// held until the returned file is dropped.
    pub fn lock(&self, path: &str) -> io::Result<Option<File>> {
        let file = private::options().open(self.at(path))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn at(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }
}

impl OpenFile for File {
    fn read_into(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(bytes, offset)
    }
}

impl Disk for RealDisk {
    fn location(&self) -> Option<&Path> {
        Some(&self.root)
    }

    fn write_at(&self, path: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        private::options().open(self.at(path))?.write_all_at(bytes, offset)
    }

    fn create(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        private::options().truncate(true).open(self.at(path))?.write_all(bytes)
    }

    fn open_file(&self, path: &str) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(File::open(self.at(path))?))
    }

    fn len(&self, path: &str) -> io::Result<u64> {
        Ok(std::fs::metadata(self.at(path))?.len())
    }

    fn sync(&self, path: &str) -> io::Result<()> {
        File::open(self.at(path))?.sync_all()
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        File::open(self.at(dir))?.sync_all()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.at(from), self.at(to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        match std::fs::remove_file(self.at(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let entries = match std::fs::read_dir(self.at(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            other => other?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
        names.sort();
        Ok(names)
    }

    fn make_dir(&self, dir: &str) -> io::Result<()> {
        private::create_dir(&self.at(dir))?;
        self.sync_dir(dir)?;
        self.sync_dir(directory_of(dir))
    }

    fn free_bytes(&self) -> io::Result<u64> {
        free_bytes(&self.root)
    }

    fn allocate(&self, path: &str, len: u64) -> io::Result<()> {
        let file = private::options().truncate(true).open(self.at(path))?;
        let taken = allocate_zeros(&file, len).and_then(|()| file.sync_all());
        taken.inspect_err(|_| drop(self.remove(path)))
    }

    fn synced_writer(self: Arc<Self>, path: &'static str) -> io::Result<SyncedWriter> {
        let file = private::options().open(self.at(path))?;
        Ok(Box::new(move |offset, bytes| {
            file.write_all_at(bytes, offset)?;
            if planted(Bug::FlushTrusted) {
                return Ok(Ok(()));
            }
            Ok(file.sync_data())
        }))
    }

    // macOS has no `posix_fadvise`.
    #[cfg(target_os = "linux")]
    fn evict(&self, path: &str) {
        // A failure only costs page cache, which the kernel reclaims when it needs to.
        if let Ok(file) = File::open(self.at(path)) {
            let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }
}

/// Bytes that may still be written to the file system of `path`.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = rustix::fs::statvfs(path)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Allocates `len` bytes for an empty file. It also writes the last byte, rather than rely on the
/// file system's reservation alone.
fn allocate_zeros(file: &File, len: u64) -> io::Result<()> {
    static PIECE: [u8; 64 << 10] = [0; 64 << 10];
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len) {
        Ok(()) if len > 0 => file.write_all_at(&[0], len - 1),
        // The two are one number on Linux, but not on macOS.
        Err(errno) if [Errno::OPNOTSUPP, Errno::NOTSUP].contains(&errno) => {
            let mut at = 0;
            while at < len {
                let piece = (len - at).min(PIECE.len() as u64);
                file.write_all_at(&PIECE[..piece as usize], at)?;
                at += piece;
            }
            Ok(())
        }
        other => Ok(other?),
    }
}
