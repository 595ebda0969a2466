//! `bench archive`: what a lost site loses, and what an archive costs.
//!
//! The archiver and the restore are processes of this program, and the archive is a directory beside the
//! nodes. A figure with an absolute aim has that limit as its baseline.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use futures::FutureExt;
use rustix::process::Signal;
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::sleep;

use super::consume::fill_from;
use super::harness::{BenchCluster, event, wait_until_healthy};
use super::history::WEEK_MS;
use super::meter::Usage;
use super::pipeline;
use super::publish::open;
use super::ratios::{BODY_BYTES, Comparison, Plan, against_limit, expect, millis};
use super::steady::SteadyLoad;
use crate::archive::encryption::Keys;
use crate::archive::reader::Reader;
use crate::archive::url::Url;
use crate::args::{ArchiveRow, BenchArchive, Common};
use crate::support::connect;
use crate::support::exit::{Exit, Failure};
use crate::types::{Name, limits};
use crate::wire::admin::Target;

/// Events per second until the site is lost.
const RATE: u64 = 5000;
/// When it is lost. The range is the archiver's interval, so that no point of that is favoured.
const LOST_AFTER_MS: std::ops::Range<u64> = 5000..6000;
/// The events of one turn of the pipeline.
const PIPELINE_EVENTS: u64 = 1_000_000;
/// The archiver may catch up after each part of this size, because nodes keep only so much log for it.
const PART_BYTES: u64 = limits::ARCHIVE_LOG_KEPT_BYTES / 4;
const SAMPLE_EVERY: Duration = Duration::from_millis(5);
const LIST_EVERY: Duration = Duration::from_millis(200);
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(1800);

/// Runs the comparisons and prints them.
pub async fn run(common: &Common, flags: &BenchArchive) -> Result<Exit, Failure> {
    let plan = Plan::new("archive", common, flags.spawn, flags.rounds, flags.scale)?;
    let events = plan.scaled(flags.history.0 / flags.size.max(1) as u64);
    let measure = async |row| {
        let comparisons = match row {
            ArchiveRow::Loss => loss(&plan).boxed_local(),
            ArchiveRow::Pipeline => pipeline_rate(&plan).boxed_local(),
            ArchiveRow::Base => second_base(&plan, events, flags.size).boxed_local(),
            ArchiveRow::Memory => memory(&plan, events, flags.size).boxed_local(),
            ArchiveRow::Encryption => encryption(&plan, events, flags.size).boxed_local(),
        };
        comparisons.await
    };
    plan.run(&flags.rows, None, measure).await
}

async fn loss(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let (mut rates, mut counts, mut spans) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..plan.rounds {
        let site = Site::start(plan).await?;
        let mut archiver = site.start_archiver().await?;
        let client = site.bench.client().await?;
        let lane = open(&client, &Name::default_channel(), limits::LANE_IN_FLIGHT_MAX).await?;
        let load = SteadyLoad::start(lane, plan.scaled(RATE), event(BODY_BYTES)?);
        let began = Instant::now();
        let length = Duration::from_millis(fastrand::u64(LOST_AFTER_MS));
        let mut acknowledged = 0;
        let mut samples = Vec::new();
        while began.elapsed() < length {
            samples.push((began.elapsed(), acknowledged));
            sleep(SAMPLE_EVERY).await;
            acknowledged += load.take().len();
        }
        archiver.start_kill()?;
        site.kill_nodes()?;
        let lost_at = began.elapsed();
        archiver.wait().await?;
        let (restored, _) = site.restore().await?;
        acknowledged += load.take().len();
        load.stop();
        client.close();

        // The channel has one lane, so the restored events are the first ones to be acknowledged.
        let kept = samples.iter().rfind(|(_, count)| *count <= restored);
        rates.push(acknowledged as f64 / lost_at.as_secs_f64());
        counts.push(acknowledged.saturating_sub(restored) as f64);
        spans.push(millis(lost_at - kept.map_or(Duration::ZERO, |(at, _)| *at)));
    }
    let labels = ["acknowledged each second", "lost"];
    Ok(vec![
        Comparison::new(("lost_events", "events", ""), labels, [rates, counts]),
        against_limit(("lost_time", "ms"), 2000.0, "lost", spans),
    ])
}

/// Each turn has a new cluster, because nodes keep their log for an archiver that has ended.
async fn pipeline_rate(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let count = plan.scaled(PIPELINE_EVENTS);
    let mut rates = [Vec::new(), Vec::new()];
    for side in plan.turns() {
        let site = Site::start(plan).await?;
        let mut archiver = if side == 1 { Some(site.start_archiver().await?) } else { None };
        let figures = pipeline::measure(&site.bench, &plan.supply(count), None).await?;
        expect("counted", figures.events, count)?;
        expect("in error", figures.errors, 0)?;
        if let Some(archiver) = &mut archiver {
            site.wait_until_archived(archiver).await?;
        }
        rates[side].push(figures.rate);
    }
    let row = ("pipeline", "events/s", "at least 0.85");
    Ok(vec![Comparison::new(row, ["plain", "archived"], rates)])
}

