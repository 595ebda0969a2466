//! The table of QoS properties: their numbers, names, ranges, defaults and levels.

use super::{Domain, Level};
use crate::{RedeliveryDelays, limits};

/// A QoS property: one of the constants here.
///
/// ```
/// use aqueduct_types::{Qos, QosKey};
///
/// let key = QosKey::ON_FILTER_ERROR;
/// let settings = [(key, key.parse_value("dead_letter")?), (QosKey::ACK_WAIT, Some(500))];
/// assert_eq!(Qos::from_iter(settings).to_spec()["on_filter_error"], "dead_letter");
/// # Ok::<(), aqueduct_types::SettingError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QosKey(pub(super) u8);

/// The definition of a QoS property.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Definition {
    /// The name in JSON and on the command line.
    pub name: &'static str,
    /// The name in the style of the OMG specification.
    pub omg: &'static str,
    /// The accepted values.
    pub domain: Domain,
    /// The value that applies when no level sets one, unless [`QosKey::default_at`] has another.
    pub default: i64,
    /// The levels at which the property can be set.
    pub levels: &'static [Level],
    /// A one-sentence description.
    pub meaning: &'static str,
    /// The protocol version that brought the property; 0 if every version has it.
    pub since: u16,
}

const RELIABILITY: Domain = Domain::Word(&["persistent", "best_effort"]);
const CONNECTIONS: Domain = Domain::Word(&["persistent"]);
const ORDERS: Domain = Domain::Word(&["any", "fifo", "priority", "deadline"]);
const DISCARDS: Domain = Domain::Word(&["any", "fifo", "lifo", "priority", "deadline"]);
const SCHEDULES: Domain =
    Domain::Word(&["round_robin", "weighted", "priority", "earliest_deadline"]);
/// The domain of `dead_letter_channel`, whose value is a name. Its one number stands for the default.
pub(super) const CHANNEL_NAMES: Domain = Domain::Word(&["CHANNEL.dead"]);
/// The domain of `rate_limit`, which may be written with a period.
pub(super) const RATES: Domain = number(0, 1_000_000_000, "events per second");
/// The longest duration of a property, in milliseconds: 49 days.
const SPAN_MS: i64 = u32::MAX as i64;
/// The latest time of a property, in milliseconds since the Unix epoch: the year 9999.
const MOMENT_MS: i64 = 253_402_300_799_999;
const WEEK_MS: i64 = 604_800_000;
pub(super) const COUNT_MAX: i64 = 1 << 40;
pub(super) const BYTES_MAX: i64 = 1 << 50;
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
    ($($key:ident = $number:literal, since $since:literal, $name:literal $omg:literal, $domain:expr, default $default:expr, $levels:expr, $meaning:literal;)*) => {
        impl QosKey {
            $(
                #[doc = concat!("`", $name, "`: ", $meaning, ".")]
                pub const $key: QosKey = QosKey($number);
            )*
        }

        pub(super) const DEFINITIONS: &[Definition] = &[$(Definition {
            name: $name,
            omg: $omg,
            domain: $domain,
            default: $default,
            levels: $levels,
            meaning: $meaning,
            since: $since,
        }),*];
    };
}

