//! The file `diverged`, which quarantines a node whose committed entries differ from its cluster's.
//! It holds the evidence as text.

use std::path::Path;

use super::error::StorageError;
use crate::support::env::disk::{Disk, RealDisk};
use crate::types::advice;
use crate::types::unstable::NodeTrouble;

const PATH: &str = "diverged";
/// The most bytes of evidence that are read.
const BYTES_MAX: u64 = 200;

/// Quarantines the directory from its next opening on. Durable on return.
pub(crate) fn mark(dir: &Path, evidence: &str) -> Result<(), StorageError> {
    let written = RealDisk::open(dir).and_then(|disk| disk.replace(PATH, evidence.as_bytes()));
    written.map_err(StorageError::io(format!("writing {}", dir.join(PATH).display())))
}

/// Whether the directory has the file.
pub(crate) fn is_marked(dir: &Path) -> bool {
    dir.join(PATH).exists()
}

/// The reason for the quarantine, if the disk has the file.
pub(super) fn stored_reason(disk: &dyn Disk) -> Option<String> {
    let len = disk.len(PATH).ok()?.min(BYTES_MAX);
    let bytes = disk.read(PATH, 0, len as usize).unwrap_or_default();
    Some(reason(&String::from_utf8_lossy(&bytes).replace(char::is_control, "")))
}

/// Tells the operator what has happened and what to do.
pub(crate) fn reason(evidence: &str) -> String {
    NodeTrouble::Diverged.because(format!(
        "{evidence}. A member's disk was probably \
         reverted, and this directory may hold the only copy of acknowledged events. Save them \
         with {}, then replace this node; see 'Reverted disks' in docs/operate/damage.md",
        advice!(recover_into)
    ))
}
