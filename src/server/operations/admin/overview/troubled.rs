//! Finds the proxies that are stuck, failing or abandoned, and the condition and workers of each listed channel.

use std::collections::BTreeSet;

use crate::core::access::{Need, Principal};
use crate::core::delivery::MachinePair;
use crate::core::machine::Channel;
use crate::operations::admin::context::AdminContext;
use crate::types::{Outcome, ProxyCondition, ProxyId};
use crate::wire::admin::{ChannelSummary, OVERVIEW_PROXIES_MAX, Overview, TroubledProxy};

/// The proxies that `principal` may see, and that have pending events, have made dead letters or have dropped events
/// by their filter, and all those of the `listed` channels.
pub(super) fn candidates(
    machines: &MachinePair,
    principal: &Principal,
    listed: &[ChannelSummary],
) -> Vec<ProxyId> {
    let listed = BTreeSet::from_iter(listed.iter().map(|channel| &channel.name));
    let mut ids = Vec::new();
    for channel in
        machines.all_channels().filter(|channel| principal.meets(Need::View(channel.name())))
    {
        let machine = machines.of(channel.id());
        let is_listed = listed.contains(channel.name());
        for proxy in machine.proxies(channel.id()) {
            let has = |outcome| proxy.counts().get(outcome) > 0;
            if is_listed
                || machine.pending(proxy) > 0
                || has(Outcome::DeadLettered)
                || (proxy.content_filter().is_some()
                    && (has(Outcome::Filtered) || has(Outcome::Discarded)))
                || proxy.has_only_filtered()
            {
                ids.push(proxy.id());
            }
        }
    }
    ids
}

impl AdminContext {
    pub(super) async fn add_troubled(&self, overview: &mut Overview, candidates: &[ProxyId]) {
        let activities = self.delivery().activities(candidates).await.unwrap_or_default();
        self.replica().read(|machine| {
            for channel in &mut overview.channels {
                let proxies =
                    machine.channel_by_name(&channel.name).into_iter().flat_map(Channel::proxies);
                for activity in proxies.filter_map(|(_, id)| activities.get(&id)) {
                    *channel.workers.get_or_insert(0) += activity.workers;
                    channel.condition =
                        Some(worse(channel.condition.unwrap_or_default(), activity.condition));
                }
            }
        });
        let mut troubled = Vec::from_iter(activities);
        troubled.retain(|(_, activity)| activity.condition != ProxyCondition::Ok);
        overview.totals.troubled_proxies = troubled.len() as u64;
        // Forgotten proxies must not hide the others.
        troubled.sort_by_key(|(_, activity)| activity.condition == ProxyCondition::Abandoned);
        troubled.truncate(OVERVIEW_PROXIES_MAX);
        overview.troubled_proxies = self.replica().read(|machine| {
            let named = troubled.into_iter().filter_map(|(id, activity)| {
                let proxy = machine.proxy(id)?;
                let channel = machine.channel(proxy.channel())?;
                Some(TroubledProxy::new(channel.name().clone(), proxy.name().clone(), activity))
            });
            named.collect()
        });
    }
}

fn worse(one: ProxyCondition, other: ProxyCondition) -> ProxyCondition {
    let worst_first = [ProxyCondition::Stuck, ProxyCondition::Failing, ProxyCondition::Abandoned];
    worst_first.into_iter().find(|condition| [one, other].contains(condition)).unwrap_or_default()
}
