//! Opening a data directory: lock, identity, registers, event store, log, in this order.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use super::diverged;
use super::error::StorageError;
use super::events::EventStore;
use super::identity::{Identity, IdentityRegister, Owner};
use super::key_index::{KEYS_DIR, KeyIndex, LsmIndex, MemoryIndex};
use super::lock::{DirLock, LOCK, Released, lock_dir};
use super::log::{
    Backend, FileBackend, LogStore, Recovered, Registers, SledBackend, SledOptions, WriterMode,
    recover,
};
use super::nested_staging::{check_whole, discard_incomplete};
use super::register::Register;
use super::register_check::Registers as NodeRegisters;
use crate::support::env::disk::{Disk, RealDisk};
use crate::support::env::private;
use crate::support::log::{error, info, warn};
use crate::types::limits;

/// Size settings of the log. The defaults come from [`limits`].
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Bytes of newest log entries kept in memory.
    pub tail_bytes: usize,
    /// Size at which the log rolls over to a new database.
    pub database_bytes: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options { tail_bytes: limits::LOG_TAIL_BYTES, database_bytes: limits::LOG_DATABASE_BYTES }
    }
}

/// The open storage of a healthy node. The directory stays locked until the last handle to the log
/// or the event store is dropped.
pub struct Storage {
    pub identity: Identity,
    pub log: LogStore,
    pub events: EventStore,
    /// The data directory's disk, for monitoring free space.
    pub disk: Arc<dyn Disk>,
    /// Signals when the directory can be opened again.
    pub released: Released,
}

/// The result of opening a data directory.
pub enum Opened {
    Healthy(Storage),
    /// Acknowledged data is damaged. The node must not vote, lead or serve.
    Quarantined {
        reason: String,
        /// The node's identity, if it is still readable.
        identity: Option<Identity>,
        /// The directory's lock, still held.
        lock: Option<File>,
    },
}

impl Storage {
    /// Returns a read-only checker for the registers.
    pub fn registers(&self) -> NodeRegisters {
        NodeRegisters::new(self.disk.clone())
    }

    /// The store of the index of keys, which is not open yet. It keeps the directory locked.
    pub(crate) fn key_index(&self) -> Arc<dyn KeyIndex> {
        match self.disk.location() {
            Some(dir) => Arc::new(LsmIndex::new(dir.join(KEYS_DIR), Box::new(self.events.clone()))),
            None => Arc::new(MemoryIndex::default()),
        }
    }
}

impl Opened {
    /// Returns the storage of a healthy node, or the quarantine as an error.
    pub fn healthy(self) -> Result<Storage, StorageError> {
        match self {
            Opened::Healthy(storage) => Ok(storage),
            Opened::Quarantined { reason, .. } => {
                Err(StorageError::corrupt("the data directory", reason))
            }
        }
    }
}

/// Reads a directory's identity without locking or changing it; `None` if it has none.
pub fn peek(dir: &Path) -> Result<Option<Identity>, StorageError> {
    if !dir.exists() {
        return Ok(None);
    }
    let disk = real_disk(dir)?;
    IdentityRegister::peek(&disk, &dir.display().to_string())
}

/// Whether a node has this directory open now.
pub fn is_in_use(dir: &Path) -> bool {
    dir.join(LOCK).exists() && real_disk(dir).is_ok_and(|disk| matches!(disk.lock(LOCK), Ok(None)))
}

/// Opens a data directory. With an `owner`, an empty directory is initialized for that node and
/// another node's directory is refused. Without one, the directory must already have an identity.
pub fn open(dir: &Path, owner: Option<Owner>, options: Options) -> Result<Opened, StorageError> {
    let name = dir.display().to_string();
    let disk = real_disk(dir)?;
    let lock = Some(lock_dir(dir)?);
    check_whole(dir)?;
    discard_incomplete(dir);
    make_private(dir);
    let disk: Arc<dyn Disk> = Arc::new(disk);
    let sled = SledOptions { dir: dir.join("log"), database_bytes: options.database_bytes };
    let is_empty = || SledBackend::is_empty(&dir.join("log"));
    let backend = || SledBackend::open(sled);
    Opening { disk, name, lock, options, mode: WriterMode::Thread }.run(owner, is_empty, backend)
}

/// Opens a node on any disk, its log in plain files: for simulations and tests.
pub fn open_on(
    disk: Arc<dyn Disk>,
    owner: Option<Owner>,
    options: Options,
    mode: WriterMode,
) -> Result<Opened, StorageError> {
    let files = disk.clone();
    let backend = || FileBackend::open(files.clone(), options.database_bytes);
    let is_empty = || FileBackend::is_empty(&*files);
    let name = "the simulated disk".to_owned();
    Opening { disk, name, lock: None, options, mode }.run(owner, is_empty, backend)
}

