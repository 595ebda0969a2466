//! `bench history`: fills a channel that keeps a week of events, kills and restarts the leader, and
//! replays the history from its start while another channel has a steady load.

use std::ops::Range;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use hdrhistogram::Histogram;

use super::backlog::{Drained, drain, own_cluster, restart_leader, whole_credit};
use super::consume::fill_each;
use super::details::History;
use super::figures::Figures;
use super::harness::{BenchCluster, event, on_own_thread, progress};
use super::publish::open;
use super::spread::create_channels;
use super::steady::SteadyLoad;
use crate::args::{BenchHistory, BenchTarget, Common};
use crate::client::{Client, Publisher, SubscribeOptions};
use crate::server::storage::{EVENTS_DIR, is_snapshot};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{Event, EventBytes, Name, Start, limits};
use crate::wire::admin::Target;

/// The `retention` of a history.
pub const WEEK_MS: i64 = 7 * 86_400_000;
/// The history is published in this many parts. Each ends with its single events.
const PARTS: u64 = 10;
/// One in this many events is published singly.
const SINGLE_ONE_IN: u64 = 10;
/// The lanes that publish single events, each with one in flight.
const SINGLE_LANES: usize = 256;
const TYPES: u64 = 20;
const KEYS: u64 = 100_000;
/// Events per second on the other channel.
const OTHER_RATE: u64 = 1000;

/// Builds up a history and replays it, on a cluster of its own.
pub async fn run(common: &Common, flags: &BenchHistory) -> Result<Figures, Failure> {
    let (target, count) = (&flags.target, flags.count);
    let settings = flags.memory.map(|size| format!("memory_bytes_max = {}\n", size.0));
    let mut bench = own_cluster(common, target, "history", &settings.unwrap_or_default()).await?;
    let (admin, mut others) = (connect::admin(&bench.common)?, Vec::new());
    let channel = Target::Channel { channel: target.channel.clone() };
    admin.accepting_losses().change_qos(&channel, &super::harness::retention(WEEK_MS)).await?;
    create_channels(&admin, 1, &mut others).await?;

    let (meter, started, mut history) = (bench.meter(), Instant::now(), History::default());
    fill(&bench, flags, &mut history).await?;
    let figures = Figures::of("history", count, started.elapsed());
    let figures = figures.costs(meter.map(|meter| meter.stop()));
    history.snapshot_bytes = largest_snapshot(&bench).map_err(anyhow::Error::from)?;
    (history.ready_ms, history.caught_up_ms) = restart_leader(&mut bench).await?;

    let supplier = bench.client().await?;
    let lane = open(&supplier, &others[0], limits::LANE_IN_FLIGHT_MAX).await?;
    let steady = SteadyLoad::start(lane, OTHER_RATE, event(target.size)?);
    let time = Duration::from_secs_f64(flags.seconds.clamp(0.1, 3600.0));
    // The snapshots that follow the restart would raise the baseline, and so flatter the ratio.
    steady.over(time).await;
    tokio::time::sleep(time).await;
    let before = steady.take_all().await;
    let (load, channel) = (bench.load.clone(), target.channel.clone());
    let drained = on_own_thread(move || Box::pin(replay(load, channel, count))).await?;
    let during = steady.take_all().await;

    let p99_ms = |histogram: &Histogram<u64>| histogram.value_at_quantile(0.99) as f64 / 1000.0;
    (history.before_p99_ms, history.during_p99_ms) = (p99_ms(&before), p99_ms(&during));
    history.p99_ratio = history.during_p99_ms / history.before_p99_ms.max(f64::EPSILON);
    (history.replay_rate, history.memory_replayed_bytes) = (drained.rate, memory(&bench));
    Ok(Figures { errors: drained.errors + steady.stop(), history: Some(history), ..figures })
}

