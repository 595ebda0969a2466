//! The admin client's operations on the channel `@system`.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::wire::admin::{
    Answer, ChannelListing, ChannelReport, Overview, OverviewQuery, StatusReport, SystemEvent,
    SystemReport,
};

impl<N: Net> AdminClient<N> {
    /// Reports the channel `@system`, which [`status`](Self::status) and [`channels`](Self::channels)
    /// leave out. `None` if the cluster does not have it yet, or the caller may not see it. With
    /// `stale`, the connected node answers from its own state.
    pub async fn system_channel(&self, stale: bool) -> Result<Option<ChannelReport>, AdminError> {
        let answer: Answer<SystemReport> = request!(self, System { stale })?;
        Ok(answer.value.system)
    }

    /// Like [`status`](Self::status), with `@system` and the nodes' clocks, timing and differences.
    pub async fn status_report(&self, stale: bool) -> Result<Answer<StatusReport>, AdminError> {
        // This comes first, so that the next two share its connection.
        let system = self.system_channel(stale).await?;
        // Each of them waits for a member that hangs.
        let (answer, nodes) = futures::future::join(self.status(stale), self.nodes()).await;
        let (answer, nodes) = (answer?, nodes?.value);
        let mut bridge_details = Default::default();
        if !stale && !answer.value.bridges.is_empty() {
            bridge_details = self.bridge_details().await?.value.bridges;
        }
        let mut host_warnings = Vec::new();
        let mut stalled_schedules = Default::default();
        let mut overview = Overview::default();
        if !stale {
            let totals_only = OverviewQuery { max: 0, ..OverviewQuery::default() };
            overview = self.overview(&totals_only).await?.value;
            host_warnings = self.hosts().await?.value.warnings;
            stalled_schedules = self.stalled_schedules().await?.value;
        }
        Ok(answer.map(|status| StatusReport {
            status,
            system,
            clocks: nodes.clocks,
            stretched_timing: nodes.stretched_timing,
            cluster_name: nodes.cluster_name,
            differences: nodes.differences,
            setting_warnings: nodes.setting_warnings,
            unfinished_upgrade: nodes.unfinished_upgrade,
            bridge_details,
            host_warnings,
            stalled_schedules,
            troubled_proxies: overview.troubled_proxies,
            troubled_proxy_count: overview.totals.troubled_proxies,
            held: overview.held,
            letter_warnings: overview.letter_warnings,
            limit_warnings: overview.limit_warnings,
            expiry_warnings: overview.expiry_warnings,
            archives: overview.archives,
            key_index_builds: nodes.key_index_builds,
        }))
    }

    /// Like [`channels`](Self::channels), with `@system`.
    pub async fn channel_listing(&self) -> Result<Answer<ChannelListing>, AdminError> {
        let answer = self.channels().await?;
        let system = self.system_channel(false).await?.map(ChannelReport::entry);
        Ok(answer.map(|list| ChannelListing { channels: list.channels, system }))
    }

    /// Has the leader publish events in `@system`. Only a node of the cluster may do this.
    #[doc(hidden)]
    pub async fn announce(&self, events: Vec<SystemEvent>) -> Result<(), AdminError> {
        request!(self, Announce { events })
    }
}
