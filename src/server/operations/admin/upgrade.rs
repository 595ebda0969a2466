//! The admin operation that finishes an upgrade.

use super::context::AdminContext;
use crate::core::consensus::BEGIN_NEWEST;
use crate::support::log::info;
use crate::types::Rejection;
use crate::wire::PROTOCOL_VERSION;
use crate::wire::admin::{UnfinishedUpgrade, UpgradeFinished};

impl AdminContext {
    /// Begins the newest protocol level, if every member speaks it.
    pub(crate) async fn finish_upgrade(&self) -> Result<UpgradeFinished, Rejection> {
        self.linearize().await?;
        let mut finished = UpgradeFinished::default();
        finished.previous_protocol = self.replica().cluster_protocol();
        finished.protocol = PROTOCOL_VERSION;
        if finished.previous_protocol < PROTOCOL_VERSION {
            // A node that is admitted meanwhile would not have been asked.
            let _members_stay = self.replica().membership_lock().await;
            UnfinishedUpgrade::check_members(&self.nodes().await)?;
            self.execute_unchecked(BEGIN_NEWEST).await?;
            info!("the upgrade is finished: the cluster uses protocol {PROTOCOL_VERSION}");
        }
        Ok(finished)
    }
}
