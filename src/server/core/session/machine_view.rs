//! Answers a session's queries from one machine.

use std::sync::Arc;

use super::view::{
    ChannelView, ConsumerLimitView, ProxyView, SupplierFilterView, SupplierLimitView, View,
};
use crate::core::access::{InternalToken, Principal};
use crate::core::machine::{Command, Lane, Machine};
use crate::types::{
    ChannelId, LaneId, LaneQos, MemberCluster, Name, ProxyId, QosKey, Rejection, Seq, Side, Start,
    Subscription, Timestamp, TokenDigest,
};
use crate::wire::{LaneTarget, OpenLane};

/// A [`View`] of one machine, at that machine's time.
pub struct MachineView<'a>(pub &'a Machine);

impl View for MachineView<'_> {
    fn channel(&self, name: &Name) -> Option<ChannelView> {
        let channel = self.0.channel_by_name(name)?;
        Some(ChannelView {
            id: channel.id(),
            is_dead_letters: channel.is_dead_letters(),
            best_effort: channel.admission().best_effort,
        })
    }

    fn first_seq(&self, channel: ChannelId) -> Seq {
        self.0.channel(channel).map_or(1, |channel| channel.first_seq())
    }

    fn next_seq(&self, channel: ChannelId) -> Seq {
        self.0.channel(channel).map_or(0, |channel| channel.next_seq())
    }

    fn now(&self) -> Timestamp {
        self.0.date()
    }

    fn wall(&self) -> Timestamp {
        self.now()
    }

    fn retained_from(&self, channel: ChannelId, from: Seq) -> Seq {
        let Some(channel) = self.0.channel(channel) else { return from };
        if channel.lost().contains(from) {
            return from;
        }
        channel.next_retained(from).unwrap_or(channel.next_seq())
    }

    fn resolve_last(&self, channel: ChannelId, start: Start) -> Start {
        self.0.channel(channel).map_or(start, |channel| channel.resolve_last(start))
    }

    fn retained_since(&self, channel: ChannelId, ms: u64) -> Seq {
        let Some(channel) = self.0.channel(channel) else { return 1 };
        let since = self.0.calendar().first_time_at(Timestamp(0).plus_millis(ms));
        channel.retained_since(since).unwrap_or(channel.next_seq())
    }

    fn proxy(&self, channel: ChannelId, name: &Name) -> Option<ProxyView> {
        let id = self.0.channel(channel)?.proxy(name)?;
        let proxy = self.0.proxy(id)?;
        Some(ProxyView { id, revision: proxy.revision(), qos: proxy.qos().clone() })
    }

    fn proxy_types(&self, channel: ChannelId, name: &Name) -> Option<Subscription> {
        let id = self.0.channel(channel)?.proxy(name)?;
        Some(self.0.proxy(id)?.types().clone())
    }

    fn place_of(&self, proxy: ProxyId) -> Option<(Name, Name)> {
        let proxy = self.0.proxy(proxy)?;
        let channel = self.0.channel(proxy.channel())?;
        Some((channel.name().clone(), proxy.admin().clone()))
    }

    fn member_cluster(&self, token: &TokenDigest) -> Option<Arc<MemberCluster>> {
        self.0.member_by_token(token, self.0.stamp()).cloned()
    }

    fn check_append(&self, channel: ChannelId, has_subject: bool) -> Result<(), Rejection> {
        self.0.check_append(channel, has_subject)
    }

    fn check_given_values(&self, command: &Command) -> Result<(), Rejection> {
        self.0.check_given_values(command)
    }

    fn indexes_keys(&self, channel: ChannelId) -> bool {
        self.0.channel(channel).is_some_and(|channel| channel.indexes_keys())
    }

    fn may_relay(&self, member: &Name) -> bool {
        self.0.member_extras(member).relay
    }

    fn principal(&self, token: &TokenDigest) -> Option<Principal> {
        Principal::of_token(self.0, token, self.0.stamp())
    }

    fn user_of(&self, token: &InternalToken) -> Option<Principal> {
        token.principal(self.0).ok()
    }

    fn channel_name(&self, channel: ChannelId) -> Option<Name> {
        Some(self.0.channel(channel)?.name().clone())
    }

    fn protocol(&self) -> u16 {
        self.0.level().version()
    }

    fn attempts_origin(&self, name: &Name) -> Option<Name> {
        self.0.channel_by_name(name)?.attempts_origin()
    }

    fn proxy_name(&self, proxy: ProxyId) -> Option<Name> {
        Some(self.0.proxy(proxy)?.name().clone())
    }

    fn consumer_limit(&self, channel: ChannelId) -> Option<ConsumerLimitView> {
        let channel = self.0.channel(channel)?;
        let max = channel.admission().max_consumers;
        (max > 0).then(|| ConsumerLimitView { max, proxies: channel.proxies().count() as u64 })
    }

    fn supplier_limit(&self, open: &OpenLane) -> Option<SupplierLimitView> {
        let channel = self.0.channel_by_name(&open.channel)?;
        let lane = match &open.target {
            LaneTarget::Fresh => None,
            LaneTarget::Named(name) => channel.lane(name),
            LaneTarget::Existing(lane) | LaneTarget::Reopened(lane) => Some(*lane),
        };
        // A lane of another channel must look like one that does not exist.
        let lane =
            lane.filter(|id| self.0.lane(*id).is_some_and(|lane| lane.channel() == channel.id()));
        let admin =
            lane.and_then(|lane| self.0.lane(lane)).map(Lane::admin).or(open.admin.as_ref());
        let admin = admin.cloned().unwrap_or_else(Name::default_admin);
        let set = channel.admins().get(Side::Supplier, &admin);
        let max = set.and_then(|set| set.qos.value(QosKey::MAX_SUPPLIERS)).unwrap_or_default();
        let channel_max = channel.admission().max_suppliers;
        Some(SupplierLimitView { lane, admin, channel_max, admin_max: max.unsigned_abs() })
    }

    fn supply(&self, lane: LaneId) -> Result<LaneQos, Rejection> {
        self.0.supply(lane)
    }

    fn has_interest(&self, channel: ChannelId) -> bool {
        self.0.channel(channel).is_some_and(|channel| channel.proxies().next().is_some())
    }

    fn first_proxy_id(&self, channel: ChannelId, name: &Name) -> Option<ProxyId> {
        let id = self.0.channel(channel)?.proxy(name)?;
        Some(self.0.proxy(id)?.first_id())
    }

    fn moved_to(&self, former: ProxyId) -> Option<ProxyId> {
        let is_gone = self.0.proxy(former).is_none();
        is_gone.then(|| self.0.moved_proxy(former)).flatten().map(|proxy| proxy.id())
    }

    fn supplier_filter(&self, lane: LaneId) -> Option<SupplierFilterView> {
        let expression = self.0.supplier_filter(lane)?.to_string();
        let lane = self.0.lane(lane)?;
        let channel = self.0.channel(lane.channel())?.name().clone();
        let (admin, next_sequence) = (lane.admin().clone(), lane.next_sequence());
        Some(SupplierFilterView { expression, admin, channel, next_sequence })
    }
}
