//! The admin client's operations on member clusters.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{ChannelSet, MemberCluster, Name};
use crate::wire::admin::{Answer, ClusterChange, ClusterList, ClusterReport};

impl<N: Net> AdminClient<N> {
    /// Adds a member cluster, which may then connect with its own token. Only the token's digest is
    /// sent.
    pub async fn add_cluster(
        &self,
        member: &MemberCluster,
    ) -> Result<Answer<ClusterList>, AdminError> {
        self.change_clusters(ClusterChange::Add(member.clone())).await
    }

    /// Removes a member cluster and revokes its token.
    pub async fn remove_cluster(&self, name: &Name) -> Result<Answer<ClusterList>, AdminError> {
        self.change_clusters(ClusterChange::Remove(name.clone())).await
    }

    /// Unbinds a member cluster's token from its cluster id, for example after that cluster was
    /// restored from a backup. The next cluster that reports with the token is bound to it.
    pub async fn reseed_cluster(&self, name: &Name) -> Result<Answer<ClusterList>, AdminError> {
        self.change_clusters(ClusterChange::Reseed(name.clone())).await
    }

    /// Sets the channels that a member cluster may publish to and consume from. `None` leaves a set
    /// unchanged.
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

    /// Reports the status of the caller's own cluster, the only operation that a member cluster's
    /// token allows. Repeat it every few seconds, or the cluster is shown as silent.
    pub async fn report_cluster(&self, report: &ClusterReport) -> Result<(), AdminError> {
        request!(self, ReportCluster { report: report.clone(), member: None })
    }
}
