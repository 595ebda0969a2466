//! The errors of a queue's calls.

use thiserror::Error;

use crate::client::{AdminError, PublishError};
use crate::types::{Code, Rejection};
use crate::wire::admin::JobPhase;

/// Why a call of a [`Queue`](super::Queue) has failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum QueueError {
    /// The job has failed for good.
    #[error("job {id:?} has failed: {reason}")]
    #[non_exhaustive]
    Failed { id: String, reason: String },
    /// The job was cancelled, replaced or purged.
    #[error("job {id:?} was cancelled")]
    #[non_exhaustive]
    Cancelled { id: String },
    /// At the end of the wait, the cluster knew no job with this id, or no longer knew how it has ended.
    #[error("the queue knows no job {id:?}: it was never enqueued, or has ended long ago")]
    #[non_exhaustive]
    UnknownJob { id: String },
    /// The job has succeeded, but there is no result.
    #[error(
        "job {id:?} is done, but has no result: it has expired, or the job ran before the queue kept results"
    )]
    #[non_exhaustive]
    NoResult { id: String },
    /// The job had not ended at the end of the wait.
    #[error("job {id:?} is still {phase}")]
    #[non_exhaustive]
    Timeout { id: String, phase: JobPhase },
    /// A result or a progress does not fit the type that was asked for.
    #[error("the job's value does not fit its type: {0}")]
    Decode(#[source] serde_json::Error),
    /// A job was not enqueued, or it is unknown whether it was.
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// Any other request has failed.
    #[error(transparent)]
    Admin(#[from] AdminError),
}

impl QueueError {
    pub(super) fn refused(rejection: Rejection) -> QueueError {
        AdminError::Refused(rejection).into()
    }

    /// Whether the queue's channel or proxy is missing.
    pub(super) fn is_gone(&self) -> bool {
        let (QueueError::Publish(PublishError::Refused(rejection))
        | QueueError::Admin(AdminError::Refused(rejection))) = self
        else {
            return false;
        };
        matches!(rejection.code, Code::UnknownChannel | Code::UnknownProxy | Code::UnknownLane)
    }
}
