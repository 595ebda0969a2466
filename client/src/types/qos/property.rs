//! The QoS properties of release 0.1.0. This enum and its table do not grow: see `key.rs`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

#[cfg(doc)]
use super::QosKey;
use super::{Domain, Level, QosError};
use crate::types::{RedeliveryDelays, limits, parse};

/// A QoS property of release 0.1.0. [`Property::spec`] gives its range, default and levels.
/// Later properties are constants of [`QosKey`].
///
/// The numeric values are stored on disk and must never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum Property {
    /// Whether events are replicated to disk (`persistent`) or kept in the leader's memory
    /// (`best_effort`).
    EventReliability = 0,
    /// Whether proxies survive restarts. Only `persistent` is supported.
    ConnectionReliability = 1,
    /// The priority of events; greater is more urgent.
    Priority = 2,
    /// The earliest delivery time of an event.
    StartTime = 3,
    /// The expiry time of an event.
    StopTime = 4,
    /// The time from an event's acceptance to its expiry.
    Timeout = 5,
    /// Whether a proxy honours start times.
    StartTimeSupported = 6,
    /// Whether a proxy honours the stop times and timeouts of events.
    StopTimeSupported = 7,
    /// The number of unsettled events beyond which a proxy discards some.
    MaxEventsPerConsumer = 8,
    /// The order in which a proxy delivers events.
    OrderPolicy = 9,
    /// Which event is discarded when a queue is over its limit.
    DiscardPolicy = 10,
    /// The most events in one delivery batch or one poll.
    MaximumBatchSize = 11,
    /// How long a proxy collects events into a batch.
    PacingInterval = 12,
    /// The limit on a channel's pending events.
    MaxQueueLength = 13,
    /// The limit on a channel's durable proxies plus plain subscribers.
    MaxConsumers = 14,
    /// The limit on suppliers connected to a channel or supplier admin.
    MaxSuppliers = 15,
    /// Whether a channel at `max_queue_length` refuses publishes instead of discarding events.
    RejectNewEvents = 16,
    /// How a channel chooses the next proxy to serve.
    SchedulingPolicy = 17,
    /// The waiting time that raises a proxy's scheduling priority by 1.
    SchedulingAging = 18,
    /// The share of a proxy or lane under weighted scheduling.
    SchedulingWeight = 19,
    /// The priority of a proxy or lane under priority scheduling.
    SchedulingPriority = 20,
    /// The most deliveries per second of a proxy.
    RateLimit = 21,
    /// The delays before a failed event is redelivered.
    RedeliveryDelay = 22,
    /// Whether events with the same ordering key are delivered one at a time.
    OrderByKey = 23,
    /// The lease of a delivery: an event that is not settled in this time is redelivered.
    AckWait = 24,
    /// The number of failed deliveries that dead-letters an event.
    MaxDeliveries = 25,
    /// The limit on a proxy's events that are delivered or awaiting redelivery.
    MaxInFlight = 26,
    /// The limit on a channel's pending bytes.
    MaxQueueBytes = 27,
    /// How many of its newest events a channel retains after they are settled.
    HistoryEvents = 28,
    /// The limit on that history in bytes.
    HistoryBytes = 29,
    /// The limit on that history by age.
    HistoryAge = 30,
    /// Whether one client of a proxy receives all events while the others stand by.
    ExclusiveConsumer = 31,
    /// The interval between polls of a pull supplier.
    PollInterval = 32,
    /// How a channel chooses the next lane to serve.
    SupplierSchedulingPolicy = 33,
    /// The waiting time that raises a lane's scheduling priority by 1.
    SupplierSchedulingAging = 34,
    /// How long a channel remembers the dedup key of an event.
    DedupWindow = 35,
    /// How long a proxy may be without a client before it is deleted.
    InactivityExpiry = 36,
}

/// The definition of a QoS property.
#[derive(Debug, Clone, Copy)]
pub struct Spec {
    /// The property that is defined.
    pub property: Property,
    /// The name in JSON and on the command line.
    pub name: &'static str,
    /// The name in the style of the OMG specification.
    pub omg: &'static str,
    /// The accepted values.
    pub domain: Domain,
    /// The value that applies when no level sets one.
    pub default: i64,
    /// The levels at which the property can be set.
    pub levels: &'static [Level],
    /// A one-sentence description.
    pub meaning: &'static str,
}

const RELIABILITY: Domain = Domain::Word(&["persistent", "best_effort"]);
const CONNECTIONS: Domain = Domain::Word(&["persistent"]);
const ORDERS: Domain = Domain::Word(&["any", "fifo", "priority", "deadline"]);
const DISCARDS: Domain = Domain::Word(&["any", "fifo", "lifo", "priority", "deadline"]);
const SCHEDULES: Domain =
    Domain::Word(&["round_robin", "weighted", "priority", "earliest_deadline"]);
/// The longest duration of a property, in milliseconds: 49 days.
const SPAN_MS: i64 = u32::MAX as i64;
/// The latest time of a property, in milliseconds since the Unix epoch: the year 9999.
const MOMENT_MS: i64 = 253_402_300_799_999;
const COUNT_MAX: i64 = 1 << 40;
const BYTES_MAX: i64 = 1 << 50;
/// Ten years in milliseconds.
const AGE_MS: i64 = 315_360_000_000;

