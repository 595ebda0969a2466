//! The log backend of a real node: a sequence of sled databases of about 8 MiB each.
//!
//! Each database is a directory `log/db-<generation>`. The newest is being filled and the others
//! are closed. A spare for the next generation is created on another thread before it is needed.
//! Purging removes whole databases, which is far cheaper than removing keys.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, Scope, ScopedJoinHandle};

use bytes::Bytes;

use super::backend::{Backend, BackendReader, Visit};
use super::database::{self, ActiveTree, Contents, Database, Prealloc, Space};
use super::database_set::{DatabaseInfo, DatabaseSet};
use super::record::{self, Record};
use crate::core::storage::error::StorageError;
use crate::support::log::warn;

/// Settings of the sled backend.
#[derive(Debug, Clone)]
pub struct SledOptions {
    /// Directory of the databases.
    pub dir: PathBuf,
    /// Size at which the log rolls over to the next database.
    pub database_bytes: u64,
}

/// The log backend of sled databases.
pub struct SledBackend {
    databases: Arc<DatabaseSet>,
    options: SledOptions,
    active: Option<ActiveTree>,
    next_generation: u64,
    spare: Option<Spare>,
    /// Syncs since the last rollover.
    syncs: u64,
    /// No database has records from both sides of this entry's end.
    separated_after: Option<u64>,
    /// The thread that removes purged databases.
    remover: Option<JoinHandle<()>>,
}

/// The next database, being created on another thread.
struct Spare {
    opener: JoinHandle<Result<(u64, Database), StorageError>>,
    wanted: Arc<AtomicBool>,
}

const FIRST_GENERATION: u64 = 1;
/// If the average sync covers fewer bytes than this, the next database is zero-filled in advance.
const ZERO_FILL_BELOW: u64 = 32 << 10;

impl Spare {
    /// Stops any zero-filling and waits for the database.
    fn take(self) -> Option<Result<(u64, Database), StorageError>> {
        self.wanted.store(true, Ordering::Relaxed);
        self.opener.join().ok()
    }
}

impl SledBackend {
    /// Opens the backend, creating its directory if necessary. Skips databases whose creation a
    /// crash interrupted.
    ///
    /// Deletes `*.gone` directories. They are interrupted removals, or purged databases that
    /// release 11c9717 kept for reuse or was in the middle of reusing. None holds a live entry.
    pub fn open(options: SledOptions) -> Result<SledBackend, StorageError> {
        let dir = &options.dir;
        let failed = || StorageError::io(format!("opening log directory {}", dir.display()));
        std::fs::create_dir_all(dir).map_err(failed())?;
        let mut generations = Vec::new();
        for entry in std::fs::read_dir(dir).map_err(failed())? {
            let path = entry.map_err(failed())?.path();
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
            let generation = name.as_deref().and_then(|name| name.strip_prefix("db-"));
            match generation.and_then(|text| text.parse::<u64>().ok()) {
                Some(generation) if database::is_ready(&path) => generations.push(generation),
                None if path.extension().is_some_and(|extension| extension == "gone") => {
                    std::fs::remove_dir_all(&path).map_err(failed())?
                }
                _ => {}
            }
        }
        generations.sort_unstable();
        let next_generation = generations.last().map_or(FIRST_GENERATION, |last| last + 1);
        let databases = Arc::new(DatabaseSet::new(dir.clone(), generations));
        Ok(SledBackend {
            databases,
            options,
            active: None,
            next_generation,
            spare: None,
            syncs: 0,
            separated_after: None,
            remover: None,
        })
    }

