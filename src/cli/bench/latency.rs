//! `bench latency`: time from publish to delivery at a steady rate. Supplier and consumer
//! share this process and its clock, even when events cross a bridge.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt;
use indicatif::ProgressBar;
use tokio::sync::mpsc::{self, UnboundedSender as Sender};

use super::content::STAMP_BYTES;
use super::figures::{Figures, histogram, record};
use super::harness::{BenchCluster, consumer, event, progress};
use super::http::{self, Consumer, Endpoint, Templates};
use super::publish::open;
use super::selection::Selection;
use crate::args::{BenchContent, BenchLatency, Common};
use crate::client::{Publisher, SubscribeOptions, Subscriber};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{Event, EventBytes, Qos, Right, Subscription, limits};

/// How long an event may take to arrive.
const TAIL: Duration = Duration::from_secs(10);
/// How often the consumer checks whether more events are to come.
const POLL_EVERY: Duration = Duration::from_millis(100);
const FOR_EVER: Duration = Duration::from_secs(86_400);
/// An HTTP connection waits for each answer, so it takes several to keep up the rate.
const HTTP_CONNECTIONS_MIN: usize = 16;
const PULL_EVENTS_MAX: u32 = 500;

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
    let endpoint = Endpoint::if_chosen(&bench, flags.access).await?;
    let lanes = lanes(&bench, flags, endpoint.as_ref()).await?;
    let connections = lanes.len();
    let supply = Arc::new(Supply::new(&bench, flags, &types, (total, connections)).await?);
    let receiver = match &flags.across[..] {
        [] => bench.client().await?,
        far => connect::client(&Common { servers: far.to_vec(), ..common.clone() }).await?,
    };
    let options = SubscribeOptions { types, ..consumer(Qos::default())? };
    let (channel, (arrived, batches)) = (&flags.target.channel, mpsc::unbounded_channel());
    let receiving = match (&endpoint, options.name.clone()) {
        (Some(endpoint), Some(proxy)) if flags.across.is_empty() => {
            drop(receiver.puller(channel.clone(), options).await?);
            pull(Consumer::connect(endpoint, channel, &proxy).await?, arrived).boxed_local()
        }
        _ => receive(receiver.subscribe(channel.clone(), options).await?, arrived).boxed_local(),
    };

    let bar = progress(Some(supply.selection.among(total)));
    let meter = bench.meter();
    let base = Instant::now();
    // With too small a window, events are late, and those still unsent at the end are skipped.
    let until = base + flags.count.map_or(Duration::from_secs_f64(seconds), |_| FOR_EVER);
    let supplies: Vec<_> = (0..)
        .zip(lanes)
        .map(|(first, lane)| {
            let due = move |n| (n, base + Duration::from_nanos(n * 1_000_000_000 / rate));
            let mine = (first..total).step_by(connections).map(due);
            tokio::spawn(supply.clone().run(lane, (base, until), mine))
        })
        .collect();
    let latencies = tokio::select! { biased;
        failed = receiving => failed.map(|()| histogram()),
        latencies = arrivals(batches, base, &supply, &bar) => Ok(latencies),
    };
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

/// A connection that publishes.
enum Lane {
    Native(Arc<Publisher>),
    Http(Box<http::Supplier>),
}

impl Lane {
    /// Only HTTP waits for the answer.
    async fn send(&mut self, event: Event) -> anyhow::Result<()> {
        match self {
            Lane::Native(lane) => Ok(lane.publish_many([event.encode()?]).await.map(drop)?),
            Lane::Http(supplier) => supplier.publish(&Templates::single(&[event])?, 1).await,
        }
    }
}

