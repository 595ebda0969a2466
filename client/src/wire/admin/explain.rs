//! Admin values that say what became of an event, or why a proxy is idle or behind.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::WebhookReport;
use crate::types::{Name, Outcome, ProxyActivity, Seq};

/// The result of `explain`.
///
/// Sentences quote filters, values and reasons as users gave them. Escape them for a terminal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ExplainReport {
    pub channel: Name,
    /// The event that was asked about, or `None` if the report is about the proxies themselves.
    pub seq: Option<Seq>,
    /// Whether the channel still retains that event.
    pub retained: bool,
    /// When the event was accepted, in microseconds since the Unix epoch, if it is retained.
    pub accepted_us: Option<u64>,
    /// Sentences about the event or the channel as a whole.
    pub summary: String,
    /// The durable proxies, sorted by name.
    pub proxies: Vec<ProxyExplanation>,
}

impl ExplainReport {
    /// A report without a summary and proxies.
    pub fn new(channel: Name, seq: Option<Seq>) -> ExplainReport {
        let (summary, proxies) = (String::new(), Vec::new());
        ExplainReport { channel, seq, retained: false, accepted_us: None, summary, proxies }
    }
}

/// The state of an event for one proxy, or of the proxy itself, and the reason for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ProxyExplanation {
    /// The proxy's name.
    pub name: Name,
    pub state: EventState,
    /// The reason in sentences, with what to do about it.
    pub reason: String,
    /// The reason as a stable word, such as `filter` or `no_consumer`. `docs/reference/explain.md` lists
    /// them; later versions may add more.
    pub cause: String,
    /// The facts behind the reason. In JSON those that apply appear next to the fields above.
    #[serde(flatten)]
    pub details: ExplainDetails,
}

impl ProxyExplanation {
    /// An explanation without details.
    pub fn new(name: Name, state: EventState, cause: &str, reason: String) -> ProxyExplanation {
        let details = ExplainDetails::default();
        ProxyExplanation { name, state, reason, cause: cause.into(), details }
    }
}

/// An event's outcome for a proxy, or its state until it has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum EventState {
    /// Pending, and not in flight. Of a proxy: it waits for something.
    Waiting,
    /// Delivered and not settled. Of a proxy: it is delivering.
    InFlight,
    Acked,
    Filtered,
    Expired,
    Discarded,
    DeadLettered,
    Skipped,
    /// The cluster cannot tell, or the event was never offered to the proxy.
    #[serde(other)]
    Unknown,
}

impl EventState {
    /// The stable name used in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            EventState::Waiting => "waiting",
            EventState::InFlight => "in_flight",
            EventState::Acked => "acked",
            EventState::Filtered => "filtered",
            EventState::Expired => "expired",
            EventState::Discarded => "discarded",
            EventState::DeadLettered => "dead_lettered",
            EventState::Skipped => "skipped",
            EventState::Unknown => "unknown",
        }
    }
}

impl From<Outcome> for EventState {
    fn from(outcome: Outcome) -> EventState {
        match outcome {
            Outcome::Acked => EventState::Acked,
            Outcome::Filtered => EventState::Filtered,
            Outcome::Expired => EventState::Expired,
            Outcome::Discarded => EventState::Discarded,
            Outcome::DeadLettered => EventState::DeadLettered,
            Outcome::Skipped => EventState::Skipped,
        }
    }
}

impl fmt::Display for EventState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The facts behind a [`ProxyExplanation`]. Each is present only where it applies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct ExplainDetails {
    /// The part of a subscription that the event does not match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mismatch: Option<MismatchReport>,
    /// The client that has the event in flight.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    /// How long the event has been in flight, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight_ms: Option<u64>,
    /// The number of deliveries so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deliveries: Option<u32>,
    /// When the wait or the lease ends, or when the event expired, in microseconds since the Unix
    /// epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until_us: Option<u64>,
    /// The event that must be settled or evaluated first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<Seq>,
    /// Where the dead letter is kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetterPlace>,
    /// The first sequence that was offered to the proxy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_seq: Option<Seq>,
    /// The number of events that the proxy has not settled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<u64>,
    /// The oldest of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_pending: Option<Seq>,
    /// The webhook of the proxy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<Box<WebhookReport>>,
    /// The reason of the event's last failure, or of the proxy's. It needs the right `consume`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// The stack trace of the event's last failure that had one. It is a user's text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stack_trace: Option<String>,
    /// The condition of the proxy, and the totals of its jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub activity: Option<ProxyActivity>,
    /// The sequence of the latest replay of the event's dead letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed_as: Option<Seq>,
    /// The state of that replay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_state: Option<EventState>,
    /// The channel in which finished jobs wait for room, if the caller may see it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_channel: Option<Name>,
}

/// The type patterns or the part of a filter that an event does not match.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct MismatchReport {
    /// The admin whose subscription it is, or `None` for the proxy's own.
    pub admin: Option<Name>,
    /// The whole filter, or `None` if the type patterns decided.
    pub filter: Option<String>,
    /// The sub-expression that decided, or the type patterns.
    pub part: String,
    /// The values that it read; `null` if one is missing. Long texts are cut.
    pub values: BTreeMap<String, serde_json::Value>,
    /// The kind of error, if the evaluation failed.
    pub error: Option<String>,
}

/// A dead letter in its dead-letter channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DeadLetterPlace {
    /// The dead-letter channel.
    pub channel: Name,
    /// The sequence in that channel.
    pub seq: Seq,
    /// Why the event was dead-lettered.
    pub reason: String,
}

impl DeadLetterPlace {
    /// The dead letter `seq` of `channel`.
    pub fn new(channel: Name, seq: Seq, reason: String) -> DeadLetterPlace {
        DeadLetterPlace { channel, seq, reason }
    }
}
