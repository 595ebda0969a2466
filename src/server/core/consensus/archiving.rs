//! Keeps the log for archivers, within limits.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::shared_state::SharedState;
use crate::types::{Timestamp, limits};

/// An archiver that keeps up reports more often than this. The log is kept for it even on a short disk, which is
/// when operators purge.
const UP_TO_DATE_MS: u64 = 15_000;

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
