//! [`Worker`]: runs a handler for each event of a durable consumer.

mod ended;
mod interrupts;
mod rules;
mod running;

use std::any::Any;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::field::Empty;
use tracing::{Instrument, Span};

use self::ended::{Ended, Ending};
use self::interrupts::Interrupts;
use self::rules::{Limits, Step, WAIT};
use self::running::Running;
use super::job::{Job, JobError, Signal};
use super::transaction::{Transaction, commit};
use super::{
    Client, Delivery, DeliveryToken, LeaseGuard, LeaseTerms, Puller, Settler, SubscribeOptions,
};
use crate::types::{Code, Name, Rejection, Seq};
use crate::wire::{Nack, RECORDED_LEASES_SINCE};

/// How long one fetch waits for an event.
const FETCH_WAIT: Duration = Duration::from_secs(20);
/// How long a suspect waits until earlier verdicts are confirmed.
const FLUSH_WAIT: Duration = Duration::from_secs(5);
/// How often the ages of the jobs are checked while a suspect keeps the worker from fetching.
const SUSPECT_CHECK: Duration = Duration::from_millis(100);

type Handler = dyn Fn(Job) -> BoxFuture<'static, Result<(), JobError>> + Send + Sync;

/// Runs a handler for each event of a durable consumer. Created by [`Client::worker`].
///
/// | the handler | the event |
/// |---|---|
/// | returns `Ok` | is acknowledged, together with what it has [published](Job::publish) |
/// | returns [`JobError::retry`] | comes again after that time |
/// | returns [`JobError::snooze`] | comes again after that time, without a failed attempt |
/// | returns [`JobError::give_up`] | becomes a dead letter |
/// | returns another error, panics or times out | comes again after the proxy's `redelivery_delay` and `redelivery_delay_max`. Without them, the delay doubles from 1 s to 60 s |
///
/// A handler that is [interrupted](Job::cancelled) acknowledges nothing, whatever it returns.
///
/// A worker fetches only the events that it can start at once, and renews their leases while they run.
/// A job's verdict and the next fetch share one round trip and one commit.
/// The worker keeps trying while the cluster is away. A [suspect](Puller::is_suspect) runs alone, unless a
/// job hangs.
///
/// Each job runs in a `tracing` span named `job`, with the fields `channel`, `proxy`, `seq`, `attempt`,
/// and the event's `type` and `id` if it has them.
#[must_use = "a worker does nothing until `run` is awaited"]
pub struct Worker {
    client: Client,
    channel: Name,
    options: SubscribeOptions,
    concurrency: u32,
    limits: Limits,
    interrupt: bool,
    stop: BoxFuture<'static, ()>,
}

impl Client {
    /// Prepares a worker for the durable consumer that `options` names, which is created if it is missing.
    pub fn worker(&self, channel: Name, options: SubscribeOptions) -> Worker {
        Worker {
            client: self.clone(),
            channel,
            options,
            concurrency: 1,
            limits: Limits { job_timeout: Duration::MAX, stop_timeout: Duration::MAX },
            interrupt: false,
            stop: std::future::pending().boxed(),
        }
    }
}

impl Worker {
    /// Runs up to `jobs` handlers at once, each as a task of its own. Default: 1.
    pub fn concurrency(self, jobs: u32) -> Worker {
        Worker { concurrency: jobs, ..self }
    }

    /// Cancels a handler that runs for this long, and fails its attempt. Default: no limit.
    pub fn job_timeout(self, limit: Duration) -> Worker {
        Worker { limits: Limits { job_timeout: limit, ..self.limits }, ..self }
    }

    /// [Interrupts](Job::cancelled) a handler whose job is cancelled or has lost its lease. The worker
    /// asks the cluster every 3 s. Default: off, so that such a handler runs to its end.
    pub fn interrupt(self, interrupt: bool) -> Worker {
        Worker { interrupt, ..self }
    }

    /// [Interrupts](Job::cancelled) the handlers that still run this long after a [stop](Worker::until).
    /// Their events go to other workers, without a failed attempt. Default: no limit.
    pub fn stop_timeout(self, limit: Duration) -> Worker {
        Worker { limits: Limits { stop_timeout: limit, ..self.limits }, ..self }
    }

    /// Stops taking events when `stop` completes, such as `tokio::signal::ctrl_c()`. Running handlers
    /// finish within [`Worker::stop_timeout`], and their events are settled.
    pub fn until(self, stop: impl Future + Send + 'static) -> Worker {
        Worker { stop: stop.map(drop).boxed(), ..self }
    }

