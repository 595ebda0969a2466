//! What the replicated state and the node's settings say that a webhook should do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Policy;
use super::limits::{CONNECTIONS_EACH_MAX, CONNECTIONS_MAX, REQUEST_BYTES_MAX, REQUEST_TIME_MAX};
use crate::core::machine::{Machine, Proxy};
use crate::types::{ChannelId, Name, ProxyId, RedeliveryDelays, Webhook};

/// The instructions for one worker.
#[derive(Clone, PartialEq)]
pub(super) struct Plan {
    pub channel: Name,
    pub channel_id: ChannelId,
    /// The name of the proxy.
    pub name: Name,
    /// The proxy's current id, which a seek changes.
    pub proxy: ProxyId,
    pub webhook: Arc<Webhook>,
    pub policy: LoadedPolicy,
    pub suspended: bool,
    /// Why no event may be posted.
    pub blocked: Option<String>,
    pub max_deliveries: u32,
    pub delays: RedeliveryDelays,
    pub delay_max_ms: u64,
    pub time_limit: Duration,
    /// Its shares of [`CONNECTIONS_MAX`] and [`REQUEST_BYTES_MAX`].
    pub connections: usize,
    pub bytes: usize,
}

/// A policy that differs from that of every other reload.
#[derive(Clone)]
pub(super) struct LoadedPolicy(pub Arc<Policy>);

impl PartialEq for LoadedPolicy {
    fn eq(&self, other: &LoadedPolicy) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The plans of all webhooks, by the id that their proxy was created with.
pub(super) fn plans(machine: &Machine, policy: &Arc<Policy>) -> BTreeMap<ProxyId, Plan> {
    let count = machine.webhooks().count().max(1);
    let plan = |(proxy, webhook): (&Proxy, &Arc<Webhook>)| {
        let service = proxy.service();
        let plan = Plan {
            channel: machine.channel(proxy.channel())?.name().clone(),
            channel_id: proxy.channel(),
            name: proxy.name().clone(),
            proxy: proxy.id(),
            webhook: webhook.clone(),
            policy: LoadedPolicy(policy.clone()),
            suspended: proxy.is_delivery_suspended(),
            blocked: obstacle(machine, proxy, webhook, policy),
            max_deliveries: service.max_deliveries,
            delays: service.backoff,
            delay_max_ms: service.delay_max_ms,
            time_limit: Duration::from_millis(service.ack_wait_ms).min(REQUEST_TIME_MAX),
            connections: (CONNECTIONS_MAX / count).clamp(1, CONNECTIONS_EACH_MAX),
            bytes: REQUEST_BYTES_MAX / count,
        };
        Some((proxy.first_id(), plan))
    };
    machine.webhooks().filter_map(plan).collect()
}

fn obstacle(
    machine: &Machine,
    proxy: &Proxy,
    webhook: &Webhook,
    policy: &Policy,
) -> Option<String> {
    if !machine.may_run_webhook(proxy, webhook) {
        return Some(format!("its owner '{}' may not consume from the channel", webhook.owner));
    }
    let allowed = policy.allow.check_host(webhook.url.host(), webhook.url.port());
    allowed.err().or_else(|| machine.check_released().err()).map(|refusal| refusal.message)
}
