//! The supplier and the workers. They set no property, and name no start.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use aqueduct::client::{Client, Delivery, PublishOptions, Publisher, SubscribeOptions, Verdict};
use aqueduct::transport::Net;
use aqueduct::types::{Event, Name, Start, Subscription};
use aqueduct::unstable::env::Runtime;
use parking_lot::Mutex;

use super::judge::FILTER;
use super::{Amount, CHANNEL, DefaultsSpec, Order, SEEN_NOTE, Seen, has_channel};
use crate::history::{ClusterView, What};
use crate::workloads::actor::{Actor, LoadPhase};
use crate::workloads::dead_letters;

const ORDERS_AT_ONCE: u32 = 10;
/// A burst goes out in parts of this size.
const BURST_PART: u32 = 1_000;
const PUBLISH_EVERY: Duration = Duration::from_millis(200);

/// The supplier or a worker.
pub struct OrderActor<N, E> {
    pub actor: Actor<N, E>,
    pub spec: DefaultsSpec,
    /// What all actors have seen.
    pub seen: Arc<Mutex<Vec<Seen>>>,
}

impl<N: Net, E: Runtime> OrderActor<N, E> {
    /// Publishes orders until the load is quiet.
    pub async fn supply(mut self) {
        let mut last = 0;
        while let Some(client) = self.actor.client(LoadPhase::Quiet).await {
            let ended = tokio::select! { biased;
                () = self.actor.until(LoadPhase::Stop) => Ok(()),
                ended = self.publish(&client, &mut last) => ended,
            };
            self.actor.close(&client, "order_clients_failed", ended).await;
        }
    }

    /// Starts late, and works until the load stops.
    pub async fn work(mut self) {
        self.actor.pause(Duration::from_millis(self.spec.late_ms), LoadPhase::Drain).await;
        while let Some(client) = self.actor.client(LoadPhase::Stop).await {
            let ended = tokio::select! { biased;
                () = self.actor.until(LoadPhase::Stop) => Ok(()),
                ended = self.take_orders(&client) => ended,
            };
            self.actor.close(&client, "order_clients_failed", ended).await;
        }
    }

    /// `last` is the number of the last order that was sent.
    async fn publish(&mut self, client: &Client, last: &mut u64) -> Result<()> {
        let publisher = client.publisher(Name::new(CHANNEL)?, PublishOptions::default()).await?;
        while *last < u64::from(self.spec.burst) && !self.actor.reached(LoadPhase::Quiet) {
            self.send(&publisher, last, BURST_PART).await?;
        }
        while self.actor.pause(PUBLISH_EVERY, LoadPhase::Quiet).await {
            self.send(&publisher, last, ORDERS_AT_ONCE).await?;
            if self.actor.rng.u8(..8) == 0 {
                self.reuse_id(client, last).await?;
            }
        }
        Ok(())
    }

    /// Sends so many orders, each with its number as its id.
    async fn send(&mut self, publisher: &Publisher, last: &mut u64, count: u32) -> Result<()> {
        let mut sent = Vec::new();
        for _ in 0..count {
            let order = self.draw(last);
            let answer = publisher.send(event(&order, order.number)?.encode()?).await?;
            sent.push((order, answer));
        }
        for (order, answer) in sent {
            answer.await?;
            self.record(Seen::Acknowledged(order));
        }
        Ok(())
    }

    /// Sends a new order under the id of the last one. If that succeeds, the order must arrive too.
    async fn reuse_id(&mut self, client: &Client, last: &mut u64) -> Result<()> {
        let publisher = client.publisher(Name::new(CHANNEL)?, PublishOptions::default()).await?;
        let id = *last;
        let order = self.draw(last);
        match publisher.publish(&event(&order, id)?).await {
            Ok(_) => self.record(Seen::Acknowledged(order)),
            Err(error) => self.actor.note("reused_ids_refused", error.to_string()),
        }
        Ok(())
    }

    fn draw(&mut self, last: &mut u64) -> Order {
        *last += 1;
        let rng = &mut self.actor.rng;
        let coupon = [None, None, Some("VIP"), Some("SPRING")][rng.usize(..4)];
        let is_text = rng.u8(..40) == 0;
        let total =
            if is_text { Amount::Text("much".into()) } else { Amount::Number(rng.u64(..4_000)) };
        Order { number: *last, coupon: coupon.map(String::from), total }
    }

    async fn take_orders(&mut self, client: &Client) -> Result<()> {
        let name = Name::new(CHANNEL)?;
        let types = Subscription::default().with_filter(Some(FILTER));
        let options = SubscribeOptions { types, ..SubscribeOptions::durable(name.clone()) };
        let mut subscriber = client.subscribe(name, options).await?;
        self.record(Seen::Attached);
        let settler = subscriber.settler();
        let mut counted = 0;
        loop {
            for delivery in subscriber.next_batch().await? {
                let verdict = match self.actor.rng.u8(..50) {
                    0 => Verdict::Terminate { reason: "it was drawn".into() },
                    // Further failures would make pauses that outlast the drain.
                    1 | 2 if delivery.delivery == 1 => Verdict::Nack { delay_ms: 0 },
                    _ => {
                        self.record(Seen::Handled(number(&delivery)?));
                        Verdict::Ack
                    }
                };
                settler.settle(&[delivery.seq], verdict).await?;
            }
            let settled = settler.settlements().settled;
            let count = settled.saturating_sub(std::mem::replace(&mut counted, settled));
            self.actor.record(What::Note { key: "settled".into(), count, text: String::new() });
        }
    }

    fn record(&self, seen: Seen) {
        self.actor.note(SEEN_NOTE, serde_json::json!(seen).to_string());
        self.seen.lock().push(seen);
    }
}

/// Reads the dead letters that a status names, as a plain subscriber.
pub async fn read_letters<N: Net, E: Runtime>(
    reader: &OrderActor<N, E>,
    client: &Client,
    view: &ClusterView,
) -> Result<()> {
    let mut channels = view.channels.iter().filter(|channel| has_channel(&channel.name));
    let Some(letters) = channels.find(|channel| dead_letters::has_any(channel)) else {
        return Ok(());
    };
    let options = SubscribeOptions::default().from(Start::All);
    let mut reading = client.subscribe(Name::new(&letters.name)?, options).await?;
    let mut last = 0;
    while last < letters.last_seq {
        for letter in reading.next_batch().await? {
            last = letter.seq;
            reader.record(Seen::Letter(number(&letter)?));
        }
    }
    Ok(())
}

fn event(order: &Order, id: u64) -> Result<Event> {
    Ok(Event::of_body(serde_json::to_vec(order)?).with_id(id))
}

fn number(delivery: &Delivery) -> Result<u64> {
    Ok(serde_json::from_slice::<Order>(&delivery.event.body())?.number)
}
