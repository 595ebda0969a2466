//! Admin values about the channel `@system`.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{ChannelEntry, ChannelReport, ClockReport, ClusterStatus, StretchedTiming};
use crate::types::{Name, NodeId, Timestamp};

/// The channel `@system`, which the lists of channels leave out.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SystemReport {
    /// `None` if the cluster does not have the channel yet, or the caller may not see it.
    pub system: Option<ChannelReport>,
}

/// The cluster's status, `@system` and the nodes' clocks, as `status` prints it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = StatusWithSystem))]
#[non_exhaustive]
pub struct StatusReport {
    /// The status. In JSON its fields appear next to `system`.
    #[serde(flatten)]
    pub status: ClusterStatus,
    /// `None` if the cluster does not have the channel yet.
    pub system: Option<ChannelReport>,
    #[serde(default)]
    pub clocks: ClockReport,
    /// The nodes whose timing is stretched.
    #[serde(default)]
    pub stretched_timing: Vec<StretchedTiming>,
    /// The answering node's setting `cluster_name`.
    #[serde(default)]
    pub cluster_name: Option<String>,
    /// The states and settings that differ between the nodes that answered.
    #[serde(default)]
    pub differences: Vec<super::NodeDifference>,
    /// Set while the cluster keeps to the protocol of the release before.
    #[serde(default)]
    pub unfinished_upgrade: Option<super::UnfinishedUpgrade>,
    /// What `bridges` lacks, by the name of the bridge. Empty in a stale answer.
    #[serde(default)]
    pub bridge_details: std::collections::BTreeMap<Name, super::BridgeDetails>,
    /// The trouble of pools, balancers and names. Empty in a stale answer.
    #[serde(default)]
    pub host_warnings: Vec<super::HostWarning>,
    /// The schedules whose times get no events. Empty in a stale answer.
    #[serde(default)]
    pub stalled_schedules: super::ScheduleStallList,
    /// The first 20 proxies that are stuck, failing or abandoned. Empty in a stale answer.
    #[serde(default)]
    pub troubled_proxies: Vec<super::TroubledProxy>,
    /// How many such proxies there are.
    #[serde(default)]
    pub troubled_proxy_count: u64,
    /// Whether the cluster was restored or recovered, and waits for its release. False in a stale answer.
    #[serde(default)]
    pub held: bool,
    /// The channels whose dead letters are running out of room. Empty in a stale answer.
    #[serde(default)]
    pub letter_warnings: Vec<super::LetterWarning>,
    /// The quotas and channels that are near a limit on bytes, types or subjects. Empty in a stale answer.
    #[serde(default)]
    pub limit_warnings: Vec<super::LimitWarning>,
    /// The tokens and access keys that end within 14 days, or have ended. Empty in a stale answer.
    #[serde(default)]
    pub expiry_warnings: Vec<super::ExpiryWarning>,
    /// The failed reloads and unusable issuers of the nodes that answered.
    #[serde(default)]
    pub setting_warnings: Vec<super::SettingWarning>,
    /// The archives, by URL. Empty in a stale answer.
    #[serde(default)]
    pub archives: Vec<super::ArchiveReport>,
    /// The indexes of keys that nodes are building.
    #[serde(default)]
    pub key_index_builds: Vec<super::KeyIndexBuild>,
}

/// The list of channels with `@system` beside it, as `channel ls` prints it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = ChannelsWithSystem))]
#[non_exhaustive]
pub struct ChannelListing {
    /// All other channels, sorted by name.
    pub channels: Vec<ChannelEntry>,
    /// `None` if the cluster does not have the channel yet, or the caller may not see it.
    pub system: Option<ChannelEntry>,
}

impl ChannelReport {
    /// The channel's line of `channel ls`.
    pub(crate) fn entry(self) -> ChannelEntry {
        let ChannelReport { id, name, last_seq, retained, proxies, best_effort, .. } = self;
        let (proxies, proxies_hidden) = (proxies.len() as u64, false);
        ChannelEntry { id, name, last_seq, retained, proxies, proxies_hidden, best_effort }
    }
}

/// An event for `@system`, on its way from a node to the leader.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SystemEvent {
    /// The CloudEvents `id`, by which a repeat is recognized.
    pub id: String,
    /// The CloudEvents `type`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The CloudEvents `subject`.
    pub subject: String,
    /// When it happened, by the reporter's clock.
    pub time: Timestamp,
    /// The node that saw it; `None` for one that has lost its identity.
    pub reporter: Option<NodeId>,
    /// A JSON object.
    pub data: Value,
}
