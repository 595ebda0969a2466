//! The `run` and `all` commands.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use clap::Args;
use clap::builder::PossibleValuesParser;
use serde::Serialize;

use super::Output;
use crate::global;
use crate::interrupt::{Interrupt, ReceivedSignal};
use crate::print;
use crate::scenarios::{self, Options, Scenario};
use crate::verdict::{RunResult, Verdict};

/// Options shared by `run` and `all`.
#[derive(Debug, Args)]
pub struct CommonArgs {
    /// Number of nodes [default: set by the scenario]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    pub nodes: Option<u8>,
    /// Minimum duration of the fault phase in seconds. Every round of the scenario runs at least
    /// once; setup, healing and draining take extra time
    #[arg(long, value_name = "S")]
    pub seconds: Option<u64>,
    /// Seed for the targets and timing of faults, and for the nodes' worker threads
    /// [default: different for each run]
    #[arg(long, value_name = "SEED")]
    pub seed: Option<u64>,
    /// The aqueduct binary to test
    #[arg(long, value_name = "FILE", env = "AQUEDUCT_BINARY")]
    pub binary: Option<PathBuf>,
    /// A newer binary, to test an upgrade and the way back: until the upgrade is finished, each rolling
    /// restart moves the nodes to the other one
    #[arg(long, value_name = "FILE")]
    pub next_binary: Option<PathBuf>,
    /// Keep the nodes' data even if the run passes
    #[arg(long)]
    pub keep: bool,
}

#[derive(Debug, Args)]
pub struct RunArgs {
    /// Name of the scenario; see `list`
    #[arg(value_parser = PossibleValuesParser::new(Run::all().map(Run::name)), hide_possible_values = true)]
    pub scenario: String,
    #[command(flatten)]
    pub common: CommonArgs,
    /// Output directory [default: chaos-runs/SCENARIO-SEED]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct AllArgs {
    /// Run only the smoke scenarios, for 10 s each unless --seconds is given
    #[arg(long)]
    pub smoke: bool,
    #[command(flatten)]
    pub common: CommonArgs,
    /// Output directory, with one subdirectory per scenario
    #[arg(long, value_name = "DIR", default_value = "chaos-runs")]
    pub out: PathBuf,
}

/// The duration of the fault phase in smoke runs, in seconds.
const SMOKE_SECONDS: u64 = 10;
/// The longest default duration of a fault phase in `all`, in seconds. `endurance` needs this
/// long for enough samples of a leader.
const ALL_SECONDS_MAX: u64 = 300;

