//! The supplier, the workers and the reader.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{
    Client, LeaseTerms, PublishOptions, SubscribeOptions, Transaction, Verdict,
};
use aqueduct::transport::Net;
use aqueduct::unstable::env::Runtime;
use aqueduct::unstable::types::{Event, Name, Seq};
use parking_lot::Mutex;

use super::{CALL_NOTE, CHANNEL, Call, CallKind, HistoryAdmin, JobHistory};
use crate::workloads::actor::{Actor, LoadPhase};

const PUBLISH_EVERY: Duration = Duration::from_millis(250);
const ASK_EVERY: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const PULL_WAIT: Duration = Duration::from_millis(300);

/// A supplier, a worker or a reader.
pub struct HistoryActor<N, E, A> {
    pub actor: Actor<N, E>,
    pub admin: Arc<A>,
    /// The calls of all actors.
    pub calls: Arc<Mutex<Vec<Call>>>,
}

impl<N: Net, E: Runtime, A: HistoryAdmin> HistoryActor<N, E, A> {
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

    /// Works until the load stops.
    pub async fn work(mut self) {
        while let Some(client) = self.actor.client(LoadPhase::Stop).await {
            let ended = tokio::select! { biased;
                () = self.actor.until(LoadPhase::Stop) => Ok(()),
                ended = self.take_jobs(&client) => ended,
            };
            self.actor.close(&client, "job_clients_failed", ended).await;
        }
    }

    /// Asks about any published job, again and again, until the load stops.
    pub async fn read(mut self) {
        let Ok(name) = Name::new(CHANNEL) else { return };
        while self.actor.pause(ASK_EVERY, LoadPhase::Stop).await {
            let published = |call: &Call| match &call.kind {
                CallKind::Published { id } => Some((call.seq, id.clone())),
                _ => None,
            };
            let jobs = Vec::from_iter(self.calls.lock().iter().filter_map(published));
            let Some((seq, id)) = self.actor.rng.choice(jobs) else { continue };
            let began = self.actor.now();
            if let Ok(answer) = self.admin.job_history(&name, &id).await {
                let JobHistory { tenure, seq: found, attempts } = answer;
                self.record(seq, began, CallKind::Answered { tenure, found, attempts });
            }
        }
    }

    async fn publish(&mut self, client: &Client) -> Result<()> {
        let publisher = client.publisher(Name::new(CHANNEL)?, PublishOptions::default()).await?;
        while self.actor.pause(PUBLISH_EVERY, LoadPhase::Quiet).await {
            let id = format!("job-{:x}", self.actor.rng.u64(..));
            let began = self.actor.now();
            let seq = publisher.publish(&Event::default().with_id(&id)).await?.seq;
            // The answer to a repeated publish may lack the sequence.
            if seq > 0 {
                self.record(seq, began, CallKind::Published { id });
            }
        }
        Ok(())
    }

    async fn take_jobs(&mut self, client: &Client) -> Result<()> {
        let name = Name::new(CHANNEL)?;
        let mut puller = client.puller(name.clone(), SubscribeOptions::durable(name)).await?;
        // The commit shows that the token's leader still led after the pull had begun.
        let terms = LeaseTerms::default().commit(true);
        loop {
            let began = self.actor.now();
            let Some(job) = puller.fetch_with(1, PULL_WAIT, terms).await?.pop() else { continue };
            let token = puller.token(&job).context("a job has no token")?;
            let (seq, tenure) = (job.seq, job.tenure);
            self.record(seq, began, CallKind::Pulled { tenure });
            let began = self.actor.now();
            let may_fail = job.delivery < 4 && !self.actor.reached(LoadPhase::Quiet);
            match self.actor.rng.u8(..20) {
                // The lease runs out.
                0 if may_fail => {}
                1..10 if may_fail => {
                    let error = format!("error {:x}", self.actor.rng.u64(..));
                    let worker = self.actor.by.clone();
                    self.record(seq, began, CallKind::Failed { error: error.clone(), worker });
                    if client.fail_tokens(&[token], RETRY_DELAY, &error).await[0].is_ok() {
                        self.record(seq, began, CallKind::Confirmed { error, tenure });
                    }
                }
                // If the acknowledgement fails, the job comes again.
                draw => {
                    self.record(seq, began, CallKind::Finished);
                    if draw.is_multiple_of(2) {
                        let mut transaction = Transaction::new();
                        transaction.ack(token);
                        drop(client.transact(&transaction).await);
                    } else {
                        client.settle_tokens(&[token], Verdict::Ack).await;
                    }
                }
            }
        }
    }

    fn record(&self, seq: Seq, began: Duration, kind: CallKind) {
        let mut calls = self.calls.lock();
        let ended_us = self.actor.now().as_micros() as u64;
        let call = Call { seq, began_us: began.as_micros() as u64, ended_us, kind };
        self.actor.note(CALL_NOTE, serde_json::json!(call).to_string());
        calls.push(call);
    }
}
