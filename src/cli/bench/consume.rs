//! `bench consume`: throughput of consuming a backlog or live events. An event counts once its ack
//! is confirmed.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use super::figures::Figures;
use super::harness::{BenchCluster, consumer, mixed, progress};
use super::http::{Consumer, Endpoint};
use super::publish::{create_proxy, open};
use super::selection::{Selection, until_settled};
use crate::args::{BenchConsume, BenchMode, BenchOrder, BenchTarget, Common};
use crate::client::{Client, Settler, SubscribeOptions, Subscriber};
use crate::support::exit::Failure;
use crate::support::{connect, values};
use crate::types::{
    EventBytes, Level, Name, QosKey, Rejection, Right, Start, Subscription, limits,
};

/// How long one fetch waits for events.
const PULL_WAIT: Duration = Duration::from_millis(500);

/// Measures consuming.
pub async fn run(common: &Common, flags: &BenchConsume) -> Result<Figures, Failure> {
    flags.content.check()?;
    let rights = [Right::Publish, Right::Consume];
    let bench = BenchCluster::with_access(common, &flags.target, flags.access, &rights).await?;
    let (channel, mut options) = (&flags.target.channel, options(flags)?);
    let time_limit = match flags.seconds {
        Some(value) => connect::seconds("--seconds", value)?,
        None => Duration::MAX,
    };
    let events = flags.content.events(mixed(flags.target.size, &flags.order)?)?;
    let subscriptions = std::slice::from_ref(&options.types);
    let selection = Selection::of(&bench, channel, (&events, flags.count), subscriptions).await?;
    let (client, admin) = (bench.client().await?, connect::admin(&bench.common)?);
    // A proxy filters events as they arrive, which must not happen before the timing starts. So
    // another proxy keeps the backlog until the consumer's is created.
    let mut keeper = None;
    if flags.content.has_attributes() && !flags.live {
        keeper = Some(create_proxy(&admin, channel, Start::New, Subscription::default()).await?);
        options.from = Start::Seq(admin.channel(channel).await?.value.last_seq + 1);
    } else {
        // Created before the events, so that it is offered each of them.
        drop(client.puller(channel.clone(), options.clone()).await?);
    }
    let fill = || fill_from(&client, channel, &events, flags.count);
    if !flags.live {
        fill().await?;
    }

    let endpoint = Endpoint::if_chosen(&bench, flags.access).await?;
    let expected = selection.among(flags.count);
    let bar = progress(Some(expected));
    let meter = bench.meter();
    let started = Instant::now();
    if keeper.is_some() {
        drop(client.puller(channel.clone(), options.clone()).await?);
    }
    let tasks = start_consumers(&bench, endpoint.as_ref(), flags, &options, &bar).await?;
    let drained = async {
        let filled = async { if flags.live { fill().await } else { Ok(()) } };
        let consumed = async { Ok(until_confirmed(&bar, expected, &tasks).await) };
        let ((), confirmed) = tokio::try_join!(filled, consumed)?;
        if confirmed == expected && expected < flags.count {
            until_settled(&admin, (channel, options.name.as_slice()), 0, &mut || ()).await?;
        }
        Ok::<u64, Failure>(expected - confirmed)
    };
    let missing = tokio::time::timeout(time_limit, drained).await.unwrap_or(Ok(0))?;
    let (elapsed, confirmed) = (started.elapsed(), bar.position().min(flags.count));
    tasks.iter().for_each(|task| task.abort());
    bar.finish_and_clear();
    let used = meter.map(|meter| meter.stop());
    let (mut settled, mut passed) = (confirmed, None);
    if flags.content.filter.is_some() {
        let proxies = admin.channel(channel).await?.value.proxies;
        let ours = proxies.iter().find(|proxy| Some(&proxy.name) == options.name.as_ref());
        (settled, passed) = (confirmed + ours.map_or(0, |proxy| proxy.filtered), Some(confirmed));
    }
    if let Some(keeper) = keeper {
        admin.remove_proxy(channel, &keeper).await?;
    }
    Ok(Figures { errors: missing, passed, ..Figures::of("consume", settled, elapsed).costs(used) })
}

/// The options of the consumer.
fn options(flags: &BenchConsume) -> Result<SubscribeOptions, Failure> {
    let in_flight = flags.inflight.map(|most| u64::from(most.clamp(1, limits::CREDIT_EVENTS_MAX)));
    let changes = values::with_flags(&flags.order.qos, [(QosKey::MAX_IN_FLIGHT, in_flight)]);
    Ok(SubscribeOptions {
        from: Start::New,
        types: flags.content.subscription(Subscription::default(), 0),
        credit_events: limits::CREDIT_EVENTS_MAX,
        credit_bytes: limits::CREDIT_BYTES_MAX,
        ..consumer(values::qos(Level::Proxy, &changes)?)?
    })
}

/// Starts a task for each connection, over HTTP if there is an `endpoint`.
async fn start_consumers(
    bench: &BenchCluster,
    endpoint: Option<&Endpoint>,
    flags: &BenchConsume,
    options: &SubscribeOptions,
    bar: &ProgressBar,
) -> Result<Vec<tokio::task::JoinHandle<anyhow::Result<()>>>, Failure> {
    let mut tasks = Vec::new();
    if let (Some(endpoint), Some(proxy)) = (endpoint, &options.name) {
        for _ in 0..flags.connections.max(1) {
            let consumer = Consumer::connect(endpoint, &flags.target.channel, proxy).await?;
            let bar = bar.clone();
            let consuming = consumer.run(flags.batch, move |count| bar.inc(count), |_| ());
            tasks.push(tokio::spawn(async {
                consuming
                    .await
                    .inspect_err(|error| eprintln!("note: a request has failed: {error:#}"))
            }));
        }
        return Ok(tasks);
    }
    for _ in 0..flags.connections.max(1) {
        let (client, channel) = (bench.client().await?, flags.target.channel.clone());
        let (options, bar) = (options.clone(), bar.clone());
        let (mode, batch) = (flags.mode, flags.batch);
        tasks.push(tokio::spawn(async move {
            match mode {
                BenchMode::Push => push(client.subscribe(channel, options).await?, bar).await?,
                BenchMode::Pull => pull(client, channel, options, batch, bar).await?,
            }
            Ok(())
        }));
    }
    Ok(tasks)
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
    fill_from(client, &target.channel, &mixed(target.size, order)?, count).await
}

/// Puts `count` events into the channel, cycling through `events`.
pub async fn fill_from(
    client: &Client,
    channel: &Name,
    events: &[EventBytes],
    count: u64,
) -> Result<(), Failure> {
    fill_each(client, channel, &mut events.iter().cycle().cloned(), count).await
}

/// Puts the first `count` of `events` into the channel.
pub async fn fill_each(
    client: &Client,
    channel: &Name,
    events: &mut (dyn Iterator<Item = EventBytes> + Send),
    count: u64,
) -> Result<(), Failure> {
    let lane = open(client, channel, limits::LANE_IN_FLIGHT_MAX).await?;
    let supply = lane.publish_many(events.take(count as usize));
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

/// Like [`push`], but fetches up to `batch` events at a time.
pub async fn pull(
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
