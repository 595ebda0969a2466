//! Many channels that nobody uses: how fast they are made, and what each costs a node.

use std::time::{Duration, Instant};

use futures::stream::{self, StreamExt, TryStreamExt};

use super::details::Idle;
use super::figures::{Figures, histogram, note};
use super::harness::{BenchCluster, progress};
use crate::cli::args::{BenchChannels, Common};
use crate::cli::support::connect;
use crate::cli::support::exit::Failure;
use crate::client::AdminClient;
use crate::types::Name;

/// Idle processor time is measured for so long, after a pause in which the creation settles.
const IDLE: Duration = Duration::from_secs(5);
const SETTLE: Duration = Duration::from_secs(2);

/// Creates channels, as many requests at once as asked for, and looks at the nodes afterwards.
pub async fn run(common: &Common, flags: &BenchChannels) -> Result<Figures, Failure> {
    let bed = BenchCluster::new(common, &flags.target).await?;
    let askers: Result<Vec<AdminClient>, Failure> =
        (0..flags.inflight).map(|_| connect::admin(&bed.common)).collect();
    let askers = askers?;
    let run = fastrand::u32(..);
    let before = bed.resident();
    let (bar, meter, started) = (progress(Some(flags.count)), bed.meter(), Instant::now());
    let workers = askers.iter().zip(0..).map(|(asker, first)| {
        let (bar, numbers) = (bar.clone(), (first..flags.count).step_by(askers.len()));
        async move { create(asker, run, numbers, &bar).await }
    });
    let parts: Vec<_> = stream::iter(workers).buffer_unordered(askers.len()).try_collect().await?;
    let elapsed = started.elapsed();
    bar.finish_and_clear();
    let mut latencies = histogram();
    for part in &parts {
        latencies.add(part).map_err(anyhow::Error::from)?;
    }
    let mut figures = Figures::of("channels", flags.count, elapsed)
        .latencies(&latencies)
        .costs(meter.map(|meter| meter.stop()));
    if bed.cluster.is_some() {
        tokio::time::sleep(SETTLE).await;
        let grown =
            bed.resident().into_iter().zip(before).map(|(now, was)| now.saturating_sub(was));
        let channel_bytes = grown.max().unwrap_or(0) / flags.count.max(1);
        figures.idle = Some(Idle { channel_bytes, idle_cpu_pct: idle_cpu(&bed).await });
    } else {
        // Others have use for the places.
        for number in 0..flags.count {
            askers[0].remove_channel(&name(run, number)?).await?;
        }
    }
    Ok(figures)
}

/// Creates these channels one after the other.
async fn create(
    asker: &AdminClient,
    run: u32,
    numbers: impl Iterator<Item = u64>,
    bar: &indicatif::ProgressBar,
) -> Result<hdrhistogram::Histogram<u64>, Failure> {
    let mut latencies = histogram();
    for number in numbers {
        let name = name(run, number)?;
        let asked = Instant::now();
        asker.create_channel(&name, &[]).await?;
        note(&mut latencies, asked.elapsed(), 1);
        bar.inc(1);
    }
    Ok(latencies)
}

fn name(run: u32, number: u64) -> Result<Name, Failure> {
    Name::new(format!("bench-{run:08x}-{number}")).map_err(|e| Failure::usage(e.to_string()))
}

/// Percent of one processor that the busiest node used while nothing happened.
async fn idle_cpu(bed: &BenchCluster) -> f64 {
    let Some(meter) = bed.meter() else { return 0.0 };
    let started = Instant::now();
    tokio::time::sleep(IDLE).await;
    let busiest = meter.stop().cpu_by_node.into_values().max().unwrap_or_default();
    busiest.as_secs_f64() * 100.0 / started.elapsed().as_secs_f64()
}
