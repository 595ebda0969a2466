//! `bench keys`: what an index of keys costs, and how quickly it is built, read and used to erase.
//! `job_history` has the rows about the ids of jobs, which are in the same index.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use futures::FutureExt;
use futures::future::try_join_all;

use super::backlog::restart_leader;
use super::consume::fill_each;
use super::harness::BenchCluster;
use super::job_history;
use super::ratios::{BODY_BYTES, Comparison, Plan, against_limit, expect, millis};
use crate::args::{BenchKeys, Common, KeysRow};
use crate::client::{AdminError, Client, Transaction};
use crate::server::storage::KEYS_DIR;
use crate::support::connect;
use crate::support::exit::{Exit, Failure};
use crate::types::unstable::FOREVER;
use crate::types::{Code, Event, EventBytes, Name, QosKey};
use crate::wire::admin::{Erasure, KeyQuery, Target};

const HISTORY_EVENTS: u64 = 5_000_000;
const HISTORY_BODY_BYTES: usize = 32;
const EVENTS_PER_KEY: u64 = 10;
/// So many keys are listed, each with so many events that are spread evenly over the history.
const LISTED_KEYS: u64 = 20;
const LISTED_EVENTS: u64 = 20;
/// The events of the key that is erased, which are spread in the same way.
const ERASED_EVENTS: u64 = 100;
const PUBLISHED_EVENTS: u64 = 1_000_000;
const TRANSACTIONS: u64 = 50_000;
const WRITERS: u64 = 64;
const CHECK_EVERY: Duration = Duration::from_millis(50);
const BUILT_WITHIN: Duration = Duration::from_secs(3600);

/// Runs the comparisons and prints them.
pub async fn run(common: &Common, flags: &BenchKeys) -> Result<Exit, Failure> {
    let plan = Plan::new("keys", common, flags.spawn, flags.rounds, flags.scale)?;
    let measure = async |row| {
        let comparisons = match row {
            KeysRow::History => history(&plan).boxed_local(),
            KeysRow::Publish => publish_rate(&plan).boxed_local(),
            KeysRow::Expect => transaction_rate(&plan).boxed_local(),
            KeysRow::Ids => job_history::lookups(&plan).boxed_local(),
            KeysRow::Jobs => job_history::rate(&plan).boxed_local(),
        };
        comparisons.await
    };
    plan.run(&flags.rows, None, measure).await
}

async fn history(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let count = plan.scaled(HISTORY_EVENTS).max(ERASED_EVENTS * (LISTED_KEYS + 1));
    let mut bench = start(plan, false).await?;
    let key_of = |number: u64| match (
        scattered(number, count, LISTED_EVENTS),
        scattered(number, count, ERASED_EVENTS),
    ) {
        (Some(key @ ..LISTED_KEYS), _) => format!("listed-{key}"),
        (_, Some(LISTED_KEYS)) => "erased".into(),
        _ => fastrand::u64(..count / EVENTS_PER_KEY).to_string(),
    };
    let mut events = (0..count).filter_map(|number| keyed(key_of(number), HISTORY_BODY_BYTES).ok());
    fill_each(&bench.client().await?, &Name::default_channel(), &mut events, count).await?;

    let memory =
        |bench: &BenchCluster| bench.resident().into_iter().max().unwrap_or(0) as f64 / 1e6;
    let memory_before = memory(&bench);
    let began = Instant::now();
    set(&bench, QosKey::INDEX_KEYS, 1).await?;
    await_index(&bench).await?;
    let build_rate = count as f64 / began.elapsed().as_secs_f64();
    let mut list_ms = Vec::new();
    let admin = connect::admin(&bench.common)?;
    for key in 0..LISTED_KEYS {
        let began = Instant::now();
        let listed = admin
            .key_events(&Name::default_channel(), &KeyQuery::new(format!("listed-{key}")))
            .await?;
        list_ms.push(millis(began.elapsed()));
        expect("listed", listed.value.page.events.len() as u64, LISTED_EVENTS)?;
    }
    let memory_after = memory(&bench);
    let nodes = bench.cluster.iter().flat_map(|cluster| &cluster.nodes);
    let disk_bytes =
        nodes.map(|node| bytes_below(&node.data_dir.join(KEYS_DIR))).max().unwrap_or(0);

    let began = Instant::now();
    restart_leader(&mut bench).await?;
    await_index(&bench).await?;
    let ready_ms = millis(began.elapsed());
    let began = Instant::now();
    let erasure = Erasure::Key("erased".into());
    let erased = connect::admin(&bench.common)?
        .erase_events(&Name::default_channel(), &erasure, false)
        .await?;
    expect("erased", erased.value.erased, ERASED_EVENTS)?;
    let erase_ms = millis(began.elapsed());
    Ok(vec![
        Comparison::new(
            ("build", "events/s", "at least 1"),
            ["aim", "built"],
            [vec![100_000.0], vec![build_rate]],
        ),
        Comparison::new(
            ("memory", "MB", ""),
            ["without an index", "with it"],
            [vec![memory_before], vec![memory_after]],
        ),
        against_limit(
            ("disk", "bytes/event"),
            20.0,
            "index",
            vec![disk_bytes as f64 / count as f64],
        ),
        against_limit(("list", "ms"), 100.0, "20 events", list_ms),
        against_limit(("restart", "ms"), 5000.0, "ready", vec![ready_ms]),
        against_limit(("erase", "ms"), 10_000.0, "100 events", vec![erase_ms]),
    ])
}

