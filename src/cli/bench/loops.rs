//! Closed loops: each connection has a fixed number of events in flight, and each answer releases
//! the next.

use std::collections::VecDeque;
use std::sync::{Arc, Once};
use std::time::Instant;

use hdrhistogram::Histogram;
use indicatif::ProgressBar;

use super::figures::{histogram, record};
use super::goal::Goal;
use super::harness::BenchCluster;
use super::http::{self, Endpoint, Templates};
use super::pace::Sender;
use super::publish::open;
use crate::args::BenchSupply;
use crate::client::{AckRange, PublishOutcome, Publisher};
use crate::support::exit::Failure;
use crate::types::{EventBytes, limits};

/// What a loop has published.
pub struct Outcome {
    /// Has a value for each accepted event.
    pub latencies: Histogram<u64>,
    pub errors: u64,
}

impl Outcome {
    pub fn empty() -> Outcome {
        Outcome { latencies: histogram(), errors: 0 }
    }

    /// The outcome of all loops together.
    pub fn sum(outcomes: &[Outcome]) -> Result<Outcome, Failure> {
        let mut sum = Outcome::empty();
        for outcome in outcomes {
            sum.errors += outcome.errors;
            sum.latencies.add(&outcome.latencies).map_err(anyhow::Error::from)?;
        }
        Ok(sum)
    }
}

impl BenchSupply {
    /// The events in flight on each connection.
    pub(super) fn window(&self) -> usize {
        match self.access.is_http() {
            true => self.batch.unwrap_or(1) as usize,
            false => (self.inflight / self.connections.max(1)).clamp(1, limits::LANE_IN_FLIGHT_MAX),
        }
    }
}

/// Opens the connections that publish `events` to the channel of `flags`.
pub async fn connect(
    bench: &BenchCluster,
    flags: &BenchSupply,
    events: &Arc<[EventBytes]>,
) -> Result<Vec<Loop>, Failure> {
    match flags.access.is_http() {
        true => http_loops(bench, flags, events).await,
        false => native_loops(bench, flags, events).await,
    }
}

/// Runs the loops until the goal is reached. The bar counts the answered events.
pub async fn run(
    loops: Vec<Loop>,
    goal: &Arc<Goal>,
    bar: &ProgressBar,
) -> Result<Vec<Outcome>, Failure> {
    let tasks = loops.into_iter().map(|start| start(goal.clone(), bar.clone()));
    Ok(futures::future::try_join_all(tasks).await.map_err(anyhow::Error::from)?)
}

/// A connection that is ready. The call starts its closed loop.
pub type Loop = Box<dyn FnOnce(Arc<Goal>, ProgressBar) -> tokio::task::JoinHandle<Outcome>>;

async fn native_loops(
    bench: &BenchCluster,
    flags: &BenchSupply,
    events: &Arc<[EventBytes]>,
) -> Result<Vec<Loop>, Failure> {
    let (connections, window) = (flags.connections.max(1), flags.window());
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
    flags: &BenchSupply,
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

/// Keeps `window` events in flight until the goal is reached; then waits for the last answers.
pub async fn closed_loop(
    lane: Publisher,
    events: Arc<[EventBytes]>,
    window: usize,
    goal: Arc<Goal>,
    bar: ProgressBar,
) -> Outcome {
    let mut outcome = Outcome::empty();
    // When events were sent: (how many, when), in lane order.
    let mut sent: VecDeque<(u64, Instant)> = VecDeque::new();
    let mut in_flight = 0u64;
    let mut next = events.iter().cycle().cloned();
    loop {
        let more = goal.take(window as u64 - in_flight, in_flight).await;
        if more > 0 {
            if let Some(pace) = &goal.pace {
                pace.sending((Sender::Lane(lane.lane()), lane.next_sequence()));
            }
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
    let mut outcome = Outcome::empty();
    while let count @ 1.. = goal.take(batch, 0).await {
        if let Some(pace) = &goal.pace {
            pace.sending(supplier.position());
        }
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
