//! A snapshot to be carried off: everything that was acknowledged before it was asked for.

use std::time::Duration;

use crate::machine::Machine;
use crate::planted::{Bug, planted};
use crate::storage::Pinned;

use crate::consensus::error::ProposeError;
use crate::consensus::raft::config::RaftRuntime;
use crate::consensus::replica::Replica;

/// How often it is looked whether the snapshot is there.
const LOOK_EVERY: Duration = Duration::from_millis(50);

impl<E: RaftRuntime> Replica<E> {
    /// The newest snapshot here once it covers the entry at `index`, pinned: its files stay while
    /// they are carried off. One is built if need be. Goes on until it is there, or there is no room
    /// for it; whoever asks gives up.
    pub async fn snapshot_from(&self, index: u64) -> Result<Pinned, ProposeError> {
        let store = self.facts().payloads.store.clone();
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
                if self.facts().is_put_off() {
                    let lack = "there is no room for a snapshot on this node's disk";
                    return Err(ProposeError::NoRoom(lack.into()));
                }
                // One that is being built is not disturbed.
                if self.read(Machine::applied) >= index
                    && self.raft().trigger().snapshot().await.is_err()
                {
                    return Err(ProposeError::ShuttingDown);
                }
                self.env().sleep(LOOK_EVERY).await;
            }
        };
        tokio::select! { biased;
            () = self.stopped() => Err(ProposeError::ShuttingDown),
            pinned = pinned => pinned,
        }
    }
}
