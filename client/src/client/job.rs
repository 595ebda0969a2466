//! What a [`Worker`](super::Worker) gives its handler, and how the handler reports a failure.

use std::borrow::Cow;
use std::error::Error;
use std::fmt;
use std::sync::{Arc, Once};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::trace::Propagation;
use super::worker::Progress;
use super::{Delivery, Transaction, job_data};
use crate::types::{Code, Event, Name, Rejection, Seq};
use crate::wire::{Nack, Transact};

/// One attempt at an event.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Job {
    /// The event. [`Job::data`] reads its data.
    pub event: Event,
    /// The event's sequence, the attempt's number, and whether it may be a repeat.
    pub delivery: Delivery,
    /// What the handler has published. `None` once it has ended.
    pub(super) transaction: Arc<Mutex<Option<Transaction>>>,
    pub(super) signal: Signal,
    /// Present if the worker keeps results.
    pub(super) progress: Option<Progress>,
    pub(super) trace: Option<Propagation>,
}

/// Why a handler is told to end. An interrupted job is never acknowledged, and publishes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Interruption {
    /// The job was cancelled, given up by an operator, or settled by another client. Needs
    /// [`Worker::interrupt`](super::Worker::interrupt).
    Cancelled,
    /// The job's lease has ended, so another worker may have it. Needs
    /// [`Worker::interrupt`](super::Worker::interrupt).
    LeaseLost,
    /// The handler has reached [`Worker::job_timeout`](super::Worker::job_timeout).
    Timeout,
    /// A stop has waited for [`Worker::stop_timeout`](super::Worker::stop_timeout), or the worker's
    /// future was dropped.
    Stop,
}

/// The first interruption of a job, shared by its clones.
#[derive(Debug, Clone)]
pub(super) struct Signal(Arc<watch::Sender<Option<Interruption>>>);

impl Signal {
    pub(super) fn new() -> Signal {
        Signal(Arc::new(watch::channel(None).0))
    }

    /// Interrupts the job, and returns its first interruption.
    pub(super) fn raise(&self, why: Interruption) -> Interruption {
        let mut first = why;
        self.0.send_modify(|known| first = *known.get_or_insert(why));
        first
    }

    pub(super) fn get(&self) -> Option<Interruption> {
        *self.0.borrow()
    }

    pub(super) async fn raised(&self) -> Interruption {
        let mut changes = self.0.subscribe();
        loop {
            if let Some(why) = self.get() {
                return why;
            }
            // This cannot fail, because `self` has the sender.
            let _ = changes.changed().await;
        }
    }
}

impl Job {
    /// Reads the event's data as the clients of all languages write it: JSON as JSON, a text as a string, and
    /// bytes as a `Vec<u8>` or `Bytes`.
    ///
    /// # Errors
    /// The data does not fit `T`.
    pub fn data<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        job_data::decode(&self.event)
    }

    /// Reports how far the job has come, and never waits. At most one value a second is stored, and always the
    /// last. It is dropped with a warning unless the job is of a queue that keeps results.
    pub fn progress(&self, value: &(impl Serialize + ?Sized)) {
        static WARNED: Once = Once::new();
        match (&self.progress, job_data::encode(value)) {
            (Some(progress), Ok(value)) => progress.set(value),
            (_, Err(error)) => tracing::warn!(%error, "a job's progress cannot be written as JSON"),
            (None, _) => WARNED.call_once(|| {
                tracing::warn!("a job's progress is dropped: give its queue `keep_results`");
            }),
        }
    }

    /// Completes when the job is interrupted, and otherwise never. The handler then has 3 s to end
    /// before its future is dropped. At its timeout it is dropped at once, so only a clone of the job
    /// in another task sees that. Cancel-safe.
    pub async fn cancelled(&self) -> Interruption {
        self.signal.raised().await
    }

    /// Why the job is interrupted, if it is. Work in `spawn_blocking` outlives the handler's future, so
    /// it should check this on a clone of the job.
    pub fn interruption(&self) -> Option<Interruption> {
        self.signal.get()
    }

    /// Publishes an event in one [`Transaction`] with the job's acknowledgement, when the handler returns
    /// `Ok`. Nothing is published if the handler fails, or if another worker has finished the job. While the
    /// channel is full, the job waits with its lease. If the cluster refuses the event, the attempt fails. An
    /// event that the channel leaves out as a duplicate is logged.
    ///
    /// # Errors
    /// `bad_request` if the event is invalid, the job has too many, or its handler has ended.
    pub fn publish(&self, channel: Name, event: &Event) -> Result<(), Rejection> {
        self.add(channel, event, None)
    }

    /// Like [`Job::publish`], if the event's key has this version when the job is acknowledged. Otherwise the
    /// attempt fails and publishes nothing. The job then runs again after a short pause, so read the version in
    /// the handler. The channel needs `index_keys=true`.
    ///
    /// # Errors
    /// Those of [`Job::publish`]. A conflict shows only after the handler has returned.
    pub fn publish_expecting(
        &self,
        channel: Name,
        event: &Event,
        version: Seq,
    ) -> Result<(), Rejection> {
        self.add(channel, event, Some(version))
    }

    fn add(&self, channel: Name, event: &Event, version: Option<Seq>) -> Result<(), Rejection> {
        let mut event = Cow::Borrowed(event);
        if let Some(trace) = &self.trace {
            trace.add_to(event.to_mut());
        }
        let event =
            event.encode().map_err(|why| Rejection::new(Code::BadRequest, why.to_string()))?;
        let mut transaction = self.transaction.lock();
        let transaction = transaction.as_mut().ok_or_else(|| {
            Rejection::new(Code::BadRequest, "the job has ended")
                .hint("publish before the handler returns")
        })?;
        Transact::check_counts(1, transaction.events.len() + 1)?;
        match version {
            Some(version) => transaction.publish_expecting(channel, event, version),
            None => transaction.publish(channel, event),
        };
        Ok(())
    }
}

/// Why a job has failed. `?` makes one of any error or text; the event then comes again after a delay.
#[derive(Debug)]
pub struct JobError(pub(super) Reaction);

#[derive(Debug)]
pub(super) enum Reaction {
    BackOff(Box<dyn Error + Send + Sync>),
    Retry { delay: Duration, reason: String },
    Snooze(Duration),
    GiveUp(String),
}

impl JobError {
    /// Has the event come again after `delay`. This counts as a failed attempt. A delay of more than seven days
    /// gives the job up, because it would otherwise run too early.
    pub fn retry(delay: Duration) -> JobError {
        let reason = format!("the handler asked for a retry in {delay:?}");
        Nack::checked_ms(delay)
            .map_or_else(JobError::give_up, |_| JobError(Reaction::Retry { delay, reason }))
    }

    /// Has the event come again after `delay` without a failed attempt, as when another service asks for
    /// a pause. It has the limit of [`JobError::retry`].
    pub fn snooze(delay: Duration) -> JobError {
        Nack::checked_ms(delay)
            .map_or_else(JobError::give_up, |_| JobError(Reaction::Snooze(delay)))
    }

    /// Makes the event a dead letter, with this reason.
    pub fn give_up(reason: impl fmt::Display) -> JobError {
        JobError(Reaction::GiveUp(reason.to_string()))
    }
}

impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for JobError {
    fn from(error: E) -> JobError {
        JobError(Reaction::BackOff(error.into()))
    }
}
