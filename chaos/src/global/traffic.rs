//! The supplier and the reader of each cluster, used with both real and simulated clusters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::{Client, Delivery, PublishError, Publisher, Subscriber};
use aqueduct::types::{ClusterId, Event, Seq, Value};
use aqueduct::unstable::env::{Runtime, Watch};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

/// The event type of rare events.
pub const RARE: &str = "rare";
/// One in this many events is rare.
const RARE_EVERY: u64 = 4;

/// The outcomes of one supplier's events, numbered from 0.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Published {
    pub acked: Vec<u64>,
    pub unknown: Vec<u64>,
    pub refused: u64,
}

/// The position of an event in a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub seq: Seq,
    /// The clusters that it passed on its way.
    pub path: Vec<ClusterId>,
}

/// The contents of a cluster's channel, as seen by its durable reader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    pub home: ClusterId,
    /// By body.
    pub places: BTreeMap<String, Vec<Place>>,
}

/// A durable reader and the events that it has seen. Clones share the state.
#[derive(Clone)]
pub struct Reader(Arc<Mutex<Read>>);

/// The body of an event.
pub fn body(cluster: &str, number: u64) -> String {
    format!("{cluster} {number}")
}

/// Whether the event with this number is rare.
pub fn is_rare(number: u64) -> bool {
    number.is_multiple_of(RARE_EVERY)
}

fn event(cluster: &str, number: u64, ballast: usize) -> Event {
    let mut event = Event::of_body(body(cluster, number));
    event.header.fields = vec![("ballast".into(), Value::Text("x".repeat(ballast)))];
    if is_rare(number) {
        event.header.kind = RARE.into();
    }
    event
}

/// The publish interval and event size.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    /// Pause between events.
    pub pause: Duration,
    /// Padding bytes per event.
    pub ballast: usize,
}

/// Publishes numbered events in sequence until stopped.
pub async fn supply<E: Runtime>(
    env: E,
    publisher: Publisher,
    cluster: String,
    pace: Pace,
    mut stop: Watch<bool>,
) -> Published {
    let mut published = Published::default();
    for number in 0.. {
        if stop.get() {
            break;
        }
        match publisher.publish(&event(&cluster, number, pace.ballast)).await {
            Ok(_) => published.acked.push(number),
            Err(PublishError::Unknown(_)) => published.unknown.push(number),
            Err(PublishError::Refused(_)) => published.refused += 1,
        }
        env.sleep(pace.pause).await;
    }
    published
}

impl Reader {
    /// A reader of the cluster that the client is connected to.
    pub fn new(client: &Client) -> Reader {
        let home = client.server().map_or(ClusterId(0), |server| server.cluster);
        Reader(Arc::new(Mutex::new(Read { home, places: BTreeMap::new() })))
    }

    pub fn lock(&self) -> MutexGuard<'_, Read> {
        self.0.lock()
    }

    /// Records the deliveries of a durable consumer until its stream ends.
    pub async fn read(self, mut subscriber: Subscriber) {
        while let Ok(batch) = subscriber.next_batch().await {
            let seqs: Vec<Seq> = batch.iter().map(|delivery| delivery.seq).collect();
            batch.iter().for_each(|delivery| self.lock().take(delivery));
            if subscriber.ack(&seqs).await.is_err() {
                return;
            }
        }
    }
}

impl Read {
    fn take(&mut self, delivery: &Delivery) {
        let body = String::from_utf8_lossy(&delivery.event.body()).into_owned();
        let places = self.places.entry(body).or_default();
        if places.iter().all(|place| place.seq != delivery.seq) {
            let path = delivery.event.route().map(|route| route.path).unwrap_or_default();
            places.push(Place { seq: delivery.seq, path });
        }
    }
}
