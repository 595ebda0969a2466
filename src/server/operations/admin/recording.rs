//! Executes a change and records it. Handlers take no part: the record comes from the state before and
//! after the request, and from its response.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tokio::sync::oneshot;

use super::context::AdminContext;
use super::dropped::Baseline;
use super::state::object_locks::ObjectGuard;
use crate::core::access::{Change, Client, Record, Values};
use crate::transport::Net;
use crate::types::{Code, Rejection, Start};
use crate::wire::admin::{AdminServiceRequest as Request, AdminServiceResponse as Response};

/// How long the result of a change is awaited after its caller has gone.
const RESULT_WAIT: Duration = Duration::from_secs(10);
/// The longest time for which a record waits for the number of dropped events.
const COUNT_WAIT: Duration = Duration::from_secs(10);
/// The same while the next change of the object waits.
const COUNT_WAIT_SHORT: Duration = Duration::from_millis(100);
/// How often delivery is asked meanwhile.
const COUNT_INTERVAL: Duration = Duration::from_millis(10);

type Answer = oneshot::Sender<Response>;

/// A change that is about to be executed.
pub(super) struct Recording<N> {
    pub admin: AdminContext<N>,
    pub client: Client,
    pub change: Change,
    pub request: Request,
}

impl<N: Net> Recording<N> {
    /// Runs `execute` in a task of its own, because a proposed command takes effect also if the caller
    /// disconnects.
    pub async fn run(self, execute: BoxFuture<'static, Response>) -> Result<Response, Rejection> {
        let guard = if self.change.has_values() {
            Some(self.admin.object_locks().lock(&self.change).await)
        } else {
            None
        };
        let (answer, answered) = oneshot::channel();
        tokio::spawn(self.complete(execute, guard, answer));
        answered.await.map_err(|_| {
            Rejection::new(Code::TenureLost, "the node stopped during the change")
                .hint("check whether it took effect")
        })
    }

    async fn complete(
        self,
        execute: BoxFuture<'static, Response>,
        guard: Option<ObjectGuard>,
        mut answer: Answer,
    ) {
        let old = self.values();
        let baseline =
            self.admin.read_state(|state| Baseline::new(state, &self.change, &self.request));
        let response = tokio::select! { biased;
            response = execute => Some(response),
            () = abandoned(&mut answer) => None,
        };
        if is_webhook_check(&self.request, response.as_ref()) {
            if let Some(response) = response {
                let _ = answer.send(response);
            }
            return;
        }
        let mut record = Record::new(self.change.clone(), old.as_ref(), self.values().as_ref());
        let log = &self.admin.access().log;
        let Some(response) = response else {
            record.error = Some(Code::TenureLost);
            return log.record(&self.client, &record);
        };
        let has_effect = self.add_effects(&mut record, &baseline, &response);
        let outcomes = baseline.later_outcomes(&record);
        if !has_effect {
            let Client { principal, addr, .. } = &self.client;
            log.changed(
                principal.name().as_str(),
                addr,
                &self.change.request,
                response.rejection(),
            );
        } else if outcomes.is_empty() {
            log.record(&self.client, &record);
        }
        // The caller may have gone.
        let _ = answer.send(response);
        if has_effect
            && !outcomes.is_empty()
            && let Some(guard) = &guard
        {
            let baseline = Arc::new(baseline);
            record.is_still_dropping = !self.await_drops(&baseline, guard).await;
            record.dropped += self.admin.read_state(|state| baseline.count(state, &outcomes));
            log.record(&self.client, &record);
        }
    }

    fn values(&self) -> Option<Values> {
        if !self.change.has_values() {
            return None;
        }
        self.admin.replica().read(|machine| Values::of(machine, &self.change))
    }

    /// Adds what is known of the request's effects by now. Returns false if it had none.
    fn add_effects(&self, record: &mut Record, baseline: &Baseline, response: &Response) -> bool {
        if let Some(rejection) = response.rejection() {
            record.error = Some(rejection.code);
            // A request of several commands can fail after the first.
            return rejection.code == Code::TenureLost || record.changed_keys().next().is_some();
        }
        self.admin.read_state(|state| baseline.add_immediate(state, record));
        if let Request::StartMove { spec } = &self.request {
            let tasks = self.admin.move_tasks(&spec.source).unwrap_or_default();
            record.events =
                tasks.iter().find(|task| task.spec.id == spec.id).map(|task| task.total);
        }
        record.add_response(response)
    }

    /// Waits until delivery has applied the new definition to the pending events. Returns false if the
    /// time or the tenure ends first.
    async fn await_drops(&self, baseline: &Arc<Baseline>, guard: &ObjectGuard) -> bool {
        let began = Instant::now();
        // Delivery may not have seen the latest commit at one question, but it has at the next.
        let mut was_idle = false;
        while began.elapsed() < count_wait(guard) {
            let baseline = baseline.clone();
            let asked = self.admin.delivery().with_dispatcher(move |dispatcher, state, _| {
                !baseline.is_dropping(dispatcher, *state)
            });
            let Some(is_idle) = asked.await else { return false };
            if was_idle && is_idle {
                return true;
            }
            was_idle = is_idle;
            tokio::time::sleep(COUNT_INTERVAL).await;
        }
        false
    }
}

/// Whether a request has only checked a webhook, as `apply` does.
fn is_webhook_check(request: &Request, response: Option<&Response>) -> bool {
    // A proxy that vanishes just before the commit is created again.
    let has_created =
        matches!(response, Some(Response::CreateWebhook(Ok(answer))) if answer.value.proxy.created);
    !has_created
        && matches!(request, Request::CreateWebhook { wish, .. } if wish.start == Start::EXISTING_ONLY)
}

fn count_wait(guard: &ObjectGuard) -> Duration {
    if guard.is_awaited() { COUNT_WAIT_SHORT } else { COUNT_WAIT }
}

/// Completes some time after the caller has gone.
async fn abandoned(answer: &mut Answer) {
    answer.closed().await;
    tokio::time::sleep(RESULT_WAIT).await;
}
