//! One writer of [`super`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aqueduct::client::{Client, Committed, Transaction, TransactionError};
use aqueduct::transport::Net;
use aqueduct::types::{Code, Event, Name, Seq};
use aqueduct::unstable::env::Runtime;

use super::{AGAIN, CHANNEL, CallKind, Calls, KEPT_KEY, KeysAdmin};
use crate::workloads::Span;
use crate::workloads::actor::{Actor, LoadPhase};

/// The first two have the same CRC-32.
const KEYS: [&str; 4] = ["plumless", "buckeroo", "account-1", KEPT_KEY];
const CALL_EVERY: Span = Span::ms(0, 200);
/// Two writers' events of other keys complete the smallest page, which can then be sealed.
const FILLING_EVENTS: u64 = 512;
const CALLS_BEFORE_FILLING: u64 = 20;

pub struct Writer<N, E, A> {
    pub actor: Actor<N, E>,
    pub admin: Arc<A>,
    pub calls: Calls,
    /// Whether events have bodies, and [`KEPT_KEY`] is written too, for `history-once`.
    pub history_once: bool,
}

/// An event of [`KEPT_KEY`].
struct Named {
    body: String,
    expected: Seq,
    /// It has no id, so only the event's id tells a repeat.
    transaction: Transaction,
}

/// A final answer to a publish.
#[derive(Clone, Copy)]
enum Answer {
    /// The first event's sequence.
    Accepted(Seq),
    /// The key's version.
    Conflict(Seq),
    IdTaken,
}

