//! `bench backlog`: builds a backlog larger than memory for an idle durable consumer, kills and
//! restarts the leader, drains the backlog in order, and waits for disk space to be reclaimed.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use super::consume::fill;
use super::details::{Backlog, RECLAIMED_BYTES};
use super::figures::Figures;
use super::harness::{BenchCluster, event, progress, wait_until_healthy};
use crate::args::{BenchAccess, BenchBacklog, BenchTarget, Common};
use crate::client::{SubscribeOptions, Subscriber};
use crate::server::storage::BALLAST;
use crate::support::exit::Failure;
use crate::types::{Name, Qos, QosKey, Start, limits};

/// The default number of nodes.
const NODES: u64 = 3;
/// Number of parts that publishing is timed in, to reveal a slowdown.
const PARTS: u64 = 10;
/// Time without a delivery after which draining is abandoned.
const STALLED: Duration = Duration::from_secs(30);
/// How long to wait for disk space to be reclaimed.
const RECLAIMED_WITHIN: Duration = Duration::from_secs(120);
/// Lease of the events left unsettled, in milliseconds; longer than any run.
const HELD_MS: i64 = 86_400_000;

/// Builds up a backlog and drains it, on a cluster of its own.
pub async fn run(common: &Common, flags: &BenchBacklog) -> Result<Figures, Failure> {
    let (target, options) = (&flags.target, consumer(flags)?);
    let mut bench = own_cluster(common, target, "backlog", "").await?;
    let client = bench.client().await?;
    drop(client.puller(target.channel.clone(), options.clone()).await?);

    let meter = bench.meter();
    let mut backlog = Backlog::default();
    let (started, bar) = (Instant::now(), progress(Some(flags.count)));
    for part in 0..PARTS {
        let count = flags.count * (part + 1) / PARTS - flags.count * part / PARTS;
        let began = Instant::now();
        fill(&client, target, count).await?;
        backlog.publish_rates.push(count as f64 / began.elapsed().as_secs_f64());
        bar.inc(count);
    }
    bar.finish_and_clear();
    let elapsed = started.elapsed();
    backlog.disk_full_bytes = disk_used(&bench)?;
    let mut used = meter.map(|meter| meter.stop());

    (backlog.ready_ms, backlog.caught_up_ms) = restart_leader(&mut bench).await?;

    let meter = bench.meter();
    let mut subscriber = bench.client().await?.subscribe(target.channel.clone(), options).await?;
    let drained = drain(&mut subscriber, flags.count, flags.leave_one_in).await?;
    (backlog.drain_rate, backlog.left_over) = (drained.rate, drained.left_over);
    reclaim(&bench, &mut backlog).await?;
    for (node, peak) in meter.map(|meter| meter.stop().rss_peak_bytes).unwrap_or_default() {
        let known = used.as_mut().and_then(|used| used.rss_peak_bytes.get_mut(&node));
        known.into_iter().for_each(|known| *known = peak.max(*known));
    }
    let mut figures = Figures::of("backlog", flags.count, elapsed).costs(used);
    figures.errors = drained.errors;
    figures.backlog = Some(backlog);
    Ok(figures)
}

/// Starts the cluster of a benchmark that kills a node.
pub async fn own_cluster(
    common: &Common,
    target: &BenchTarget,
    kind: &str,
    settings: &str,
) -> Result<BenchCluster, Failure> {
    if target.spawn.is_none() && !common.servers.is_empty() {
        return Err(Failure::usage(format!(
            "bench {kind} kills a node, so it needs its own cluster: use --spawn 3"
        )));
    }
    let target = BenchTarget { spawn: target.spawn.or(Some(NODES)), ..target.clone() };
    BenchCluster::start(common, &target, (BenchAccess::default(), &[]), settings).await
}

/// The options of a durable consumer with the most credit.
pub fn whole_credit(name: Name) -> SubscribeOptions {
    let (credit_events, credit_bytes) = (limits::CREDIT_EVENTS_MAX, limits::CREDIT_BYTES_MAX);
    SubscribeOptions { credit_events, credit_bytes, ..SubscribeOptions::durable(name) }
}

/// The consumer's options. Unsettled events stay in flight, so the credit must exceed them.
fn consumer(flags: &BenchBacklog) -> Result<SubscribeOptions, Failure> {
    let (credit_events, credit_bytes) = (limits::CREDIT_EVENTS_MAX, limits::CREDIT_BYTES_MAX);
    let mut qos = Qos::default();
    if let Some(every) = flags.leave_one_in {
        let fit = credit_bytes / event(flags.target.size)?.len() as u64;
        let (left, most) = (flags.count / every, fit.min(credit_events.into()) - 1);
        if left > most {
            let message = format!("{left} events would stay unsettled; the limit is {most}");
            return Err(Failure::usage(message).hint("raise --leave-one-in, or lower --count"));
        }
        qos.apply(&[(QosKey::MAX_IN_FLIGHT, Some(credit_events.into()))]);
        qos.apply(&[(QosKey::ACK_WAIT, Some(HELD_MS))]);
    }
    let name = Name::new("idle").map_err(|e| Failure::usage(e.to_string()))?;
    Ok(SubscribeOptions { from: Start::New, qos, ..whole_credit(name) })
}

