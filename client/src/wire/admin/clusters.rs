//! Member clusters: who they are, what they say of themselves. Field names are a contract with scripts.

use serde::{Deserialize, Serialize};

use crate::types::{ChannelSet, ClusterId, MemberCluster, Name, NodeId};

/// What a cluster says of itself to the one that its bridges lead to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterReport {
    pub cluster: ClusterId,
    /// What it calls itself. One with a token of its own is known by the name that this has here.
    pub name: Name,
    /// The release that its leader runs.
    pub version: String,
    pub leader: Option<NodeId>,
    pub nodes: Vec<ClusterNode>,
    pub bridges: Vec<BridgeLag>,
}

/// A node of such a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNode {
    pub id: NodeId,
    /// `healthy`, or what is wrong.
    pub state: String,
    /// The release that it runs; empty if it does not say.
    #[serde(default)]
    pub version: String,
}

/// How far a bridge is behind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeLag {
    pub name: Name,
    /// As in [`super::BridgeReport`]; empty from clusters that do not say.
    #[serde(default)]
    pub state: String,
    pub lag_events: u64,
    pub lag_s: u64,
}

/// A change of the member clusters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterChange {
    /// It may connect with the token that has this digest.
    Add(MemberCluster),
    /// Its token is void.
    Remove(Name),
    /// It may be another cluster from now on: whichever is heard of next with its token.
    Reseed(Name),
    /// It may use other channels from now on; what is left out stays as it is.
    Permit { name: Name, publish: Option<ChannelSet>, consume: Option<ChannelSet> },
}

/// Answer of `clusters`: the member clusters, and others that were heard of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterList {
    pub clusters: Vec<ClusterEntry>,
}

/// One cluster of the inventory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterEntry {
    pub name: Name,
    /// The cluster it speaks for; a member that was never heard of has none.
    pub cluster_id: Option<ClusterId>,
    /// It has a token of its own; else it uses the client token, and may what that allows.
    pub member: bool,
    /// Channels that a member may publish to.
    pub publish: ChannelSet,
    /// Channels that a member may consume from.
    pub consume: ChannelSet,
    /// What this leader refused to a member since it started.
    pub refused: u64,
    /// Why the last time.
    pub last_refusal: Option<String>,
    /// How long ago it described itself to this leader, in milliseconds.
    pub last_seen_ms: Option<u64>,
    /// What it said then.
    pub report: Option<ClusterReport>,
}
