//! The demo's supplier and its durable consumers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use super::tally::{Received, Tally};
use crate::client::{
    Client, Delivery, LaneChoice, PublishError, Publisher, Puller, Receipt, SubscribeOptions,
    Subscriber,
};
use crate::support::exit::Failure;
use crate::types::{Event, Name, Start};

/// Name of the push consumer.
pub const PUSH: &str = "billing";
/// Name of the pull consumer.
pub const PULL: &str = "archive";
/// Name of the push consumer with a filter.
pub const FILTERED: &str = "review";
/// It receives the orders of a greater amount.
const LARGE_AMOUNT: u64 = 900;

/// The filter of [`FILTERED`].
pub fn filter() -> String {
    format!("data.amount > {LARGE_AMOUNT}")
}

/// Events per fetch, and the longest wait for the first.
const FETCH: u32 = 256;
const FETCH_WAIT: Duration = Duration::from_secs(1);

/// The tally, shared by the supplier and consumer tasks.
#[derive(Clone, Default)]
pub struct SharedTally(Arc<Mutex<Tally>>);

impl SharedTally {
    /// Creates a tally with an entry for each consumer.
    pub fn new() -> SharedTally {
        let tally = SharedTally::default();
        for name in [PUSH, PULL] {
            tally.lock().received.insert(name.into(), Received::default());
        }
        tally
    }

    /// Locks the tally. Never hold the guard across an await.
    pub fn lock(&self) -> MutexGuard<'_, Tally> {
        self.0.lock()
    }
}

/// The time of the last kill, until a later publish is acknowledged.
pub type Outage = Arc<Mutex<Option<Instant>>>;

/// What a supplier publishes.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// Events per second.
    pub rate: u64,
    /// In the global demo, which of the two suppliers this is (0 or 1). Their order numbers are
    /// disjoint and identify events, whose sequences differ from cluster to cluster.
    pub side: Option<u64>,
}

impl Plan {
    /// The number of order `n`, counted from 0.
    fn order(self, n: u64) -> u64 {
        self.side.map_or(n, |side| 2 * n + side)
    }
}

/// The supplier and the three consumers of one channel. Dropping this ends the consumers.
pub struct Traffic {
    stop: watch::Sender<bool>,
    supplier: JoinHandle<()>,
    _consumers: JoinSet<()>,
}

impl Traffic {
    /// Attaches the consumers, and publishes `rate` events a second.
    pub async fn start(
        client: &Client,
        channel: &Name,
        rate: u64,
        (tally, outage): (&SharedTally, &Outage),
    ) -> Result<Traffic, Failure> {
        let consumer = |name: &str| -> Result<SubscribeOptions, Failure> {
            let name = Name::new(name).map_err(|e| Failure::usage(e.to_string()))?;
            Ok(SubscribeOptions::durable(name).from(Start::All))
        };
        let subscriber = client.subscribe(channel.clone(), consumer(PUSH)?).await?;
        let puller = client.puller(channel.clone(), consumer(PULL)?).await?;
        let reviewer =
            client.subscribe(channel.clone(), consumer(FILTERED)?.filter(filter())).await?;
        let lane = client.publisher(channel.clone(), LaneChoice::Fresh).await?;
        let mut consumers = JoinSet::new();
        consumers.spawn(consume_pushed(subscriber, PUSH, tally.clone()));
        consumers.spawn(consume_pushed(reviewer, FILTERED, tally.clone()));
        consumers.spawn(consume_pulled(puller, tally.clone()));
        let (stop, stopped) = watch::channel(false);
        let plan = Plan { rate, side: None };
        let supplier = tokio::spawn(supply(lane, plan, tally.clone(), outage.clone(), stopped));
        Ok(Traffic { stop, supplier, _consumers: consumers })
    }

