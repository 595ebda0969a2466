//! The entry point for fuzzing backups.

use std::path::Path;
use std::sync::Arc;

use super::{BackupReader, Installing};
use crate::support::env::disk::MemDisk;
use crate::types::ClusterId;

/// Restores a backup onto a disk in memory. `None` if it is refused.
pub fn restore_in_memory(file: &Path) -> Option<MemDisk> {
    let mut backup = BackupReader::open(file).ok()?;
    let disk = MemDisk::new();
    let installing = Installing::begin_on(backup.head.clone(), Arc::new(disk.clone())).ok()?;
    installing.read(&mut backup).ok()?.finish(ClusterId(1).into(), false).ok()?;
    Some(disk)
}