/// Kills and restarts the leader. Returns the milliseconds until it was ready, and until all nodes
/// were healthy.
pub async fn restart_leader(bench: &mut BenchCluster) -> Result<(u64, u64), Failure> {
    let nodes = bench.cluster.as_ref().map_or(0, |cluster| cluster.nodes.len());
    let leader = wait_until_healthy(bench, nodes).await?;
    let Some(node) = bench.cluster.as_mut().and_then(|cluster| cluster.node(leader)) else {
        return Err(anyhow::anyhow!("node {leader} leads, but was not started here").into());
    };
    node.kill().await?;
    let started = Instant::now();
    node.restart().await?;
    let ready_ms = started.elapsed().as_millis() as u64;
    wait_until_healthy(bench, nodes).await?;
    Ok((ready_ms, started.elapsed().as_millis() as u64))
}

/// The result of [`drain`].
pub struct Drained {
    /// Events per second.
    pub rate: f64,
    /// Events that were left unsettled on purpose.
    pub left_over: u64,
    /// Events that were missing or out of order.
    pub errors: u64,
}

/// Consumes `count` events, and checks their order.
pub async fn drain(
    subscriber: &mut Subscriber,
    count: u64,
    leave_one_in: Option<u64>,
) -> Result<Drained, Failure> {
    let mut left_over = 0;
    let (bar, settler) = (progress(Some(count)), subscriber.settler());
    let (started, mut got, mut last, mut disorder) = (Instant::now(), 0, None, 0);
    while got < count {
        let Ok(batch) = tokio::time::timeout(STALLED, subscriber.next_batch()).await else { break };
        let mut seqs: Vec<_> = batch?.iter().map(|delivery| delivery.seq).collect();
        for seq in &seqs {
            disorder += u64::from(last.is_some_and(|last| *seq != last + 1));
            last = Some(*seq);
        }
        let came = seqs.len() as u64;
        seqs.retain(|seq| leave_one_in.is_none_or(|every| !seq.is_multiple_of(every)));
        subscriber.ack(&seqs).await?;
        left_over += came - seqs.len() as u64;
        got += came;
        bar.inc(came);
    }
    let confirmed = tokio::time::timeout(STALLED, async {
        let mut known = 0;
        while known < got - left_over {
            known = settler.confirmed_beyond(known).await?;
        }
        Ok::<(), crate::types::Rejection>(())
    });
    confirmed.await.map_err(|_| anyhow::anyhow!("acks were not confirmed in {STALLED:?}"))??;
    bar.finish_and_clear();
    let rate = got as f64 / started.elapsed().as_secs_f64();
    Ok(Drained { rate, left_over, errors: count.abs_diff(got) + disorder })
}

/// Waits until disk space is reclaimed, or for [`RECLAIMED_WITHIN`].
async fn reclaim(bench: &BenchCluster, backlog: &mut Backlog) -> Result<(), Failure> {
    let started = Instant::now();
    loop {
        backlog.disk_left_bytes = disk_used(bench)?;
        if backlog.disk_left_bytes.values().all(|used| *used < RECLAIMED_BYTES) {
            backlog.reclaim_s = Some(started.elapsed().as_secs_f64());
            return Ok(());
        }
        if started.elapsed() > RECLAIMED_WITHIN {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

fn disk_used(bench: &BenchCluster) -> Result<BTreeMap<u64, u64>, Failure> {
    let nodes = bench.cluster.iter().flat_map(|cluster| &cluster.nodes);
    let used = |dir: &Path| used_below(dir).map_err(anyhow::Error::from);
    nodes.map(|node| Ok((node.ready.node_id, used(&node.data_dir)?))).collect()
}

/// Disk usage of a directory in bytes, without the ballast.
fn used_below(dir: &Path) -> io::Result<u64> {
    let mut total = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() == BALLAST {
            continue;
        }
        // Nodes may delete files during the scan.
        let Ok(metadata) = entry.metadata() else { continue };
        total += metadata.blocks() * 512;
        if metadata.is_dir() {
            total += match used_below(&entry.path()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
                used => used?,
            };
        }
    }
    Ok(total)
}
