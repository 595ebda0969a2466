//! Effective QoS: the typed settings of a channel, proxy or lane after inheritance and defaults.

use super::qos::{Qos, QosKey, QosSetting};
use super::{KeyRate, OnFilterError, RedeliveryDelays, Timestamp, limits};

/// The order in which a proxy delivers its events (`order_policy`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    /// By sequence.
    #[default]
    Fifo,
    /// Highest priority first, then by sequence.
    Priority,
    /// Earliest expiry first, then by sequence. Events that never expire come last.
    Deadline,
}

/// Which event is discarded when a queue is over its limit (`discard_policy`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Discard {
    /// The oldest event.
    #[default]
    Fifo,
    /// The newest event.
    Lifo,
    /// The event with the lowest priority; among equals, the newest.
    Priority,
    /// The event that expires first; among equals, the oldest. Events that never expire go last.
    Deadline,
}

/// How a channel chooses the next proxy or lane to serve when several have work
/// (`scheduling_policy`, `supplier_scheduling_policy`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Scheduling {
    /// Each in turn.
    #[default]
    RoundRobin,
    /// In proportion to `scheduling_weight`.
    Weighted,
    /// Highest `scheduling_priority` first. A priority rises by 1 for every `aging_ms` spent
    /// waiting; 0 disables aging.
    Priority { aging_ms: u64 },
    /// The one whose next event expires first.
    EarliestDeadline,
}

/// The effective QoS of a consumer's proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProxyQos {
    /// The delivery order.
    pub order: Order,
    /// Whether events with the same key are delivered one at a time.
    pub by_key: bool,
    /// Whether keys take turns.
    pub fair_by_key: bool,
    /// The most unsettled deliveries of one key; 0 means no limit.
    pub max_in_flight_per_key: u32,
    /// The limit on the deliveries of each key. With one, keys take turns too.
    pub key_rate: KeyRate,
    /// Which event is discarded beyond `max_events`.
    pub discard: Discard,
    /// The limit on unsettled events; 0 means no limit.
    pub max_events: u64,
    /// The event timeout set on the proxy or its admin, in milliseconds; 0 means none. A timeout
    /// set on the channel is applied to each event on acceptance instead.
    pub timeout_ms: u64,
    /// Whether the start times of events are honoured.
    pub start_time_supported: bool,
    /// Whether the stop times and timeouts of events are honoured.
    pub stop_time_supported: bool,
    /// The most events delivered in one batch.
    pub batch_max: u32,
    /// How long events are collected into a batch, in milliseconds; 0 delivers at once.
    pub pacing_ms: u64,
    /// The proxy's share under [`Scheduling::Weighted`].
    pub weight: u32,
    /// The proxy's priority under [`Scheduling::Priority`].
    pub urgency: i16,
    /// The most deliveries per `rate_period_ms`; 0 means no limit.
    pub rate: u64,
    /// The period of `rate`, in milliseconds.
    pub rate_period_ms: u64,
    /// The delays before a failed event is redelivered.
    pub backoff: RedeliveryDelays,
    /// The limit up to which those delays double, in milliseconds; 0 means that they do not.
    pub delay_max_ms: u64,
    /// The lease of a delivery, in milliseconds.
    pub ack_wait_ms: u64,
    /// The number of failed deliveries that dead-letters an event; 0 means no limit.
    pub max_deliveries: u32,
    /// The limit on delivered but unsettled events, over all clients of the proxy.
    pub max_in_flight: u32,
    /// The most events that consumers may hold at once; 0 means no limit.
    pub max_running: u64,
    /// Whether one client receives all events while the others stand by.
    pub exclusive: bool,
    /// The proxy is deleted after this many milliseconds without a client; 0 means never.
    pub inactivity_ms: u64,
    /// Whether its channel keeps the attempts of its jobs.
    pub job_history: bool,
}

/// The plainest service: by sequence, with no limit on attempts and no pause between them.
impl Default for ProxyQos {
    fn default() -> ProxyQos {
        let unset = Qos::default();
        let usual = ProxyQos::new(&unset, &unset, &unset);
        ProxyQos { order: Order::Fifo, max_deliveries: 0, delay_max_ms: 0, ..usual }
    }
}

impl ProxyQos {
    /// Resolves the properties set on a proxy, its admin and its channel.
    pub fn new(proxy: &Qos, admin: &Qos, channel: &Qos) -> ProxyQos {
        ProxyQos::with_defaults(proxy, admin, channel, &Qos::default())
    }