// A number is the place of its row. It is stored on disk, so a new row goes at the end.
table! {
    EVENT_RELIABILITY = 0, since 0, "event_reliability" "EventReliability", RELIABILITY, default 0, CHANNEL,
        "where accepted events are stored; persistent: on the disks of a majority of the nodes; best_effort: only in the leader's memory, so a change of leader loses them";
    CONNECTION_RELIABILITY = 1, since 0, "connection_reliability" "ConnectionReliability", CONNECTIONS, default 0, ABOVE_EVENT,
        "always persistent: proxies and their pending events are kept across restarts, except the events of best-effort channels";
    PRIORITY = 2, since 0, "priority" "Priority", number(-32_767, 32_767, ""), default 0, SUPPLIED,
        "priority of an event; higher is more urgent; 0: inherited from the lane, supplier admin or channel";
    START_TIME = 3, since 0, "start_time" "StartTime", number(0, MOMENT_MS, "ms since 1970"), default 0, EVENT,
        "earliest time at which the event is delivered";
    STOP_TIME = 4, since 0, "stop_time" "StopTime", number(0, MOMENT_MS, "ms since 1970"), default 0, EVENT,
        "time at which the event expires; 0: never";
    TIMEOUT = 5, since 0, "timeout" "Timeout", number(0, SPAN_MS, "ms"), default 0, &[Level::Channel, Level::Admin, Level::Proxy, Level::SupplierAdmin, Level::Lane, Level::Event],
        "time from the start of an event until it expires; an event's own counts from its acceptance; 0: never";
    START_TIME_SUPPORTED = 6, since 0, "start_time_supported" "StartTimeSupported", Domain::Flag, default 1, ABOVE_EVENT,
        "whether the start times of events apply";
    STOP_TIME_SUPPORTED = 7, since 0, "stop_time_supported" "StopTimeSupported", Domain::Flag, default 1, ABOVE_EVENT,
        "whether stop times apply, and the timeouts that events get from their supplier or channel";
    MAX_EVENTS_PER_CONSUMER = 8, since 0, "max_events_per_consumer" "MaxEventsPerConsumer", number(0, COUNT_MAX, "events"), default 0, ABOVE_EVENT,
        "maximum number of events that wait at one proxy, without those in flight; above it, discard_policy applies; 0: no limit";
    ORDER_POLICY = 9, since 0, "order_policy" "OrderPolicy", ORDERS, default 0, ABOVE_EVENT,
        "order in which events are delivered; any: by priority, or with order_by_key as fifo";
    DISCARD_POLICY = 10, since 0, "discard_policy" "DiscardPolicy", DISCARDS, default 0, ABOVE_EVENT,
        "which events are discarded first when a limit is exceeded; fifo and any: the oldest";
    MAXIMUM_BATCH_SIZE = 11, since 0, "maximum_batch_size" "MaximumBatchSize", number(1, limits::FRAME_EVENTS_MAX as i64, "events"), default limits::FRAME_EVENTS_MAX as i64, &[Level::Channel, Level::Admin, Level::Proxy, Level::SupplierAdmin, Level::Lane],
        "maximum number of events in one delivered batch, or in one poll of a pull supplier";
    PACING_INTERVAL = 12, since 0, "pacing_interval" "PacingInterval", number(0, 3_600_000, "ms"), default 0, ABOVE_EVENT,
        "time for which events are collected into a batch; a full batch is delivered at once; 0: no wait";
    MAX_QUEUE_LENGTH = 13, since 0, "max_queue_length" "MaxQueueLength", number(0, COUNT_MAX, "events"), default 0, CHANNEL,
        "maximum number of events that wait in the channel; those in flight count only with reject_new_events=true; 0: only max_queue_bytes applies";
    MAX_CONSUMERS = 14, since 0, "max_consumers" "MaxConsumers", number(0, limits::PROXIES_PER_CHANNEL_MAX as i64, "consumers"), default 0, CHANNEL,
        "maximum number of durable proxies and plain subscribers of the channel, together; 0: only the built-in limits apply";
    MAX_SUPPLIERS = 15, since 0, "max_suppliers" "MaxSuppliers", number(0, limits::LANES_MAX as i64, "suppliers"), default 0, &[Level::Channel, Level::SupplierAdmin],
        "maximum number of suppliers connected to the channel or supplier admin; 0: no limit";
    REJECT_NEW_EVENTS = 16, since 0, "reject_new_events" "RejectNewEvents", Domain::Flag, default 1, CHANNEL,
        "what happens at max_queue_length; true: publishes are refused; false: the channel's discard_policy applies";
    SCHEDULING_POLICY = 17, since 0, "scheduling_policy" "SchedulingPolicy", SCHEDULES, default 0, CHANNEL,
        "which proxy is served next when several have events to deliver";
    SCHEDULING_AGING = 18, since 0, "scheduling_aging" "SchedulingAging", number(0, 3_600_000, "ms"), default 1000, CHANNEL,
        "with scheduling_policy=priority, the waiting time that raises a proxy's priority by 1; 0: no aging";
    SCHEDULING_WEIGHT = 19, since 0, "scheduling_weight" "SchedulingWeight", number(1, 1000, ""), default 1, SERVED,
        "with the scheduling policy weighted, the relative share of a proxy or lane";
    SCHEDULING_PRIORITY = 20, since 0, "scheduling_priority" "SchedulingPriority", number(-32_767, 32_767, ""), default 0, SERVED,
        "with the scheduling policy priority, the priority of a proxy or lane; higher is served first";
    RATE_LIMIT = 21, since 0, "rate_limit" "RateLimit", RATES, default 0, ABOVE_EVENT,
        "maximum number of deliveries per second, or per period as in 30/m, 5/10s, 100/h or 1/d, including redeliveries; 0: no limit";
    REDELIVERY_DELAY = 22, since 0, "redelivery_delay" "RedeliveryDelay", Domain::Backoff, default RedeliveryDelays::NONE.number(), ABOVE_EVENT,
        "delays before redelivery after the first failed delivery, the second and so on; the last delay repeats, unless redelivery_delay_max is set too; 0: at once; unset: the pause doubles from 1 s";
    ORDER_BY_KEY = 23, since 0, "order_by_key" "OrderByKey", Domain::Flag, default 0, ABOVE_EVENT,
        "whether events with the same key are delivered one at a time and in order, across all clients of the proxy";
    ACK_WAIT = 24, since 0, "ack_wait" "AckWait", number(1, 86_400_000, "ms"), default limits::ACK_WAIT_MS as i64, ABOVE_EVENT,
        "time that a consumer has to settle a delivery before the event is redelivered";
    MAX_DELIVERIES = 25, since 0, "max_deliveries" "MaxDeliveries", number(0, 1_000_000, "deliveries"), default 25, ABOVE_EVENT,
        "number of failed deliveries after which an event becomes a dead letter; 0: no limit, which is the default of proxies that keep an order, of webhooks and of bridges";
    MAX_IN_FLIGHT = 26, since 0, "max_in_flight" "MaxInFlight", number(1, limits::CREDIT_EVENTS_MAX as i64, "events"), default limits::PROXY_IN_FLIGHT as i64, ABOVE_EVENT,
        "maximum number of events that are in flight or awaiting redelivery, across all clients of the proxy; at the default, 262144 in all, of which 32768 in flight";
    MAX_QUEUE_BYTES = 27, since 0, "max_queue_bytes" "MaxQueueBytes", number(1, BYTES_MAX, "bytes"), default limits::CHANNEL_BYTES_MAX as i64, CHANNEL,
        "maximum total size of the channel's pending events; at the limit, publishes are refused";
    HISTORY_EVENTS = 28, since 0, "history_events" "HistoryEvents", number(0, COUNT_MAX, "events"), default limits::HISTORY_EVENTS as i64, CHANNEL,
        "number of newest events that are retained for replay, even after all proxies have settled them; the default applies only while no limit of the history is set";
    HISTORY_BYTES = 29, since 0, "history_bytes" "HistoryBytes", number(0, BYTES_MAX, "bytes"), default limits::HISTORY_BYTES as i64, CHANNEL,
        "maximum total size of the history; the default applies only while no limit of the history is set";
    HISTORY_AGE = 30, since 0, "history_age" "HistoryAge", number(0, AGE_MS, "ms"), default 0, CHANNEL,
        "time for which every event is retained, like retention; 0: off";
    EXCLUSIVE_CONSUMER = 31, since 0, "exclusive_consumer" "ExclusiveConsumer", Domain::Flag, default 0, CONSUMERS,
        "whether one client of the proxy receives all events while the others are on standby";
    POLL_INTERVAL = 32, since 0, "poll_interval" "PollInterval", number(1, 3_600_000, "ms"), default 100, SUPPLIERS,
        "time between polls of a pull supplier; after a full batch, the next poll follows at once";
    SUPPLIER_SCHEDULING_POLICY = 33, since 0, "supplier_scheduling_policy" "SupplierSchedulingPolicy", SCHEDULES, default 0, CHANNEL,
        "which lane is served next when publishes arrive faster than the log can store them";
    SUPPLIER_SCHEDULING_AGING = 34, since 0, "supplier_scheduling_aging" "SupplierSchedulingAging", number(0, 3_600_000, "ms"), default 1000, CHANNEL,
        "with supplier_scheduling_policy=priority, the waiting time that raises a lane's priority by 1; 0: no aging";
    DEDUP_WINDOW = 35, since 0, "dedup_window" "DedupWindow", number(0, 3_600_000, "ms"), default 120_000, CHANNEL,
        "time for which an event with a repeated id is recognized as a duplicate, among the latest dedup_ids ids; 0: no deduplication";
    INACTIVITY_EXPIRY = 36, since 0, "inactivity_expiry" "InactivityExpiry", number(0, AGE_MS, "ms"), default 0, ABOVE_EVENT,
        "time without a client after which a proxy is deleted; 0: never";
    ON_FILTER_ERROR = 37, since 13, "on_filter_error" "OnFilterError", Domain::Word(&["skip", "deliver", "dead_letter"]), default 2, ABOVE_EVENT,
        "what happens to an event for which a filter fails with an error; skip: it is settled as filtered. Once it is set, a missing value is an error too, unless it is skip";
    DEDUP_IDS = 38, since 13, "dedup_ids" "DedupIds", number(1, limits::DEDUP_KEYS_CEILING as i64, "ids"), default limits::DEDUP_KEYS_CEILING as i64, CHANNEL,
        "maximum number of ids remembered for deduplication; above it, the oldest are forgotten before dedup_window ends";
    DEAD_LETTER_CHANNEL = 39, since 14, "dead_letter_channel" "DeadLetterChannel", CHANNEL_NAMES, default 0, &[Level::Proxy],
        "channel that receives the proxy's dead letters, as ordinary events";
    START_DELAY = 40, since 14, "start_delay" "StartDelay", number(0, SPAN_MS, "ms"), default 0, CHANNEL,
        "minimum time from the acceptance of an event to its delivery, by the cluster's clock";
    DELETION_PROTECTION = 41, since 15, "deletion_protection" "DeletionProtection", Domain::Flag, default 0, CHANNEL,
        "whether the removal of the channel, and the removal and purge of its proxies, are refused";
    MAX_DEAD_LETTERS = 42, since 15, "max_dead_letters" "MaxDeadLetters", number(1, limits::DEAD_LETTERS_CEILING as i64, "events"), default limits::DEAD_LETTERS_MAX as i64, CHANNEL,
        "maximum number of the channel's dead letters; at the default, further jobs wait for room, and above a value that was set, a new letter pushes the oldest out";
    MAX_DEAD_LETTER_BYTES = 43, since 15, "max_dead_letter_bytes" "MaxDeadLetterBytes", number(1, BYTES_MAX, "bytes"), default limits::DEAD_LETTER_BYTES_MAX as i64, CHANNEL,
        "maximum total size of the channel's dead letters; at the default, further jobs wait for room, and above a value that was set, a new letter pushes the oldest out";
    FAIR_BY_KEY = 44, since 15, "fair_by_key" "FairByKey", Domain::Flag, default 0, ABOVE_EVENT,
        "whether the key with the fewest events in flight is served first";
    MAX_IN_FLIGHT_PER_KEY = 45, since 15, "max_in_flight_per_key" "MaxInFlightPerKey", number(0, limits::CREDIT_EVENTS_MAX as i64, "events"), default 0, ABOVE_EVENT,
        "maximum number of events of one key in flight, across all clients of the proxy; 0: no limit";
    ON_SAME_SUBJECT = 46, since 15, "on_same_subject" "OnSameSubject", Domain::Word(&["keep_all", "keep_first", "replace", "keep_latest"]), default 0, CHANNEL,
        "keep_first: an event is a duplicate while one of its subject is pending; replace: it cancels its subject's delayed event; keep_latest: it supersedes those that are not in flight";
    KEEP_LAST = 47, since 15, "keep_last" "KeepLast", Domain::Flag, default 0, CHANNEL,
        "whether each subject's last event is retained";
    KEEP_LAST_AGE = 48, since 15, "keep_last_age" "KeepLastAge", number(0, AGE_MS, "ms"), default 0, CHANNEL,
        "age at which a last event is forgotten; 0: never";
    KEEP_LAST_BYTES = 49, since 15, "keep_last_bytes" "KeepLastBytes", number(1, BYTES_MAX, "bytes"), default 1 << 30, CHANNEL,
        "maximum total size of the last events; more is refused";
    MAX_SUBJECTS = 50, since 15, "max_subjects" "MaxSubjects", number(1, 10_000_000, "subjects"), default 2_000_000, CHANNEL,
        "maximum number of kept or pending subjects; more are refused";
    REDELIVERY_DELAY_MAX = 51, since 16, "redelivery_delay_max" "RedeliveryDelayMax", number(0, limits::NACK_DELAY_MS_MAX as i64, "ms"), default 3_600_000, ABOVE_EVENT,
        "after the last step of redelivery_delay, or from 1 s, the delay doubles up to this, with jitter; 0: no doubling, which is the default where redelivery_delay is set";
    RATE_LIMIT_PERIOD = 52, since 16, "rate_limit_period" "RateLimitPeriod", number(1, WEEK_MS, "ms"), default 1000, ABOVE_EVENT,
        "period of rate_limit; setting rate_limit sets it too";
    LOSS_PROTECTION = 53, since 17, "loss_protection" "LossProtection", Domain::Flag, default 0, CHANNEL,
        "whether every change of definitions that would lose the channel's events is refused, and all that deletion_protection refuses";
    RETENTION = 54, since 17, "retention" "Retention", number(0, AGE_MS, "ms"), default 0, CHANNEL,
        "time for which every event is retained, unless a history_events or history_bytes that was set is reached first; at least 1 s, or forever; 0: off";
    INDEX_KEYS = 55, since 18, "index_keys" "IndexKeys", Domain::Flag, default 0, CHANNEL,
        "whether the nodes keep an index of the events' keys on disk, to list a key's events and to publish with an expected version";
    ALLOW_ERASURE = 56, since 18, "allow_erasure" "AllowErasure", Domain::Flag, default 0, CHANNEL,
        "whether a key's events may be erased in spite of deletion_protection and loss_protection";
    MAX_RUNNING = 57, since 18, "max_running" "MaxRunning", number(0, limits::CREDIT_EVENTS_MAX as i64, "events"), default 0, ABOVE_EVENT,
        "maximum number of events that consumers hold, across all clients of the proxy; those that await redelivery do not count; 0: no limit";
    RATE_LIMIT_PER_KEY = 58, since 19, "rate_limit_per_key" "RateLimitPerKey", Domain::KeyRate, default 0, ABOVE_EVENT,
        "maximum rate of deliveries of each key, evenly spaced and including redeliveries; it implies fair_by_key; 0: no limit";
    JOB_HISTORY = 59, since 19, "job_history" "JobHistory", Domain::Flag, default 0, CHANNEL,
        "whether every retained job is found by its id at once, and its failed attempts are kept, with their times, workers and errors; retention says for how long";
}
