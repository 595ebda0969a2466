//! What release 92f3b9c7 added to `aqueduct::types`.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use aqueduct::types::limits::{
    ADMIN_DEADLINE_MS_MAX, ADMIN_PAGE_BYTES, ADMIN_PAGED_BYTES_MAX, ADMIN_PAGED_REQUESTS_MAX,
    CHANGES_LOGGED_MAX, CLOUD_EVENT_TEXT_FACTOR, CLUSTER_REPORT_EVERY_MS,
    DEAD_LETTERS_PER_COMMAND_MAX, DEDUP_KEYS_CEILING, EVICTION_BYTES, EXEC_ENV_BYTES_MAX,
    FILTER_BYTES_MAX, FILTER_JOB_BYTES, FILTER_JOB_EVENTS_MAX, FILTER_JOBS_MAX,
    FILTER_PULL_WAIT_MS, FILTER_RESULTS_MAX, FORWARDED_PER_USER_MAX, READ_AHEAD_BYTES_MAX,
    REFUSALS_LOGGED_MAX, REMOTE_PROXIES_MAX, RESUME_CHECK_EVENTS_MAX, RESUME_CHECK_MS,
    SPILL_BYTES_MAX, START_AHEAD_MS_MAX, VERIFICATIONS_MAX,
};
use aqueduct::types::parse::{
    Moment, ParseError, Scheme, address, duration, flag, list, millis, moment, scheme, server,
    size, spells,
};
use aqueduct::types::{
    BridgeSpec, ChannelId, ChannelPattern, ChannelQos, ChannelSet, CloudDefaults, CloudEventError,
    ClusterId, ConsumerIdentity, Definition, Direction, Discard, Domain, Event, EventBytes,
    FilterError, FilterErrors, HOST_DOWN_AFTER_MS, HOST_FORGET_AFTER_MS, HOST_REPORT_EVERY_MS,
    HOST_TEXT_BYTES_MAX, HOSTS_MAX, History, HopPosition, HostLoad, HostState, Interest, LaneQos,
    Leg, Level, Name, NodeId, OnFilterError, Order, PinnedClusters, Property, PropertyValue,
    PropertyValues, ProxyId, ProxyQos, Qos, QosKey, QosSetting, QosSource, QosValues, Recipients,
    RedeliveryDelays, Right, Rights, Scheduling, Seq, SettingError, Subscription, Timestamp,
    TokenDigest, TypeRef, User, UserRole, WEIGHT_MAX, Webhook, WebhookMode, WebhookSecret,
    WebhookSecretError, WebhookUrl, WebhookUrlError, host_of_node, is_host_of_node, needs_filters,
};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

structs! {
    BridgeSpec {
        tag: u64, servers: Vec<String>, token: String, legs: Vec<Leg>,
        priorities: BTreeMap<i16, i16>, qos: Qos, known_as: Option<Name>, standby_for: Option<Name>,
    }
    ChannelQos {
        best_effort: bool, max_queue_length: u64, max_queue_bytes: u64, reject_new_events: bool,
        discard: Discard, max_consumers: u64, max_suppliers: u64, dedup_ms: u64,
        scheduling: Scheduling, supplier_scheduling: Scheduling, history: History,
    }
    ConsumerIdentity { client: u64, consumer: u32 }
    FilterError { seq: Seq, kind: String, message: String }
    FilterErrors { count: u64, latest: Option<FilterError> }
    HopPosition { proxy: ProxyId, seq: Seq, accepted: Timestamp }
    LaneQos {
        priority: i16, timeout_ms: u64, poll_ms: u64, batch_max: u32, weight: u32, urgency: i16,
    }
    PinnedClusters { home: ClusterId, peer: ClusterId }
    ProxyQos {
        order: Order, by_key: bool, discard: Discard, max_events: u64, timeout_ms: u64,
        start_time_supported: bool, stop_time_supported: bool, batch_max: u32, pacing_ms: u64,
        weight: u32, urgency: i16, rate: u64, backoff: RedeliveryDelays, ack_wait_ms: u64,
        max_deliveries: u32, max_in_flight: u32, exclusive: bool, inactivity_ms: u64,
    }
    Timestamp { 0: u64 }
}