/// A single-cluster or multi-cluster scenario.
#[derive(Clone, Copy)]
pub enum Run {
    Cluster(&'static Scenario),
    Global(&'static global::Scenario),
}

impl Run {
    /// All scenarios, in listing order.
    pub fn all() -> impl Iterator<Item = Run> {
        scenarios::all().map(Run::Cluster).chain(global::all().map(Run::Global))
    }

    pub fn name(self) -> &'static str {
        match self {
            Run::Cluster(scenario) => scenario.name,
            Run::Global(scenario) => scenario.name,
        }
    }

    fn seconds(self) -> u64 {
        match self {
            Run::Cluster(scenario) => scenario.seconds,
            Run::Global(scenario) => scenario.seconds,
        }
    }

    fn is_smoke(self) -> bool {
        matches!(self, Run::Cluster(scenario) if scenario.smoke)
    }
}

/// Runs one scenario.
pub fn run(args: &RunArgs, output: Output) -> Result<u8> {
    let scenario = Run::all().find(|run| run.name() == args.scenario);
    let scenario = scenario.context("there is no such scenario")?;
    let seed = args.common.seed.unwrap_or_else(any_seed);
    let place = || Path::new("chaos-runs").join(format!("{}-{seed}", scenario.name()));
    let out = args.out.clone().unwrap_or_else(place);
    let (verdict, received) = one(scenario, &args.common, args.common.seconds, seed, &out)?;
    print(&verdict, &out, output)?;
    Ok(received.exit_code().unwrap_or(verdict.verdict.exit_code()))
}

/// Runs a scenario. Returns its verdict and the signal that interrupted it, if any.
pub fn one(
    scenario: Run,
    common: &CommonArgs,
    seconds: Option<u64>,
    seed: u64,
    out: &Path,
) -> Result<(Verdict, ReceivedSignal)> {
    let options = Options {
        nodes: common.nodes.map(usize::from),
        seconds,
        binary: common.binary.clone(),
        next_binary: common.next_binary.clone(),
        keep: common.keep,
        ..Options::new(seed, out)
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let (verdict, received) = runtime.block_on(async {
        let interrupt = Interrupt::listen()?;
        let received = interrupt.received();
        let verdict = match scenario {
            Run::Cluster(scenario) => scenarios::run(scenario, &options, interrupt.wait()).await,
            Run::Global(scenario) => global::run(scenario, &options, interrupt.wait()).await,
        };
        anyhow::Ok((verdict, received))
    })?;
    runtime.shutdown_timeout(std::time::Duration::from_secs(5));
    Ok((verdict?, received))
}

/// One line of the summary of many runs.
#[derive(Debug, Serialize)]
struct Line {
    scenario: &'static str,
    verdict: RunResult,
    acked: u64,
    violations: usize,
    doubts: Vec<String>,
    reproduce: String,
}

/// The results of several runs.
#[derive(Debug, Serialize)]
struct Summary {
    runs: Vec<Line>,
    left_out: Vec<String>,
}

/// Runs all scenarios, or the smoke scenarios, in sequence.
pub fn all(args: &AllArgs, output: Output) -> Result<u8> {
    let mut interrupted = None;
    let mut summary = Summary { runs: Vec::new(), left_out: Vec::new() };
    let seed = args.common.seed.unwrap_or_else(any_seed);
    let seconds = args.common.seconds.or(args.smoke.then_some(SMOKE_SECONDS));
    for scenario in Run::all().filter(|run| run.is_smoke() || !args.smoke) {
        let out = args.out.join(scenario.name());
        let seconds = seconds.unwrap_or(scenario.seconds().min(ALL_SECONDS_MAX));
        let (verdict, received) = one(scenario, &args.common, Some(seconds), seed, &out)?;
        interrupted = received.exit_code();
        if output == Output::Table {
            print(&verdict, &out, output)?;
        }
        let named = verdict.left_out.iter().map(|what| format!("{}: {what}", scenario.name()));
        summary.left_out.extend(named);
        summary.runs.push(Line {
            scenario: scenario.name(),
            verdict: verdict.verdict,
            acked: verdict.acked,
            violations: verdict.violations.len(),
            doubts: verdict.doubts(),
            reproduce: verdict.reproduce,
        });
        if interrupted.is_some() {
            break;
        }
    }
    match output {
        Output::Json => print::out(serde_json::to_string(&summary)?)?,
        Output::Table => {
            for what in &summary.left_out {
                print::out(format_args!("left out: {what}"))?;
            }
        }
    }
    if let Some(code) = interrupted {
        return Ok(code);
    }
    let word = |wanted| summary.runs.iter().any(|line| line.verdict == wanted);
    Ok(match () {
        () if word(RunResult::Fail) => RunResult::Fail,
        () if word(RunResult::Unknown) || summary.runs.is_empty() => RunResult::Unknown,
        () => RunResult::Pass,
    }
    .exit_code())
}

/// Prints the verdict on the run in `dir`.
pub fn print(verdict: &Verdict, dir: &Path, output: Output) -> Result<()> {
    if output == Output::Json {
        return print::out(serde_json::to_string(verdict)?);
    }
    let Verdict { scenario, seed, acked, lost, unknown, .. } = verdict;
    print::out(format_args!(
        "{:<8}{scenario} (seed {seed}): {acked} acked, {lost} lost, {unknown} unknown; {}",
        verdict.verdict,
        dir.display()
    ))?;
    for violation in &verdict.violations {
        let at = violation.at as f64 / 1e6;
        print::out(format_args!("    {:.3} s  {}: {}", at, violation.invariant, violation.detail))?;
    }
    for why in verdict.doubts() {
        print::out(format_args!("    in doubt: {why}"))?;
    }
    for what in &verdict.left_out {
        print::out(format_args!("    left out: {what}"))?;
    }
    for what in verdict.not_compared() {
        print::out(format_args!("    not compared: {what}"))?;
    }
    if !verdict.nothing_to_judge.is_empty() {
        print::out(format_args!("    nothing to judge: {}", verdict.nothing_to_judge.join(", ")))?;
    }
    if verdict.verdict == RunResult::Unknown
        && verdict.error.is_none()
        && verdict.left_out.is_empty()
    {
        print::out("    hint: use a release build on a quiet machine, or raise --seconds")?;
    }
    if verdict.verdict != RunResult::Pass {
        print::out(format_args!("    again: {}", verdict.reproduce))?;
    }
    Ok(())
}

fn any_seed() -> u64 {
    // Short enough to be typed again.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.as_millis() as u64 % 1_000_000
}
