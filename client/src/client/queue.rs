//! [`Queue`]: a channel with one proxy, and the defaults that jobs need.

mod error;
mod presence;
mod setup;
mod work;

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

pub use self::error::QueueError;
use self::presence::Presence;
pub use self::setup::QueueOptions;
use self::setup::Role;
use super::admin::jobs::outlast_indexing;
use super::{
    AdminClient, AdminOptions, Client, LaneChoice, Options, PublishError, Publisher, job_data,
};
use crate::transport::Net;
use crate::transport::boxed::BoxedNet;
use crate::types::{Code, Event, EventBytes, Name, Rejection};
use crate::wire::admin::{JobPhase, JobRef, JobStage, JobStatus, ProxyBacklog, RetainedEvent};
use crate::wire::results;

pub(super) type Admin = AdminClient<BoxedNet>;

/// The admin client of a client with this network and these options.
pub(super) fn admin_for(net: impl Net, options: &Options) -> Admin {
    let Options { servers, token, token_source, name, cluster, .. } = options.clone();
    AdminClient::over(
        BoxedNet::new(net),
        AdminOptions { token, token_source, name, cluster, ..AdminOptions::new(servers) },
    )
}

/// A queue of jobs, which the clients of all languages can share. Created by [`Client::queue`], and cheap to clone.
///
/// Its first call creates the channel and its proxy `workers`, if they are missing. A job is named by what
/// [`Queue::enqueue`] has returned, or by its id.
#[derive(Clone)]
pub struct Queue(Arc<Parts>);

struct Parts {
    client: Client,
    name: Name,
    proxy: Name,
    options: QueueOptions,
    presence: Presence,
    publisher: Mutex<Option<Publisher>>,
}

impl Client {
    /// Returns the queue of this name. It sends no request yet.
    pub fn queue(&self, name: Name, options: QueueOptions) -> Queue {
        Queue(Arc::new(Parts {
            client: self.clone(),
            name,
            proxy: Name::made(setup::PROXY.into()),
            options,
            presence: Presence::default(),
            publisher: Mutex::default(),
        }))
    }
}

impl Queue {
    /// The name of the queue, and of its channel.
    pub fn name(&self) -> &Name {
        &self.0.name
    }

    /// Creates what is missing now. The other calls do so only at the queue's first use, and fail after a removal.
    pub async fn ensure(&self) -> Result<(), QueueError> {
        self.ensure_as(Role::Caller).await
    }

    async fn ensure_as(&self, role: Role) -> Result<(), QueueError> {
        let Parts { client, name, proxy, options, presence, .. } = &*self.0;
        let results = options.keep_results.map(|_| self.results()).transpose()?;
        options.ensure(&client.admin(), (name, proxy), results.as_ref(), role).await?;
        presence.note_seen();
        Ok(())
    }

    /// Adds a job. One without an id gets a random one. While the channel is full, it waits for up to 30 s.
    ///
    /// # Errors
    /// After [`PublishError::Unknown`] the job may be in the queue. To try again without a duplicate, give it an
    /// id of your own.
    pub async fn enqueue(&self, event: &Event) -> Result<JobRef, QueueError> {
        let mut outcomes = self.enqueue_batch(std::slice::from_ref(event)).await?;
        Ok(outcomes.remove(0)?)
    }

    /// Adds jobs in this order, and returns the outcome of each. A batch is not a transaction.
    pub async fn enqueue_batch(
        &self,
        events: &[Event],
    ) -> Result<Vec<Result<JobRef, PublishError>>, QueueError> {
        let prepared = events.iter().map(|event| self.prepare_job(event));
        let (jobs, encoded): (Vec<JobRef>, Vec<EventBytes>) = prepared.collect::<Result<_, _>>()?;
        if self.0.presence.is_look_due() {
            self.look().await?;
        }
        let outcomes = self.using(|| self.publish(&encoded)).await?;
        let named = jobs.into_iter().zip(outcomes).map(|(job, outcome)| {
            let ack = outcome?;
            let seq = Some(ack.seq).filter(|seq| *seq > 0);
            let subject = job.subject.filter(|_| ack.duplicate);
            Ok(JobRef { id: job.id, seq, duplicate: ack.duplicate, subject })
        });
        Ok(named.collect())
    }