    /// Whether a directory holds no log.
    pub fn is_empty(dir: &Path) -> Result<bool, StorageError> {
        match std::fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            Err(error) => Err(StorageError::io(format!("listing {}", dir.display()))(error)),
            Ok(mut entries) => Ok(entries.next().is_none()),
        }
    }

    /// Opens a database on another thread, because opening takes longer than reading its records.
    fn open_ahead<'s>(
        &self,
        scope: &'s Scope<'s, '_>,
        generation: Option<&u64>,
    ) -> Option<ScopedJoinHandle<'s, Result<Database, StorageError>>> {
        let path = self.databases.path(*generation?);
        let open = move || Database::open(&path);
        std::thread::Builder::new().name("log-open".into()).spawn_scoped(scope, open).ok()
    }

    /// See [`Backend::scan`].
    fn scan_databases<'s>(
        &mut self,
        scope: &'s Scope<'s, '_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), StorageError> {
        let generations: Vec<u64> = self.databases.list().iter().map(|v| v.generation).collect();
        let newest = generations.last().copied();
        // The last database may be an unused spare; then the one before was being filled.
        for generation in generations.iter().rev().take(2) {
            database::renew(&self.databases.path(*generation))?;
        }
        let mut ahead = self.open_ahead(scope, generations.first());
        // The error of an unreadable database that no records follow.
        let mut unread = None;
        for (position, generation) in generations.iter().copied().enumerate() {
            let path = self.databases.path(generation);
            let opened = ahead.take().and_then(|ahead| ahead.join().ok());
            ahead = self.open_ahead(scope, generations.get(position + 1));
            let read = opened.unwrap_or_else(|| Database::open(&path)).and_then(read_whole);
            let (database, contents, records) = match read {
                Err(error @ StorageError::Corrupt { .. }) => {
                    warn!(%error, "a log database cannot be read");
                    unread = Some(error);
                    continue;
                }
                read => read?,
            };
            // If records follow, the loss shows as a gap, unless those entries were purged.
            unread = unread.filter(|_| records.is_empty());
            let database = Some(database).filter(|_| newest == Some(generation));
            // Sync the directory entries, and what sled wrote while opening.
            if position + 2 >= generations.len() {
                database::make_durable(&path)?;
            }
            let fill = |database| ActiveTree::new(database, contents.bytes);
            self.active = database.clone().map(fill).transpose()?;
            self.databases.list()[position] = DatabaseInfo::new(generation, contents, database);
            if records.into_iter().try_for_each(&mut *visit).is_break() {
                return Ok(());
            }
        }
        unread.map_or(Ok(()), Err)
    }

    /// Starts creating the next database on another thread.
    fn prepare_spare(&mut self) {
        let generation = self.next_generation;
        self.next_generation += 1;
        let databases = self.databases.clone();
        let wanted = Arc::new(AtomicBool::new(false));
        let syncs_are_small = self.databases.last_bytes() < self.syncs * ZERO_FILL_BELOW;
        let prealloc = syncs_are_small.then(|| Prealloc::Until(wanted.clone()));
        let space = Space { bytes: self.options.database_bytes, prealloc };
        let work =
            move || databases.create(generation, &space).map(|database| (generation, database));
        let opener = std::thread::Builder::new().name("log-spare".into()).spawn(work).ok();
        self.spare = opener.map(|opener| Spare { opener, wanted });
    }

    fn create_next(&mut self) -> Result<(u64, Database), StorageError> {
        let generation = self.next_generation;
        self.next_generation += 1;
        // A log begins with small syncs, and a quiet one stays in its first database for long.
        let prealloc = (generation == FIRST_GENERATION).then_some(Prealloc::AtOnce);
        let space = Space { bytes: self.options.database_bytes, prealloc };
        Ok((generation, self.databases.create(generation, &space)?))
    }

    /// Removes purged databases on another thread, after any removal that is under way. Deleting
    /// large files is slow, and appends must not wait for it.
    fn remove_later(&mut self, purged: Vec<DatabaseInfo>) {
        if purged.is_empty() {
            return;
        }
        let (before, databases) = (self.remover.take(), self.databases.clone());
        let remove = move || {
            let _ = before.map(JoinHandle::join);
            for error in purged.into_iter().filter_map(|info| databases.remove(info).err()) {
                warn!(%error, "a purged log database stays until the next start");
            }
        };
        // If no thread can be started, they also stay until the next start.
        self.remover = std::thread::Builder::new().name("log-remove".into()).spawn(remove).ok();
    }

    /// Rolls over to the next database, and closes the full one on another thread.
    fn roll(&mut self) -> Result<(), StorageError> {
        let spare = self.spare.take().and_then(Spare::take);
        self.syncs = 0;
        let (generation, database) = match spare {
            Some(Ok(spare)) => spare,
            Some(Err(error)) => {
                warn!(%error, "creating the next log database failed; creating another");
                // If it stayed, the next open might take it for the newest database.
                let failed = self.databases.path(self.next_generation - 1);
                if failed.exists() {
                    database::remove(&failed)?;
                }
                self.create_next()?
            }
            None => self.create_next()?,
        };
        let rolled = self.active.replace(ActiveTree::new(database.clone(), 0)?);
        let mut list = self.databases.list();
        let open = list.last_mut().and_then(|info| info.database.take());
        list.push(DatabaseInfo::new(generation, Contents::default(), Some(database)));
        drop(list);
        // Closing waits for the disk. If no thread can be started, it happens here.
        let close = move || drop((rolled, open));
        let _ = std::thread::Builder::new().name("log-close".into()).spawn(close);
        Ok(())
    }
}

