//! Jobs that fail before they succeed, in a channel with `job_history`, and a reader who keeps asking about them.

mod actors;
mod judge;

use anyhow::Result;
use aqueduct::types::{Name, Qos, QosKey, Seq, Tenure};
use aqueduct::wire::admin::JobAttempt;

pub(super) use actors::HistoryActor;
pub use judge::{Call, CallKind, judge};

use super::once::OnceAdmin;
use super::{ConsumerSpec, Mode};
use crate::history::Recorder;

/// The name of the channel and of its proxy.
pub const CHANNEL: &str = "histories";
/// The key of the notes that have a [`Call`] as JSON.
pub const CALL_NOTE: &str = "history_calls";
const INVARIANT: &str = "history-true";

/// What a leader says about a job's id.
pub struct JobHistory {
    pub tenure: Tenure,
    /// `None` if it knows no such job.
    pub seq: Option<Seq>,
    pub attempts: Vec<JobAttempt>,
}

/// Asks about jobs: on real nodes through the admin service, and on simulated ones directly.
pub trait HistoryAdmin: OnceAdmin {
    /// Asks the proxy that has the name of its channel. Completes in bounded time, and fails while an index is built.
    fn job_history(&self, name: &Name, id: &str)
    -> impl Future<Output = Result<JobHistory>> + Send;
}

/// Whether it is the channel of the jobs, or that of their attempts.
pub fn has_channel(name: &str) -> bool {
    name.strip_prefix(CHANNEL).is_some_and(|rest| ["", ".attempts"].contains(&rest))
}

pub(super) fn qos() -> Qos {
    Qos::from_iter([(QosKey::JOB_HISTORY, Some(1)), (QosKey::RETENTION, Some(7 * 86_400_000))])
}

pub(super) fn consumer() -> ConsumerSpec {
    ConsumerSpec {
        channel: CHANNEL.into(),
        mode: Mode::Pull,
        ack_wait_ms: 4_000,
        ..ConsumerSpec::new(CHANNEL)
    }
}

/// Judges a drained run, and records its coverage or its violation.
pub(super) fn record_verdict(calls: &[Call], recorder: &dyn Recorder) {
    super::record_verdict(INVARIANT, judge(calls), recorder);
}
