//! A webhook: the URL to which the events of a durable proxy are posted, and the secret that signs
//! them.

mod secret;
mod url;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::secret::{WebhookSecret, WebhookSecretError};
pub use self::url::{WebhookUrl, WebhookUrlError};
use super::{Name, User};

/// A webhook as the cluster stores it. `Debug` shows neither its secret nor the credentials and the
/// query of its URL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Webhook {
    /// Where the events are posted.
    pub url: WebhookUrl,
    /// The key of the signatures.
    pub secret: WebhookSecret,
    /// The user who defined or last changed it, or [`User::ROOT`]. Events are posted only while
    /// that user may consume from the channel.
    pub owner: Name,
    /// How an event is written into a request.
    pub mode: WebhookMode,
}

/// The content mode of a webhook's requests, as the HTTP binding of CloudEvents defines it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum WebhookMode {
    /// The body is the whole CloudEvent in JSON.
    #[default]
    Structured,
    /// The body is the event's data. The attributes are headers, which the signature does not cover.
    Binary,
}

impl fmt::Display for WebhookMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            WebhookMode::Structured => "structured",
            WebhookMode::Binary => "binary",
        })
    }
}

impl Webhook {
    /// Creates a webhook in structured mode.
    pub fn new(url: WebhookUrl, secret: WebhookSecret, owner: Name) -> Webhook {
        Webhook { url, secret, owner, mode: WebhookMode::default() }
    }

    /// Whether its owner is the built-in user `root`.
    pub fn is_of_root(&self) -> bool {
        self.owner.as_str() == User::ROOT
    }
}
