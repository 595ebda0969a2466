//! `bench publish`: closed-loop throughput. A fixed number of events is in flight, and each
//! acknowledgement releases the next.

use std::sync::Arc;
use std::time::Instant;

use futures::future::try_join_all;
use indicatif::ProgressBar;

use super::figures::{Figures, Kept};
use super::goal::{Goal, RUN_SECONDS_MAX};
use super::harness::{BenchCluster, CONSUMER_EXPIRY_MS, event, progress};
use super::loops::{self, Loop, Outcome, closed_loop};
use super::selection::{Selection, until_settled};
use super::spread;
use crate::args::{BenchLength, BenchPublish, BenchSupply, BenchTarget, Common};
use crate::client::{Client, LaneChoice, PublishOptions, Publisher};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{
    Event, EventBytes, Header, Name, Qos, QosKey, Right, Start, Subscription, TypePattern, limits,
};
use crate::wire::admin::ProxySpec;

/// The domain of typed events.
const DOMAIN: &str = "bench";
/// Proxies that are created or removed concurrently.
pub const PROXIES_AT_ONCE: usize = 16;

impl BenchSupply {
    /// Refuses flags that do not go together.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.batch.is_some() && !self.access.is_http() {
            return Err(Failure::usage("--batch sets the size of HTTP requests")
                .hint("add --via http, or use --inflight"));
        }
        self.content.check()
    }

    /// The number of proxies that `publish` creates on each channel. A filter needs one.
    pub(super) fn proxy_count(&self) -> u64 {
        self.proxies.unwrap_or(1).max(self.content.filter.is_some().into())
    }

    /// Which events those proxies keep.
    fn kept(&self) -> Kept {
        match self.proxy_count() {
            0 => Kept::None,
            _ if self.content.filter.is_some() => Kept::Selected,
            count if self.pick && count < self.types => Kept::Selected,
            _ => Kept::All,
        }
    }

    /// The events to cycle through.
    pub(super) fn events(&self) -> Result<Arc<[EventBytes]>, Failure> {
        Ok(self.content.events(typed_events(self)?)?.into())
    }
}

/// Measures publishing.
pub async fn run(common: &Common, flags: &BenchPublish) -> Result<Figures, Failure> {
    let BenchPublish { supply, channels } = flags;
    supply.check()?;
    spread::check(supply, *channels)?;
    let bench =
        BenchCluster::with_access(common, &supply.target, supply.access, &[Right::Publish]).await?;
    if *channels > 1 {
        return spread::measure(&bench, supply, *channels).await;
    }
    measure(&bench, supply).await
}

/// Measures publishing to an existing channel. If events have attributes, the time runs until the
/// proxies have settled the events that they do not select. It removes its proxies at the end.
pub async fn measure(bench: &BenchCluster, flags: &BenchSupply) -> Result<Figures, Failure> {
    let channel = &flags.target.channel;
    let events = flags.events()?;
    let loops = loops::connect(bench, flags, &events).await?;
    let subscriptions = subscriptions(flags, flags.proxy_count())?;
    let cycle = (&*events, flags.length.count.unwrap_or(u64::MAX));
    let selection = match flags.content.has_attributes() {
        true => Some(Selection::of(bench, channel, cycle, &subscriptions).await?),
        false => None,
    };
    let admin = connect::admin(&bench.common)?;
    let proxies = create_proxies(&admin, channel, &subscriptions).await?;
    let mut passed = 0;
    let settle = async |outcomes: &[Outcome]| {
        let Some(selection) = &selection else { return Ok(()) };
        passed = outcomes.iter().map(|outcome| selection.among(outcome.latencies.len())).sum();
        // After an error it is not known which events were accepted.
        if outcomes.iter().all(|outcome| outcome.errors == 0) {
            let reports = until_settled(&admin, (channel, &proxies), passed, &mut || ()).await?;
            passed = reports.iter().map(|report| report.pending).sum();
        }
        Ok(())
    };
    let figures = timed(bench, flags, loops, settle).await;
    for some in proxies.chunks(PROXIES_AT_ONCE) {
        try_join_all(some.iter().map(|proxy| admin.remove_proxy(channel, proxy))).await?;
    }
    Ok(Figures { passed: flags.content.filter.as_ref().map(|_| passed), ..figures? })
}

/// Runs the loops and then `finish`, and measures both.
pub async fn timed(
    bench: &BenchCluster,
    flags: &BenchSupply,
    loops: Vec<Loop>,
    finish: impl AsyncFnOnce(&[Outcome]) -> Result<(), Failure>,
) -> Result<Figures, Failure> {
    let length = &flags.length;
    let (bar, meter, started) = (progress(length.count), bench.meter(), Instant::now());
    let outcomes = loops::run(loops, &Goal::new(length, None), &bar).await?;
    finish(&outcomes).await?;
    let elapsed = started.elapsed();
    bar.finish_and_clear();
    let costs = meter.map(|meter| meter.stop());
    let Outcome { latencies, errors } = Outcome::sum(&outcomes)?;
    let figures = Figures::of("publish", latencies.len(), elapsed).latencies(&latencies);
    Ok(Figures { errors, kept: Some(flags.kept()), ..figures.costs(costs) })
}

/// An event of each type.
fn typed_events(flags: &BenchSupply) -> Result<Vec<EventBytes>, Failure> {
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

/// The subscription of each of `count` proxies.
pub fn subscriptions(flags: &BenchSupply, count: u64) -> Result<Vec<Subscription>, Failure> {
    let subscription = |number: u64| {
        let pattern = format!("{DOMAIN}::type-{}", number % flags.types.max(1));
        let wanted: Option<TypePattern> =
            flags.pick.then(|| pattern.parse()).transpose().map_err(anyhow::Error::from)?;
        Ok(flags.content.subscription(wanted.into_iter().collect(), number))
    };
    (0..count).map(subscription).collect()
}

/// Creates a durable proxy for each subscription, without clients.
pub async fn create_proxies(
    admin: &connect::Admin,
    channel: &Name,
    subscriptions: &[Subscription],
) -> Result<Vec<Name>, Failure> {
    let mut names = Vec::new();
    for some in subscriptions.chunks(PROXIES_AT_ONCE) {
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
    let qos = Qos::from_iter([(QosKey::INACTIVITY_EXPIRY, Some(expiry))]).to_spec();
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
        let goal = Goal::new(&BenchLength { count: Some(u64::MAX), seconds: None }, None);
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
