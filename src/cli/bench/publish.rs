//! `bench publish`: closed-loop throughput. A fixed number of events is in flight, and each
//! acknowledgement releases the next.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use hdrhistogram::Histogram;
use indicatif::ProgressBar;

use super::figures::{Figures, histogram, record};
use super::harness::{BenchCluster, CONSUMER_EXPIRY_MS, event, progress};
use super::http::{self, Endpoint, Templates};
use super::selection::{Selection, until_settled};
use crate::cli::args::{BenchPublish, BenchTarget, Common};
use crate::cli::support::connect;
use crate::cli::support::exit::Failure;
use crate::client::{AckRange, Client, LaneChoice, PublishOptions, PublishOutcome, Publisher};
use crate::types::{
    Event, EventBytes, Header, Name, Property, Right, Start, Subscription, TypePattern, limits,
};
use crate::wire::admin::{ProxySpec, qos_spec};

/// The domain of typed events.
const DOMAIN: &str = "bench";
/// The default duration.
const SECONDS: f64 = 10.0;
/// Proxies that are created concurrently.
const CREATED_AT_ONCE: usize = 16;

/// When to stop.
struct Goal {
    /// Events still to be sent, over all connections.
    left: AtomicU64,
    deadline: Option<Instant>,
}

impl Goal {
    /// Reserves up to `wanted` events; 0 once the goal is reached.
    fn take(&self, wanted: u64) -> u64 {
        if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return 0;
        }
        let taken = self.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
            Some(left - left.min(wanted))
        });
        taken.map_or(0, |left| left.min(wanted))
    }
}

/// The longest run.
const RUN_SECONDS_MAX: f64 = 86_400.0;

/// Measures publishing.
pub async fn run(common: &Common, flags: &BenchPublish) -> Result<Figures, Failure> {
    flags.content.check()?;
    if flags.batch.is_some() && !flags.access.is_http() {
        return Err(Failure::usage("--batch sets the size of HTTP requests")
            .hint("add --via http, or use --inflight"));
    }
    let bench =
        BenchCluster::with_access(common, &flags.target, flags.access, &[Right::Publish]).await?;
    let (figures, proxies) = measure(&bench, flags).await?;
    let admin = connect::admin(&bench.common)?;
    for proxy in &proxies {
        admin.remove_proxy(&flags.target.channel, proxy).await?;
    }
    Ok(figures)
}

/// Measures publishing to an existing channel. If events have attributes, the time runs until the
/// proxies have settled the events that they do not select. Also returns the proxies, which the
/// caller removes.
pub async fn measure(
    bench: &BenchCluster,
    flags: &BenchPublish,
) -> Result<(Figures, Vec<Name>), Failure> {
    let channel = &flags.target.channel;
    let events: Arc<[EventBytes]> = flags.content.events(events(flags)?)?.into();
    let loops = match flags.access.is_http() {
        true => http_loops(bench, flags, &events).await?,
        false => native_loops(bench, flags, &events).await?,
    };
    let subscriptions = subscriptions(flags)?;
    let cycle = (&*events, flags.length.count.unwrap_or(u64::MAX));
    let selection = match flags.content.has_attributes() {
        true => Some(Selection::of(bench, channel, cycle, &subscriptions).await?),
        false => None,
    };
    let seconds = flags.length.seconds.or(flags.length.count.is_none().then_some(SECONDS));
    let admin = connect::admin(&bench.common)?;
    let proxies = create_proxies(&admin, channel, &subscriptions).await?;
    let bar = progress(flags.length.count);
    let meter = bench.meter();
    let started = Instant::now();
    let goal = Arc::new(Goal {
        left: AtomicU64::new(flags.length.count.unwrap_or(u64::MAX)),
        deadline: seconds.map(|s| started + Duration::from_secs_f64(s.clamp(0.0, RUN_SECONDS_MAX))),
    });
    let tasks: Vec<_> = loops.into_iter().map(|start| start(goal.clone(), bar.clone())).collect();
    let (mut latencies, mut errors, mut selected) = (histogram(), 0, 0);
    for task in tasks {
        let outcome = task.await.map_err(anyhow::Error::from)?;
        errors += outcome.errors;
        selected += selection.as_ref().map_or(0, |s| s.among(outcome.latencies.len()));
        latencies.add(&outcome.latencies).map_err(anyhow::Error::from)?;
    }
    // After an error it is not known which events were accepted.
    if selection.is_some() && errors == 0 {
        let reports = until_settled(&admin, (channel, &proxies), selected, &mut || ()).await?;
        selected = reports.iter().map(|report| report.pending).sum();
    }
    let elapsed = started.elapsed();
    bar.finish_and_clear();
    let costs = meter.map(|meter| meter.stop());
    let mut figures =
        Figures::of("publish", latencies.len(), elapsed).latencies(&latencies).costs(costs);
    figures.errors = errors;
    figures.passed = flags.content.filter.as_ref().map(|_| selected);
    Ok((figures, proxies))
}

