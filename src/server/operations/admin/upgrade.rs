//! The admin operation that finishes an upgrade.

use super::context::AdminContext;
use crate::core::consensus::BEGIN_NEWEST;
use crate::core::machine::Command;
use crate::support::log::info;
use crate::types::{Code, Rejection, advice};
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
            let members = self.nodes().await;
            UnfinishedUpgrade::check_members(&members)?;
            for member in &members {
                self.replica().note_version(member.id, member.protocol);
            }
            self.execute_unchecked(BEGIN_NEWEST).await?;
            info!("the upgrade is finished: the cluster uses protocol {PROTOCOL_VERSION}");
        }
        Ok(finished)
    }

    /// Refuses a command that would finish the upgrade as a side effect, and so end the way back.
    pub(super) fn check_upgrade_is_finished(
        &self,
        command: &Command,
        feature: &str,
    ) -> Result<(), Rejection> {
        if command.since() <= self.replica().cluster_protocol() {
            return Ok(());
        }
        let message = format!(
            "{feature} needs protocol version {}, which this cluster has not begun",
            command.since()
        );
        Err(Rejection::new(Code::VersionMismatch, message)
            .hint(concat!("upgrade all nodes, and run ", advice!(cluster_finish_upgrade))))
    }
}
