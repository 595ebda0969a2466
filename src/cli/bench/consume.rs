//! `bench consume`: throughput of consuming a backlog or live events. An event counts once its ack
//! is confirmed.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use super::figures::Figures;
use super::harness::{BenchCluster, consumer, mixed, progress};
use super::publish::open;
use crate::cli::args::{BenchConsume, BenchMode, BenchOrder, BenchTarget, Common};
use crate::cli::support::exit::Failure;
use crate::cli::support::{connect, values};
use crate::client::{Client, Settler, SubscribeOptions, Subscriber};
use crate::types::{Level, Name, Property, Rejection, Start, limits};

/// How long one fetch waits for events.
const PULL_WAIT: Duration = Duration::from_millis(500);

/// Measures consuming.
pub async fn run(common: &Common, flags: &BenchConsume) -> Result<Figures, Failure> {
    let bench = BenchCluster::new(common, &flags.target).await?;
    let in_flight = flags.inflight.map(|most| u64::from(most.clamp(1, limits::CREDIT_EVENTS_MAX)));
    let changes = values::with_flags(&flags.order.qos, [(Property::MaxInFlight, in_flight)]);
    let time_limit = match flags.seconds {
        Some(value) => connect::seconds("--seconds", value)?,
        None => Duration::MAX,
    };
    let options = SubscribeOptions {
        from: Start::New,
        credit_events: limits::CREDIT_EVENTS_MAX,
        credit_bytes: limits::CREDIT_BYTES_MAX,
        ..consumer(values::qos(Level::Proxy, &changes)?)?
    };
    let client = bench.client().await?;
    // Created before the events, so that it is offered each of them.
    drop(client.puller(flags.target.channel.clone(), options.clone()).await?);
    let fill = || fill_with(&client, &flags.target, flags.count, &flags.order);
    if !flags.live {
        fill().await?;
    }

    let bar = progress(Some(flags.count));
    let meter = bench.meter();
    let started = Instant::now();
    let mut tasks = Vec::new();
    for _ in 0..flags.connections.max(1) {
        let (client, channel) = (bench.client().await?, flags.target.channel.clone());
        let (options, bar) = (options.clone(), bar.clone());
        let (mode, batch) = (flags.mode, flags.batch);
        tasks.push(tokio::spawn(async move {
            match mode {
                BenchMode::Push => push(client.subscribe(channel, options).await?, bar).await,
                BenchMode::Pull => pull(client, channel, options, batch, bar).await,
            }
        }));
    }
    let filled = async { if flags.live { fill().await } else { Ok(()) } };
    let consumed = async { Ok(until_confirmed(&bar, flags.count, &tasks).await) };
    let drained = async { tokio::try_join!(filled, consumed).map(|((), confirmed)| confirmed) };
    let drained = tokio::time::timeout(time_limit, drained).await;
    let in_time = drained.is_ok();
    let confirmed = drained.unwrap_or_else(|_| Ok(bar.position().min(flags.count)))?;
    let elapsed = started.elapsed();
    tasks.iter().for_each(|task| task.abort());
    bar.finish_and_clear();
    let mut figures = Figures::of("consume", confirmed, elapsed).costs(meter.map(|m| m.stop()));
    figures.errors = if in_time { flags.count - confirmed } else { 0 };
    Ok(figures)
}

/// Puts `count` events into the channel.
pub async fn fill(client: &Client, target: &BenchTarget, count: u64) -> Result<(), Failure> {
    fill_with(client, target, count, &BenchOrder::default()).await
}

/// Like [`fill`], with mixed priorities and timeouts.
pub async fn fill_with(
    client: &Client,
    target: &BenchTarget,
    count: u64,
    order: &BenchOrder,
) -> Result<(), Failure> {
    let lane = open(client, &target.channel, limits::LANE_IN_FLIGHT_MAX).await?;
    let supply =
        lane.publish_many(mixed(target.size, order)?.into_iter().cycle().take(count as usize));
    let answers = async {
        let mut answered = 0;
        while answered < count {
            let Some(ranges) = lane.acks().await else { break };
            answered += ranges.iter().map(|r| u64::from(r.count)).sum::<u64>();
        }
    };
    let (supplied, ()) = tokio::join!(supply, answers);
    supplied.map_err(|error| error.rejection().clone())?;
    Ok(())
}

/// Waits until `count` acks are confirmed, all consumers have ended, or progress stalls.
pub async fn until_confirmed<T>(
    bar: &ProgressBar,
    count: u64,
    tasks: &[tokio::task::JoinHandle<T>],
) -> u64 {
    const STALLED: Duration = Duration::from_secs(30);
    let (mut last, mut since) = (0, Instant::now());
    loop {
        let confirmed = bar.position();
        if confirmed > last {
            (last, since) = (confirmed, Instant::now());
        }
        let over = tasks.iter().all(|task| task.is_finished()) || since.elapsed() > STALLED;
        if confirmed >= count || over {
            return confirmed.min(count);
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Adds confirmed acks to the bar as they come.
fn count_confirmed(settler: Settler, bar: ProgressBar) {
    tokio::spawn(async move {
        let mut known = 0;
        while let Ok(confirmed) = settler.confirmed_beyond(known).await {
            bar.inc(confirmed - known);
            known = confirmed;
        }
    });
}

/// Acknowledges every event; the bar counts the confirmations.
pub async fn push(mut subscriber: Subscriber, bar: ProgressBar) -> Result<(), Rejection> {
    count_confirmed(subscriber.settler(), bar);
    loop {
        let batch = subscriber.next_batch().await?;
        subscriber.ack(&batch.iter().map(|d| d.seq).collect::<Vec<_>>()).await?;
    }
}

async fn pull(
    client: Client,
    channel: Name,
    options: SubscribeOptions,
    batch: u32,
    bar: ProgressBar,
) -> Result<(), Rejection> {
    let mut puller = client.puller(channel, options).await?;
    count_confirmed(puller.settler(), bar);
    loop {
        let events = puller.fetch(batch, PULL_WAIT).await?;
        puller.ack(&events.iter().map(|d| d.seq).collect::<Vec<_>>()).await?;
    }
}