async fn second_base(
    plan: &Plan<'_>,
    events: u64,
    size: usize,
) -> Result<Vec<Comparison>, Failure> {
    let site = Site::start(plan).await?;
    site.keep_history().await?;
    let mut sent = [Vec::new(), Vec::new()];
    for (side, count) in [events, events.div_ceil(100)].into_iter().enumerate() {
        site.publish(count, size).await?;
        let (base, _) = finish(site.archiver()?.arg("--once")).await?;
        sent[side].push(number(&base["sent_bytes"])? as f64 / 1e6);
    }
    Ok(vec![Comparison::new(("second_base", "MB", "under 0.05"), ["first", "second"], sent)])
}

/// The first half of the history is in the base, and the restore replays the second from the log.
async fn memory(plan: &Plan<'_>, events: u64, size: usize) -> Result<Vec<Comparison>, Failure> {
    let site = Site::start(plan).await?;
    site.keep_history().await?;
    site.publish(events / 2, size).await?;
    let mut archiver = site.start_archiver().await?;
    let part = (PART_BYTES / size.max(BODY_BYTES) as u64).max(1);
    for first in (events / 2..events).step_by(part as usize) {
        site.publish(part.min(events - first), size).await?;
        site.wait_until_archived(&mut archiver).await?;
    }
    let archiver_peak = peak_megabytes(archiver.id());
    archiver.kill().await?;
    site.kill_nodes()?;
    let (restored, restore_peak) = site.restore().await?;
    expect("restored", restored, events)?;
    let row = |name, limit, peak: Option<f64>| {
        peak.map(|peak| against_limit((name, "MB"), limit, "peak", vec![peak]))
    };
    let rows =
        [row("archiver_memory", 150.0, archiver_peak), row("restore_memory", 500.0, restore_peak)];
    Ok(rows.into_iter().flatten().collect())
}

/// Each turn sends the history to a new archive, and restores it from there.
async fn encryption(plan: &Plan<'_>, events: u64, size: usize) -> Result<Vec<Comparison>, Failure> {
    let site = Site::start(plan).await?;
    site.keep_history().await?;
    site.publish(events, size).await?;
    let key = site.dir.join("archive.key");
    finish(this_program()?.args(["archive", "keygen"]).arg(&key)).await?;
    // The first base also waits for the node's page files.
    let (base, _) = finish(site.archiver()?.arg("--once")).await?;
    let megabytes = number(&base["bytes"])? as f64 / 1e6;
    let mut rates: [[Vec<f64>; 2]; 2] = Default::default();
    let mut peaks = rates.clone();
    for side in plan.turns() {
        std::fs::remove_dir_all(&site.url)?;
        let (mut archiver, mut restore) = (site.archiver()?, site.restoring()?);
        for (at, command) in [archiver.arg("--once"), &mut restore].into_iter().enumerate() {
            if side == 1 {
                command.arg("--key-file").arg(&key);
            }
            let began = Instant::now();
            let (result, peak) = finish(command).await?;
            rates[at][side].push(megabytes / began.elapsed().as_secs_f64());
            peaks[at][side].extend(peak);
            if at == 1 {
                expect("restored", restored_events(&result)?, events)?;
            }
        }
        std::fs::remove_dir_all(site.dir.join("restored"))?;
    }
    let labels = ["clear", "encrypted"];
    let rates = ["base_rate", "restore_rate"].into_iter().zip(rates);
    let rates =
        rates.map(|(name, sides)| Comparison::new((name, "MB/s", "at least 0.9"), labels, sides));
    let peaks = ["base_peak", "restore_peak"].into_iter().zip(peaks);
    let peaks = peaks.filter(|(_, sides)| sides.iter().all(|side| !side.is_empty()));
    let peaks = peaks.map(|(name, sides)| Comparison::new((name, "MB", "about 1"), labels, sides));
    Ok(rates.chain(peaks).collect())
}

/// A new cluster, and the place of its archive.
struct Site {
    bench: BenchCluster,
    /// The cluster's directory, which is removed with it.
    dir: PathBuf,
    url: String,
}

impl Site {
    async fn start(plan: &Plan<'_>) -> Result<Site, Failure> {
        let bench = BenchCluster::new(plan.common, &plan.target(BODY_BYTES)).await?;
        wait_until_healthy(&bench, plan.nodes as usize).await?;
        let dir = bench.cluster.as_ref().context("find the spawned cluster")?.dir.clone();
        let url = dir.join("archive").display().to_string();
        Ok(Site { bench, dir, url })
    }

