//! Read-only access to the data directory of a stopped node, even a damaged one.
//!
//! Nothing is written, so the directory stays usable as evidence. It is locked while it is
//! inspected. Damage is reported as a finding; a newer format is an error, so that it is not
//! mistaken for damage.

use std::fs::{File, TryLockError};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::error::StorageError;
use super::events::{self, Salvaged};
use super::identity::{Identity, IdentityRegister};
use super::log::{HighWaterMark, LogInspector, LogPiece, read_floor, read_mark};
use super::nested_staging::check_whole;
use super::register;
use crate::support::env::disk::{Disk, RealDisk};
use crate::types::EntryId;

/// The state in which a register was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Register<T> {
    Held(T),
    Missing,
    Damaged(String),
}

impl<T> Register<T> {
    /// The value, if it could be read.
    pub fn value(&self) -> Option<&T> {
        match self {
            Register::Held(value) => Some(value),
            _ => None,
        }
    }

    fn of(read: Result<Option<T>, StorageError>) -> Result<Register<T>, StorageError> {
        match read {
            Ok(Some(value)) => Ok(Register::Held(value)),
            Ok(None) => Ok(Register::Missing),
            Err(error @ StorageError::NewerFormat { .. }) => Err(error),
            Err(error) => Ok(Register::Damaged(error.to_string())),
        }
    }
}

/// A data directory that is open for inspection.
pub struct Inspector {
    disk: Arc<dyn Disk>,
    log: LogInspector,
    pub identity: Register<Identity>,
    /// The saved vote, opaque bytes.
    pub vote: Register<Bytes>,
    /// The last entry purged from the log; `None` inside if nothing was.
    pub floor: Register<Option<EntryId>>,
    pub mark: Register<HighWaterMark>,
    /// A directory for copies of the log, in case `TMPDIR` cannot take them.
    scratch: Option<PathBuf>,
    lock: Option<File>,
}

impl Inspector {
    /// Opens and locks the directory of a stopped node.
    pub fn open(dir: &Path) -> Result<Inspector, StorageError> {
        let name = dir.display().to_string();
        if !dir.is_dir() {
            return Err(StorageError::Empty { dir: name });
        }
        let lock = lock(dir, &name)?;
        check_whole(dir)?;
        let disk = RealDisk::open(dir).map_err(StorageError::io(format!("opening {name}")))?;
        Inspector::at(Arc::new(disk), LogInspector::Databases(dir.join("log")), &name, lock)
    }

    /// Opens any disk with a log in plain files: for tests.
    #[cfg(test)]
    pub fn open_on(disk: Arc<dyn Disk>) -> Result<Inspector, StorageError> {
        Inspector::at(disk.clone(), LogInspector::Files(disk), "the simulated disk", None)
    }

    fn at(
        disk: Arc<dyn Disk>,
        log: LogInspector,
        name: &str,
        lock: Option<File>,
    ) -> Result<Inspector, StorageError> {
        let peek = |path| register::Register::peek(&*disk, path);
        let identity = Register::of(IdentityRegister::peek(&*disk, name))?;
        let vote = Register::of(peek("vote").map(|value| value.filter(|v| !v.is_empty())))?;
        let floor = peek("floor").and_then(|v| v.map(|v| read_floor(Some(&v))).transpose());
        let mark = peek("mark").and_then(|v| v.map(|v| read_mark(Some(&v))).transpose());
        let (floor, mark) = (Register::of(floor)?, Register::of(mark)?);
        Ok(Inspector { disk, log, identity, vote, floor, mark, scratch: None, lock })
    }

    /// Offers a writable directory for temporary files, in case `TMPDIR` is not.
    pub(crate) fn offer_scratch(&mut self, dir: &Path) {
        self.scratch = Some(dir.to_owned());
    }

    /// Whether the directory had a lock file, which is then locked.
    pub(super) fn holds_lock(&self) -> bool {
        self.lock.is_some()
    }

    /// Visits the log entry by entry, until the visitor breaks.
    pub fn log(
        &self,
        visit: &mut dyn FnMut(LogPiece) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        self.log.pieces(self.scratch.as_deref(), visit)
    }

    /// Opens the readable snapshots and segments.
    pub fn events(&self) -> Result<Salvaged, StorageError> {
        events::salvage(self.disk.clone())
    }
}

/// Takes the node's lock. Without a lock file no node is running there.
fn lock(dir: &Path, name: &str) -> Result<Option<File>, StorageError> {
    let failed = || StorageError::io(format!("locking {name}"));
    let file = match File::open(dir.join("LOCK")) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        other => other.map_err(failed())?,
    };
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(StorageError::Locked { dir: name.to_owned() }),
        Err(TryLockError::Error(error)) => Err(failed()(error)),
    }
}
