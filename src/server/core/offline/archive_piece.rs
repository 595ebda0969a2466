//! Reads the next piece of an archive from a replica's log.

use super::archive::{ArchivedEntry, ArchivedLog, LogTime};
use crate::core::consensus::{RaftRuntime, Replica};
use crate::core::machine::Machine;
use crate::core::storage::StorageError;
use crate::support::version;
use crate::types::{Code, Rejection, Timestamp};
use crate::wire::admin::EntryMark;

/// A piece ends with the entry by which it exceeds this size.
const PIECE_BYTES: usize = 4 << 20;
/// How far before a piece an entry with commands is looked for. Only elections and changes of members have none.
const MARK_WITHIN: u64 = 16;

impl ArchivedEntry {
    /// What tells it from an entry of another history, if it has commands.
    pub fn mark(&self) -> Option<EntryMark> {
        let stamp = self.stamp()?;
        Some(EntryMark { index: self.id.index, stamp, crc: crc32fast::hash(&self.entry().body) })
    }
}

impl ArchivedLog {
    /// The mark of the last entry with commands before this piece, if the replica still has it. Blocks.
    pub(crate) fn follows(&self, replica: &Replica<impl RaftRuntime>) -> Option<EntryMark> {
        let earlier = (self.after.index.saturating_sub(MARK_WITHIN)..=self.after.index).rev();
        let read = |index: u64| replica.log().read(index..index + 1, PIECE_BYTES).ok()?.pop();
        earlier.map_while(read).find_map(|entry| ArchivedEntry::from(entry).mark())
    }

    /// Reads applied entries after an index. If the log lacks that index, the piece has no entries, and begins
    /// at the last applied one. All that was acknowledged before `now` must have been applied. Blocks.
    pub(crate) fn read(
        replica: &Replica<impl RaftRuntime>,
        after: Option<u64>,
        now: Timestamp,
    ) -> Result<ArchivedLog, Rejection> {
        let state = |machine: &Machine| {
            (machine.applied(), machine.hash(), machine.stamp(), machine.calendar())
        };
        let (applied, hash, stamp, calendar) = replica.read(state);
        let log = replica.log();
        let purged = || Rejection::new(Code::Overloaded, "the log has just been purged");
        let asked = after.filter(|index| *index <= applied).and_then(|index| log.id(index));
        let after = asked.or_else(|| log.id(applied)).ok_or_else(purged)?;
        let end = (applied + 1).min(after.index + 1 + ArchivedLog::ENTRIES_MAX);
        let mut entries = Vec::new();
        let mut next = after.index + 1;
        let mut bytes = 0;
        while next < end && bytes < PIECE_BYTES {
            let more = log.read(next..end, PIECE_BYTES - bytes).map_err(|error| {
                if error.is_corruption() {
                    // This node has lost an entry that it acknowledged.
                    log.condemn(error.clone());
                }
                match error {
                    StorageError::Absent { .. } => purged(),
                    error => Rejection::new(Code::StorageFailed, error.to_string()),
                }
            })?;
            next += more.len() as u64;
            bytes += more.iter().map(|entry| entry.body.len()).sum::<usize>();
            entries.extend(more.into_iter().map(ArchivedEntry::from));
        }
        let is_complete = next > applied;
        let time = if is_complete {
            now.max(stamp)
        } else {
            entries.iter().rev().find_map(ArchivedEntry::stamp).unwrap_or_default()
        };
        Ok(ArchivedLog {
            cluster: replica.cluster_id(),
            release: version::release().into(),
            after,
            entries,
            hash: is_complete.then_some(hash),
            until: LogTime::new(time, &calendar),
        })
    }
}
