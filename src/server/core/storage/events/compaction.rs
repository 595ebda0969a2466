//! Compaction: reclaims the space of events that no retained snapshot needs.
//!
//! A segment without needed events is dropped. A segment in which less than half of the bytes are
//! needed (`Segment::is_sparse`) is rewritten, so each copy frees more than it takes. A short disk
//! accepts a smaller gain. The space is
//! freed only at the commit, so on a nearly full disk compaction works in passes, each using the
//! space that the previous one freed.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::keys::Keys;
use super::orphans::OrphanFiles;
use super::segment::Segment;
use super::store::State;
use super::writer::SegmentWriter;
use crate::core::storage::error::StorageError;
use crate::support::log::info;
use crate::support::planted::{Bug, planted};
use crate::types::{Payload, PayloadKey};

/// The events of a channel are written apart from others if they have at least this size.
pub(crate) const APART_BYTES_MIN: u64 = 1 << 20;

/// Whether it is worth copying the live part of a file on a short disk.
pub(crate) fn is_wasteful(live: u64, all: u64) -> bool {
    live.saturating_mul(4) <= all.saturating_mul(3)
}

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
    /// The keys of the channels whose events in those segments are written apart.
    pub channels: &'a [Keys],
}

/// The result of one compaction pass.
struct Pass {
    segments: Vec<Arc<Segment>>,
    /// Whether the pass lacked the space to finish.
    needs_another: bool,
}

impl Compaction<'_> {
    /// Compacts the segments of `state` and makes it current. The caller holds the commit lock.
    pub fn commit(&self, state: State) -> Result<(), StorageError> {
        let (store, State { current, previous, mut segments }) = (self.orphans.store(), state);
        loop {
            let (free, kept) = (store.free_bytes()?, self.orphans.count());
            let pass = match self.pass(&segments, store.spare_bytes()?) {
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

    /// Runs one pass. It copies at most `budget` bytes.
    fn pass(&self, segments: &[Arc<Segment>], budget: u64) -> Result<Pass, StorageError> {
        let disk = self.orphans.store().disk();
        let mut rewriter = SegmentWriter::new(self.orphans.clone());
        let mut to_sort = BTreeMap::new();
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
            let is_forced = self.forced.contains(&segment.info.file.name);
            let bytes = segment.live_bytes(disk, &living);
            let is_due = is_forced
                || segment.is_sparse(disk, &living)
                || (self.orphans.store().is_short() && is_wasteful(bytes, segment.info.file.len));
            // One segment may exceed a tiny budget, or a nearly full disk would free nothing.
            let fits = is_due
                && budget > 0
                && (copied + bytes <= budget
                    || (copied == 0 && bytes <= self.orphans.store().free_bytes()? / 4));
            if fits && let Some(events) = self.read(segment, &living)? {
                copied += bytes;
                if is_forced {
                    to_sort.extend(events);
                } else {
                    events.into_iter().try_for_each(|(key, payload)| rewriter.put(key, payload))?;
                }
                continue;
            }
            needs_another |= is_due && !fits;
            kept.push(segment.clone());
        }
        kept.extend(self.write_apart(&mut to_sort)?);
        to_sort.into_iter().try_for_each(|(key, payload)| rewriter.put(key, payload))?;
        kept.extend(rewriter.finish()?);
        Ok(Pass { segments: kept, needs_another })
    }

    /// The `living` events of a segment. `None` if one is damaged; the segment must then be kept.
    fn read(
        &self,
        segment: &Arc<Segment>,
        living: &Keys,
    ) -> Result<Option<Vec<(PayloadKey, Payload)>>, StorageError> {
        let keys: Vec<PayloadKey> = living.iter().collect();
        let mut events = Vec::new();
        for (key, found) in
            keys.iter().zip(self.orphans.store().read_in(std::slice::from_ref(segment), &keys))
        {
            match found {
                Ok(payload) => events.extend(payload.map(|payload| (*key, payload))),
                Err(StorageError::CorruptEvent { .. }) => return Ok(None),
                Err(error) => return Err(error),
            }
        }
        Ok(Some(events))
    }

    /// Moves the events of each channel that has enough into segments of their own. A payload that
    /// channels share goes with the first of them.
    fn write_apart(
        &self,
        events: &mut BTreeMap<PayloadKey, Payload>,
    ) -> Result<Vec<Arc<Segment>>, StorageError> {
        let all: Keys = events.keys().copied().collect();
        let mut segments = Vec::new();
        for keys in self.channels.iter().map(|channel| all.both(channel)) {
            let sizes = keys.iter().filter_map(|key| Some(events.get(&key)?.event.len() as u64));
            if sizes.sum::<u64>() >= APART_BYTES_MIN {
                let mut writer = SegmentWriter::new(self.orphans.clone());
                let mut own = keys.iter().filter_map(|key| events.remove_entry(&key));
                own.try_for_each(|(key, payload)| writer.put(key, payload))?;
                segments.extend(writer.finish()?);
            }
        }
        Ok(segments)
    }
}