    /// Works until the worker is [stopped](Worker::until). Dropping the future cancels the running
    /// handlers, whose events come again when their leases end. Clones of their jobs see
    /// [`Interruption::Stop`](super::Interruption::Stop).
    ///
    /// # Errors
    /// After the running handlers have finished:
    /// - `bad_request` if the options name no consumer, or the concurrency is 0.
    /// - What ends the consumer, such as `unknown_channel`, a removed proxy or a revoked token.
    /// - `no_leader` if the last verdicts are not confirmed within [`SubscribeOptions::deadline`].
    pub async fn run<F>(
        self,
        handler: impl Fn(Job) -> F + Send + Sync + 'static,
    ) -> Result<(), Rejection>
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        self.work(Arc::new(move |job| handler(job).boxed())).await
    }

    async fn work(mut self, handler: Arc<Handler>) -> Result<(), Rejection> {
        let Some(mut puller) = self.attach().await? else { return Ok(()) };
        let mut running = Running::default();
        let interrupts = Arc::new(Interrupts::new(self.limits));
        // Dropping the set ends its task.
        let mut checks = JoinSet::new();
        if self.interrupt {
            checks.spawn(interrupts.clone().check_leases(self.client.clone()));
        }
        // A suspect that waits for the other jobs to end.
        let mut suspect: Option<(Seq, BoxFuture<'static, Option<Ended>>)> = None;
        // The verdicts that go with the next fetch. Clearing the list queues them.
        let mut verdicts: Vec<Ended> = Vec::new();
        let ended = loop {
            let now = Instant::now();
            let version = self.client.server().map_or(0, |server| server.version);
            let turn = running.turn(suspect.as_ref().map(|(seq, _)| *seq), now);
            if suspect.is_some() || !turn.may_pull {
                verdicts.clear();
            }
            if let Some((step, (seq, job))) = turn.step.zip(suspect.take()) {
                match step {
                    Step::Start => running.start_suspect(seq, job, now),
                    // An older leader would count an attempt.
                    Step::GiveBack if version >= Nack::SNOOZE_SINCE => {
                        if let Some(waits_for) = running.newly_awaited_by(seq) {
                            tracing::warn!(seq, waits_for, "a suspect waits for a running job");
                        }
                        running.note_given_back(seq, now);
                        if let Err(rejection) = puller.snooze(seq, WAIT).await {
                            break Err(rejection);
                        }
                    }
                    Step::GiveBack | Step::Wait => suspect = Some((seq, job)),
                }
            }
            let has_suspect = suspect.is_some() || !turn.may_pull;
            let free = if has_suspect { 0 } else { self.concurrency - running.count() };
            let terms = LeaseTerms::default().commit(version >= RECORDED_LEASES_SINCE);
            let give = || verdicts.clear();
            let fetched = tokio::select! { biased;
                () = &mut self.stop => break Ok(()),
                Some(verdict) = running.join_next() => {
                    verdicts.extend(verdict);
                    continue;
                }
                () = tokio::time::sleep(SUSPECT_CHECK), if has_suspect => continue,
                fetched = puller.fetch_after(give, free, FETCH_WAIT, terms), if free > 0 => fetched,
            };
            let deliveries = match fetched {
                Ok(deliveries) => deliveries,
                Err(rejection) if rejection.code == Code::NoLeader => continue,
                Err(rejection) => break Err(rejection),
            };
            for delivery in deliveries {
                let seq = delivery.seq;
                let is_suspect = puller.is_suspect(&delivery);
                let lease = puller.keep_leased(&[seq]);
                let span = self.span(&delivery);
                let job = run_job(
                    handler.clone(),
                    delivery,
                    puller.settler(),
                    lease,
                    interrupts.clone(),
                    span.clone(),
                );
                let job = job.instrument(span);
                if is_suspect {
                    let settler = puller.settler();
                    let job = async move {
                        // The last jobs' verdicts would be lost with this process.
                        let _ = tokio::time::timeout(FLUSH_WAIT, settler.flush()).await;
                        job.await
                    };
                    suspect = Some((seq, job.boxed()));
                } else {
                    running.start(seq, job, Instant::now());
                }
            }
        };
        verdicts.clear();
        interrupts.begin_stop();
        puller.attachment.leave();
        if let Some((seq, _)) = suspect.take() {
            let shared = &puller.attachment.client_guard.shared;
            shared.lock().conversation.release_pulled(puller.attachment.key, &[seq]);
            shared.wake.notify_one();
        }
        while running.join_next().await.is_some() {}
        ended.and(puller.finish(&[]).await)
    }

    /// The span of a job. Its type and id are added when the event is decoded.
    fn span(&self, delivery: &Delivery) -> Span {
        tracing::info_span!(
            "job",
            channel = self.channel.as_str(),
            proxy = self.options.name.as_ref().map(Name::as_str),
            seq = delivery.seq,
            attempt = delivery.delivery,
            "type" = Empty,
            id = Empty,
        )
    }

    /// `None` if the worker is stopped first.
    async fn attach(&mut self) -> Result<Option<Puller>, Rejection> {
        if self.options.name.is_none() || self.concurrency == 0 {
            let message = "a worker needs a durable consumer, and a concurrency of at least 1";
            return Err(Rejection::new(Code::BadRequest, message)
                .hint("name the consumer with SubscribeOptions::durable"));
        }
        loop {
            let attached = tokio::select! { biased;
                () = &mut self.stop => return Ok(None),
                attached = self.client.puller(self.channel.clone(), self.options.clone()) => attached,
            };
            match attached {
                Err(rejection) if rejection.code == Code::NoLeader && !self.client.is_closed() => {}
                attached => return attached.map(Some),
            }
        }
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("channel", &self.channel)
            .field("consumer", &self.options.name)
            .field("concurrency", &self.concurrency)
            .finish_non_exhaustive()
    }
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

/// Acknowledges a job together with its events. `Ok` means that the job needs no further verdict.
async fn commit_job(
    settler: &Settler,
    token: Option<DeliveryToken>,
    mut transaction: Transaction,
) -> Result<(), JobError> {
    let token = token.ok_or("the consumer has ended")?;
    transaction.ack(token).wait_for_room();
    let error = match commit(&settler.attachment.client_guard.shared, &transaction).await {
        Ok(committed) => {
            let placed = transaction.events.iter().zip(committed.accepted).enumerate();
            for (index, ((channel, _), at)) in placed.filter(|(_, (_, at))| at.duplicate) {
                tracing::warn!(seq = token.seq, index, %channel, duplicate_of = at.seq, "an event that a job has published is left out as a duplicate");
            }
            return Ok(());
        }
        Err(error) => error,
    };
    match error.rejection.code {
        Code::AlreadySettled | Code::Fenced | Code::LeaseEnded | Code::UnknownProxy => {
            tracing::warn!(seq = token.seq, %error, "a job is no longer this worker's, so it publishes nothing");
            Ok(())
        }
        _ => Err(error.into()),
    }
}

/// Runs the handler for one delivery, and returns the verdict if the event still needs one.
async fn run_job(
    handler: Arc<Handler>,
    delivery: Delivery,
    settler: Settler,
    lease: LeaseGuard,
    interrupts: Arc<Interrupts>,
    span: Span,
) -> Option<Ended> {
    let (seq, attempt) = (delivery.seq, delivery.delivery);
    let token = settler.token(&delivery);
    let transaction = Arc::new(Mutex::new(Some(Transaction::new())));
    let signal = Signal::new();
    let handled = async {
        let event = delivery.event.decode().map_err(JobError::give_up)?;
        span.record("type", event.event_type());
        span.record("id", event.id());
        let job = Job {
            event,
            delivery: delivery.clone(),
            transaction: transaction.clone(),
            signal: signal.clone(),
        };
        handler(job).await
    };
    let returned = interrupts.run(token, &signal, AssertUnwindSafe(handled).catch_unwind()).await;
    let interruption = returned.as_ref().err().copied();
    let mut outcome: Result<(), JobError> = match returned {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(panic)) => Err(format!("the handler panicked: {}", message_of(&*panic)).into()),
        Err(_) => Err("the handler was interrupted".into()),
    };
    let published = transaction.lock().take().filter(|published| !published.events.is_empty());
    if let (Ok(()), Some(published)) = (&outcome, published) {
        outcome = commit_job(&settler, token, published).await;
        if outcome.is_ok() {
            return None;
        }
    }
    let ending = interrupts.limits.verdict(attempt, outcome, interruption);
    match (&ending, interruption) {
        (Some(Ending::GiveUp { reason }), _) => tracing::warn!(seq, ?reason, "a job is given up"),
        (Some(Ending::BackOff { reason, .. }), _) => {
            tracing::warn!(seq, attempt, error = ?reason, "a job has failed");
        }
        (_, Some(why)) => tracing::info!(seq, ?why, "a job was interrupted"),
        (_, None) => {}
    }
    let ending = ending?;
    let ended = Ended { settler, seq, ending, _lease: lease };
    ended.wait_for_room().await;
    Some(ended)
}
