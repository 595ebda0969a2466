//! [`Worker`]: runs a handler for each event of a durable consumer.

mod attempt;
mod commit;
mod ended;
mod handlers;
mod interrupts;
#[cfg_attr(not(feature = "admin"), allow(dead_code, reason = "only a queue makes results"))]
mod results;
mod rules;
mod running;

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::field::Empty;
use tracing::{Instrument, Span};

use self::attempt::Attempts;
use self::ended::Ended;
pub use self::handlers::Handlers;
use self::interrupts::Interrupts;
use self::results::Lookout;
#[cfg(feature = "admin")]
pub(super) use self::results::{Find, Restore, Results};
pub(super) use self::results::{Found, Progress, QueueHooks};
use self::rules::{JOB_TIMEOUT, Limits, Step, WAIT};
use self::running::Running;
use super::job::{Job, JobError};
use super::trace::Propagation;
use super::{Client, Delivery, LeaseTerms, Puller, SubscribeOptions};
use crate::types::{Code, Name, Rejection, Seq};

/// How long one fetch waits for an event.
const FETCH_WAIT: Duration = Duration::from_secs(20);
/// The same for a worker that stops when nothing is pending.
const FETCH_WAIT_UNTIL_EMPTY: Duration = Duration::from_millis(100);
/// How long a stop tries to give back the jobs of a pull whose answer was lost.
const LAST_PULL_WAIT: Duration = Duration::from_secs(5);
/// How long a suspect waits until earlier verdicts are confirmed.
const FLUSH_WAIT: Duration = Duration::from_secs(5);
/// How often the ages of the jobs are checked while a suspect keeps the worker from fetching.
const SUSPECT_CHECK: Duration = Duration::from_millis(100);

/// Asks whether nothing is pending for the consumer.
type IsEmpty = Box<dyn Fn() -> BoxFuture<'static, Result<bool, Rejection>> + Send + Sync>;

/// Runs a handler for each event of a durable consumer. Created by [`Client::worker`].
///
/// | the handler | the event |
/// |---|---|
/// | returns `Ok` | is acknowledged, together with what it has [published](Job::publish) |
/// | returns [`JobError::retry`] | comes again after that time |
/// | returns [`JobError::snooze`] | comes again after that time, without a failed attempt |
/// | returns [`JobError::give_up`] | becomes a dead letter |
/// | returns another error, panics or times out | comes again after the proxy's `redelivery_delay` and `redelivery_delay_max`. By default, the delay doubles from a second to an hour |
///
/// A handler that is [interrupted](Job::cancelled) acknowledges nothing, whatever it returns.
///
/// A worker fetches only the events that it can start at once, and renews their leases while they run.
/// A job's verdict and the next fetch share one round trip and one commit.
/// The worker keeps trying while the cluster is away, also to settle the jobs that are finished. A [suspect](Puller::is_suspect) runs alone, unless a
/// job hangs.
///
/// Each job runs in a `tracing` span named `job`, with the fields `channel`, `proxy`, `seq`, `attempt`,
/// and the event's `type` and `id` if it has them.
#[must_use = "a worker does nothing until `run` is awaited"]
pub struct Worker {
    pub(super) client: Client,
    pub(super) channel: Name,
    pub(super) options: SubscribeOptions,
    concurrency: u32,
    limits: Limits,
    interrupt: bool,
    stop: BoxFuture<'static, ()>,
    pub(super) is_empty: Option<IsEmpty>,
    pub(super) queue: Option<QueueHooks>,
    pub(super) trace: Option<Propagation>,
}

impl Client {
    /// Prepares a worker for the durable consumer that `options` names, which is created if it is missing.
    pub fn worker(&self, channel: Name, options: SubscribeOptions) -> Worker {
        Worker {
            client: self.clone(),
            channel,
            options,
            concurrency: 1,
            limits: Limits { job_timeout: JOB_TIMEOUT, stop_timeout: Duration::MAX },
            interrupt: false,
            stop: std::future::pending().boxed(),
            is_empty: None,
            queue: None,
            trace: None,
        }
    }
}