    /// Stops the supplier, and waits for its last answers.
    pub async fn stop_supplier(&mut self) -> Result<(), Failure> {
        self.stop.send_replace(true);
        Ok((&mut self.supplier).await.map_err(anyhow::Error::from)?)
    }
}

/// Publishes events until `stop`, then waits for the last answers.
pub async fn supply(
    lane: Publisher,
    plan: Plan,
    tally: SharedTally,
    outage: Outage,
    stop: watch::Receiver<bool>,
) {
    let started = Instant::now();
    let mut answers = JoinSet::new();
    for n in 0u64.. {
        let due = started + Duration::from_nanos(n * 1_000_000_000 / plan.rate.max(1));
        tokio::time::sleep_until(due.into()).await;
        if *stop.borrow() {
            break;
        }
        let order = plan.order(n);
        let amount = n * 97 % 977;
        let body = format!("{{\"order\":{order},\"amount\":{amount}}}");
        let Ok(event) = Event::of_body(body).encode() else { break };
        let sent = Instant::now();
        match lane.send(event).await {
            Ok(receipt) => {
                let known = plan.side.map(|_| order);
                // The global demo has no filtered consumer.
                let matches = plan.side.is_none() && amount > LARGE_AMOUNT;
                answers.spawn(answer(receipt, known, matches, sent, tally.clone(), outage.clone()));
            }
            Err(error) => count_error(&tally, &error),
        }
        while answers.try_join_next().is_some() {}
    }
    while answers.join_next().await.is_some() {}
}

async fn answer(
    receipt: Receipt,
    order: Option<u64>,
    matches: bool,
    sent: Instant,
    tally: SharedTally,
    outage: Outage,
) {
    match receipt.await {
        Ok(ack) => {
            tally.lock().ack(order.unwrap_or(ack.seq));
            if matches {
                tally.lock().matching.insert(ack.seq);
            }
            recovered(sent, &tally, &outage);
        }
        Err(error) => count_error(&tally, &error),
    }
}

/// An event sent after the SIGKILL was acknowledged: the outage is over.
fn recovered(sent: Instant, tally: &SharedTally, outage: &Outage) {
    let mut outage = outage.lock();
    if let Some(killed) = outage.filter(|killed| sent >= *killed) {
        tally.lock().failover_ms.push(killed.elapsed().as_millis() as u64);
        *outage = None;
    }
}

fn count_error(tally: &SharedTally, error: &PublishError) {
    match error {
        PublishError::Refused(_) => tally.lock().refused += 1,
        PublishError::Unknown(_) => tally.lock().unknown += 1,
    }
}

fn note(tally: &SharedTally, name: &str, batch: &[Delivery]) {
    let Tally { received, filtered, .. } = &mut *tally.lock();
    if let Some(received) = if name == FILTERED { Some(filtered) } else { received.get_mut(name) } {
        for delivery in batch {
            received.note(delivery.seq, delivery.delivery > 1 || delivery.maybe_redelivered);
        }
    }
}

/// Receives pushed events for ever.
pub async fn consume_pushed(mut subscriber: Subscriber, name: &str, tally: SharedTally) {
    while let Ok(batch) = subscriber.next_batch().await {
        note(&tally, name, &batch);
        let seqs: Vec<_> = batch.iter().map(|d| d.seq).collect();
        if subscriber.ack(&seqs).await.is_err() {
            return;
        }
    }
}

/// Fetches events for ever. A fetch that finds no leader is made again.
pub async fn consume_pulled(mut puller: Puller, tally: SharedTally) {
    loop {
        let Ok(batch) = puller.fetch(FETCH, FETCH_WAIT).await else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        note(&tally, PULL, &batch);
        let seqs: Vec<_> = batch.iter().map(|d| d.seq).collect();
        if puller.ack(&seqs).await.is_err() {
            return;
        }
    }
}

/// The id of the node that the client is connected to.
pub fn connected_to(client: &Client) -> Option<u64> {
    client.server().map(|welcome| welcome.node.0)
}
