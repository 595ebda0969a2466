//! Executes a request that changes something, and records each of its changes. Handlers take no part: a
//! record comes from the state before and after the request, from its forecast, and from its response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use serde_json::json;
use tokio::sync::oneshot;

use super::context::AdminContext;
use super::dropped::Backlogs;
use super::slices::pause_before;
use super::state::object_locks::ObjectGuard;
use super::subjects::subject_key;
use crate::core::access::{Change, Client, Record, Values};
use crate::core::machine::Effects;
use crate::types::{Code, Rejection, Seq, Start};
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

/// A request that is about to be executed.
pub(super) struct Recording {
    admin: AdminContext,
    client: Client,
    request: Request,
    /// The change of each object, with the indexes of the requests for it. Sorted by object.
    changes: Vec<(Change, Vec<usize>)>,
}

impl Recording {
    /// `None` if the request gets no record.
    pub async fn of(admin: &AdminContext, client: &Client, request: &Request) -> Option<Recording> {
        let mut changes = BTreeMap::new();
        for (step, part) in parts(request).iter().enumerate() {
            pause_before(step).await;
            let Some(change) = Change::of_request(part) else { continue };
            let key = (change.object, change.channel.clone(), change.name.clone());
            changes.entry(key).or_insert((change, Vec::new())).1.push(step);
        }
        (!changes.is_empty()).then(|| Recording {
            admin: admin.clone(),
            client: client.clone(),
            request: request.clone(),
            changes: changes.into_values().collect(),
        })
    }

    /// Runs `execute` in a task of its own, because a proposed command takes effect also if the caller
    /// disconnects.
    pub async fn run(self, execute: BoxFuture<'static, Response>) -> Result<Response, Rejection> {
        let mut guards = Vec::new();
        for (change, _) in self.changes.iter().filter(|(change, _)| change.has_values()) {
            guards.push(self.admin.object_locks().lock(change).await);
        }
        let (answer, answered) = oneshot::channel();
        tokio::spawn(self.complete(execute, guards, answer));
        answered.await.map_err(|_| {
            Rejection::new(Code::TenureLost, "the node stopped during the change")
                .hint("check whether it took effect")
        })
    }

    async fn complete(
        self,
        execute: BoxFuture<'static, Response>,
        guards: Vec<ObjectGuard>,
        mut answer: Answer,
    ) {
        let old = self.values().await;
        let effects = self.forecast().await;
        let backlogs = self.admin.read_state(|state| Backlogs::new(state, &effects.at_risk));
        let operation = self.operation();
        let response = tokio::select! { biased;
            response = execute => Some(response),
            () = abandoned(&mut answer) => None,
        };
        let log = &self.admin.access().log;
        let is_check = is_webhook_check(&self.request, response.as_ref());
        let mut waiting = Vec::new();
        let changes = self.changes.iter().zip(old.into_iter().zip(self.values().await));
        for (index, ((change, steps), (old, new))) in changes.enumerate().filter(|_| !is_check) {
            pause_before(index).await;
            let mut record = Record::new(change.clone(), old.as_ref(), new.as_ref());
            let Some(response) = &response else {
                record.error = Some(Code::TenureLost);
                log.record(&self.client, &record);
                continue;
            };
            if response.rejection().is_none() {
                operation.add_to(&mut record);
                record.dropped += sum(&effects.dropped, steps);
                let own = effects.forecast.losses.iter().filter(|loss| steps.contains(&loss.step));
                record.losses = own.cloned().collect();
            }
            if !self.add_response(&mut record, steps, response) {
                log.changed(&self.client, &change.request, response.rejection());
            } else if steps.iter().any(|step| backlogs.concern(*step)) {
                waiting.push((record, steps));
            } else {
                log.record(&self.client, &record);
            }
        }
        if let Some(response) = response {
            // The caller may have gone.
            let _ = answer.send(response);
        }
        if waiting.is_empty() {
            return;
        }
        let backlogs = Arc::new(backlogs);
        let is_complete = self.await_drops(&backlogs, &guards).await;
        let dropped = self.admin.read_state(|state| backlogs.count(state));
        for (index, (mut record, steps)) in waiting.into_iter().enumerate() {
            pause_before(index).await;
            record.is_still_dropping = !is_complete;
            record.dropped += sum(&dropped, steps);
            log.record(&self.client, &record);
        }
    }

    async fn values(&self) -> Vec<Option<Values>> {
        let of = |change: &Change| self.admin.replica().read(|machine| Values::of(machine, change));
        let mut values = Vec::with_capacity(self.changes.len());
        for (index, (change, _)) in self.changes.iter().enumerate() {
            pause_before(index).await;
            values.push(Some(change).filter(|change| change.has_values()).and_then(of));
        }
        values
    }

