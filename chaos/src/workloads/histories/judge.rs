//! The invariant `history-true`.
//!
//! - A published job is found by its id, under its sequence.
//! - A reported error is one that a worker gave for that job, or says that the attempt ended without a verdict. It
//!   appears once, with the name of that worker, and in the order of the attempts.
//! - A reported success is that of a job which a worker had finished.
//! - The leader that confirmed a failure reports it from then on. All later leaders report it too, if that leader
//!   went on for a second, and then committed two publishes, one after the other.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use aqueduct::types::{Seq, Tenure};
use aqueduct::wire::admin::JobAttempt;
use serde::{Deserialize, Serialize};

/// The errors of attempts that end without a verdict.
const SILENT: [&str; 2] = ["the lease expired", "the worker's connection was lost"];
/// The time within which a leader proposes a note.
const NOTED_WITHIN_US: u64 = 1_000_000;

/// What a client did with a job, and between which times.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Call {
    pub seq: Seq,
    pub began_us: u64,
    pub ended_us: u64,
    pub kind: CallKind,
}

/// A call that has succeeded, or a worker's own step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallKind {
    Published {
        id: String,
    },
    /// A worker got the job with a committed lease.
    Pulled {
        tenure: Tenure,
    },
    /// A worker is about to report this error, which no other attempt has.
    Failed {
        error: String,
        worker: String,
    },
    /// That report was confirmed. The job had been pulled in this tenure.
    Confirmed {
        error: String,
        tenure: Tenure,
    },
    /// A worker is about to acknowledge the job.
    Finished,
    /// The answer to a question for the job's id.
    Answered {
        tenure: Tenure,
        found: Option<Seq>,
        attempts: Vec<JobAttempt>,
    },
}

/// Judges the calls of a run, in the order in which they ended. Returns how often each path of the coverage was taken.
///
/// # Errors
/// The first promise that is broken.
pub fn judge(calls: &[Call]) -> Result<BTreeMap<&'static str, u64>> {
    let mut jobs = BTreeMap::<Seq, Vec<&Call>>::new();
    calls.iter().for_each(|call| jobs.entry(call.seq).or_default().push(call));
    let mut paths = BTreeMap::new();
    let mut count = |path| *paths.entry(path).or_default() += 1;
    for (seq, own) in jobs {
        for (at, call) in own.iter().enumerate() {
            let CallKind::Answered { tenure, found, attempts } = &call.kind else { continue };
            ensure!(*found == Some(seq), "the id of job {seq} was answered with {found:?}");
            check_reported(&own[..at], attempts, &mut count)
                .and_then(|()| {
                    check_complete(calls, &own[..at], (call, *tenure), attempts, &mut count)
                })
                .with_context(|| format!("job {seq} had the history {attempts:?}"))?;
        }
    }
    Ok(paths)
}

/// Nothing is invented.
fn check_reported(
    earlier: &[&Call],
    attempts: &[JobAttempt],
    count: &mut impl FnMut(&'static str),
) -> Result<()> {
    let mut previous = None;
    for attempt in attempts.iter().filter(|attempt| attempt.recorded) {
        let times = attempt.started_us.zip(attempt.ended_us);
        ensure!(times.is_some(), "attempt {} has no times", attempt.attempt);
        let Some(error) = &attempt.error else {
            let is_finished = earlier.iter().any(|call| call.kind == CallKind::Finished);
            ensure!(is_finished, "no worker had finished it");
            count("successes_reported");
            continue;
        };
        if SILENT.contains(&error.as_str()) {
            count("silent_attempts_reported");
            continue;
        }
        let given = earlier.iter().enumerate().find_map(|(at, call)| match &call.kind {
            CallKind::Failed { error: own, worker } if own == error => Some((at, worker)),
            _ => None,
        });
        let Some((at, worker)) = given else { bail!("no worker gave '{error}'") };
        ensure!(previous < Some(at), "'{error}' is repeated or out of order");
        previous = Some(at);
        let is_named = attempt.worker.as_ref().is_none_or(|name| name.contains(worker));
        ensure!(is_named, "'{error}' came from the worker {worker}");
    }
    Ok(())
}

/// Nothing is missing.
fn check_complete(
    all: &[Call],
    earlier: &[&Call],
    (question, answered_in): (&Call, Tenure),
    attempts: &[JobAttempt],
    count: &mut impl FnMut(&'static str),
) -> Result<()> {
    for call in earlier.iter().filter(|call| call.ended_us < question.began_us) {
        let CallKind::Confirmed { error, tenure } = &call.kind else { continue };
        let is_inherited = answered_in > *tenure && has_outlasted(all, *tenure, call.ended_us);
        if answered_in == *tenure || is_inherited {
            let is_listed = attempts.iter().any(|attempt| attempt.error.as_ref() == Some(error));
            ensure!(is_listed, "the confirmed '{error}' is missing");
            count(if is_inherited { "failures_inherited" } else { "failures_reported" });
        }
    }
    Ok(())
}

/// Whether a leader has had the time and the commits to store a note from `since_us`. An earlier proposal of notes
/// may be under way, which is why it takes two commits.
fn has_outlasted(all: &[Call], tenure: Tenure, since_us: u64) -> bool {
    let publish_after = |time_us: u64| {
        let is_later = |call: &&Call| {
            call.began_us >= time_us && matches!(call.kind, CallKind::Published { .. })
        };
        all.iter().find(is_later).map(|call| call.ended_us)
    };
    publish_after(since_us + NOTED_WITHIN_US).and_then(publish_after).is_some_and(|time_us| {
        all.iter().any(|call| call.began_us >= time_us && call.kind == CallKind::Pulled { tenure })
    })
}