/// The position of an event within one of so many equal parts of the history, if it is in one.
fn scattered(number: u64, count: u64, parts: u64) -> Option<u64> {
    let length = count / parts;
    (number < length * parts).then_some(number % length)
}

async fn publish_rate(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let count = plan.scaled(PUBLISHED_EVENTS);
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        let bench = start(plan, side == 1).await?;
        let client = bench.client().await?;
        let mut events = (0..count)
            .filter_map(|_| keyed(fastrand::u64(..=count / EVENTS_PER_KEY), BODY_BYTES).ok());
        let began = Instant::now();
        fill_each(&client, &Name::default_channel(), &mut events, count).await?;
        rates[side].push(count as f64 / began.elapsed().as_secs_f64());
    }
    Ok(vec![Comparison::new(("publish", "events/s", "at least 0.85"), ["plain", "indexed"], rates)])
}

async fn transaction_rate(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let each = plan.scaled(TRANSACTIONS).div_ceil(WRITERS);
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        let bench = start(plan, true).await?;
        let client = bench.client().await?;
        let began = Instant::now();
        try_join_all((0..WRITERS).map(|key| write(&client, key, each, side == 1))).await?;
        rates[side].push((each * WRITERS) as f64 / began.elapsed().as_secs_f64());
    }
    Ok(vec![Comparison::new(
        ("expect", "transactions/s", "at least 0.7"),
        ["plain", "expecting"],
        rates,
    )])
}

/// Publishes events of one key, each in a transaction of its own.
async fn write(client: &Client, key: u64, count: u64, expects: bool) -> Result<(), Failure> {
    let event = keyed(key, BODY_BYTES)?;
    let mut version = 0;
    for _ in 0..count {
        let mut transaction = Transaction::new();
        if expects {
            transaction.publish_expecting(Name::default_channel(), event.clone(), version);
        } else {
            transaction.publish(Name::default_channel(), event.clone());
        }
        let committed = client.transact(&transaction).await.map_err(|error| error.rejection)?;
        version = committed.accepted.first().map_or(0, |placed| placed.seq);
    }
    Ok(())
}

/// A new cluster that keeps every event.
pub(super) async fn start(plan: &Plan<'_>, has_index: bool) -> Result<BenchCluster, Failure> {
    let bench = BenchCluster::new(plan.common, &plan.target(BODY_BYTES)).await?;
    let channel = Target::Channel { channel: Name::default_channel() };
    connect::admin(&bench.common)?
        .change_qos(&channel, &super::harness::retention(FOREVER))
        .await?;
    set(&bench, QosKey::INDEX_KEYS, has_index.into()).await?;
    Ok(bench)
}

pub(super) async fn set(bench: &BenchCluster, key: QosKey, value: i64) -> Result<(), Failure> {
    let channel = Target::Channel { channel: Name::default_channel() };
    connect::admin(&bench.common)?
        .accepting_losses()
        .change_qos(&channel, &[(key, Some(value))])
        .await?;
    Ok(())
}

/// Waits until the leader answers lookups, and no node builds its index.
async fn await_index(bench: &BenchCluster) -> Result<(), Failure> {
    let admin = connect::admin(&bench.common)?;
    let deadline = Instant::now() + BUILT_WITHIN;
    while Instant::now() < deadline {
        match admin.key_events(&Name::default_channel(), &KeyQuery::new("none")).await {
            Ok(_) => return await_indexes(bench).await,
            Err(AdminError::Refused(why)) if why.code != Code::Overloaded => return Err(why.into()),
            _ => tokio::time::sleep(CHECK_EVERY).await,
        }
    }
    Err(anyhow!("the index was not built within {BUILT_WITHIN:?}").into())
}

/// Waits until no node builds an index.
pub(super) async fn await_indexes(bench: &BenchCluster) -> Result<(), Failure> {
    let admin = connect::admin(&bench.common)?;
    let deadline = Instant::now() + BUILT_WITHIN;
    while !admin.status_report(false).await?.value.key_index_builds.is_empty() {
        if Instant::now() >= deadline {
            return Err(anyhow!("an index was not built within {BUILT_WITHIN:?}").into());
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
    Ok(())
}

fn keyed(key: impl ToString, size: usize) -> Result<EventBytes, Failure> {
    Event::of_body(vec![b'x'; size])
        .with_key(key)
        .encode()
        .map_err(|error| Failure::usage(error.to_string()))
}

/// Files may vanish meanwhile.
fn bytes_below(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes_below(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}
