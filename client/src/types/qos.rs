//! Quality of service (QoS): the properties of OMG Notification Service 1.1, §2.5, followed by
//! Aqueduct's own, which start at `SchedulingPolicy`.
//!
//! A property is set at a [`Level`] and inherited by the levels below that do not set it. The table
//! behind [`Property::spec`] is the only source of names, ranges, defaults and levels. A test
//! compares docs/QOS.md with it.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use thiserror::Error;

use super::{RedeliveryDelays, limits, parse};

/// A level at which a QoS property can be set. Lower levels inherit from higher ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// The channel, above all other levels.
    Channel,
    /// A consumer admin: a group of proxies (OMG ConsumerAdmin).
    Admin,
    /// A proxy, which serves one consumer or several competing ones (OMG SupplierProxy).
    Proxy,
    /// The header of a single event.
    Event,
    /// A supplier admin: a group of lanes (OMG SupplierAdmin).
    SupplierAdmin,
    /// A lane, which serves one supplier (OMG ConsumerProxy).
    Lane,
}

/// A QoS property. [`Property::spec`] gives its range, default and levels.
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

/// The values that a property accepts. Every value is represented as an `i64`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Domain {
    /// An integer in an inclusive range.
    Number {
        /// The smallest value.
        min: i64,
        /// The greatest value.
        max: i64,
        /// The unit, such as `ms` or `bytes`; may be empty.
        unit: &'static str,
    },
    /// A boolean, represented as 0 or 1.
    Flag,
    /// One of these keywords, represented by its index.
    Word(&'static [&'static str]),
    /// A list of delays, represented by [`RedeliveryDelays::number`].
    Backoff,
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

const CHANNEL: &[Level] = &[Level::Channel];
const EVENT: &[Level] = &[Level::Event];
const CONSUMERS: &[Level] = &[Level::Admin, Level::Proxy];
const SERVED: &[Level] = &[Level::Admin, Level::Proxy, Level::SupplierAdmin, Level::Lane];
const SUPPLIERS: &[Level] = &[Level::Channel, Level::SupplierAdmin, Level::Lane];
/// The levels of a property that events inherit from their supplier.
const SUPPLIED: &[Level] = &[Level::Channel, Level::SupplierAdmin, Level::Lane, Level::Event];
const ABOVE_EVENT: &[Level] = &[Level::Channel, Level::Admin, Level::Proxy];

const fn number(min: i64, max: i64, unit: &'static str) -> Domain {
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
        "a repeat of an event with the same id is no new event for so long after it, among the latest 10,000; 0: it is";
    InactivityExpiry "inactivity_expiry" "InactivityExpiry", number(0, AGE_MS, "ms"), default 0, ABOVE_EVENT,
        "a proxy without a client for so long is deleted; 0: never";
}

impl Property {
    /// The definitions of all properties, in numeric order.
    pub fn all() -> &'static [Spec] {
        TABLE
    }

    /// The definition of this property.
    pub fn spec(self) -> &'static Spec {
        &TABLE[self as usize]
    }

    fn of_number(number: u8) -> Option<Property> {
        TABLE.get(usize::from(number)).map(|spec| spec.property)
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

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Level::Channel => "channel",
            Level::Admin => "admin",
            Level::Proxy => "proxy",
            Level::Event => "event",
            Level::SupplierAdmin => "supplier admin",
            Level::Lane => "lane",
        })
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Domain::Number { min, max, unit } => {
                write!(f, "{min} to {max}")?;
                if unit.is_empty() { Ok(()) } else { write!(f, " {unit}") }
            }
            Domain::Flag => f.write_str("true, false"),
            Domain::Word(words) => f.write_str(&words.join(", ")),
            Domain::Backoff => f.write_str(RedeliveryDelays::ALLOWED),
        }
    }
}

impl Domain {
    /// Whether `value` is in the domain.
    pub fn holds(self, value: i64) -> bool {
        match self {
            Domain::Number { min, max, .. } => (min..=max).contains(&value),
            Domain::Flag => value == 0 || value == 1,
            Domain::Word(words) => usize::try_from(value).is_ok_and(|place| place < words.len()),
            Domain::Backoff => RedeliveryDelays::of_number(value).is_some(),
        }
    }

    /// Formats `value` in the syntax that [`Qos::parse`] accepts.
    pub fn show(self, value: i64) -> String {
        match self {
            Domain::Number { .. } => value.to_string(),
            Domain::Flag => (value != 0).to_string(),
            Domain::Word(words) => {
                let word = usize::try_from(value).ok().and_then(|place| words.get(place));
                word.map_or_else(|| value.to_string(), |word| (*word).to_string())
            }
            Domain::Backoff => {
                RedeliveryDelays::of_number(value).unwrap_or(RedeliveryDelays::NONE).to_string()
            }
        }
    }

