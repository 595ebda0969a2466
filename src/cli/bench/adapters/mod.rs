//! `bench adapters`: HTTP, QUIC, RPC and webhooks, as ratios to the native client. Both sides of a
//! comparison share one cluster.

mod waiting;
mod webhook;

use std::time::Instant;

use futures::FutureExt;
use indicatif::ProgressBar;

use super::consume::{pull, until_confirmed};
use super::harness::{BenchCluster, event};
use super::http::{Consumer, Endpoint};
use super::publish::{self, create_proxy};
use super::ratios::{BODY_BYTES, Backlog, Comparison, Plan, expect};
use crate::args::{AdapterRow, BenchAccess, BenchAdapters, BenchSupply, Common, Via};
use crate::client::SubscribeOptions;
use crate::support::connect;
use crate::support::exit::{Exit, Failure};
use crate::types::{Start, Subscription, limits};

/// The events of one turn: published one at a time, published in bulk, and consumed.
const SINGLE: u64 = 60_000;
const PUBLISHED: u64 = 150_000;
const CONSUMED: u64 = 300_000;
/// The events of one pull.
const PULLED: u32 = 500;
const NATIVE_AND_HTTP: [&str; 2] = ["native", "HTTP"];

/// How events are published.
#[derive(Clone, Copy)]
struct Load {
    is_http: bool,
    connections: usize,
    /// Unanswered events on each connection.
    window: usize,
}

const NATIVE_SINGLE: Load = Load { is_http: false, connections: 256, window: 1 };
const NATIVE_BULK: Load = Load { is_http: false, connections: 4, window: 128 };
const HTTP_SINGLE: Load = Load { is_http: true, ..NATIVE_SINGLE };
const HTTP_BATCHES: Load = Load { is_http: true, connections: 5, window: 100 };

/// Runs the comparisons and prints them.
pub async fn run(common: &Common, flags: &BenchAdapters) -> Result<Exit, Failure> {
    let plan = Plan::new("adapters", common, flags.spawn, flags.rounds, flags.scale)?;
    let measure = async |row| {
        let comparisons = match row {
            AdapterRow::HttpSingle => {
                let row = ("http_single", "events/s", "at least 0.5");
                http_publish(&plan, row, [NATIVE_SINGLE, HTTP_SINGLE], SINGLE).boxed_local()
            }
            AdapterRow::HttpBatch => {
                let row = ("http_batch", "events/s", "at least 0.4");
                http_publish(&plan, row, [NATIVE_BULK, HTTP_BATCHES], PUBLISHED).boxed_local()
            }
            AdapterRow::HttpPull => http_pull(&plan).boxed_local(),
            AdapterRow::Quic => {
                let names = ["quic_publish", "quic_consume"];
                stream(&plan, Via::Quic, names, ["TLS", "QUIC"]).boxed_local()
            }
            AdapterRow::Rpc => {
                let names = ["rpc_publish", "rpc_consume"];
                stream(&plan, Via::Rpc, names, ["TCP", "RPC"]).boxed_local()
            }
            AdapterRow::Webhook => webhook::measure(&plan).boxed_local(),
            AdapterRow::Polls => waiting::measure(&plan, waiting::Kind::Poll).boxed_local(),
            AdapterRow::Streams => waiting::measure(&plan, waiting::Kind::Stream).boxed_local(),
        };
        comparisons.await
    };
    plan.run(&flags.rows, None, measure).await
}

async fn http_publish(
    plan: &Plan<'_>,
    row: (&'static str, &'static str, &'static str),
    loads: [Load; 2],
    count: u64,
) -> Result<Vec<Comparison>, Failure> {
    let bench = BenchCluster::new(plan.common, &plan.target(BODY_BYTES)).await?;
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        rates[side].push(publish_rate(plan, &bench, loads[side], count).await?);
    }
    Ok(vec![Comparison::new(row, NATIVE_AND_HTTP, rates)])
}