async fn lanes(
    bench: &BenchCluster,
    flags: &BenchLatency,
    endpoint: Option<&Endpoint>,
) -> Result<Vec<Lane>, Failure> {
    let (channel, connections) = (&flags.target.channel, flags.connections as usize);
    let window = (flags.inflight / connections).clamp(1, limits::LANE_IN_FLIGHT_MAX);
    let mut lanes = Vec::new();
    for _ in 0..connections.max(endpoint.map_or(1, |_| HTTP_CONNECTIONS_MIN)) {
        lanes.push(match endpoint {
            Some(endpoint) => Lane::Http(http::Supplier::connect(endpoint, channel).await?.into()),
            None => Lane::Native(open(&bench.client().await?, channel, window).await?.into()),
        });
    }
    Ok(lanes)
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
        (total, connections): (u64, usize),
    ) -> Result<Supply, Failure> {
        let events = flags.content.events(vec![event(flags.target.size.max(STAMP_BYTES))?])?;
        let (channel, types) = (&flags.target.channel, std::slice::from_ref(types));
        let cycle: Result<_, _> = events.iter().map(EventBytes::decode).collect();
        Ok(Supply {
            content: flags.content.clone(),
            cycle: cycle.map_err(anyhow::Error::from)?,
            selection: Selection::of(bench, channel, (&events, total), types).await?,
            given: AtomicU64::new(0),
            open: AtomicU64::new(connections as u64),
        })
    }

    /// Publishes the events of one connection.
    async fn run(
        self: Arc<Supply>,
        lane: Lane,
        span: (Instant, Instant),
        times: impl Iterator<Item = (u64, Instant)>,
    ) {
        let native = if let Lane::Native(lane) = &lane { Some(lane.clone()) } else { None };
        let answers = async {
            let Some(lane) = native else { return };
            while lane.acks().await.is_some() {}
        };
        tokio::join!(answers, self.send_each(lane, span, times));
    }

    /// Sends each numbered event at its time, but none after `until`. Each carries its send time.
    async fn send_each(
        &self,
        mut lane: Lane,
        (base, until): (Instant, Instant),
        times: impl Iterator<Item = (u64, Instant)>,
    ) {
        for (n, due) in times {
            let event = self.cycle[n as usize % self.cycle.len()].clone();
            let mut body = event.body.to_vec();
            tokio::time::sleep_until(due.into()).await;
            if Instant::now() > until {
                break;
            }
            self.content.stamp(&mut body, base.elapsed().as_nanos() as u64);
            // Counted first, so that an event that cannot be published is reported as missing.
            self.given.fetch_add(self.selection.at(n), Relaxed);
            if let Err(error) = lane.send(Event { body: body.into(), ..event }).await {
                eprintln!("note: cannot publish: {error:#}");
                break;
            }
        }
        self.open.fetch_sub(1, Relaxed);
    }

    /// Whether publishing has ended and every event has arrived.
    fn is_over(&self, arrived: u64) -> bool {
        self.open.load(Relaxed) == 0 && arrived >= self.given.load(Relaxed)
    }
}

/// When events arrived, and the bodies of those that came for the first time.
type Batch = (Instant, Vec<Bytes>);

/// Receives and acknowledges until an error.
async fn receive(mut subscriber: Subscriber, arrived: Sender<Batch>) -> Result<(), Failure> {
    loop {
        let (batch, now) = (subscriber.next_batch().await?, Instant::now());
        let new = batch.iter().filter(|d| d.delivery == 1);
        let _ = arrived.send((now, new.map(|d| d.event.body()).collect()));
        subscriber.ack(&batch.iter().map(|d| d.seq).collect::<Vec<_>>()).await?;
    }
}

/// Like [`receive`], by long polling.
async fn pull(consumer: Consumer, arrived: Sender<Batch>) -> Result<(), Failure> {
    let pulling = consumer.run(
        PULL_EVENTS_MAX,
        |_| (),
        |batch| {
            let (now, new) = (Instant::now(), batch.iter().filter(|d| d.delivery == 1));
            let events = new.filter_map(|d| Event::from_cloud_event(d.event.get().as_bytes()).ok());
            let _ = arrived.send((now, events.map(|event| event.body).collect()));
        },
    );
    Ok(pulling.await?)
}

/// Notes how long each event took, until all have arrived or none does.
async fn arrivals(
    mut batches: mpsc::UnboundedReceiver<Batch>,
    base: Instant,
    supply: &Supply,
    bar: &ProgressBar,
) -> hdrhistogram::Histogram<u64> {
    let (mut latencies, mut last) = (histogram(), Instant::now());
    while !supply.is_over(latencies.len()) && last.elapsed() < TAIL {
        let Ok(Some((at, bodies))) = tokio::time::timeout(POLL_EVERY, batches.recv()).await else {
            // A filter may pass nothing for longer than the tail.
            if supply.content.filter.is_some() && latencies.len() >= supply.given.load(Relaxed) {
                last = Instant::now();
            }
            continue;
        };
        for stamp in bodies.iter().filter_map(|body| supply.content.stamp_of(body)) {
            record(&mut latencies, (at - base).saturating_sub(Duration::from_nanos(stamp)), 1);
            last = at;
        }
        bar.set_position(latencies.len());
    }
    latencies
}
