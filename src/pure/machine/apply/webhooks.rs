//! Commands that define, change and remove webhooks.

use std::sync::Arc;

use super::define::{ProxyRequest, since_of_proxy};
use super::step::Answer;
use super::system;
use crate::machine::capacity::largest_share;
use crate::machine::rejections::{no_webhook, unknown_channel, unknown_proxy};
use crate::machine::{
    Machine, Proxy, Reply, WEBHOOK_REDELIVERY_DELAY, WEBHOOKS_MAX, WebhookUpdate, is_of_bridge,
};
use crate::types::{
    ChannelId, Code, MemberCluster, Name, ProxyId, QosKey, QuotaResource, RedeliveryDelays,
    Rejection, Side, Start, Webhook, advice,
};

crate::machine::commands! { |machine, place|
    CreateWebhookProxy { channel, name, start, admin, qos, types, webhook, any_secret } => {
        run: {
            machine.check_quota_of_proxy(*channel, name, QuotaResource::Webhooks)?;
            machine.check_quota_of_proxy(*channel, name, QuotaResource::Proxies)?;
            let request = ProxyRequest { name, start: *start, admin: admin.as_ref(), qos, types };
            machine.create_webhook_proxy(*channel, &request, webhook, *any_secret)
        },
        since: since_of_proxy(*start, qos, types).max(13), size: Small,
        page: page_if(*start != Start::New, move |machine| machine.page_of_new_proxy(*channel, name, *start)),
        protection: system::check_name(name), removes: None, stores: [Credentials(webhook.url, webhook.secret)],
        best_effort: None,
    }
    SetWebhook { proxy, update } => {
        run: {
            machine.check_quota_of_webhook(*proxy)?;
            machine.set_webhook(*proxy, update)
        },
        since: 13, size: Small, page: None, protection: Ok(()), removes: None,
        stores: [Credentials(update.url, update.secret)], best_effort: None,
    }
    RemoveWebhook { proxy } => {
        run: machine.remove_webhook(*proxy),
        since: 13, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    fn create_webhook_proxy(
        &mut self,
        channel: ChannelId,
        request: &ProxyRequest,
        webhook: &Webhook,
        any_secret: bool,
    ) -> Answer {
        let found = self.channel(channel).ok_or_else(unknown_channel)?;
        if let Some(existing) = found.proxy(request.name) {
            check_same(request.name, self.webhook(existing), webhook, any_secret)?;
            return self.create_proxy(channel, request);
        }
        self.check_new_webhook(request.name, request.admin)?;
        let reply = self.create_proxy(channel, request)?;
        if let Reply::ProxyReady { proxy, .. } = reply {
            self.webhooks.insert(proxy, Arc::new(webhook.clone()));
            self.set_webhook_defaults(proxy);
            self.resolve_proxy(proxy);
        }
        Ok(reply)
    }

    fn set_webhook(&mut self, id: ProxyId, update: &WebhookUpdate) -> Answer {
        let proxy = self.proxy(id).ok_or_else(unknown_proxy)?;
        let (channel, old) = (proxy.channel(), self.webhook(id));
        let url = update.url.as_ref().or(old.map(|old| &old.url));
        let secret = update.secret.as_ref().or(old.map(|old| &old.secret));
        let (url, secret) = url.zip(secret).ok_or_else(|| no_webhook(proxy.name()))?;
        let mut webhook = Webhook::new(url.clone(), secret.clone(), update.owner.clone());
        webhook.mode = update.mode.or(old.map(|old| old.mode)).unwrap_or_default();
        if old.is_none() {
            self.check_new_webhook(proxy.name(), Some(proxy.admin()))?;
            self.set_webhook_defaults(id);
        }
        self.webhooks.insert(id, Arc::new(webhook));
        Ok(self.proxy_changed(channel, id))
    }

    fn remove_webhook(&mut self, id: ProxyId) -> Answer {
        let proxy = self.proxy(id).ok_or_else(unknown_proxy)?;
        let (channel, name) = (proxy.channel(), proxy.name().clone());
        self.webhooks.remove(&id).ok_or_else(|| no_webhook(&name))?;
        Ok(self.proxy_changed(channel, id))
    }

    fn check_new_webhook(&self, proxy: &Name, admin: Option<&Name>) -> Result<(), Rejection> {
        if is_of_bridge(proxy) || proxy.is_own() || admin.is_some_and(MemberCluster::has_admin) {
            let message = format!(
                "proxy '{proxy}' cannot have a webhook: its name or admin is reserved for bridges or unnamed consumers"
            );
            return Err(Rejection::new(Code::NotAllowed, message).hint("create another proxy"));
        }
        if self.webhooks.len() >= WEBHOOKS_MAX {
            let channels = self.webhooks().filter_map(|(proxy, _)| self.channel(proxy.channel()));
            let most =
                largest_share("channel", channels.map(|channel| (channel.name().as_str(), 1)));
            let message =
                format!("the cluster has {WEBHOOKS_MAX} webhooks, which is the limit{most}");
            return Err(Rejection::new(Code::NotAllowed, message).hint(concat!(
                "remove one with ",
                advice!(proxy_rm),
                " or ",
                advice!(webhook_clear)
            )));
        }
        Ok(())
    }

    /// Makes a proxy back off and keep the order of each key, where no level says otherwise. These
    /// become properties of the proxy, so that they are reported and changed like any other.
    fn set_webhook_defaults(&mut self, id: ProxyId) {
        let delays = WEBHOOK_REDELIVERY_DELAY.parse().unwrap_or(RedeliveryDelays::NONE);
        let defaults = [(QosKey::REDELIVERY_DELAY, delays.number()), (QosKey::ORDER_BY_KEY, 1)];
        for (property, value) in defaults {
            if self.proxy(id).is_some_and(|proxy| !self.is_set_for(proxy, property))
                && let Some(proxy) = self.proxies.get_mut(&id)
            {
                Arc::make_mut(proxy).qos.apply(&[(property, Some(value))]);
            }
        }
    }

    /// Whether a proxy, its admin or its channel sets a property.
    fn is_set_for(&self, proxy: &Proxy, property: QosKey) -> bool {
        let channel = self.channel(proxy.channel());
        let admin =
            channel.and_then(|channel| channel.admins.written(Side::Consumer, proxy.admin()));
        let levels = [
            Some(proxy.qos()),
            admin.map(|admin| &admin.qos),
            channel.map(|channel| channel.qos()),
        ];
        levels.into_iter().flatten().any(|qos| qos.value(property).is_some())
    }
}

/// Refuses a webhook that an existing proxy does not have. Its owner does not matter.
fn check_same(
    proxy: &Name,
    has: Option<&Arc<Webhook>>,
    asked: &Webhook,
    any_secret: bool,
) -> Result<(), Rejection> {
    let difference = match has {
        None => "without a webhook",
        Some(has) if has.url != asked.url => "with another webhook URL",
        Some(has) if has.mode != asked.mode => "with another webhook mode",
        Some(has) if has.secret != asked.secret && !any_secret => "with another webhook secret",
        Some(_) => return Ok(()),
    };
    Err(Rejection::new(Code::ProxyExists, format!("proxy '{proxy}' exists {difference}"))
        .hint(concat!(advice!(webhook_set), " changes that, and keeps its pending events")))
}
