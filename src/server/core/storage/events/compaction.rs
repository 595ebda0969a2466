//! Compaction: reclaims the space of events that no retained snapshot needs.
//!
//! A segment without needed events is dropped. A segment in which less than half of the bytes are
//! needed (`Segment::is_sparse`) is rewritten, so each copy frees more than it takes. The space is
//! freed only at the commit, so on a nearly full disk compaction works in passes, each using the
//! space that the previous one freed.

use std::sync::Arc;

use super::keys::Keys;
use super::orphans::OrphanFiles;
use super::segment::Segment;
use super::store::State;
use super::writer::SegmentWriter;
use crate::core::storage::error::StorageError;
use crate::support::log::info;
use crate::support::planted::{Bug, planted};
use crate::types::limits::SNAPSHOT_FREE_BYTES_MIN;

/// Compacts a state and commits it.
pub(super) struct Compaction<'a> {
    /// Names the new segments.
    pub orphans: &'a Arc<OrphanFiles>,
    /// The keys that the retained snapshots need.
    pub needed: &'a Keys,
    /// The last index of the newer snapshot. Segments with later events belong to an incoming
    /// snapshot, and are kept.
    pub last: u64,
    /// The names of the segments that are rewritten even if most of their bytes are needed.
    pub forced: &'a [String],
}

/// The result of one compaction pass.
struct Pass {
    segments: Vec<Arc<Segment>>,
    /// Whether the pass made progress but lacked the space to finish.
    needs_another: bool,
}

impl Compaction<'_> {
    /// Compacts the segments of `state` and makes it current. The caller holds the commit lock.
    pub fn commit(&self, state: State) -> Result<(), StorageError> {
        let (store, State { current, previous, mut segments }) = (self.orphans.store(), state);
        loop {
            let (free, kept) = (store.free_bytes()?, self.orphans.count());
            // Leave half of the spare space to concurrent writers.
            let budget = free.saturating_sub(SNAPSHOT_FREE_BYTES_MIN) / 2;
            let pass = match self.pass(&segments, budget) {
                Err(error) if error.is_full() => {
                    info!(%error, "not enough disk space to compact segments");
                    self.orphans.discard_after(kept)?;
                    self.pass(&segments, 0)?
                }
                other => other?,
            };
            segments = pass.segments;
            let (current, previous) = (current.clone(), previous.clone());
            store.commit(State { current, previous, segments: segments.clone() })?;
            // A pass may free nothing, for example if the old files are pinned.
            if !pass.needs_another || store.free_bytes()? <= free {
                return Ok(());
            }
        }
    }

    /// Runs one pass. It starts no further copy once `budget` bytes are copied.
    fn pass(&self, segments: &[Arc<Segment>], budget: u64) -> Result<Pass, StorageError> {
        let disk = self.orphans.store().disk();
        let mut rewriter = SegmentWriter::new(self.orphans.clone());
        let (mut kept, mut copied, mut needs_another) = (Vec::new(), 0, false);
        for segment in segments {
            let mut is_incoming = segment.is_beyond(self.last);
            if planted(Bug::TransferBeginsAnew) {
                is_incoming = false;
            }
            if is_incoming {
                kept.push(segment.clone());
                continue;
            }
            let living = segment.keys.both(self.needed);
            if living.is_empty() {
                if planted(Bug::DeadSegmentsStay) {
                    kept.push(segment.clone());
                }
                continue;
            }
            let is_sparse =
                self.forced.contains(&segment.info.file.name) || segment.is_sparse(disk, &living);
            if is_sparse && copied < budget && rewriter.copy(segment, &living)? {
                copied += segment.live_bytes(disk, &living);
                continue;
            }
            needs_another |= is_sparse && copied >= budget && copied > 0;
            kept.push(segment.clone());
        }
        kept.extend(rewriter.finish()?);
        Ok(Pass { segments: kept, needs_another })
    }
}
