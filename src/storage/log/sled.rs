//! The medium of a real node: sled databases of about 8 MiB, one after the other.
//!
//! `log/db-<generation>` directories; the greatest generation is being filled, all others are
//! closed. The next one is opened on another thread before it is needed. Purging removes whole
//! databases.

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
use crate::storage::error::StorageError;

/// Settings of the medium.
#[derive(Debug, Clone)]
pub struct SledOptions {
    /// Directory of the databases.
    pub dir: PathBuf,
    /// Bytes after which a database is followed by the next.
    pub database_bytes: u64,
}

/// See the module.
pub struct SledBackend {
    shelf: Arc<DatabaseSet>,
    options: SledOptions,
    filling: Option<ActiveTree>,
    next_generation: u64,
    spare: Option<Spare>,
    /// Syncs since the database being filled was begun.
    syncs: u64,
    /// Removes databases.
    remover: Option<JoinHandle<()>>,
}

/// The next database, on its way.
struct Spare {
    opener: JoinHandle<Result<(u64, Database), StorageError>>,
    wanted: Arc<AtomicBool>,
}

const FIRST_GENERATION: u64 = 1;
/// Where a sync covers fewer bytes than this, the next database's space is written to beforehand.
const BLANK_BELOW: u64 = 32 << 10;

impl Spare {
    /// Waits for it, as short as can be.
    fn take(self) -> Option<Result<(u64, Database), StorageError>> {
        self.wanted.store(true, Ordering::Relaxed);
        self.opener.join().ok()
    }
}

impl SledBackend {
    /// The medium in a directory, which is created when absent. Leftovers of removals that a crash
    /// interrupted go, those of creations are passed over; nothing else is touched.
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
        let shelf = Arc::new(DatabaseSet::new(dir.clone(), generations));
        Ok(SledBackend {
            shelf,
            options,
            filling: None,
            next_generation,
            spare: None,
            syncs: 0,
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

    /// Opens a database on another thread: sled takes longer for it than the records take to be
    /// read.
    fn open_ahead<'s>(
        &self,
        scope: &'s Scope<'s, '_>,
        generation: Option<&u64>,
    ) -> Option<ScopedJoinHandle<'s, Result<Database, StorageError>>> {
        let path = self.shelf.path(*generation?);
        let open = move || Database::open(&path);
        std::thread::Builder::new().name("log-open".into()).spawn_scoped(scope, open).ok()
    }

    /// See [`Backend::scan`].
    fn scan_volumes<'s>(
        &mut self,
        scope: &'s Scope<'s, '_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), StorageError> {
        let generations: Vec<u64> = self.shelf.volumes().iter().map(|v| v.generation).collect();
        let newest = generations.last().copied();
        // The last one may be the next in store: then the one before was being filled.
        for generation in generations.iter().rev().take(2) {
            database::renew(&self.shelf.path(*generation))?;
        }
        let mut ahead = self.open_ahead(scope, generations.first());
        // A database that cannot be read, with no records after it.
        let mut unread = None;
        for (place, generation) in generations.iter().copied().enumerate() {
            let path = self.shelf.path(generation);
            let opened = ahead.take().and_then(|ahead| ahead.join().ok());
            ahead = self.open_ahead(scope, generations.get(place + 1));
            let read = opened.unwrap_or_else(|| Database::open(&path)).and_then(read_whole);
            let (database, contents, records) = match read {
                Err(error @ StorageError::Corrupt { .. }) => {
                    tracing::warn!(%error, "a log database cannot be read");
                    unread = Some(error);
                    continue;
                }
                read => read?,
            };
            // What is missing before records shows as a gap, unless it was purged anyway.
            unread = unread.filter(|_| records.is_empty());
            let database = Some(database).filter(|_| newest == Some(generation));
            // Names, and what opening it has changed.
            if place + 2 >= generations.len() {
                database::make_durable(&path)?;
            }
            let fill = |database| ActiveTree::new(database, contents.bytes);
            self.filling = database.clone().map(fill).transpose()?;
            self.shelf.volumes()[place] = DatabaseInfo { generation, contents, database };
            if records.into_iter().try_for_each(&mut *visit).is_break() {
                return Ok(());
            }
        }
        unread.map_or(Ok(()), Err)
    }

    /// Opens the next database on another thread.
    fn prepare_spare(&mut self) {
        let generation = self.next_generation;
        self.next_generation += 1;
        let shelf = self.shelf.clone();
        let wanted = Arc::new(AtomicBool::new(false));
        let syncs_are_small = self.shelf.last_bytes() < self.syncs * BLANK_BELOW;
        let blank = syncs_are_small.then(|| Prealloc::Until(wanted.clone()));
        let space = Space { bytes: self.options.database_bytes, blank };
        let work = move || shelf.create(generation, &space).map(|database| (generation, database));
        let opener = std::thread::Builder::new().name("log-spare".into()).spawn(work).ok();
        self.spare = opener.map(|opener| Spare { opener, wanted });
    }

    fn create_next(&mut self) -> Result<(u64, Database), StorageError> {
        let generation = self.next_generation;
        self.next_generation += 1;
        // A log begins with small syncs, and a quiet one stays in its first database for long.
        let blank = (generation == FIRST_GENERATION).then_some(Prealloc::AtOnce);
        let space = Space { bytes: self.options.database_bytes, blank };
        Ok((generation, self.shelf.create(generation, &space)?))
    }

    /// Removes purged databases on another thread, after any removal that is under way. Deleting
    /// large files is slow, and appends must not wait for it.
    fn remove_later(&mut self, purged: Vec<DatabaseInfo>) {
        if purged.is_empty() {
            return;
        }
        let (before, shelf) = (self.remover.take(), self.shelf.clone());
        let remove = move || {
            let _ = before.map(JoinHandle::join);
            for error in purged.into_iter().filter_map(|volume| shelf.remove(volume).err()) {
                tracing::warn!(%error, "a purged log database stays until the next start");
            }
        };
        // If no thread can be started, they also stay until the next start.
        self.remover = std::thread::Builder::new().name("log-remove".into()).spawn(remove).ok();
    }

    /// Closes the database being filled, off this thread, and goes on in the next.
    fn roll(&mut self) -> Result<(), StorageError> {
        let spare = self.spare.take().and_then(Spare::take);
        self.syncs = 0;
        let (generation, database) = match spare {
            Some(Ok(spare)) => spare,
            Some(Err(error)) => {
                tracing::warn!(%error, "the next log database has failed; making another");
                // Whoever opens the log would find it among the others, and may take it for the last.
                let failed = self.shelf.path(self.next_generation - 1);
                if failed.exists() {
                    database::remove(&failed)?;
                }
                self.create_next()?
            }
            None => self.create_next()?,
        };
        let rolled = self.filling.replace(ActiveTree::new(database.clone(), 0)?);
        let mut volumes = self.shelf.volumes();
        let open = volumes.last_mut().and_then(|volume| volume.database.take());
        let database = Some(database);
        volumes.push(DatabaseInfo { generation, contents: Contents::default(), database });
        drop(volumes);
        // Closing waits for the disk. If there is no thread to be had, this one waits.
        let close = move || drop((rolled, open));
        let _ = std::thread::Builder::new().name("log-close".into()).spawn(close);
        Ok(())
    }
}

