//! The defaults of QoS that differ from those in the table of properties: by the protocol level, and by the
//! kind of channel or proxy. They are resolved like one more level above the channel.

use super::{Channel, Machine, Proxy, is_of_bridge};
use crate::types::{
    ChannelQos, OnFilterError, Order, ProxyQos, Qos, QosKey, QosSetting, RedeliveryDelays, limits,
};

/// The default limits of the history.
pub(super) const HISTORY_LIMITS: [QosSetting; 2] = [
    (QosKey::HISTORY_EVENTS, Some(limits::HISTORY_EVENTS as i64)),
    (QosKey::HISTORY_BYTES, Some(limits::HISTORY_BYTES as i64)),
];
pub(super) const NO_ATTEMPT_LIMIT: QosSetting = (QosKey::MAX_DELIVERIES, Some(0));
pub(super) const NO_DOUBLING: QosSetting = (QosKey::REDELIVERY_DELAY_MAX, Some(0));
const FEW_IDS: QosSetting = (QosKey::DEDUP_IDS, Some(limits::DEDUP_KEYS_MAX as i64));

impl Channel {
    /// The defaults that differ for this channel and its proxies.
    pub fn defaults(&self) -> Qos {
        let mut defaults = Qos::default();
        if self.has_old_defaults {
            defaults.apply(&[NO_ATTEMPT_LIMIT, NO_DOUBLING, OnFilterError::Skip.setting()]);
            if QosKey::RETENTION.resolve(&[&self.qos]) == 0 {
                defaults.apply(&HISTORY_LIMITS);
            }
        }
        if self.remembers_few_ids() {
            defaults.apply(&[FEW_IDS]);
        }
        // Without dead letters, a last attempt would lose the event.
        if !self.is_ordinary() {
            defaults.apply(&[NO_ATTEMPT_LIMIT]);
        }
        defaults
    }

    fn remembers_few_ids(&self) -> bool {
        self.has_old_defaults || self.is_system()
    }

    /// The effective value of the QoS property `dedup_ids`.
    pub fn dedup_ids(&self) -> u64 {
        // Each event with an id asks, so this builds no `defaults`.
        let ids =
            self.qos.value(QosKey::DEDUP_IDS).or(FEW_IDS.1.filter(|_| self.remembers_few_ids()));
        ids.unwrap_or_else(|| QosKey::DEDUP_IDS.definition().default).unsigned_abs()
    }

    /// Its effective QoS, which [`Channel::admission`] caches.
    pub(super) fn resolved(&self) -> ChannelQos {
        ChannelQos::with_defaults(&self.qos, &self.defaults())
    }

    /// The effective QoS of one of its proxies, which has these `defaults`.
    pub(super) fn service(&self, proxy: &Proxy, admin: &Qos, defaults: &Qos) -> ProxyQos {
        let mut service = ProxyQos::with_defaults(proxy.qos(), admin, &self.qos, defaults);
        service.job_history &= self.is_ordinary();
        let is_any = QosKey::ORDER_POLICY.resolve(&[proxy.qos(), admin, &self.qos]) == 0;
        // A bridge passes priorities on, and the consumers at its other end go by them.
        if is_any && (self.has_old_defaults || is_of_bridge(proxy.name())) {
            service.order = Order::Fifo;
        }
        if self.has_old_defaults && service.backoff == RedeliveryDelays::NONE {
            service.backoff = RedeliveryDelays::UNSET;
        }
        service
    }
}

impl Machine {
    /// The defaults that differ for this proxy.
    pub fn proxy_defaults(&self, proxy: &Proxy) -> Qos {
        let mut defaults = self.channel(proxy.channel()).map(Channel::defaults).unwrap_or_default();
        // They deliver through outages of any length, and a bridge has pauses of its own.
        if is_of_bridge(proxy.name()) {
            defaults.apply(&[NO_ATTEMPT_LIMIT, NO_DOUBLING]);
        } else if self.webhook(proxy.id()).is_some() {
            defaults.apply(&[NO_ATTEMPT_LIMIT]);
        }
        defaults
    }
}
