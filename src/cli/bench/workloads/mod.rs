//! `bench workloads`: kept events, the pipeline, many channels and monitoring, as ratios to simpler
//! publishing, with the peak memory of the node that needed most. One row times new proxies, one a fair
//! backlog on disk, and four compare many items with a tenth as many.

mod fair;
mod growth;
mod monitoring;
mod proxies;

use std::time::Duration;

use futures::FutureExt;

use self::growth::Item;
use self::monitoring::Source;
use super::figures::Figures;
use super::harness::{BenchCluster, wait_until_healthy};
use super::meter::Usage;
use super::ratios::{Comparison, Plan, expect};
use super::{pipeline, publish, spread};
use crate::args::{BenchSupply, BenchWorkloads, Common, WorkloadRow};
use crate::support::exit::{Exit, Failure};
use crate::support::output;

/// The events of one turn: enough for the nodes to take snapshots meanwhile.
const EVENTS: u64 = 1_000_000;
const CHANNELS: u64 = 1000;
/// The unit in which `/proc` counts processor time. A measurement counts as at least this.
const TICK: Duration = Duration::from_millis(10);

/// A load whose throughput is compared with that of another.
#[derive(Clone, Copy)]
enum Work {
    Dropped,
    Kept,
    Pipeline,
    Channels(u64),
}

/// Runs the comparisons and prints them.
pub async fn run(common: &Common, flags: &BenchWorkloads) -> Result<Exit, Failure> {
    let plan = Plan::new("workloads", common, flags.spawn, flags.rounds, flags.scale)?;
    let channels = plan.scaled(CHANNELS);
    let many = format!("{} channels", output::count(channels));
    let measure = async |row| {
        let comparisons = match row {
            WorkloadRow::Kept => {
                let row = ("kept", "kept_memory", "at least 0.8");
                throughput(&plan, row, Work::Kept, "kept").boxed_local()
            }
            WorkloadRow::Pipeline => {
                let row = ("pipeline", "pipeline_memory", "at least 0.7");
                throughput(&plan, row, Work::Pipeline, "pipeline").boxed_local()
            }
            WorkloadRow::Channels => {
                let row = ("channels", "channels_memory", "at least 0.5");
                throughput(&plan, row, Work::Channels(channels), &many).boxed_local()
            }
            WorkloadRow::Metrics => monitoring::measure(&plan, Source::Metrics).boxed_local(),
            WorkloadRow::Status => monitoring::measure(&plan, Source::Status).boxed_local(),
            WorkloadRow::Fair => fair::measure(&plan).boxed_local(),
            WorkloadRow::Proxies => proxies::measure(&plan).boxed_local(),
            WorkloadRow::Delayed => growth::measure(&plan, Item::Delayed).boxed_local(),
            WorkloadRow::Keys => growth::measure(&plan, Item::Key).boxed_local(),
            WorkloadRow::Users => growth::measure(&plan, Item::User).boxed_local(),
            WorkloadRow::Webhooks => growth::measure(&plan, Item::Webhook).boxed_local(),
        };
        comparisons.await
    };
    plan.run(&flags.rows, None, measure).await
}

/// Each turn has a new cluster, so that the peak of memory and the snapshots are its own.
async fn throughput(
    plan: &Plan<'_>,
    (name, memory_name, aim): (&'static str, &'static str, &'static str),
    work: Work,
    label: &str,
) -> Result<Vec<Comparison>, Failure> {
    let (baseline, baseline_label) = match work {
        Work::Channels(_) => (Work::Kept, "kept"),
        _ => (Work::Dropped, "dropped"),
    };
    let (count, labels) = (plan.scaled(EVENTS), [baseline_label, label]);
    let (mut rates, mut peaks) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for side in plan.turns() {
        let flags = plan.supply(count);
        let bench = BenchCluster::new(plan.common, &flags.target).await?;
        wait_until_healthy(&bench, plan.nodes as usize).await?;
        let figures = [baseline, work][side].measure(&bench, flags).await?;
        expect("counted", figures.events, count)?;
        expect("in error", figures.errors, 0)?;
        rates[side].push(figures.rate);
        peaks[side].extend(peak_megabytes(&bench));
    }
    let rate = Comparison::new((name, "events/s", aim), labels, rates);
    Ok([rate].into_iter().chain(memory(memory_name, labels, peaks)).collect())
}

impl Work {
    async fn measure(self, bench: &BenchCluster, flags: BenchSupply) -> Result<Figures, Failure> {
        match self {
            Work::Dropped => {
                publish::measure(bench, &BenchSupply { proxies: Some(0), ..flags }).await
            }
            Work::Kept => publish::measure(bench, &flags).await,
            Work::Pipeline => pipeline::measure(bench, &flags, None).await,
            Work::Channels(channels) => spread::measure(bench, &flags, channels).await,
        }
    }
}

/// The most memory that any node has had since its start. `None` without `/proc`.
fn peak_megabytes(bench: &BenchCluster) -> Option<f64> {
    let usages = bench.processes().filter_map(|(_, pid)| Usage::of(pid));
    usages.map(|usage| usage.rss_peak_bytes).max().map(|bytes| bytes as f64 / 1e6)
}

fn memory(name: &'static str, labels: [&str; 2], peaks: [Vec<f64>; 2]) -> Option<Comparison> {
    (!peaks[0].is_empty()).then(|| Comparison::new((name, "MB, a node's peak", ""), labels, peaks))
}
