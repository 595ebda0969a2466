//! One attempt at a job: runs its handler, and gives its verdict.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tracing::Span;

use super::Handlers;
use super::commit::{Finished, Uncommitted};
use super::ended::{Ended, Ending};
use super::handlers::Returned;
use super::interrupts::Interrupts;
use super::results::{JobResults, Results};
use crate::client::job::{Job, JobError, Signal};
use crate::client::trace::Propagation;
use crate::client::{Client, Delivery, LeaseGuard, Settler, Transaction};
use crate::types::Rejection;
use crate::types::unstable::read_key;

/// What the attempts of one worker have in common.
pub struct Attempts {
    pub client: Client,
    pub handlers: Handlers,
    pub interrupts: Arc<Interrupts>,
    pub is_queue: bool,
    /// Is set once the queue is known to keep results.
    pub results: OnceLock<Arc<Results>>,
    /// What an attempt has found that ends the worker.
    pub fault: OnceLock<Rejection>,
    pub trace: Option<Propagation>,
    /// How long a stop waits for the answer to a settlement.
    pub patience: Duration,
}

impl Attempts {
    /// Runs the handler for one delivery, and returns the verdict if the event still needs one.
    pub async fn run(
        self: Arc<Self>,
        delivery: Delivery,
        settler: Settler,
        lease: LeaseGuard,
        span: Span,
    ) -> Option<Ended> {
        let (seq, attempt) = (delivery.seq, delivery.delivery);
        if let Some(why) = settler.refused_start(&delivery).await {
            tracing::info!(seq, ?why, "a job was not started");
            return None;
        }
        let token = settler.token(&delivery);
        let transaction = Arc::new(Mutex::new(Some(Transaction::new())));
        let signal = Signal::new();
        let event = delivery.event.decode();
        let results = self.results.get().cloned().map(|results| {
            let own = event.as_ref().ok().and_then(|event| event.id()).filter(|id| !id.is_empty());
            let key = read_key(delivery.event.as_bytes()).map(String::from);
            JobResults { results, id: own.map_or_else(|| seq.to_string(), String::from), seq, key }
        });
        let handled = async {
            let event = event.map_err(JobError::give_up)?;
            span.record("type", event.event_type());
            span.record("id", event.id());
            let job = Job {
                event,
                delivery,
                transaction: transaction.clone(),
                signal: signal.clone(),
                progress: results.as_ref().map(JobResults::progress),
                trace: self.trace.clone(),
            };
            self.handlers.call(job, self.is_queue).await
        };
        let interrupts = &*self.interrupts;
        let returned =
            interrupts.run(token, &signal, AssertUnwindSafe(handled).catch_unwind()).await;
        let interruption = returned.as_ref().err().copied();
        let returned: Result<Returned, JobError> = match returned {
            Ok(Ok(returned)) => returned,
            Ok(Err(panic)) => Err(format!("the handler panicked: {}", message_of(&*panic)).into()),
            Err(_) => Err("the handler was interrupted".into()),
        };
        let published = transaction.lock().take().unwrap_or_default();
        let outcome = match (returned, token) {
            (Ok(None), _) if published.events.is_empty() => Ok(()),
            (Ok(value), Some(token)) => {
                let (client, patience) = (&self.client, self.patience);
                let finished =
                    Finished { client, interrupts, patience, token, delivery: attempt, published };
                match finished.commit(results.as_ref().zip(value)).await.err()? {
                    Uncommitted::Refused(error) => Err(error),
                    given_back => {
                        if let Uncommitted::Fault(fault) = given_back {
                            self.fault.get_or_init(|| fault);
                        }
                        let ending = Ending::Release;
                        return Some(Ended { settler, seq, ending, _lease: lease });
                    }
                }
            }
            (Ok(_), None) => Err("the consumer has ended".into()),
            (Err(error), _) => Err(error),
        };
        let ending = interrupts.limits.verdict(outcome, interruption);
        match (&ending, interruption) {
            (Some(Ending::GiveUp { reason }), _) => {
                tracing::warn!(seq, ?reason, "a job is given up")
            }
            (Some(Ending::BackOff { reason }), _) => {
                tracing::warn!(seq, attempt, error = ?reason, "a job has failed");
            }
            (_, Some(why)) => tracing::info!(seq, ?why, "a job was interrupted"),
            (_, None) => {}
        }
        let ending = ending?;
        let failure = match &ending {
            Ending::GiveUp { reason }
            | Ending::BackOff { reason }
            | Ending::Retry { reason, .. } => Some(reason.as_str()),
            _ => None,
        };
        if let Some((results, reason)) = results.zip(failure) {
            results.store_if_final(attempt, matches!(ending, Ending::GiveUp { .. }), reason);
        }
        let ended = Ended { settler, seq, ending, _lease: lease };
        ended.wait_for_room().await;
        Some(ended)
    }
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}
