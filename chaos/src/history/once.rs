//! The records of the workloads for transactions, schedules and subjects.

use serde::{Deserialize, Serialize};

/// What an actor of these workloads did or saw. An actor has one write or read under way at most;
/// one whose answer is not recorded has an unknown outcome.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "once", rename_all = "snake_case")]
pub enum Once {
    /// The run has these workloads, so their invariants must find something to judge.
    Began,
    /// A writer is about to publish a value, which is unique in the run.
    Write { subject: String, value: String },
    /// Its event was accepted.
    Written { seq: u64 },
    /// A reader is about to ask a node for a subject's last event.
    Read { subject: String, via: u64 },
    /// The sequence and value that it got.
    Found { last: Option<(u64, String)> },
    /// After the drain: the pipeline's inputs have the sequences from 1 to `count`.
    Inputs { count: u64 },
    /// After the drain: the pipeline's last channel has a result for this input.
    Output { input: u64 },
    /// A linearizable read of the schedule.
    Counted { counts: ScheduleCounts },
    /// After the drain: the schedule's next event. Times are seconds since the Unix epoch.
    Fired { due: u64, accepted: u64 },
}

/// How a schedule accounts for its times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleCounts {
    pub fired: u64,
    pub missed: u64,
    /// In seconds since the Unix epoch; `None` while the schedule is paused.
    pub next: Option<u64>,
}
