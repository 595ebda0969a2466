//! The queries that a session makes of the replicated state.

use std::sync::Arc;

use crate::core::access::{InternalToken, Principal};
use crate::core::machine::Command;
use crate::types::{
    ChannelId, LaneId, LaneQos, MemberCluster, Name, ProxyId, Qos, Rejection, Seq, Start,
    Subscription, Timestamp, TokenDigest,
};
use crate::wire::OpenLane;

/// Read access to the replicated state.
pub trait View {
    /// The channel of this name.
    fn channel(&self, name: &Name) -> Option<ChannelView>;

    /// The channel's first sequence. For a best-effort channel it is the first of this tenure.
    fn first_seq(&self, channel: ChannelId) -> Seq;

    /// The sequence the channel will give to its next event; 0 if it is gone.
    fn next_seq(&self, channel: ChannelId) -> Seq;

    /// The cluster's time, as a date.
    fn now(&self) -> Timestamp;

    /// This node's own clock.
    fn wall(&self) -> Timestamp;

    /// The first retained event at or after `from`, or the next one. It is `from` if that was given up as
    /// lost, so that a subscriber is told of the gap.
    fn retained_from(&self, channel: ChannelId, from: Seq) -> Seq;

    /// The same start, with a sequence in place of `last:N`.
    fn resolve_last(&self, channel: ChannelId, start: Start) -> Start;

    /// The first retained event accepted at this time or later, in milliseconds since the Unix
    /// epoch, or the next one.
    fn retained_since(&self, channel: ChannelId, ms: u64) -> Seq;

    /// The durable proxy of this name.
    fn proxy(&self, channel: ChannelId, name: &Name) -> Option<ProxyView>;

    /// The channel of a durable proxy, and its consumer admin.
    fn place_of(&self, proxy: ProxyId) -> Option<(Name, Name)>;

    /// The member cluster whose token has this digest.
    fn member_cluster(&self, token: &TokenDigest) -> Option<Arc<MemberCluster>>;

    /// Whether the member cluster of this name may pass on the events of other clusters.
    fn may_relay(&self, member: &Name) -> bool;

    /// The user or member cluster whose token has this digest now.
    fn principal(&self, token: &TokenDigest) -> Option<Principal>;

    /// The user that an internal token stands for now.
    fn user_of(&self, token: &InternalToken) -> Option<Principal>;

    /// The refusal of this token, if it has expired.
    fn expired(&self, _: &TokenDigest) -> Option<Rejection> {
        None
    }

    /// Refuses an event of a user that may only append, if it could replace or discard another one.
    fn check_append(&self, channel: ChannelId, has_subject: bool) -> Result<(), Rejection>;

    /// Refuses a command that gives a property a value which would have no effect.
    fn check_given_values(&self, command: &Command) -> Result<(), Rejection>;

    /// Whether the channel has an index of keys.
    fn indexes_keys(&self, channel: ChannelId) -> bool;

    /// The name of a channel.
    fn channel_name(&self, channel: ChannelId) -> Option<Name>;

    /// The protocol version that the log has begun, and which every later leader speaks.
    fn protocol(&self) -> u16;

    /// The channel whose job history this one has, if it has one's.
    fn attempts_origin(&self, name: &Name) -> Option<Name>;

    /// The name of a durable proxy.
    fn proxy_name(&self, proxy: ProxyId) -> Option<Name>;

    /// `None` if the channel takes any number of consumers.
    fn consumer_limit(&self, channel: ChannelId) -> Option<ConsumerLimitView>;

    /// The admin and limits that apply to opening this lane; `None` if the channel does not exist.
    fn supplier_limit(&self, open: &OpenLane) -> Option<SupplierLimitView>;

    /// The QoS for polling a lane. Fails if the lane should not be polled now, or does not exist.
    fn supply(&self, lane: LaneId) -> Result<LaneQos, Rejection>;

    /// Whether the channel has a durable proxy or a connected subscriber.
    fn has_interest(&self, channel: ChannelId) -> bool;

    /// The id with which the proxy of this name was created. A move gives a proxy a new id.
    fn first_proxy_id(&self, channel: ChannelId, name: &Name) -> Option<ProxyId>;

    /// The id that a seek has given the proxy of this former id.
    fn moved_to(&self, former: ProxyId) -> Option<ProxyId>;

    /// The own patterns and filter of the durable proxy of this name, if it exists.
    fn proxy_types(&self, channel: ChannelId, name: &Name) -> Option<Subscription>;

    /// The filter of the lane's supplier admin, if it has one.
    fn supplier_filter(&self, lane: LaneId) -> Option<SupplierFilterView>;
}

/// The filter that a lane's events must pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SupplierFilterView {
    /// The filter's text.
    pub expression: String,
    /// The supplier admin that has the filter.
    pub admin: Name,
    /// The lane's channel.
    pub channel: Name,
    /// The sequence that the lane expects next.
    pub next_sequence: u64,
}

/// A channel as a session sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChannelView {
    pub id: ChannelId,
    /// A dead-letter channel: only the machine adds events to it.
    pub is_dead_letters: bool,
    /// Its events are in the leader's memory alone.
    pub best_effort: bool,
}

/// A durable proxy as a session sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyView {
    pub id: ProxyId,
    pub revision: u64,
    /// The QoS set on the proxy itself, without inherited values.
    pub qos: Qos,
}

/// How many consumers a channel may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerLimitView {
    /// `max_consumers`.
    pub max: u64,
    /// The number of durable proxies, which count towards the limit.
    pub proxies: u64,
}

/// The supplier admin of a lane to be opened, and the `max_suppliers` limits that apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SupplierLimitView {
    /// The lane, if it exists already.
    pub lane: Option<LaneId>,
    pub admin: Name,
    /// `max_suppliers` of the channel; 0: any number.
    pub channel_max: u64,
    /// `max_suppliers` of the supplier admin; 0 means no limit.
    pub admin_max: u64,
}
