//! The calls through which administration reads and changes the jobs of proxies.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use super::MachinePair;
use super::handle::{BACKLOGS_AT_ONCE, Handle, QueuedInput};
use crate::core::dispatch::Dispatcher;
use crate::core::machine::{Machine, Proxy, RecordedOutcome};
use crate::types::{
    Code, JobState, Outcome, ProxyActivity, ProxyId, Rejection, Seq, Tenure, Timestamp,
};
use crate::wire::admin::{CancelledJob, JobStage};

pub(super) type DispatcherCall = Box<dyn FnOnce(&mut Dispatcher, &MachinePair, Timestamp) + Send>;

impl Handle {
    /// Runs `call` in the delivery task, which waits for it. `None` on a node that does not serve.
    pub async fn with_dispatcher<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Dispatcher, &MachinePair, Timestamp) -> T + Send + 'static,
    ) -> Option<T> {
        self.call_as(QueuedInput::Call, call).await
    }

    /// The same for a call that counts or lists delayed jobs. It waits until a new leader has indexed them.
    pub(crate) async fn report<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Dispatcher, &MachinePair, Timestamp) -> T + Send + 'static,
    ) -> Option<T> {
        self.call_as(QueuedInput::Report, call).await
    }

    async fn call_as<T: Send + 'static>(
        &self,
        input: fn(DispatcherCall) -> QueuedInput,
        call: impl FnOnce(&mut Dispatcher, &MachinePair, Timestamp) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, result) = oneshot::channel();
        let call: DispatcherCall = Box::new(move |dispatcher, state, now| {
            // The caller may have gone.
            let _ = answer.send(call(dispatcher, state, now));
        });
        self.enqueue(input(call)).await;
        result.await.ok()
    }

    /// Begins to settle jobs as `skipped`. Returns their stages, and the tenure that must commit the
    /// settlements. `None` on a node that does not serve.
    pub async fn begin_cancellations(
        &self,
        proxy: ProxyId,
        seqs: Vec<Seq>,
    ) -> Option<(Vec<JobStage>, Tenure)> {
        let begun = self.with_dispatcher(move |dispatcher, state, now| {
            let stage_of = |seq| {
                let job = dispatcher.job(state, proxy, seq, now);
                match dispatcher.cancel_job(state, proxy, seq) {
                    Err(_) => JobStage::Ended,
                    Ok(()) if job.is_some_and(|job| job.state == JobState::Running) => {
                        JobStage::Running
                    }
                    Ok(()) => JobStage::Waiting,
                }
            };
            (seqs.into_iter().map(stage_of).collect::<Vec<_>>(), dispatcher.tenure())
        });
        begun.await
    }

    /// The activities of those of these proxies that exist. `None` on a node that does not serve.
    pub(crate) async fn activities(
        &self,
        proxies: &[ProxyId],
    ) -> Option<BTreeMap<ProxyId, ProxyActivity>> {
        let mut all = BTreeMap::new();
        for page in proxies.chunks(BACKLOGS_AT_ONCE) {
            let page = page.to_vec();
            let found = self.report(move |dispatcher, state, now| {
                let activity = |id| Some((id, dispatcher.activity(state, id, now)?));
                page.into_iter().filter_map(activity).collect::<Vec<_>>()
            });
            all.extend(found.await?);
        }
        Some(all)
    }
}

/// What the log has decided. An acknowledgement may have come first, and a new holder of an exclusive
/// proxy voids a settlement.
pub fn committed_cancellation(
    machine: &Machine,
    proxy: &Proxy,
    seq: Seq,
    was: JobStage,
) -> Result<CancelledJob, Rejection> {
    if proxy.spent().contains(seq) {
        return Ok(CancelledJob::new(seq, JobStage::Ended, Some(Outcome::DeadLettered)));
    }
    if machine.is_pending(proxy.id(), seq) {
        let message = format!("event {seq} is still pending: the proxy changed meanwhile");
        return Err(Rejection::new(Code::Overloaded, message).hint("try again"));
    }
    let ended = |outcome| CancelledJob::new(seq, JobStage::Ended, outcome);
    Ok(match machine.recorded_outcome(proxy, seq) {
        RecordedOutcome::Known(Outcome::Skipped) | RecordedOutcome::Unknown
            if was != JobStage::Ended =>
        {
            CancelledJob::new(seq, was, None)
        }
        RecordedOutcome::Known(outcome) => ended(Some(outcome)),
        _ => ended(None),
    })
}
