//! Quotas: limits on what the channels of a pattern use together.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{ChannelSet, Code, Name, Rejection, limits};

/// Something that a quota can limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum QuotaResource {
    /// The bytes of retained events.
    Bytes,
    /// Channels. Dead letters count with their channel.
    Channels,
    /// Proxies, private ones included.
    Proxies,
    /// Webhooks.
    Webhooks,
    /// Schedules.
    Schedules,
    /// Published events a second.
    EventsPerS,
}

impl QuotaResource {
    /// All resources.
    pub const ALL: &[QuotaResource] = &[
        QuotaResource::Bytes,
        QuotaResource::Channels,
        QuotaResource::Proxies,
        QuotaResource::Webhooks,
        QuotaResource::Schedules,
        QuotaResource::EventsPerS,
    ];

    /// Its name in JSON and in metrics. That of its limit has the prefix `max_`.
    pub fn as_str(self) -> &'static str {
        match self {
            QuotaResource::Bytes => "bytes",
            QuotaResource::Channels => "channels",
            QuotaResource::Proxies => "proxies",
            QuotaResource::Webhooks => "webhooks",
            QuotaResource::Schedules => "schedules",
            QuotaResource::EventsPerS => "events_per_s",
        }
    }
}

impl fmt::Display for QuotaResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The definition of a quota. A limit that is absent does not apply, and 0 allows nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct QuotaSpec {
    /// The channels that share the limits.
    pub channels: ChannelSet,
    /// The limit on the bytes of pending events, last values, dead letters and history.
    pub max_bytes: Option<u64>,
    /// The limit on channels.
    pub max_channels: Option<u64>,
    /// The limit on proxies.
    pub max_proxies: Option<u64>,
    /// The limit on webhooks.
    pub max_webhooks: Option<u64>,
    /// The limit on schedules.
    pub max_schedules: Option<u64>,
    /// The limit on published events a second.
    pub max_events_per_s: Option<u64>,
}

impl QuotaSpec {
    /// A quota without limits, which only measures.
    pub fn new(channels: ChannelSet) -> QuotaSpec {
        QuotaSpec { channels, ..QuotaSpec::default() }
    }

    /// The limit on a resource, if there is one.
    pub fn limit(&self, resource: QuotaResource) -> Option<u64> {
        match resource {
            QuotaResource::Bytes => self.max_bytes,
            QuotaResource::Channels => self.max_channels,
            QuotaResource::Proxies => self.max_proxies,
            QuotaResource::Webhooks => self.max_webhooks,
            QuotaResource::Schedules => self.max_schedules,
            QuotaResource::EventsPerS => self.max_events_per_s,
        }
    }

    /// Whether a channel is under this quota. Dead letters count with the channel that they come from.
    pub fn covers(&self, channel: &Name) -> bool {
        match channel.as_str().strip_suffix(limits::DEAD_LETTER_SUFFIX) {
            Some(origin) => self.channels.has(&Name::made(origin.into())),
            None => !channel.is_system() && self.channels.has(channel),
        }
    }

    /// Checks the patterns, as the cluster does.
    pub fn check(&self) -> Result<(), Rejection> {
        if self.channels.is_empty() || !self.channels.fits() {
            let message =
                format!("a quota needs 1 to {} patterns of channels", limits::PATTERNS_MAX);
            return Err(
                Rejection::new(Code::BadRequest, message).hint("give a pattern such as 'shop.*'")
            );
        }
        if self.channels.has(&Name::system()) || !self.channels.dead_letter_patterns().is_empty() {
            let message = "a quota cannot name '@system' or a channel of dead letters";
            return Err(Rejection::new(Code::BadRequest, message).hint(
                "leave that pattern out; dead letters count with the channel that they come from",
            ));
        }
        Ok(())
    }
}

/// What the channels under a quota use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct QuotaUsage {
    /// The bytes of pending events, last values and dead letters. At `max_bytes`, publishes are refused.
    pub bytes: u64,
    /// The bytes that are retained only as a default history, which is trimmed to the rest of `max_bytes`.
    pub history_bytes: u64,
    /// The number of channels.
    pub channels: u64,
    /// The number of proxies.
    pub proxies: u64,
    /// The number of webhooks.
    pub webhooks: u64,
    /// The number of schedules.
    pub schedules: u64,
    /// The events that were published in the last whole second.
    pub events_per_s: u64,
}

impl QuotaUsage {
    /// The use of a resource.
    pub fn of(&self, resource: QuotaResource) -> u64 {
        match resource {
            QuotaResource::Bytes => self.bytes,
            QuotaResource::Channels => self.channels,
            QuotaResource::Proxies => self.proxies,
            QuotaResource::Webhooks => self.webhooks,
            QuotaResource::Schedules => self.schedules,
            QuotaResource::EventsPerS => self.events_per_s,
        }
    }
}