/// Reads all records of a database and indexes them. Returns all or none: a database that fails
/// halfway is removed as a whole, so the log must not keep its first half.
fn read_whole(database: Database) -> Result<(Database, Contents, Vec<Bytes>), StorageError> {
    let (mut contents, mut records) = (Contents::default(), Vec::new());
    for number in database.tree_numbers()? {
        contents.add_tree(number);
        database.visit(number, (0, 0), &mut |key, value| {
            let at = database::parse_key(key).unwrap_or_default();
            let last = record::check(value).map_or(at.0, |header| header.last());
            contents.add(number, at, last, value.len());
            records.push(Bytes::copy_from_slice(value));
            true
        })?;
    }
    Ok((database, contents, records))
}

impl Backend for SledBackend {
    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<(), StorageError> {
        // Opening a database writes to it. The scope ends all such writes before a damaged
        // directory is moved away.
        std::thread::scope(|scope| self.scan_databases(scope, visit))
    }

    fn write(&mut self, records: &[Record]) -> Result<(), StorageError> {
        let most = self.options.database_bytes;
        // The parts of an entry stay in one database.
        for parts in records.chunk_by(|a, b| a.first == b.first) {
            let more: u64 = parts.iter().map(|record| record.bytes.len() as u64).sum();
            let taken = self.active.as_ref().map(ActiveTree::bytes);
            let is_separate = self.separated_after.is_some_and(|index| {
                let first = self.databases.list().last().and_then(|info| info.contents.first());
                parts.iter().any(|record| record.first > index)
                    && first.is_some_and(|first| first <= index)
            });
            if is_separate || taken.is_none_or(|taken| taken > 0 && taken + more > most) {
                if self.active.as_ref().is_some_and(ActiveTree::has_unsynced) {
                    self.sync()?;
                }
                self.roll()?;
            }
            let mut list = self.databases.list();
            if let (Some(active), Some(info)) = (&mut self.active, list.last_mut()) {
                parts.iter().try_for_each(|record| active.put(record, &mut info.contents))?;
            }
        }
        if self.spare.is_none() && self.active.as_ref().is_some_and(|f| f.bytes() >= most / 2) {
            self.prepare_spare();
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.syncs += 1;
        self.active.as_mut().map_or(Ok(()), ActiveTree::sync)
    }

    fn truncate_after(
        &mut self,
        last: Option<u64>,
        prefix: Option<Record>,
    ) -> Result<(), StorageError> {
        let stays = |info: &DatabaseInfo| {
            last.is_some_and(|last| info.contents.first().is_some_and(|first| first <= last))
        };
        loop {
            let popped = {
                let mut list = self.databases.list();
                if list.last().is_none_or(stays) { None } else { list.pop() }
            };
            let Some(mut info) = popped else { break };
            if info.database.take().is_some() {
                self.active = None;
            }
            self.databases.remove(info)?;
        }
        let Some(last) = last else { return Ok(()) };
        if self.active.is_none() {
            let fill = |database| ActiveTree::new(database, self.databases.last_bytes());
            self.active = self.databases.reopen_last()?.map(fill).transpose()?;
        }
        let Some(active) = &mut self.active else { return Ok(()) };
        let contents = self.databases.list().last().map(|info| info.contents.clone());
        let mut contents = contents.unwrap_or_default();
        active.truncate_after(last, prefix, &mut contents)?;
        if let Some(info) = self.databases.list().last_mut() {
            info.contents = contents;
        }
        Ok(())
    }

    fn drop_below(&mut self, index: u64) -> Result<(), StorageError> {
        let gone: Vec<DatabaseInfo> = {
            let mut list = self.databases.list();
            let holds = |info: &DatabaseInfo| info.contents.first().is_some_and(|at| at <= index);
            let first = list.iter().rposition(holds).unwrap_or(0);
            list.drain(..first).collect()
        };
        self.remove_later(gone);
        Ok(())
    }

    fn separate_after(&mut self, index: u64) {
        self.separated_after = Some(index);
    }

    fn reader(&self) -> Arc<dyn BackendReader> {
        self.databases.clone()
    }

    fn bytes(&self) -> u64 {
        self.databases.list().iter().map(|info| info.contents.bytes).sum()
    }

    fn close(&mut self) {
        if let Some(spare) = self.spare.take() {
            drop(spare.take());
        }
        // The next open must not race with a removal.
        let _ = self.remover.take().map(JoinHandle::join);
        self.active = None;
        self.databases.reading().clear();
        self.databases.list().iter_mut().for_each(|info| info.database = None);
    }
}

#[cfg(test)]
mod tests;
