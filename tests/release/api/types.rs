//! `aqueduct::types` as released.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;

use aqueduct::types::{
    Address, Admission, Backoff, Bond, BridgeId, BridgeWish, ChannelId, ChannelPattern,
    ChannelPatternError, ChannelSet, CloudDefaults, CloudEventError, ClusterId, Code, Counts,
    DedupKey, Delay, Discard, Domain, EntryId, Event, EventBytes, EventError, EventQos, EventType,
    GroupId, Header, History, Interest, LaneId, Lease, Leg, Level, Member, MemberCluster, Name,
    NameError, NodeId, Opener, Order, OrderKey, Outcome, PatternError, Payload, PayloadKey, Place,
    Property, ProxyId, Qos, QosChange, QosError, Rejection, Route, Scheduling, Seq, SeqRange,
    SeqRanges, Service, Side, Spec, Stamp, Start, Subscription, Supply, Tenure, TokenDigest,
    TypeId, TypePattern, TypeRef, Value, Way, limits,
};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Map;

structs! {
    Leg { way: Way, local: Name, remote: Name, types: Subscription }
    BridgeWish {
        tag: u64, servers: Vec<String>, token: String, legs: Vec<Leg>,
        priorities: BTreeMap<i16, i16>, qos: Qos, known_as: Option<Name>, standby_for: Option<Name>,
    }
    Bond { home: ClusterId, peer: ClusterId }
    CloudDefaults { id: String, source: String, kind: String }
    DedupKey { 0: u128 }
    Delay { until: Stamp, failed: u32 }
    Header {
        domain: String, kind: String, name: String, variable: Vec<(String, Value)>,
        fields: Vec<(String, Value)>,
    }
    Event {
        priority: i16, timeout_ms: u32, start_ms: u64, stop_ms: u64, dedup: Option<DedupKey>,
        route: Option<Route>, header: Header, body: Bytes,
    }
    EventQos { priority: i16, timeout_ms: u32, start_ms: u64, stop_ms: u64 }
    Payload { lane: LaneId, sequence: u64, accepted: Stamp, event: EventBytes }
    EventType { domain: String, kind: String }
    TypeRef<'static> { domain: &'static str, kind: &'static str }
    TypeId { 0: u32 }
    Interest { own: Subscription, admin: Subscription }
    ClusterId { 0: u64 }
    GroupId { 0: u32 }
    PayloadKey { index: u64, position: u32 }
    LaneId { index: u64, position: u32 }
    Opener { client: u64, attempt: u64 }
    Member { client: u64, consumer: u32 }
    EntryId { term: u64, node: NodeId, index: u64 }
    NodeId { 0: u64 }
    ChannelId { 0: u64 }
    ProxyId { 0: u64 }
    BridgeId { 0: u64 }
    Tenure { 0: u64 }
    Stamp { 0: u64 }
    Lease { tenure: Tenure, delivery: u32 }
    MemberCluster {
        name: Name, token: TokenDigest, cluster: Option<ClusterId>, publish: ChannelSet,
        consume: ChannelSet,
    }
    OrderKey { 0: u32 }
    Spec {
        property: Property, name: &'static str, omg: &'static str, domain: Domain, default: i64,
        levels: &'static [Level], meaning: &'static str,
    }
    SeqRange { first: Seq, last: Seq }
    Rejection { code: Code, message: String, hint: String, expected: Option<u64> }
    Route {
        path: Vec<ClusterId>, proxy: ProxyId, seq: Seq, floor: Seq, accepted: Stamp,
        first: Option<Place>,
    }
    Place { proxy: ProxyId, seq: Seq, accepted: Stamp }
    Service {
        order: Order, by_key: bool, discard: Discard, max_events: u64, timeout_ms: u64,
        start_time_supported: bool, stop_time_supported: bool, batch_max: u32, pacing_ms: u64,
        weight: u32, urgency: i16, rate: u64, backoff: Backoff, ack_wait_ms: u64,
        max_deliveries: u32, max_in_flight: u32, exclusive: bool, inactivity_ms: u64,
    }
    History { events: u64, bytes: u64, age_ms: u64 }
    Supply {
        priority: i16, timeout_ms: u64, poll_ms: u64, batch_max: u32, weight: u32, urgency: i16,
    }
    Admission {
        best_effort: bool, max_queue_length: u64, max_queue_bytes: u64, reject_new_events: bool,
        discard: Discard, max_consumers: u64, max_suppliers: u64, dedup_ms: u64,
        scheduling: Scheduling, supplier_scheduling: Scheduling, history: History,
    }
}

