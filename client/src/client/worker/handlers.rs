//! [`Handlers`]: a worker's handlers by the type of event.

use std::collections::BTreeMap;
use std::fmt;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::Serialize;

use super::rules;
use crate::client::{Job, JobError, job_data};
use crate::types::Event;

/// The type that an event without one has for the clients of other languages.
const UNTYPED: &str = "event";

/// What a handler has returned, encoded. `None` if its worker keeps no results.
pub(super) type Returned = Option<Result<Event, serde_json::Error>>;
pub(super) type Handling = BoxFuture<'static, Result<Returned, JobError>>;
type Handler = Box<dyn Fn(Job) -> Handling + Send + Sync>;

/// Handlers by the type of event, for [`Worker::run_handlers`](super::Worker::run_handlers). What a handler
/// returns is the job's result, if its queue keeps results.
///
/// A job without a handler fails its attempt. In a queue, it is first snoozed for ten minutes, because a
/// newer worker may know its type.
#[derive(Default)]
#[must_use]
pub struct Handlers {
    by_type: BTreeMap<String, Handler>,
    otherwise: Option<Handler>,
}

impl Handlers {
    /// Creates a set without handlers.
    pub fn new() -> Handlers {
        Handlers::default()
    }

    /// Adds the handler for the events of exactly this type.
    pub fn on<F, T>(
        mut self,
        event_type: impl Into<String>,
        handler: impl Fn(Job) -> F + Send + Sync + 'static,
    ) -> Handlers
    where
        F: Future<Output = Result<T, JobError>> + Send + 'static,
        T: Serialize,
    {
        self.by_type.insert(event_type.into(), boxed(handler));
        self
    }

    /// Adds the handler for all other events.
    pub fn otherwise<F, T>(self, handler: impl Fn(Job) -> F + Send + Sync + 'static) -> Handlers
    where
        F: Future<Output = Result<T, JobError>> + Send + 'static,
        T: Serialize,
    {
        Handlers { otherwise: Some(boxed(handler)), ..self }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_type.is_empty() && self.otherwise.is_none()
    }

    pub(super) fn call(&self, job: Job, snoozes_unknown: bool) -> Handling {
        let event_type = job.event.event_type().unwrap_or(UNTYPED);
        if let Some(handler) = self.by_type.get(event_type).or(self.otherwise.as_ref()) {
            return handler(job);
        }
        let message = format!("no handler for the type {event_type:?}; this worker has {self:?}");
        let delivery = job.delivery.delivery;
        let snooze = rules::snooze_of_unknown_type(delivery).filter(|_| snoozes_unknown);
        if snooze.is_some() && delivery == 1 {
            tracing::warn!("{message}, so the job waits ten minutes for another worker");
        }
        std::future::ready(Err(snooze.map_or_else(|| message.into(), JobError::snooze))).boxed()
    }
}

fn boxed<F, T>(handler: impl Fn(Job) -> F + Send + Sync + 'static) -> Handler
where
    F: Future<Output = Result<T, JobError>> + Send + 'static,
    T: Serialize,
{
    Box::new(move |job| {
        let keeps_result = job.progress.is_some();
        let encode = move |value: T| keeps_result.then(|| job_data::encode(&value));
        handler(job).map(move |returned| returned.map(encode)).boxed()
    })
}

impl fmt::Debug for Handlers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.by_type.keys()).finish()
    }
}
