//! `bench failover`: time from losing the leader until a publish sent afterwards is acknowledged,
//! and until waiting consumers get their next event.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::figures::{Figures, histogram, record};
use super::harness::{BenchCluster, event, progress, wait_until_healthy};
use super::publish::Load;
use super::waiting::WaitingConsumers;
use crate::args::{BenchFailover, BenchTarget, Common, LossBy};
use crate::client::{LaneChoice, Publisher};
use crate::local::LocalNode;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{EventBytes, Right};

/// The default number of nodes.
const NODES: u64 = 3;

/// Measures failover, always on a spawned cluster, since it kills leaders.
pub async fn run(common: &Common, flags: &BenchFailover) -> Result<Figures, Failure> {
    if flags.target.spawn.is_none() && !common.servers.is_empty() {
        return Err(Failure::usage(
            "bench failover kills leaders, so it needs its own cluster: use --spawn 3",
        ));
    }
    let nodes = flags.target.spawn.unwrap_or(NODES);
    if nodes < 3 {
        return Err(Failure::usage("failover needs --spawn 3 or more, to lose one node"));
    }
    if flags.access.is_http() {
        return Err(Failure::usage("failover cannot be measured with --via http")
            .hint("use --via tcp, tls, quic or rpc"));
    }
    let target = BenchTarget { spawn: Some(nodes), ..flags.target.clone() };
    let rights: &[Right] =
        if flags.pending > 0 { &[Right::Publish, Right::Consume] } else { &[Right::Publish] };
    let mut bench = BenchCluster::with_access(common, &target, flags.access, rights).await?;
    let client = bench.client().await?;
    let mut waiting = WaitingConsumers::start(&bench, &target, flags).await?;
    let lane = client.publisher(target.channel.clone(), LaneChoice::Fresh).await?;
    let event = event(target.size)?;
    let (mut failovers, mut deliveries) = (Vec::new(), Vec::new());
    let (mut latencies, mut events) = (histogram(), 0);
    let load = Load::start(&bench, &target, (flags.inflight, flags.connections)).await?;
    let mut meter = bench.meter();
    let started = Instant::now();
    let bar = progress(Some(flags.runs));
    for _ in 0..flags.runs {
        let leader = wait_until_healthy(&bench, nodes as usize).await?;
        events += warm_up(&lane, &event).await?;
        if let Some(waiting) = &mut waiting {
            waiting.take_each().await?;
        }
        // A process's usage can only be read while it exists.
        meter.iter_mut().for_each(|meter| meter.lap(bench.processes()));
        let (gone, took) = match flags.by {
            LossBy::Transfer => transfer(&bench, &lane, &event).await?,
            by => {
                let gone = disable_leader(&mut bench, leader, by).await?;
                publish(&lane, &event).await?;
                (gone, gone.elapsed())
            }
        };
        failovers.push(took.as_millis() as u64);
        record(&mut latencies, took, 1);
        if let Some(waiting) = &mut waiting {
            waiting.next_each().await?;
            deliveries.push(gone.elapsed().as_millis() as u64);
        }
        restore_node(&mut bench, leader, flags.by).await?;
        meter.iter_mut().for_each(|meter| meter.lap(bench.processes()));
        bar.inc(1);
        events += 1;
    }
    bar.finish_and_clear();
    let used = meter.map(|meter| meter.stop());
    events += load.answered();
    let mut figures =
        Figures::of("failover", events, started.elapsed()).latencies(&latencies).costs(used);
    figures.failover_ms = failovers;
    figures.delivery_ms = deliveries;
    figures.attach_ms = waiting.map(|waiting| waiting.attached_in.as_millis() as u64);
    Ok(figures)
}

/// Kills the leader once and restarts it. Returns the time until the next acknowledgement.
pub async fn kill_once(
    bench: &mut BenchCluster,
    lane: &Publisher,
    event: &EventBytes,
) -> Result<Duration, Failure> {
    let nodes = bench.processes().count();
    let leader = wait_until_healthy(bench, nodes).await?;
    warm_up(lane, event).await?;
    let killed = disable_leader(bench, leader, LossBy::Kill).await?;
    publish(lane, event).await?;
    let took = killed.elapsed();
    restore_node(bench, leader, LossBy::Kill).await?;
    wait_until_healthy(bench, nodes).await?;
    Ok(took)
}

/// Kills or freezes the leader. Returns the time of the signal.
pub async fn disable_leader(
    bench: &mut BenchCluster,
    leader: u64,
    by: LossBy,
) -> Result<Instant, Failure> {
    let node = node(bench, leader)?;
    if by == LossBy::Pause {
        node.signal(Signal::STOP)?;
        return Ok(Instant::now());
    }
    Ok(node.kill().await?)
}

/// Transfers leadership while publishing. Returns the time of the request and the longest wait for
/// an acknowledgement.
async fn transfer(
    bench: &BenchCluster,
    lane: &Publisher,
    event: &EventBytes,
) -> Result<(Instant, Duration), Failure> {
    let admin = connect::admin(&bench.common)?;
    let (asked, mut longest) = (Instant::now(), Duration::ZERO);
    let mut moved = std::pin::pin!(admin.transfer(None));
    let mut over = false;
    loop {
        let (began, served_by_the_next) = (Instant::now(), over);
        let mut answered = std::pin::pin!(publish(lane, event));
        loop {
            tokio::select! { biased;
                done = &mut moved, if !over => {
                    done?;
                    over = true;
                }
                answer = &mut answered => break answer?,
            }
        }
        longest = longest.max(began.elapsed());
        if served_by_the_next {
            return Ok((asked, longest));
        }
    }
}

async fn publish(lane: &Publisher, event: &EventBytes) -> Result<(), Failure> {
    lane.publish_encoded(event.clone()).await.map_err(|e| e.rejection().clone())?;
    Ok(())
}

/// Restarts or continues the former leader.
pub async fn restore_node(bench: &mut BenchCluster, node: u64, by: LossBy) -> Result<(), Failure> {
    match by {
        LossBy::Kill => self::node(bench, node)?.restart().await?,
        LossBy::Pause => self::node(bench, node)?.signal(Signal::CONT)?,
        LossBy::Transfer => {}
    }
    Ok(())
}

fn node(bench: &mut BenchCluster, id: u64) -> Result<&mut LocalNode, Failure> {
    let node = bench.cluster.as_mut().and_then(|cluster| cluster.node(id));
    Ok(node.ok_or_else(|| anyhow::anyhow!("node {id} leads, but was not started here"))?)
}

/// A few publishes, so that the connection is in use when the leader dies.
async fn warm_up(lane: &Publisher, event: &EventBytes) -> Result<u64, Failure> {
    const EVENTS: u64 = 20;
    for _ in 0..EVENTS {
        publish(lane, event).await?;
    }
    Ok(EVENTS)
}
