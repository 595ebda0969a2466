//! The invariant `cancellation-final`.
//!
//! - Once a cancellation is confirmed, no later pull gets the job, and no later renewal succeeds.
//! - No acknowledgement or transaction of a cancelled job succeeds, and only one call cancels it.
//! - A job whose worker has a lease for the whole run is not reported as waiting.
//! - Every other job is finished by a worker.
//! - The ledger counts each cancelled job as skipped, and each other job as acknowledged.
//!
//! A call is later only if it began after the confirmation: the answer to an earlier one may have been on
//! its way.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use aqueduct::types::{Outcome, Seq};
use aqueduct::wire::admin::JobStage;
use serde::{Deserialize, Serialize};

use crate::history::ProxyView;

/// What a client did with a job, and between which times.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Call {
    pub seq: Seq,
    pub began_us: u64,
    pub ended_us: u64,
    pub kind: CallKind,
}

/// A call that has succeeded, or a worker's own step.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallKind {
    /// The job was accepted. It starts this long after the call began.
    Published { delay_us: u64 },
    /// A worker got the job with a committed lease.
    Pulled,
    /// The lease now outlasts the run, and its worker does not give it back.
    Renewed,
    /// A worker has done the job, and is about to acknowledge it.
    Finished,
    /// An acknowledgement or a transaction took effect.
    Acked,
    /// The answer to a cancellation.
    Cancelled { was: JobStage, outcome: Option<Outcome> },
}

/// Judges the calls of a run, in the order in which they ended, and its ledger after the drain. Returns how
/// many jobs took each path of the coverage.
///
/// # Errors
/// The first promise that is broken.
pub fn judge(calls: &[Call], ledger: &ProxyView) -> Result<BTreeMap<&'static str, u64>> {
    let mut jobs: BTreeMap<Seq, Vec<Call>> =
        (1..=ledger.offered).map(|seq| (seq, Vec::new())).collect();
    for call in calls {
        let job = jobs.get_mut(&call.seq);
        job.with_context(|| format!("the ledger lacks job {}", call.seq))?.push(*call);
    }
    let mut paths = BTreeMap::new();
    let mut cancelled = 0;
    for (seq, calls) in &jobs {
        let path = if let Some(confirmation) = calls.iter().find(|call| confirms_cancellation(call))
        {
            cancelled += 1;
            check_cancelled(calls, confirmation).map(|()| path_of_cancelled(calls, confirmation))
        } else {
            check_finished(calls)
        };
        let path = path.with_context(|| format!("job {seq} has the calls {calls:?}"))?;
        *paths.entry(path).or_default() += 1;
    }
    let finished = ledger.offered - cancelled;
    ensure!(
        ledger.skipped == cancelled && ledger.acked == finished,
        "{cancelled} jobs were cancelled and {finished} finished, but the ledger is {ledger:?}"
    );
    Ok(paths)
}

/// A cancellation that is repeated after a lost answer finds its job skipped.
fn confirms_cancellation(call: &Call) -> bool {
    matches!(call.kind, CallKind::Cancelled { was, outcome }
        if was != JobStage::Ended || outcome == Some(Outcome::Skipped))
}

fn check_cancelled(calls: &[Call], confirmation: &Call) -> Result<()> {
    let was_waiting =
        matches!(confirmation.kind, CallKind::Cancelled { was: JobStage::Waiting, .. });
    let mut cancellations = 0;
    for call in calls {
        let is_later = call.began_us >= confirmation.ended_us;
        match call.kind {
            CallKind::Pulled if is_later => bail!("it started after its cancellation"),
            CallKind::Renewed if is_later => bail!("it was renewed after its cancellation"),
            CallKind::Renewed if was_waiting && call.ended_us <= confirmation.began_us => {
                bail!("it was running, and was reported as waiting")
            }
            CallKind::Acked | CallKind::Cancelled { outcome: Some(Outcome::Acked), .. } => {
                bail!("it was both cancelled and acknowledged")
            }
            CallKind::Cancelled { was, .. } if was != JobStage::Ended => cancellations += 1,
            _ => {}
        }
    }
    ensure!(cancellations <= 1, "it was cancelled twice");
    Ok(())
}

fn path_of_cancelled(calls: &[Call], confirmation: &Call) -> &'static str {
    let is_delayed = |call: &Call| {
        matches!(call.kind, CallKind::Published { delay_us }
            if call.began_us + delay_us > confirmation.ended_us)
    };
    match confirmation.kind {
        CallKind::Cancelled { was: JobStage::Running, .. } => "cancelled_running",
        CallKind::Cancelled { was: JobStage::Ended, .. } => "cancelled_already",
        _ if calls.iter().any(|call| call.kind == CallKind::Pulled) => "cancelled_retrying",
        _ if calls.iter().any(is_delayed) => "cancelled_delayed",
        _ => "cancelled_waiting",
    }
}

fn check_finished(calls: &[Call]) -> Result<&'static str> {
    let is_finished = calls.iter().any(|call| call.kind == CallKind::Finished);
    ensure!(is_finished, "it was neither cancelled nor finished");
    let was_asked = calls.iter().any(|call| matches!(call.kind, CallKind::Cancelled { .. }));
    Ok(if was_asked { "cancelled_too_late" } else { "jobs_not_cancelled" })
}
