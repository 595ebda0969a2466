//! The `measure` command: benchmarks and failover times of three nodes on delayed links and disks.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use aqueduct::client::{Client, Options, PublishOptions, Publisher};
use aqueduct::types::{Event, Name};
use clap::{ArgGroup, Args};
use tokio::process::Command;

use super::Output;
use crate::interrupt::Interrupt;
use crate::print;
use crate::scenarios::StartError;
use crate::testbed::{Delays, DiskKind, Testbed, TestbedOptions, binary};

const NODES: usize = 3;
/// How long events are published before each measurement, so that the nodes adapt to the delays.
const WARM_UP: Duration = Duration::from_secs(3);
/// The longest wait for an acknowledgement.
const ACK_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("work").required(true).multiple(true)))]
pub struct MeasureArgs {
    /// Round trip between any two nodes; clients are not delayed
    #[arg(long, value_name = "MS", default_value_t = 0)]
    round_trip_ms: u32,
    /// Time added to each sync
    #[arg(long, value_name = "MS", default_value_t = 0)]
    sync_ms: u32,
    /// Kill the leader so many times, after the benchmark, and time the next acknowledgement
    #[arg(long, value_name = "N", group = "work", value_parser = clap::value_parser!(u16).range(1..))]
    failovers: Option<u16>,
    /// The aqueduct binary to measure
    #[arg(long, value_name = "FILE", env = "AQUEDUCT_BINARY")]
    binary: Option<PathBuf>,
    /// The nodes' data and logs go into a new directory in this one. It stays only after an error
    #[arg(long, value_name = "DIR", default_value = "chaos-runs")]
    out: PathBuf,
    /// Arguments of `aqueduct bench`, such as `latency --rate 500`
    #[arg(last = true, value_name = "BENCH", group = "work")]
    bench: Vec<String>,
}

/// Starts the nodes, measures, and takes them down.
pub fn measure(args: &MeasureArgs, output: Output) -> Result<u8> {
    let binary = binary::find(args.binary.as_deref());
    let binary = binary.map_err(|error| StartError::Binary(format!("{error:#}")))?;
    let dir = args.out.join(format!("measure-{}", std::process::id()));
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let code = runtime.block_on(async {
        let interrupt = Interrupt::listen()?;
        let received = interrupt.received();
        tokio::select! {
            done = run(args, &dir, &binary, output) => done?,
            _ = interrupt.wait() => {}
        }
        anyhow::Ok(received.exit_code().unwrap_or(0))
    });
    let code = code.with_context(|| format!("the nodes' logs are in {}", dir.display()))?;
    // An early interruption leaves no directory.
    let _ = std::fs::remove_dir_all(&dir);
    Ok(code)
}

async fn run(args: &MeasureArgs, dir: &Path, binary: &Path, output: Output) -> Result<()> {
    let mut options = TestbedOptions::new(NODES, dir, binary);
    options.disks = DiskKind::Plain;
    options.shim = true;
    let mut testbed = Testbed::start(options).await.context("start the nodes")?;
    if !testbed.network().has_packets() {
        tracing::warn!("without root the links are proxies, which add up to 2 ms to a round trip");
    }
    testbed.voters(NODES).await.context("form a cluster")?;
    testbed.delay(Delays { round_trip_ms: args.round_trip_ms, sync_ms: args.sync_ms })?;
    let client = Client::connect(Options::new(testbed.servers())).await?;
    let patient = PublishOptions { deadline: ACK_WITHIN, ..PublishOptions::default() };
    let publisher = client.publisher(Name::default_channel(), patient).await?;
    if !args.bench.is_empty() {
        warm_up(&publisher).await?;
        let mut bench = Command::new(binary);
        bench.arg("bench").args(&args.bench).arg("--servers").arg(testbed.servers().join(","));
        if output == Output::Json {
            bench.args(["--output", "jsonl"]);
        }
        let status = bench.kill_on_drop(true).status().await.context("run the benchmark")?;
        ensure!(status.success(), "the benchmark failed: {status}");
    }
    let mut times_ms = Vec::new();
    for _ in 0..args.failovers.unwrap_or(0) {
        times_ms.push(failover_ms(&mut testbed, &publisher).await?);
    }
    print_failovers(times_ms, output)
}

async fn warm_up(publisher: &Publisher) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < WARM_UP {
        publisher.publish(&Event::of_body("warm-up")).await.context("publish")?;
    }
    Ok(())
}

/// Times SIGKILL of the leader to the acknowledgement of the next event, and restarts the node.
async fn failover_ms(testbed: &mut Testbed, publisher: &Publisher) -> Result<u64> {
    warm_up(publisher).await?;
    let leader = testbed.leader().await?;
    let began = Instant::now();
    testbed.kill(&[leader]).await?;
    publisher.publish(&Event::of_body("failover")).await.context("publish after a kill")?;
    let ms = began.elapsed().as_millis() as u64;
    testbed.restart(leader).await?;
    testbed.voters(NODES).await?;
    Ok(ms)
}

fn print_failovers(mut times_ms: Vec<u64>, output: Output) -> Result<()> {
    times_ms.sort_unstable();
    let Some(median) = times_ms.get(times_ms.len() / 2) else { return Ok(()) };
    match output {
        Output::Json => print::out(serde_json::json!({"p50_ms": median, "failover_ms": times_ms})),
        Output::Table => {
            print::out(format_args!("SIGKILL to the next ack: median {median} ms of {times_ms:?}"))
        }
    }
}
