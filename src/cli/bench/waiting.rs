//! Consumers for `bench failover` that each have a backlog and take one event at a time, to measure
//! how soon delivery resumes.

use std::time::{Duration, Instant};

use futures::future::try_join_all;

use super::consume::fill_with;
use super::harness::BenchCluster;
use crate::args::{BenchFailover, BenchOrder, BenchTarget};
use crate::client::{Client, SubscribeOptions, Subscriber};
use crate::support::exit::Failure;
use crate::support::values;
use crate::types::{Level, Name, Qos, QosKey, Rejection, Start};

/// Connections that many consumers share.
const CONNECTIONS: u64 = 8;
/// Consumers that are attached at a time.
const AT_ONCE: usize = 100;

/// Durable consumers of one channel, each with all of the backlog.
pub struct WaitingConsumers {
    subscribers: Vec<Subscriber>,
    /// From the first attach until each had its first event.
    pub attached_in: Duration,
}

impl WaitingConsumers {
    /// Creates the consumers and their backlog, then attaches them. `None` without `--pending`.
    pub async fn start(
        bench: &BenchCluster,
        target: &BenchTarget,
        flags: &BenchFailover,
    ) -> Result<Option<WaitingConsumers>, Failure> {
        if flags.pending == 0 {
            return Ok(None);
        }
        let asked: Result<Vec<_>, _> =
            (0..flags.consumers).map(|number| options(number, &flags.order)).collect();
        let asked = asked?;
        let mut clients = Vec::new();
        for _ in 0..flags.consumers.min(CONNECTIONS) {
            clients.push(bench.client().await?);
        }
        let pairs: Vec<(&Client, &SubscribeOptions)> = clients.iter().cycle().zip(&asked).collect();
        for some in pairs.chunks(AT_ONCE) {
            let made = some.iter().map(|(client, options)| async {
                client.puller(target.channel.clone(), (*options).clone()).await.map(drop)
            });
            try_join_all(made).await?;
        }
        let pending = flags.pending + 2 * flags.runs;
        fill_with(&bench.client().await?, target, pending, &flags.order).await?;

        let began = Instant::now();
        let mut subscribers = Vec::new();
        for some in pairs.chunks(AT_ONCE) {
            let attached = some.iter().map(|(client, options)| {
                client.subscribe(target.channel.clone(), (*options).clone())
            });
            subscribers.extend(try_join_all(attached).await?);
        }
        let mut waiting = WaitingConsumers { subscribers, attached_in: Duration::ZERO };
        waiting.next_each().await?;
        waiting.attached_in = began.elapsed();
        Ok(Some(waiting))
    }

    /// Lets each consumer take an event without settling it. Its credit is then used up, so its
    /// next delivery is the redelivery by the next leader.
    pub async fn take_each(&mut self) -> Result<(), Rejection> {
        try_join_all(self.subscribers.iter_mut().map(Subscriber::next)).await.map(drop)
    }

    /// Waits until each of them has an event, and settles it.
    pub async fn next_each(&mut self) -> Result<(), Rejection> {
        let each = self.subscribers.iter_mut().map(|subscriber| async {
            let delivery = subscriber.next().await?;
            subscriber.ack(&[delivery.seq]).await
        });
        try_join_all(each).await.map(drop)
    }
}

/// The options of consumer `number`: `--qos`, on top of a mix of policies for all but the first.
fn options(number: u64, order: &BenchOrder) -> Result<SubscribeOptions, Failure> {
    let name = Name::new(format!("waiting-{number}")).map_err(|e| Failure::usage(e.to_string()))?;
    let mut qos = if number > 0 { kind(number) } else { Qos::default() };
    let settings = values::settings(&order.qos);
    values::check(Level::Proxy, &settings)?;
    qos.apply(&settings);
    let durable = SubscribeOptions::durable(name);
    Ok(SubscribeOptions { credit_events: 1, from: Start::New, qos, ..durable })
}

fn kind(number: u64) -> Qos {
    let set: &[(QosKey, i64)] = match number % 5 {
        0 => &[(QosKey::ORDER_POLICY, 1)],
        1 => &[(QosKey::ORDER_POLICY, 2), (QosKey::DISCARD_POLICY, 3)],
        2 => &[(QosKey::ORDER_POLICY, 3)],
        3 => &[(QosKey::PACING_INTERVAL, 5), (QosKey::MAXIMUM_BATCH_SIZE, 1)],
        _ => &[(QosKey::TIMEOUT, 3_600_000), (QosKey::RATE_LIMIT, 1000)],
    };
    let mut qos = Qos::default();
    set.iter().for_each(|(property, value)| qos.apply(&[(*property, Some(*value))]));
    qos
}