/// All records of a database, and where they lie. None counts before all are read: a database that fails
/// half-way is removed as a whole, and the log must not go on as if it had its first half.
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
        // Opening writes: none of that goes on in a directory that was found damaged, and is moved away.
        std::thread::scope(|scope| self.scan_volumes(scope, visit))
    }

    fn write(&mut self, records: &[Record]) -> Result<(), StorageError> {
        let most = self.options.database_bytes;
        // The parts of an entry stay in one database.
        for (nth, parts) in records.chunk_by(|a, b| a.first == b.first).enumerate() {
            let more: u64 = parts.iter().map(|record| record.bytes.len() as u64).sum();
            let taken = self.filling.as_ref().map(ActiveTree::bytes);
            if taken.is_none_or(|taken| taken > 0 && taken + more > most) {
                if nth > 0 {
                    self.sync()?;
                }
                self.roll()?;
            }
            let mut volumes = self.shelf.volumes();
            if let (Some(filling), Some(volume)) = (&mut self.filling, volumes.last_mut()) {
                parts.iter().try_for_each(|record| filling.put(record, &mut volume.contents))?;
            }
        }
        if self.spare.is_none() && self.filling.as_ref().is_some_and(|f| f.bytes() >= most / 2) {
            self.prepare_spare();
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.syncs += 1;
        self.filling.as_mut().map_or(Ok(()), ActiveTree::sync)
    }

    fn truncate_after(
        &mut self,
        last: Option<u64>,
        prefix: Option<Record>,
    ) -> Result<(), StorageError> {
        let stays = |volume: &DatabaseInfo| {
            last.is_some_and(|last| volume.contents.first().is_some_and(|first| first <= last))
        };
        loop {
            let popped = {
                let mut volumes = self.shelf.volumes();
                if volumes.last().is_none_or(stays) { None } else { volumes.pop() }
            };
            let Some(mut volume) = popped else { break };
            if volume.database.take().is_some() {
                self.filling = None;
            }
            self.shelf.remove(volume)?;
        }
        let Some(last) = last else { return Ok(()) };
        if self.filling.is_none() {
            let fill = |database| ActiveTree::new(database, self.shelf.last_bytes());
            self.filling = self.shelf.reopen_last()?.map(fill).transpose()?;
        }
        let Some(filling) = &mut self.filling else { return Ok(()) };
        let contents = self.shelf.volumes().last().map(|volume| volume.contents.clone());
        let mut contents = contents.unwrap_or_default();
        filling.truncate_after(last, prefix, &mut contents)?;
        if let Some(volume) = self.shelf.volumes().last_mut() {
            volume.contents = contents;
        }
        Ok(())
    }

    fn drop_below(&mut self, index: u64) -> Result<(), StorageError> {
        let gone: Vec<DatabaseInfo> = {
            let mut volumes = self.shelf.volumes();
            let holds =
                |volume: &DatabaseInfo| volume.contents.first().is_some_and(|at| at <= index);
            let first = volumes.iter().rposition(holds).unwrap_or(0);
            volumes.drain(..first).collect()
        };
        self.remove_later(gone);
        Ok(())
    }

    fn reader(&self) -> Arc<dyn BackendReader> {
        self.shelf.clone()
    }

    fn bytes(&self) -> u64 {
        self.shelf.volumes().iter().map(|volume| volume.contents.bytes).sum()
    }

    fn close(&mut self) {
        if let Some(spare) = self.spare.take() {
            drop(spare.take());
        }
        // The next open must not race with a removal.
        let _ = self.remover.take().map(JoinHandle::join);
        self.filling = None;
        self.shelf.reading().clear();
        self.shelf.volumes().iter_mut().for_each(|volume| volume.database = None);
    }
}

#[cfg(test)]
mod tests;