    fn read(self, text: &str) -> Option<i64> {
        match self {
            Domain::Number { unit: "ms", .. } => parse::millis(text).ok()?.try_into().ok(),
            Domain::Number { unit: "bytes", .. } => parse::size(text).ok()?.try_into().ok(),
            Domain::Number { .. } => text.trim().parse().ok(),
            Domain::Flag => parse::flag(text).ok().map(i64::from),
            Domain::Word(words) => {
                // OMG writes `PriorityOrder` for `priority`.
                let is_spelled = |word: &&str| {
                    parse::spells(text, word) || parse::spells(text, &format!("{word}_order"))
                };
                words.iter().position(is_spelled).map(|place| place as i64)
            }
            Domain::Backoff => text.parse().ok().map(RedeliveryDelays::number),
        }
    }
}

/// The error for an invalid QoS setting. The codes follow OMG's `QoSError_code`.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum QosError {
    /// No property has this name.
    #[error("bad_property: there is no property '{0}'; `qos properties` lists them")]
    BadProperty(String),
    /// `value` is outside the domain of `property`.
    #[error("bad_value: {property} cannot be '{value}'; allowed: {}", property.spec().domain)]
    BadValue { property: Property, value: String },
    /// `property` cannot be set at `level`.
    #[error(
        "unavailable_property: {property} is not set on {}; set it on {}",
        article(*level), levels(*property)
    )]
    Unavailable { property: Property, level: Level },
}

impl QosError {
    /// The codes that the error messages start with.
    pub const CODES: [&str; 3] = ["bad_property", "bad_value", "unavailable_property"];
}

fn article(level: Level) -> String {
    let article = if matches!(level, Level::Admin | Level::Event) { "an" } else { "a" };
    format!("{article} {level}")
}

fn levels(property: Property) -> String {
    let levels: Vec<String> = property.spec().levels.iter().map(|l| article(*l)).collect();
    levels.join(", ")
}

/// A property and its new value. `None` unsets the property, so that it is inherited again.
pub type QosChange = (Property, Option<i64>);

/// The QoS properties set at one level. Properties that are not set are inherited.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Qos(BTreeMap<Property, i64>);

impl Qos {
    /// Whether no property is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The value set at this level, if any. [`Domain`] describes how values are represented.
    pub fn get(&self, property: Property) -> Option<i64> {
        self.0.get(&property).copied()
    }

    /// Sets a property, or unsets it with `None`. [`Qos::check`] validates the value.
    pub fn set(&mut self, property: Property, value: Option<i64>) {
        match value {
            Some(value) => self.0.insert(property, value),
            None => self.0.remove(&property),
        };
    }

    /// Parses and validates a value for `property`. The word `inherit` yields `None`.
    pub fn parse(property: Property, value: &str) -> Result<Option<i64>, QosError> {
        if parse::spells(value, "inherit") {
            return Ok(None);
        }
        let bad = || QosError::BadValue { property, value: value.to_string() };
        let domain = property.spec().domain;
        domain.read(value).filter(|v| domain.holds(*v)).map(Some).ok_or_else(bad)
    }

    /// The properties that are set, in numeric order.
    pub fn iter(&self) -> impl Iterator<Item = (Property, i64)> + '_ {
        self.0.iter().map(|(property, value)| (*property, *value))
    }

    /// Returns an error for each setting that is invalid at `level`.
    pub fn check(&self, level: Level) -> Vec<QosError> {
        let check = |(property, value): (Property, i64)| {
            let spec = property.spec();
            if !spec.levels.contains(&level) {
                return Some(QosError::Unavailable { property, level });
            }
            let bad = !spec.domain.holds(value);
            bad.then(|| QosError::BadValue { property, value: value.to_string() })
        };
        self.iter().filter_map(check).collect()
    }

    /// Applies each change with [`Qos::set`].
    pub fn change(&mut self, changes: &[QosChange]) {
        changes.iter().for_each(|(property, value)| self.set(*property, *value));
    }

    /// The effective value of `property`: the first one set in `levels`, which lists the lowest
    /// level first, or else the default.
    pub fn resolve(levels: &[&Qos], property: Property) -> i64 {
        let set = levels.iter().find_map(|qos| qos.get(property));
        set.unwrap_or(property.spec().default)
    }
}

impl<const N: usize> From<[(Property, i64); N]> for Qos {
    fn from(set: [(Property, i64); N]) -> Qos {
        Qos(set.into())
    }
}

/// Human-readable formats use names and keywords. Binary formats, as on disk, use numbers.
impl Serialize for Qos {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return serializer.collect_map(self.iter().map(|(p, value)| (p as u8, value)));
        }
        serializer.collect_map(self.iter().map(|(p, value)| (p.spec().name, JsonOutput(p, value))))
    }
}

/// Serializes a value for JSON as a number, a boolean or a keyword.
struct JsonOutput(Property, i64);

impl Serialize for JsonOutput {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0.spec().domain {
            Domain::Number { .. } => serializer.serialize_i64(self.1),
            Domain::Flag => serializer.serialize_bool(self.1 != 0),
            word => serializer.serialize_str(&word.show(self.1)),
        }
    }
}

