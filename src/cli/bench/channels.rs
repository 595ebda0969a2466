//! `bench channels`: how fast idle channels are created, and what each costs a node.

use std::time::{Duration, Instant};

use futures::stream::{self, StreamExt, TryStreamExt};

use super::details::Idle;
use super::figures::{Figures, histogram, record};
use super::harness::{BenchCluster, progress};
use crate::args::{BenchChannels, Common};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::Name;

/// How long idle CPU use is measured, after [`COOLDOWN`].
const IDLE: Duration = Duration::from_secs(5);
const COOLDOWN: Duration = Duration::from_secs(2);

/// Creates channels concurrently, then measures the idle nodes.
pub async fn run(common: &Common, flags: &BenchChannels) -> Result<Figures, Failure> {
    let bench = BenchCluster::new(common, &flags.target).await?;
    let admin_clients: Result<Vec<connect::Admin>, Failure> =
        (0..flags.inflight).map(|_| connect::admin(&bench.common)).collect();
    let admin_clients = admin_clients?;
    let run = fastrand::u32(..);
    let before = bench.resident();
    let (bar, meter, started) = (progress(Some(flags.count)), bench.meter(), Instant::now());
    let workers = admin_clients.iter().zip(0..).map(|(admin_client, first)| {
        let (bar, numbers) = (bar.clone(), (first..flags.count).step_by(admin_clients.len()));
        async move { create(admin_client, run, numbers, &bar).await }
    });
    let parts: Vec<_> =
        stream::iter(workers).buffer_unordered(admin_clients.len()).try_collect().await?;
    let elapsed = started.elapsed();
    bar.finish_and_clear();
    let mut latencies = histogram();
    for part in &parts {
        latencies.add(part).map_err(anyhow::Error::from)?;
    }
    let mut figures = Figures::of("channels", flags.count, elapsed)
        .latencies(&latencies)
        .costs(meter.map(|meter| meter.stop()));
    if bench.cluster.is_some() {
        tokio::time::sleep(COOLDOWN).await;
        let grown =
            bench.resident().into_iter().zip(before).map(|(now, was)| now.saturating_sub(was));
        let channel_bytes = grown.max().unwrap_or(0) / flags.count.max(1);
        figures.idle = Some(Idle { channel_bytes, idle_cpu_pct: idle_cpu(&bench).await });
    } else {
        // The cluster is not ours, and its number of channels is limited.
        for number in 0..flags.count {
            admin_clients[0].remove_channel(&name(run, number)?).await?;
        }
    }
    Ok(figures)
}

/// Creates these channels one after the other.
async fn create(
    admin_client: &connect::Admin,
    run: u32,
    numbers: impl Iterator<Item = u64>,
    bar: &indicatif::ProgressBar,
) -> Result<hdrhistogram::Histogram<u64>, Failure> {
    let mut latencies = histogram();
    for number in numbers {
        let name = name(run, number)?;
        let asked = Instant::now();
        admin_client.create_channel_with(&name, &Default::default()).await?;
        record(&mut latencies, asked.elapsed(), 1);
        bar.inc(1);
    }
    Ok(latencies)
}

/// The name of a temporary channel.
pub fn name(run: u32, number: u64) -> Result<Name, Failure> {
    Name::new(format!("bench-{run:08x}-{number}")).map_err(|e| Failure::usage(e.to_string()))
}

/// Percent of one processor that the busiest node used while nothing happened.
async fn idle_cpu(bench: &BenchCluster) -> f64 {
    let Some(meter) = bench.meter() else { return 0.0 };
    let started = Instant::now();
    tokio::time::sleep(IDLE).await;
    let busiest = meter.stop().cpu_by_node.into_values().max().unwrap_or_default();
    busiest.as_secs_f64() * 100.0 / started.elapsed().as_secs_f64()
}
