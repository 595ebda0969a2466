//! `bench latency`: time from publish to push delivery at a steady rate. Supplier and consumer
//! share this process and its clock, even when events cross a bridge.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use super::content::STAMP_BYTES;
use super::figures::{Figures, histogram, record};
use super::harness::{BenchCluster, consumer, event, progress};
use super::publish::open;
use super::selection::Selection;
use crate::cli::args::{BenchContent, BenchLatency, Common};
use crate::cli::support::connect;
use crate::cli::support::exit::Failure;
use crate::client::{Publisher, SubscribeOptions, Subscriber};
use crate::types::{Event, EventBytes, Qos, Right, Subscription, limits};

/// How long an event may take to arrive.
const TAIL: Duration = Duration::from_secs(10);
/// How often the consumer checks whether more events are to come.
const POLL_EVERY: Duration = Duration::from_millis(100);
const FOR_EVER: Duration = Duration::from_secs(86_400);

/// Measures latency.
pub async fn run(common: &Common, flags: &BenchLatency) -> Result<Figures, Failure> {
    flags.content.check()?;
    let rate = flags.rate.max(1);
    let seconds = flags.count.map_or(flags.seconds, |count| count as f64 / rate as f64);
    let seconds = seconds.clamp(0.1, 86_400.0);
    let total = flags.count.unwrap_or((seconds * rate as f64) as u64).max(1);
    let rights = [Right::Publish, Right::Consume];
    let bench = BenchCluster::with_access(common, &flags.target, flags.access, &rights).await?;
    let types = flags.content.subscription(Subscription::default(), 0);
    let supply = Arc::new(Supply::new(&bench, flags, &types, total).await?);
    let sender = bench.client().await?;
    let receiver = match &flags.across[..] {
        [] => bench.client().await?,
        far => connect::client(&Common { servers: far.to_vec(), ..common.clone() }).await?,
    };
    let options = SubscribeOptions { types, ..consumer(Qos::default())? };
    let subscriber = receiver.subscribe(flags.target.channel.clone(), options).await?;
    let window = (flags.inflight / flags.connections as usize).clamp(1, limits::LANE_IN_FLIGHT_MAX);
    let mut lanes = vec![open(&sender, &flags.target.channel, window).await?];
    for _ in 1..flags.connections {
        lanes.push(open(&bench.client().await?, &flags.target.channel, window).await?);
    }

    let bar = progress(Some(supply.selection.among(total)));
    let meter = bench.meter();
    let base = Instant::now();
    // With too small a window, events are late, and those still unsent at the end are skipped.
    let until = base + flags.count.map_or(Duration::from_secs_f64(seconds), |_| FOR_EVER);
    let supplies: Vec<_> = (0..)
        .zip(lanes)
        .map(|(first, lane)| {
            let due = move |n| (n, base + Duration::from_nanos(n * 1_000_000_000 / rate));
            let mine = (first..total).step_by(flags.connections as usize).map(due);
            tokio::spawn(supply.clone().run(lane, (base, until), mine))
        })
        .collect();
    let latencies = arrivals(subscriber, base, &supply, &bar).await;
    supplies.iter().for_each(|supply| supply.abort());
    let elapsed = base.elapsed();
    bar.finish_and_clear();
    let latencies = latencies?;
    let mut figures = Figures::of("latency", latencies.len(), elapsed)
        .latencies(&latencies)
        .costs(meter.map(|m| m.stop()));
    figures.errors = supply.given.load(Relaxed).saturating_sub(latencies.len());
    figures.passed = flags.content.filter.as_ref().map(|_| latencies.len());
    Ok(figures)
}

/// The events to publish, and the progress over all connections.
struct Supply {
    content: BenchContent,
    cycle: Vec<Event>,
    selection: Selection,
    /// Published events that pass the filter.
    given: AtomicU64,
    /// Connections that are still publishing.
    open: AtomicU64,
}

impl Supply {
    async fn new(
        bench: &BenchCluster,
        flags: &BenchLatency,
        types: &Subscription,
        total: u64,
    ) -> Result<Supply, Failure> {
        let events = flags.content.events(vec![event(flags.target.size.max(STAMP_BYTES))?])?;
        let (channel, types) = (&flags.target.channel, std::slice::from_ref(types));
        let cycle: Result<_, _> = events.iter().map(EventBytes::decode).collect();
        Ok(Supply {
            content: flags.content.clone(),
            cycle: cycle.map_err(anyhow::Error::from)?,
            selection: Selection::of(bench, channel, (&events, total), types).await?,
            given: AtomicU64::new(0),
            open: AtomicU64::new(flags.connections),
        })
    }

    /// Publishes each numbered event at its time, but none after `until`. Each carries its send time.
    async fn run(
        self: Arc<Supply>,
        lane: Publisher,
        (base, until): (Instant, Instant),
        times: impl Iterator<Item = (u64, Instant)>,
    ) {
        let answers = async { while lane.acks().await.is_some() {} };
        let events = async {
            for (n, due) in times {
                let event = self.cycle[n as usize % self.cycle.len()].clone();
                let mut body = event.body.to_vec();
                tokio::time::sleep_until(due.into()).await;
                self.content.stamp(&mut body, base.elapsed().as_nanos() as u64);
                let Ok(event) = (Event { body: body.into(), ..event }).encode() else { break };
                if Instant::now() > until || lane.publish_many([event]).await.is_err() {
                    break;
                }
                self.given.fetch_add(self.selection.at(n), Relaxed);
            }
            self.open.fetch_sub(1, Relaxed);
        };
        tokio::join!(answers, events);
    }

    /// Whether publishing has ended and every event has arrived.
    fn is_over(&self, arrived: u64) -> bool {
        self.open.load(Relaxed) == 0 && arrived >= self.given.load(Relaxed)
    }
}

/// Receives what is published, and notes how long each event took.
async fn arrivals(
    mut subscriber: Subscriber,
    base: Instant,
    supply: &Supply,
    bar: &indicatif::ProgressBar,
) -> Result<hdrhistogram::Histogram<u64>, Failure> {
    let (mut latencies, mut last) = (histogram(), Instant::now());
    while !supply.is_over(latencies.len()) && last.elapsed() < TAIL {
        let batch = tokio::time::timeout(POLL_EVERY, subscriber.next_batch()).await;
        let Ok(batch) = batch else {
            // A filter may pass nothing for longer than the tail.
            if supply.content.filter.is_some() && latencies.len() >= supply.given.load(Relaxed) {
                last = Instant::now();
            }
            continue;
        };
        let (batch, now) = (batch?, base.elapsed().as_nanos() as u64);
        for delivery in batch.iter().filter(|d| d.delivery == 1) {
            let Some(stamp) = supply.content.stamp_of(&delivery.event.body()) else { continue };
            record(&mut latencies, Duration::from_nanos(now.saturating_sub(stamp)), 1);
        }
        last = Instant::now();
        bar.set_position(latencies.len());
        subscriber.ack(&batch.iter().map(|d| d.seq).collect::<Vec<_>>()).await?;
    }
    Ok(latencies)
}
