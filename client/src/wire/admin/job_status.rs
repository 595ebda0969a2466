//! Admin values that name one job, and say what state it is in.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::RetainedEvent;
use crate::types::Seq;

/// Names a job. A text converts into the name of the latest job with that id.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct JobRef {
    /// The CloudEvents id. An event without one has its sequence as its id.
    pub id: String,
    /// The sequence under which it was accepted. It only chooses among the jobs with this id.
    pub seq: Option<Seq>,
    /// Whether the channel had this job already.
    pub duplicate: bool,
    /// The subject of a duplicate. If the event `seq` has it, that event is the job, whatever its id.
    pub subject: Option<String>,
}

impl From<&str> for JobRef {
    fn from(id: &str) -> JobRef {
        id.to_string().into()
    }
}

impl From<&String> for JobRef {
    fn from(id: &String) -> JobRef {
        id.clone().into()
    }
}

impl From<String> for JobRef {
    fn from(id: String) -> JobRef {
        JobRef { id, ..JobRef::default() }
    }
}

impl From<&JobRef> for JobRef {
    fn from(job: &JobRef) -> JobRef {
        job.clone()
    }
}

/// How far a job has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum JobPhase {
    /// It is due, and waits for its first attempt.
    Waiting,
    /// It waits for its start time.
    Delayed,
    /// A worker has it.
    Running,
    /// It waits for its next attempt.
    Retrying,
    /// It was acknowledged.
    Succeeded,
    /// It became a dead letter, has expired or was discarded, or its result could not be stored.
    Failed,
    /// It was cancelled, replaced, purged or passed over.
    Cancelled,
    /// The cluster knows no job with this id, or no longer knows how it has ended.
    #[default]
    #[serde(other)]
    Unknown,
}

impl JobPhase {
    /// The stable name used in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            JobPhase::Waiting => "waiting",
            JobPhase::Delayed => "delayed",
            JobPhase::Running => "running",
            JobPhase::Retrying => "retrying",
            JobPhase::Succeeded => "succeeded",
            JobPhase::Failed => "failed",
            JobPhase::Cancelled => "cancelled",
            JobPhase::Unknown => "unknown",
        }
    }

    /// Whether the job has succeeded, has failed or was cancelled.
    pub fn has_ended(self) -> bool {
        matches!(self, JobPhase::Succeeded | JobPhase::Failed | JobPhase::Cancelled)
    }
}

impl fmt::Display for JobPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The state of one job. `id` and `reason` are users' text: escape them for a terminal or a page.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct JobStatus {
    pub id: String,
    pub phase: JobPhase,
    /// Its current sequence, which a replay changes.
    pub seq: Option<Seq>,
    /// The attempts that have begun, while it is pending or a dead letter.
    pub attempts: Option<u32>,
    /// The last error of a pending job, why it has failed or was cancelled, or why its phase is unknown. A worker's
    /// own words need the right to read the job or its results.
    pub reason: Option<String>,
    /// When its wait ends, in microseconds since the Unix epoch.
    pub next_try_us: Option<u64>,
    /// When its result, its failure or its dead letter was stored, in microseconds since the Unix epoch.
    pub ended_us: Option<u64>,
    /// The event with the last progress that it has reported. It needs the right to read the results.
    pub progress: Option<RetainedEvent>,
    /// The event with the result of a job that has succeeded. It needs the same right.
    pub result: Option<RetainedEvent>,
    /// Its failed attempts at this proxy, and the one that succeeded after them, oldest first. It needs the
    /// channel's `job_history`, and the right to read the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<Vec<JobAttempt>>,
    /// Why the history is missing although the channel has one, as while the leader builds its index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_error: Option<String>,
}

/// An attempt at a job that has ended. `worker` and `error` are users' text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct JobAttempt {
    /// Its number. After a replay or a seek, the numbers begin at 1 again.
    pub attempt: u32,
    /// The sequence that the job had then, which a replay changes.
    pub seq: Seq,
    /// When the worker got the job, in microseconds since the Unix epoch.
    pub started_us: Option<u64>,
    /// When the attempt ended, in microseconds since the Unix epoch.
    pub ended_us: Option<u64>,
    /// The name of the worker, if it is known.
    pub worker: Option<String>,
    /// Why it failed. `None` if the job was acknowledged.
    pub error: Option<String>,
    /// False if only its number and sequence are known, as when the leader failed just after it.
    pub recorded: bool,
}
