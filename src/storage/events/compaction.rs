//! Giving back the space of events that no retained snapshot needs.
//!
//! A segment without any that is needed is left out. One of whose bytes less than half are needed is
//! rewritten, so each copy frees more than it takes. But only its commit does: where room is short the work
//! goes in passes, each with the room that the one before has made.

use std::sync::Arc;

use super::keys::Keys;
use super::orphans::OrphanFiles;
use super::segment::Segment;
use super::store::State;
use super::writer::SegmentWriter;
use crate::planted::{Bug, planted};
use crate::storage::error::StorageError;
use crate::types::limits::SNAPSHOT_FREE_BYTES_MIN;

/// The compaction of a state that is about to count.
pub(super) struct Compaction<'a> {
    /// Names the new segments.
    pub scraps: &'a Arc<OrphanFiles>,
    /// What its snapshots need.
    pub needed: &'a Keys,
    /// Where the newer one ends. What was received of a snapshot beyond this entry stays: it is needed
    /// when the rest has come.
    pub last: u64,
}

/// What is left of segments.
struct Pass {
    segments: Vec<Arc<Segment>>,
    /// Some were rewritten, and there was no room to rewrite all.
    goes_on: bool,
}

impl Compaction<'_> {
    /// Makes `state` current, with what is left of its segments. The caller holds the commit lock.
    pub fn commit(&self, state: State) -> Result<(), StorageError> {
        let (store, State { current, previous, mut segments }) = (self.scraps.store(), state);
        loop {
            let (free, kept) = (store.free_bytes()?, self.scraps.count());
            // Half of what can be spared is left to whoever else writes meanwhile.
            let room = free.saturating_sub(SNAPSHOT_FREE_BYTES_MIN) / 2;
            let pass = match self.pass(&segments, room) {
                Err(error) if error.is_full() => {
                    tracing::info!(%error, "segments are left as they are");
                    self.scraps.discard_after(kept)?;
                    self.pass(&segments, 0)?
                }
                other => other?,
            };
            segments = pass.segments;
            let (current, previous) = (current.clone(), previous.clone());
            store.commit(State { current, previous, segments: segments.clone() })?;
            // Files that are pinned, for one, make no room.
            if !pass.goes_on || store.free_bytes()? <= free {
                return Ok(());
            }
        }
    }

    /// Begins no further copy once they take `room` bytes.
    fn pass(&self, segments: &[Arc<Segment>], room: u64) -> Result<Pass, StorageError> {
        let disk = self.scraps.store().disk();
        let mut rewriter = SegmentWriter::new(self.scraps.clone());
        let (mut kept, mut copied, mut goes_on) = (Vec::new(), 0, false);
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
            let is_sparse = segment.is_sparse(disk, &living);
            if is_sparse && copied < room && rewriter.copy(segment, &living)? {
                copied += segment.weigh(disk, &living);
                continue;
            }
            goes_on |= is_sparse && copied >= room && copied > 0;
            kept.push(segment.clone());
        }
        kept.extend(rewriter.finish()?);
        Ok(Pass { segments: kept, goes_on })
    }
}
