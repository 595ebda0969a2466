//! A supplier that publishes over HTTP, and repeats each request until it gets 200.

use std::collections::VecDeque;
use std::time::Duration;

use base64::prelude::*;
use hyper::Method;
use serde_json::{Value, json};

use super::nodes::{Message, Nodes};
use super::{Actor, sqs};
use crate::history::{EventId, EventQos, Outcome, Place, What, body};
use crate::workloads::actor::LoadPhase;
use crate::workloads::pacer::Pacer;
use crate::workloads::{LaneKind, SupplierSpec};

/// Accepted requests that are kept to be repeated: enough to reach back over a failover.
const KEPT: usize = 200;
/// How long they are kept: half the default `dedup_window`, after which a repeat is a new event.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// After so many requests an accepted one is repeated, as if its answer had been lost.
const REPEAT_EVERY: u64 = 5;
const SOURCE: &str = "/chaos";
const KIND: &str = "chaos.event";
const BINARY: &str = "application/octet-stream";

/// The actor that publishes with one request at a time.
pub struct HttpSupplier {
    actor: Actor,
    spec: SupplierSpec,
    nodes: Nodes,
    pacer: Pacer,
    /// The id of its last event. The upper half says which supplier it is.
    last: EventId,
}

/// A request with its events and their bodies.
struct Publication {
    events: Vec<(EventId, Vec<u8>)>,
    message: Message,
    first_sent: Duration,
}

impl HttpSupplier {
    pub fn new(actor: Actor, spec: SupplierSpec, number: u32, nodes: Nodes) -> HttpSupplier {
        let pacer = Pacer::new(spec.rate);
        HttpSupplier { actor, spec, nodes, pacer, last: u64::from(number) << 32 }
    }

    /// Runs until the load is quiet and its last request is accepted.
    pub async fn run(mut self) {
        let stop = self.actor.until(LoadPhase::Stop);
        tokio::select! {
            biased;
            () = stop => {}
            () = self.supply() => {}
        }
    }

    async fn supply(&mut self) {
        let mut accepted = VecDeque::new();
        for number in 1.. {
            let Some(events) = self.make().await else { return };
            let message = self.message(&events);
            let publication = Publication { events, message, first_sent: self.actor.now() };
            self.publish(&publication).await;
            self.actor.note("http_publishes", "");
            accepted.truncate(KEPT - 1);
            accepted.push_front(publication);
            accepted.retain(|kept| self.actor.now() < kept.first_sent + KEPT_FOR);
            if number % REPEAT_EVERY == 0 && !accepted.is_empty() {
                self.nodes.next_node();
                let earlier = &accepted[self.actor.rng.usize(..accepted.len())];
                self.publish(earlier).await;
                self.actor.note("http_repeats", "");
            }
        }
    }

    /// Waits until events are due, and creates up to `in_flight` of them.
    async fn make(&mut self) -> Option<Vec<(EventId, Vec<u8>)>> {
        let mut events = Vec::new();
        while events.len() < self.spec.in_flight.max(1) && !self.actor.reached(LoadPhase::Quiet) {
            match self.pacer.next(self.actor.now()) {
                Duration::ZERO => {
                    self.last += 1;
                    let bytes = self.spec.bytes.draw(&mut self.actor.rng) as usize;
                    let make =
                        if self.spec.lane == LaneKind::Http { body::make } else { body::text };
                    events.push((self.last, make(self.last, bytes)));
                }
                wait if events.is_empty() => _ = self.actor.pause(wait, LoadPhase::Quiet).await,
                _ => break,
            }
        }
        (!events.is_empty()).then_some(events)
    }

    /// Several events are a batch. A single one is in binary mode, in structured mode or plain.
    fn message(&mut self, events: &[(EventId, Vec<u8>)]) -> Message {
        if let LaneKind::Sqs(proxy) = &self.spec.lane {
            return sqs::send((&self.spec.channel, proxy), events);
        }
        let mut headers = Vec::new();
        let (media, body) = match (events, self.actor.rng.u8(..3)) {
            ([(event, body)], 0) => {
                headers.push(("idempotency-key", event.to_string()));
                (BINARY, body.clone())
            }
            ([(event, body)], 1) => {
                let fixed = [("ce-specversion", "1.0"), ("ce-source", SOURCE), ("ce-type", KIND)];
                headers.extend(fixed.map(|(name, value)| (name, value.to_string())));
                headers.push(("ce-id", event.to_string()));
                (BINARY, body.clone())
            }
            ([one], _) => ("application/cloudevents+json", structured(one).to_string().into()),
            _ => {
                let batch: Value = events.iter().map(structured).collect();
                ("application/cloudevents-batch+json", batch.to_string().into())
            }
        };
        headers.push(("content-type", media.into()));
        let path = format!("/v1/channels/{}/events", self.spec.channel);
        Message { method: Method::POST, path, headers, body: body.into() }
    }

    /// Sends the request until it is accepted, and records each attempt.
    async fn publish(&mut self, Publication { events, message, .. }: &Publication) {
        loop {
            for (event, body) in events {
                self.actor.record(What::Publish {
                    event: *event,
                    channel: self.spec.channel.clone(),
                    lane: String::new(),
                    number: 0,
                    digest: body::digest(body),
                    bytes: body.len() as u32,
                    asks: EventQos::default(),
                });
            }
            let answer = self.nodes.send(message).await;
            let mut all_accepted = true;
            for (index, (event, _)) in events.iter().enumerate() {
                let outcome = match &answer {
                    Outcome::Ok(answer) if self.spec.lane != LaneKind::Http => {
                        sqs::sent(answer, index)
                    }
                    answer => outcome(answer, index),
                };
                all_accepted &= matches!(outcome, Outcome::Ok(_));
                self.actor.record(What::Published { event: *event, outcome });
            }
            if all_accepted {
                return;
            }
        }
    }
}

fn structured((event, body): &(EventId, Vec<u8>)) -> Value {
    json!({
        "specversion": "1.0",
        "source": SOURCE,
        "type": KIND,
        "id": event.to_string(),
        "data_base64": BASE64_STANDARD.encode(body),
    })
}

/// What an answer says about the request's event at this index.
fn outcome(answer: &Outcome<Value>, index: usize) -> Outcome<Place> {
    match answer {
        Outcome::Ok(answer) => {
            let accepted = &answer["accepted"][index];
            let Some(duplicate) = accepted["duplicate"].as_bool() else {
                return Outcome::Unknown("the answer leaves it out".into());
            };
            Outcome::Ok(Place { seq: accepted["seq"].as_u64().unwrap_or(0), duplicate })
        }
        Outcome::Fail(code) => Outcome::Fail(code.clone()),
        Outcome::Unknown(why) => Outcome::Unknown(why.clone()),
    }
}
