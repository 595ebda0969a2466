//! What a worker asks over the admin connection: its queue, its backlog, and the failures of its jobs.

use std::time::Duration;

use futures::FutureExt;

use super::setup::{PROXY, Role};
use super::{Queue, QueueError, QueueOptions};
use crate::client::worker::{Find, Found, QueueHooks, Restore, Results};
use crate::client::{AdminError, Client, SubscribeOptions, Worker};
use crate::types::{Code, Name, PropertyValue, QosKey, QosValues, Rejection, Right, Seq, Start};
use crate::wire::admin::{JobPhase, JobRef, ProxyBacklog, Target};

pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(25);
/// The pause between two attempts to prepare a worker while the cluster is away.
const PREPARE_PAUSE: Duration = Duration::from_secs(1);
/// How often, and with what pauses, a worker asks whether its verdict was a job's last.
const FAILURE_CHECKS: u32 = 100;
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

impl Queue {
    /// Prepares a worker for the queue. It has [`interrupt`](Worker::interrupt) and a
    /// [`stop_timeout`](Worker::stop_timeout) of 25 seconds. It stores results whenever the channel `NAME.results`
    /// exists, and ends with an error if the queue has other values than its options give.
    pub fn worker(&self) -> Worker {
        let options = SubscribeOptions::durable(self.0.proxy.clone()).from(Start::EXISTING_ONLY);
        let worker = self.0.client.worker(self.0.name.clone(), options);
        let mut worker = worker.interrupt(true).stop_timeout(STOP_TIMEOUT);
        worker.trace = self.0.options.trace.clone();
        worker.queue = Some(QueueHooks {
            prepare: self.clone().prepare(true).boxed(),
            find: self.find(),
            removal: self.clone().removal().boxed(),
        });
        worker
    }

    async fn removal(self) -> Option<Rejection> {
        match self.look().await {
            Err(QueueError::Admin(AdminError::Refused(why))) => Some(why),
            _ => None,
        }
    }

    fn find(&self) -> Find {
        let queue = self.clone();
        Box::new(move || queue.clone().prepare(false).boxed())
    }

    /// Like the worker's other requests, it outlasts an outage.
    async fn prepare(self, is_start: bool) -> Result<Found, Rejection> {
        loop {
            match self.try_to_prepare(is_start).await {
                Ok(found) => return Ok(found),
                Err(QueueError::Admin(AdminError::Refused(why)))
                    if self.0.client.admin().is_lasting(&why) =>
                {
                    return Err(why);
                }
                Err(error) if self.0.client.is_closed() => {
                    return Err(Rejection::new(
                        Code::ShuttingDown,
                        format!("the client is closed: {error}"),
                    ));
                }
                Err(error) => tracing::warn!(%error, "the worker keeps trying"),
            }
            tokio::time::sleep(PREPARE_PAUSE).await;
        }
    }

    async fn try_to_prepare(&self, is_start: bool) -> Result<Found, QueueError> {
        if is_start {
            self.look().await?;
            self.ensure_as(Role::Worker).await?;
        }
        let admin = self.0.client.admin();
        if self.0.options.keep_results.is_none() {
            let queue = admin.backlogs(&self.0.name, Some(self.0.proxy.clone())).await?.value.queue;
            if !queue.is_some_and(|queue| queue.keeps_results) {
                return Ok(Found::NoneThrough(queue.map_or(Seq::MAX, |queue| queue.last_seq)));
            }
        }
        let channel = self.name_of_results()?;
        let caller = admin.whoami().await?;
        if !caller.rights.allow(Right::Publish, &channel) {
            let message = format!(
                "the worker cannot store results, because its user lacks the right --publish {channel}"
            );
            let hint = format!("add that to the rights of the user '{}'", caller.name);
            return Err(QueueError::refused(Rejection::new(Code::NotAllowed, message).hint(hint)));
        }
        let effective = |values: &QosValues, key: QosKey| {
            values.properties.iter().find(|of| of.property == key).map(|of| of.effective.clone())
        };
        let of_results =
            admin.qos_values(&Target::Channel { channel: channel.clone() }).await?.value;
        if effective(&of_results, QosKey::KEEP_LAST) != Some(PropertyValue::Flag(true)) {
            let message = format!("channel '{channel}' would not keep the results");
            let rejection = Rejection::new(Code::BadRequest, message)
                .hint("give it the property keep_last=true");
            return Err(QueueError::refused(rejection));
        }
        let proxy = Target::Proxy { channel: self.0.name.clone(), proxy: self.0.proxy.clone() };
        let of_proxy = admin.qos_values(&proxy).await?.value;
        if of_proxy.best_effort {
            let message = format!("the best-effort channel '{}' cannot keep results", self.0.name);
            return Err(QueueError::refused(
                Rejection::new(Code::BadRequest, message).hint("leave out keep_results"),
            ));
        }
        let attempts = match effective(&of_proxy, QosKey::MAX_DELIVERIES) {
            Some(PropertyValue::Number(attempts)) => u32::try_from(attempts).unwrap_or(0),
            _ => 0,
        };
        let queue = self.clone();
        Ok(Found::Results(Results {
            restore: self.0.options.keep_results.map(|_| self.restore(&channel)),
            client: self.0.client.clone(),
            queue: self.0.name.clone(),
            channel,
            attempts,
            final_failure: Box::new(move |id, seq, own| {
                queue.clone().final_failure(id, seq, own).boxed()
            }),
            runtime: tokio::runtime::Handle::current(),
            tasks: Default::default(),
        }))
    }