enums! {
    Way { Export, Import }
    CloudEventError {
        NotJson { 0: String }, Missing { 0: &'static str }, Version { 0: String },
        Attribute { name: String, why: &'static str },
    }
    Value { Bool { 0: bool }, Int { 0: i64 }, Float { 0: f64 }, Text { 0: String } }
    EventError {
        Short { 0: usize }, Version { 0: u8 }, Flags { 0: u8 }, Route, HeaderLength { 0: usize },
        Header { 0: String }, TypeName { 0: usize }, TooLarge { bytes: usize, max: usize },
    }
    PatternError { Empty, TooLong { 0: usize }, BadCharacter { 0: String }, OneColon { 0: String } }
    NameError {
        Empty, TooLong { 0: usize }, BadCharacter { name: String, found: char },
        BadStart { 0: String },
    }
    Outcome { Acked = 0, Filtered = 1, Expired = 2, Discarded = 3, DeadLettered = 4, Skipped = 5 }
    Level { Channel, Admin, Proxy, Event, SupplierAdmin, Lane }
    Property {
        EventReliability = 0, ConnectionReliability = 1, Priority = 2, StartTime = 3, StopTime = 4,
        Timeout = 5, StartTimeSupported = 6, StopTimeSupported = 7, MaxEventsPerConsumer = 8,
        OrderPolicy = 9, DiscardPolicy = 10, MaximumBatchSize = 11, PacingInterval = 12,
        MaxQueueLength = 13, MaxConsumers = 14, MaxSuppliers = 15, RejectNewEvents = 16,
        SchedulingPolicy = 17, SchedulingAging = 18, SchedulingWeight = 19, SchedulingPriority = 20,
        RateLimit = 21, RedeliveryDelay = 22, OrderByKey = 23, AckWait = 24, MaxDeliveries = 25,
        MaxInFlight = 26, MaxQueueBytes = 27, HistoryEvents = 28, HistoryBytes = 29,
        HistoryAge = 30, ExclusiveConsumer = 31, PollInterval = 32, SupplierSchedulingPolicy = 33,
        SupplierSchedulingAging = 34, DedupWindow = 35, InactivityExpiry = 36,
    }
    Domain {
        Number { min: i64, max: i64, unit: &'static str }, Flag,
        Word { 0: &'static [&'static str] }, Backoff,
    }
    QosError {
        BadProperty { 0: String }, BadValue { property: Property, value: String },
        Unavailable { property: Property, level: Level },
    }
    Code {
        BadRequest, VersionMismatch, Unauthorized, WrongCluster, UnknownChannel, UnknownProxy,
        UnknownLane, ChannelExists, ProxyExists, TooManyChannels, TooManyProxies, TooManyLanes,
        ChannelFull, OutOfSequence, LaneFenced, EventTooLarge, AlreadySettled, Overloaded, NoLeader,
        TenureLost, ShuttingDown, Quarantined, StorageFailed, MembershipRefused, NotAllowed,
        UnknownAdmin, AdminExists, TooManyAdmins, InvalidQos, Suspended, LaneExists, Fenced,
        TooManyTypes, Echo, UnknownCluster, ClusterExists, ClusterChanged, UnknownBridge,
        BridgeExists, TooManyBridges, LeaseEnded,
    }
    Order { Fifo, Priority, Deadline }
    Discard { Fifo, Lifo, Priority, Deadline }
    Scheduling { RoundRobin, Weighted, Priority { aging_ms: u64 }, EarliestDeadline }
    Side { Consumer, Supplier }
    Start { New, All, Seq { 0: Seq }, Time { 0: u64 } }
}

traits! {
    Address { Debug, Clone, PartialEq, Eq, Send, Sync }
    Backoff { Debug, Clone, Copy, PartialEq, Eq, Send, Sync, FromStr<Err = ()>, Display }
    Way {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send,
        Sync, Display,
    }
    Leg { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    BridgeWish { Debug, Clone, Default, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Bond { Debug, Clone, Copy, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    CloudDefaults { Debug, Clone, PartialEq, Eq, Send, Sync }
    CloudEventError { Debug, Clone, PartialEq, Eq, Error, Send, Sync }
    DedupKey {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, DeserializeOwned, Send, Sync,
        Display,
    }
    Delay {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, DeserializeOwned,
        Send, Sync,
    }
    Value { Debug, Clone, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    Header { Debug, Clone, Default, PartialEq, Serialize, DeserializeOwned, Send, Sync }
    Event { Debug, Clone, Default, PartialEq, Send, Sync }
    EventQos { Debug, Clone, Copy, Default, PartialEq, Eq, Send, Sync }
    EventBytes { Debug, Clone, PartialEq, Eq, Send, Sync }
    Payload { Debug, Clone, PartialEq, Eq, Send, Sync }
    EventError { Debug, Clone, PartialEq, Eq, Error, Send, Sync }
    EventType {
        Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned,
        Send, Sync, From<TypeRef<'static>>, Display,
    }
    TypeRef<'static> { Debug, Clone, Copy, Default, PartialEq, Eq, Send, Sync }
    TypeId {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync,
    }
    TypePattern {
        Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send, Sync,
        Display, FromStr<Err = PatternError>, TryFrom<String, Error = PatternError>, Into<String>,
    }
    PatternError { Debug, Clone, PartialEq, Eq, Error, Send, Sync }
    Subscription {
        Debug, Clone, Default, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync,
        FromIterator<TypePattern>, Display,
    }
    Interest { Debug, Clone, Default, PartialEq, Eq, Send, Sync }
    ClusterId {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send,
        Sync, Display, Into<String>, TryFrom<String, Error = String>,
    }
    GroupId {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, DeserializeOwned,
        Send, Sync,
    }
    PayloadKey {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    LaneId {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    Opener {
        Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, DeserializeOwned, Send, Sync,
    }
    Member {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    EntryId {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    NodeId {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    ChannelId {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    ProxyId {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    BridgeId {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    Tenure {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    Stamp {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    Lease {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send,
        Sync,
    }
    TokenDigest {
        Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send, Sync,
        Display, Debug, Into<String>, TryFrom<String, Error = String>,
    }
    ChannelPattern {
        Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send, Sync,
        FromStr<Err = ChannelPatternError>, TryFrom<String, Error = ChannelPatternError>,
        Into<String>,
    }
    ChannelPatternError { Debug, Clone, PartialEq, Eq, Error, Send, Sync }
    ChannelSet {
        Debug, Clone, Default, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync,
        FromIterator<ChannelPattern>, FromStr<Err = ChannelPatternError>, Display,
    }
    MemberCluster { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Name {
        Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send, Sync,
        Display, FromStr<Err = NameError>, TryFrom<String, Error = NameError>, Into<String>,
    }
    NameError { Debug, Clone, PartialEq, Eq, Error, Send, Sync }
    OrderKey {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync,
    }
    Outcome {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send,
        Sync, Display,
    }
    Counts { Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
    Level {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send,
        Sync, Display,
    }
    Property {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send,
        Sync, Display, FromStr<Err = QosError>,
    }
    Domain { Debug, Clone, Copy, PartialEq, Eq, Send, Sync, Display }
    Spec { Debug, Clone, Copy, Send, Sync }
    QosError { Debug, Clone, PartialEq, Eq, Error, Send, Sync }
    Qos {
        Debug, Clone, Default, PartialEq, Eq, Send, Sync, From<[(Property, i64); 2]>, Serialize,
        DeserializeOwned,
    }
    SeqRange {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send,
        Sync,
    }
    SeqRanges {
        Debug, Clone, Default, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync,
        FromIterator<Seq>, FromIterator<SeqRange>,
    }
    Code {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeserializeOwned, Send,
        Sync, Display,
    }
    Rejection { Debug, Clone, PartialEq, Eq, Serialize, DeserializeOwned, Error, Send, Sync }
    Route { Debug, Clone, PartialEq, Eq, Send, Sync }
    Place { Debug, Clone, Copy, PartialEq, Eq, Send, Sync }
    Order { Debug, Clone, Copy, Default, PartialEq, Eq, Send, Sync }
    Discard { Debug, Clone, Copy, Default, PartialEq, Eq, Send, Sync }
    Scheduling { Debug, Clone, Copy, Default, PartialEq, Eq, Send, Sync }
    Service { Debug, Clone, Copy, PartialEq, Eq, Send, Sync, Default }
    History { Debug, Clone, Copy, PartialEq, Eq, Send, Sync }
    Supply { Debug, Clone, Copy, PartialEq, Eq, Send, Sync }
    Admission { Debug, Clone, Copy, PartialEq, Eq, Send, Sync, Default }
    Side {
        Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
        DeserializeOwned, Send, Sync, Display,
    }
    Start { Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, DeserializeOwned, Send, Sync }
}

constants! {
    Address::HEADER: &str,
    Backoff::ALLOWED: &str,
    Backoff::NONE: Backoff,
    limits::NAME_BYTES_MAX: usize,
    limits::DEAD_LETTER_SUFFIX: &str,
    limits::DEAD_LETTERS_MAX: u64,
    limits::DEAD_LETTER_BYTES_MAX: u64,
    limits::LETTERS_PER_COMMAND_MAX: u64,
    limits::DEAD_LETTER_REASON_BYTES_MAX: usize,
    limits::ATTEMPTS_TOLD_MAX: u32,
    limits::ATTEMPTS_PER_COMMAND_MAX: u64,
    limits::EVENT_BYTES_MAX: usize,
    limits::EVENT_BYTES_CEILING: usize,
    limits::EVENT_HEADER_BYTES_MAX: usize,
    limits::TYPE_NAME_BYTES_MAX: usize,
    limits::TYPES_PER_CHANNEL_MAX: usize,
    limits::PATTERNS_MAX: usize,
    limits::FRAME_BYTES_MAX: usize,
    limits::PEER_FRAME_BYTES_MAX: usize,
    limits::FRAME_EVENTS_MAX: usize,
    limits::FRAME_BYTES_TARGET: usize,
    limits::LANE_IN_FLIGHT_MAX: usize,
    limits::LANE_SKIPS_MAX: usize,
    limits::LANE_RUNS_MAX: usize,
    limits::LANES_MAX: usize,
    limits::LANE_SPARE_MS: u64,
    limits::LANES_THINNED: usize,
    limits::LANE_IDLE_MS: u64,
    limits::POLL_WAITING_BYTES_MAX: usize,
    limits::POLL_RETRY_MS: u64,
    limits::DEDUP_KEYS_MAX: usize,
    limits::CROSSINGS_MAX: usize,
    limits::FORMER_PROXIES_MAX: usize,
    limits::PEER_SKEW_MS: u64,
    limits::ORIGIN_RUNS_MAX: usize,
    limits::MEMBER_CLUSTERS_MAX: usize,
    limits::SIGHTING_EVERY_MS: u64,
    limits::CLUSTER_REPORT_BYTES_MAX: usize,
    limits::HOPS_MAX: usize,
    limits::BRIDGES_MAX: usize,
    limits::BRIDGE_LEGS_MAX: usize,
    limits::STANDBY_AFTER_MS: u64,
    limits::BRIDGE_NAME_BYTES_MAX: usize,
    limits::CHANNELS_MAX: usize,
    limits::PROXIES_PER_CHANNEL_MAX: usize,
    limits::ADMINS_PER_CHANNEL_MAX: usize,
    limits::BATCH_BYTES_TARGET: usize,
    limits::BATCH_COMMANDS_MAX: usize,
    limits::ENTRIES_IN_FLIGHT_MAX: usize,
    limits::INTAKE_BYTES_MAX: usize,
    limits::INTAKE_QUANTUM_BYTES: usize,
    limits::INTAKE_LANES_TOLD_MAX: usize,
    limits::INTAKE_ITEM_BYTES: usize,
    limits::SESSIONS_MAX: usize,
    limits::HTTP_CONNECTIONS_MAX: usize,
    limits::LANES_PER_SESSION_MAX: usize,
    limits::SESSION_PUBLISH_BYTES_MAX: usize,
    limits::SESSION_STALL_MS: u64,
    limits::SESSION_FAREWELL_MS: u64,
    limits::ADMIN_REQUESTS_MAX: usize,
    limits::CONSUMERS_PER_SESSION_MAX: usize,
    limits::SESSION_FRAMES_MAX: usize,
    limits::CREDIT_EVENTS_MAX: u32,
    limits::CREDIT_BYTES_MAX: u64,
    limits::HISTORY_EVENTS: u64,
    limits::HISTORY_BYTES: u64,
    limits::CHANNEL_BYTES_MAX: u64,
    limits::BEST_EFFORT_BYTES_MAX: u64,
    limits::BEST_EFFORT_EVENTS_MAX: u64,
    limits::BEST_EFFORT_MEMORY_BYTES: u64,
    limits::BEST_EFFORT_EVENT_OVERHEAD: u64,
    limits::ACK_WAIT_MS: u64,
    limits::OWN_PROXY_IDLE_MS: u64,
    limits::HOLDER_RETURN_MS: u64,
    limits::PROXY_IN_FLIGHT: u32,
    limits::NACK_DELAY_MS_MAX: u64,
    limits::SETTLE_EVENTS_MAX: u64,
    limits::DELIVERY_REQUESTS_MAX: usize,
    limits::SIGN_OF_LIFE_MS: u64,
    limits::SLOWEST_BYTES_PER_S: usize,
    limits::SLOWEST_SHARE_BYTES_PER_S: usize,
    limits::SMALL_MESSAGE_BYTES: usize,
    limits::REPAIR_WAIT_MS: u64,
    limits::UNREADABLE_RETRY_MS: u64,
    limits::FETCH_KEYS_MAX: usize,
    limits::FETCH_BYTES_MAX: usize,
    limits::SNAPSHOT_KEYS_MAX: u32,
    limits::SNAPSHOT_PIECE_BYTES: usize,
    limits::SNAPSHOT_PIECE_BYTES_MAX: usize,
    limits::SNAPSHOT_BYTES_PER_S: u64,
    limits::SENDING_LOGS_MAX: u64,
    limits::SNAPSHOT_FREE_BYTES_MIN: u64,
    limits::REPAIR_RETRY_MS: u64,
    limits::SCRUB_BYTES_PER_S: u64,
    limits::SCRUB_PAUSE_MS: u64,
    limits::LANE_SWEEP_MS: u64,
    limits::LANE_SWEEP_MAX: usize,
    limits::CHANNEL_SWEEP_MS: u64,
    limits::PROXY_SWEEP_MAX: usize,
    limits::CHANNEL_SWEEP_MAX: usize,
    limits::PULLS_PER_CONSUMER_MAX: usize,
    limits::SETTLING_RANGES_MAX: usize,
    limits::UNCONFIRMED_RANGES_MAX: usize,
    limits::WAITING_FOR_KEYS_MAX: usize,
    limits::VERDICT_PAUSE_MS: u64,
    limits::VERDICT_PAUSE_MS_MAX: u64,
    limits::RESUME_STARTS_MS: u64,
    limits::FILTER_PAUSE_MS: u64,
    limits::FILTER_RANGES_MAX: usize,
    limits::DISPATCH_EVENTS_MAX: usize,
    limits::DISPATCH_TURN_EVENTS: usize,
    limits::REASON_BYTES_MAX: usize,
    limits::PULL_WAIT_MS_MAX: u64,
    limits::LOG_TAIL_BYTES: usize,
    limits::LOG_TAIL_STRETCH: usize,
    limits::LOG_RECORD_BYTES_MAX: usize,
    limits::LOG_DATABASE_BYTES: u64,
    limits::LOG_STOCK_MAX: usize,
    limits::LOG_STOCK_MS: u64,
    limits::LOG_STOCK_FREE_BYTES_MIN: u64,
    limits::BALLAST_BYTES_MAX: u64,
    limits::ROOM_TO_OPEN_BYTES: u64,
    limits::REGISTER_BYTES_MAX: usize,
    limits::SEGMENT_BYTES_TARGET: usize,
    limits::SEGMENTS_CACHED_BYTES: u64,
    limits::BLOCK_BYTES_MAX: usize,
    limits::LEAVING_BYTES: usize,
    limits::ANTEROOM_BYTES_MAX: u64,
    limits::BLOCKS_READ_BYTES: usize,
    limits::HANDSHAKE_BYTES_MAX: usize,
    limits::TOKEN_BYTES_MAX: usize,
    limits::PEER_NAME_BYTES_MAX: usize,
    limits::MESSAGE_HEAD_BYTES_MAX: usize,
    limits::BACKUPS_MAX: usize,
    limits::BACKUP_IDLE_MS: u64,
    limits::BACKUP_PIECE_BYTES: usize,
    limits::ADMIN_BYTES_MAX: usize,
    OrderKey::HEADER: &str,
    Outcome::ALL: [Outcome; 6],
    QosError::CODES: [&str; 3],
}

#[rustfmt::skip]
mod address_functions {
    use super::*;

    fn of(event: &EventBytes) -> Option<Address> { Address::of(event) }
    fn includes(this: &Address, cluster: &Name) -> bool { Address::includes(this, cluster) }
    fn is_only(this: &Address, cluster: &Name) -> bool { Address::is_only(this, cluster) }
}

#[rustfmt::skip]
mod backoff_functions {
    use super::*;

    fn of_number(number: i64) -> Option<Backoff> { Backoff::of_number(number) }
    const fn number(this: Backoff) -> i64 { Backoff::number(this) }
    fn after(this: Backoff, failures: u32) -> u64 { Backoff::after(this, failures) }
}

#[rustfmt::skip]
mod leg_functions {
    use super::*;

    fn source(this: &Leg) -> &Name { Leg::source(this) }
    fn destination(this: &Leg) -> &Name { Leg::destination(this) }
}

#[rustfmt::skip]
mod bridge_wish_functions {
    use super::*;

    fn proxy_qos(this: &BridgeWish) -> Qos { BridgeWish::proxy_qos(this) }
}

#[rustfmt::skip]
mod event_functions {
    use super::*;

    fn from_cloud_event(json: &[u8]) -> Result<Event, CloudEventError> {
        Event::from_cloud_event(json)
    }
    fn to_cloud_event(this: &Event, defaults: CloudDefaults) -> Map<String, serde_json::Value> {
        Event::to_cloud_event(this, defaults)
    }
    fn of_body(body: impl Into<Bytes>) -> Event { Event::of_body(body) }
    fn encode(this: &Event) -> Result<EventBytes, EventError> { Event::encode(this) }
}

#[rustfmt::skip]
mod dedup_key_functions {
    use super::*;

    fn of(source: &str, id: &str) -> DedupKey { DedupKey::of(source, id) }
    fn read(event: &[u8]) -> Option<DedupKey> { DedupKey::read(event) }
}

#[rustfmt::skip]
mod route_functions {
    use super::*;

    fn read(event: &[u8]) -> Option<Route> { Route::read(event) }
    fn origin(this: &Route) -> ClusterId { Route::origin(this) }
    fn sender(this: &Route) -> ClusterId { Route::sender(this) }
    fn first_place(this: &Route) -> Option<(ClusterId, Place)> { Route::first_place(this) }
    fn passed(this: &Route, cluster: ClusterId) -> bool { Route::passed(this, cluster) }
}

#[rustfmt::skip]
mod order_key_functions {
    use super::*;

    fn read(event: &[u8]) -> OrderKey { OrderKey::read(event) }
    fn of(key: &str) -> OrderKey { OrderKey::of(key) }
    fn is_none(this: OrderKey) -> bool { OrderKey::is_none(this) }
}

#[rustfmt::skip]
mod event_qos_functions {
    use super::*;

    fn read(event: &[u8]) -> EventQos { EventQos::read(event) }
}

#[rustfmt::skip]
mod event_bytes_functions {
    use super::*;

    fn check(bytes: Bytes, max: usize) -> Result<EventBytes, EventError> {
        EventBytes::check(bytes, max)
    }
    fn tells_repeats(event: &[u8]) -> bool { EventBytes::tells_repeats(event) }
    fn dedup_key(this: &EventBytes) -> Option<DedupKey> { EventBytes::dedup_key(this) }
    fn is_routed(this: &EventBytes) -> bool { EventBytes::is_routed(this) }
    fn route(this: &EventBytes) -> Option<Route> { EventBytes::route(this) }
    fn routed(this: &EventBytes, route: &Route) -> EventBytes { EventBytes::routed(this, route) }
    fn unkeyed(this: EventBytes) -> EventBytes { EventBytes::unkeyed(this) }
    fn unrouted(this: &EventBytes) -> EventBytes { EventBytes::unrouted(this) }
    fn undated(this: EventBytes) -> EventBytes { EventBytes::undated(this) }
    fn prioritized(this: EventBytes, priority: i16) -> EventBytes {
        EventBytes::prioritized(this, priority)
    }
    fn having_waited(this: EventBytes, millis: u64) -> EventBytes {
        EventBytes::having_waited(this, millis)
    }
    fn untimed(this: EventBytes) -> EventBytes { EventBytes::untimed(this) }
    fn qos(this: &EventBytes) -> EventQos { EventBytes::qos(this) }
    fn event_type(this: &EventBytes) -> TypeRef<'_> { EventBytes::event_type(this) }
    fn header(this: &EventBytes) -> Result<Header, EventError> { EventBytes::header(this) }
    fn body(this: &EventBytes) -> Bytes { EventBytes::body(this) }
    fn decode(this: &EventBytes) -> Result<Event, EventError> { EventBytes::decode(this) }
    fn as_bytes(this: &EventBytes) -> &Bytes { EventBytes::as_bytes(this) }
    fn len(this: &EventBytes) -> usize { EventBytes::len(this) }
    fn is_empty(this: &EventBytes) -> bool { EventBytes::is_empty(this) }
}

#[rustfmt::skip]
mod type_ref_functions {
    use super::*;

    fn read<'a>(event: &'a [u8]) -> TypeRef<'a> { TypeRef::read(event) }
    fn is_empty(this: &TypeRef<'_>) -> bool { TypeRef::is_empty(this) }
}

#[rustfmt::skip]
mod event_type_functions {
    use super::*;

    fn borrow(this: &EventType) -> TypeRef<'_> { EventType::borrow(this) }
}

#[rustfmt::skip]
mod type_pattern_functions {
    use super::*;

    fn picks(this: &TypePattern, of: TypeRef) -> bool { TypePattern::picks(this, of) }
    fn exact(this: &TypePattern) -> Option<EventType> { TypePattern::exact(this) }
}

#[rustfmt::skip]
mod subscription_functions {
    use super::*;

    fn is_empty(this: &Subscription) -> bool { Subscription::is_empty(this) }
    fn len(this: &Subscription) -> usize { Subscription::len(this) }
    fn wants(this: &Subscription, of: TypeRef) -> bool { Subscription::wants(this, of) }
    fn iter(this: &Subscription) -> impl Iterator<Item = &TypePattern> { Subscription::iter(this) }
    fn change(this: &mut Subscription, add: &[TypePattern], remove: &[TypePattern]) {
        Subscription::change(this, add, remove)
    }
}

#[rustfmt::skip]
mod interest_functions {
    use super::*;

    fn is_whole(this: &Interest) -> bool { Interest::is_whole(this) }
    fn wants(this: &Interest, of: TypeRef) -> bool { Interest::wants(this, of) }
}

#[rustfmt::skip]
mod free_items {
    use super::*;

    fn alias_seq(value: Seq) -> u64 { value }
    fn alias_qos_change(value: QosChange) -> (Property, Option<i64>) { value }
}

#[rustfmt::skip]
mod stamp_functions {
    use super::*;

    fn plus_millis(this: Stamp, millis: u64) -> Stamp { Stamp::plus_millis(this, millis) }
    fn millis_since(this: Stamp, earlier: Stamp) -> u64 { Stamp::millis_since(this, earlier) }
}

#[rustfmt::skip]
mod opener_functions {
    use super::*;

    fn overtakes(this: &Opener, other: Opener) -> bool { Opener::overtakes(this, other) }
}

#[rustfmt::skip]
mod token_digest_functions {
    use super::*;

    fn of_new(random: [u8; 32]) -> (String, TokenDigest) { TokenDigest::of_new(random) }
    fn of(token: &str) -> Option<TokenDigest> { TokenDigest::of(token) }
}

#[rustfmt::skip]
mod channel_set_functions {
    use super::*;

    fn has(this: &ChannelSet, channel: &Name) -> bool { ChannelSet::has(this, channel) }
    fn fits(this: &ChannelSet) -> bool { ChannelSet::fits(this) }
}

#[rustfmt::skip]
mod member_cluster_functions {
    use super::*;

    fn admin(this: &MemberCluster) -> Name { MemberCluster::admin(this) }
    fn has_admin(name: &Name) -> bool { MemberCluster::has_admin(name) }
    fn changed(this: &MemberCluster, other: ClusterId) -> Rejection {
        MemberCluster::changed(this, other)
    }
}

#[rustfmt::skip]
mod name_functions {
    use super::*;

    fn new(text: impl Into<String>) -> Result<Name, NameError> { Name::new(text) }
    fn default_channel() -> Name { Name::default_channel() }
    fn default_admin() -> Name { Name::default_admin() }
    fn own(client: u64, consumer: u32) -> Name { Name::own(client, consumer) }
    fn is_own(this: &Name) -> bool { Name::is_own(this) }
    fn dead_letter(this: &Name) -> Name { Name::dead_letter(this) }
    fn as_str(this: &Name) -> &str { Name::as_str(this) }
}

#[rustfmt::skip]
mod outcome_functions {
    use super::*;

    fn as_str(this: Outcome) -> &'static str { Outcome::as_str(this) }
}

#[rustfmt::skip]
mod counts_functions {
    use super::*;

    fn add(this: &mut Counts, outcome: Outcome, n: u64) { Counts::add(this, outcome, n) }
    fn get(this: &Counts, outcome: Outcome) -> u64 { Counts::get(this, outcome) }
    fn total(this: &Counts) -> u64 { Counts::total(this) }
}

#[rustfmt::skip]
mod property_functions {
    use super::*;

    fn all() -> &'static [Spec] { Property::all() }
    fn spec(this: Property) -> &'static Spec { Property::spec(this) }
}

#[rustfmt::skip]
mod domain_functions {
    use super::*;

    fn holds(this: Domain, value: i64) -> bool { Domain::holds(this, value) }
    fn show(this: Domain, value: i64) -> String { Domain::show(this, value) }
}

#[rustfmt::skip]
mod qos_functions {
    use super::*;

    fn is_empty(this: &Qos) -> bool { Qos::is_empty(this) }
    fn get(this: &Qos, property: Property) -> Option<i64> { Qos::get(this, property) }
    fn set(this: &mut Qos, property: Property, value: Option<i64>) {
        Qos::set(this, property, value)
    }
    fn parse(property: Property, value: &str) -> Result<Option<i64>, QosError> {
        Qos::parse(property, value)
    }
    fn iter(this: &Qos) -> impl Iterator<Item = (Property, i64)> { Qos::iter(this) }
    fn check(this: &Qos, level: Level) -> Vec<QosError> { Qos::check(this, level) }
    fn change(this: &mut Qos, changes: &[QosChange]) { Qos::change(this, changes) }
    fn resolve(levels: &[&Qos], property: Property) -> i64 { Qos::resolve(levels, property) }
}

#[rustfmt::skip]
mod seq_range_functions {
    use super::*;

    fn one(seq: Seq) -> SeqRange { SeqRange::one(seq) }
    fn len(this: &SeqRange) -> u64 { SeqRange::len(this) }
    fn is_empty(this: &SeqRange) -> bool { SeqRange::is_empty(this) }
}

#[rustfmt::skip]
mod seq_ranges_functions {
    use super::*;

    fn new() -> SeqRanges { SeqRanges::new() }
    fn insert(this: &mut SeqRanges, seq: Seq) { SeqRanges::insert(this, seq) }
    fn insert_range(this: &mut SeqRanges, range: SeqRange) { SeqRanges::insert_range(this, range) }
    fn insert_all(this: &mut SeqRanges, others: &SeqRanges) { SeqRanges::insert_all(this, others) }
    fn remove_range(this: &mut SeqRanges, range: SeqRange) { SeqRanges::remove_range(this, range) }
    fn remove_all(this: &mut SeqRanges, others: &SeqRanges) { SeqRanges::remove_all(this, others) }
    fn next_near(this: &SeqRanges, seq: Seq, near: &mut usize) -> Option<SeqRange> {
        SeqRanges::next_near(this, seq, near)
    }
    fn overlap(this: &SeqRanges, range: SeqRange) -> impl Iterator<Item = SeqRange> {
        SeqRanges::overlap(this, range)
    }
    fn within(this: &SeqRanges, range: SeqRange) -> SeqRanges { SeqRanges::within(this, range) }
    fn first(this: &SeqRanges) -> Option<Seq> { SeqRanges::first(this) }
    fn iter(this: &SeqRanges) -> impl Iterator<Item = SeqRange> + Clone { SeqRanges::iter(this) }
    fn contains(this: &SeqRanges, seq: Seq) -> bool { SeqRanges::contains(this, seq) }
    fn next_from(this: &SeqRanges, seq: Seq) -> Option<Seq> { SeqRanges::next_from(this, seq) }
    fn last_upto(this: &SeqRanges, seq: Seq) -> Option<Seq> { SeqRanges::last_upto(this, seq) }
    fn around(this: &SeqRanges, seq: Seq) -> Option<SeqRange> { SeqRanges::around(this, seq) }
    fn count(this: &SeqRanges) -> u64 { SeqRanges::count(this) }
    fn range_count(this: &SeqRanges) -> usize { SeqRanges::range_count(this) }
    fn is_empty(this: &SeqRanges) -> bool { SeqRanges::is_empty(this) }
}

#[rustfmt::skip]
mod code_functions {
    use super::*;

    fn as_str(this: Code) -> &'static str { Code::as_str(this) }
    fn retryable(this: Code) -> bool { Code::retryable(this) }
}

#[rustfmt::skip]
mod rejection_functions {
    use super::*;

    fn new(code: Code, message: impl Into<String>) -> Rejection { Rejection::new(code, message) }
    fn hint(this: Rejection, hint: impl Into<String>) -> Rejection { Rejection::hint(this, hint) }
    fn fenced(proxy: ProxyId, named: u64, current: u64) -> Rejection {
        Rejection::fenced(proxy, named, current)
    }
    fn out_of_sequence(sequence: u64, expected: u64) -> Rejection {
        Rejection::out_of_sequence(sequence, expected)
    }
}

#[rustfmt::skip]
mod service_functions {
    use super::*;

    fn new(proxy: &Qos, admin: &Qos, channel: &Qos) -> Service {
        Service::new(proxy, admin, channel)
    }
    fn acts_alone(this: &Service) -> bool { Service::acts_alone(this) }
}

#[rustfmt::skip]
mod supply_functions {
    use super::*;

    fn new(lane: &Qos, admin: &Qos, channel: &Qos) -> Supply { Supply::new(lane, admin, channel) }
}

#[rustfmt::skip]
mod admission_functions {
    use super::*;

    fn events_max(this: &Admission) -> u64 { Admission::events_max(this) }
    fn new(channel: &Qos) -> Admission { Admission::new(channel) }
}

#[rustfmt::skip]
mod side_functions {
    use super::*;

    fn admin_level(this: Side) -> Level { Side::admin_level(this) }
}
