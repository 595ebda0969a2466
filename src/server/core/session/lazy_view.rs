//! Answers a session's queries from a running node.

use std::sync::Arc;

use super::machine_view::MachineView;
use super::view::{
    ChannelView, ConsumerLimitView, ProxyView, SupplierFilterView, SupplierLimitView, View,
};
use crate::core::access::{self, InternalToken, Principal};
use crate::core::delivery::{Cluster, Handle};
use crate::core::machine::Command;
use crate::types::{
    ChannelId, Code, LaneId, LaneQos, MemberCluster, Name, ProxyId, Rejection, Seq, Start,
    Subscription, Timestamp, TokenDigest,
};
use crate::wire::OpenLane;

/// A [`View`] that locks the machine only when queried; most messages do not need it.
pub(super) struct LazyView<'a, C> {
    pub cluster: &'a C,
    pub delivery: &'a Handle,
}

impl<C: Cluster> View for LazyView<'_, C> {
    fn channel(&self, name: &Name) -> Option<ChannelView> {
        self.cluster.read(|machine| MachineView(machine).channel(name))
    }

    fn first_seq(&self, channel: ChannelId) -> Seq {
        self.cluster.read_pair(|machines| MachineView(machines.of(channel)).first_seq(channel))
    }

    fn next_seq(&self, channel: ChannelId) -> Seq {
        self.cluster.read_pair(|machines| MachineView(machines.of(channel)).next_seq(channel))
    }

    fn now(&self) -> Timestamp {
        self.cluster.read(|machine| machine.calendar()).date(self.cluster.now())
    }

    fn wall(&self) -> Timestamp {
        self.cluster.wall()
    }

    fn retained_from(&self, channel: ChannelId, from: Seq) -> Seq {
        self.cluster
            .read_pair(|machines| MachineView(machines.of(channel)).retained_from(channel, from))
    }

    fn resolve_last(&self, channel: ChannelId, start: Start) -> Start {
        // Most starts need no look at the machine.
        if start.last_count().is_none() {
            return start;
        }
        self.cluster
            .read_pair(|machines| MachineView(machines.of(channel)).resolve_last(channel, start))
    }

    fn retained_since(&self, channel: ChannelId, ms: u64) -> Seq {
        self.cluster
            .read_pair(|machines| MachineView(machines.of(channel)).retained_since(channel, ms))
    }

    fn proxy(&self, channel: ChannelId, name: &Name) -> Option<ProxyView> {
        self.cluster.read(|machine| MachineView(machine).proxy(channel, name))
    }

    fn proxy_types(&self, channel: ChannelId, name: &Name) -> Option<Subscription> {
        self.cluster.read(|machine| MachineView(machine).proxy_types(channel, name))
    }

    fn place_of(&self, proxy: ProxyId) -> Option<(Name, Name)> {
        self.cluster.read(|machine| MachineView(machine).place_of(proxy))
    }

    fn member_cluster(&self, token: &TokenDigest) -> Option<Arc<MemberCluster>> {
        let now = self.cluster.now();
        self.cluster.read(|machine| machine.member_by_token(token, now).cloned())
    }

    fn check_append(&self, channel: ChannelId, has_subject: bool) -> Result<(), Rejection> {
        self.cluster.read(|machine| machine.check_append(channel, has_subject))
    }

    fn check_given_values(&self, command: &Command) -> Result<(), Rejection> {
        self.cluster.read(|machine| machine.check_given_values(command))
    }

    fn indexes_keys(&self, channel: ChannelId) -> bool {
        self.cluster.read(|machine| MachineView(machine).indexes_keys(channel))
    }

    fn may_relay(&self, member: &Name) -> bool {
        self.cluster.read(|machine| MachineView(machine).may_relay(member))
    }

    fn principal(&self, token: &TokenDigest) -> Option<Principal> {
        let now = self.cluster.now();
        self.cluster.read(|machine| Principal::of_token(machine, token, now))
    }

    fn expired(&self, token: &TokenDigest) -> Option<Rejection> {
        let now = self.cluster.now();
        self.cluster.read(|machine| access::expired(machine, token, now))
    }

    fn user_of(&self, token: &InternalToken) -> Option<Principal> {
        self.cluster.read(|machine| MachineView(machine).user_of(token))
    }

    fn channel_name(&self, channel: ChannelId) -> Option<Name> {
        self.cluster.read(|machine| MachineView(machine).channel_name(channel))
    }

    fn protocol(&self) -> u16 {
        self.cluster.read(|machine| MachineView(machine).protocol())
    }

    fn attempts_origin(&self, name: &Name) -> Option<Name> {
        self.cluster.read(|machine| MachineView(machine).attempts_origin(name))
    }

    fn proxy_name(&self, proxy: ProxyId) -> Option<Name> {
        self.cluster.read(|machine| MachineView(machine).proxy_name(proxy))
    }

    fn consumer_limit(&self, channel: ChannelId) -> Option<ConsumerLimitView> {
        self.cluster.read(|machine| MachineView(machine).consumer_limit(channel))
    }

    fn supplier_limit(&self, open: &OpenLane) -> Option<SupplierLimitView> {
        self.cluster.read(|machine| MachineView(machine).supplier_limit(open))
    }

    fn supply(&self, lane: LaneId) -> Result<LaneQos, Rejection> {
        let supply =
            self.cluster.read_pair(|machines| MachineView(machines.of_lane(lane)).supply(lane))?;
        if self.cluster.is_congested() {
            return Err(Rejection::new(Code::Overloaded, "the proposal queue is congested"));
        }
        Ok(supply)
    }

    fn has_interest(&self, channel: ChannelId) -> bool {
        self.delivery.has_subscribers(channel)
            || self.cluster.read(|machine| MachineView(machine).has_interest(channel))
    }

    fn first_proxy_id(&self, channel: ChannelId, name: &Name) -> Option<ProxyId> {
        self.cluster.read(|machine| MachineView(machine).first_proxy_id(channel, name))
    }

    fn moved_to(&self, former: ProxyId) -> Option<ProxyId> {
        self.cluster.read(|machine| MachineView(machine).moved_to(former))
    }

    fn supplier_filter(&self, lane: LaneId) -> Option<SupplierFilterView> {
        self.cluster.read_pair(|machines| MachineView(machines.of_lane(lane)).supplier_filter(lane))
    }
}
