//! The webhooks, bridges and schedules of a restored or recovered cluster, for its report.

use serde::Serialize;

use crate::core::machine::Machine;
use crate::types::Name;

/// What the new cluster does by itself.
#[derive(Debug, Serialize)]
pub struct Outgoing {
    pub as_copy: bool,
    pub webhooks: Vec<OutgoingWebhook>,
    pub bridges: Vec<OutgoingBridge>,
    pub schedules: Vec<OutgoingSchedule>,
}

#[derive(Debug, Serialize)]
pub struct OutgoingWebhook {
    pub channel: Name,
    pub proxy: Name,
    /// Only scheme, host and port: the rest can hold credentials.
    pub url: String,
    pub pending: u64,
    pub paused: bool,
}

#[derive(Debug, Serialize)]
pub struct OutgoingBridge {
    pub name: Name,
    pub servers: Vec<String>,
    pub paused: bool,
}

#[derive(Debug, Serialize)]
pub struct OutgoingSchedule {
    pub channel: Name,
    pub name: Name,
    pub paused: bool,
}

impl Outgoing {
    /// Lists those of the old cluster's state. In a copy all are paused.
    pub(super) fn of(machine: &Machine, as_copy: bool) -> Outgoing {
        let webhooks = machine.webhooks().filter_map(|(proxy, webhook)| {
            Some(OutgoingWebhook {
                channel: machine.channel(proxy.channel())?.name().clone(),
                proxy: proxy.name().clone(),
                url: webhook.url.origin(),
                pending: machine.pending(proxy),
                paused: as_copy || proxy.is_delivery_suspended(),
            })
        });
        let bridges = machine.bridges().map(|bridge| OutgoingBridge {
            name: bridge.name().clone(),
            servers: bridge.spec().servers.clone(),
            paused: as_copy || bridge.is_paused(),
        });
        let schedules = machine.schedules().map(|(channel, name, schedule)| OutgoingSchedule {
            channel: channel.name().clone(),
            name: name.clone(),
            paused: as_copy || schedule.paused,
        });
        Outgoing {
            as_copy,
            webhooks: webhooks.collect(),
            bridges: bridges.collect(),
            schedules: schedules.collect(),
        }
    }
}
