//! The supplier and the workers of unique jobs, and two invariants that they see on the way.
//!
//! - `successor-kept`: no event is the duplicate of the job that its transaction acknowledges.
//! - `no-overlap`: the schedule does not fire while a worker's proxy waits for its last event.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{Client, Options, PublishOptions, SubscribeOptions, Transaction, Verdict};
use aqueduct::types::Name;
use aqueduct::unstable::machine::{Command, Machine, SubjectKey};
use fastrand::Rng;

use super::{ALL, KINDS, SubjectMode, TYPED, UniqueJobs, job};
use crate::sim::env::{SimEnv, now};
use crate::sim::executor;
use crate::sim::plan::pick;
use crate::workloads::once::OnceAdmin;

/// The pause between publishes, and after a failure.
const PAUSE: Duration = Duration::from_millis(150);
const REQUEST_MAX: Duration = Duration::from_secs(3);

impl UniqueJobs {
    async fn client(&self) -> Result<(Client, Rng)> {
        let env = SimEnv::new(self.cluster.chance().clone(), 0, 0);
        let options = Options::new(self.cluster.servers());
        let client = Client::connect_with((self.net)(&self.cluster), env, options).await?;
        Ok((client, self.cluster.chance().draw(Rng::fork)))
    }

    fn read<T>(&self, find: impl FnOnce(&Machine) -> Option<T>) -> Option<T> {
        self.cluster.replica(self.cluster.leader()?)?.read(find)
    }

    pub(super) async fn publish(self: Arc<Self>) {
        while self.is_supplied() {
            if let Err(error) = self.publish_and_cancel().await {
                self.cluster.note("unique_clients_failed", &error.to_string());
            }
            executor::sleep(PAUSE).await;
        }
    }

    async fn publish_and_cancel(&self) -> Result<()> {
        let (client, mut rng) = self.client().await?;
        let publisher = client.publisher(self.name.clone(), PublishOptions::default()).await?;
        while self.is_supplied() {
            // A subject soon falls out of use, or a later event would excuse every skip.
            let subject = format!("job-{}", now().as_millis() / 500 + rng.u128(..2));
            let kind = *pick(&mut rng, &KINDS);
            let mut event = job(kind, &subject);
            if rng.u8(..4) == 0 {
                event.start_ms =
                    self.read(|machine| Some(machine.stamp().0 / 1_000 + 800)).unwrap_or(0);
            }
            if publisher.publish(&event).await?.duplicate && self.mode == SubjectMode::KeepFirst {
                self.cluster.note("unique_duplicates", "");
            }
            if rng.u8(..10) == 0 {
                self.cancel(&subject, rng.bool()).await?;
            }
            executor::sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn cancel(&self, subject: &str, pending: bool) -> Result<()> {
        self.cancelled.lock().insert((subject.into(), pending));
        let channel = self.channel;
        let subject = SubjectKey::of(subject);
        let command = if pending {
            Command::CancelPending { channel, subject }
        } else {
            Command::CancelSubject { channel, subject }
        };
        self.cluster.propose_until_answered(command, REQUEST_MAX).await?;
        Ok(())
    }

    pub(super) async fn work(self: Arc<Self>, proxy: Name) {
        loop {
            if let Err(error) = self.take_jobs(&proxy).await {
                self.cluster.note("unique_clients_failed", &error.to_string());
            }
            executor::sleep(PAUSE).await;
        }
    }

    async fn take_jobs(&self, proxy: &Name) -> Result<()> {
        let (client, mut rng) = self.client().await?;
        let options = SubscribeOptions::durable(proxy.clone());
        let mut puller = client.puller(self.name.clone(), options).await?;
        loop {
            for delivery in puller.fetch(1, REQUEST_MAX).await? {
                let token = puller.token(&delivery).context("a job has no token")?;
                executor::sleep(Duration::from_millis(rng.u64(..300))).await;
                let verdict = match rng.u8(..12) {
                    _ if !self.is_supplied() => Verdict::Ack,
                    0 | 1 => Verdict::Nack { delay_ms: 900 },
                    2 => Verdict::Terminate { reason: "it failed".into() },
                    3 => {
                        let header = delivery.event.header()?;
                        let mut transaction = Transaction::new();
                        transaction.ack(token);
                        transaction
                            .publish(self.name.clone(), job(&header.kind, &header.name).encode()?);
                        self.publish_successor(&client, &transaction, delivery.seq).await;
                        continue;
                    }
                    _ => Verdict::Ack,
                };
                // If this fails, the job comes again when its lease ends.
                client.settle_tokens(&[token], verdict).await;
            }
        }
    }

    async fn publish_successor(&self, client: &Client, transaction: &Transaction, seq: u64) {
        let Ok(committed) = client.transact(transaction).await else { return };
        self.cluster.note("unique_successors", "");
        if committed.accepted.iter().any(|placed| placed.seq == seq) {
            self.violate(
                "successor-kept",
                format!("the successor of job {seq} was dropped as its duplicate"),
            );
        }
    }

    /// Checks each firing, and pauses the schedule at the end.
    pub(super) async fn watch_schedule(self: Arc<Self>) {
        let mut previous = 0;
        while self.is_supplied() || self.cluster.pause_schedule(&self.name).await.is_err() {
            executor::sleep(PAUSE).await;
            let fired = self.read(|machine| {
                let (last, _) = machine.schedule(self.channel, &self.name)?.last?;
                let mut workers = machine
                    .proxies(self.channel)
                    .filter(|proxy| [ALL, TYPED].contains(&proxy.name().as_str()));
                (last > previous)
                    .then(|| (last, workers.any(|proxy| machine.is_pending(proxy.id(), previous))))
            });
            let Some((last, overlaps)) = fired else { continue };
            if overlaps {
                self.violate(
                    "no-overlap",
                    format!("event {last} was fired while {previous} was pending"),
                );
            }
            previous = last;
        }
    }
}