    async fn keep_history(&self) -> Result<(), Failure> {
        let channel = Target::Channel { channel: Name::default_channel() };
        let admin = connect::admin(&self.bench.common)?;
        admin.accepting_losses().change_qos(&channel, &super::harness::retention(WEEK_MS)).await?;
        Ok(())
    }

    async fn publish(&self, count: u64, size: usize) -> Result<(), Failure> {
        let client = self.bench.client().await?;
        fill_from(&client, &Name::default_channel(), &[event(size)?], count).await
    }

    fn archiver(&self) -> Result<Command, Failure> {
        let mut command = this_program()?;
        command.args(["archive", "run", &self.url]);
        command.args(["--servers", &self.bench.common.servers.join(",")]);
        Ok(command)
    }

    /// Returns once the first base is complete.
    async fn start_archiver(&self) -> Result<Child, Failure> {
        let mut archiver = self.archiver()?.spawn()?;
        self.wait_until_archived(&mut archiver).await?;
        Ok(archiver)
    }

    /// Waits until all that is applied by now can be restored. Fails at a gap, by which the archiver would have
    /// saved work.
    async fn wait_until_archived(&self, archiver: &mut Child) -> Result<(), Failure> {
        let status = connect::admin(&self.bench.common)?.status(false).await?.value;
        let applied = status.nodes.iter().map(|node| node.applied).max().unwrap_or_default();
        let url = Url::parse(&self.url)?;
        let deadline = Instant::now() + CAUGHT_UP_WITHIN;
        while Instant::now() < deadline {
            if let Some(status) = archiver.try_wait()? {
                return Err(anyhow!("the archiver has ended with {status}").into());
            }
            // It cannot be opened before the archiver has written to it.
            let periods =
                Reader::open(&url, None, false, Keys::default()).await.map(|reader| reader.periods);
            match periods.as_deref() {
                Ok([period]) if period.last_index >= applied => return Ok(()),
                Ok([_, _, ..]) => return Err(anyhow!("the archive has a gap").into()),
                _ => sleep(LIST_EVERY).await,
            }
        }
        Err(anyhow!("the archiver did not catch up within {CAUGHT_UP_WITHIN:?}").into())
    }

    fn kill_nodes(&self) -> anyhow::Result<()> {
        let mut nodes = self.bench.cluster.iter().flat_map(|cluster| &cluster.nodes);
        nodes.try_for_each(|node| node.signal(Signal::KILL))
    }

    /// Restores the newest moment. Returns the number of its events, and the peak of memory.
    async fn restore(&self) -> Result<(u64, Option<f64>), Failure> {
        let (report, peak) = finish(&mut self.restoring()?).await?;
        Ok((restored_events(&report)?, peak))
    }

    fn restoring(&self) -> Result<Command, Failure> {
        let mut command = this_program()?;
        command.args(["restore", &self.url, "--keep-history", "--data-dir"]);
        command.arg(self.dir.join("restored"));
        Ok(command)
    }
}

fn restored_events(report: &Value) -> anyhow::Result<u64> {
    Ok(number(&report["next_sequences"][Name::default_channel().as_str()])?.saturating_sub(1))
}

/// A command of this program that prints JSON, logs only warnings, and ends with the benchmark.
fn this_program() -> Result<Command, Failure> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--output", "json", "--log", "warn,tarpc=off"]);
    // These would be meant for another cluster.
    command.env_remove("AQUEDUCT_TOKEN_FILE").env_remove("AQUEDUCT_CA_FILE");
    command.env_remove(crate::support::token_command::VARIABLE);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    // SAFETY: the closure makes one system call, and neither allocates nor locks.
    #[cfg(target_os = "linux")]
    unsafe {
        command
            .pre_exec(|| Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?));
    }
    Ok(command)
}

/// Runs a command to its end. Returns its result, and its peak of memory at the last sample.
async fn finish(command: &mut Command) -> anyhow::Result<(Value, Option<f64>)> {
    let child = command.stderr(Stdio::piped()).spawn()?;
    let pid = child.id();
    let mut ending = std::pin::pin!(child.wait_with_output());
    let mut peak = None;
    let output = loop {
        tokio::select! {
            output = &mut ending => break output?,
            () = sleep(SAMPLE_EVERY) => peak = peak_megabytes(pid).or(peak),
        }
    };
    let said = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "a command of the benchmark failed: {}", said.trim());
    Ok((serde_json::from_slice(&output.stdout)?, peak))
}

/// The most memory that a running process has had. `None` without `/proc`.
fn peak_megabytes(pid: Option<u32>) -> Option<f64> {
    Usage::of(pid?).map(|usage| usage.rss_peak_bytes as f64 / 1e6)
}

fn number(value: &Value) -> anyhow::Result<u64> {
    value.as_u64().context("a command's result lacks a number")
}
