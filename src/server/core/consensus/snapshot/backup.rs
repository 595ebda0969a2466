//! Provides the snapshot for a backup, which covers everything acknowledged before the request.

use std::time::Duration;

use crate::core::machine::Machine;
use crate::core::storage::Pinned;
use crate::support::planted::{Bug, planted};

use crate::core::consensus::error::ProposeError;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::replica::Replica;

/// How often to check whether the snapshot is ready.
const CHECK_EVERY: Duration = Duration::from_millis(50);

impl<E: RaftRuntime> Replica<E> {
    /// Returns the newest snapshot once it covers `index`, building one if needed. It is pinned, so
    /// its files stay while they are copied. Fails if the disk is full or the node stops; the
    /// caller sets any timeout.
    pub async fn snapshot_from(&self, index: u64) -> Result<Pinned, ProposeError> {
        let store = self.shared().payloads.store.clone();
        let is_enough = |last| {
            if planted(Bug::BackupOfBefore) {
                return true;
            }
            last >= index
        };
        let pinned = async {
            loop {
                if store.current().is_some_and(|current| is_enough(current.last.index))
                    && let Some(pinned) = store.pin()
                {
                    return Ok(pinned);
                }
                if self.shared().is_snapshot_postponed() {
                    let lack = "there is no room for a snapshot on this node's disk";
                    return Err(ProposeError::NoRoom(lack.into()));
                }
                // Triggering has no effect on a build in progress.
                if self.read(Machine::applied) >= index
                    && self.raft().trigger().snapshot().await.is_err()
                {
                    return Err(ProposeError::ShuttingDown);
                }
                self.env().sleep(CHECK_EVERY).await;
            }
        };
        tokio::select! { biased;
            () = self.stopped() => Err(ProposeError::ShuttingDown),
            pinned = pinned => pinned,
        }
    }
}
