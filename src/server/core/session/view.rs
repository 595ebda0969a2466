//! The queries that a session makes of the replicated state.

use std::sync::Arc;

use crate::core::access::Principal;
use crate::core::machine::{Lane, Machine};
use crate::types::{
    ChannelId, Code, LaneId, LaneQos, MemberCluster, Name, ProxyId, Qos, QosKey, Rejection, Seq,
    Side, Timestamp, TokenDigest,
};
use crate::wire::{LaneTarget, OpenLane, PROTOCOL_VERSION};

/// Read access to the replicated state.
pub trait View {
    /// The channel of this name.
    fn channel(&self, name: &Name) -> Option<ChannelView>;

    /// The channel's first sequence. For a best-effort channel it is the first of this tenure.
    fn first_seq(&self, channel: ChannelId) -> Seq;

    /// The sequence the channel will give to its next event; 0 if it is gone.
    fn next_seq(&self, channel: ChannelId) -> Seq;

    /// Replicated time. A view without a clock takes every start time for past.
    fn now(&self) -> Timestamp {
        Timestamp(u64::MAX)
    }

    /// This node's own clock.
    fn wall(&self) -> Timestamp {
        self.now()
    }

    /// The first retained event at or after `from`, or the next one.
    fn retained_from(&self, channel: ChannelId, from: Seq) -> Seq;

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
    fn may_relay(&self, _member: &Name) -> bool {
        false
    }

    /// The user or member cluster whose token has this digest now.
    fn principal(&self, _token: &TokenDigest) -> Option<Principal> {
        None
    }

    /// The name of a channel.
    fn channel_name(&self, _channel: ChannelId) -> Option<Name> {
        None
    }

    /// The name of a durable proxy.
    fn proxy_name(&self, _proxy: ProxyId) -> Option<Name> {
        None
    }

    /// `None` if the channel takes any number of consumers.
    fn places(&self, channel: ChannelId) -> Option<ConsumerLimitView>;

    /// The admin and limits that apply to opening this lane; `None` if the channel does not exist.
    fn seating(&self, open: &OpenLane) -> Option<SupplierLimitView>;

    /// The same as [`View::seating`], which is the one to implement.
    fn supplier_limit(&self, open: &OpenLane) -> Option<SupplierLimitView> {
        self.seating(open)
    }

    /// The QoS for polling a lane. Fails if the lane should not be polled now, or does not exist.
    fn supply(&self, lane: LaneId) -> Result<LaneQos, Rejection>;

    /// The newest protocol version that all members speak.
    fn common_version(&self) -> u16;

    /// Whether the channel has a durable proxy or a connected subscriber.
    fn has_interest(&self, channel: ChannelId) -> bool;

    /// Refuses `feature` while a member speaks a protocol version before `since`.
    fn check_version(&self, since: u16, feature: &str) -> Result<(), Rejection> {
        check_version(self.common_version(), since, feature)
    }

    /// The id with which the proxy of this name was created. A move gives a proxy a new id.
    fn first_proxy_id(&self, channel: ChannelId, name: &Name) -> Option<ProxyId> {
        self.proxy(channel, name).map(|proxy| proxy.id)
    }

    /// The id that a seek has given the proxy of this former id.
    fn moved_to(&self, _former: ProxyId) -> Option<ProxyId> {
        None
    }

    /// The own filter of the durable proxy of this name, if it has one.
    fn proxy_filter(&self, _channel: ChannelId, _name: &Name) -> Option<String> {
        None
    }

    /// The filter of the lane's supplier admin, if it has one.
    fn supplier_filter(&self, _lane: LaneId) -> Option<SupplierFilterView> {
        None
    }
}

