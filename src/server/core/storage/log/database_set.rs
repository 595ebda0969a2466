//! The list of the log's databases, their contents, and a cache of open ones for readers.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::backend::{BackendReader, Visit};
use super::database::{self, Contents, Database, Space};
use crate::core::storage::error::StorageError;

/// How many full databases readers keep open: for lagging consumers, for lagging followers, and for
/// the snapshot that is being built. With more readers than this, each read opens its database anew.
const READING_MAX: usize = 6;

/// All databases, for writer and readers.
pub struct DatabaseSet {
    dir: PathBuf,
    list: Mutex<Vec<DatabaseInfo>>,
    /// Full databases that are open for reading, most recently used first.
    reading: Mutex<Vec<(u64, Database)>>,
}

/// One database and the index of its contents.
pub struct DatabaseInfo {
    pub generation: u64,
    pub contents: Contents,
    /// Open while it is being filled.
    pub database: Option<Database>,
    /// Held while it is opened or removed. Both are slow, and must not delay readers of others.
    changing: Arc<Mutex<()>>,
}

impl DatabaseInfo {
    pub fn new(generation: u64, contents: Contents, database: Option<Database>) -> DatabaseInfo {
        DatabaseInfo { generation, contents, database, changing: Arc::default() }
    }
}

impl DatabaseSet {
    /// Lists the given generations, in order. Their contents are filled in by the scan.
    pub fn new(dir: PathBuf, generations: Vec<u64>) -> DatabaseSet {
        let info = |generation| DatabaseInfo::new(generation, Contents::default(), None);
        let list = Mutex::new(generations.into_iter().map(info).collect());
        DatabaseSet { dir, list, reading: Mutex::default() }
    }

    pub fn list(&self) -> MutexGuard<'_, Vec<DatabaseInfo>> {
        self.list.lock()
    }

    pub fn reading(&self) -> MutexGuard<'_, Vec<(u64, Database)>> {
        self.reading.lock()
    }

    /// Creates the empty database of a generation.
    pub fn create(&self, generation: u64, space: &Space) -> Result<Database, StorageError> {
        database::create(&self.path(generation), space)
    }

    pub fn last_bytes(&self) -> u64 {
        self.list().last().map_or(0, |info| info.contents.bytes)
    }

    pub fn path(&self, generation: u64) -> PathBuf {
        database::path_in(&self.dir, generation)
    }

    /// Looks at a database that is on the list.
    fn listed<T>(&self, generation: u64, look: impl FnOnce(&DatabaseInfo) -> T) -> Option<T> {
        self.list().iter().find(|info| info.generation == generation).map(look)
    }

    /// Returns a database, opening and caching it if necessary; `None` if it was purged.
    fn database(&self, generation: u64) -> Result<Option<Database>, StorageError> {
        let Some(changing) = self.listed(generation, |info| info.changing.clone()) else {
            return Ok(None);
        };
        let opening = changing.lock();
        {
            let mut reading = self.reading();
            match self.listed(generation, |info| info.database.clone()) {
                None => return Ok(None),
                Some(None) => {}
                Some(filled) => return Ok(filled),
            }
            if let Some(position) = reading.iter().position(|(open, _)| *open == generation) {
                reading[..=position].rotate_right(1);
                return Ok(Some(reading[0].1.clone()));
            }
        }
        let database = Database::open(&self.path(generation))?;
        let mut reading = self.reading();
        reading.insert(0, (generation, database.clone()));
        let oldest = if reading.len() > READING_MAX { reading.pop() } else { None };
        // Closing waits for the disk, so the locks go first.
        drop((reading, opening));
        drop(oldest);
        Ok(Some(database))
    }

    /// Opens the last database for appending, after a truncation.
    pub fn reopen_last(&self) -> Result<Option<Database>, StorageError> {
        let Some(generation) = self.list().last().map(|info| info.generation) else {
            return Ok(None);
        };
        let database = self.database(generation)?;
        let mut reading = self.reading();
        if let Some(info) = self.list().last_mut() {
            info.database = database.clone();
        }
        reading.clear();
        Ok(database)
    }

    /// Removes a database from disk. The caller has taken it off the list, so no reader opens it.
    pub fn remove(&self, info: DatabaseInfo) -> Result<(), StorageError> {
        let _removing = info.changing.lock();
        let is_it = |(generation, _): &mut (u64, Database)| *generation == info.generation;
        let open: Vec<_> = self.reading().extract_if(.., is_it).collect();
        drop(open);
        database::remove(&self.path(info.generation))
    }
}

impl BackendReader for DatabaseSet {
    fn release_memory(&self) {
        // Closing waits for the disk, so the lock goes first.
        let open = std::mem::take(&mut *self.reading());
        drop(open);
    }

    fn read(&self, from: u64, visit: &mut Visit<'_>) -> Result<(), StorageError> {
        // Copy no database handles. One held here would keep sled's file lock after a rollover, and
        // block everyone who opens that database, including this reader.
        let generations: Vec<u64> = {
            let list = self.list();
            let holds = |info: &DatabaseInfo| info.contents.first().is_some_and(|at| at <= from);
            let Some(start) = list.iter().rposition(holds) else { return Ok(()) };
            list[start..].iter().map(|info| info.generation).collect()
        };
        let mut first = true;
        for generation in generations {
            let Some(trees) = self.listed(generation, |info| info.contents.trees.clone()) else {
                return Ok(());
            };
            let skip = trees.partition_point(|(key, _)| *key <= (from, 0)).saturating_sub(1);
            if trees.is_empty() {
                continue;
            }
            let Some(database) = self.database(generation)? else { return Ok(()) };
            for (_, number) in &trees[if first { skip } else { 0 }..] {
                let at = if first { database.key_before(*number, (from, 0))? } else { None };
                first = false;
                let mut goes_on = true;
                database.visit(*number, at.unwrap_or_default(), &mut |_, value| {
                    goes_on = visit(Bytes::copy_from_slice(value)) != ControlFlow::Break(());
                    goes_on
                })?;
                if !goes_on {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