    /// A creation loses nothing, and is common enough to be spared the copy of the state.
    async fn forecast(&self) -> Effects {
        let may_lose = |change: &Change| {
            change.has_values() && change.verb != "created" && !change.is_private()
        };
        if !self.changes.iter().any(|(change, _)| may_lose(change)) {
            return Effects::default();
        }
        self.admin.effects_of_requests(&self.client.principal, parts(&self.request).to_vec()).await
    }

    fn operation(&self) -> Operation {
        self.admin
            .read_state(|state| match &self.request {
                Request::Seek { channel, proxy, start, .. } => {
                    let id = state.replicated().channel_by_name(channel)?.id();
                    let machine = state.of(id);
                    let channel = machine.channel(id)?;
                    let from = machine.proxy(channel.proxy(proxy)?)?.floor();
                    Some(Operation::Seek {
                        from,
                        to: channel.start_seq(machine.calendar().log_start(*start)),
                    })
                }
                Request::CancelPending { channel, subject } => {
                    let channel = state.replicated().channel_by_name(channel)?;
                    let pending =
                        state.replicated().pending_events(channel.id(), subject_key(subject).ok()?);
                    Some(Operation::Cancel(
                        pending.filter(|seq| !channel.is_cancelled(*seq)).count() as u64,
                    ))
                }
                _ => None,
            })
            .unwrap_or(Operation::Other)
    }

    /// Adds what the response says about one change. Returns false if that had no effect.
    fn add_response(&self, record: &mut Record, steps: &[usize], response: &Response) -> bool {
        if let Some(rejection) = response.rejection() {
            record.error = Some(rejection.code);
            // A request of several commands can fail after the first.
            return rejection.code == Code::TenureLost || record.changed_keys().next().is_some();
        }
        if let Response::Redefine(Ok(answer)) = response {
            return !steps.iter().all(|step| answer.value.unchanged.contains(step));
        }
        if let Request::StartMove { spec } = &self.request {
            let tasks = self.admin.move_tasks(&spec.source).unwrap_or_default();
            record.events =
                tasks.iter().find(|task| task.spec.id == spec.id).map(|task| task.total);
        }
        record.add_response(response)
    }

    /// Waits until delivery has applied the new definitions to the pending events. Returns false if the
    /// time or the tenure ends first.
    async fn await_drops(&self, backlogs: &Arc<Backlogs>, guards: &[ObjectGuard]) -> bool {
        let began = Instant::now();
        // Delivery may not have seen the latest commit at one question, but it has at the next.
        let mut was_idle = false;
        while began.elapsed() < count_wait(guards) {
            let backlogs = backlogs.clone();
            let asked = self.admin.delivery().with_dispatcher(move |dispatcher, state, _| {
                !backlogs.is_dropping(dispatcher, *state)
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

/// What only the state before a request tells about it, and no definition shows.
enum Operation {
    Seek {
        from: Seq,
        to: Seq,
    },
    /// The number of pending events of a subject that is cancelled.
    Cancel(u64),
    Other,
}

impl Operation {
    fn add_to(&self, record: &mut Record) {
        match self {
            Operation::Seek { from, to } => {
                record.old = json!({ "position": from });
                record.new = json!({ "position": to });
            }
            Operation::Cancel(events) => record.dropped += events,
            Operation::Other => {}
        }
    }
}

fn parts(request: &Request) -> &[Request] {
    match request {
        Request::Redefine { requests, .. } => requests,
        one => std::slice::from_ref(one),
    }
}

fn sum(by_step: &BTreeMap<usize, u64>, steps: &[usize]) -> u64 {
    steps.iter().filter_map(|step| by_step.get(step)).sum()
}

/// Whether a request has only checked a webhook, as `apply` does.
fn is_webhook_check(request: &Request, response: Option<&Response>) -> bool {
    // A proxy that vanishes just before the commit is created again.
    let has_created =
        matches!(response, Some(Response::CreateWebhook(Ok(answer))) if answer.value.proxy.created);
    !has_created
        && matches!(request, Request::CreateWebhook { wish, .. } if wish.start == Start::EXISTING_ONLY)
}

fn count_wait(guards: &[ObjectGuard]) -> Duration {
    if guards.iter().any(ObjectGuard::is_awaited) { COUNT_WAIT_SHORT } else { COUNT_WAIT }
}

/// Completes some time after the caller has gone.
async fn abandoned(answer: &mut Answer) {
    answer.closed().await;
    tokio::time::sleep(RESULT_WAIT).await;
}