/// A value as JSON may give it.
#[derive(Deserialize)]
#[serde(untagged)]
enum JsonInput {
    Flag(bool),
    Number(i64),
    Word(String),
}

impl<'de> Deserialize<'de> for Qos {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Qos, D::Error> {
        if deserializer.is_human_readable() {
            let named = BTreeMap::<String, JsonInput>::deserialize(deserializer)?;
            let entries = named.into_iter().map(|(name, read)| {
                let property = name.parse::<Property>()?;
                let text = match read {
                    JsonInput::Flag(flag) => flag.to_string(),
                    JsonInput::Number(number) => number.to_string(),
                    JsonInput::Word(word) => word,
                };
                Ok((property, Qos::parse(property, &text)?))
            });
            let entries: Result<Vec<_>, QosError> = entries.collect();
            let set = entries.map_err(de::Error::custom)?;
            return Ok(Qos(set.into_iter().filter_map(|(p, value)| Some((p, value?))).collect()));
        }
        let numbered = BTreeMap::<u8, i64>::deserialize(deserializer)?;
        let entries = numbered
            .into_iter()
            .map(|(number, value)| Property::of_number(number).map(|property| (property, value)));
        let entries: Option<BTreeMap<_, _>> = entries.collect();
        // The receiver validates the values.
        entries
            .map(Qos)
            .ok_or_else(|| de::Error::custom("a QoS property that this build does not know"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::effective_qos::{Order, ProxyQos};

    #[test]
    fn the_table_is_in_the_order_of_numbers_and_its_defaults_are_allowed() {
        for (number, spec) in TABLE.iter().enumerate() {
            assert_eq!(spec.property as usize, number);
            assert!(spec.domain.holds(spec.default), "{}", spec.name);
            assert_eq!(spec.omg.parse(), Ok(spec.property));
            assert_eq!(spec.name.parse(), Ok(spec.property));
        }
    }

    #[test]
    fn the_narrowest_level_that_says_something_counts() {
        let mut levels = [Qos::default(), Qos::default(), Qos::default()];
        let order = |[proxy, admin, channel]: &[Qos; 3]| ProxyQos::new(proxy, admin, channel).order;
        assert_eq!(order(&levels), Order::Fifo);
        levels[2].set(Property::OrderPolicy, Some(2));
        assert_eq!(order(&levels), Order::Priority);
        levels[0].set(Property::OrderPolicy, Some(3));
        assert_eq!(order(&levels), Order::Deadline);
        levels[0].set(Property::OrderPolicy, None);
        levels[1].set(Property::OrderPolicy, Some(0));
        assert_eq!(order(&levels), Order::Fifo);
    }

    #[test]
    fn what_is_wrong_is_said_with_what_would_be_right() {
        let said = |property, value| Qos::parse(property, value).unwrap_err().to_string();
        let words = said(Property::OrderPolicy, "random");
        assert!(words.contains("bad_value") && words.contains("any, fifo, priority, deadline"));
        assert!(said(Property::Priority, "40000").contains("-32767 to 32767"));
        assert!("Colour".parse::<Property>().unwrap_err().to_string().contains("bad_property"));
        let mut qos = Qos::default();
        qos.set(Property::MaxQueueLength, Some(5));
        qos.set(Property::PacingInterval, Some(-1));
        qos.set(Property::StopTimeSupported, Some(2));
        let said: Vec<String> = qos.check(Level::Proxy).iter().map(ToString::to_string).collect();
        assert!(said[0].contains("stop_time_supported cannot be '2'"), "{said:?}");
        assert!(said[1].contains("pacing_interval") && said[1].contains("bad_value"), "{said:?}");
        assert!(said[2].contains("unavailable_property") && said[2].contains("a channel"));
    }

    #[test]
    fn json_has_names_and_words_and_the_log_has_numbers() {
        let mut qos = Qos::default();
        qos.set(Property::OrderPolicy, Some(2));
        qos.set(Property::RejectNewEvents, Some(0));
        qos.set(Property::Priority, Some(-3));
        let json = serde_json::to_string(&qos).unwrap();
        assert_eq!(json, r#"{"priority":-3,"order_policy":"priority","reject_new_events":false}"#);
        assert_eq!(serde_json::from_str::<Qos>(&json).unwrap(), qos);
        let bytes = postcard::to_stdvec(&qos).unwrap();
        assert_eq!(bytes, [3, 2, 5, 9, 4, 16, 0]);
        assert_eq!(postcard::from_bytes::<Qos>(&bytes).unwrap(), qos);
        assert!(postcard::from_bytes::<Qos>(&[1, 200, 0]).is_err());
        let wrong = serde_json::from_str::<Qos>(r#"{"priority":"high"}"#).unwrap_err();
        assert!(wrong.to_string().contains("-32767 to 32767"), "{wrong}");
    }
}
