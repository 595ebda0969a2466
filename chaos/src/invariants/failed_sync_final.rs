//! A process does not keep writing to a log file after a sync of that file has failed.
//!
//! The kernel reports a failed writeback once and then treats the pages as clean (Rebello et al.,
//! "Can Applications Recover from fsync Failures?", 2020). The loss shows only when the pages are
//! evicted, long after a run, so this invariant checks for further writes instead.

use super::Invariant;
use crate::history::{Record, What};

#[derive(Default)]
pub(super) struct FailedSyncFinal {
    judged: u64,
}

impl Invariant for FailedSyncFinal {
    fn name(&self) -> &'static str {
        "failed-sync-final"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::LogSyncFailed { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let What::LogSyncFailed { node, writes_after } = record.what else { return Ok(()) };
        self.judged += 1;
        match writes_after {
            0 => Ok(()),
            writes => {
                Err(format!("node {node} wrote {writes} times to a log file whose sync had failed"))
            }
        }
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        vec![("failed_logs_judged", self.judged)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn catches_a_node_that_writes_on() {
        let failed = |writes_after| story().then(What::LogSyncFailed { node: 2, writes_after });
        holds(FailedSyncFinal::default(), failed(0));
        catches(FailedSyncFinal::default(), failed(3), "node 2 wrote 3 times");
    }
}
