//! Arguments of `webhook`, and the flags of `proxy create` that define a webhook.
//!
//! URLs are parsed by the commands, because clap would repeat a password in its error.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::ProxyName;
use crate::types::{Name, WebhookMode};

/// A webhook posts the events of a proxy to a URL. `aqueduct proxy create --webhook URL` creates
/// one.
#[derive(Debug, Subcommand)]
pub enum Webhook {
    /// Change a proxy's webhook, or give it one; its pending events stay
    #[command(after_help = "Examples:
  aqueduct webhook set orders shipping --url https://shipping.example.com/v2/events
  aqueduct webhook set orders shipping --new-secret > secret.txt

You need the rights consume and manage on the channel, and become the webhook's owner; without flags \
nothing else changes. Events are posted only while the owner may consume.")]
    Set(WebhookSet),
    /// Remove a proxy's webhook; the proxy stays, with its pending events
    Clear(ProxyName),
    /// List the webhooks of a channel, with their states and last answers
    #[command(visible_alias = "list")]
    Ls {
        /// Name of the channel.
        channel: Name,
    },
}

#[derive(Debug, Args)]
pub struct WebhookSet {
    #[command(flatten)]
    pub of: ProxyName,
    /// URL to post the events to. The nodes' setting webhook_allow must list its host.
    #[arg(long, alias = "webhook", value_name = "URL")]
    pub url: Option<String>,
    /// File with the secret (whsec_...) that signs the requests [default: the current one; for a
    /// first webhook a new one, which is printed].
    #[arg(long, alias = "webhook-secret-file", value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// Replace the secret by a new one, which is printed once.
    #[arg(long, conflicts_with = "secret_file")]
    pub new_secret: bool,
    /// Form of the requests [default: the current one; for a first webhook structured].
    #[arg(long, alias = "webhook-mode", value_enum, ignore_case = true)]
    pub mode: Option<ModeChoice>,
}

/// The webhook of a new proxy.
#[derive(Debug, Args)]
pub struct NewWebhook {
    /// Post each event to this URL. The nodes' setting webhook_allow must list its host.
    #[arg(long, value_name = "URL")]
    pub webhook: Option<String>,
    /// File with the secret (whsec_...) that signs the requests [default: a new one, which is
    /// printed once].
    #[arg(long, value_name = "FILE", requires = "webhook")]
    pub webhook_secret_file: Option<PathBuf>,
    /// Form of the requests [default: structured].
    #[arg(long, value_name = "MODE", value_enum, ignore_case = true, requires = "webhook")]
    pub webhook_mode: Option<ModeChoice>,
}

/// The content mode of a webhook's requests.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum ModeChoice {
    /// The body is the whole CloudEvent in JSON.
    Structured,
    /// The body is the event's data, and the attributes are headers.
    Binary,
}

impl From<ModeChoice> for WebhookMode {
    fn from(choice: ModeChoice) -> WebhookMode {
        match choice {
            ModeChoice::Structured => WebhookMode::Structured,
            ModeChoice::Binary => WebhookMode::Binary,
        }
    }
}
