//! The record of damage found in the event store.

use std::collections::BTreeMap;

use super::files;
use crate::types::PayloadKey;

/// Damage found while the node runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Damage {
    /// Possibly damaged files. Each stays here until it is found intact, repaired or deleted.
    pub suspects: BTreeMap<String, SuspectFile>,
    /// Number of damaged events found. A damaged file without any counts as one.
    pub found: u64,
    /// How many of those were repaired or are no longer needed.
    pub repaired: u64,
}

/// A file that may be damaged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SuspectFile {
    /// Number of damaged events in the file for which no copy has been found yet.
    pub lost: u64,
    /// The first of those events.
    pub first: Option<PayloadKey>,
    /// How much [`Damage::found`] counts for this file; 0 until it was examined.
    pub(super) found: u64,
    /// Whether a repair failed because no copy of some event was available.
    pub(super) repair_failed: bool,
}

impl Damage {
    /// Number of events that this node cannot read.
    pub fn lost(&self) -> u64 {
        self.suspects.values().map(|suspect| suspect.lost).sum()
    }

    /// Whether a segment repair is pending, so that unreadable events may soon be readable.
    pub fn is_healing(&self) -> bool {
        let mut suspects = self.suspects.iter();
        suspects.any(|(name, suspect)| !files::is_snapshot(name) && !suspect.repair_failed)
    }

    /// A one-line description for operators; `None` if no damage is confirmed.
    pub fn describe(&self) -> Option<String> {
        let damaged = self.suspects.iter().filter(|(_, suspect)| suspect.found > 0);
        let (file, suspect) = damaged.max_by_key(|(_, suspect)| suspect.lost)?;
        Some(match (self.lost(), suspect.first) {
            (1.., Some(key)) => format!(
                "{} damaged events wait to be fetched from a member, {key} in {file} among them",
                self.lost()
            ),
            _ => format!("{file} is damaged and being repaired"),
        })
    }
}