pub(super) const CHANNEL: &[Level] = &[Level::Channel];
const EVENT: &[Level] = &[Level::Event];
const CONSUMERS: &[Level] = &[Level::Admin, Level::Proxy];
const SERVED: &[Level] = &[Level::Admin, Level::Proxy, Level::SupplierAdmin, Level::Lane];
const SUPPLIERS: &[Level] = &[Level::Channel, Level::SupplierAdmin, Level::Lane];
/// The levels of a property that events inherit from their supplier.
const SUPPLIED: &[Level] = &[Level::Channel, Level::SupplierAdmin, Level::Lane, Level::Event];
pub(super) const ABOVE_EVENT: &[Level] = &[Level::Channel, Level::Admin, Level::Proxy];

pub(super) const fn number(min: i64, max: i64, unit: &'static str) -> Domain {
    Domain::Number { min, max, unit }
}

macro_rules! table {
    ($($property:ident $name:literal $omg:literal, $domain:expr, default $default:expr, $levels:expr, $meaning:literal;)*) => {
        const TABLE: &[Spec] = &[$(Spec {
            property: Property::$property,
            name: $name,
            omg: $omg,
            domain: $domain,
            default: $default,
            levels: $levels,
            meaning: $meaning,
        }),*];
    };
}

table! {
    EventReliability "event_reliability" "EventReliability", RELIABILITY, default 0, CHANNEL,
        "persistent: an accepted event is on the disks of a majority; best_effort: in the leader's memory alone, lost with it";
    ConnectionReliability "connection_reliability" "ConnectionReliability", CONNECTIONS, default 0, ABOVE_EVENT,
        "a proxy survives every restart, and so does what it waits for, but for events of best-effort channels";
    Priority "priority" "Priority", number(-32_767, 32_767, ""), default 0, SUPPLIED,
        "greater is more urgent; an event with priority 0 takes that of its lane, supplier admin or channel";
    StartTime "start_time" "StartTime", number(0, MOMENT_MS, "ms since 1970"), default 0, EVENT,
        "not delivered before this moment";
    StopTime "stop_time" "StopTime", number(0, MOMENT_MS, "ms since 1970"), default 0, EVENT,
        "expires at this moment; 0: never";
    Timeout "timeout" "Timeout", number(0, SPAN_MS, "ms"), default 0, &[Level::Channel, Level::Admin, Level::Proxy, Level::SupplierAdmin, Level::Lane, Level::Event],
        "expires so long after it was accepted; 0: never";
    StartTimeSupported "start_time_supported" "StartTimeSupported", Domain::Flag, default 1, ABOVE_EVENT,
        "whether start times of events are heeded";
    StopTimeSupported "stop_time_supported" "StopTimeSupported", Domain::Flag, default 1, ABOVE_EVENT,
        "whether stop times and timeouts that events have from their supplier or channel are heeded";
    MaxEventsPerConsumer "max_events_per_consumer" "MaxEventsPerConsumer", number(0, COUNT_MAX, "events"), default 0, ABOVE_EVENT,
        "unsettled events of one proxy beyond which its discard policy acts; 0: no limit";
    OrderPolicy "order_policy" "OrderPolicy", ORDERS, default 0, ABOVE_EVENT,
        "which event goes first; any: as fifo";
    DiscardPolicy "discard_policy" "DiscardPolicy", DISCARDS, default 0, ABOVE_EVENT,
        "which event goes when there are too many; any: as fifo, the oldest";
    MaximumBatchSize "maximum_batch_size" "MaximumBatchSize", number(1, limits::FRAME_EVENTS_MAX as i64, "events"), default limits::FRAME_EVENTS_MAX as i64, &[Level::Channel, Level::Admin, Level::Proxy, Level::SupplierAdmin, Level::Lane],
        "most events handed over at once, or asked of a supplier that is polled";
    PacingInterval "pacing_interval" "PacingInterval", number(0, 3_600_000, "ms"), default 0, ABOVE_EVENT,
        "events are collected so long into a batch, unless it is full before; 0: they go at once";
    MaxQueueLength "max_queue_length" "MaxQueueLength", number(0, COUNT_MAX, "events"), default 0, CHANNEL,
        "events of the channel that some proxy waits for; 0: no limit but that of bytes";
    MaxConsumers "max_consumers" "MaxConsumers", number(0, limits::PROXIES_PER_CHANNEL_MAX as i64, "consumers"), default 0, CHANNEL,
        "durable proxies of the channel and its plain subscribers together; 0: no limit of its own";
    MaxSuppliers "max_suppliers" "MaxSuppliers", number(0, limits::LANES_MAX as i64, "suppliers"), default 0, &[Level::Channel, Level::SupplierAdmin],
        "suppliers connected at a time to the channel, or to the supplier admin; 0: any number";
    RejectNewEvents "reject_new_events" "RejectNewEvents", Domain::Flag, default 1, CHANNEL,
        "at max_queue_length: whether new events are refused, or the discard policy of the channel acts";
    SchedulingPolicy "scheduling_policy" "SchedulingPolicy", SCHEDULES, default 0, CHANNEL,
        "which proxy is served next when there is more to do than at once";
    SchedulingAging "scheduling_aging" "SchedulingAging", number(0, 3_600_000, "ms"), default 1000, CHANNEL,
        "under priority: a proxy rises by 1 for each such span that it waits; 0: never";
    SchedulingWeight "scheduling_weight" "SchedulingWeight", number(1, 1000, ""), default 1, SERVED,
        "under weighted: the share of a proxy or lane against others";
    SchedulingPriority "scheduling_priority" "SchedulingPriority", number(-32_767, 32_767, ""), default 0, SERVED,
        "under priority: the priority of a proxy or lane against others";
    RateLimit "rate_limit" "RateLimit", number(0, 1_000_000_000, "events per second"), default 0, ABOVE_EVENT,
        "most events delivered in a second, redeliveries included; 0: no limit";
    RedeliveryDelay "redelivery_delay" "RedeliveryDelay", Domain::Backoff, default RedeliveryDelays::NONE.number(), ABOVE_EVENT,
        "pauses before an event goes again, after its first failure, the second and so on; the last holds for all after it";
    OrderByKey "order_by_key" "OrderByKey", Domain::Flag, default 0, ABOVE_EVENT,
        "whether an event waits until the one before it with the same key is settled, whoever of the proxy's clients has that";
    AckWait "ack_wait" "AckWait", number(1, 86_400_000, "ms"), default limits::ACK_WAIT_MS as i64, ABOVE_EVENT,
        "lease of a delivery: not settled by then, the event goes again";
    MaxDeliveries "max_deliveries" "MaxDeliveries", number(0, 1_000_000, "deliveries"), default 0, ABOVE_EVENT,
        "after so many failed deliveries an event is a dead letter; 0: no limit";
    MaxInFlight "max_in_flight" "MaxInFlight", number(1, limits::CREDIT_EVENTS_MAX as i64, "events"), default limits::PROXY_IN_FLIGHT as i64, ABOVE_EVENT,
        "events of a proxy that are out or wait to go again, over all its clients";
    MaxQueueBytes "max_queue_bytes" "MaxQueueBytes", number(1, BYTES_MAX, "bytes"), default limits::CHANNEL_BYTES_MAX as i64, CHANNEL,
        "bytes of events that some proxy waits for; at the limit publishes are refused";
    HistoryEvents "history_events" "HistoryEvents", number(0, COUNT_MAX, "events"), default limits::HISTORY_EVENTS as i64, CHANNEL,
        "newest events kept whoever has settled them";
    HistoryBytes "history_bytes" "HistoryBytes", number(0, BYTES_MAX, "bytes"), default limits::HISTORY_BYTES as i64, CHANNEL,
        "the same in bytes; whichever limit comes first counts";
    HistoryAge "history_age" "HistoryAge", number(0, AGE_MS, "ms"), default 0, CHANNEL,
        "events older than this leave the history, whatever the other limits say; 0: no limit";
    ExclusiveConsumer "exclusive_consumer" "ExclusiveConsumer", Domain::Flag, default 0, CONSUMERS,
        "whether one of the proxy's clients gets all events, and the others stand by";
    PollInterval "poll_interval" "PollInterval", number(1, 3_600_000, "ms"), default 100, SUPPLIERS,
        "a supplier that is polled is asked so often, and at once again while it gives as many events as asked for";
    SupplierSchedulingPolicy "supplier_scheduling_policy" "SupplierSchedulingPolicy", SCHEDULES, default 0, CHANNEL,
        "which lane is served next when more comes in than goes into the log at once";
    SupplierSchedulingAging "supplier_scheduling_aging" "SupplierSchedulingAging", number(0, 3_600_000, "ms"), default 1000, CHANNEL,
        "under priority: a lane rises by 1 for each such span that it waits; 0: never";
    DedupWindow "dedup_window" "DedupWindow", number(0, 3_600_000, "ms"), default 120_000, CHANNEL,
        "a repeat of an event with the same id is no new event for so long after it, among the latest dedup_ids; 0: it is";
    InactivityExpiry "inactivity_expiry" "InactivityExpiry", number(0, AGE_MS, "ms"), default 0, ABOVE_EVENT,
        "a proxy without a client for so long is deleted; 0: never";
}

impl Property {
    /// The definitions of the variants, in numeric order. [`QosKey::all`] lists every property.
    pub fn all() -> &'static [Spec] {
        TABLE
    }

    /// The definition of this property.
    pub fn spec(self) -> &'static Spec {
        &TABLE[self as usize]
    }
}

impl fmt::Display for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.spec().name)
    }
}

/// Parses the property's name or its OMG name, ignoring letter case and separators.
impl FromStr for Property {
    type Err = QosError;

    fn from_str(text: &str) -> Result<Property, QosError> {
        let found = TABLE.iter().find(|spec| parse::spells(text, spec.omg));
        found.map(|spec| spec.property).ok_or_else(|| QosError::BadProperty(text.to_string()))
    }
}
