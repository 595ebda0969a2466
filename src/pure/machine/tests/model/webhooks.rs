//! The model of webhooks: a field of each proxy, which is copied and deleted with it.

use super::{Answer, Model, refuse};
use crate::machine::{Command, Reply, Target, WebhookUpdate};
use crate::types::{Code, ProxyId, QosKey, Side, Webhook};

impl Model {
    pub(super) fn create_webhook_proxy(&mut self, command: &Command) -> Answer {
        let Command::CreateWebhookProxy {
            channel,
            name,
            start,
            admin,
            qos,
            types,
            webhook,
            any_secret,
        } = command
        else {
            unreachable!("{command:?} creates no webhook")
        };
        self.channel(*channel)?;
        let mut known = self.proxies.values();
        if let Some(proxy) = known.find(|proxy| proxy.channel == *channel && proxy.name == *name) {
            let is_same = |has: &Webhook| {
                (&has.url, has.mode) == (&webhook.url, webhook.mode)
                    && (*any_secret || has.secret == webhook.secret)
            };
            if !proxy.webhook.as_ref().is_some_and(is_same) {
                return Err(refuse(Code::ProxyExists));
            }
        }
        let reply = self.create_proxy(*channel, (name, *start), admin.as_ref(), (qos, types))?;
        if let Reply::ProxyReady { proxy, created: true, .. } = reply {
            self.put_webhook(proxy, Webhook::clone(webhook));
        }
        Ok(reply)
    }

    pub(super) fn set_webhook(&mut self, id: ProxyId, update: &WebhookUpdate) -> Answer {
        let proxy = self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        let WebhookUpdate { url, secret, mode, owner } = update.clone();
        let mut webhook = match (proxy.webhook.clone(), url.clone(), secret.clone()) {
            (Some(old), ..) => old,
            (None, Some(url), Some(secret)) => Webhook::new(url, secret, owner.clone()),
            _ => return Err(refuse(Code::BadRequest)),
        };
        url.into_iter().for_each(|url| webhook.url = url);
        secret.into_iter().for_each(|secret| webhook.secret = secret);
        mode.into_iter().for_each(|mode| webhook.mode = mode);
        webhook.owner = owner;
        let channel = proxy.channel;
        self.put_webhook(id, webhook);
        Ok(self.target_changed(&Target::Proxy(id), channel, Side::Consumer))
    }

    pub(super) fn remove_webhook(&mut self, id: ProxyId) -> Answer {
        let proxy = self.proxies.get_mut(&id).ok_or(refuse(Code::UnknownProxy))?;
        proxy.webhook.take().ok_or(refuse(Code::BadRequest))?;
        let channel = proxy.channel;
        Ok(self.target_changed(&Target::Proxy(id), channel, Side::Consumer))
    }

    fn put_webhook(&mut self, id: ProxyId, webhook: Webhook) {
        let proxy = self.proxies.get_mut(&id).unwrap();
        if proxy.webhook.replace(webhook).is_some() {
            return;
        }
        let channel = &self.channels[&proxy.channel];
        let (of_admin, _) = &channel.admins[&(Side::Consumer, proxy.admin.clone())];
        let delays = (QosKey::REDELIVERY_DELAY, "250ms/1s/2s/5s/15s/1m/5m");
        for (property, value) in [delays, (QosKey::ORDER_BY_KEY, "true")] {
            if proxy
                .qos
                .value(property)
                .or(of_admin.value(property))
                .or(channel.qos.value(property))
                .is_none()
            {
                proxy.qos.set(property, property.parse_value(value).unwrap());
            }
        }
    }
}