fields! {
    Definition {
        name: &'static str, omg: &'static str, domain: Domain, default: i64,
        levels: &'static [Level], meaning: &'static str, since: u16,
    }
    HostLoad { cpu: Option<u8>, memory: Option<u8>, disk: Option<u8> }
    PropertyValues {
        property: QosKey, own: Option<PropertyValue>, inherited: PropertyValue,
        inherited_from: QosSource, default: PropertyValue, effective: PropertyValue,
        effective_from: QosSource, allowed: String, unit: String, meaning: String,
    }
    QosValues {
        channel: Name, level: Level, admin: Option<Name>, proxy: Option<Name>, lane: Option<Name>,
        best_effort: bool, qos: Qos, properties: Vec<PropertyValues>,
    }
    Rights {
        publish: ChannelSet, consume: ChannelSet, manage: ChannelSet, role: Option<UserRole>,
        max_connections: Option<u32>, hosts: ChannelSet,
    }
    User {
        name: Name, rights: Rights, token: TokenDigest, previous: Option<(TokenDigest, Timestamp)>,
    }
    Webhook { url: WebhookUrl, secret: WebhookSecret, owner: Name, mode: WebhookMode }
    Moment { millis: u64, assumed_utc: bool }
}

enums! {
    Direction { Export, Import }
    OnFilterError { Skip, Deliver, DeadLetter }
    PropertyValue { Flag { 0: bool }, Number { 0: i64 }, Word { 0: String } }
    QosSource { Default, Channel, Admin, Proxy, SupplierAdmin, Lane }
}

variants! {
    HostState { Up, Draining, Down }
    Right { Publish, Consume, Manage }
    SettingError {
        BadProperty { 0: String }, BadValue { key: QosKey, value: String },
        Unavailable { key: QosKey, level: Level },
    }
    UserRole { Monitor, Operator }
    WebhookMode { Structured, Binary }
    WebhookSecretError { Empty, Form, Length { 0: usize } }
    WebhookUrlError { Scheme, Length, Control, Host, Port }
    Scheme { Tcp, Tls, Quic, Rpc, RpcTls }
}