    /// Says what state a job is in. All nodes must be of release 0.6.0 or later, as for the next three calls.
    ///
    /// A job that has no sequence is found by an index. While the leader builds that, the call waits for as long
    /// as it advances.
    pub async fn status(&self, job: impl Into<JobRef>) -> Result<JobStatus, QueueError> {
        let job = job.into();
        self.using(|| self.ask(&job, None, Duration::ZERO)).await
    }

    /// Waits for up to `wait` until the job has ended, and returns what its handler has returned. The queue needs
    /// [`QueueOptions::keep_results`].
    ///
    /// # Errors
    /// `Failed`, `Cancelled` or `NoResult` for a job that has ended without one, and `Timeout` or `UnknownJob`
    /// at the end of the wait.
    pub async fn result<T: DeserializeOwned>(
        &self,
        job: impl Into<JobRef>,
        wait: Duration,
    ) -> Result<T, QueueError> {
        let (job, results) = (job.into(), self.results()?);
        let status = self.using(|| self.ask(&job, Some(&results), wait)).await?;
        let JobStatus { id, phase, reason, result, .. } = status;
        Err(match (phase, result) {
            (_, Some(result)) => return decode(&result),
            (JobPhase::Succeeded, None) => QueueError::NoResult { id },
            (JobPhase::Failed, _) => QueueError::Failed { id, reason: reason.unwrap_or_default() },
            (JobPhase::Cancelled, _) => QueueError::Cancelled { id },
            (JobPhase::Unknown, _) => QueueError::UnknownJob { id },
            (phase, _) => QueueError::Timeout { id, phase },
        })
    }

    /// The last value of the job's [`Job::progress`](super::Job::progress). The queue needs
    /// [`QueueOptions::keep_results`].
    pub async fn progress<T: DeserializeOwned>(
        &self,
        job: impl Into<JobRef>,
    ) -> Result<Option<T>, QueueError> {
        let (job, results) = (job.into(), self.results()?);
        let status = self.using(|| self.ask(&job, Some(&results), Duration::ZERO)).await?;
        status.progress.as_ref().map(decode).transpose()
    }

    /// Cancels a job, and returns how far it had come. A running handler is interrupted, and nothing that it has
    /// published is sent. An unknown job counts as ended.
    pub async fn cancel(&self, job: impl Into<JobRef>) -> Result<JobStage, QueueError> {
        let job = job.into();
        let Parts { client, name, proxy, .. } = &*self.0;
        let cancel = || async {
            let admin = client.admin();
            if job.seq.is_some() {
                let answer = outlast_indexing(|| admin.cancel_job(name, proxy, &job)).await?;
                return Ok(answer.value.jobs);
            }
            // A long backlog is searched page by page.
            let mut from = None;
            loop {
                let page =
                    outlast_indexing(|| admin.cancel_job_by_id(name, proxy, job.id.clone(), from))
                        .await?
                        .value;
                from = page.next;
                if from.is_none() {
                    return Ok(page.jobs);
                }
            }
        };
        let found = self.using(cancel).await?;
        let has = |stage: &JobStage| found.iter().any(|job| job.was == *stage);
        Ok([JobStage::Running, JobStage::Waiting].into_iter().find(has).unwrap_or(JobStage::Ended))
    }

    /// Counts the jobs that have not ended.
    pub async fn backlog(&self) -> Result<ProxyBacklog, QueueError> {
        let Parts { client, name, proxy, .. } = &*self.0;
        self.using(|| async { Ok(work::backlog(client, name, Some(proxy.clone())).await?) }).await
    }

    /// Makes a call that needs the queue, and creates it at its first use. Later it creates only the channel of
    /// results again.
    async fn using<T, F>(&self, call: impl Fn() -> F) -> Result<T, QueueError>
    where
        F: Future<Output = Result<T, QueueError>>,
    {
        if !self.0.presence.is_seen() {
            self.ensure().await?;
        }
        match call().await {
            Err(error) if error.is_gone() => {}
            done => return done,
        }
        self.look().await?;
        let Parts { client, options, .. } = &*self.0;
        let results = options.keep_results.map(|_| self.results()).transpose()?;
        options.ensure_results(&client.admin(), results.as_ref(), Role::Caller).await?;
        call().await
    }

    /// Fails if the queue was removed.
    async fn look(&self) -> Result<(), QueueError> {
        Ok(self.0.presence.look(&self.0.client.admin(), &self.0.name).await?)
    }

