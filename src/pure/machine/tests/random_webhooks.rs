//! Generates random commands about webhooks. There are few URLs and secrets, so that they collide.

use proptest::option;
use proptest::prelude::*;

use super::model::Model;
use super::random::{name, pick};
use super::random_users::user_name;
use crate::machine::{Command, WebhookUpdate};
use crate::types::{
    ChannelId, Name, ProxyId, Qos, QosKey, Start, Subscription, Webhook, WebhookMode,
    WebhookSecret, WebhookUrl,
};

/// A command before it is known what exists: `pick` chooses among what does.
#[derive(Debug, Clone)]
pub struct WebhookOp {
    pick: u8,
    kind: u8,
    update: WebhookUpdate,
    order_by_key: Option<i64>,
}

pub fn url(number: u8) -> WebhookUrl {
    format!("https://me:pw@shop.test/{number}?token=t").parse().unwrap()
}

pub fn secret(number: u8) -> WebhookSecret {
    WebhookSecret::from_key([number; 32])
}

/// The command that creates a proxy with default settings and this webhook.
pub fn create(channel: ChannelId, name: Name, webhook: Webhook) -> Command {
    let (start, qos, types) = (Start::All, Qos::default(), Subscription::default());
    with_webhook(
        Command::CreateProxy { channel, name, start, admin: None, qos, types },
        webhook,
        false,
    )
}

/// Adds a webhook to a `CreateProxy`.
pub fn with_webhook(create: Command, webhook: Webhook, any_secret: bool) -> Command {
    let Command::CreateProxy { channel, name, start, admin, qos, types } = create else {
        unreachable!("{create:?} creates no proxy")
    };
    let webhook = Box::new(webhook);
    Command::CreateWebhookProxy { channel, name, start, admin, qos, types, webhook, any_secret }
}

pub fn webhook_op() -> impl Strategy<Value = WebhookOp> {
    let mode = option::weighted(0.2, Just(WebhookMode::Binary));
    let parts = (option::of((0u8..2).prop_map(url)), option::of((0u8..2).prop_map(secret)), mode);
    let update = (parts, user_name()).prop_map(|((url, secret, mode), owner)| WebhookUpdate {
        url,
        secret,
        mode,
        owner,
    });
    (any::<u8>(), 0u8..8, update, option::of(0i64..3)).prop_map(
        |(pick, kind, update, order_by_key)| WebhookOp { pick, kind, update, order_by_key },
    )
}

impl WebhookOp {
    /// The command, as things stand in `model`.
    pub fn command(&self, model: &Model) -> Command {
        let proxy = pick(model.proxies.keys().copied(), self.pick).unwrap_or(ProxyId(999));
        match self.kind {
            0..4 => self.create(model),
            4..7 => Command::SetWebhook { proxy, update: Box::new(self.update.clone()) },
            _ => Command::RemoveWebhook { proxy },
        }
    }

    fn create(&self, model: &Model) -> Command {
        let update = self.update.clone();
        let (url, secret) = (update.url.unwrap_or(url(0)), update.secret.unwrap_or(secret(0)));
        let mut webhook = Webhook::new(url, secret, update.owner);
        webhook.mode = update.mode.unwrap_or_default();
        let create = Command::CreateProxy {
            channel: pick(model.channels.keys().copied(), self.pick).unwrap_or(ChannelId(999)),
            name: name(self.pick / 4),
            start: Start::All,
            admin: None,
            qos: Qos::from_iter([(QosKey::ORDER_BY_KEY, self.order_by_key)]),
            types: Subscription::default(),
        };
        with_webhook(create, webhook, self.kind == 0)
    }
}
