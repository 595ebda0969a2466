//! Admin values for identifying, retrying, starting and cancelling jobs, and for giving them up.

use serde::{Deserialize, Serialize};

use crate::types::{EventIdentity, Outcome, Rejection, Seq};

/// The result of `jobs retry`, `jobs start` and `jobs give-up`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JobsChanged {
    /// The sequences of the jobs that were retried, started or given up.
    pub done: Vec<u64>,
    /// The jobs that were left as they are.
    pub refused: Vec<RefusedJob>,
}

impl JobsChanged {
    /// Adds the result for one job.
    pub fn add(&mut self, seq: Seq, result: Result<(), Rejection>) {
        match result {
            Ok(()) => self.done.push(seq),
            Err(error) => self.refused.push(RefusedJob { seq, error }),
        }
    }
}

/// A job that was left as it is, and why.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RefusedJob {
    pub seq: Seq,
    pub error: Rejection,
}

/// The result of `identities`. It lacks the events that are gone or cannot be read.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IdentityPage {
    pub events: Vec<(Seq, EventIdentity)>,
    /// The first sequence that was not read, because the work of one request is bounded.
    pub next: Option<Seq>,
}

/// The result of `jobs cancel`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JobsCancelled {
    /// The jobs that the request has named. A search by id lists only jobs that it has found pending.
    pub jobs: Vec<CancelledJob>,
    /// Present if a search by id has found nothing so far. Repeat it with this as `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
}

/// What a cancellation has found of one job.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CancelledJob {
    /// The sequence of its event.
    pub seq: u64,
    /// Its stage. A job that was waiting or running is now `skipped`.
    pub was: JobStage,
    /// The outcome of a job that had ended, such as `acked`, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub outcome: Option<Outcome>,
}

impl CancelledJob {
    #[doc(hidden)]
    pub fn new(seq: Seq, was: JobStage, outcome: Option<Outcome>) -> CancelledJob {
        CancelledJob { seq, was, outcome }
    }
}

/// How far a job had come when it was to be cancelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum JobStage {
    /// It waited for a worker, a retry or its start time.
    Waiting,
    /// A worker had it.
    Running,
    /// It was settled already, and stays as it is.
    Ended,
}
