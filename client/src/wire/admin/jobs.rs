//! Admin values for identifying, retrying and starting jobs, and for giving them up.

use serde::{Deserialize, Serialize};

use crate::types::{EventIdentity, Rejection, Seq};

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
