//! Admin values that describe dead letters, and the results of replaying or dropping them.

use serde::{Deserialize, Serialize};

use crate::types::{Name, Rejection, Seq, SeqRange};

/// Counts of a channel's dead letters, by what became of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeadLetterLedger {
    /// The dead-letter channel that holds them.
    pub dead_channel: Name,
    /// Dead letters that are still stored.
    pub kept: u64,
    /// The size of their events.
    pub kept_bytes: u64,
    pub replayed: u64,
    pub dropped: u64,
    /// Dead letters evicted, oldest first, because the dead-letter channel was full.
    pub pushed_out: u64,
    /// Dead letters whose bytes were lost with a majority of the nodes.
    pub lost: u64,
}

/// The result of `dead ls`: dead letters of a channel, oldest first.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeadLetterList {
    #[serde(flatten)]
    pub ledger: DeadLetterLedger,
    pub letters: Vec<DeadLetterReport>,
    /// The jobs that were given up, and become dead letters when there is room.
    #[serde(default)]
    pub spent: u64,
}

/// Selects dead letters. The default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DeadLetterFilter {
    /// Only those of this proxy.
    pub proxy: Option<Name>,
    /// Only those whose reason contains this text. It needs the right `consume`.
    pub reason: Option<String>,
    /// Whether the caller does without the count of all matches.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skips_count: bool,
}

impl DeadLetterFilter {
    /// Creates the filter.
    pub fn new(proxy: Option<Name>, reason: Option<String>) -> DeadLetterFilter {
        DeadLetterFilter { proxy, reason, skips_count: false }
    }

    /// The same filter for a page whose `matched` is not needed. Counting visits all letters.
    #[doc(hidden)]
    pub fn without_count(&self) -> DeadLetterFilter {
        DeadLetterFilter { skips_count: true, ..self.clone() }
    }

    /// Whether it has no condition.
    pub fn is_empty(&self) -> bool {
        self.proxy.is_none() && self.reason.is_none()
    }
}

/// One page of the dead letters that match a filter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeadLettersFound {
    /// How many match, on all pages.
    pub matched: u64,
    #[serde(flatten)]
    pub list: DeadLetterList,
}

impl DeadLettersFound {
    /// Creates the page.
    pub fn new(matched: u64, list: DeadLetterList) -> DeadLettersFound {
        DeadLettersFound { matched, list }
    }
}

/// The metadata of a dead letter, without its event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeadLetterReport {
    /// The sequence in the dead-letter channel. Replay and drop identify a dead letter by it.
    pub seq: Seq,
    /// The original channel, or `None` if that was deleted.
    pub channel: Option<Name>,
    /// The event's sequence in the original channel.
    pub origin_seq: Seq,
    /// The durable proxy that dead-lettered the event.
    pub proxy: Name,
    /// Whether that proxy has been deleted.
    pub proxy_gone: bool,
    /// The number of recorded delivery attempts.
    pub attempts: u32,
    /// Why the event was dead-lettered.
    pub reason: String,
    /// The event's size in bytes, header and body.
    pub size: u32,
    /// When the event was dead-lettered, in microseconds since the Unix epoch.
    pub given_up_us: u64,
    /// Milliseconds since then.
    pub age_ms: u64,
}

/// The result of `dead show`: a dead letter with its event.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DeadLetterDetail {
    #[serde(flatten)]
    pub letter: DeadLetterReport,
    /// The lane that the event was published on.
    pub lane: String,
    /// The event's sequence on that lane.
    pub sequence: u64,
    /// The whole encoded event, in Base64.
    pub event_base64: String,
}

/// What a replay or drop did with a range of dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DeadLetterResult {
    Replayed,
    Dropped,
    /// The dead letters do not exist, or no longer do.
    Unknown,
    /// The dead letters remain; [`DeadLetterOutcome::error`] says why.
    Refused,
}

/// The outcome of a replay or drop for one range of dead letters.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeadLetterOutcome {
    pub result: DeadLetterResult,
    /// Their sequences in the dead-letter channel.
    pub letters: SeqRange,
    /// The channel that they were replayed to, if they were.
    pub channel: Option<Name>,
    /// The new sequence of the first replayed event. The others follow it.
    pub first_seq: Option<Seq>,
    /// Why they were refused, if they were.
    pub error: Option<Rejection>,
}

/// The result of `dead replay` and `dead drop`: totals, and the outcome of each range.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeadLettersDone {
    pub dead_channel: Name,
    pub replayed: u64,
    pub dropped: u64,
    pub unknown: u64,
    pub refused: u64,
    pub outcomes: Vec<DeadLetterOutcome>,
}

impl DeadLettersDone {
    /// Creates an empty result.
    pub fn new(dead_channel: Name) -> DeadLettersDone {
        let outcomes = Vec::new();
        DeadLettersDone { dead_channel, replayed: 0, dropped: 0, unknown: 0, refused: 0, outcomes }
    }

    /// Appends an outcome and adds it to the totals.
    pub fn add(&mut self, outcome: DeadLetterOutcome) {
        let count = match outcome.result {
            DeadLetterResult::Replayed => &mut self.replayed,
            DeadLetterResult::Dropped => &mut self.dropped,
            DeadLetterResult::Unknown => &mut self.unknown,
            DeadLetterResult::Refused => &mut self.refused,
        };
        *count = count.saturating_add(outcome.letters.len());
        self.outcomes.push(outcome);
    }
}

/// A channel whose dead letters are running out of room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LetterWarning {
    /// The channel that the letters come from.
    pub channel: Name,
    /// The jobs that were given up, and stay pending until there is room for their letters.
    pub spent: u64,
    /// The state, in words.
    pub message: String,
    /// How to make room.
    pub hint: String,
}

impl LetterWarning {
    /// Creates the entry.
    pub fn new(channel: Name, spent: u64, message: String, hint: String) -> LetterWarning {
        LetterWarning { channel, spent, message, hint }
    }
}