/// Reads the history with a new proxy.
async fn replay(load: Common, channel: Name, count: u64) -> Result<Drained, Failure> {
    let name = Name::new("replay").map_err(anyhow::Error::from)?;
    let options = SubscribeOptions { from: Start::All, ..whole_credit(name) };
    let client = connect::client(&load).await?;
    drain(&mut client.subscribe(channel, options).await?, count, None).await
}

/// Publishes the history, and records the rates and the memory.
async fn fill(
    bench: &BenchCluster,
    BenchHistory { target, count, .. }: &BenchHistory,
    history: &mut History,
) -> Result<(), Failure> {
    let client = bench.client().await?;
    let lanes = try_join_all((0..SINGLE_LANES).map(|_| open(&client, &target.channel, 1))).await?;
    let bar = progress(Some(*count));
    let (mut batched, mut batched_time, mut single_time) = (0, Duration::ZERO, Duration::ZERO);
    for part in 0..PARTS {
        let (first, end) = (count * part / PARTS, count * (part + 1) / PARTS);
        let singles = end - (end - first) / SINGLE_ONE_IN;
        let began = Instant::now();
        publish_batches(&client, target, first..singles).await?;
        let between = Instant::now();
        publish_singly(&lanes, target.size, singles..end).await?;
        batched += singles - first;
        batched_time += between - began;
        single_time += between.elapsed();
        bar.inc(end - first);
        if part + 1 == PARTS / 2 {
            history.memory_half_bytes = memory(bench);
        }
    }
    bar.finish_and_clear();
    let rate = |events: u64, time: Duration| events as f64 / time.as_secs_f64().max(f64::EPSILON);
    history.batch_rate = rate(batched, batched_time);
    history.single_rate = rate(count - batched, single_time);
    history.memory_end_bytes = memory(bench);
    let growth = history.memory_end_bytes as f64 - history.memory_half_bytes as f64;
    history.bytes_per_further_event = growth / (count - count / 2) as f64;
    Ok(())
}

async fn publish_batches(
    client: &Client,
    target: &BenchTarget,
    numbers: Range<u64>,
) -> Result<(), Failure> {
    // No event is larger than this one, so all can be encoded if it can.
    varied(u64::MAX, target.size)?;
    let count = numbers.end - numbers.start;
    let mut events = numbers.filter_map(|number| varied(number, target.size).ok());
    fill_each(client, &target.channel, &mut events, count).await
}

async fn publish_singly(
    lanes: &[Publisher],
    size: usize,
    numbers: Range<u64>,
) -> Result<(), Failure> {
    let supply = async |(at, lane): (usize, &Publisher)| {
        for number in numbers.clone().skip(at).step_by(lanes.len()) {
            let published = lane.publish_encoded(varied(number, size)?).await;
            published.map_err(|error| error.rejection().clone())?;
        }
        Ok::<(), Failure>(())
    };
    try_join_all(lanes.iter().enumerate().map(supply)).await.map(drop)
}

/// An event with this id. Its type and key follow no cycle, which the node's records would compress.
fn varied(id: u64, size: usize) -> Result<EventBytes, Failure> {
    let event = Event::of_body(vec![b'x'; size])
        .with_type(format!("type.{}", fastrand::u64(..TYPES)))
        .with_key(fastrand::u64(..KEYS))
        .with_id(id);
    event.encode().map_err(|error| Failure::usage(error.to_string()))
}

/// The resident memory of the largest node.
fn memory(bench: &BenchCluster) -> u64 {
    bench.resident().into_iter().max().unwrap_or(0)
}

/// The size of the largest snapshot file of any node, or 0 if there is none.
fn largest_snapshot(bench: &BenchCluster) -> std::io::Result<u64> {
    let mut largest = 0;
    for node in bench.cluster.iter().flat_map(|cluster| &cluster.nodes) {
        for entry in std::fs::read_dir(node.data_dir.join(EVENTS_DIR))? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(is_snapshot) {
                // The node may have deleted it meanwhile.
                largest = largest.max(entry.metadata().map_or(0, |file| file.len()));
            }
        }
    }
    Ok(largest)
}
