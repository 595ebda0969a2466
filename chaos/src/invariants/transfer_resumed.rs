//! A snapshot transfer resumes instead of restarting when its sender is replaced.
//!
//! If events stay pending, the receiver ends up storing about as many bytes as were sent to it. The
//! check allows 10 % more, so it detects nothing if the sender dies before sending that much.

use super::Invariant;
use crate::history::{Record, What};

/// Allowance for the snapshot's state file, which differs between senders.
const IMAGE_BYTES_MAX: u64 = 1 << 20;

pub(super) struct TransferResumed;

impl Invariant for TransferResumed {
    fn name(&self) -> &'static str {
        "transfer-resumed"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::SnapshotReceived { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let What::SnapshotReceived { node, arrived_bytes, stored_bytes } = record.what else {
            return Ok(());
        };
        match arrived_bytes <= stored_bytes + stored_bytes / 10 + IMAGE_BYTES_MAX {
            true => Ok(()),
            false => Err(format!(
                "{arrived_bytes} bytes came to node {node} for a snapshot of {stored_bytes}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn catches_a_transfer_that_began_anew() {
        let came = |arrived_bytes| {
            story().then(What::SnapshotReceived { node: 2, arrived_bytes, stored_bytes: 20 << 20 })
        };
        holds(TransferResumed, came(22 << 20));
        catches(TransferResumed, came(30 << 20), "came to node 2");
    }
}
