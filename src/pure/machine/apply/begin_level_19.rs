//! What becomes of existing objects when level 19 begins.
//!
//! Where a new default could fill a disk, change an order or break a contract, the old one is written as the
//! object's own value. No stored value changes.

use std::sync::Arc;

use crate::machine::defaults::{HISTORY_LIMITS, NO_ATTEMPT_LIMIT, NO_DOUBLING};
use crate::machine::{Channel, Machine, Proxy, is_of_bridge};
use crate::types::{ChannelId, Name, ProxyId, QosKey, QosSetting, Side};

const FIFO: QosSetting = (QosKey::ORDER_POLICY, Some(1));

impl Machine {
    /// The step before the level rises.
    pub(in crate::machine) fn write_old_defaults(&mut self) {
        for channel in self.channels.values_mut() {
            let settings = kept_history(channel);
            Arc::make_mut(channel).qos.apply(&settings);
        }
        let kept: Vec<(ProxyId, Vec<QosSetting>)> =
            self.all_proxies().map(|proxy| (proxy.id(), self.kept_delivery(proxy))).collect();
        for (id, settings) in kept {
            if let Some(proxy) = self.proxies.get_mut(&id) {
                Arc::make_mut(proxy).qos.apply(&settings);
            }
        }
    }

    /// The step after the level has risen.
    pub(in crate::machine) fn take_new_defaults(&mut self) {
        let channels: Vec<ChannelId> = self.channels.keys().copied().collect();
        for id in channels {
            self.changed(id, Side::Consumer);
        }
    }

    /// The old defaults that a proxy keeps, as far as the new ones differ for it.
    fn kept_delivery(&self, proxy: &Proxy) -> Vec<QosSetting> {
        let channel = self.channel(proxy.channel()).filter(|_| !is_of_bridge(proxy.name()));
        let Some(channel) = channel else { return Vec::new() };
        let admin = channel.admins.get(Side::Consumer, proxy.admin()).unwrap_or_default();
        let levels = [proxy.qos(), &admin.qos, channel.qos()];
        let gets = |key: QosKey| key.set_at(&levels).is_none() && key.default_at(&levels) != 0;
        let mut kept = Vec::new();
        if gets(QosKey::MAX_DELIVERIES)
            && channel.is_ordinary()
            && self.webhook(proxy.id()).is_none()
        {
            kept.push(NO_ATTEMPT_LIMIT);
        }
        if gets(QosKey::REDELIVERY_DELAY_MAX) && is_sqs_queue(channel, proxy) {
            kept.push(NO_DOUBLING);
        }
        let is_off = |key: QosKey| key.resolve(&levels) == 0;
        if is_off(QosKey::ORDER_POLICY)
            && is_off(QosKey::ORDER_BY_KEY)
            && proxy.qos().value(QosKey::ORDER_POLICY).is_none()
        {
            kept.push(FIFO);
        }
        kept
    }
}

/// The default limits of a channel's history, if they would otherwise cease to apply.
fn kept_history(channel: &Channel) -> Vec<QosSetting> {
    let (qos, history) = (channel.qos(), channel.admission().history);
    let is_set = |(key, _): &QosSetting| qos.value(*key).is_some();
    let is_lifted = history.age_ms > 0 || HISTORY_LIMITS.iter().any(is_set);
    // A new cluster has `default` too.
    let is_unused = *channel.name() == Name::default_channel() && channel.accepted() == 0;
    let would_wait = channel.is_ordinary()
        && !channel.has_named_proxy()
        && QosKey::KEEP_LAST.resolve(&[qos]) == 0
        && !is_unused;
    let has_limits =
        QosKey::RETENTION.resolve(&[qos]) == 0 && history.events > 0 && history.bytes > 0;
    if (has_limits && (is_lifted || would_wait)) || (would_wait && channel.has_history_of_sqs()) {
        HISTORY_LIMITS.into_iter().filter(|limit| !is_set(limit)).collect()
    } else {
        Vec::new()
    }
}

/// Whether CreateQueue of protocol 18 has made the proxy. Its messages come again when their visibility ends.
fn is_sqs_queue(channel: &Channel, proxy: &Proxy) -> bool {
    channel.labels().contains_key(&format!("aws:{}:CreatedTimestamp", proxy.name()))
}
