//! Jobs: the events of a proxy, by what its workers have done with them.

use serde::{Deserialize, Serialize};

use super::Seq;

/// The state of a job.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum JobState {
    /// A worker has it.
    #[default]
    Running,
    /// It was delivered, and waits for its next attempt.
    Retrying,
    /// It waits for its start time.
    Delayed,
    /// It is due, and waits for its first delivery. It is listed only on request.
    Waiting,
    /// It was acknowledged. It is listed only on request, and then the newest comes first.
    Finished,
    /// It was given up, and stays pending until the channel's dead letters have room.
    Spent,
}

impl JobState {
    /// The stable name used in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            JobState::Running => "running",
            JobState::Retrying => "retrying",
            JobState::Delayed => "delayed",
            JobState::Waiting => "waiting",
            JobState::Finished => "finished",
            JobState::Spent => "spent",
        }
    }
}

/// One job. `worker` and `last_error` are users' text: escape them for a terminal or a page. They
/// need the right `consume`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JobReport {
    /// The event's sequence in the channel.
    pub seq: Seq,
    pub state: JobState,
    /// The worker that has it, or had it last.
    pub worker: Option<String>,
    /// Milliseconds since the event was accepted; 0 if it is no longer retained.
    pub age_ms: u64,
    /// Milliseconds since its worker got it.
    pub running_ms: Option<u64>,
    /// When its lease ends, in microseconds since the Unix epoch.
    pub lease_ends_us: Option<u64>,
    /// The deliveries so far, including one that is running.
    pub attempts: u32,
    /// Those of them that have failed.
    pub failed_attempts: u32,
    /// The reason of the last failure.
    pub last_error: Option<String>,
    /// Its attempts have ended in silence, so it may be what kills its workers. It is pulled alone.
    pub suspect: bool,
    /// When its wait ends, in microseconds since the Unix epoch. A retry without it is due.
    pub next_try_us: Option<u64>,
    /// Its worker has finished it, but a full channel has refused the events that it publishes.
    #[serde(default)]
    pub waits_for_room: bool,
    /// It has run for long without reporting progress, so its proxy is stuck.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stuck: bool,
    /// The beginning of what a running job has last reported to the channel `CHANNEL.results`. It needs
    /// `identify`, and the right to read that channel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
    /// That progress from 0 to 100, if it states a share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress_percent: Option<u8>,
    /// Empty unless the query has `identify`. In JSON its fields appear next to those above.
    #[serde(flatten)]
    pub identity: EventIdentity,
}

/// What a person knows an event by. These are users' texts, cut at 256 bytes. All are absent without the
/// right `consume`, and if the event cannot be read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct EventIdentity {
    /// The CloudEvents `id`, if the event has one of its own.
    pub id: Option<String>,
    /// The CloudEvents `type`.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    /// The job's key.
    pub key: Option<String>,
}

/// Selects one page of a proxy's jobs. The default is the first 100.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct JobQuery {
    /// Only jobs in this state.
    pub state: Option<JobState>,
    /// The first sequence. For finished jobs it is the highest, and 0 means the newest.
    pub from: Seq,
    /// The size of the page, from 1 to [`JOBS_PER_REQUEST_MAX`](super::limits::JOBS_PER_REQUEST_MAX).
    pub max: u64,
    /// Read the events for their id, type and key. A page then ends at 4 MiB of events.
    pub identify: bool,
    /// Without a `state`, list spent jobs too. A client of protocol 18, which cannot decode their state, does
    /// not send this.
    #[serde(default)]
    pub with_spent: bool,
}

impl Default for JobQuery {
    fn default() -> JobQuery {
        JobQuery { state: None, from: 0, max: 100, identify: false, with_spent: true }
    }
}

/// One page of a proxy's jobs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JobPage {
    pub activity: ProxyActivity,
    /// The number of jobs that the proxy has acknowledged.
    pub finished: u64,
    /// The jobs, by sequence. There may be few or none although more follow.
    pub jobs: Vec<JobReport>,
    /// The `from` of the next page, unless this is the last.
    pub next: Option<Seq>,
}

/// Whether a proxy's work gets done. Of several conditions, the first one listed applies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProxyCondition {
    /// A worker has had a job for over a minute, and for longer than the proxy's `ack_wait`, and the job
    /// has reported no progress in the last 30 minutes.
    Stuck,
    /// A job has failed three times or is spent, all due jobs have failed, or nothing has succeeded since a
    /// failure in the last minute whose job is still pending or a dead letter. Or the proxy's filter
    /// needs a name that no event has had.
    Failing,
    /// Events have waited for a minute, in which no worker has asked for them.
    Abandoned,
    /// None of these.
    #[default]
    Ok,
}

impl ProxyCondition {
    /// The stable name used in JSON, tables and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            ProxyCondition::Stuck => "stuck",
            ProxyCondition::Failing => "failing",
            ProxyCondition::Abandoned => "abandoned",
            ProxyCondition::Ok => "ok",
        }
    }
}

/// The condition of a proxy, and the totals of its jobs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ProxyActivity {
    pub condition: ProxyCondition,
    /// The jobs that workers have.
    pub running: u64,
    /// Those of them that are finished, and wait for room in a channel that they publish to.
    #[serde(default)]
    pub waiting_for_room: u64,
    /// The jobs that were given up, and stay pending until the channel's dead letters have room for them.
    #[serde(default)]
    pub spent: u64,
    /// The jobs that wait for their next attempt.
    pub retrying: u64,
    /// The jobs that wait for their start time.
    pub delayed: u64,
    /// The jobs that are due, and wait for their first delivery.
    pub waiting: u64,
    /// The workers that have a job, or ask for one.
    pub workers: u64,
    /// The attempts that have failed. It begins at 0 after a seek.
    pub failed_attempts: u64,
    /// Milliseconds since the oldest pending event was accepted or reached its start time; 0 if none has.
    pub oldest_due_ms: u64,
    /// Milliseconds for which the longest running job has run; 0 if none runs.
    pub longest_running_ms: u64,
    /// The same among the jobs that are stuck, if there is one. Older jobs may report progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck_ms: Option<u64>,
    /// Whether its filter needs a name that none of the many events that it has judged has had.
    #[serde(default)]
    pub filter_lacks_name: bool,
    /// Whether it has only filtered events out, and waits for a type that is spelled nearly like one of theirs.
    #[serde(default)]
    pub lacks_type: bool,
    /// Whether it has discarded events for which its filter failed, because its channel has no dead letters.
    #[serde(default)]
    pub filter_discards: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_query_of_an_older_client_asks_for_no_spent_jobs() {
        let sent = r#"{"state":null,"from":0,"max":100,"identify":false}"#;
        let query: JobQuery = serde_json::from_str(sent).unwrap();
        assert_eq!(query, JobQuery { with_spent: false, ..JobQuery::default() });
    }
}