    async fn ask(
        &self,
        job: &JobRef,
        results: Option<&Name>,
        wait: Duration,
    ) -> Result<JobStatus, QueueError> {
        let Parts { client, name, proxy, .. } = &*self.0;
        let admin = client.admin();
        let ask = || admin.job_status(name, proxy, job, results, wait);
        let answer = if wait.is_zero() { outlast_indexing(ask).await? } else { ask().await? };
        Ok(answer.value)
    }

    fn results(&self) -> Result<Name, QueueError> {
        if self.0.options.keep_results.is_none() {
            let message = format!("the queue '{}' keeps no results and no progress", self.0.name);
            let rejection = Rejection::new(Code::BadRequest, message);
            return Err(QueueError::refused(rejection.hint("give it QueueOptions::keep_results")));
        }
        self.name_of_results()
    }

    fn name_of_results(&self) -> Result<Name, QueueError> {
        results::channel_of(&self.0.name).ok_or_else(|| {
            let message = format!("'{}.results' is too long for a name", self.0.name);
            let rejection = Rejection::new(Code::BadRequest, message);
            QueueError::refused(rejection.hint("shorten the queue's name"))
        })
    }

    fn prepare_job(&self, event: &Event) -> Result<(JobRef, EventBytes), PublishError> {
        let own = event.id().filter(|id| !id.is_empty()).map(String::from);
        let random = || {
            format!(
                "{:016x}{:016x}",
                RandomState::new().hash_one(0),
                RandomState::new().hash_one(1)
            )
        };
        let mut event = event.clone();
        let id = own.unwrap_or_else(|| {
            // The jobs that have one key for duplicates keep it, and get one id.
            let dedup = event.dedup;
            let id = dedup.map_or_else(random, |key| format!("{:032x}", key.0));
            event = std::mem::take(&mut event).with_id(&id);
            event.dedup = dedup.or(event.dedup);
            id
        });
        if let Some(trace) = &self.0.options.trace {
            trace.add_to(&mut event);
        }
        let job = JobRef { subject: event.subject().map(String::from), ..id.into() };
        let invalid = |why: String| PublishError::Refused(Rejection::new(Code::BadRequest, why));
        Ok((job, event.encode().map_err(|why| invalid(why.to_string()))?))
    }

    async fn publish(
        &self,
        events: &[EventBytes],
    ) -> Result<Vec<Result<super::Ack, PublishError>>, QueueError> {
        let kept = self.0.publisher.lock().clone();
        let publisher = match kept {
            Some(publisher) => publisher,
            None => {
                let opened = self.0.client.publisher(self.0.name.clone(), LaneChoice::Fresh).await;
                self.0
                    .publisher
                    .lock()
                    .get_or_insert(opened.map_err(PublishError::Refused)?)
                    .clone()
            }
        };
        let mut outcomes = Vec::with_capacity(events.len());
        for receipt in publisher.send_batch(events).await {
            outcomes.push(async { receipt?.await }.await);
        }
        // The lane may have ended, so the next call opens another.
        if outcomes.iter().any(Result::is_err) {
            *self.0.publisher.lock() = None;
        }
        let first_error =
            outcomes.first().and_then(|first| first.clone().err()).map(QueueError::from);
        first_error.filter(QueueError::is_gone).map_or(Ok(outcomes), Err)
    }
}

fn decode<T: DeserializeOwned>(stored: &RetainedEvent) -> Result<T, QueueError> {
    let event = stored.event.decode().map_err(serde::de::Error::custom);
    event.and_then(|event| job_data::decode(&event)).map_err(QueueError::Decode)
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("name", &self.0.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_those_of_the_shared_cases() {
        let shared: serde_json::Value =
            serde_json::from_str(include_str!("../../../sdk/cases/workers.json")).unwrap();
        let queue = &shared["queue"];
        let qos = queue["qos"].as_object().unwrap().iter();
        let qos = qos.map(|(name, value)| (name.clone(), value.to_string().replace('"', "")));
        assert!(qos.eq(setup::PROXY_QOS.map(|(name, value)| (name.into(), value.into()))));
        assert_eq!(queue["proxy"], setup::PROXY);
        assert_eq!(queue["stop_timeout"], work::STOP_TIMEOUT.as_secs());
    }
}
