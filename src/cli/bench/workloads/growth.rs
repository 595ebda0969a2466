//! Whether each item costs more when there are ten times as many: delayed events, ordering keys,
//! users and webhooks.

use std::time::{Duration, SystemTime};

use futures::future::try_join_all;
use futures::{FutureExt, StreamExt, TryStreamExt};
use indicatif::ProgressBar;

use super::{EVENTS, TICK, memory, peak_megabytes};
use crate::args::BenchAccess;
use crate::bench::access::add_user;
use crate::bench::consume::{fill_each, fill_from, push, until_confirmed};
use crate::bench::harness::{BenchCluster, consumer, event, wait_until_healthy};
use crate::bench::http::Receiver;
use crate::bench::ratios::{BODY_BYTES, Comparison, Plan, expect};
use crate::bench::selection::until_settled;
use crate::client::SubscribeOptions;
use crate::server::machine::{USERS_MAX, WEBHOOKS_MAX};
use crate::support::exit::Failure;
use crate::support::{connect, output};
use crate::types::{Event, Header, Name, Qos, QosKey, Right, Value, limits};

const USERS: u64 = USERS_MAX as u64;
const WEBHOOKS: u64 = WEBHOOKS_MAX as u64;
/// The events that each user publishes, and that each webhook posts.
const EVENTS_EACH: u64 = 200;
/// Users that are added and publish concurrently.
const USERS_AT_ONCE: usize = 16;
/// Delayed events start when they would all be in at this many a millisecond, within one second.
const PUBLISHED_PER_MS: u64 = 50;

/// What there is much of.
#[derive(Clone, Copy)]
pub(super) enum Item {
    Delayed,
    Key,
    User,
    Webhook,
}

/// Compares the processor time for each item with that at a tenth of their number.
pub(super) async fn measure(plan: &Plan<'_>, item: Item) -> Result<Vec<Comparison>, Failure> {
    let (name, memory_name, whole) = match item {
        Item::Delayed => ("delayed", "delayed_memory", plan.scaled(EVENTS)),
        Item::Key => ("keys", "keys_memory", plan.scaled(EVENTS)),
        Item::User => ("users", "users_memory", plan.scaled(USERS).min(USERS)),
        Item::Webhook => ("webhooks", "webhooks_memory", plan.scaled(WEBHOOKS).min(WEBHOOKS)),
    };
    let counts = [whole.div_ceil(10), whole];
    let (mut times, mut peaks) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for side in plan.turns() {
        let access = BenchAccess { as_user: matches!(item, Item::User), ..BenchAccess::default() };
        let bench = match item {
            Item::Webhook => Receiver::cluster(plan).await?,
            _ => {
                BenchCluster::with_access(plan.common, &plan.target(BODY_BYTES), access, &[])
                    .await?
            }
        };
        wait_until_healthy(&bench, plan.nodes as usize).await?;
        let (count, meter) = (counts[side], bench.meter());
        let work = match item {
            Item::Delayed => delayed(&bench, count).boxed_local(),
            Item::Key => keys(&bench, count).boxed_local(),
            Item::User => users(&bench, count).boxed_local(),
            Item::Webhook => webhooks(&bench, count).boxed_local(),
        };
        work.await?;
        let cpu = meter.map(|meter| meter.stop().cpu.max(TICK));
        times[side].extend(cpu.map(|cpu| cpu.as_secs_f64() * 1e6 / count as f64));
        peaks[side].extend(peak_megabytes(&bench));
    }
    let labels = counts.map(output::count);
    let labels = labels.each_ref().map(String::as_str);
    let time =
        Comparison::new((name, "µs of processor time for each", "at most 1.3"), labels, times);
    Ok([time].into_iter().chain(memory(memory_name, labels, peaks)).collect())
}

/// Holds `count` events until their start times, which are in no order, and consumes them.
async fn delayed(bench: &BenchCluster, count: u64) -> Result<(), Failure> {
    let start = SystemTime::now() + Duration::from_millis(count / PUBLISHED_PER_MS);
    let first_ms = start.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
    let nth = |n: u64| Event { start_ms: first_ms as u64 + n * 617 % 1000, ..plain() };
    fill_and_drain(bench, Qos::default(), (&nth, count), start).await
}

/// Holds `count` events that each have another ordering key, and consumes them in order by key.
async fn keys(bench: &BenchCluster, count: u64) -> Result<(), Failure> {
    let nth = |n: u64| {
        let variable = vec![("key".into(), Value::Text(format!("key-{n}")))];
        Event { header: Header { variable, ..Header::default() }, ..plain() }
    };
    let qos = Qos::from_iter([(QosKey::ORDER_BY_KEY, Some(1))]);
    fill_and_drain(bench, qos, (&nth, count), SystemTime::UNIX_EPOCH).await
}

fn plain() -> Event {
    Event::of_body(vec![b'x'; BODY_BYTES])
}

/// Publishes `count` events for a proxy with this QoS, and consumes them from `start` on.
async fn fill_and_drain(
    bench: &BenchCluster,
    qos: Qos,
    (nth, count): (&(dyn Fn(u64) -> Event + Sync), u64),
    start: SystemTime,
) -> Result<(), Failure> {
    let options = SubscribeOptions {
        credit_events: limits::CREDIT_EVENTS_MAX,
        credit_bytes: limits::CREDIT_BYTES_MAX,
        ..consumer(qos)?
    };
    let (client, channel, bar) =
        (bench.client().await?, Name::default_channel(), ProgressBar::hidden());
    drop(client.puller(channel.clone(), options.clone()).await?);
    fill_each(&client, &channel, &mut (0..).filter_map(|n| nth(n).encode().ok()), count).await?;
    let tasks = [tokio::spawn(push(client.subscribe(channel, options).await?, bar.clone()))];
    tokio::time::sleep(start.duration_since(SystemTime::now()).unwrap_or_default()).await;
    let confirmed = until_confirmed(&bar, count, &tasks).await;
    client.close();
    expect("consumed", confirmed, count)
}

/// Adds users until there are `count`. Each publishes, and stays connected.
async fn users(bench: &BenchCluster, count: u64) -> Result<(), Failure> {
    let (channel, events) = (Name::default_channel(), [event(BODY_BYTES)?]);
    let Some(cluster) = &bench.cluster else { return Ok(()) };
    let one = async |number: u64| {
        let name = format!("user-{number}");
        let user = add_user(&bench.common, cluster, &name, &channel, &[Right::Publish]).await?;
        let client = connect::client(&user).await?;
        fill_from(&client, &channel, &events, EVENTS_EACH).await.map(|()| client)
    };
    // The cluster began with one user.
    let each = futures::stream::iter(1..count.max(2)).map(&one).buffer_unordered(USERS_AT_ONCE);
    each.try_collect::<Vec<_>>().await.map(drop)
}

/// Creates `count` webhooks on one channel, and has each post the same events.
async fn webhooks(bench: &BenchCluster, count: u64) -> Result<(), Failure> {
    let (receiver, admin) = (Receiver::start().await?, connect::admin(&bench.common)?);
    let (channel, mut names) = (Name::default_channel(), Vec::new());
    for some in Vec::from_iter(0..count).chunks(limits::ADMIN_REQUESTS_MAX) {
        let each = some.iter().map(|number| receiver.add_webhook(&admin, &channel, *number));
        names.extend(try_join_all(each).await?);
    }
    fill_from(&bench.client().await?, &channel, &[event(BODY_BYTES)?], EVENTS_EACH).await?;
    until_settled(&admin, (&channel, &names), 0, &mut || ()).await?;
    expect("received", receiver.take_count(), count * EVENTS_EACH)
}