impl Answer {
    fn of(result: Result<Committed, TransactionError>) -> Result<Answer> {
        match result {
            Ok(done) => Ok(Answer::Accepted(done.accepted.first().context("no event")?.seq)),
            Err(TransactionError { conflict: Some(version), .. }) => Ok(Answer::Conflict(version)),
            Err(error) if !error.is_unknown && error.rejection.code == Code::BadRequest => {
                Ok(Answer::IdTaken)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn call(self, expected: Seq) -> CallKind {
        match self {
            Answer::Accepted(seq) => CallKind::Accepted { expected, seq },
            Answer::Conflict(version) => CallKind::Conflict { expected, version },
            Answer::IdTaken => CallKind::IdTaken { expected },
        }
    }
}

impl<N: Net, E: Runtime, A: KeysAdmin> Writer<N, E, A> {
    /// Runs until the load is quiet and its last call is answered.
    pub async fn run(mut self) {
        let end = if self.history_once { LoadPhase::Stop } else { LoadPhase::Quiet };
        let Some(mut client) = self.actor.client(end).await else { return };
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
        let keys = &KEYS[..KEYS.len() - usize::from(!self.history_once)];
        // The last event with an id that was accepted, until it is repeated.
        let mut won = None;
        if self.history_once {
            // So the shortest run has an event to replay.
            won = self.race(client, &channel, versions.entry(KEPT_KEY).or_default()).await?;
        }
        for number in 0.. {
            let pause = CALL_EVERY.draw_ms(&mut self.actor.rng);
            if !self.actor.pause(pause, LoadPhase::Quiet).await {
                break;
            }
            let key = keys[self.actor.rng.usize(..keys.len())];
            let known = versions.entry(key).or_default();
            let began = self.actor.now();
            let mut body = String::new();
            let kind = match self.actor.rng.u8(..20) {
                _ if number == CALLS_BEFORE_FILLING => self.fill(client, &channel).await?,
                0 if key != KEPT_KEY => self.erase(&channel, key).await,
                0..=6 => match self.admin.key_events(&channel, key).await {
                    Ok((version, events)) => CallKind::Read { version, events },
                    Err(_) => continue,
                },
                _ if key == KEPT_KEY => {
                    if let Some(event) = won {
                        self.repeat(client, event).await?;
                    }
                    won = self.race(client, &channel, known).await?;
                    continue;
                }
                _ => {
                    body = self.new_body(key);
                    let event = Event::of_body(body.clone()).with_key(key).encode()?;
                    let mut transaction = self.new_transaction();
                    transaction.publish_expecting(channel.clone(), event, *known);
                    self.transact(client, &transaction).await?.call(*known)
                }
            };
            self.record((key, &body), began, kind, known);
        }
        Ok(())
    }

    /// Records a call, and takes the key's version from its answer.
    fn record(&self, of: (&str, &str), began: Duration, kind: CallKind, known: &mut Seq) {
        if let CallKind::Read { version, .. }
        | CallKind::Conflict { version, .. }
        | CallKind::Accepted { seq: version, .. } = kind
        {
            *known = version;
        }
        self.calls.record(&self.actor, of, began, kind);
    }

    fn new_body(&mut self, key: &str) -> String {
        if self.history_once {
            format!("{key}/{:x}", self.actor.rng.u64(..))
        } else {
            String::new()
        }
    }

    /// Sends two different events at once under one id, which other writers choose too. Returns the accepted one.
    async fn race(
        &mut self,
        client: &mut Client,
        channel: &Name,
        known: &mut Seq,
    ) -> Result<Option<Named>> {
        let began = self.actor.now();
        let (one, other) = (self.named(channel, *known)?, self.named(channel, *known)?);
        let results =
            tokio::join!(client.transact(&one.transaction), client.transact(&other.transaction));
        let mut won = None;
        for (event, result) in [(one, results.0), (other, results.1)] {
            let answer = match Answer::of(result) {
                Ok(answer) => answer,
                Err(_) => self.transact(client, &event.transaction).await?,
            };
            self.record((KEPT_KEY, &event.body), began, answer.call(event.expected), known);
            if matches!(answer, Answer::Accepted(_)) {
                won = Some(event);
            }
        }
        Ok(won)
    }

    fn named(&mut self, channel: &Name, expected: Seq) -> Result<Named> {
        let body = self.new_body(KEPT_KEY);
        let event = Event::of_body(body.clone()).with_key(KEPT_KEY);
        let event = event.with_id(format!("after-{expected}")).encode()?;
        let mut transaction = Transaction::new();
        transaction.publish_expecting(channel.clone(), event, expected);
        Ok(Named { body, expected, transaction })
    }

    async fn repeat(&mut self, client: &mut Client, event: Named) -> Result<()> {
        let began = self.actor.now();
        let seq = match self.transact(client, &event.transaction).await? {
            Answer::Accepted(seq) => Some(seq),
            Answer::Conflict(_) | Answer::IdTaken => None,
        };
        self.calls.record(&self.actor, (KEPT_KEY, &event.body), began, CallKind::Repeated { seq });
        Ok(())
    }

    async fn fill(&mut self, client: &mut Client, channel: &Name) -> Result<CallKind> {
        let mut transaction = self.new_transaction();
        for number in 0..FILLING_EVENTS {
            transaction.publish(channel.clone(), Event::default().with_key(number).encode()?);
        }
        let answer = self.transact(client, &transaction).await?;
        ensure!(
            matches!(answer, Answer::Accepted(_)),
            "events without an expectation were refused"
        );
        Ok(CallKind::Filled { events: FILLING_EVENTS })
    }

    fn new_transaction(&mut self) -> Transaction {
        Transaction::with_id(format!("{}/{:x}", self.actor.by, self.actor.rng.u64(..)))
    }

    /// Repeats a transaction until its answer is final.
    async fn transact(&mut self, client: &mut Client, transaction: &Transaction) -> Result<Answer> {
        // Faults lose only few answers.
        let mut loses_answer = self.actor.rng.u8(..8) == 0;
        loop {
            match Answer::of(client.transact(transaction).await) {
                Ok(Answer::Accepted(_)) if loses_answer => loses_answer = false,
                Ok(answer) => return Ok(answer),
                Err(error) => {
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
