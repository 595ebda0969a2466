//! Checking that the registers of a running node are still readable.

use std::sync::Arc;

use super::error::StorageError;
use super::register::Register;
use crate::support::env::disk::Disk;

/// The names of all registers.
const NAMES: [&str; 4] = ["identity", "vote", "floor", "mark"];

/// A read-only checker for the registers on a disk. Cheap to clone.
#[derive(Clone)]
pub struct Registers(Arc<dyn Disk>);

impl Registers {
    pub(super) fn new(disk: Arc<dyn Disk>) -> Registers {
        Registers(disk)
    }

    /// Reads every register. One without an intact slot is reported as damaged, which can also
    /// happen briefly while it is being written.
    pub fn check(&self) -> Result<(), StorageError> {
        for name in NAMES {
            if Register::peek(&*self.0, name)?.is_none() {
                return Err(StorageError::corrupt(format!("register {name}"), "it is missing"));
            }
        }
        Ok(())
    }
}
