//! Queries about webhooks, and their limits and defaults.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Machine, Proxy};
use crate::types::{Name, ProxyId, Right, Webhook, WebhookMode, WebhookSecret, WebhookUrl};

/// Webhooks per cluster. One more is refused with `not_allowed`.
pub const WEBHOOKS_MAX: usize = 256;
/// The `redelivery_delay` that a proxy gets with its webhook, unless it, its admin or its channel
/// sets one. It is part of the meaning of log entries, and cannot change.
pub const WEBHOOK_REDELIVERY_DELAY: &str = "250/1000/2000/5000/15000/60000/300000";

/// A change to the webhook of a proxy. `None` leaves a part unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookUpdate {
    pub url: Option<WebhookUrl>,
    pub secret: Option<WebhookSecret>,
    pub mode: Option<WebhookMode>,
    /// The user who makes the change, and becomes the owner.
    pub owner: Name,
}

impl Machine {
    /// All webhooks with their proxies, by proxy id.
    pub fn webhooks(&self) -> impl Iterator<Item = (&Proxy, &Arc<Webhook>)> {
        self.webhooks.iter().filter_map(|(id, webhook)| Some((self.proxy(*id)?, webhook)))
    }

    /// The webhook of a proxy, if it has one.
    pub fn webhook(&self, proxy: ProxyId) -> Option<&Arc<Webhook>> {
        self.webhooks.get(&proxy)
    }

    /// Whether the owner of a proxy's webhook exists and may consume from the proxy's channel.
    pub fn may_run_webhook(&self, proxy: &Proxy, webhook: &Webhook) -> bool {
        let owner = self.user(&webhook.owner).zip(self.channel(proxy.channel()));
        webhook.is_of_root()
            || owner
                .is_some_and(|(user, channel)| user.rights.allow(Right::Consume, channel.name()))
    }
}
