//! What release 37c257e8 (0.2.0) documents beyond 92f3b9c7.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::net::SocketAddr;
use std::time::Duration;

use aqueduct::client::{
    AdminClient, AdminError, Client, Delivery, DeliveryToken, ExpiredOnArrival, LeaseTerms,
    Publisher, Puller, Settler, Subscriber,
};
use aqueduct::node::Settings;
use aqueduct::transport::Net;
use aqueduct::types::{
    AccessKey, ConsumerIdentity, LaneId, Lease, Name, NodeId, ProxyId, Qos, QosKey, QosValues,
    Rejection, Seq, SeqRanges, SettingError, Start, Subscription, Timestamp, limits,
};
use aqueduct::wire::admin::{
    self, AccessKeyList, AccessKeyReport, AdminServiceRequest, AdminServiceResponse, Answer,
    BacklogList, ChannelEntry, ChannelFilters, ChannelLabels, ChannelListing, ChannelReport,
    ChannelTotals, ClockOffset, ClockReport, ClockWarning, ClusterStatus, Cut, FailingWebhook,
    LabelChanges, NodeList, Overview, OverviewQuery, ProxiesFound, ProxyBacklog, ProxySearch,
    QosSpec, StatusReport, Target,
};
use aqueduct::wire::{
    self, Claim, ClientMessage, EventsBlock, Hangup, Held, MemberAddresses, Pull, PullLeased,
    ServerMessage, SettleDelivery, TouchDelivery, WatchMembers,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

fields! {
    AccessKey { access_key_id: String, secret_access_key: String }
    AccessKeyList { keys: Vec<AccessKeyReport> }
    AccessKeyReport { access_key_id: String, user: Name, created_ms: u64 }
    BacklogList { backlogs: BTreeMap<Name, ProxyBacklog> }
    ChannelLabels { channel: Name, labels: BTreeMap<String, String> }
    ChannelListing { channels: Vec<ChannelEntry>, system: Option<ChannelEntry> }
    ChannelTotals { failing_webhooks: u64 }
    Claim {
        identity: ConsumerIdentity, proxy: ProxyId, fencing: u64, pulls: bool, from: Seq,
        held: Vec<Held>,
    }
    ClockOffset { node: NodeId, offset_ms: i64 }
    ClockReport { offsets: Vec<ClockOffset>, warnings: Vec<ClockWarning> }
    ClockWarning { node: Option<NodeId>, message: String, hint: String }
    ExpiredOnArrival {
        lane: LaneId, epoch: u32, count: u64, last_sequence: u64, cluster_time: Timestamp,
        ahead_ms: u64,
    }
    FailingWebhook { channel: Name, proxy: Name, state: String, reason: String }
    Held { lease: Lease, sequences: SeqRanges }
    LeaseTerms { length_ms: Option<u64>, commit: bool }
    MemberAddresses { addresses: Vec<String> }
    NodeList { clocks: ClockReport }
    Overview { cluster_time_ms: Option<u64>, failing_webhooks: Vec<FailingWebhook> }
    OverviewQuery { times_only: bool }
    ProxiesFound { proxies: Vec<(Name, Name)>, has_more: bool }
    ProxyBacklog { ready: u64, leased: u64, delayed: u64 }
    ProxySearch {
        name: Option<Name>, dead_letter_channel: Option<Name>, channel_prefix: String,
        after: Option<(Name, Name)>, limit: Option<usize>,
    }
    PullLeased { pull: Pull, terms: LeaseTerms }
    Settings {
        initial_cluster: Vec<String>, advertise_host: Option<String>, cors_allow: Vec<String>,
        sqs_account: Option<String>,
    }
    StatusReport { status: ClusterStatus, system: Option<ChannelReport>, clocks: ClockReport }
    TouchDelivery { delivery: SettleDelivery, length_ms: u64 }
}

variants! {
    AdminServiceRequest {
        AccessKeys { name: Option<Name> }, AddAccessKey { name: Name, key: AccessKey },
        Backlogs { channel: Name, proxy: Option<Name> },
        ChangeLabels { channel: Name, labels: LabelChanges }, FindProxies { search: ProxySearch },
        Labels { channel: Name }, ProxyFilters { channel: Name, proxy: Name },
        RemoveAccessKey { name: Option<Name>, id: String },
    }
    AdminServiceResponse {
        AccessKeys { 0: Result<Answer<AccessKeyList>, Rejection> },
        AddAccessKey { 0: Result<Answer<AccessKeyReport>, Rejection> },
        Backlogs { 0: Result<Answer<BacklogList>, Rejection> },
        ChangeLabels { 0: Result<Answer<ChannelLabels>, Rejection> },
        FindProxies { 0: Result<Answer<ProxiesFound>, Rejection> },
        Labels { 0: Result<Answer<ChannelLabels>, Rejection> },
        ProxyFilters { 0: Result<Answer<ChannelFilters>, Rejection> },
        RemoveAccessKey { 0: Result<Answer<AccessKeyReport>, Rejection> },
    }
    ClientMessage {
        Claim { 0: Claim }, Hangup { 0: Hangup }, PullLeased { 0: PullLeased },
        TouchDelivery { 0: TouchDelivery }, WatchMembers { 0: WatchMembers },
    }
    ServerMessage {
        ExpiredOnArrival { 0: wire::ExpiredOnArrival }, MemberAddresses { 0: MemberAddresses },
    }
}

/// What every type below implements.
trait Value: Clone + Debug + DeserializeOwned + PartialEq + Send + Serialize + Sync {}
impl<T: Clone + Debug + DeserializeOwned + PartialEq + Send + Serialize + Sync> Value for T {}

traits! {
    AccessKey { Value, Eq }
    AccessKeyList { Value, Default, Eq }
    AccessKeyReport { Value, Eq }
    BacklogList { Value, Default, Eq }
    ChannelLabels { Value, Eq }
    ChannelListing { Value }
    Claim { Value, Default, Eq }
    ClockOffset { Value, Copy, Eq }
    ClockReport { Value, Default, Eq }
    ClockWarning { Value, Default, Eq }
    ExpiredOnArrival { Value, Copy, Default, Display, Eq }
    FailingWebhook { Value, Eq }
    Hangup { Value, Copy, Default, Eq }
    Held { Value, Eq }
    LeaseTerms { Value, Copy, Default, Eq }
    MemberAddresses { Value, Default, Eq }
    ProxiesFound { Value, Default, Eq }
    ProxyBacklog { Value, Copy, Default, Eq }
    ProxySearch { Value, Default, Eq }
    PullLeased { Value, Copy, Eq }
    StatusReport { Value }
    TouchDelivery { Value, Eq }
    WatchMembers { Value, Copy, Default, Eq }
}

constants! {
    admin::OVERVIEW_WEBHOOKS_MAX: usize,
    limits::ACCESS_KEYS_PER_USER_MAX: usize,
    limits::CLAIM_WAIT_MS: u64,
    limits::LABEL_BYTES_MAX: usize,
    limits::LABEL_KEY_BYTES_MAX: usize,
    limits::LABELS_MAX: usize,
    limits::LEARNED_ADDRESSES_MAX: usize,
    limits::LEASE_MS_MAX: u64,
    SettingError::CODES: [&str; 3],
    Start::EXISTING_ONLY: Start,
    wire::NOTICES_SINCE: u16,
    wire::RECORDED_LEASES_SINCE: u16,
}

#[rustfmt::skip]
const _: &[QosKey] = &[
    QosKey::EVENT_RELIABILITY, QosKey::CONNECTION_RELIABILITY, QosKey::PRIORITY, QosKey::START_TIME,
    QosKey::STOP_TIME, QosKey::TIMEOUT, QosKey::START_TIME_SUPPORTED, QosKey::STOP_TIME_SUPPORTED,
    QosKey::MAX_EVENTS_PER_CONSUMER, QosKey::ORDER_POLICY, QosKey::DISCARD_POLICY,
    QosKey::MAXIMUM_BATCH_SIZE, QosKey::PACING_INTERVAL, QosKey::MAX_QUEUE_LENGTH,
    QosKey::MAX_CONSUMERS, QosKey::MAX_SUPPLIERS, QosKey::REJECT_NEW_EVENTS,
    QosKey::SCHEDULING_POLICY, QosKey::SCHEDULING_AGING, QosKey::SCHEDULING_WEIGHT,
    QosKey::SCHEDULING_PRIORITY, QosKey::RATE_LIMIT, QosKey::REDELIVERY_DELAY, QosKey::ORDER_BY_KEY,
    QosKey::ACK_WAIT, QosKey::MAX_DELIVERIES, QosKey::MAX_IN_FLIGHT, QosKey::MAX_QUEUE_BYTES,
    QosKey::HISTORY_EVENTS, QosKey::HISTORY_BYTES, QosKey::HISTORY_AGE, QosKey::EXCLUSIVE_CONSUMER,
    QosKey::POLL_INTERVAL, QosKey::SUPPLIER_SCHEDULING_POLICY, QosKey::SUPPLIER_SCHEDULING_AGING,
    QosKey::DEDUP_WINDOW, QosKey::INACTIVITY_EXPIRY, QosKey::DEAD_LETTER_CHANNEL,
    QosKey::START_DELAY,
];

const _: fn(LabelChanges) -> BTreeMap<String, Option<String>> = |changes| changes;
const _: fn(wire::LeaseTerms) -> LeaseTerms = |terms| terms;

const _: fn([u8; 58]) -> AccessKey = AccessKey::of_random;
const _: fn(String, Name, Timestamp) -> AccessKeyReport = AccessKeyReport::new;
const _: fn(Name, BTreeMap<String, String>) -> ChannelLabels = ChannelLabels::new;
const _: fn(NodeId, i64) -> ClockOffset = ClockOffset::new;
const _: fn(&ClockReport, NodeId) -> Option<i64> = ClockReport::offset_ms;
const _: fn(&EventsBlock) -> bool = EventsBlock::has_stop_times;
const _: fn(Name, Name, String, String) -> FailingWebhook = FailingWebhook::new;
const _: fn(Lease, SeqRanges) -> Held = Held::new;
const _: fn(LeaseTerms) -> Result<LeaseTerms, Rejection> = LeaseTerms::check;
const _: fn(LeaseTerms, bool) -> LeaseTerms = LeaseTerms::commit;
const _: fn(LeaseTerms, Duration) -> LeaseTerms = LeaseTerms::length;
const _: fn(Vec<String>) -> MemberAddresses = MemberAddresses::new;
const _: fn(&Publisher) -> Option<ExpiredOnArrival> = Publisher::expired_on_arrival;
const _: fn(Pull, LeaseTerms) -> PullLeased = PullLeased::new;
const _: fn(&Qos) -> Option<&Name> = Qos::dead_letter_channel;
const _: fn(&mut Qos, Option<Name>) = Qos::set_dead_letter_channel;
const _: fn(&Subscriber, u64) = Subscriber::stop_after;
const _: fn(&Subscriber) = Subscriber::withhold_credit;
const _: fn(&Subscription) -> u16 = Subscription::since;
const _: fn(SettleDelivery, u64) -> TouchDelivery = TouchDelivery::new;

#[rustfmt::skip]
mod async_functions {
    use super::*;

    fn access_keys(this: &AdminClient, name: Option<Name>) -> impl Future<Output = Result<Answer<AccessKeyList>, AdminError>> + Send {
        AdminClient::access_keys(this, name)
    }
    fn add_access_key(this: &AdminClient, name: &Name) -> impl Future<Output = Result<(AccessKey, Answer<AccessKeyReport>), AdminError>> + Send {
        AdminClient::add_access_key(this, name)
    }
    fn backlogs(this: &AdminClient, channel: &Name, proxy: Option<Name>) -> impl Future<Output = Result<Answer<BacklogList>, AdminError>> + Send {
        AdminClient::backlogs(this, channel, proxy)
    }
    fn change_labels(this: &AdminClient, channel: &Name, labels: &LabelChanges) -> impl Future<Output = Result<Answer<ChannelLabels>, AdminError>> + Send {
        AdminClient::change_labels(this, channel, labels)
    }
    fn change_qos_as_text(this: &AdminClient, target: &Target, spec: &QosSpec) -> impl Future<Output = Result<(Answer<QosValues>, Cut), AdminError>> + Send {
        AdminClient::change_qos_as_text(this, target, spec)
    }
    fn channel_listing(this: &AdminClient) -> impl Future<Output = Result<Answer<ChannelListing>, AdminError>> + Send {
        AdminClient::channel_listing(this)
    }
    fn find_proxies(this: &AdminClient, search: &ProxySearch) -> impl Future<Output = Result<Answer<ProxiesFound>, AdminError>> + Send {
        AdminClient::find_proxies(this, search)
    }
    fn labels(this: &AdminClient, channel: &Name) -> impl Future<Output = Result<Answer<ChannelLabels>, AdminError>> + Send {
        AdminClient::labels(this, channel)
    }
    fn proxy_filters(this: &AdminClient, channel: &Name, proxy: &Name) -> impl Future<Output = Result<Answer<ChannelFilters>, AdminError>> + Send {
        AdminClient::proxy_filters(this, channel, proxy)
    }
    fn remove_access_key(this: &AdminClient, name: Option<Name>, id: String) -> impl Future<Output = Result<Answer<AccessKeyReport>, AdminError>> + Send {
        AdminClient::remove_access_key(this, name, id)
    }
    fn status_report(this: &AdminClient, stale: bool) -> impl Future<Output = Result<Answer<StatusReport>, AdminError>> + Send {
        AdminClient::status_report(this, stale)
    }
    fn touch_tokens(this: &Client, tokens: &[DeliveryToken], length: Duration) -> impl Future<Output = Vec<Result<(), Rejection>>> + Send {
        Client::touch_tokens(this, tokens, length)
    }
    fn resolve(this: &impl Net, addr: &str) -> impl Future<Output = Vec<SocketAddr>> + Send {
        Net::resolve(this, addr)
    }
    fn fetch_with(this: &mut Puller, max: u32, wait: Duration, terms: LeaseTerms) -> impl Future<Output = Result<Vec<Delivery>, Rejection>> + Send {
        Puller::fetch_with(this, max, wait, terms)
    }
    fn touch_for(this: &Settler, deliveries: &[Delivery], length: Duration) -> impl Future<Output = Result<(), Rejection>> + Send {
        Settler::touch_for(this, deliveries, length)
    }
}
