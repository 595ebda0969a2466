//! Admin values that define, change and report webhooks. No report has a secret.

use serde::{Deserialize, Serialize};

use super::ProxyCreated;
use crate::types::{Name, Seq, Webhook, WebhookMode, WebhookSecret, WebhookUrl};

/// The webhook of a new proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WebhookSpec {
    pub url: WebhookUrl,
    pub secret: WebhookSecret,
    #[serde(default)]
    pub mode: WebhookMode,
    /// Whether an existing webhook matches whatever its secret is. Set it if `secret` was made for
    /// this request, and show that only if the answer has [`WebhookCreated::has_secret`].
    #[serde(default)]
    pub any_secret: bool,
}

impl WebhookSpec {
    /// A webhook in structured mode with exactly this secret.
    pub fn new(url: WebhookUrl, secret: WebhookSecret) -> WebhookSpec {
        WebhookSpec { url, secret, mode: WebhookMode::default(), any_secret: false }
    }
}

/// A change to a webhook. `None` leaves a part unchanged. A proxy that has no webhook yet needs
/// both `url` and `secret`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WebhookChange {
    pub url: Option<WebhookUrl>,
    pub secret: Option<WebhookSecret>,
    pub mode: Option<WebhookMode>,
}

/// The result of `create_webhook`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct WebhookCreated {
    #[serde(flatten)]
    pub proxy: ProxyCreated,
    pub webhook: WebhookReport,
    /// Whether the webhook has the secret of the request. False if it existed with another.
    pub has_secret: bool,
}

impl WebhookCreated {
    /// Creates the result.
    pub fn new(proxy: ProxyCreated, webhook: WebhookReport, has_secret: bool) -> WebhookCreated {
        WebhookCreated { proxy, webhook, has_secret }
    }
}

/// The webhooks of a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct WebhookList {
    pub channel: Name,
    /// Sorted by the names of their proxies.
    pub webhooks: Vec<WebhookReport>,
}

impl WebhookList {
    /// Creates the list.
    pub fn new(channel: Name, webhooks: Vec<WebhookReport>) -> WebhookList {
        WebhookList { channel, webhooks }
    }
}

/// A webhook and its state. The counts and answers are those under the current leader.
///
/// Texts quote what an endpoint sent. Escape them for a terminal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct WebhookReport {
    pub channel: Name,
    pub proxy: Name,
    /// The URL, with `***` for its credentials and query. Without the right `manage`, also for its
    /// path.
    pub url: String,
    pub mode: WebhookMode,
    /// The user who defined or last changed it.
    pub owner: Name,
    /// `starting`, `running`, `failing`, `waiting`, `suspended` or `blocked`. Later versions may add
    /// more.
    pub state: String,
    /// Why it posts nothing, and what to do about that.
    pub reason: Option<String>,
    /// When a wait ends, in microseconds since the Unix epoch.
    pub next_attempt_us: Option<u64>,
    /// The result of the latest request.
    pub last_answer: Option<WebhookAnswer>,
    /// The result of the latest request that failed.
    pub last_failure: Option<WebhookAnswer>,
    /// The number of requests that succeeded.
    pub delivered: u64,
    /// The number of requests that failed.
    pub failed: u64,
    /// The number of other consumers of the proxy. Events that they take are not posted.
    pub other_consumers: u64,
}

impl WebhookReport {
    /// The report of a webhook that has made no request yet.
    pub fn new(channel: Name, proxy: Name, webhook: &Webhook) -> WebhookReport {
        WebhookReport {
            channel,
            proxy,
            url: webhook.url.to_string(),
            mode: webhook.mode,
            owner: webhook.owner.clone(),
            state: "starting".into(),
            reason: None,
            next_attempt_us: None,
            last_answer: None,
            last_failure: None,
            delivered: 0,
            failed: 0,
            other_consumers: 0,
        }
    }
}

/// The result of one request to a webhook's URL.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct WebhookAnswer {
    /// When the request ended, in microseconds since the Unix epoch.
    pub at_us: u64,
    /// The event that was posted.
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub seq: Seq,
    /// The HTTP status, or `None` if there was no answer.
    pub status: Option<u16>,
    /// The status with the beginning of the body, or why there was no answer.
    pub text: String,
    /// How long the request took, in milliseconds.
    pub took_ms: u64,
}