    fn restore(&self, channel: &Name) -> Restore {
        let (queue, channel) = (self.clone(), channel.clone());
        Box::new(move || queue.clone().create_again(channel.clone()).boxed())
    }

    async fn create_again(self, channel: Name) {
        tracing::warn!(%channel, "the channel of results was removed, and is created again");
        let admin = self.0.client.admin();
        while let Err(error) =
            self.0.options.ensure_results(&admin, Some(&channel), Role::Caller).await
        {
            tracing::warn!(%channel, %error, "the channel of results cannot be created");
            let is_final = matches!(&error, AdminError::Refused(why) if admin.is_lasting(why));
            if is_final || self.0.client.is_closed() {
                return;
            }
            tokio::time::sleep(PREPARE_PAUSE).await;
        }
    }

    /// Why a job has failed, if the verdict that is under way is its last.
    async fn final_failure(self, id: String, seq: Seq, own_reason: String) -> Option<String> {
        let job = JobRef { seq: Some(seq), ..id.into() };
        for _ in 0..FAILURE_CHECKS {
            tokio::time::sleep(FAILURE_PAUSE).await;
            let status = self.ask(&job, None, Duration::ZERO).await.ok()?;
            if status.phase != JobPhase::Running {
                // With a `dead_letter_channel`, the cluster keeps no dead letter that has the reason.
                let of_letter = status.reason.filter(|_| status.attempts.is_some());
                return (status.phase == JobPhase::Failed).then(|| of_letter.unwrap_or(own_reason));
            }
        }
        None
    }
}

impl Worker {
    /// How to find the channel of results, if the consumer is the proxy of a queue.
    pub(in crate::client) fn find_of_queue(&self) -> Option<Find> {
        let is_of_queue = self.options.name.as_ref().is_some_and(|name| name.as_str() == PROXY);
        is_of_queue.then(|| self.client.queue(self.channel.clone(), QueueOptions::default()).find())
    }

    /// Stops once no event is pending for the consumer: none waits, is delayed, or runs at any worker.
    pub fn until_empty(mut self) -> Worker {
        let (client, channel) = (self.client.clone(), self.channel.clone());
        let proxy = self.options.name.clone();
        self.is_empty = Some(Box::new(move || {
            let (client, channel, proxy) = (client.clone(), channel.clone(), proxy.clone());
            let is_empty = async move {
                match backlog(&client, &channel, proxy).await {
                    Ok(backlog) => Ok(backlog == ProxyBacklog::default()),
                    Err(AdminError::Refused(why)) if client.admin().is_lasting(&why) => Err(why),
                    Err(_) => Ok(false),
                }
            };
            is_empty.boxed()
        }));
        self
    }
}

pub(super) async fn backlog(
    client: &Client,
    channel: &Name,
    proxy: Option<Name>,
) -> Result<ProxyBacklog, AdminError> {
    let backlogs = client.admin().backlogs(channel, proxy).await?.value.backlogs;
    Ok(backlogs.into_values().next().unwrap_or_default())
}
