//! Admin values that describe member clusters and their status reports.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::{ChannelSet, ClusterId, MemberCluster, Name, NodeId};

/// The status that a cluster reports to the peers of its bridges.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterReport {
    pub cluster: ClusterId,
    /// The cluster's own name. A member cluster is listed under the name that its token was added
    /// with instead.
    pub name: Name,
    /// The release that the cluster's leader runs.
    pub version: String,
    pub leader: Option<NodeId>,
    pub nodes: Vec<ClusterNode>,
    pub bridges: Vec<BridgeLag>,
}

/// A node in a [`ClusterReport`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterNode {
    pub id: NodeId,
    /// `healthy`, or a description of the problem.
    pub state: String,
    /// The node's release, or empty if not reported.
    #[serde(default)]
    pub version: String,
}

/// The state and lag of a bridge in a [`ClusterReport`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BridgeLag {
    pub name: Name,
    /// As in [`super::BridgeReport`], or empty if not reported.
    #[serde(default)]
    pub state: String,
    /// Events waiting to be forwarded.
    pub lag_events: u64,
    /// The age of the oldest waiting event, in seconds.
    pub lag_s: u64,
}

/// A change to the set of member clusters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterChange {
    /// Adds a cluster, which may connect with the token that has the given digest.
    Add(MemberCluster),
    /// Removes a cluster and revokes its token.
    Remove(Name),
    /// Unbinds the token from its cluster id. The next cluster that reports with it is bound.
    Reseed(Name),
    /// Sets the channels that the cluster may use. `None` leaves a set unchanged.
    Permit { name: Name, publish: Option<ChannelSet>, consume: Option<ChannelSet> },
}

/// The member clusters, followed by other clusters that have sent a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterList {
    pub clusters: Vec<ClusterEntry>,
}

/// One cluster in a [`ClusterList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterEntry {
    pub name: Name,
    /// The cluster's id, or `None` for a member that is not bound to one yet.
    pub cluster_id: Option<ClusterId>,
    /// Whether the cluster has its own token. Otherwise it uses the client token and has that
    /// token's permissions.
    pub member: bool,
    /// Channels that a member may publish to.
    pub publish: ChannelSet,
    /// Channels that a member may consume from.
    pub consume: ChannelSet,
    /// Requests of this member that the leading node has refused since it started.
    pub refused: u64,
    /// The reason for the latest refusal.
    pub last_refusal: Option<String>,
    /// Milliseconds since the cluster's latest report.
    pub last_seen_ms: Option<u64>,
    /// The cluster's latest report.
    pub report: Option<ClusterReport>,
}

/// What `clusters` does not say about each member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberDetailList {
    /// The details by the name of their member.
    pub members: BTreeMap<Name, MemberDetails>,
}

/// The part of a member cluster's definition that [`ClusterEntry`] lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct MemberDetails {
    /// Whether the member may pass on the events of other clusters.
    pub relay: bool,
    /// When the token before the last rotation stops working, in milliseconds since the Unix epoch.
    /// `None` if it has.
    pub old_token_until_ms: Option<u64>,
}
