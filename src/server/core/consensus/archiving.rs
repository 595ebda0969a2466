//! Gives the log to archivers, and keeps it for them within limits.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::offline::{ArchivedEntry, ArchivedLog, LogTime};
use super::raft::config::RaftRuntime;
use super::replica::Replica;
use super::shared_state::SharedState;
use crate::core::machine::Machine;
use crate::core::storage::StorageError;
use crate::support::version;
use crate::types::{Code, Rejection, Timestamp, limits};

/// A piece ends with the entry by which it exceeds this size.
const PIECE_BYTES: usize = 4 << 20;
/// An archiver that keeps up reports more often than this. The log is kept for it even on a short disk, which is
/// when operators purge.
const UP_TO_DATE_MS: u64 = 15_000;

impl<E: RaftRuntime> Replica<E> {
    /// Reads applied entries after an index. If the log lacks that index, the piece has no entries, and begins
    /// at the last applied one. All that was acknowledged before `now` must have been applied. Blocks.
    pub(crate) fn log_for_archive(
        &self,
        after: Option<u64>,
        now: Timestamp,
    ) -> Result<ArchivedLog, Rejection> {
        let state = |machine: &Machine| {
            (machine.applied(), machine.hash(), machine.stamp(), machine.calendar())
        };
        let (applied, hash, stamp, calendar) = self.read(state);
        let log = self.log();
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
            cluster: self.cluster_id(),
            release: version::release().into(),
            after,
            entries,
            hash: is_complete.then_some(hash),
            until: LogTime::new(time, &calendar),
        })
    }
}

impl SharedState {
    /// The lowest index after which an archive needs the log, unless that would cost this node too much.
    /// `wall` is this node's clock, because the log's time stands still while nothing is logged.
    pub(super) fn log_kept_for_archives(&self, wall: Duration) -> Option<u64> {
        if self.snapshot_lacks_space() {
            return None;
        }
        let log = &self.payloads.log;
        let most = limits::ARCHIVE_LOG_KEPT_BYTES.min(self.spare_bytes.load(Ordering::Relaxed));
        let has_room = !self.is_disk_short() && log.bytes() < most;
        let kept_ms = if has_room { limits::ARCHIVE_LOG_KEPT_MS } else { UP_TO_DATE_MS };
        let purged = log.state().purged.map_or(0, |id| id.index);
        let machine = self.read();
        let now =
            machine.time_offset().log_time(Timestamp(wall.as_micros() as u64)).max(machine.stamp());
        let records = machine.archives().map(|(_, record)| record);
        let may_catch_up = records
            .filter(|record| record.index >= purged && now.millis_since(record.time) < kept_ms);
        may_catch_up.map(|record| record.index).min()
    }
}