    /// The same for a proxy whose `defaults` differ from the usual ones.
    #[doc(hidden)]
    pub fn with_defaults(proxy: &Qos, admin: &Qos, channel: &Qos, defaults: &Qos) -> ProxyQos {
        let levels = [proxy, admin, channel, defaults];
        let value = |key: QosKey| key.resolve(&levels);
        let order = match value(QosKey::ORDER_POLICY) {
            0 if value(QosKey::ORDER_BY_KEY) == 0 => Order::Priority,
            2 => Order::Priority,
            3 => Order::Deadline,
            _ => Order::Fifo,
        };
        let backoff = match QosKey::REDELIVERY_DELAY.set_at(&levels) {
            Some(number) => RedeliveryDelays::of_number(number).unwrap_or(RedeliveryDelays::NONE),
            None if value(QosKey::REDELIVERY_DELAY_MAX) == 0 => RedeliveryDelays::NONE,
            None => RedeliveryDelays::UNSET,
        };
        let timeout = QosKey::TIMEOUT.resolve(&[proxy, admin]);
        ProxyQos {
            order,
            by_key: value(QosKey::ORDER_BY_KEY) != 0,
            fair_by_key: value(QosKey::FAIR_BY_KEY) != 0,
            max_in_flight_per_key: value(QosKey::MAX_IN_FLIGHT_PER_KEY).unsigned_abs() as u32,
            key_rate: KeyRate::of_number(value(QosKey::RATE_LIMIT_PER_KEY))
                .unwrap_or(KeyRate::NONE),
            discard: discard(value(QosKey::DISCARD_POLICY)),
            max_events: value(QosKey::MAX_EVENTS_PER_CONSUMER).unsigned_abs(),
            timeout_ms: timeout.unsigned_abs(),
            start_time_supported: value(QosKey::START_TIME_SUPPORTED) != 0,
            stop_time_supported: value(QosKey::STOP_TIME_SUPPORTED) != 0,
            batch_max: value(QosKey::MAXIMUM_BATCH_SIZE).unsigned_abs() as u32,
            pacing_ms: value(QosKey::PACING_INTERVAL).unsigned_abs(),
            weight: value(QosKey::SCHEDULING_WEIGHT).unsigned_abs() as u32,
            urgency: value(QosKey::SCHEDULING_PRIORITY) as i16,
            rate: value(QosKey::RATE_LIMIT).unsigned_abs(),
            rate_period_ms: value(QosKey::RATE_LIMIT_PERIOD).unsigned_abs(),
            backoff,
            delay_max_ms: value(QosKey::REDELIVERY_DELAY_MAX).unsigned_abs(),
            ack_wait_ms: value(QosKey::ACK_WAIT).unsigned_abs(),
            max_deliveries: value(QosKey::MAX_DELIVERIES).unsigned_abs() as u32,
            max_in_flight: value(QosKey::MAX_IN_FLIGHT).unsigned_abs() as u32,
            max_running: value(QosKey::MAX_RUNNING).unsigned_abs(),
            exclusive: value(QosKey::EXCLUSIVE_CONSUMER) != 0,
            inactivity_ms: value(QosKey::INACTIVITY_EXPIRY).unsigned_abs(),
            job_history: value(QosKey::JOB_HISTORY) != 0,
        }
    }

    /// When the proxy's timeout ends for an event, if it has one. It counts from the event's start.
    #[doc(hidden)]
    pub fn timeout_end(&self, accepted: Timestamp, start: Timestamp) -> Option<Timestamp> {
        let from = if self.start_time_supported { accepted.max(start) } else { accepted };
        (self.timeout_ms > 0).then(|| from.plus_millis(self.timeout_ms))
    }

    /// Whether the proxy discards or expires events even while no consumer is attached.
    pub fn acts_alone(&self) -> bool {
        self.max_events > 0 || self.timeout_ms > 0
    }
}

impl OnFilterError {
    /// The effective `on_filter_error` of `levels`, which lists the lowest level first.
    pub fn resolve(levels: &[&Qos]) -> OnFilterError {
        match QosKey::ON_FILTER_ERROR.resolve(levels) {
            1 => OnFilterError::Deliver,
            2 => OnFilterError::DeadLetter,
            _ => OnFilterError::Skip,
        }
    }

    /// The setting of `on_filter_error` to this value, for [`Qos::apply`].
    pub fn setting(self) -> QosSetting {
        (QosKey::ON_FILTER_ERROR, Some(self as i64))
    }
}

/// How many of its newest events a channel retains after all proxies have settled them. The
/// strictest of the three limits applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct History {
    /// The most events.
    pub events: u64,
    /// The most bytes.
    pub bytes: u64,
    /// The greatest age in milliseconds; 0 means no limit.
    pub age_ms: u64,
}

/// The effective QoS of a lane, including the defaults for the events published on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneQos {
    /// The priority of events that set none.
    pub priority: i16,
    /// The timeout of events that set none, in milliseconds; 0 means that they never expire.
    pub timeout_ms: u64,
    /// The interval between polls of a pull supplier, in milliseconds.
    pub poll_ms: u64,
    /// The number of events requested per poll.
    pub batch_max: u32,
    /// The lane's share under [`Scheduling::Weighted`].
    pub weight: u32,
    /// The lane's priority under [`Scheduling::Priority`].
    pub urgency: i16,
}

