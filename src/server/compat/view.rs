//! A session's view of the state as it was released, which programs implement and call.

use std::sync::Arc;

use crate::core::access::Principal;
use crate::core::machine::Machine;
use crate::core::session::{
    ChannelView, ConsumerLimitView, MachineView, ProxyView, SupplierFilterView, SupplierLimitView,
    View as Current, check_version,
};
use crate::types::{
    ChannelId, LaneId, LaneQos, MemberCluster, Name, ProxyId, Rejection, Seq, Timestamp,
    TokenDigest,
};
use crate::wire::OpenLane;

pub trait View {
    fn channel(&self, name: &Name) -> Option<ChannelView>;
    fn first_seq(&self, channel: ChannelId) -> Seq;
    fn next_seq(&self, channel: ChannelId) -> Seq;
    fn now(&self) -> Timestamp {
        Timestamp(u64::MAX)
    }

    fn wall(&self) -> Timestamp {
        View::now(self)
    }

    fn retained_from(&self, channel: ChannelId, from: Seq) -> Seq;
    fn retained_since(&self, channel: ChannelId, ms: u64) -> Seq;
    fn proxy(&self, channel: ChannelId, name: &Name) -> Option<ProxyView>;
    fn place_of(&self, proxy: ProxyId) -> Option<(Name, Name)>;
    fn member_cluster(&self, token: &TokenDigest) -> Option<Arc<MemberCluster>>;
    fn may_relay(&self, _member: &Name) -> bool {
        false
    }

    fn principal(&self, _token: &TokenDigest) -> Option<Principal> {
        None
    }

    fn channel_name(&self, _channel: ChannelId) -> Option<Name> {
        None
    }

    fn proxy_name(&self, _proxy: ProxyId) -> Option<Name> {
        None
    }

    fn places(&self, channel: ChannelId) -> Option<ConsumerLimitView>;
    fn seating(&self, open: &OpenLane) -> Option<SupplierLimitView>;
    fn supplier_limit(&self, open: &OpenLane) -> Option<SupplierLimitView> {
        self.seating(open)
    }

    fn supply(&self, lane: LaneId) -> Result<LaneQos, Rejection>;
    fn common_version(&self) -> u16;
    fn has_interest(&self, channel: ChannelId) -> bool;
    fn check_version(&self, since: u16, feature: &str) -> Result<(), Rejection> {
        check_version(View::common_version(self), since, feature)
    }

    fn first_proxy_id(&self, channel: ChannelId, name: &Name) -> Option<ProxyId> {
        View::proxy(self, channel, name).map(|proxy| proxy.id)
    }

    fn moved_to(&self, _former: ProxyId) -> Option<ProxyId> {
        None
    }

    fn proxy_filter(&self, _channel: ChannelId, _name: &Name) -> Option<String> {
        None
    }

    fn supplier_filter(&self, _lane: LaneId) -> Option<SupplierFilterView> {
        None
    }
}

/// The methods that are the same in both traits.
macro_rules! unchanged_methods {
    ($($to:tt)*) => {
        aqueduct_pure::forward! { $($to)*;
            fn channel(name: &Name) -> Option<ChannelView>;
            fn first_seq(channel: ChannelId) -> Seq;
            fn next_seq(channel: ChannelId) -> Seq;
            fn now() -> Timestamp;
            fn wall() -> Timestamp;
            fn retained_from(channel: ChannelId, from: Seq) -> Seq;
            fn retained_since(channel: ChannelId, ms: u64) -> Seq;
            fn proxy(channel: ChannelId, name: &Name) -> Option<ProxyView>;
            fn place_of(proxy: ProxyId) -> Option<(Name, Name)>;
            fn member_cluster(token: &TokenDigest) -> Option<Arc<MemberCluster>>;
            fn may_relay(member: &Name) -> bool;
            fn principal(token: &TokenDigest) -> Option<Principal>;
            fn channel_name(channel: ChannelId) -> Option<Name>;
            fn proxy_name(proxy: ProxyId) -> Option<Name>;
            fn supplier_limit(open: &OpenLane) -> Option<SupplierLimitView>;
            fn supply(lane: LaneId) -> Result<LaneQos, Rejection>;
            fn common_version() -> u16;
            fn has_interest(channel: ChannelId) -> bool;
            fn check_version(since: u16, feature: &str) -> Result<(), Rejection>;
            fn first_proxy_id(channel: ChannelId, name: &Name) -> Option<ProxyId>;
            fn moved_to(former: ProxyId) -> Option<ProxyId>;
            fn proxy_filter(channel: ChannelId, name: &Name) -> Option<String>;
            fn supplier_filter(lane: LaneId) -> Option<SupplierFilterView>;
        }
    };
}

impl<T: View> Current for T {
    unchanged_methods!(View, |view| view);

    fn consumer_limit(&self, channel: ChannelId) -> Option<ConsumerLimitView> {
        self.places(channel)
    }

    /// The released trait came before the right `append`.
    fn check_append(&self, _: ChannelId, _: bool) -> Result<(), Rejection> {
        Ok(())
    }

    fn indexes_keys(&self, _: ChannelId) -> bool {
        false
    }
}

impl View for Machine {
    unchanged_methods!(Current, |machine| &MachineView(machine));

    fn places(&self, channel: ChannelId) -> Option<ConsumerLimitView> {
        MachineView(self).consumer_limit(channel)
    }

    fn seating(&self, open: &OpenLane) -> Option<SupplierLimitView> {
        MachineView(self).supplier_limit(open)
    }
}