/// A connection that is ready. The call starts its closed loop.
type Loop = Box<dyn FnOnce(Arc<Goal>, ProgressBar) -> tokio::task::JoinHandle<Outcome>>;

async fn native_loops(
    bench: &BenchCluster,
    flags: &BenchPublish,
    events: &Arc<[EventBytes]>,
) -> Result<Vec<Loop>, Failure> {
    let connections = flags.connections.max(1);
    let window = (flags.inflight / connections).clamp(1, limits::LANE_IN_FLIGHT_MAX);
    let mut loops: Vec<Loop> = Vec::new();
    for _ in 0..connections {
        let lane = open(&bench.client().await?, &flags.target.channel, window).await?;
        let events = events.clone();
        loops.push(Box::new(move |goal, bar| {
            tokio::spawn(closed_loop(lane, events, window, goal, bar))
        }));
    }
    Ok(loops)
}

async fn http_loops(
    bench: &BenchCluster,
    flags: &BenchPublish,
    events: &[EventBytes],
) -> Result<Vec<Loop>, Failure> {
    let endpoint = Endpoint::of(bench, flags.access.http_port).await?;
    let events: Result<Vec<_>, _> = events.iter().map(EventBytes::decode).collect();
    let (events, batch) = (events.map_err(anyhow::Error::from)?, flags.batch.unwrap_or(1));
    let templates =
        if batch > 1 { Templates::batched(&events)? } else { Templates::single(&events)? };
    let mut loops: Vec<Loop> = Vec::new();
    for _ in 0..flags.connections.max(1) {
        let supplier = http::Supplier::connect(&endpoint, &flags.target.channel).await?;
        let templates = templates.clone();
        loops.push(Box::new(move |goal, bar| {
            tokio::spawn(request_loop(supplier, templates, batch, goal, bar))
        }));
    }
    Ok(loops)
}

/// An event of each type.
fn events(flags: &BenchPublish) -> Result<Vec<EventBytes>, Failure> {
    let plain = event(flags.target.size)?;
    if flags.types == 0 {
        return Ok([plain].into());
    }
    let typed = |number: u64| {
        let kind = format!("type-{number}");
        let header = Header { domain: DOMAIN.into(), kind, ..Header::default() };
        Event { header, ..Event::of_body(plain.body()) }.encode()
    };
    let events: Result<Vec<EventBytes>, _> = (0..flags.types).map(typed).collect();
    Ok(events.map_err(anyhow::Error::from)?)
}

/// The subscription of each proxy.
fn subscriptions(flags: &BenchPublish) -> Result<Vec<Subscription>, Failure> {
    let subscription = |number: u64| {
        let pattern = format!("{DOMAIN}::type-{}", number % flags.types.max(1));
        let wanted: Option<TypePattern> =
            flags.pick.then(|| pattern.parse()).transpose().map_err(anyhow::Error::from)?;
        Ok(flags.content.subscription(wanted.into_iter().collect(), number))
    };
    (0..flags.proxies.max(flags.content.filter.is_some().into())).map(subscription).collect()
}

/// Creates a durable proxy for each subscription, without clients.
async fn create_proxies(
    admin: &connect::Admin,
    channel: &Name,
    subscriptions: &[Subscription],
) -> Result<Vec<Name>, Failure> {
    let mut names = Vec::new();
    for some in subscriptions.chunks(CREATED_AT_ONCE) {
        let each = some.iter().map(|types| create_proxy(admin, channel, Start::New, types.clone()));
        names.extend(try_join_all(each).await?);
    }
    Ok(names)
}

/// Creates a durable proxy with a unique name.
pub async fn create_proxy(
    admin: &connect::Admin,
    channel: &Name,
    start: Start,
    types: Subscription,
) -> Result<Name, Failure> {
    let name = Name::new(format!("bench-{:016x}", fastrand::u64(..)));
    let name = name.map_err(anyhow::Error::from)?;
    // The proxy expires by itself if this run is interrupted.
    let expiry = CONSUMER_EXPIRY_MS + RUN_SECONDS_MAX as i64 * 1000;
    let qos = qos_spec(&[(Property::InactivityExpiry, Some(expiry))]);
    admin
        .create_proxy(channel, &ProxySpec { name: name.clone(), start, admin: None, qos, types })
        .await?;
    Ok(name)
}

