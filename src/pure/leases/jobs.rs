//! What a later leader must know about jobs, beyond their leases.

use std::fmt;
use std::sync::Arc;

use aqueduct_types::unstable::shorten;
use serde::{Deserialize, Serialize};

use super::RunTable;
use crate::types::{Lease, Timestamp, limits};

/// Stands for a text that may have quoted an erased event. Stored states have it, so it cannot change.
pub const DELETED_TEXT: &str = "the text was deleted when events were erased";

/// The job records of one proxy, or changes of them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRecords {
    pub attempts: RunTable<Attempt>,
    pub failures: RunTable<FailureRecord>,
    /// They stay when the events are settled.
    pub totals: Option<FailedAttempts>,
}

impl JobRecords {
    pub fn is_empty(&self) -> bool {
        self.run_count() == 0 && self.totals.is_none()
    }

    pub fn run_count(&self) -> usize {
        self.attempts.run_count() + self.failures.run_count()
    }
}

/// The latest attempt at an event.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Attempt {
    pub lease: Lease,
    /// `None` once it has ended.
    pub since: Option<Timestamp>,
    /// Empty if the name is unknown.
    #[serde(with = "shared_text")]
    pub worker: Arc<str>,
}

/// The failed attempts at one event. An attempt is silent if it ends without a verdict.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailureRecord {
    pub last: Failure,
    pub silent_in_a_row: u8,
    pub was_silent: bool,
}

/// The failed attempts of a proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedAttempts {
    pub count: u64,
    pub latest_at: Timestamp,
    pub latest: Failure,
    /// Whether the latest was the last attempt of its job.
    pub was_last: bool,
    /// The first success after the latest failure, or else the last one before it.
    pub succeeded_at: Timestamp,
}

impl FailedAttempts {
    /// Takes the recorded text of the same failure, so that a deleted one does not come back.
    pub(crate) fn adopt_text(&mut self, recorded: Option<&FailedAttempts>) {
        if let Some(recorded) = recorded.filter(|recorded| recorded.count == self.count) {
            self.latest = recorded.latest.clone();
        }
    }
}

/// Why an attempt has failed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Failure {
    /// The consumer's own text.
    Reported(#[serde(with = "shared_text")] Arc<str>),
    /// A nack without a reason, or a lease that was given the length 0.
    Unexplained,
    LeaseExpired,
    ConnectionLost,
}

impl Failure {
    pub fn reported(reason: &str) -> Failure {
        Failure::cut(reason, limits::REASON_BYTES_MAX)
    }

    /// Replaces a consumer's own text.
    pub(crate) fn delete_text(&mut self) {
        if let Failure::Reported(text) = self {
            *text = DELETED_TEXT.into();
        }
    }

    pub(crate) fn cut(reason: &str, bytes_max: usize) -> Failure {
        match &*shorten(reason, bytes_max) {
            "" => Failure::Unexplained,
            text => Failure::Reported(text.into()),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Failure::Reported(text) => text,
            Failure::Unexplained => "the worker gave the event back without a reason",
            Failure::LeaseExpired => "the lease expired",
            Failure::ConnectionLost => "the worker's connection was lost",
        })
    }
}

/// Encodes a shared text like a `String`.
mod shared_text {
    use std::sync::Arc;

    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(text: &str, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(text)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Arc<str>, D::Error> {
        String::deserialize(input).map(Arc::from)
    }
}