/// Refuses `feature` if `version` is before `since`.
pub(super) fn check_version(version: u16, since: u16, feature: &str) -> Result<(), Rejection> {
    if version >= since {
        return Ok(());
    }
    let message = format!("{feature} needs protocol version {since}, and {version} is in use");
    Err(Rejection::new(Code::VersionMismatch, message)
        .hint("upgrade the client and all nodes, and remove protocol_version_max"))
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

impl View for Machine {
    fn channel(&self, name: &Name) -> Option<ChannelView> {
        let channel = self.channel_by_name(name)?;
        Some(ChannelView {
            id: channel.id(),
            is_dead_letters: channel.is_dead_letters(),
            best_effort: channel.admission().best_effort,
        })
    }

    fn first_seq(&self, channel: ChannelId) -> Seq {
        Machine::channel(self, channel).map_or(1, |channel| channel.first_seq())
    }

    fn next_seq(&self, channel: ChannelId) -> Seq {
        Machine::channel(self, channel).map_or(0, |channel| channel.next_seq())
    }

    fn now(&self) -> Timestamp {
        self.stamp()
    }

    fn retained_from(&self, channel: ChannelId, from: Seq) -> Seq {
        let Some(channel) = Machine::channel(self, channel) else { return from };
        channel.next_retained(from).unwrap_or(channel.next_seq())
    }

    fn retained_since(&self, channel: ChannelId, ms: u64) -> Seq {
        let Some(channel) = Machine::channel(self, channel) else { return 1 };
        channel.retained_since(Timestamp(0).plus_millis(ms)).unwrap_or(channel.next_seq())
    }

    fn proxy(&self, channel: ChannelId, name: &Name) -> Option<ProxyView> {
        let id = Machine::channel(self, channel)?.proxy(name)?;
        let proxy = Machine::proxy(self, id)?;
        Some(ProxyView { id, revision: proxy.revision(), qos: proxy.qos().clone() })
    }

    fn proxy_filter(&self, channel: ChannelId, name: &Name) -> Option<String> {
        let id = Machine::channel(self, channel)?.proxy(name)?;
        Machine::proxy(self, id)?.types().filter().map(str::to_string)
    }

    fn place_of(&self, proxy: ProxyId) -> Option<(Name, Name)> {
        let proxy = Machine::proxy(self, proxy)?;
        let channel = Machine::channel(self, proxy.channel())?;
        Some((channel.name().clone(), proxy.admin().clone()))
    }

    fn member_cluster(&self, token: &TokenDigest) -> Option<Arc<MemberCluster>> {
        self.member_by_token(token, self.stamp()).cloned()
    }

    fn may_relay(&self, member: &Name) -> bool {
        self.member_extras(member).relay
    }

    fn principal(&self, token: &TokenDigest) -> Option<Principal> {
        Principal::of_token(self, token, self.stamp())
    }

    fn channel_name(&self, channel: ChannelId) -> Option<Name> {
        Some(Machine::channel(self, channel)?.name().clone())
    }

    fn proxy_name(&self, proxy: ProxyId) -> Option<Name> {
        Some(Machine::proxy(self, proxy)?.name().clone())
    }

    fn places(&self, channel: ChannelId) -> Option<ConsumerLimitView> {
        let channel = Machine::channel(self, channel)?;
        let max = channel.admission().max_consumers;
        (max > 0).then(|| ConsumerLimitView { max, proxies: channel.proxies().count() as u64 })
    }

    fn seating(&self, open: &OpenLane) -> Option<SupplierLimitView> {
        let channel = self.channel_by_name(&open.channel)?;
        let lane = match &open.target {
            LaneTarget::Fresh => None,
            LaneTarget::Named(name) => channel.lane(name),
            LaneTarget::Existing(lane) | LaneTarget::Reopened(lane) => Some(*lane),
        };
        // A lane of another channel must look like one that does not exist.
        let lane =
            lane.filter(|id| self.lane(*id).is_some_and(|lane| lane.channel() == channel.id()));
        let admin = lane.and_then(|lane| self.lane(lane)).map(Lane::admin).or(open.admin.as_ref());
        let admin = admin.cloned().unwrap_or_else(Name::default_admin);
        let set = channel.admins().get(Side::Supplier, &admin);
        let max = set.and_then(|set| set.qos.value(QosKey::MAX_SUPPLIERS)).unwrap_or_default();
        let channel_max = channel.admission().max_suppliers;
        Some(SupplierLimitView { lane, admin, channel_max, admin_max: max.unsigned_abs() })
    }

    fn supply(&self, lane: LaneId) -> Result<LaneQos, Rejection> {
        Machine::supply(self, lane)
    }

    /// A bare machine has no members to consider. Sessions of a node ask their cluster instead.
    fn common_version(&self) -> u16 {
        PROTOCOL_VERSION
    }

    fn has_interest(&self, channel: ChannelId) -> bool {
        Machine::channel(self, channel).is_some_and(|channel| channel.proxies().next().is_some())
    }

    fn first_proxy_id(&self, channel: ChannelId, name: &Name) -> Option<ProxyId> {
        let id = Machine::channel(self, channel)?.proxy(name)?;
        Some(Machine::proxy(self, id)?.first_id())
    }

    fn moved_to(&self, former: ProxyId) -> Option<ProxyId> {
        let is_gone = Machine::proxy(self, former).is_none();
        is_gone.then(|| self.moved_proxy(former)).flatten().map(|proxy| proxy.id())
    }

    fn supplier_filter(&self, lane: LaneId) -> Option<SupplierFilterView> {
        let expression = Machine::supplier_filter(self, lane)?.to_string();
        let lane = self.lane(lane)?;
        let channel = Machine::channel(self, lane.channel())?.name().clone();
        let (admin, next_sequence) = (lane.admin().clone(), lane.next_sequence());
        Some(SupplierFilterView { expression, admin, channel, next_sequence })
    }
}
