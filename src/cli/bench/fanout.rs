//! `bench fanout`: many durable consumers of one channel each receive and settle every event.

use std::time::Instant;

use super::consume::{fill, push, until_confirmed};
use super::figures::Figures;
use super::harness::{BenchCluster, consumer, progress};
use crate::args::{BenchFanout, Common};
use crate::support::exit::Failure;
use crate::types::Qos;

/// Measures deliveries: they count when their acks are confirmed.
pub async fn run(common: &Common, flags: &BenchFanout) -> Result<Figures, Failure> {
    let bench = BenchCluster::new(common, &flags.target).await?;
    let channel = &flags.target.channel;
    let mut clients = Vec::new();
    for _ in 0..flags.connections {
        clients.push(bench.client().await?);
    }
    let total = flags.count.saturating_mul(flags.consumers);
    let bar = progress(Some(total));
    let mut tasks = Vec::new();
    for (_, client) in (0..flags.consumers).zip(clients.iter().cycle()) {
        let subscriber = client.subscribe(channel.clone(), consumer(Qos::default())?).await?;
        tasks.push(tokio::spawn(push(subscriber, bar.clone())));
    }

    let meter = bench.meter();
    let started = Instant::now();
    fill(&bench.client().await?, &flags.target, flags.count).await?;
    let confirmed = until_confirmed(&bar, total, &tasks).await;
    let elapsed = started.elapsed();
    tasks.iter().for_each(|task| task.abort());
    bar.finish_and_clear();
    let mut figures = Figures::of("fanout", confirmed, elapsed).costs(meter.map(|m| m.stop()));
    figures.errors = total - confirmed;
    Ok(figures)
}
