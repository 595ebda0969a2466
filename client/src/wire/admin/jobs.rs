//! Admin values for retrying jobs and giving them up.

use serde::{Deserialize, Serialize};

use crate::types::{Rejection, Seq};

/// The result of `jobs retry` and `jobs give-up`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JobsChanged {
    /// The sequences of the jobs that were retried or given up.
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

/// A job that was not retried or given up, and why.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RefusedJob {
    pub seq: Seq,
    pub error: Rejection,
}
