//! What follows from a changed definition: new revisions, and the settings that proxies inherit.

use std::sync::Arc;

use crate::machine::old_rules::OldRule;
use crate::machine::{Channel, Machine, Proxy, Reply, Target};
use crate::types::{ChannelId, OnFilterError, ProxyId, Qos, Side};

impl Machine {
    /// Handles the changed definition of a target, which is on this side of this channel.
    pub(super) fn target_changed(&mut self, target: &Target, id: ChannelId, side: Side) -> Reply {
        match target {
            Target::Proxy(proxy) => self.proxy_changed(id, *proxy),
            _ => self.changed(id, side),
        }
    }

    /// Handles the changed definition of one proxy of a channel.
    pub(super) fn proxy_changed(&mut self, id: ChannelId, proxy: ProxyId) -> Reply {
        if self.level.follows(OldRule::ProxyChangeRevisesAll) {
            return self.changed(id, Side::Consumer);
        }
        self.revise_proxy(proxy);
        if let Some(channel) = self.channels.get_mut(&id) {
            Arc::make_mut(channel).redefine_proxy(proxy);
        }
        self.finish_change(id)
    }

    /// Handles a changed definition in a channel. A change on the consumer side raises the proxies'
    /// revisions, which invalidates earlier policy settlements. A change on the supplier side does
    /// not affect accepted events.
    pub(super) fn changed(&mut self, id: ChannelId, side: Side) -> Reply {
        if side == Side::Consumer {
            self.resolve_channel(id);
            let proxies: Vec<ProxyId> = self.proxies(id).map(Proxy::id).collect();
            proxies.into_iter().for_each(|proxy| self.revise_proxy(proxy));
        }
        if let Some(channel) = self.channels.get_mut(&id) {
            Arc::make_mut(channel).definitions += 1;
        }
        self.finish_change(id)
    }

    fn finish_change(&mut self, id: ChannelId) -> Reply {
        self.touched.insert(id);
        if let Some(channel) = self.channels.get_mut(&id) {
            Arc::make_mut(channel).trim(self.stamp);
        }
        let next_seq = self.channel(id).map_or(0, Channel::next_seq);
        Reply::Changed { index: self.applied, next_seq }
    }

    /// Gives a proxy its new effective settings and a new revision.
    fn revise_proxy(&mut self, id: ProxyId) {
        let Some(proxy) = self.proxy(id) else { return };
        let (inactivity_ms, selection) = (proxy.service.inactivity_ms, proxy.selection.clone());
        self.resolve_proxy(id);
        let Some(proxy) = self.proxies.get_mut(&id) else { return };
        let Some(channel) = self.channels.get(&proxy.channel()) else { return };
        let proxy = Arc::make_mut(proxy);
        proxy.revision += 1;
        // Activity was not recorded while the proxy had no inactivity limit.
        if proxy.service.inactivity_ms > 0 && inactivity_ms == 0 {
            proxy.last_active = self.stamp;
        }
        if !proxy.service.exclusive && proxy.holder.take().is_some() {
            proxy.fence(self.applied);
        }
        if proxy.selection != selection {
            proxy.begin_filter_revision();
            proxy.settled.record.selection_since = channel.next_seq();
        }
    }

    /// Recomputes the effective settings of a channel and its proxies.
    pub fn resolve(&mut self, id: ChannelId) {
        self.resolve_channel(id);
        let proxies: Vec<ProxyId> = self.proxies(id).map(Proxy::id).collect();
        proxies.into_iter().for_each(|proxy| self.resolve_proxy(proxy));
    }

    fn resolve_channel(&mut self, id: ChannelId) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let admission = channel.resolved();
        if channel.admission != admission {
            Arc::make_mut(channel).admission = admission;
        }
        match channel.indexes_keys() || channel.has_job_history() {
            true => self.with_index.insert(id),
            false => self.with_index.remove(&id),
        };
        match admission.best_effort {
            true => self.best_effort.insert(id),
            false => self.best_effort.remove(&id),
        };
    }

    /// Recomputes the effective settings of one proxy.
    pub(super) fn resolve_proxy(&mut self, id: ProxyId) {
        if let Some(defaults) = self.proxy(id).map(|proxy| self.proxy_defaults(proxy))
            && let Some(proxy) = self.proxies.get_mut(&id)
            && let Some(channel) = self.channels.get(&proxy.channel())
        {
            inherit(proxy, channel, &defaults);
        }
    }
}

/// Gives a proxy the settings that follow from its own, its admin's and its channel's. A proxy that a
/// snapshot shares is copied only if they change.
fn inherit(proxy: &mut Arc<Proxy>, channel: &Channel, defaults: &Qos) {
    let admin = channel.admins.get(Side::Consumer, &proxy.admin).unwrap_or_default();
    let service = channel.service(proxy, &admin.qos, defaults);
    let delivery_suspended = proxy.suspended || admin.suspended;
    if (proxy.service, proxy.delivery_suspended) != (service, delivery_suspended) {
        let proxy = Arc::make_mut(proxy);
        (proxy.service, proxy.delivery_suspended) = (service, delivery_suspended);
    }
    if proxy.settled.has_long_record != service.job_history {
        Arc::make_mut(proxy).settled.has_long_record = service.job_history;
    }
    let on_error = OnFilterError::resolve(&[&proxy.qos, &admin.qos, &channel.qos, defaults]);
    let is_chosen = channel.chooses_on_filter_error(&proxy.admin, &proxy.qos);
    if let Some(selection) = proxy.changed_selection(admin.types, on_error, is_chosen) {
        Arc::make_mut(proxy).selection = selection;
    }
}
