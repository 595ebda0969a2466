//! The admin operation that releases a restored or recovered cluster.

use super::context::AdminContext;
use crate::core::machine::{Command, Machine};
use crate::core::offline::held_in;
use crate::types::Rejection;
use crate::wire::admin::ClusterRelease;

impl AdminContext {
    /// Refuses while this node's state says that the cluster is held.
    pub(crate) fn check_released(&self) -> Result<(), Rejection> {
        self.replica().read(Machine::check_released)
    }

    /// Lists what the hold keeps waiting, and ends the hold unless this is a dry run.
    pub(crate) async fn release_cluster(&self, dry_run: bool) -> Result<ClusterRelease, Rejection> {
        self.linearize().await?;
        let mut release = ClusterRelease::default();
        let held = self.replica().read(|machine| machine.is_held().then(|| held_in(machine)));
        let Some(held) = held else { return Ok(release) };
        (release.was_held, release.held) = (true, held);
        if !dry_run {
            self.execute(Command::ReleaseHold).await?;
            self.webhook_handle().notify_changed();
            release.released = true;
        }
        Ok(release)
    }
}
