//! Which events of a subject are pending at a proxy, and which of them supersede others.
//!
//! Only the leader knows what is in flight and what a filter selects, so it skips superseded events. While
//! the newer event is pending, the leader finds it here. When a consumer settles it, the earlier ones that
//! are still pending become *obsolete* at that proxy. So do events that are cancelled when they are due.

use std::iter::successors;

use super::channel::subjects::order::Record;
use super::{Channel, Machine, Proxy, SubjectKey, is_of_bridge};
use crate::types::{ChannelId, ProxyId, Seq};

impl Machine {
    /// The known events of a subject that are pending at a proxy which wants their type, ascending.
    pub fn pending_events(
        &self,
        channel: ChannelId,
        subject: SubjectKey,
    ) -> impl Iterator<Item = Seq> {
        let events = self
            .channel(channel)
            .into_iter()
            .flat_map(move |channel| channel.slots.subjects.events(subject));
        events.filter(move |seq| self.waiting_proxies(channel, *seq).next().is_some())
    }

    /// The proxies that have an event pending, and want its type.
    pub fn waiting_proxies(&self, channel: ChannelId, seq: Seq) -> impl Iterator<Item = &Proxy> {
        let kind = self
            .channel(channel)
            .and_then(|channel| Some(channel.type_of(&channel.slot(seq)?)))
            .unwrap_or_default();
        self.proxies(channel).filter(move |proxy| {
            self.is_pending(proxy.id(), seq) && proxy.selection.interest.wants(kind.borrow())
        })
    }

    /// The proxy's channel, if events are superseded at this proxy. A bridge forwards them all, because a
    /// proxy at its destination may select only the older one.
    fn channel_that_supersedes(&self, proxy: ProxyId) -> Option<&Channel> {
        let proxy = self.proxy(proxy).filter(|proxy| !is_of_bridge(proxy.name()))?;
        self.channel(proxy.channel()).filter(|channel| channel.keeps_latest())
    }

    /// The pending events of a proxy that `newer` supersedes if the proxy selects it, descending.
    pub(crate) fn superseded_by(&self, proxy: ProxyId, newer: Seq) -> impl Iterator<Item = Seq> {
        let before = move |seq: &Seq| {
            let channel = self.channel_that_supersedes(proxy)?;
            let subject = channel.subject_superseded_by(newer)?;
            let mut upto = seq.checked_sub(1)?;
            // Each set skips ahead in the other, so the smaller one bounds the work.
            loop {
                let found = channel.slots.subjects.last_in(subject, 0..=upto)?;
                upto = self.last_live(proxy, found)?;
                if upto == found {
                    return Some(found);
                }
            }
        };
        successors(before(&newer), before)
    }

    /// The pending events of a proxy that supersede `older` if the proxy selects them, ascending.
    pub(crate) fn superseding(&self, proxy: ProxyId, older: Seq) -> impl Iterator<Item = Seq> {
        let after = move |seq: &Seq| {
            let channel = self.channel_that_supersedes(proxy)?;
            let subject = channel.slots.subjects.order.get(older).and_then(Record::subject)?;
            let mut found = *seq;
            loop {
                let from = self.next_live(proxy, found.checked_add(1)?)?;
                found = channel.slots.subjects.first_in(subject, from..=Seq::MAX)?;
                if self.is_live(proxy, found) && channel.subject_superseded_by(found).is_some() {
                    return Some(found);
                }
            }
        };
        successors(after(&older), after)
    }

    /// The ledger's check: obsolete events are pending, and a cancelled event is settled, spent or obsolete.
    pub(super) fn check_obsolete(&self, channel: &Channel, proxy: &Proxy) -> Result<(), String> {
        let runs = channel.slots.subjects.cancelled().runs().chain(proxy.obsolete.iter());
        for seq in runs.flat_map(|run| run.first..=run.last) {
            if self.is_live(proxy.id(), seq) != proxy.obsolete.contains(seq) {
                return Err(format!(
                    "proxy {}: event {seq} is cancelled but deliverable, or obsolete but settled",
                    proxy.id()
                ));
            }
        }
        Ok(())
    }
}
