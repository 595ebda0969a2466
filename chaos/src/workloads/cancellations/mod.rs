//! Jobs that are cancelled while they wait, are delayed or run, on a channel of their own.
//!
//! The actors keep their calls, and [`judge`] compares those with the ledger after the drain. A cancellation
//! is repeated until it is answered, so the outcome of every job is known.

mod actors;
mod judge;

use anyhow::Result;
use aqueduct::types::{Name, Seq};
use aqueduct::wire::admin::CancelledJob;

pub(super) use actors::JobActor;
pub use judge::{Call, CallKind, judge};

use super::once::OnceAdmin;
use super::{ConsumerSpec, Mode};
use crate::history::{ClusterView, ProxyView, Recorder};

/// The name of the channel and of its proxy.
pub const CHANNEL: &str = "cancellations";
/// The key of the notes that have a [`Call`] as JSON.
pub const CALL_NOTE: &str = "job_calls";
const INVARIANT: &str = "cancellation-final";

/// Cancels jobs: on real nodes through the admin service, and on simulated ones directly.
pub trait CancelAdmin: OnceAdmin {
    /// Cancels a job at the proxy that has the name of its channel. Completes in bounded time.
    fn cancel_job(
        &self,
        name: &Name,
        seq: Seq,
    ) -> impl Future<Output = Result<CancelledJob>> + Send;
}

pub(super) fn consumer() -> ConsumerSpec {
    ConsumerSpec {
        channel: CHANNEL.into(),
        mode: Mode::Pull,
        // It outlasts a commit on the slowest disks.
        ack_wait_ms: 4_000,
        ..ConsumerSpec::new(CHANNEL)
    }
}

/// The ledger of the jobs in a status.
pub fn ledger(view: &ClusterView) -> Option<&ProxyView> {
    view.channels.iter().find(|channel| channel.name == CHANNEL)?.proxies.first()
}

/// Judges a drained run, and records its coverage or its violation.
pub(super) fn record_verdict(calls: &[Call], ledger: &ProxyView, recorder: &dyn Recorder) {
    super::record_verdict(INVARIANT, judge(calls, ledger), recorder);
}
