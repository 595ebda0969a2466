//! One writer of [`super`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{Client, Transaction};
use aqueduct::transport::Net;
use aqueduct::types::{Event, Name, Seq};
use aqueduct::unstable::env::Runtime;
use parking_lot::Mutex;

use super::{CALL_NOTE, CHANNEL, Call, CallKind, KeysAdmin};
use crate::workloads::Span;
use crate::workloads::actor::{Actor, LoadPhase};

/// The first two have the same CRC-32.
const KEYS: [&str; 3] = ["plumless", "buckeroo", "account-1"];
const CALL_EVERY: Span = Span::ms(0, 200);
/// The pause after a request that failed.
const AGAIN: Duration = Duration::from_millis(200);
/// Two writers' events of other keys complete the smallest page, which can then be sealed.
const FILLING_EVENTS: u64 = 512;
const CALLS_BEFORE_FILLING: u64 = 20;

pub struct Writer<N, E, A> {
    pub actor: Actor<N, E>,
    pub admin: Arc<A>,
    /// The calls of all writers.
    pub calls: Arc<Mutex<Vec<Call>>>,
}

impl<N: Net, E: Runtime, A: KeysAdmin> Writer<N, E, A> {
    /// Runs until the load is quiet and its last call is answered.
    pub async fn run(mut self) {
        let Some(mut client) = self.actor.client(LoadPhase::Quiet).await else { return };
        let ended = tokio::select! { biased;
            () = self.actor.until(LoadPhase::Stop) => Ok(()),
            ended = self.make_calls(&mut client) => ended,
        };
        client.close();
        if let Err(error) = ended {
            self.actor.note("key_writers_failed", error.to_string());
        }
    }

    async fn make_calls(&mut self, client: &mut Client) -> Result<()> {
        let channel = Name::new(CHANNEL)?;
        let mut versions = BTreeMap::<&str, Seq>::new();
        for number in 0.. {
            let pause = CALL_EVERY.draw_ms(&mut self.actor.rng);
            if !self.actor.pause(pause, LoadPhase::Quiet).await {
                break;
            }
            let key = KEYS[self.actor.rng.usize(..KEYS.len())];
            let known = versions.entry(key).or_default();
            let began = self.actor.now();
            let kind = match self.actor.rng.u8(..20) {
                _ if number == CALLS_BEFORE_FILLING => self.fill(client, &channel).await?,
                0 => self.erase(&channel, key).await,
                1..=6 => match self.admin.key_events(&channel, key).await {
                    Ok((version, events)) => CallKind::Read { version, events },
                    Err(_) => continue,
                },
                _ => self.append(client, &channel, key, *known).await?,
            };
            if let CallKind::Read { version, .. }
            | CallKind::Conflict { version, .. }
            | CallKind::Accepted { seq: version, .. } = kind
            {
                *known = version;
            }
            let began_us = began.as_micros() as u64;
            let call = Call {
                key: key.into(),
                began_us,
                ended_us: self.actor.now().as_micros() as u64,
                kind,
            };
            self.actor.note(CALL_NOTE, serde_json::json!(call).to_string());
            self.calls.lock().push(call);
        }
        Ok(())
    }

    async fn append(
        &mut self,
        client: &mut Client,
        channel: &Name,
        key: &str,
        expected: Seq,
    ) -> Result<CallKind> {
        let mut transaction = self.new_transaction();
        transaction.publish_expecting(
            channel.clone(),
            Event::default().with_key(key).encode()?,
            expected,
        );
        Ok(match self.transact(client, &transaction).await? {
            Ok(seq) => CallKind::Accepted { expected, seq },
            Err(version) => CallKind::Conflict { expected, version },
        })
    }

    async fn fill(&mut self, client: &mut Client, channel: &Name) -> Result<CallKind> {
        let mut transaction = self.new_transaction();
        for number in 0..FILLING_EVENTS {
            transaction.publish(channel.clone(), Event::default().with_key(number).encode()?);
        }
        self.transact(client, &transaction)
            .await?
            .ok()
            .context("a conflict without an expectation")?;
        Ok(CallKind::Filled { events: FILLING_EVENTS })
    }

    fn new_transaction(&mut self) -> Transaction {
        Transaction::with_id(format!("{}/{:x}", self.actor.by, self.actor.rng.u64(..)))
    }

    /// The first event's sequence, or the version of a conflict.
    async fn transact(
        &mut self,
        client: &mut Client,
        transaction: &Transaction,
    ) -> Result<Result<Seq, Seq>> {
        // Faults lose only few answers.
        let mut loses_answer = self.actor.rng.u8(..8) == 0;
        loop {
            match client.transact(transaction).await {
                Ok(_) if loses_answer => loses_answer = false,
                Ok(committed) => {
                    return Ok(Ok(committed.accepted.first().context("no event")?.seq));
                }
                Err(error) => {
                    if let Some(version) = error.conflict {
                        return Ok(Err(version));
                    }
                    self.actor.note("key_writes_repeated", error.to_string());
                    self.actor.world.env.sleep(AGAIN).await;
                    client.close();
                    *client =
                        self.actor.client(LoadPhase::Stop).await.context("the load has stopped")?;
                }
            }
        }
    }

    async fn erase(&self, channel: &Name, key: &str) -> CallKind {
        let mut is_repeated = false;
        while let Err(error) = self.admin.erase_key(channel, key).await {
            is_repeated = true;
            self.actor.note("erasures_repeated", error.to_string());
            self.actor.world.env.sleep(AGAIN).await;
        }
        CallKind::Erased { is_repeated }
    }
}
