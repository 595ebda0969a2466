//! Lists the users and the outgoing work of a restored or recovered cluster.

use crate::core::machine::Machine;
use crate::wire::admin::{Held, HeldBridge, HeldSchedule, HeldWebhook};

/// All that a hold on this state keeps waiting.
pub fn held_in(machine: &Machine) -> Held {
    let webhooks = machine.webhooks().filter_map(|(proxy, webhook)| {
        Some(HeldWebhook::new(
            machine.channel(proxy.channel())?.name().clone(),
            proxy.name().clone(),
            webhook.url.origin(),
            machine.pending(proxy),
            proxy.is_delivery_suspended(),
        ))
    });
    let bridges = machine.bridges().map(|bridge| {
        HeldBridge::new(bridge.name().clone(), bridge.spec().servers.clone(), bridge.is_paused())
    });
    let schedules = machine.schedules().map(|(channel, name, schedule)| {
        HeldSchedule::new(channel.name().clone(), name.clone(), schedule.paused)
    });
    let mut held = Held::default();
    held.users = machine.users().map(|user| user.name.clone()).collect();
    held.access_keys =
        machine.access_keys().map(|record| record.key.access_key_id.clone()).collect();
    held.member_clusters = machine.member_clusters().map(|member| member.name.clone()).collect();
    held.webhooks = webhooks.collect();
    held.bridges = bridges.collect();
    held.schedules = schedules.collect();
    held
}