/// Opens a lane for bulk publishing.
pub async fn open(client: &Client, channel: &Name, window: usize) -> Result<Publisher, Failure> {
    let options = PublishOptions {
        lane: LaneChoice::Fresh,
        in_flight_events: window,
        ..PublishOptions::default()
    };
    Ok(client.publisher(channel.clone(), options).await?)
}

/// Background publishing that runs until it is dropped.
pub struct Load {
    tasks: Vec<tokio::task::JoinHandle<Outcome>>,
    answered: ProgressBar,
}

impl Load {
    /// Keeps `in_flight` events in flight over `connections` connections; does nothing if it is 0.
    pub async fn start(
        bench: &BenchCluster,
        target: &BenchTarget,
        (in_flight, connections): (usize, usize),
    ) -> Result<Load, Failure> {
        let (connections, mut tasks) = (connections.clamp(1, in_flight.max(1)), Vec::new());
        let events: Arc<[EventBytes]> = [event(target.size)?].into();
        let answered = ProgressBar::hidden();
        let goal = Arc::new(Goal { left: AtomicU64::new(u64::MAX), deadline: None });
        for _ in 0..if in_flight > 0 { connections } else { 0 } {
            let window = (in_flight / connections).clamp(1, limits::LANE_IN_FLIGHT_MAX);
            let lane = open(&bench.client().await?, &target.channel, window).await?;
            let (events, goal) = (events.clone(), goal.clone());
            tasks.push(tokio::spawn(closed_loop(lane, events, window, goal, answered.clone())));
        }
        Ok(Load { tasks, answered })
    }

    /// Events that were answered so far.
    pub fn answered(&self) -> u64 {
        self.answered.position()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.tasks.iter().for_each(|task| task.abort());
    }
}

struct Outcome {
    latencies: Histogram<u64>,
    errors: u64,
}

/// Keeps `window` events in flight until the goal is reached; then waits for the last answers.
async fn closed_loop(
    lane: Publisher,
    events: Arc<[EventBytes]>,
    window: usize,
    goal: Arc<Goal>,
    bar: ProgressBar,
) -> Outcome {
    let mut outcome = Outcome { latencies: histogram(), errors: 0 };
    // When events were sent: (how many, when), in lane order.
    let mut sent: VecDeque<(u64, Instant)> = VecDeque::new();
    let mut in_flight = 0u64;
    let mut next = events.iter().cycle().cloned();
    loop {
        let more = goal.take(window as u64 - in_flight);
        if more > 0 {
            sent.push_back((more, Instant::now()));
            in_flight += more;
            if lane.publish_many(next.by_ref().take(more as usize)).await.is_err() {
                outcome.errors += in_flight;
                return outcome;
            }
        } else if in_flight == 0 {
            return outcome;
        }
        let Some(ranges) = lane.acks().await else {
            outcome.errors += in_flight;
            return outcome;
        };
        for range in ranges {
            in_flight -= u64::from(range.count);
            answered(&range, &mut sent, &mut outcome);
            bar.inc(u64::from(range.count));
        }
    }
}

/// Sends one request after the other until the goal is reached, or one fails.
async fn request_loop(
    mut supplier: http::Supplier,
    templates: Templates,
    batch: u64,
    goal: Arc<Goal>,
    bar: ProgressBar,
) -> Outcome {
    let mut outcome = Outcome { latencies: histogram(), errors: 0 };
    while let count @ 1.. = goal.take(batch) {
        let sent = Instant::now();
        if let Err(error) = supplier.publish(&templates, count as usize).await {
            static NOTED: Once = Once::new();
            NOTED.call_once(|| eprintln!("note: a request has failed: {error:#}"));
            return Outcome { errors: count, ..outcome };
        }
        record(&mut outcome.latencies, sent.elapsed(), count);
        bar.inc(count);
    }
    outcome
}

/// Records the latency of each event in a range.
fn answered(range: &AckRange, sent: &mut VecDeque<(u64, Instant)>, outcome: &mut Outcome) {
    let accepted = matches!(range.fate, PublishOutcome::Accepted { .. });
    let mut left = u64::from(range.count);
    while left > 0 {
        let Some((count, at)) = sent.front_mut() else { return };
        let taken = left.min(*count);
        match accepted {
            true => record(&mut outcome.latencies, at.elapsed(), taken),
            false => outcome.errors += taken,
        }
        *count -= taken;
        left -= taken;
        if *count == 0 {
            sent.pop_front();
        }
    }
}
