//! How much reading `/metrics` or the status delays publishing, in a cluster with many proxies.

use std::time::{Duration, Instant};

use anyhow::anyhow;
use futures::future::try_join_all;
use hdrhistogram::Histogram;

use super::{memory, peak_megabytes};
use crate::args::Common;
use crate::bench::consume::fill_from;
use crate::bench::figures::{histogram, record};
use crate::bench::harness::{BenchCluster, event, on_own_thread};
use crate::bench::http::Endpoint;
use crate::bench::publish::{create_proxies, open};
use crate::bench::ratios::{BODY_BYTES, Comparison, Plan, expect};
use crate::bench::spread::create_channels;
use crate::bench::steady::SteadyLoad;
use crate::support::exit::Failure;
use crate::support::{connect, output};
use crate::types::limits::{LANE_IN_FLIGHT_MAX, PROXIES_PER_CHANNEL_MAX};
use crate::types::{Name, Subscription};

const PROXIES: u64 = 10_000;
/// The events that each proxy has pending. The steady load has a channel without proxies.
const PENDING: u64 = 10;
/// Channels whose proxies are created concurrently.
const FILLED_AT_ONCE: usize = 10;
/// Events per second.
const RATE: u64 = 1000;
/// The length of a turn, and the pause after each read. Both follow `--scale` up to 1. Reads are so
/// frequent that a delay of a few milliseconds in each shows in the p99.
const TURN_MS: u64 = 5000;
const PAUSE_MS: u64 = 100;

/// What is read.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Metrics,
    Status,
}

pub(super) async fn measure(plan: &Plan<'_>, source: Source) -> Result<Vec<Comparison>, Failure> {
    let bench = BenchCluster::new(plan.common, &plan.target(BODY_BYTES)).await?;
    let proxies = plan.scaled(PROXIES);
    add_proxies(&bench, proxies as usize).await?;
    let [turn, pause] =
        [TURN_MS, PAUSE_MS].map(|ms| Duration::from_millis(plan.scaled(ms).min(ms)));
    let endpoint = Endpoint::of(&bench, None).await?;
    let reader = Reader { source, common: bench.common.clone(), endpoint, turn, pause };
    let lane = open(&bench.client().await?, &Name::default_channel(), LANE_IN_FLIGHT_MAX).await?;
    let load = SteadyLoad::start(lane, RATE, event(BODY_BYTES)?);
    // The nodes finish the work that the new proxies have caused.
    load.over(turn).await;
    let before = peak_megabytes(&bench);

    let (mut p99s, mut worst) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    let mut reads = histogram();
    for side in plan.turns() {
        load.take();
        match side {
            0 => tokio::time::sleep(turn).await,
            _ => reads.add(reader.clone().run().await?).map_err(anyhow::Error::from)?,
        }
        let latencies = load.take_all().await;
        p99s[side].push(millis_at(&latencies, 0.99));
        worst[side].push(millis_at(&latencies, 1.0));
    }
    expect("in error", load.stop(), 0)?;
    let (count, median) = (reads.len(), millis_at(&reads, 0.5));
    eprintln!(
        "{count} reads with {} proxies took a median of {median:.1} ms",
        output::count(proxies)
    );

    let [p99_name, max_name, memory_name] = match source {
        Source::Metrics => ["metrics", "metrics_max", "metrics_memory"],
        Source::Status => ["status", "status_max", "status_memory"],
    };
    let labels = ["not read", "read"];
    let peaks = [before, peak_megabytes(&bench)].map(Vec::from_iter);
    let times = [
        Comparison::new((p99_name, "ms, p99", "at most 2"), labels, p99s),
        Comparison::new((max_name, "ms, slowest", ""), labels, worst),
    ];
    Ok(times.into_iter().chain(memory(memory_name, ["before", "after"], peaks)).collect())
}

fn millis_at(micros: &Histogram<u64>, quantile: f64) -> f64 {
    micros.value_at_quantile(quantile) as f64 / 1000.0
}

/// Creates `count` proxies with pending events, on as few new channels as can have them.
async fn add_proxies(bench: &BenchCluster, count: usize) -> Result<(), Failure> {
    let subscriptions = vec![Subscription::default(); count];
    let shares = subscriptions.chunks(PROXIES_PER_CHANNEL_MAX);
    let mut channels = Vec::new();
    create_channels(&connect::admin(&bench.common)?, shares.len() as u64, &mut channels).await?;
    let (client, events) = (bench.client().await?, [event(BODY_BYTES)?]);
    let fill = async |&(channel, share): &(&Name, &[Subscription])| {
        create_proxies(&connect::admin(&bench.common)?, channel, share).await?;
        fill_from(&client, channel, &events, PENDING).await
    };
    for some in channels.iter().zip(shares).collect::<Vec<_>>().chunks(FILLED_AT_ONCE) {
        try_join_all(some.iter().map(&fill)).await?;
    }
    Ok(())
}

#[derive(Clone)]
struct Reader {
    source: Source,
    common: Common,
    /// The leader's HTTP port.
    endpoint: Endpoint,
    turn: Duration,
    pause: Duration,
}

impl Reader {
    /// Reads for one turn, and returns the times of the reads.
    async fn run(self) -> Result<Histogram<u64>, Failure> {
        on_own_thread(|| Box::pin(async move { self.read_repeatedly().await })).await
    }

    async fn read_repeatedly(&self) -> Result<Histogram<u64>, Failure> {
        let (began, mut times) = (Instant::now(), histogram());
        while times.is_empty() || began.elapsed() < self.turn {
            let asked = Instant::now();
            match self.source {
                Source::Metrics => self.read_metrics().await?,
                Source::Status => drop(connect::admin(&self.common)?.status_report(false).await?),
            }
            record(&mut times, asked.elapsed(), 1);
            tokio::time::sleep(self.pause).await;
        }
        Ok(times)
    }

    async fn read_metrics(&self) -> anyhow::Result<()> {
        let request = self.endpoint.head("GET", "/metrics") + "\r\n";
        let body = self.endpoint.connect().await?.exchange(request.as_bytes()).await?.success()?;
        match body.ends_with(b"# EOF\n") {
            true => Ok(()),
            false => Err(anyhow!("the answer of /metrics is incomplete")),
        }
    }
}
