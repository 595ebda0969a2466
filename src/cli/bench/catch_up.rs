//! `bench catch-up`: a follower that was down until the log was purged receives a snapshot under
//! steady load. Measures the time, the bytes sent, and the effect on publish latency.

use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use super::consume::fill;
use super::details::CatchUp;
use super::figures::Figures;
use super::harness::{BenchCluster, event, progress, wait_until_healthy};
use super::publish::open;
use super::steady::SteadyLoad;
use crate::args::{BenchCatchUp, BenchTarget, Common};
use crate::client::SubscribeOptions;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{Name, Start, limits};
use crate::wire::admin::{ClusterStatus, NodeReport};

/// The default number of nodes.
const NODES: u64 = 3;
/// How long the node may take to catch up.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(600);
/// The follower has caught up when it is at most this many entries behind.
const BEHIND_MAX: u64 = 100;
const POLL_EVERY: Duration = Duration::from_millis(50);
/// The cluster is quiet when it has built no snapshot for this long.
const QUIET_FOR: Duration = Duration::from_secs(6);
/// The longest wait for the cluster to become quiet.
const QUIET_WITHIN: Duration = Duration::from_secs(30);

/// Measures a catch-up on a cluster of its own.
pub async fn run(common: &Common, flags: &BenchCatchUp) -> Result<Figures, Failure> {
    if flags.target.spawn.is_none() && !common.servers.is_empty() {
        return Err(Failure::usage(
            "bench catch-up kills a node, so it needs its own cluster: use --spawn 3",
        ));
    }
    let nodes = flags.target.spawn.unwrap_or(NODES);
    if nodes < 3 {
        return Err(Failure::usage("catch-up needs --spawn 3 or more, to lose one node"));
    }
    let target = BenchTarget { spawn: Some(nodes), ..flags.target.clone() };
    let mut bench = BenchCluster::new(common, &target).await?;
    let client = bench.client().await?;
    let idle = Name::new("idle").map_err(|e| Failure::usage(e.to_string()))?;
    let options = SubscribeOptions { from: Start::New, ..SubscribeOptions::durable(idle) };
    drop(client.puller(target.channel.clone(), options).await?);

    let leader = wait_until_healthy(&bench, nodes as usize).await?;
    let follower = kill_follower(&mut bench, leader).await?;
    let bar = progress(None);
    fill(&client, &target, flags.pending).await?;
    wait_for_snapshots(&bench, leader).await?;
    let lane = open(&client, &target.channel, limits::LANE_IN_FLIGHT_MAX).await?;
    let steady = SteadyLoad::start(lane, flags.rate.max(1), event(target.size)?);
    let part = Duration::from_secs_f64(flags.seconds.clamp(0.1, 3600.0));
    let before = steady.over(part).await;

    let began = Instant::now();
    let meter = bench.meter();
    restart(&mut bench, follower).await?;
    let mut catch_up =
        CatchUp { pending: flags.pending, publish_rate: flags.rate, ..CatchUp::default() };
    until_caught_up(&bench, follower, began, &mut catch_up).await?;
    let during = steady.take();
    let elapsed = began.elapsed();
    let used = meter.map(|meter| meter.stop());
    let after = steady.over(part).await;
    bar.finish_and_clear();

    let ms = |found: &Histogram<u64>, at| found.value_at_quantile(at) as f64 / 1000.0;
    (catch_up.before_p50_ms, catch_up.before_p99_ms) = (ms(&before, 0.5), ms(&before, 0.99));
    (catch_up.after_p50_ms, catch_up.after_p99_ms) = (ms(&after, 0.5), ms(&after, 0.99));
    catch_up.p99_ratio = ms(&during, 0.99) / catch_up.before_p99_ms.max(f64::EPSILON);
    let mut figures = Figures::of("catch-up", during.len(), elapsed).latencies(&during).costs(used);
    figures.errors = steady.stop();
    figures.catch_up = Some(catch_up);
    Ok(figures)
}

/// Waits until the leader has stopped taking snapshots.
async fn wait_for_snapshots(bench: &BenchCluster, leader: u64) -> Result<(), Failure> {
    let admin = connect::admin(&bench.common)?;
    let (began, mut last, mut since) = (Instant::now(), None, Instant::now());
    while since.elapsed() < QUIET_FOR && began.elapsed() < QUIET_WITHIN {
        let seen = node_and_leader(&admin, leader).await.map(|(node, _)| node.snapshot_index);
        if seen != last {
            (last, since) = (seen, Instant::now());
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
    Ok(())
}

/// Kills a follower and returns its id.
async fn kill_follower(bench: &mut BenchCluster, leader: u64) -> Result<u64, Failure> {
    let nodes = bench.cluster.iter_mut().flat_map(|cluster| &mut cluster.nodes);
    let follower = nodes.into_iter().find(|node| node.ready.node_id != leader);
    let Some(node) = follower else { return Err(anyhow::anyhow!("there is no follower").into()) };
    node.kill().await?;
    Ok(node.ready.node_id)
}

async fn restart(bench: &mut BenchCluster, follower: u64) -> Result<(), Failure> {
    let node = bench.cluster.as_mut().and_then(|cluster| cluster.node(follower));
    Ok(node
        .ok_or_else(|| anyhow::anyhow!("node {follower} was not started here"))?
        .restart()
        .await?)
}

/// Polls until the follower has installed a snapshot and applied the entries after it.
async fn until_caught_up(
    bench: &BenchCluster,
    follower: u64,
    began: Instant,
    catch_up: &mut CatchUp,
) -> Result<(), Failure> {
    let admin = connect::admin(&bench.common)?;
    while began.elapsed() < CAUGHT_UP_WITHIN {
        if let Some((node, leader)) = node_and_leader(&admin, follower).await
            && node.snapshots.received > 0
        {
            let now = began.elapsed().as_secs_f64();
            if catch_up.snapshots == 0 {
                catch_up.snapshot_s = now;
            }
            catch_up.snapshots = node.snapshots.received;
            catch_up.sent_bytes = leader.snapshots.sent_bytes;
            if node.applied + BEHIND_MAX >= leader.committed {
                catch_up.caught_up_s = now;
                return Ok(());
            }
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
    let what = match catch_up.snapshots {
        0 => "needed no snapshot, or got none: use more --pending",
        _ => "did not catch up",
    };
    Err(anyhow::anyhow!("node {follower} {what} ({CAUGHT_UP_WITHIN:?})").into())
}

/// The current reports of a node and of the leader.
async fn node_and_leader(
    admin: &connect::Admin,
    follower: u64,
) -> Option<(NodeReport, NodeReport)> {
    let ClusterStatus { leader, nodes, .. } = admin.status(false).await.ok()?.value;
    let find = |id: u64| nodes.iter().find(|node| node.id.0 == id).cloned();
    Some((find(follower)?, find(leader?.0)?))
}
