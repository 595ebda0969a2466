//! The databases of the log: which there are, which are open, and what each holds.

use std::ops::ControlFlow;
use std::path::PathBuf;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::backend::{BackendReader, Visit};
use super::database::{self, Contents, Database, Space};
use crate::storage::error::StorageError;

/// Closed databases open at a time: one for consumers that lag behind, one for the snapshot that
/// is being built.
const READING_MAX: usize = 2;

/// All databases, for writer and readers.
pub struct DatabaseSet {
    dir: PathBuf,
    volumes: Mutex<Vec<DatabaseInfo>>,
    /// Closed databases that were opened to be read, the one used last in front.
    reading: Mutex<Vec<(u64, Database)>>,
}

/// One database, and what is known of it while it is closed.
#[derive(Clone)]
pub struct DatabaseInfo {
    pub generation: u64,
    pub contents: Contents,
    /// Open while it is being filled.
    pub database: Option<Database>,
}

impl DatabaseSet {
    /// These generations of a directory, in order; nothing is known of them yet.
    pub fn new(dir: PathBuf, generations: Vec<u64>) -> DatabaseSet {
        let volume =
            |generation| DatabaseInfo { generation, contents: Contents::default(), database: None };
        let volumes = Mutex::new(generations.into_iter().map(volume).collect());
        DatabaseSet { dir, volumes, reading: Mutex::default() }
    }

    pub fn volumes(&self) -> MutexGuard<'_, Vec<DatabaseInfo>> {
        self.volumes.lock()
    }

    pub fn reading(&self) -> MutexGuard<'_, Vec<(u64, Database)>> {
        self.reading.lock()
    }

    /// Creates the empty database of a generation.
    pub fn create(&self, generation: u64, space: &Space) -> Result<Database, StorageError> {
        database::create(&self.path(generation), space)
    }

    pub fn last_bytes(&self) -> u64 {
        self.volumes().last().map_or(0, |volume| volume.contents.bytes)
    }

    pub fn path(&self, generation: u64) -> PathBuf {
        database::path_in(&self.dir, generation)
    }

    /// The database of a volume, opened if need be; `None` if it was purged meanwhile. A few
    /// closed ones are kept open.
    fn database(&self, generation: u64) -> Result<Option<Database>, StorageError> {
        let mut reading = self.reading();
        let filled = self.volumes().iter().find(|v| v.generation == generation).cloned();
        let Some(volume) = filled else { return Ok(None) };
        if volume.database.is_some() {
            return Ok(volume.database);
        }
        let open = reading.iter().position(|(open, _)| *open == generation);
        let database = match open.map(|place| reading.remove(place)) {
            Some((_, database)) => database,
            None => {
                reading.truncate(READING_MAX - 1);
                Database::open(&self.path(generation))?
            }
        };
        reading.insert(0, (generation, database.clone()));
        Ok(Some(database))
    }

    /// Opens the last volume to be filled again.
    pub fn reopen_last(&self) -> Result<Option<Database>, StorageError> {
        let Some(generation) = self.volumes().last().map(|volume| volume.generation) else {
            return Ok(None);
        };
        let database = self.database(generation)?;
        let mut reading = self.reading();
        if let Some(volume) = self.volumes().last_mut() {
            volume.database = database.clone();
        }
        reading.clear();
        Ok(database)
    }

    /// Removes a database from disk. The caller has taken it off the list, so no reader opens it.
    pub fn remove(&self, volume: DatabaseInfo) -> Result<(), StorageError> {
        let mut reading = self.reading();
        reading.retain(|(generation, _)| *generation != volume.generation);
        drop(reading);
        database::remove(&self.path(volume.generation))
    }
}

impl BackendReader for DatabaseSet {
    fn read(&self, from: u64, visit: &mut Visit<'_>) -> Result<(), StorageError> {
        // Without handles: one kept here would lock whoever opens the database once it is rolled
        // out, this reader included.
        let known = |volume: &DatabaseInfo| (volume.generation, volume.contents.clone());
        let volumes: Vec<_> = self.volumes().iter().map(known).collect();
        let holding = |contents: &Contents| contents.first().is_some_and(|first| first <= from);
        let start = volumes.iter().rposition(|(_, contents)| holding(contents));
        let Some(start) = start else { return Ok(()) };
        let mut first = true;
        for (generation, contents) in &volumes[start..] {
            let trees = &contents.trees;
            let skip = trees.partition_point(|(key, _)| *key <= (from, 0)).saturating_sub(1);
            if trees.is_empty() {
                continue;
            }
            let Some(database) = self.database(*generation)? else { return Ok(()) };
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