impl Worker {
    /// Runs up to `jobs` handlers at once, each as a task of its own. Default: 1.
    pub fn concurrency(self, jobs: u32) -> Worker {
        Worker { concurrency: jobs, ..self }
    }

    /// Cancels a handler that runs for this long, and fails its attempt. Default: 30 minutes. [`Duration::MAX`]
    /// lifts the limit.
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
        self.run_handlers(Handlers::new().otherwise(handler)).await
    }

    /// Like [`Worker::run`], with a handler for each type of event. In a queue that keeps results, what a
    /// handler returns is stored together with the job's acknowledgement.
    ///
    /// # Errors
    /// As [`Worker::run`], and `not_allowed` if the worker may not publish its results. With `keep_results`, also
    /// `unknown_channel` if their channel was removed, and the worker cannot create it again.
    pub async fn run_handlers(mut self, handlers: Handlers) -> Result<(), Rejection> {
        if handlers.is_empty() {
            return Err(Rejection::new(Code::BadRequest, "the worker has no handler")
                .hint("add one with Handlers::on or Handlers::otherwise"));
        }
        let is_queue = self.queue.is_some();
        let (mut results, mut lookout) = (OnceLock::new(), None);
        let mut find_removal = None;
        if let Some(QueueHooks { prepare, find, removal }) = self.queue.take() {
            find_removal = Some(removal);
            let found = tokio::select! { biased;
                () = &mut self.stop => return Ok(()),
                found = prepare => found?,
            };
            match found {
                Found::Results(found) => results = OnceLock::from(Arc::new(found)),
                Found::NoneThrough(seq) => lookout = Some(Lookout::new(find, seq)),
            }
        }
        #[cfg(feature = "admin")]
        if !is_queue {
            lookout = self.find_of_queue().map(|find| Lookout::new(find, 0));
        }
        let attempts = Arc::new(Attempts {
            client: self.client.clone(),
            handlers,
            interrupts: Arc::new(Interrupts::new(self.limits)),
            is_queue,
            results,
            fault: OnceLock::new(),
            trace: self.trace.clone(),
            patience: self.options.deadline,
        });
        let ended = self.work(attempts.clone(), lookout).await;
        if let Some(results) = attempts.results.get() {
            results.close().await;
        }
        match (ended, find_removal) {
            (Err(why), Some(removal))
                if matches!(why.code, Code::UnknownChannel | Code::UnknownProxy) =>
            {
                Err(removal.await.unwrap_or(why))
            }
            (ended, _) => ended,
        }
    }

    async fn work(
        mut self,
        attempts: Arc<Attempts>,
        mut lookout: Option<Lookout>,
    ) -> Result<(), Rejection> {
        let Some(mut puller) = self.attach().await? else { return Ok(()) };
        let mut running = Running::default();
        let interrupts = &attempts.interrupts;
        let wait = if self.is_empty.is_some() { FETCH_WAIT_UNTIL_EMPTY } else { FETCH_WAIT };
        // Dropping the set ends its task.
        let mut checks = JoinSet::new();
        if self.interrupt {
            checks.spawn(interrupts.clone().check_leases(self.client.clone()));
        }
        // A suspect that waits for the other jobs to end.
        let mut suspect: Option<(Seq, BoxFuture<'static, Option<Ended>>)> = None;
        // The verdicts that go with the next fetch. Clearing the list queues them.
        let mut verdicts: Vec<Ended> = Vec::new();
        let mut unstarted: Vec<Seq> = Vec::new();
        let ended = loop {
            if let Some(fault) = attempts.fault.get() {
                break Err(fault.clone());
            }
            let now = Instant::now();
            let turn = running.turn(suspect.as_ref().map(|(seq, _)| *seq), now);
            if suspect.is_some() || !turn.may_pull {
                verdicts.clear();
            }
            if let Some((step, (seq, job))) = turn.step.zip(suspect.take()) {
                match step {
                    Step::Start => running.start_suspect(seq, job, now),
                    Step::GiveBack => {
                        if let Some(waits_for) = running.newly_awaited_by(seq) {
                            tracing::warn!(seq, waits_for, "a suspect waits for a running job");
                        }
                        running.note_given_back(seq, now);
                        if let Err(rejection) = puller.snooze(seq, WAIT).await {
                            break Err(rejection);
                        }
                    }
                    Step::Wait => suspect = Some((seq, job)),
                }
            }
            let has_suspect = suspect.is_some() || !turn.may_pull;
            let free = if has_suspect { 0 } else { self.concurrency - running.count() };
            let terms = LeaseTerms::default().commit(true);
            let give = || verdicts.clear();
            let fetched = tokio::select! { biased;
                () = &mut self.stop => break Ok(()),
                Some(verdict) = running.join_next() => {
                    verdicts.extend(verdict);
                    continue;
                }
                () = tokio::time::sleep(SUSPECT_CHECK), if has_suspect => continue,
                fetched = puller.fetch_after(give, free, wait, terms), if free > 0 => fetched,
            };
            let deliveries = match fetched {
                Ok(deliveries) => deliveries,
                Err(rejection) if rejection.code == Code::NoLeader => continue,
                Err(rejection) => break Err(rejection),
            };
            let is_idle = deliveries.is_empty() && running.count() == 0;
            if let Some(is_empty) = self.is_empty.as_ref().filter(|_| is_idle) {
                let is_empty = tokio::select! { biased;
                    () = &mut self.stop => Ok(true),
                    is_empty = is_empty() => is_empty,
                };
                if is_empty != Ok(false) {
                    break is_empty.map(drop);
                }
            }
            let newest = deliveries.iter().map(|delivery| delivery.seq).max();
            if let Some((looking, newest)) = lookout.as_mut().zip(newest) {
                let seqs: Vec<Seq> = deliveries.iter().map(|delivery| delivery.seq).collect();
                let leases = puller.keep_leased(&seqs);
                let found = tokio::select! { biased;
                    found = looking.before(newest) => found.map_err(Err),
                    () = &mut self.stop => Err(Ok(())),
                };
                drop(leases);
                match found {
                    Ok(None) => {}
                    Ok(Some(results)) => {
                        attempts.results.get_or_init(|| Arc::new(results));
                        lookout = None;
                    }
                    Err(ended) => {
                        unstarted = seqs;
                        break ended;
                    }
                }
            }
            for delivery in deliveries {
                let seq = delivery.seq;
                let is_suspect = puller.is_suspect(&delivery);
                let lease = puller.keep_leased(&[seq]);
                let span = self.span(&delivery);
                let job = attempts.clone().run(delivery, puller.settler(), lease, span.clone());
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
        puller.begin_to_leave();
        unstarted.extend(suspect.take().map(|(seq, _)| seq));
        if !unstarted.is_empty() {
            let shared = &puller.attachment.client_guard.shared;
            shared.lock().conversation.release_pulled(puller.attachment.key, &unstarted);
            shared.wake.notify_one();
        }
        while running.join_next().await.is_some() {}
        puller.await_last_pull(LAST_PULL_WAIT).await;
        ended.and(puller.finish(&[]).await).and(interrupts.check_settled())
    }

    /// The span of a job. Its type and id are added when the event is decoded.
    fn span(&self, delivery: &Delivery) -> Span {
        let span = tracing::info_span!(
            "job",
            channel = self.channel.as_str(),
            proxy = self.options.name.as_ref().map(Name::as_str),
            seq = delivery.seq,
            attempt = delivery.delivery,
            "type" = Empty,
            id = Empty,
        );
        if let Some(trace) = &self.trace {
            trace.continue_in(&span, &delivery.event);
        }
        span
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