impl LaneQos {
    /// Resolves the properties set on a lane, its supplier admin and its channel.
    pub fn new(lane: &Qos, admin: &Qos, channel: &Qos) -> LaneQos {
        let value = |key: QosKey| key.resolve(&[lane, admin, channel]);
        LaneQos {
            priority: value(QosKey::PRIORITY) as i16,
            timeout_ms: value(QosKey::TIMEOUT).unsigned_abs(),
            poll_ms: value(QosKey::POLL_INTERVAL).unsigned_abs(),
            batch_max: value(QosKey::MAXIMUM_BATCH_SIZE).unsigned_abs() as u32,
            weight: value(QosKey::SCHEDULING_WEIGHT).unsigned_abs() as u32,
            urgency: value(QosKey::SCHEDULING_PRIORITY) as i16,
        }
    }
}

/// The effective QoS of a channel as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChannelQos {
    /// Whether events are kept in the leader's memory only, and lost when it fails.
    pub best_effort: bool,
    /// The limit on pending events; 0 means no limit.
    pub max_queue_length: u64,
    /// The limit on pending bytes, at which publishes are refused.
    pub max_queue_bytes: u64,
    /// Whether publishes are refused at `max_queue_length`. Otherwise events are discarded.
    pub reject_new_events: bool,
    /// Which event is discarded beyond `max_queue_length`.
    pub discard: Discard,
    /// The limit on durable proxies plus plain subscribers; 0 means that the channel sets none.
    pub max_consumers: u64,
    /// The limit on connected suppliers; 0 means that the channel sets none.
    pub max_suppliers: u64,
    /// How long a dedup key is remembered, in milliseconds; 0 disables deduplication by key.
    pub dedup_ms: u64,
    /// The scheduling policy among the channel's proxies.
    pub scheduling: Scheduling,
    /// The scheduling policy among the channel's lanes.
    pub supplier_scheduling: Scheduling,
    /// How many settled events are retained.
    pub history: History,
}

impl Default for ChannelQos {
    fn default() -> ChannelQos {
        ChannelQos::new(&Qos::default())
    }
}

impl ChannelQos {
    /// The number of pending events at which publishes are refused; 0 means that only bytes are
    /// limited. `max_queue_length` does not count here if the channel discards events instead.
    pub fn events_max(&self) -> u64 {
        let set = if self.reject_new_events { self.max_queue_length } else { 0 };
        match (self.best_effort, set) {
            (false, set) => set,
            (true, 0) => limits::BEST_EFFORT_EVENTS_MAX,
            (true, set) => set.min(limits::BEST_EFFORT_EVENTS_MAX),
        }
    }

    /// The number of pending events beyond which the channel discards some; 0 means that it never does.
    #[doc(hidden)]
    pub fn discard_limit(&self) -> u64 {
        if self.reject_new_events { 0 } else { self.max_queue_length }
    }

    /// Resolves the properties set on a channel.
    pub fn new(channel: &Qos) -> ChannelQos {
        ChannelQos::with_defaults(channel, &Qos::default())
    }

    /// The same for a channel whose `defaults` differ from the usual ones.
    #[doc(hidden)]
    pub fn with_defaults(channel: &Qos, defaults: &Qos) -> ChannelQos {
        let value = |key: QosKey| key.resolve(&[channel, defaults]);
        let best_effort = value(QosKey::EVENT_RELIABILITY) == 1;
        let bytes_max = if best_effort { limits::BEST_EFFORT_BYTES_MAX } else { u64::MAX };
        ChannelQos {
            best_effort,
            max_queue_length: value(QosKey::MAX_QUEUE_LENGTH).unsigned_abs(),
            max_queue_bytes: value(QosKey::MAX_QUEUE_BYTES).unsigned_abs().min(bytes_max),
            reject_new_events: value(QosKey::REJECT_NEW_EVENTS) != 0,
            discard: discard(value(QosKey::DISCARD_POLICY)),
            max_consumers: value(QosKey::MAX_CONSUMERS).unsigned_abs(),
            max_suppliers: value(QosKey::MAX_SUPPLIERS).unsigned_abs(),
            dedup_ms: value(QosKey::DEDUP_WINDOW).unsigned_abs(),
            scheduling: scheduling(
                value(QosKey::SCHEDULING_POLICY),
                value(QosKey::SCHEDULING_AGING),
            ),
            supplier_scheduling: scheduling(
                value(QosKey::SUPPLIER_SCHEDULING_POLICY),
                value(QosKey::SUPPLIER_SCHEDULING_AGING),
            ),
            history: History {
                events: value(QosKey::HISTORY_EVENTS).unsigned_abs(),
                bytes: value(QosKey::HISTORY_BYTES).unsigned_abs().min(bytes_max),
                age_ms: value(QosKey::HISTORY_AGE).unsigned_abs(),
            },
        }
    }
}

fn scheduling(place: i64, aging: i64) -> Scheduling {
    match place {
        1 => Scheduling::Weighted,
        2 => Scheduling::Priority { aging_ms: aging.unsigned_abs() },
        3 => Scheduling::EarliestDeadline,
        _ => Scheduling::RoundRobin,
    }
}

fn discard(place: i64) -> Discard {
    match place {
        2 => Discard::Lifo,
        3 => Discard::Priority,
        4 => Discard::Deadline,
        _ => Discard::Fifo,
    }
}
