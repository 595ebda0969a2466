//! Admin values that stay small however many channels there are, for callers that ask often.

use serde::{Deserialize, Serialize};

use super::{ComparedValues, NodeDifference, NodeReport};
use crate::types::{ClusterId, Name, NodeId, ProxyActivity, ProxyCondition, Seq};

/// The most channels in one [`Overview`].
pub const OVERVIEW_CHANNELS_MAX: u64 = 1_000;
/// The most failing webhooks that one [`Overview`] lists.
pub const OVERVIEW_WEBHOOKS_MAX: usize = 20;
/// The most troubled proxies that one [`Overview`] lists.
pub const OVERVIEW_PROXIES_MAX: usize = 20;

/// Selects one page of channels. The default is the first 50 by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct OverviewQuery {
    /// Only channels whose name contains this text, in either case.
    pub search: String,
    pub order: ChannelOrder,
    /// How many matching channels to skip.
    pub offset: u64,
    /// The size of the page, which is cut to [`OVERVIEW_CHANNELS_MAX`].
    pub max: u64,
    /// Answer from the receiving node's own state, which works without a leader.
    pub stale: bool,
    /// Answer with the times alone, without reading any channel.
    pub times_only: bool,
    /// Fill in [`Overview::last_hour`] for the channels of the totals.
    pub last_hour: bool,
    /// Fill it in for this channel alone.
    pub last_hour_of: Option<Name>,
}

impl Default for OverviewQuery {
    fn default() -> OverviewQuery {
        let (search, order) = (String::new(), ChannelOrder::Name);
        OverviewQuery {
            search,
            order,
            offset: 0,
            max: 50,
            stale: false,
            times_only: false,
            last_hour: false,
            last_hour_of: None,
        }
    }
}

/// The order of channels. Those that are equal in it follow each other by name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ChannelOrder {
    Name,
    /// The most pending events first.
    Pending,
    /// The most dead letters first.
    DeadLetters,
    /// Full channels first, then the greatest ratio of `pending_bytes` to `max_queue_bytes`.
    Fullness,
}

/// A quota or a channel that is near a limit at which publishes are refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LimitWarning {
    /// The used share of the limit. It can exceed 100.
    pub percent: u64,
    /// The state, in words.
    pub message: String,
    /// How to make room.
    pub hint: String,
}

impl LimitWarning {
    /// Creates the entry.
    pub fn new(percent: u64, message: String, hint: String) -> LimitWarning {
        LimitWarning { percent, message, hint }
    }
}

/// The result of `overview`. It covers the channels that the caller may see, except `@system`. Dead
/// letters are counted with the channel that they come from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Overview {
    /// When the counts were read, in milliseconds since the Unix epoch on the answering node.
    pub time_ms: u64,
    /// The cluster's time at that moment. `None` unless the leader answers.
    #[serde(default)]
    pub cluster_time_ms: Option<u64>,
    /// The sums over all channels, whatever the search.
    pub totals: ChannelTotals,
    /// How many channels match the search.
    pub matched: u64,
    /// The requested page of them.
    pub channels: Vec<ChannelSummary>,
    /// The first 20 webhooks that are failing or blocked, whatever the search. Only the leader knows them.
    #[serde(default)]
    pub failing_webhooks: Vec<FailingWebhook>,
    /// Likewise, the first 20 proxies that are stuck, failing or abandoned.
    #[serde(default)]
    pub troubled_proxies: Vec<TroubledProxy>,
    /// Likewise, the first 20 schedules whose times get no events. Empty without the role `monitor`.
    #[serde(default)]
    pub stalled_schedules: super::ScheduleStallList,
    /// The 20 channels whose dead letters have the least room, if they fill 80 % of a default limit.
    #[serde(default)]
    pub letter_warnings: Vec<super::LetterWarning>,
    /// The 20 quotas and channels that are nearest to a limit on bytes, types or subjects, from 80 % on.
    #[serde(default)]
    pub limit_warnings: Vec<LimitWarning>,
    /// The first 20 tokens and access keys that end within 14 days, or have ended. Empty without the role `monitor`.
    #[serde(default)]
    pub expiry_warnings: Vec<super::ExpiryWarning>,
    /// The archives, by URL. Empty without the role `monitor`.
    #[serde(default)]
    pub archives: Vec<super::ArchiveReport>,
    /// Whether the cluster was restored or recovered, and waits for its release.
    #[serde(default)]
    pub held: bool,
    /// Why the leader refuses the publishes of all persistent channels, while it does.
    #[serde(default)]
    pub publishes_refused: Option<String>,
    /// If the query asks for it: a sample for every 20 s that the answering node has run, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_hour: Vec<RateSample>,
    /// Set while the answering node has stretched its timing.
    #[serde(default)]
    pub stretched_timing: Option<StretchedTiming>,
    /// The indexes of keys that the answering node is building. Empty without the role `monitor`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_index_builds: Vec<super::KeyIndexBuild>,
    /// The cluster's id.
    #[serde(default)]
    pub cluster_id: Option<ClusterId>,
    /// The answering node's setting `cluster_name`.
    #[serde(default)]
    pub cluster_name: Option<String>,
    /// For other nodes; absent over HTTP.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared: Option<ComparedValues>,
}

