//! Admin operations that count the backlogs of proxies, and find proxies in all channels.

use aqueduct_client::unstable::results;

use super::context::AdminContext;
use super::qos::find_channel;
use super::rejections::{find_proxy, no_longer_leader};
use super::report::{PAGE_ITEMS, last_seq};
use crate::core::access::{Need, Principal};
use crate::core::machine::{Machine, Proxy};
use crate::types::{Name, ProxyId, Rejection, Side};
use crate::wire::admin::{BacklogList, NamedProxy, ProxiesFound, ProxySearch, QueueResults};

impl AdminContext {
    /// Counts the pending events of a channel's proxies by state, or those of `only`, which it also reports.
    pub(crate) async fn backlogs(
        &self,
        name: &Name,
        only: Option<&Name>,
    ) -> Result<BacklogList, Rejection> {
        let (names, ids): (Vec<Name>, Vec<ProxyId>) = self.replica().read(|machine| {
            let channel = find_channel(machine, name)?;
            Ok::<_, Rejection>(match only {
                Some(only) => (vec![only.clone()], vec![find_proxy(machine, channel, only)?.id()]),
                None => channel.proxies().map(|(name, id)| (name.clone(), id)).unzip(),
            })
        })?;
        let backlogs = self.delivery().backlogs(&ids).await.ok_or_else(no_longer_leader)?;
        let activities = self.delivery().activities(&ids).await.ok_or_else(no_longer_leader)?;
        let mut list = BacklogList::default();
        list.queue = self.replica().read(|machine| queue_results(machine, name));
        if let Some(only) = only {
            list.named = Some(Box::new(self.named_proxy(name, only).await?));
        }
        for (name, id) in names.into_iter().zip(ids) {
            list.backlogs.extend(backlogs.get(&id).map(|backlog| (name.clone(), *backlog)));
            list.activities.extend(activities.get(&id).map(|activity| (name, *activity)));
        }
        Ok(list)
    }

    async fn named_proxy(&self, channel: &Name, name: &Name) -> Result<NamedProxy, Rejection> {
        let report = self.proxy_report(channel, name).await?;
        let webhook = self.webhook_reports(channel, Some(name)).await?.remove(name);
        self.replica().read(|machine| {
            let channel = find_channel(machine, channel)?;
            let admin = channel.admins().get(Side::Consumer, &report.admin).unwrap_or_default();
            Ok(NamedProxy {
                report,
                best_effort: channel.admission().best_effort,
                admin_suspended: admin.suspended,
                admin_types: admin.types.without_filter(),
                webhook,
            })
        })
    }

    /// Lists one page of the proxies that match, in the channels that `principal` may see.
    pub(crate) async fn find_proxies(
        &self,
        principal: &Principal,
        search: ProxySearch,
    ) -> ProxiesFound {
        let principal = principal.clone();
        self.read_copy(move |machines| find(machines.replicated(), &principal, &search)).await
    }
}

fn queue_results(machine: &Machine, name: &Name) -> Option<QueueResults> {
    let channel = machine.channel_by_name(name)?;
    let exists =
        results::channel_of(name).is_some_and(|of| machine.channel_with_last_events(&of).is_ok());
    let mut queue = QueueResults::default();
    // A result is stored by a transaction, which a best-effort channel refuses.
    queue.keeps_results = exists && !channel.admission().best_effort;
    queue.last_seq = last_seq(channel);
    Some(queue)
}

fn find(machine: &Machine, principal: &Principal, search: &ProxySearch) -> ProxiesFound {
    let ProxySearch { name, dead_letter_channel: target, channel_prefix, after, limit, .. } =
        search;
    let matches = |proxy: &&Proxy| {
        name.as_ref().is_none_or(|name| name == proxy.name())
            && (target.is_none() || target.as_ref() == proxy.qos().dead_letter_channel())
    };
    let place = |proxy: &'_ Proxy| {
        let channel = machine.channel(proxy.channel())?.name();
        let is_listed = channel.as_str().starts_with(channel_prefix.as_str())
            && after.as_ref().is_none_or(|(a, b)| (a, b) < (channel, proxy.name()))
            && principal.meets(Need::View(channel));
        is_listed.then(|| (channel.clone(), proxy.name().clone()))
    };
    let (mut found, limit) = (ProxiesFound::default(), limit.unwrap_or(PAGE_ITEMS).min(PAGE_ITEMS));
    found.proxies.extend(machine.all_proxies().filter(matches).filter_map(place));
    found.proxies.sort_unstable();
    found.has_more = found.proxies.len() > limit;
    found.proxies.truncate(limit);
    found
}
