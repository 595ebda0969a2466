//! The memory and processor time that waiting polls and streams cost the leader.

use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};

use crate::bench::harness::BenchCluster;
use crate::bench::http::{Connection, Endpoint};
use crate::bench::meter::Usage;
use crate::bench::publish::create_proxy;
use crate::bench::ratios::{BODY_BYTES, Comparison, Plan};
use crate::commands::node::raise_open_file_limit;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{Name, Start, Subscription};

const WAITING: u64 = 5000;
/// How long idle processor time is measured, after [`COOLDOWN_MS`]. Both follow `--scale` up to 1.
const IDLE_MS: u64 = 4000;
const COOLDOWN_MS: u64 = 1000;
/// The cooldown is repeated while the node is busy with the requests that have just arrived.
const COOLDOWNS_MAX: usize = 15;
const BUSY_PERCENT: f64 = 25.0;
/// Longer than a measurement.
const POLL: &str = r#"{"max":1,"wait_ms":30000}"#;

/// What waits.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Poll,
    Stream,
}

pub(super) async fn measure(plan: &Plan<'_>, kind: Kind) -> Result<Vec<Comparison>, Failure> {
    raise_open_file_limit();
    let (mut memory, mut cpu) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for _ in 0..plan.rounds {
        let Round { bytes_each, cpu_percent } = round(plan, kind).await?;
        for side in 0..2 {
            memory[side].push(bytes_each[side] / 1000.0);
            cpu[side].push(cpu_percent[side]);
        }
    }
    let (memory_row, cpu_row, label) = match kind {
        Kind::Poll => ("polls_memory", "polls_cpu", "waiting poll"),
        Kind::Stream => ("streams_memory", "streams_cpu", "open stream"),
    };
    let many = format!("{} waiting", plan.scaled(WAITING));
    Ok(vec![
        Comparison::new((memory_row, "KB each", "40 KB"), ["idle connection", label], memory),
        Comparison::new((cpu_row, "% of a processor", "1"), ["none waiting", &many], cpu),
    ])
}

/// The figures of both sides.
struct Round {
    /// With idle connections, and with a waiting request on each.
    bytes_each: [f64; 2],
    /// Without connections, and with the waiting requests.
    cpu_percent: [f64; 2],
}

/// Has a new cluster, because a process reuses the memory that it has freed.
async fn round(plan: &Plan<'_>, kind: Kind) -> Result<Round, Failure> {
    let bench = BenchCluster::new(plan.common, &plan.target(BODY_BYTES)).await?;
    let endpoint = Endpoint::of(&bench, None).await?;
    let mut nodes = bench.cluster.iter().flat_map(|cluster| &cluster.nodes);
    let node = nodes.find(|node| node.ready.http_addr == endpoint.addr());
    let pid = node.context("find the leader's process")?.ready.pid;
    let (count, request) = (plan.scaled(WAITING), request(&bench, &endpoint, kind).await?);

    let cpu_before = idle_cpu(plan, pid).await?;
    let resident = usage(pid)?.rss_bytes;
    let grown = || anyhow::Ok(usage(pid)?.rss_bytes.saturating_sub(resident) as f64 / count as f64);
    let whoami = endpoint.head("GET", "/v1/whoami") + "\r\n";
    let mut connections = Vec::new();
    for _ in 0..count {
        let mut connection = endpoint.connect().await?;
        connection.exchange(whoami.as_bytes()).await?.success()?;
        connections.push(connection);
    }
    let idle_bytes = grown()?;
    for connection in &mut connections {
        match kind {
            Kind::Poll => connection.write(request.as_bytes()).await?,
            Kind::Stream => drop(connection.exchange(request.as_bytes()).await?.success()?),
        }
    }
    let cpu_percent = [cpu_before, idle_cpu(plan, pid).await?];
    let bytes_each = [idle_bytes, grown()?];
    let answered = connections.iter_mut().map(Connection::has_input).filter(|has| *has).count();
    if kind == Kind::Poll && answered > 0 {
        return Err(anyhow!("{answered} of {count} polls did not wait").into());
    }
    Ok(Round { bytes_each, cpu_percent })
}

/// A request that waits, because the channel gets no events.
async fn request(bench: &BenchCluster, endpoint: &Endpoint, kind: Kind) -> Result<String, Failure> {
    let channel = Name::default_channel();
    if kind == Kind::Stream {
        let head = endpoint.head("GET", &format!("/v1/channels/{channel}/events"));
        return Ok(head + "accept: text/event-stream\r\n\r\n");
    }
    let admin = connect::admin(&bench.common)?;
    let proxy = create_proxy(&admin, &channel, Start::New, Subscription::default()).await?;
    Ok(endpoint.post_json(&format!("/v1/channels/{channel}/proxies/{proxy}/pull"), POLL))
}

/// Percent of one processor that the process uses once it has finished its work, or should have.
async fn idle_cpu(plan: &Plan<'_>, pid: u32) -> anyhow::Result<f64> {
    let percent_during = async |millis: u64| {
        let (before, started) = (usage(pid)?.cpu, Instant::now());
        tokio::time::sleep(Duration::from_millis(plan.scaled(millis).min(millis))).await;
        let used = usage(pid)?.cpu.saturating_sub(before);
        anyhow::Ok(100.0 * used.as_secs_f64() / started.elapsed().as_secs_f64())
    };
    for _ in 0..COOLDOWNS_MAX {
        if percent_during(COOLDOWN_MS).await? < BUSY_PERCENT {
            break;
        }
    }
    percent_during(IDLE_MS).await
}

fn usage(pid: u32) -> anyhow::Result<Usage> {
    Usage::of(pid).context("read the leader's use of resources from /proc")
}
