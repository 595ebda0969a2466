//! `bench publish`: closed-loop throughput. A fixed number of events is in flight, and each
//! acknowledgement releases the next.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use indicatif::ProgressBar;

use super::figures::{Figures, histogram, record};
use super::harness::{BenchCluster, CONSUMER_EXPIRY_MS, event, progress};
use crate::cli::args::{BenchPublish, BenchTarget, Common};
use crate::cli::support::connect;
use crate::cli::support::exit::Failure;
use crate::client::{
    AckRange, AdminClient, Client, LaneChoice, PublishOptions, PublishOutcome, Publisher,
};
use crate::types::{Event, EventBytes, Header, Name, Property, Start, TypePattern, limits};
use crate::wire::admin::{ProxySpec, qos_spec};

/// The domain of typed events.
const DOMAIN: &str = "bench";
/// The default duration.
const SECONDS: f64 = 10.0;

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
    let bench = BenchCluster::new(common, &flags.target).await?;
    let connections = flags.connections.max(1);
    let window = (flags.inflight / connections).clamp(1, limits::LANE_IN_FLIGHT_MAX);
    let mut lanes = Vec::new();
    for _ in 0..connections {
        lanes.push(open(&bench.client().await?, &flags.target.channel, window).await?);
    }
    let events = events(flags)?;
    let seconds = flags.length.seconds.or(flags.length.count.is_none().then_some(SECONDS));
    let admin = connect::admin(&bench.common)?;
    let proxies = create_proxies(&admin, flags).await?;
    let bar = progress(flags.length.count);
    let meter = bench.meter();
    let started = Instant::now();
    let goal = Arc::new(Goal {
        left: AtomicU64::new(flags.length.count.unwrap_or(u64::MAX)),
        deadline: seconds.map(|s| started + Duration::from_secs_f64(s.clamp(0.0, RUN_SECONDS_MAX))),
    });
    let tasks: Vec<_> = lanes
        .into_iter()
        .map(|lane| {
            tokio::spawn(closed_loop(lane, events.clone(), window, goal.clone(), bar.clone()))
        })
        .collect();
    let (mut latencies, mut errors) = (histogram(), 0);
    for task in tasks {
        let outcome = task.await.map_err(anyhow::Error::from)?;
        errors += outcome.errors;
        latencies.add(&outcome.latencies).map_err(anyhow::Error::from)?;
    }
    let elapsed = started.elapsed();
    bar.finish_and_clear();
    let costs = meter.map(|meter| meter.stop());
    for proxy in &proxies {
        admin.remove_proxy(&flags.target.channel, proxy).await?;
    }
    let mut figures =
        Figures::of("publish", latencies.len(), elapsed).latencies(&latencies).costs(costs);
    figures.errors = errors;
    Ok(figures)
}

/// The events to cycle through.
fn events(flags: &BenchPublish) -> Result<Arc<[EventBytes]>, Failure> {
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
    Ok(events.map_err(anyhow::Error::from)?.into())
}

/// Creates the `--proxies` durable proxies, without clients.
async fn create_proxies(admin: &AdminClient, flags: &BenchPublish) -> Result<Vec<Name>, Failure> {
    let (run, mut names) = (fastrand::u32(..), Vec::new());
    // The proxies expire by themselves if this run is interrupted.
    let expiry = CONSUMER_EXPIRY_MS + RUN_SECONDS_MAX as i64 * 1000;
    for number in 0..flags.proxies {
        let name = Name::new(format!("bench-{run:08x}-{number}")).map_err(anyhow::Error::from)?;
        let pattern = format!("{DOMAIN}::type-{}", number % flags.types.max(1));
        let wanted: Option<TypePattern> =
            flags.pick.then(|| pattern.parse()).transpose().map_err(anyhow::Error::from)?;
        let spec = ProxySpec {
            name: name.clone(),
            start: Start::New,
            admin: None,
            qos: qos_spec(&[(Property::InactivityExpiry, Some(expiry))]),
            types: wanted.into_iter().collect(),
        };
        admin.create_proxy(&flags.target.channel, &spec).await?;
        names.push(name);
    }
    Ok(names)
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