/// The mean rates of an interval, and the backlog at its end.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RateSample {
    /// Milliseconds since the end of the interval.
    pub age_ms: u64,
    /// Accepted events a minute.
    pub accepted_per_min: u64,
    /// Acknowledgements a minute, of all proxies.
    pub acked_per_min: u64,
    /// Pending events, of all proxies. Exact to seven digits.
    pub pending: u64,
}

/// A node that allows more time for heartbeats or elections than its `election_timeout` does,
/// because something is slow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct StretchedTiming {
    pub node: NodeId,
    /// `disk`, `network`, `processor`, `heartbeats` or `elections`.
    pub cause: String,
    /// The factor and the measured delay, in words.
    pub message: String,
}

impl StretchedTiming {
    /// Creates the entry.
    pub fn new(node: NodeId, cause: String, message: String) -> StretchedTiming {
        StretchedTiming { node, cause, message }
    }
}

/// A proxy that is stuck, failing or abandoned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TroubledProxy {
    pub channel: Name,
    pub proxy: Name,
    #[serde(flatten)]
    pub activity: ProxyActivity,
}

impl TroubledProxy {
    /// Creates the entry.
    pub fn new(channel: Name, proxy: Name, activity: ProxyActivity) -> TroubledProxy {
        TroubledProxy { channel, proxy, activity }
    }
}

/// A webhook in an [`Overview`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FailingWebhook {
    pub channel: Name,
    pub proxy: Name,
    /// `failing` or `blocked`.
    pub state: String,
    /// Why it is blocked, or how its last request failed.
    pub reason: String,
}

impl FailingWebhook {
    /// Creates the entry.
    pub fn new(channel: Name, proxy: Name, state: String, reason: String) -> FailingWebhook {
        FailingWebhook { channel, proxy, state, reason }
    }
}

/// The sums of the counts of channels. They fall when a channel or a proxy is removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ChannelTotals {
    pub channels: u64,
    /// How many channels have reached their limit on pending events.
    pub full_channels: u64,
    /// How many webhooks are failing or blocked.
    #[serde(default)]
    pub failing_webhooks: u64,
    /// How many proxies are stuck, failing or abandoned.
    #[serde(default)]
    pub troubled_proxies: u64,
    #[serde(flatten)]
    pub counts: ChannelCounts,
}

/// One channel in an [`Overview`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ChannelSummary {
    pub name: Name,
    /// Whether events are kept only in the leader's memory.
    pub best_effort: bool,
    /// Whether the channel has reached its limit on pending events.
    pub full: bool,
    /// The value of `pending_bytes` at which the channel is full.
    pub max_queue_bytes: u64,
    /// The part of `pending_bytes` that is replayed history, and does not count towards that limit.
    #[serde(default)]
    pub replay_allowance_bytes: u64,
    /// The bytes that it holds for its first proxy, which count towards that limit.
    #[serde(default)]
    pub waiting_bytes: u64,
    /// The sequence of the newest event, or 0 if there is none.
    pub last_seq: Seq,
    /// The worst condition of its proxies. Absent without any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<ProxyCondition>,
    /// The workers that have one of its jobs or ask for one, summed over its proxies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workers: Option<u64>,
    /// Whether the caller has only the right `read`. The fields about proxies, backlog, limits and dead letters
    /// are then zero or false, whatever their true values are, and add nothing to the totals.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proxies_hidden: bool,
    #[serde(flatten)]
    pub counts: ChannelCounts,
}

impl ChannelSummary {
    /// The summary of a channel with these counts. Its other fields are zero or false.
    pub fn new(name: Name, counts: ChannelCounts) -> ChannelSummary {
        let (best_effort, full) = (false, false);
        ChannelSummary {
            name,
            best_effort,
            full,
            max_queue_bytes: 0,
            replay_allowance_bytes: 0,
            waiting_bytes: 0,
            last_seq: 0,
            condition: None,
            workers: None,
            proxies_hidden: false,
            counts,
        }
    }
}

