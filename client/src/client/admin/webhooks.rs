//! The admin client's operations on webhooks.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::Name;
use crate::wire::admin::{
    Answer, ProxySpec, WebhookChange, WebhookCreated, WebhookList, WebhookReport, WebhookSpec,
};

/// Webhooks. A cluster that speaks a protocol version below 13 has none, and these requests are
/// refused with the code `version_mismatch`.
impl<N: Net> AdminClient<N> {
    /// Creates a durable proxy whose events are posted to a URL, or returns the existing one if it
    /// matches the request. The caller needs `consume` and `manage`, and owns the new webhook.
    pub async fn create_webhook(
        &self,
        channel: &Name,
        proxy: ProxySpec,
        webhook: WebhookSpec,
    ) -> Result<Answer<WebhookCreated>, AdminError> {
        request!(self, CreateWebhook { channel: channel.clone(), wish: proxy, webhook })
    }

    /// Changes the webhook of a proxy, or gives it one. Pending events stay. The caller needs
    /// `consume` and `manage`, and becomes the owner.
    pub async fn set_webhook(
        &self,
        channel: &Name,
        proxy: &Name,
        webhook: WebhookChange,
    ) -> Result<Answer<WebhookReport>, AdminError> {
        request!(self, SetWebhook { channel: channel.clone(), proxy: proxy.clone(), webhook })
    }

    /// Removes the webhook of a proxy, and returns its last report. The proxy stays, with its
    /// pending events.
    pub async fn remove_webhook(
        &self,
        channel: &Name,
        proxy: &Name,
    ) -> Result<Answer<WebhookReport>, AdminError> {
        request!(self, RemoveWebhook { channel: channel.clone(), proxy: proxy.clone() })
    }

    /// Reports the webhooks of a channel, with their last answers.
    pub async fn webhooks(&self, channel: &Name) -> Result<Answer<WebhookList>, AdminError> {
        request!(self, Webhooks { channel: channel.clone() })
    }
}
