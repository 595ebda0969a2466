//! Member clusters.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{ChannelSet, MemberCluster, Name};
use crate::wire::admin::{Answer, ClusterChange, ClusterList, ClusterReport};

impl<N: Net> AdminClient<N> {
    /// The clusters that exchange events through this one.
    pub async fn clusters(&self) -> Result<Answer<ClusterList>, AdminError> {
        request!(self, Clusters {})
    }

    /// Lets a cluster connect with a token of its own, of which only the digest is sent.
    pub async fn add_cluster(
        &self,
        member: &MemberCluster,
    ) -> Result<Answer<ClusterList>, AdminError> {
        self.change_clusters(ClusterChange::Add(member.clone())).await
    }

    /// Makes its token void.
    pub async fn remove_cluster(&self, name: &Name) -> Result<Answer<ClusterList>, AdminError> {
        self.change_clusters(ClusterChange::Remove(name.clone())).await
    }

    /// Lets it be another cluster than before, as one that was restored from a backup is.
    pub async fn reseed_cluster(&self, name: &Name) -> Result<Answer<ClusterList>, AdminError> {
        self.change_clusters(ClusterChange::Reseed(name.clone())).await
    }

    /// Says which channels it may use from now on; `None`: those of before.
    pub async fn permit_cluster(
        &self,
        name: &Name,
        publish: Option<ChannelSet>,
        consume: Option<ChannelSet>,
    ) -> Result<Answer<ClusterList>, AdminError> {
        self.change_clusters(ClusterChange::Permit { name: name.clone(), publish, consume }).await
    }

    async fn change_clusters(
        &self,
        change: ClusterChange,
    ) -> Result<Answer<ClusterList>, AdminError> {
        request!(self, ChangeClusters { change })
    }

    /// Describes the asker's own cluster: all that a member cluster's token allows here. To be repeated
    /// every few seconds: else it counts as silent.
    pub async fn report_cluster(&self, report: &ClusterReport) -> Result<(), AdminError> {
        request!(self, ReportCluster { report: report.clone(), member: None })
    }
}
