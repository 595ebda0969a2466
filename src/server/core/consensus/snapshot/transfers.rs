//! Counters of snapshot transfers, for status and metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::core::consensus::member::SnapshotCounts;
use crate::core::storage::Staging;

/// Counts of snapshots sent and received since this process began.
#[derive(Default)]
pub(crate) struct Transfers {
    pub sent: AtomicU64,
    pub sent_bytes: AtomicU64,
    pub received: AtomicU64,
    pub received_bytes: AtomicU64,
    /// Progress of the incoming snapshot in percent, plus one; 0 if there is none.
    receiving: AtomicU64,
}

impl Transfers {
    /// The current counts.
    pub fn counts(&self) -> SnapshotCounts {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        SnapshotCounts {
            sent: count(&self.sent),
            sent_bytes: count(&self.sent_bytes),
            received: count(&self.received),
            received_bytes: count(&self.received_bytes),
            receiving: count(&self.receiving).checked_sub(1).map(|percent| percent.min(100) as u8),
        }
    }

    /// Records the progress of the incoming snapshot.
    pub fn progress(&self, staging: &Staging) {
        let (needed, missing) = staging.events();
        let here = needed.saturating_sub(missing);
        let percent = here.saturating_mul(100).checked_div(needed).unwrap_or(0);
        self.receiving.store(percent + 1, Ordering::Relaxed);
    }

    /// Records that no snapshot is being received.
    pub fn clear_progress(&self) {
        self.receiving.store(0, Ordering::Relaxed);
    }
}
