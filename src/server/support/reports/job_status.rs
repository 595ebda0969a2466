//! The status of a job in JSON, for the HTTP API and the command line.

use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::types::{CloudDefaults, Name};
use crate::wire::admin::{Answer, JobAttempt, JobPhase, JobStatus, RetainedEvent};

/// The state of one job.
#[derive(Debug, Serialize, ToSchema)]
pub struct JobStatusReport {
    id: String,
    phase: JobPhase,
    /// Its current sequence, which a replay changes.
    seq: Option<u64>,
    /// The attempts that have begun, while it is pending or a dead letter.
    attempts: Option<u32>,
    /// The last error of a pending job, why it has failed or was cancelled, or why its phase is unknown.
    reason: Option<String>,
    /// When its wait ends, in microseconds since the Unix epoch.
    next_try_us: Option<u64>,
    /// When its result, its failure or its dead letter was stored, in microseconds since the Unix epoch.
    ended_us: Option<u64>,
    progress: Option<JobValue>,
    result: Option<JobValue>,
    /// Its failed attempts, and the one that succeeded after them, oldest first. It needs the channel's
    /// `job_history`, and the right to read the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<Vec<AttemptReport>>,
    /// Why the history is missing although the channel has one, as while the leader builds its index.
    #[serde(skip_serializing_if = "Option::is_none")]
    history_error: Option<String>,
}

/// An attempt at a job that has ended.
#[derive(Debug, Serialize, ToSchema)]
struct AttemptReport {
    /// Its number. After a replay or a seek, the numbers begin at 1 again.
    attempt: u32,
    /// The proxy that delivered the job.
    proxy: String,
    /// The sequence that the job had then.
    seq: u64,
    /// When the worker got the job, in the form of RFC 3339.
    started: Option<String>,
    /// When the attempt ended, in the same form.
    ended: Option<String>,
    worker: Option<String>,
    /// Why it failed. It is null if the job was acknowledged.
    error: Option<String>,
    /// False if only its number is known, as when the leader failed just after it.
    recorded: bool,
}

impl AttemptReport {
    fn new(attempt: &JobAttempt, proxy: &Name) -> AttemptReport {
        let date = |us| humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_micros(us));
        AttemptReport {
            attempt: attempt.attempt,
            proxy: proxy.to_string(),
            seq: attempt.seq,
            started: attempt.started_us.map(|us| date(us).to_string()),
            ended: attempt.ended_us.map(|us| date(us).to_string()),
            worker: attempt.worker.clone(),
            error: attempt.error.clone(),
            recorded: attempt.recorded,
        }
    }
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
pub fn job_status_report(answer: &Answer<JobStatus>, proxy: &Name) -> Answer<JobStatusReport> {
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
        history: (status.history.as_ref())
            .map(|all| all.iter().map(|attempt| AttemptReport::new(attempt, proxy)).collect()),
        history_error: status.history_error.clone(),
    };
    Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value }
}
