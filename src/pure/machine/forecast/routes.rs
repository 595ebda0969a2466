//! What changes of bridges and of users do to the ways that events take.

use super::causes::Subject;
use super::proxies::has_fewer_types;
use super::{Comparison, is_stricter};
use crate::machine::{Bridge, Channel, Proxy};
use crate::types::{Direction, ExpectedLoss, Leg, LossKind, Name, QosKey, Right, Rights, advice};

impl Comparison<'_> {
    /// The events of an import wait at the other cluster, so their number is not known here.
    pub(super) fn imports(&mut self) {
        for old in self.before.bridges() {
            let new = self.after.bridge(old.name());
            let imports = old.spec().legs.iter().filter(|leg| leg.way == Direction::Import);
            for leg in imports.filter(|leg| new.is_none_or(|new| takes_less(old, new, leg))) {
                let (name, remote) = (old.name(), &leg.remote);
                let message = format!(
                    "this drops an unknown number of events that wait for bridge '{name}' in the other \
                     cluster's channel '{remote}'"
                );
                let step = self.causes.step(&[Subject::Bridge(old.id())]);
                self.describe(LossKind::Pending, &leg.local, name, message, step);
            }
        }
    }

    /// The webhooks that stop with a user's rights, and the routes that do not.
    pub(super) fn rights(&mut self) {
        let (before, after) = (self.before, self.after);
        let nothing = Rights::default();
        for user in before.users() {
            let name = &user.name;
            let rights = after.user(name).map_or(&nothing, |user| &user.rights);
            if after.user(name).is_some() && rights.include(&user.rights) {
                continue;
            }
            let step = self.causes.step(&[Subject::User(name.clone())]);
            self.effects.narrowed.push((name.clone(), step));
            for (proxy, webhook) in after.webhooks().filter(|(_, webhook)| webhook.owner == *name) {
                if let Some(channel) = after.channel(proxy.channel()).map(Channel::name)
                    && user.rights.allow(Right::Consume, channel)
                    && !after.may_run_webhook(proxy, webhook)
                {
                    let proxy = proxy.name();
                    let message = format!(
                        "this blocks the webhook of proxy '{proxy}' of channel '{channel}', \
                         which user '{name}' owns, until {} gives it a new owner",
                        advice!(webhook_set, channel, proxy)
                    );
                    self.describe(LossKind::Webhook, channel, proxy, message, step);
                }
            }
            self.routes(name, (&user.rights, rights), step);
        }
    }

    /// The state does not say who has set a route, so this names all that the user could have set.
    fn routes(&mut self, user: &Name, (old, new): (&Rights, &Rights), step: usize) {
        let after = self.after;
        let why = format!("although user '{user}' loses the right to set that");
        for proxy in after.all_proxies() {
            let Some(target) = proxy.qos().dead_letter_channel() else { continue };
            let Some(channel) = after.channel(proxy.channel()).map(Channel::name) else { continue };
            if may_route(old, channel, proxy, target) && !may_route(new, channel, proxy, target) {
                let name = proxy.name();
                let message = format!(
                    "proxy '{name}' of channel '{channel}' goes on sending dead letters to '{target}', {why}"
                );
                self.describe(LossKind::Route, channel, name, message, step);
            }
        }
        for (channel, name, _) in after.schedules() {
            let channel = channel.name();
            if old.allow(Right::Manage, channel)
                && old.allow(Right::Publish, channel)
                && !new.allow(Right::Publish, channel)
            {
                let message = format!("schedule '{name}' goes on publishing to '{channel}', {why}");
                self.describe(LossKind::Route, channel, name, message, step);
            }
        }
    }

    fn describe(
        &mut self,
        kind: LossKind,
        channel: &Name,
        name: &Name,
        message: String,
        step: usize,
    ) {
        let loss = ExpectedLoss::described(kind, (Some(channel), Some(name)), message, step);
        self.effects.forecast.losses.push(loss);
    }
}

fn may_route(rights: &Rights, channel: &Name, proxy: &Proxy, target: &Name) -> bool {
    rights.allow_proxy(channel, proxy.name()) && rights.allow(Right::Publish, target)
}

/// Whether the proxy of an import is removed, or may drop events that it kept before.
fn takes_less(old: &Bridge, new: &Bridge, leg: &Leg) -> bool {
    let is_same = |other: &&Leg| other.way == leg.way && other.remote == leg.remote;
    let Some(Leg { types, .. }) = new.spec().legs.iter().find(is_same) else { return true };
    let limit = |bridge: &Bridge, key: QosKey| key.resolve(&[&bridge.spec().qos]).unsigned_abs();
    (types.filter().is_some() && types.filter() != leg.types.filter())
        || has_fewer_types(&leg.types, types)
        || [QosKey::TIMEOUT, QosKey::MAX_EVENTS_PER_CONSUMER, QosKey::INACTIVITY_EXPIRY]
            .into_iter()
            .any(|key| is_stricter(limit(old, key), limit(new, key)))
}
