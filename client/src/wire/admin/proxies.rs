//! Admin values that describe the backlogs of proxies, and a search for proxies in all channels.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ProxyReport, WebhookReport};
use crate::types::{Name, ProxyActivity, Seq, Subscription};

/// A proxy's pending events by state. The three numbers add up to `pending`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ProxyBacklog {
    /// Events that wait for a consumer, for a filter, or for an earlier event of their key.
    pub ready: u64,
    /// Events that a consumer has.
    pub leased: u64,
    /// Events that wait for their start time or for the end of a redelivery delay.
    pub delayed: u64,
}

/// The result of `backlogs`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BacklogList {
    /// The backlogs by the name of their proxy.
    pub backlogs: BTreeMap<Name, ProxyBacklog>,
    /// Their conditions and jobs.
    #[serde(default)]
    pub activities: BTreeMap<Name, ProxyActivity>,
    /// Absent in the answer of release 0.6.0.
    #[serde(default)]
    pub queue: Option<QueueResults>,
    /// The proxy that the request has named, if any. Absent in the answer of release 0.6.0.
    #[doc(hidden)]
    #[serde(default)]
    pub named: Option<Box<NamedProxy>>,
}

/// What the reports of a whole channel say about one of its proxies.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedProxy {
    /// Its ledger and settings.
    pub report: ProxyReport,
    /// Whether the channel's events are only in the leader's memory.
    pub best_effort: bool,
    /// Whether its consumer admin is suspended.
    pub admin_suspended: bool,
    /// The event types that its consumer admin lets through.
    pub admin_types: Subscription,
    /// Its webhook, if it has one.
    pub webhook: Option<WebhookReport>,
}

/// Whether the workers of a channel have results to store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct QueueResults {
    /// Whether the channel `CHANNEL.results` exists and has `keep_last`.
    pub keeps_results: bool,
    /// The channel's newest event at that moment. The publisher of a later one may have created the channel of
    /// results.
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub last_seq: Seq,
}

/// Which proxies `find_proxies` lists. The default finds the first page of all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ProxySearch {
    /// Only those of this name.
    pub name: Option<Name>,
    /// Only those with this `dead_letter_channel`.
    pub dead_letter_channel: Option<Name>,
    /// Only those of channels whose names begin like this.
    pub channel_prefix: String,
    /// Only those after this channel and proxy.
    pub after: Option<(Name, Name)>,
    /// The most to list: at most, and by default, 1,000.
    pub limit: Option<usize>,
}

/// The result of `find_proxies`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProxiesFound {
    /// The channel and the name of each, in that order.
    pub proxies: Vec<(Name, Name)>,
    /// Whether more follow the last one.
    pub has_more: bool,
}