async fn http_pull(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let bench = BenchCluster::new(plan.common, &plan.target(BODY_BYTES)).await?;
    let backlog = Backlog::fill(bench, &[event(BODY_BYTES)?], plan.scaled(CONSUMED)).await?;
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        rates[side].push(pull_rate(&backlog, side == 1).await?);
    }
    Ok(vec![Comparison::new(("http_pull", "events/s", "at least 0.3"), NATIVE_AND_HTTP, rates)])
}

/// Publishes and consumes at the client port, and through the adapter `via`.
async fn stream(
    plan: &Plan<'_>,
    via: Via,
    names: [&'static str; 2],
    labels: [&str; 2],
) -> Result<Vec<Comparison>, Failure> {
    let (adapter, cluster) = BenchAccess::via(via).spawn(plan.common, plan.nodes, "").await?;
    let sides = [Common { servers: cluster.servers(), ..adapter.clone() }, adapter];
    let [common, load] = sides.clone();
    let bench = BenchCluster { common, load, cluster: Some(cluster) };
    let mut backlog = Backlog::fill(bench, &[event(BODY_BYTES)?], plan.scaled(CONSUMED)).await?;
    let (mut published, mut consumed) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for side in plan.turns() {
        backlog.bench.load = sides[side].clone();
        consumed[side].push(backlog.consume(None).await?);
    }
    for side in plan.turns() {
        backlog.bench.load = sides[side].clone();
        published[side].push(publish_rate(plan, &backlog.bench, NATIVE_BULK, PUBLISHED).await?);
    }
    let row = |(name, rates)| Comparison::new((name, "events/s", "at least 0.5"), labels, rates);
    Ok(names.into_iter().zip([published, consumed]).map(row).collect())
}

/// Publishes `count` events, multiplied by `--scale`. Returns events per second.
async fn publish_rate(
    plan: &Plan<'_>,
    bench: &BenchCluster,
    Load { is_http, connections, window }: Load,
    count: u64,
) -> Result<f64, Failure> {
    let count = plan.scaled(count);
    let flags = BenchSupply {
        access: if is_http { BenchAccess::via(Via::Http) } else { BenchAccess::default() },
        connections,
        inflight: connections * window,
        batch: is_http.then_some(window as u64),
        ..plan.supply(count)
    };
    let figures = publish::measure(bench, &flags).await?;
    expect("accepted", figures.events, count)?;
    Ok(figures.rate)
}

/// Pulls and acknowledges the whole backlog with a new proxy. Returns events per second.
async fn pull_rate(backlog: &Backlog, is_http: bool) -> Result<f64, Failure> {
    let Backlog { bench, channel, count } = backlog;
    let admin = connect::admin(&bench.common)?;
    let proxy = create_proxy(&admin, channel, Start::All, Subscription::default()).await?;
    let (client, bar) = (bench.client().await?, ProgressBar::hidden());
    let consuming = if is_http {
        let endpoint = Endpoint::of(bench, None).await?;
        let (consumer, bar) = (Consumer::connect(&endpoint, channel, &proxy).await?, bar.clone());
        consumer.run(PULLED, move |count| bar.inc(count), |_| ()).boxed()
    } else {
        let options = SubscribeOptions {
            credit_bytes: limits::CREDIT_BYTES_MAX,
            ..SubscribeOptions::durable(proxy.clone())
        };
        let pulling = pull(client.clone(), channel.clone(), options, PULLED, bar.clone());
        async { Ok(pulling.await?) }.boxed()
    };
    let (started, task) = (Instant::now(), tokio::spawn(consuming));
    let confirmed = until_confirmed(&bar, *count, std::slice::from_ref(&task)).await;
    let elapsed = started.elapsed();
    task.abort();
    task.await.unwrap_or(Ok(()))?;
    client.close();
    expect("consumed", confirmed, *count)?;
    backlog.remove(&proxy).await?;
    Ok(*count as f64 / elapsed.as_secs_f64())
}
