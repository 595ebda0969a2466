//! The supplier and the workers. Each cancels some of its own jobs, because it knows their stage.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{
    Client, DeliveryToken, LeaseTerms, PublishOptions, SubscribeOptions, Transaction, Verdict,
};
use aqueduct::transport::Net;
use aqueduct::unstable::env::Runtime;
use aqueduct::unstable::types::{Event, Name, Seq, limits};
use parking_lot::Mutex;

use super::{CALL_NOTE, CHANNEL, Call, CallKind, CancelAdmin};
use crate::workloads::actor::{Actor, LoadPhase};

/// More jobs than there are workers, so that some wait.
const JOBS_AT_ONCE: usize = 6;
const PUBLISH_EVERY: Duration = Duration::from_millis(500);
/// The delay of a start or a retry. It is short, so that a job whose cancellation is lost does run.
const DELAY: Duration = Duration::from_millis(800);
/// It is short, because only the pulls that begin after a cancellation are judged.
const PULL_WAIT: Duration = Duration::from_millis(100);
/// The pause after a request that failed.
const AGAIN: Duration = Duration::from_millis(200);

/// A supplier or a worker.
pub struct JobActor<N, E, A> {
    pub actor: Actor<N, E>,
    pub admin: Arc<A>,
    /// The calls of all actors.
    pub calls: Arc<Mutex<Vec<Call>>>,
}

impl<N: Net, E: Runtime, A: CancelAdmin> JobActor<N, E, A> {
    /// Publishes jobs until the load is quiet.
    pub async fn supply(mut self) {
        while let Some(client) = self.actor.client(LoadPhase::Quiet).await {
            let ended = tokio::select! { biased;
                () = self.actor.until(LoadPhase::Stop) => Ok(()),
                ended = self.publish(&client) => ended,
            };
            self.actor.close(&client, "job_clients_failed", ended).await;
        }
    }

    /// Works until the phase `end`. A worker that stays for the drain cancels nothing, so that no
    /// cancellation is under way when the ledger is read.
    pub async fn work(mut self, end: LoadPhase) {
        while let Some(client) = self.actor.client(end).await {
            let ended = tokio::select! { biased;
                () = self.actor.until(LoadPhase::Stop) => Ok(()),
                ended = self.take_jobs(&client, end) => ended,
            };
            self.actor.close(&client, "job_clients_failed", ended).await;
        }
    }

    async fn publish(&mut self, client: &Client) -> Result<()> {
        let publisher = client.publisher(Name::new(CHANNEL)?, PublishOptions::default()).await?;
        while self.actor.pause(PUBLISH_EVERY, LoadPhase::Quiet).await {
            for _ in 0..JOBS_AT_ONCE {
                let mut event = Event::default();
                let mut delay_us = 0;
                if self.actor.rng.u8(..4) == 0 {
                    event.start_ms = (self.actor.world.env.wall() + DELAY).as_millis() as u64;
                    delay_us = DELAY.as_micros() as u64;
                }
                let began = self.actor.now();
                let seq = publisher.publish(&event).await?.seq;
                // The answer to a repeated publish may lack the sequence.
                if seq == 0 {
                    continue;
                }
                self.record(seq, began, CallKind::Published { delay_us });
                if self.actor.rng.u8(..3) == 0 {
                    self.cancel(seq).await?;
                }
            }
        }
        Ok(())
    }

    async fn take_jobs(&mut self, client: &Client, end: LoadPhase) -> Result<()> {
        let name = Name::new(CHANNEL)?;
        let mut puller = client.puller(name.clone(), SubscribeOptions::durable(name)).await?;
        // Without the commit, a leader that has been replaced could still give out a cancelled job.
        let terms = LeaseTerms::default().commit(true);
        while !self.actor.reached(end) {
            let began = self.actor.now();
            let Some(job) = puller.fetch_with(1, PULL_WAIT, terms).await?.pop() else { continue };
            self.record(job.seq, began, CallKind::Pulled);
            let token = puller.token(&job).context("a job has no token")?;
            let work = Duration::from_millis(self.actor.rng.u64(..300));
            self.actor.pause(work, LoadPhase::Quiet).await;
            if end == LoadPhase::Quiet && self.actor.rng.bool() {
                self.cancel_pulled(client, job.seq, token).await?;
            } else {
                self.finish(client, job.seq, token).await;
            }
        }
        Ok(())
    }

    async fn cancel_pulled(
        &mut self,
        client: &Client,
        seq: Seq,
        token: DeliveryToken,
    ) -> Result<()> {
        let retry = Verdict::Nack { delay_ms: DELAY.as_millis() as u64 };
        match self.actor.rng.u8(..5) {
            // The handler ignores the cancellation.
            0 => {
                self.renew(client, seq, token).await;
                self.cancel(seq).await?;
                self.renew(client, seq, token).await;
                self.finish(client, seq, token).await;
            }
            // The handler fails afterwards.
            1 => {
                self.cancel(seq).await?;
                client.settle_tokens(&[token], retry).await;
            }
            // The job waits for its retry.
            2 => {
                client.settle_tokens(&[token], retry).await;
                self.cancel(seq).await?;
            }
            // Either call may come first.
            3 => tokio::join!(self.cancel(seq), self.finish(client, seq, token)).0?,
            // The lease runs out.
            _ => self.cancel(seq).await?,
        }
        Ok(())
    }

    async fn cancel(&self, seq: Seq) -> Result<()> {
        let name = Name::new(CHANNEL)?;
        let began = self.actor.now();
        let job = loop {
            match self.admin.cancel_job(&name, seq).await {
                Ok(job) => break job,
                Err(error) => {
                    self.actor.note("cancellations_repeated", format!("job {seq}: {error}"))
                }
            }
            self.actor.world.env.sleep(AGAIN).await;
        };
        self.record(seq, began, CallKind::Cancelled { was: job.was, outcome: job.outcome });
        Ok(())
    }

    async fn renew(&self, client: &Client, seq: Seq, token: DeliveryToken) {
        let began = self.actor.now();
        let length = Duration::from_millis(limits::LEASE_MS_MAX);
        if client.touch_tokens(&[token], length).await[0].is_ok() {
            self.record(seq, began, CallKind::Renewed);
        }
    }

    /// Acknowledges a job, every other one in a transaction. If that fails, the job comes again.
    async fn finish(&self, client: &Client, seq: Seq, token: DeliveryToken) {
        let began = self.actor.now();
        self.record(seq, began, CallKind::Finished);
        let is_acked = if seq.is_multiple_of(2) {
            let mut transaction = Transaction::new();
            transaction.ack(token);
            client.transact(&transaction).await.is_ok()
        } else {
            client.settle_tokens(&[token], Verdict::Ack).await[0].is_ok()
        };
        if is_acked {
            self.record(seq, began, CallKind::Acked);
        }
    }

    fn record(&self, seq: Seq, began: Duration, kind: CallKind) {
        let mut calls = self.calls.lock();
        let ended_us = self.actor.now().as_micros() as u64;
        let call = Call { seq, began_us: began.as_micros() as u64, ended_us, kind };
        calls.push(call);
        self.actor.note(CALL_NOTE, serde_json::json!(call).to_string());
    }
}