/// The counts of one channel, or their sums.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ChannelCounts {
    /// The number of durable proxies.
    pub proxies: u64,
    /// Events accepted since the channel was created.
    pub accepted: u64,
    /// Acknowledged events, summed over the durable proxies.
    pub acked: u64,
    /// Events that are not settled yet, summed over the durable proxies.
    pub pending: u64,
    /// Bytes of events that some durable proxy has not settled.
    pub pending_bytes: u64,
    /// Events that can still be read.
    pub retained: u64,
    /// The size of the retained events.
    pub retained_bytes: u64,
    /// The dead letters that are kept.
    pub dead_letters: u64,
}

/// The result of `nodes`: all members, as the answering node reaches them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct NodeList {
    pub cluster_id: ClusterId,
    /// The leader, if the answering node knows of one.
    pub leader: Option<NodeId>,
    /// The current Raft term.
    pub term: u64,
    pub nodes: Vec<NodeEntry>,
    #[serde(default)]
    pub clocks: ClockReport,
    #[serde(default)]
    pub stretched_timing: Vec<StretchedTiming>,
    /// The answering node's setting `cluster_name`.
    #[serde(default)]
    pub cluster_name: Option<String>,
    /// The states and settings that differ between the nodes that answered.
    #[serde(default)]
    pub differences: Vec<NodeDifference>,
    /// The failed reloads and unusable issuers of the nodes that answered.
    #[serde(default)]
    pub setting_warnings: Vec<super::SettingWarning>,
    /// The indexes of keys that those nodes are building.
    #[serde(default)]
    pub key_index_builds: Vec<super::KeyIndexBuild>,
    /// Set while the cluster keeps to the protocol of the release before.
    #[serde(default)]
    pub unfinished_upgrade: Option<super::UnfinishedUpgrade>,
}

impl NodeList {
    /// Creates the list.
    pub fn new(
        id: ClusterId,
        leader: Option<NodeId>,
        term: u64,
        nodes: Vec<NodeEntry>,
    ) -> NodeList {
        NodeList {
            cluster_id: id,
            leader,
            term,
            nodes,
            clocks: ClockReport::default(),
            stretched_timing: Vec::new(),
            cluster_name: None,
            differences: Vec::new(),
            setting_warnings: Vec::new(),
            key_index_builds: Vec::new(),
            unfinished_upgrade: None,
        }
    }
}

/// One node in a [`NodeList`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct NodeEntry {
    #[serde(flatten)]
    pub report: NodeReport,
    /// Where the node serves the HTTP API and the console, or `None` if it did not say.
    pub http_url: Option<String>,
}

impl NodeEntry {
    /// Creates the entry.
    pub fn new(report: NodeReport, http_url: Option<String>) -> NodeEntry {
        NodeEntry { report, http_url }
    }
}

/// How the nodes' clocks compare with the cluster's time. Empty unless the leader answers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClockReport {
    /// One for each node that has told its time.
    pub offsets: Vec<ClockOffset>,
    pub warnings: Vec<ClockWarning>,
}

impl ClockReport {
    /// The offset of one node, in milliseconds.
    pub fn offset_ms(&self, node: NodeId) -> Option<i64> {
        self.offsets.iter().find(|offset| offset.node == node).map(|offset| offset.offset_ms)
    }
}

/// What setting the cluster's time changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TimeChange {
    /// Whether the time was set. False for a dry run.
    pub changed: bool,
    /// The cluster's time before, in milliseconds since the Unix epoch.
    pub before_ms: u64,
    /// The median of the nodes' clocks at the same moment.
    pub after_ms: u64,
    /// How many schedules have fired for times that now come again.
    pub schedules_repeating: u64,
    /// How many schedules fire at once, because their next time is skipped.
    pub schedules_due: u64,
    /// Whether the events whose dates lie before the new time keep those dates. Otherwise all dates
    /// move. It is true if the time goes back.
    #[serde(default)]
    pub keeps_past_dates: bool,
}

/// One node's clock in a [`ClockReport`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClockOffset {
    pub node: NodeId,
    /// The node's clock minus the cluster's time: negative if the cluster's time is ahead.
    pub offset_ms: i64,
}

impl ClockOffset {
    /// Creates the entry.
    pub fn new(node: NodeId, offset_ms: i64) -> ClockOffset {
        ClockOffset { node, offset_ms }
    }
}

/// A disagreement of clocks that an operator should look at.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClockWarning {
    /// The node whose clock differs, or `None` if the cluster's time differs from most clocks.
    pub node: Option<NodeId>,
    /// What differs, and by how much.
    pub message: String,
    /// What follows from it, and what to do.
    pub hint: String,
}
