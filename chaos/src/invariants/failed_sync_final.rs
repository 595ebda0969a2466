//! A process does not go on in a file of its log after a sync of it has failed.
//!
//! The kernel tells of pages that it could not write once, and takes them for written from then on
//! (Rebello et al., "Can Applications Recover from fsync Failures?", 2020). The loss shows only when they
//! leave memory, long after a run: so it is the going on that is judged.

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
