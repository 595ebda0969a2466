//! Admin values about the hold on a restored or recovered cluster.

use serde::{Deserialize, Serialize};

use crate::types::Name;

/// The result of `release_cluster`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClusterRelease {
    /// Whether the cluster was held when the request came. If not, the lists are empty.
    pub was_held: bool,
    /// Whether this request has released it.
    pub released: bool,
    #[serde(flatten)]
    pub held: Held,
}

/// The clients that a held cluster refuses, and the work that it does not run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Held {
    /// The users whose tokens work after the release, even if the original cluster has revoked them.
    pub users: Vec<Name>,
    /// The ids of their access keys for SQS.
    pub access_keys: Vec<String>,
    pub member_clusters: Vec<Name>,
    pub webhooks: Vec<HeldWebhook>,
    pub bridges: Vec<HeldBridge>,
    pub schedules: Vec<HeldSchedule>,
}

/// A webhook of a held cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HeldWebhook {
    pub channel: Name,
    pub proxy: Name,
    /// Only scheme, host and port: the rest can hold credentials.
    pub url: String,
    /// The events that it has yet to post.
    pub pending: u64,
    /// Whether it is suspended, and so posts nothing after the release either.
    pub paused: bool,
}

impl HeldWebhook {
    /// Creates the entry.
    pub fn new(channel: Name, proxy: Name, url: String, pending: u64, paused: bool) -> HeldWebhook {
        HeldWebhook { channel, proxy, url, pending, paused }
    }
}

/// A bridge of a held cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HeldBridge {
    pub name: Name,
    pub servers: Vec<String>,
    pub paused: bool,
}

impl HeldBridge {
    /// Creates the entry.
    pub fn new(name: Name, servers: Vec<String>, paused: bool) -> HeldBridge {
        HeldBridge { name, servers, paused }
    }
}

/// A schedule of a held cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct HeldSchedule {
    pub channel: Name,
    pub name: Name,
    pub paused: bool,
}

impl HeldSchedule {
    /// Creates the entry.
    pub fn new(channel: Name, name: Name, paused: bool) -> HeldSchedule {
        HeldSchedule { channel, name, paused }
    }
}
