//! QoS in histories: the properties of events and of consumers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Predicate;

/// The QoS of an event; all zero means none. Times are milliseconds since the Unix epoch, in
/// cluster time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EventQos {
    pub priority: i16,
    /// Milliseconds from acceptance until expiry.
    pub timeout_ms: u32,
    pub start_ms: u64,
    pub stop_ms: u64,
}

impl EventQos {
    /// Whether no property is set.
    pub fn is_none(&self) -> bool {
        *self == EventQos::default()
    }

    /// Whether the event expires by its own QoS, for every consumer.
    pub fn ends(&self) -> bool {
        self.timeout_ms > 0 || self.stop_ms > 0
    }

    /// The earliest delivery time in microseconds; 0 means immediately.
    pub fn start_us(&self) -> u64 {
        self.start_ms * 1000
    }

    /// The expiry time in microseconds for this accept time, if the event expires.
    pub fn end_us(&self, accepted_us: u64) -> Option<u64> {
        let timeout = Some(self.timeout_ms).filter(|ms| *ms > 0);
        let timeout = timeout.map(|ms| accepted_us + u64::from(ms) * 1000);
        let stop = Some(self.stop_ms * 1000).filter(|us| *us > 0);
        timeout.into_iter().chain(stop).min()
    }
}

/// QoS properties and their values, as `aqueduct qos set` takes them.
pub type QosProperties = BTreeMap<String, String>;

/// The property that says what becomes of an event whose evaluation by a filter fails.
pub const ON_FILTER_ERROR: &str = "on_filter_error";

/// Whether these properties make a consumer exclusive.
pub fn is_exclusive(qos: &QosProperties) -> bool {
    qos.get("exclusive_consumer").is_some_and(|value| value == "true")
}

/// An operator's change to a consumer's proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Definition {
    Qos(QosProperties),
    Suspended(bool),
    /// The proxy's own filter; `None` removes it.
    Filter(Option<Predicate>),
    /// The filter of the proxy's admin. It is recorded for each proxy of that admin.
    AdminFilter(Option<Predicate>),
}

impl Definition {
    /// The value that it gives a QoS property, if any.
    pub fn property(&self, name: &str) -> Option<&str> {
        let Definition::Qos(properties) = self else { return None };
        properties.get(name).map(String::as_str)
    }

    /// Whether it may change which events the proxy delivers.
    pub fn selects(&self) -> bool {
        matches!(self, Definition::Filter(_) | Definition::AdminFilter(_))
            || self.property(ON_FILTER_ERROR).is_some()
    }
}

/// The log position at which a change takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The log index.
    pub index: u64,
    /// The tenure of that index; 0 if unknown.
    pub tenure: u64,
}

/// Why a leader dropped an event without a consumer settling it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DropReason {
    Expired,
    Discarded,
}

/// The outcome of an event that a filter keeps from a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    Filtered,
    DeadLettered,
}
