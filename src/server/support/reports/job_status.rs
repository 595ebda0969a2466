//! The status of a job in JSON, for the HTTP API and the command line.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::types::CloudDefaults;
use crate::wire::admin::{Answer, JobPhase, JobStatus, RetainedEvent};

/// The state of one job.
#[derive(Debug, Serialize, ToSchema)]
pub struct JobStatusReport {
    id: String,
    phase: JobPhase,
    /// Its current sequence, which a replay changes.
    seq: Option<u64>,
    /// The attempts that have begun, while it is pending or a dead letter.
    attempts: Option<u32>,
    /// The last error of a pending job, or why it has failed or was cancelled.
    reason: Option<String>,
    /// When its wait ends, in microseconds since the Unix epoch.
    next_try_us: Option<u64>,
    /// When its result, its failure or its dead letter was stored, in microseconds since the Unix epoch.
    ended_us: Option<u64>,
    progress: Option<JobValue>,
    result: Option<JobValue>,
}

/// A job's progress or result, which is an event in the channel of results.
#[derive(Debug, Serialize, ToSchema)]
struct JobValue {
    seq: u64,
    accepted_us: u64,
    /// A CloudEvent, whose `data` is the value.
    #[schema(value_type = Object)]
    event: Box<RawValue>,
    /// The exact bytes of the value.
    body_base64: String,
}

/// The same answer, with its values as CloudEvents.
pub fn job_status_report(answer: &Answer<JobStatus>) -> Answer<JobStatusReport> {
    let value = |retained: &RetainedEvent| {
        let event = retained.event.decode().ok()?;
        let json = event.to_cloud_event_json(CloudDefaults::in_channel(&event, retained.seq, "/"));
        Some(JobValue {
            seq: retained.seq,
            accepted_us: retained.accepted_us,
            event: RawValue::from_string(json).ok()?,
            body_base64: BASE64_STANDARD.encode(&event.body),
        })
    };
    let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value: ref status } =
        *answer;
    let value = JobStatusReport {
        id: status.id.clone(),
        phase: status.phase,
        seq: status.seq,
        attempts: status.attempts,
        reason: status.reason.clone(),
        next_try_us: status.next_try_us,
        ended_us: status.ended_us,
        progress: status.progress.as_ref().and_then(value),
        result: status.result.as_ref().and_then(value),
    };
    Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value }
}
