//! `bench security`: the cost of TLS and of permissions, as ratios.

use futures::FutureExt;

use super::access::add_user;
use super::failover::kill_once;
use super::harness::{BenchCluster, event};
use super::publish;
use super::ratios::{BODY_BYTES, Backlog, Comparison, Plan, expect, millis};
use crate::args::{BenchAccess, BenchSecurity, Common, SecurityRow, Via};
use crate::client::LaneChoice;
use crate::support::exit::{Exit, Failure};
use crate::types::{Name, Right};

/// The events of one turn.
const PUBLISHED: u64 = 150_000;
const CONSUMED: u64 = 500_000;
const PLAIN_AND_TLS: [&str; 2] = ["plain", "TLS"];
const ROOT_AND_USER: [&str; 2] = ["root", "user"];
const AS_USER: BenchAccess = BenchAccess { via: None, http_port: None, as_user: true };

/// Runs the comparisons and prints them.
pub async fn run(common: &Common, flags: &BenchSecurity) -> Result<Exit, Failure> {
    let plan = Plan::new("security", common, flags.spawn, flags.rounds, flags.scale)?;
    let measure = async |row| {
        let comparison = match row {
            SecurityRow::TlsPublish => tls_publish(&plan).boxed_local(),
            SecurityRow::TlsFailover => tls_failover(&plan).boxed_local(),
            SecurityRow::UserPublish => user_publish(&plan).boxed_local(),
            SecurityRow::UserConsume => user_consume(&plan).boxed_local(),
        };
        Ok(vec![comparison.await?])
    };
    plan.run(&flags.rows, Some(SecurityRow::TlsFailover), measure).await
}

async fn tls_publish(plan: &Plan<'_>) -> Result<Comparison, Failure> {
    let benches = plain_and_tls(plan).await?;
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        rates[side].push(publish_rate(plan, &benches[side]).await?);
    }
    Ok(Comparison::new(("tls_publish", "events/s", "at least 0.75"), PLAIN_AND_TLS, rates))
}

async fn tls_failover(plan: &Plan<'_>) -> Result<Comparison, Failure> {
    let (mut benches, event) = (plain_and_tls(plan).await?, event(BODY_BYTES)?);
    let mut lanes = Vec::new();
    for bench in &benches {
        let client = bench.client().await?;
        lanes.push(client.publisher(Name::default_channel(), LaneChoice::Fresh).await?);
    }
    let mut times = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        times[side].push(millis(kill_once(&mut benches[side], &lanes[side], &event).await?));
    }
    Ok(Comparison::new(("tls_failover", "ms", "at most 2"), PLAIN_AND_TLS, times))
}

/// Root and the user share one cluster, because two clusters differ by more than the aim allows.
async fn user_publish(plan: &Plan<'_>) -> Result<Comparison, Failure> {
    let mut bench = start(plan, AS_USER, &[Right::Publish]).await?;
    let callers = [bench.common.clone(), bench.load.clone()];
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        bench.load = callers[side].clone();
        rates[side].push(publish_rate(plan, &bench).await?);
    }
    Ok(Comparison::new(("user_publish", "events/s", "at least 0.97"), ROOT_AND_USER, rates))
}

async fn user_consume(plan: &Plan<'_>) -> Result<Comparison, Failure> {
    let (root, cluster) = AS_USER.spawn(plan.common, plan.nodes, "").await?;
    let user = add_user(&root, &cluster, "bench", &Backlog::channel()?, &[Right::Consume]).await?;
    let bench = BenchCluster { common: root.clone(), load: user.clone(), cluster: Some(cluster) };
    let mut backlog = Backlog::fill(bench, &[event(BODY_BYTES)?], plan.scaled(CONSUMED)).await?;
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        backlog.bench.load = [&root, &user][side].clone();
        rates[side].push(backlog.consume(None).await?);
    }
    Ok(Comparison::new(("user_consume", "events/s", "at least 0.97"), ROOT_AND_USER, rates))
}

async fn plain_and_tls(plan: &Plan<'_>) -> Result<[BenchCluster; 2], Failure> {
    let via = BenchAccess::via;
    Ok([start(plan, via(Via::Tcp), &[]).await?, start(plan, via(Via::Tls), &[]).await?])
}

async fn start(
    plan: &Plan<'_>,
    access: BenchAccess,
    rights: &[Right],
) -> Result<BenchCluster, Failure> {
    BenchCluster::with_access(plan.common, &plan.target(BODY_BYTES), access, rights).await
}

/// Publishes at full load. Returns events per second.
async fn publish_rate(plan: &Plan<'_>, bench: &BenchCluster) -> Result<f64, Failure> {
    let count = plan.scaled(PUBLISHED);
    let figures = publish::measure(bench, &plan.supply(count)).await?;
    expect("accepted", figures.events, count)?;
    Ok(figures.rate)
}
