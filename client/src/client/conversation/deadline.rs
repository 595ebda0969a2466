//! The wait past a deadline for the answer to a retry that is in flight.
//!
//! A server that has just refused a request will soon answer its retry too. Without that answer, a
//! request that was refused every time would be reported as unknown.

use std::time::Duration;

const LAST_ANSWER_WAIT_MAX: Duration = Duration::from_secs(1);

/// How long that wait lasts for a request with this time limit.
pub(super) fn last_answer_wait(limit: Duration) -> Duration {
    LAST_ANSWER_WAIT_MAX.min(limit / 2)
}