traits! {
    BridgeSpec { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    ChannelQos { Clone, Copy, Debug, Default, Eq, PartialEq, Send, Sync }
    ConsumerIdentity {
        Clone, Copy, Debug, Default, DeserializeOwned, Display, Eq, Hash, Ord, PartialEq, Send,
        Serialize, Sync,
    }
    Definition { Clone, Copy, Debug, Send, Sync }
    Direction {
        Clone, Copy, Debug, DeserializeOwned, Display, Eq, Hash, Ord, PartialEq, Send, Serialize,
        Sync,
    }
    FilterError { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    FilterErrors { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    HopPosition { Clone, Copy, Debug, Eq, PartialEq, Send, Sync }
    HostLoad { Clone, Copy, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    HostState {
        Clone, Copy, Debug, DeserializeOwned, Display, Eq, PartialEq, Send, Serialize, Sync,
    }
    LaneQos { Clone, Copy, Debug, Eq, PartialEq, Send, Sync }
    OnFilterError {
        Clone, Copy, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync,
    }
    PinnedClusters { Clone, Copy, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    PropertyValue { Clone, Debug, DeserializeOwned, Display, Eq, PartialEq, Send, Serialize, Sync }
    PropertyValues { Clone, Debug, Eq, PartialEq, Send, Serialize, Sync }
    ProxyQos { Clone, Copy, Debug, Default, Eq, PartialEq, Send, Sync }
    QosKey {
        Clone, Copy, Debug, DeserializeOwned, Display, Eq, FromStr, Hash, Ord, PartialEq, Send,
        Serialize, Sync,
    }
    QosSource { Clone, Copy, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    QosValues { Clone, Debug, Eq, PartialEq, Send, Serialize, Sync }
    Recipients { Clone, Debug, Eq, PartialEq, Send, Sync }
    RedeliveryDelays { Clone, Copy, Debug, Display, Eq, FromStr, PartialEq, Send, Sync }
    Right { Clone, Copy, Debug, DeserializeOwned, Display, Eq, PartialEq, Send, Serialize, Sync }
    Rights { Clone, Debug, Default, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    SettingError { Clone, Debug, Display, Eq, PartialEq, Send, Sync }
    Timestamp {
        Clone, Copy, Debug, Default, DeserializeOwned, Display, Eq, Hash, Ord, PartialEq, Send,
        Serialize, Sync,
    }
    User { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    UserRole { Clone, Copy, Debug, DeserializeOwned, Display, Eq, PartialEq, Send, Serialize, Sync }
    Webhook { Clone, Debug, DeserializeOwned, Eq, PartialEq, Send, Serialize, Sync }
    WebhookMode {
        Clone, Copy, Debug, Default, DeserializeOwned, Display, Eq, PartialEq, Send, Serialize,
        Sync,
    }
    WebhookSecret { Clone, Debug, DeserializeOwned, Eq, FromStr, PartialEq, Send, Serialize, Sync }
    WebhookSecretError { Clone, Debug, Display, Eq, PartialEq, Send, Sync }
    WebhookUrl {
        Clone, Debug, DeserializeOwned, Display, Eq, FromStr, PartialEq, Send, Serialize, Sync,
    }
    WebhookUrlError { Clone, Debug, Display, Eq, PartialEq, Send, Sync }
    Moment { Clone, Copy, Debug, Eq, PartialEq, Send, Sync }
    ParseError { Clone, Debug, Display, Eq, PartialEq, Send, Sync }
    Scheme { Clone, Copy, Debug, Display, Eq, PartialEq, Send, Sync }
}

const _: ChannelId = ChannelId::SYSTEM;
const _: usize = HOSTS_MAX;
const _: u64 = HOST_DOWN_AFTER_MS;
const _: u64 = HOST_FORGET_AFTER_MS;
const _: u64 = HOST_REPORT_EVERY_MS;
const _: usize = HOST_TEXT_BYTES_MAX;
const _: QosKey = QosKey::ON_FILTER_ERROR;
const _: QosKey = QosKey::DEDUP_IDS;
const _: &'static str = Recipients::HEADER;
const _: &'static str = RedeliveryDelays::ALLOWED;
const _: RedeliveryDelays = RedeliveryDelays::NONE;
const _: &'static [Right] = Right::ALL;
const _: &'static str = User::ROOT;
const _: u32 = WEIGHT_MAX;
const _: RangeInclusive<usize> = WebhookSecret::KEY_BYTES;
const _: usize = WebhookUrl::BYTES_MAX;
const _: u64 = ADMIN_DEADLINE_MS_MAX;
const _: u64 = ADMIN_PAGED_BYTES_MAX;
const _: usize = ADMIN_PAGED_REQUESTS_MAX;
const _: usize = ADMIN_PAGE_BYTES;
const _: u64 = CHANGES_LOGGED_MAX;
const _: usize = CLOUD_EVENT_TEXT_FACTOR;
const _: u64 = CLUSTER_REPORT_EVERY_MS;
const _: u64 = DEAD_LETTERS_PER_COMMAND_MAX;
const _: usize = DEDUP_KEYS_CEILING;
const _: usize = EVICTION_BYTES;
const _: usize = EXEC_ENV_BYTES_MAX;
const _: usize = FILTER_BYTES_MAX;
const _: usize = FILTER_JOBS_MAX;
const _: usize = FILTER_JOB_BYTES;
const _: usize = FILTER_JOB_EVENTS_MAX;
const _: u64 = FILTER_PULL_WAIT_MS;
const _: usize = FILTER_RESULTS_MAX;
const _: usize = FORWARDED_PER_USER_MAX;
const _: usize = READ_AHEAD_BYTES_MAX;
const _: u64 = REFUSALS_LOGGED_MAX;
const _: usize = REMOTE_PROXIES_MAX;
const _: u64 = RESUME_CHECK_EVENTS_MAX;
const _: u64 = RESUME_CHECK_MS;
const _: u64 = SPILL_BYTES_MAX;
const _: u64 = START_AHEAD_MS_MAX;
const _: usize = VERIFICATIONS_MAX;

#[rustfmt::skip]
mod bridge_spec_functions {
    use super::*;

    fn proxy_qos(this: &BridgeSpec) -> Qos { BridgeSpec::proxy_qos(this) }
}

#[rustfmt::skip]
mod channel_qos_functions {
    use super::*;

    fn events_max(this: &ChannelQos) -> u64 { ChannelQos::events_max(this) }
    fn new(channel: &Qos) -> ChannelQos { ChannelQos::new(channel) }
}

#[rustfmt::skip]
mod channel_set_functions {
    use super::*;

    fn is_empty(this: &ChannelSet) -> bool { ChannelSet::is_empty(this) }
    fn patterns(this: &ChannelSet) -> impl Iterator<Item = &ChannelPattern> {
        ChannelSet::patterns(this)
    }
    fn includes(this: &ChannelSet, other: &ChannelSet) -> bool { ChannelSet::includes(this, other) }
}

#[rustfmt::skip]
mod cloud_defaults_functions {
    use super::*;

    fn in_channel(event: &Event, seq: Seq, source: &str) -> CloudDefaults {
        CloudDefaults::in_channel(event, seq, source)
    }
}

#[rustfmt::skip]
mod domain_functions {
    use super::*;

    fn unit(this: Domain) -> &'static str { Domain::unit(this) }
}

#[rustfmt::skip]
mod event_functions {
    use super::*;

    fn from_binary_message<'a>(headers: impl IntoIterator<Item = (&'a str, &'a [u8])>, body: Bytes) -> Result<Event, CloudEventError> {
        Event::from_binary_message(headers, body)
    }
    fn to_http_message(this: &Event, defaults: CloudDefaults) -> (Vec<(String, String)>, Bytes) {
        Event::to_http_message(this, defaults)
    }
    fn read_cloud_event_batch(json: &[u8], each: &mut dyn FnMut(Result<Event, CloudEventError>) -> bool) -> Result<(), serde_json::Error> {
        Event::read_cloud_event_batch(json, each)
    }
    fn to_cloud_event_json(this: &Event, defaults: CloudDefaults) -> String {
        Event::to_cloud_event_json(this, defaults)
    }
}

#[rustfmt::skip]
mod host_load_functions {
    use super::*;

    fn new(cpu: Option<u8>, memory: Option<u8>, disk: Option<u8>) -> HostLoad {
        HostLoad::new(cpu, memory, disk)
    }
}

#[rustfmt::skip]
mod host_state_functions {
    use super::*;

    fn as_str(this: HostState) -> &'static str { HostState::as_str(this) }
}

#[rustfmt::skip]
mod interest_functions {
    use super::*;

    fn has_filter(this: &Interest) -> bool { Interest::has_filter(this) }
}

#[rustfmt::skip]
mod lane_qos_functions {
    use super::*;

    fn new(lane: &Qos, admin: &Qos, channel: &Qos) -> LaneQos { LaneQos::new(lane, admin, channel) }
}

#[rustfmt::skip]
mod name_functions {
    use super::*;

    fn system() -> Name { Name::system() }
    fn is_system(this: &Name) -> bool { Name::is_system(this) }
}

#[rustfmt::skip]
mod on_filter_error_functions {
    use super::*;

    fn resolve(levels: &[&Qos]) -> OnFilterError { OnFilterError::resolve(levels) }
    fn setting(this: OnFilterError) -> QosSetting { OnFilterError::setting(this) }
}

#[rustfmt::skip]
mod property_value_functions {
    use super::*;

    fn new(property: Property, value: i64) -> PropertyValue { PropertyValue::new(property, value) }
    fn of(key: QosKey, value: i64) -> PropertyValue { PropertyValue::of(key, value) }
}

#[rustfmt::skip]
mod property_values_functions {
    use super::*;

    fn new(key: QosKey, levels: &[(QosSource, &Qos)]) -> PropertyValues {
        PropertyValues::new(key, levels)
    }
}

#[rustfmt::skip]
mod proxy_qos_functions {
    use super::*;

    fn new(proxy: &Qos, admin: &Qos, channel: &Qos) -> ProxyQos {
        ProxyQos::new(proxy, admin, channel)
    }
    fn acts_alone(this: &ProxyQos) -> bool { ProxyQos::acts_alone(this) }
}

#[rustfmt::skip]
mod qos_functions {
    use super::*;

    fn value(this: &Qos, key: QosKey) -> Option<i64> { Qos::value(this, key) }
    fn entries(this: &Qos) -> impl Iterator<Item = (QosKey, i64)> + '_ { Qos::entries(this) }
    fn apply(this: &mut Qos, settings: &[QosSetting]) { Qos::apply(this, settings) }
    fn errors(this: &Qos, level: Level) -> Vec<SettingError> { Qos::errors(this, level) }
    fn to_spec(this: &Qos) -> BTreeMap<String, String> { Qos::to_spec(this) }
    fn since(this: &Qos) -> u16 { Qos::since(this) }
}

#[rustfmt::skip]
mod qos_key_functions {
    use super::*;

    fn all() -> impl Iterator<Item = QosKey> { QosKey::all() }
    fn at(level: Level) -> impl Iterator<Item = QosKey> { QosKey::at(level) }
    fn definition(this: QosKey) -> Definition { QosKey::definition(this) }
    fn property(this: QosKey) -> Option<Property> { QosKey::property(this) }
    fn since(this: QosKey) -> u16 { QosKey::since(this) }
    fn since_of<'a>(names: impl IntoIterator<Item = &'a String>) -> u16 { QosKey::since_of(names) }
    fn parse_value(this: QosKey, text: &str) -> Result<Option<i64>, SettingError> {
        QosKey::parse_value(this, text)
    }
    fn show(this: QosKey, value: Option<i64>) -> String { QosKey::show(this, value) }
    fn check(this: QosKey, level: Level, value: Option<i64>) -> Result<(), SettingError> {
        QosKey::check(this, level, value)
    }
    fn resolve(this: QosKey, levels: &[&Qos]) -> i64 { QosKey::resolve(this, levels) }
}

#[rustfmt::skip]
mod qos_source_functions {
    use super::*;

    fn as_str(this: QosSource) -> &'static str { QosSource::as_str(this) }
}

#[rustfmt::skip]
mod recipients_functions {
    use super::*;

    fn of(event: &EventBytes) -> Option<Recipients> { Recipients::of(event) }
    fn includes(this: &Recipients, cluster: &Name) -> bool { Recipients::includes(this, cluster) }
    fn is_only(this: &Recipients, cluster: &Name) -> bool { Recipients::is_only(this, cluster) }
}

#[rustfmt::skip]
mod redelivery_delays_functions {
    use super::*;

    fn of_number(number: i64) -> Option<RedeliveryDelays> { RedeliveryDelays::of_number(number) }
    fn number(this: RedeliveryDelays) -> i64 { RedeliveryDelays::number(this) }
    fn after(this: RedeliveryDelays, failures: u32) -> u64 {
        RedeliveryDelays::after(this, failures)
    }
}

#[rustfmt::skip]
mod rights_functions {
    use super::*;

    fn channels(this: &Rights, right: Right) -> &ChannelSet { Rights::channels(this, right) }
    fn allow(this: &Rights, right: Right, channel: &Name) -> bool {
        Rights::allow(this, right, channel)
    }
    fn include(this: &Rights, other: &Rights) -> bool { Rights::include(this, other) }
}

#[rustfmt::skip]
mod setting_error_functions {
    use super::*;

    fn code(this: &SettingError) -> &'static str { SettingError::code(this) }
}

#[rustfmt::skip]
mod subscription_functions {
    use super::*;

    fn has_patterns(this: &Subscription) -> bool { Subscription::has_patterns(this) }
    fn filter(this: &Subscription) -> Option<&str> { Subscription::filter(this) }
    fn with_filter(this: Subscription, expression: Option<&str>) -> Subscription {
        Subscription::with_filter(this, expression)
    }
    fn without_filter(this: &Subscription) -> Subscription { Subscription::without_filter(this) }
}

#[rustfmt::skip]
mod timestamp_functions {
    use super::*;

    fn plus_millis(this: Timestamp, millis: u64) -> Timestamp {
        Timestamp::plus_millis(this, millis)
    }
    fn millis_since(this: Timestamp, earlier: Timestamp) -> u64 {
        Timestamp::millis_since(this, earlier)
    }
}

#[rustfmt::skip]
mod token_digest_functions {
    use super::*;

    fn of_new_user(random: [u8; 32]) -> (String, TokenDigest) { TokenDigest::of_new_user(random) }
    fn of_user(token: &str) -> Option<TokenDigest> { TokenDigest::of_user(token) }
    fn of_any(token: &str) -> Option<TokenDigest> { TokenDigest::of_any(token) }
}

#[rustfmt::skip]
mod user_functions {
    use super::*;

    fn new(name: Name, rights: Rights, token: TokenDigest) -> User {
        User::new(name, rights, token)
    }
    fn has_token(this: &User, token: &TokenDigest, now: Timestamp) -> bool {
        User::has_token(this, token, now)
    }
}

#[rustfmt::skip]
mod webhook_functions {
    use super::*;

    fn new(url: WebhookUrl, secret: WebhookSecret, owner: Name) -> Webhook {
        Webhook::new(url, secret, owner)
    }
    fn is_of_root(this: &Webhook) -> bool { Webhook::is_of_root(this) }
}

#[rustfmt::skip]
mod webhook_secret_functions {
    use super::*;

    fn from_key(key: [u8; 32]) -> WebhookSecret { WebhookSecret::from_key(key) }
    fn key(this: &WebhookSecret) -> &[u8] { WebhookSecret::key(this) }
    fn expose(this: &WebhookSecret) -> String { WebhookSecret::expose(this) }
}

#[rustfmt::skip]
mod webhook_url_functions {
    use super::*;

    fn is_https(this: &WebhookUrl) -> bool { WebhookUrl::is_https(this) }
    fn host(this: &WebhookUrl) -> &str { WebhookUrl::host(this) }
    fn port(this: &WebhookUrl) -> u16 { WebhookUrl::port(this) }
    fn authority(this: &WebhookUrl) -> String { WebhookUrl::authority(this) }
    fn origin(this: &WebhookUrl) -> String { WebhookUrl::origin(this) }
    fn path_and_query(this: &WebhookUrl) -> &str { WebhookUrl::path_and_query(this) }
    fn authorization(this: &WebhookUrl) -> Option<String> { WebhookUrl::authorization(this) }
    fn expose(this: &WebhookUrl) -> String { WebhookUrl::expose(this) }
    fn without_credentials(this: &WebhookUrl) -> WebhookUrl {
        WebhookUrl::without_credentials(this)
    }
}

#[rustfmt::skip]
mod functions {
    use super::*;

    fn host_of_node(node: NodeId) -> Name { super::host_of_node(node) }
    fn is_host_of_node(name: &Name) -> bool { super::is_host_of_node(name) }
    fn needs_filters(qos: &Qos, subscription: &Subscription) -> bool {
        super::needs_filters(qos, subscription)
    }
    fn address(text: &str, default_port: u16) -> Result<String, ParseError> {
        super::address(text, default_port)
    }
    fn duration(text: &str) -> Result<Duration, ParseError> { super::duration(text) }
    fn flag(text: &str) -> Result<bool, ParseError> { super::flag(text) }
    fn list(text: &str) -> impl Iterator<Item = &str> { super::list(text) }
    fn millis(text: &str) -> Result<u64, ParseError> { super::millis(text) }
    fn moment(text: &str, now_ms: u64) -> Result<Moment, ParseError> { super::moment(text, now_ms) }
    fn scheme(text: &str) -> Result<(Option<Scheme>, &str), ParseError> { super::scheme(text) }
    fn server(text: &str, default_port: u16) -> Result<String, ParseError> {
        super::server(text, default_port)
    }
    fn size(text: &str) -> Result<u64, ParseError> { super::size(text) }
    fn spells(text: &str, word: &str) -> bool { super::spells(text, word) }
}