/// Restricts a directory that an operator or an earlier release created to its owner. A failure is
/// only logged: a mounted volume may belong to another user.
pub(super) fn make_private(path: &Path) {
    let dir = path.display();
    match private::restrict(path) {
        Ok(false) => {}
        Ok(true) => info!(%dir, "the data directory is now private to its owner"),
        Err(error) => warn!(
            %dir, %error,
            "other users have access to the data directory; use one that belongs to this user alone"
        ),
    }
}

fn real_disk(dir: &Path) -> Result<RealDisk, StorageError> {
    RealDisk::open(dir).map_err(StorageError::io(format!("opening {}", dir.display())))
}

struct Opening {
    disk: Arc<dyn Disk>,
    name: String,
    lock: Option<File>,
    options: Options,
    mode: WriterMode,
}

impl Opening {
    fn run<B: Backend + 'static>(
        self,
        owner: Option<Owner>,
        is_empty: impl FnOnce() -> Result<bool, StorageError>,
        backend: impl FnOnce() -> Result<B, StorageError>,
    ) -> Result<Opened, StorageError> {
        let identity = IdentityRegister::open(self.disk.clone(), &self.name)
            .and_then(|register| register.read().map(|found| (register, found)));
        let (mut register, found) = match identity {
            Err(StorageError::Corrupt { what, detail }) => {
                return Ok(self.quarantine(None, format!("{what}: {detail}")));
            }
            other => other?,
        };
        let identity = match (found, owner) {
            (Some(found), Some(owner)) => {
                register.check(found, owner)?;
                found
            }
            (Some(found), None) => found,
            (None, _) if !is_empty()? || !EventStore::is_empty(&*self.disk)? => {
                return Ok(self.quarantine(None, "there is data, but no identity".into()));
            }
            (None, None) => return Err(StorageError::Empty { dir: self.name }),
            (None, Some(owner)) => self.create(owner)?,
        };
        if let Some(reason) = diverged::stored_reason(&*self.disk) {
            return Ok(Opened::Quarantined { reason, identity: Some(identity), lock: self.lock });
        }
        match self.open_healthy(identity, backend) {
            Ok((log, events)) => {
                let identity = Identity { incarnation: identity.incarnation + 1, ..identity };
                register.write(identity)?;
                events.finish_open()?;
                let (dir_lock, released) = DirLock::new(self.lock);
                let dir_lock = Arc::new(dir_lock);
                events.keep_lock(dir_lock.clone());
                log.keep_lock(dir_lock, Path::new(&self.name));
                Ok(Opened::Healthy(Storage { identity, log, events, disk: self.disk, released }))
            }
            Err(StorageError::Corrupt { what, detail }) => {
                Ok(self.quarantine(Some(identity), format!("{what}: {detail}")))
            }
            Err(error) => Err(error),
        }
    }

    /// Creates everything except the identity. The identity is written last and marks the directory
    /// as complete.
    fn create(&self, owner: Owner) -> Result<Identity, StorageError> {
        let mut registers = self.registers()?;
        registers.vote.write_both(&[])?;
        registers.write_floor(None)?;
        registers.set_mark(0)?;
        EventStore::create(&*self.disk)?;
        Ok(Identity { cluster: owner.cluster, node: owner.node, incarnation: 0 })
    }

    fn registers(&self) -> Result<Registers, StorageError> {
        let open = |path| Register::open(self.disk.clone(), path);
        Ok(Registers { vote: open("vote")?, floor: open("floor")?, mark: open("mark")? })
    }

    fn open_healthy<B: Backend + 'static>(
        &self,
        identity: Identity,
        backend: impl FnOnce() -> Result<B, StorageError>,
    ) -> Result<(LogStore, EventStore), StorageError> {
        let registers = self.registers()?;
        for (name, register) in registers.named() {
            if register.value().is_none() {
                return Err(StorageError::corrupt(format!("register {name}"), "it is missing"));
            }
        }
        let floor = registers.read_floor()?;
        let events = EventStore::open(self.disk.clone(), identity.node, floor)?;
        let snapshot = events.current().map(|snapshot| snapshot.last);
        let tail_bytes = self.options.tail_bytes;
        match recover(backend()?, &*self.disk, registers, snapshot, tail_bytes, self.mode)? {
            Recovered::Healthy(log) => Ok((log, events)),
            Recovered::Damaged(detail) => Err(StorageError::corrupt("the log", detail)),
        }
    }

    fn quarantine(self, identity: Option<Identity>, reason: String) -> Opened {
        error!(dir = self.name, %reason, "quarantine: acknowledged data is damaged");
        Opened::Quarantined { reason, identity, lock: self.lock }
    }
}
