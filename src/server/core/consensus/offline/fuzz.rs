//! The entry point for fuzzing backups.

use std::path::Path;
use std::sync::Arc;

use super::BackupReader;
use super::recover::channels;
use super::restore::restore_on;
use crate::support::env::disk::MemDisk;
use crate::types::ClusterId;

/// Restores a backup onto a disk in memory. `None` if it is refused.
pub fn restore_in_memory(file: &Path) -> Option<MemDisk> {
    let mut backup = BackupReader::open(file).ok()?;
    let disk = MemDisk::new();
    let (_, machine) = restore_on(&mut backup, Arc::new(disk.clone()), ClusterId(1).into()).ok()?;
    channels(&machine);
    Some(disk)
}
