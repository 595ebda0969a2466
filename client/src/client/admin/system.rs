//! The admin client's operations on the channel `@system`.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::Code;
use crate::wire::admin::{
    Answer, ChannelListing, ChannelReport, NodeList, Overview, OverviewQuery, StatusReport,
    SystemEvent, SystemReport,
};

impl<N: Net> AdminClient<N> {
    /// Reports the channel `@system`, which [`status`](Self::status) and [`channels`](Self::channels)
    /// leave out. `None` if the cluster does not have it yet, or the caller may not see it. With
    /// `stale`, the connected node answers from its own state.
    pub async fn system_channel(&self, stale: bool) -> Result<Option<ChannelReport>, AdminError> {
        let answer: Result<Answer<SystemReport>, AdminError> =
            async { request!(self, System { stale }) }.await;
        match answer {
            Err(AdminError::Refused(why)) if why.code == Code::VersionMismatch => Ok(None),
            answer => Ok(answer?.value.system),
        }
    }

    /// Like [`status`](Self::status), with `@system` and the nodes' clocks, timing and differences.
    pub async fn status_report(&self, stale: bool) -> Result<Answer<StatusReport>, AdminError> {
        let answer = self.status(stale).await?;
        let system = self.system_channel(stale).await?;
        let nodes = match self.nodes().await {
            Err(AdminError::Refused(why)) if why.code == Code::VersionMismatch => {
                NodeList::new(answer.value.cluster_id, None, 0, Vec::new())
            }
            nodes => nodes?.value,
        };
        let mut bridge_details = Default::default();
        if !stale && !answer.value.bridges.is_empty() {
            match self.bridge_details().await {
                Err(AdminError::Refused(why)) if why.code == Code::VersionMismatch => {}
                details => bridge_details = details?.value.bridges,
            }
        }
        let mut host_warnings = Vec::new();
        let mut stalled_schedules = Default::default();
        let mut overview = Overview::default();
        if !stale {
            match self.overview(&OverviewQuery { max: 0, ..OverviewQuery::default() }).await {
                Err(AdminError::Refused(why)) if why.code == Code::VersionMismatch => {}
                totals => overview = totals?.value,
            }
            match self.hosts().await {
                Err(AdminError::Refused(why)) if why.code == Code::VersionMismatch => {}
                hosts => host_warnings = hosts?.value.warnings,
            }
            match self.stalled_schedules().await {
                Err(AdminError::Refused(why)) if why.code == Code::VersionMismatch => {}
                stalled => stalled_schedules = stalled?.value,
            }
        }
        Ok(answer.map(|status| StatusReport {
            status,
            system,
            clocks: nodes.clocks,
            stretched_timing: nodes.stretched_timing,
            cluster_name: nodes.cluster_name,
            differences: nodes.differences,
            bridge_details,
            host_warnings,
            stalled_schedules,
            troubled_proxies: overview.troubled_proxies,
            troubled_proxy_count: overview.totals.troubled_proxies,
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
