//! Removes channels and proxies, and reports them without holding up the log or deliveries.
//!
//! A read that grows with the cluster works on a copy of the state, on a blocking thread, and one
//! such read runs at a time. The soft state is then added a page at a time.

use super::context::{AdminContext, after_change};
use super::drafts::Draft;
use super::qos::find_channel;
use super::rejections::{find_proxy, unknown_channel};
use super::report::{self, PAGE_ITEMS};
use crate::core::consensus::Replica;
use crate::core::delivery::{MachinePair, StateCopy};
use crate::core::machine::{Channel, Command};
use crate::core::session::Suppliers;
use crate::support::env::TokioRuntime;
use crate::types::{Name, Rejection, limits};
use crate::wire::admin::{ChannelList, ChannelReport, ProxyReport};

impl AdminContext {
    /// Like [`Self::read_state`], for a read that visits all channels or proxies.
    pub(super) async fn read_copy<T: Send + 'static>(
        &self,
        read: impl FnOnce(MachinePair<'_>) -> T + Send + 'static,
    ) -> T {
        let turn = self.long_reads().turn().await;
        let state = self.read_state(StateCopy::of);
        turn.run(move || read(state.machines())).await
    }

    /// Summarizes all channels but `@system` and those of attempts, by name.
    pub(super) async fn channel_list(&self) -> ChannelList {
        ChannelList { channels: self.read_copy(|machines| report::entries(&machines)).await }
    }

    /// Reports all channels but `@system`, by name.
    pub(super) async fn channel_reports(&self) -> Vec<ChannelReport> {
        let reports = self.read_copy(|machines| {
            let mut listed: Vec<_> =
                machines.replicated().channels().filter(|c| !c.is_system()).collect();
            listed.sort_unstable_by_key(|channel| channel.name());
            let mut reports = Vec::with_capacity(listed.len());
            reports.extend(listed.iter().filter_map(|c| report::channel(&machines, c.id())));
            reports
        });
        let mut reports = reports.await;
        self.add_soft_state(&mut reports).await;
        reports
    }

    /// Reports one channel from this node's state machine.
    pub async fn channel(&self, name: &Name) -> Result<ChannelReport, Rejection> {
        let has_many_lanes = self.replica().read(|machine| {
            let id = machine.channel_by_name(name).map(Channel::id);
            id.is_some_and(|id| machine.lanes_of(id).nth(PAGE_ITEMS).is_some())
        });
        let (replica, connected) = (self.replica().clone(), self.suppliers().clone());
        let wanted = name.clone();
        let read = move |state: MachinePair<'_>| with_lanes(&state, &wanted, &replica, &connected);
        let found = if has_many_lanes { self.read_copy(read).await } else { self.read_state(read) };
        let mut reports = [found.ok_or_else(|| unknown_channel(name))?];
        self.add_soft_state(&mut reports).await;
        let [report] = reports;
        Ok(report)
    }

    /// Removes a channel, and returns its last report.
    pub(super) async fn remove_channel(&self, name: &Name) -> Result<ChannelReport, Rejection> {
        let report = self.channel(name).await?;
        if name.as_str().ends_with(limits::DEAD_LETTER_SUFFIX) {
            // A new leader may not have applied the protection yet.
            self.linearize().await?;
        }
        self.commit(draft_channel_removal(name.clone())).await?;
        Ok(report)
    }

    /// Removes a proxy, and returns its channel's new report.
    pub(super) async fn remove_proxy(
        &self,
        channel: &Name,
        proxy: &Name,
    ) -> Result<ChannelReport, Rejection> {
        self.delete_proxy(channel, proxy).await?;
        self.channel(channel).await.map_err(after_change)
    }

    pub(super) async fn delete_proxy(&self, channel: &Name, proxy: &Name) -> Result<(), Rejection> {
        self.commit(draft_proxy_removal(channel.clone(), proxy.clone())).await.map(drop)
    }

    /// Reports one durable proxy.
    pub(super) async fn proxy_report(
        &self,
        channel: &Name,
        name: &Name,
    ) -> Result<ProxyReport, Rejection> {
        let mut report = self.read_state(|machines| {
            let unknown = || unknown_channel(channel);
            let id = machines.replicated().channel_by_name(channel).ok_or_else(unknown)?.id();
            let machine = machines.of(id);
            let proxy = find_proxy(machine, machine.channel(id).ok_or_else(unknown)?, name)?;
            Ok::<_, Rejection>(report::proxy(machine, proxy))
        })?;
        self.add_proxy_stats(vec![&mut report]).await;
        Ok(report)
    }

    async fn add_soft_state(&self, channels: &mut [ChannelReport]) {
        // Counting them visits all consumers.
        if channels.iter().any(|channel| self.delivery().has_subscribers(channel.id)) {
            report::add_subscribers(channels, &self.delivery().stats(Vec::new()).await);
        }
        let mut page = Vec::new();
        for channel in channels {
            if page.len() + channel.proxies.len() > PAGE_ITEMS {
                self.add_proxy_stats(std::mem::take(&mut page)).await;
                tokio::task::yield_now().await;
            }
            page.extend(&mut channel.proxies);
        }
        self.add_proxy_stats(page).await;
    }

    async fn add_proxy_stats(&self, proxies: Vec<&mut ProxyReport>) {
        if proxies.is_empty() {
            return;
        }
        let ids = proxies.iter().map(|proxy| proxy.id).collect();
        for (proxy, stats) in proxies.into_iter().zip(self.delivery().proxy_stats(ids).await) {
            report::add_stats(proxy, &stats);
        }
    }
}

pub(super) fn draft_channel_removal(name: Name) -> Draft {
    Box::new(move |machine| {
        let channel = find_channel(machine, &name)?.id();
        machine.check_origin_unprotected(&name)?;
        Ok(Command::DeleteChannel { channel })
    })
}

pub(super) fn draft_proxy_removal(channel: Name, proxy: Name) -> Draft {
    Box::new(move |machine| {
        let proxy = find_proxy(machine, find_channel(machine, &channel)?, &proxy)?.id();
        Ok(Command::DeleteProxy { proxy })
    })
}

fn with_lanes(
    machines: &MachinePair,
    name: &Name,
    replica: &Replica<TokioRuntime>,
    connected: &Suppliers,
) -> Option<ChannelReport> {
    let channel = machines.replicated().channel_by_name(name)?;
    let report = report::channel(machines, channel.id())?;
    let suppliers = report::suppliers(machines, channel, connected, |ids| replica.lane_turns(ids));
    Some(ChannelReport { suppliers, ..report })
}
