//! The `sim` command: runs many seeds in parallel, or one seed or plan with an optional trace.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use anyhow::{Context, Result};
use clap::Args;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;

use super::coverage;
use super::global;
use super::pages::with_sealing;
use super::plan;
use super::plan_file::{self, UsageError};
use super::run::{RunOutcome, Simulation, run, watch_panics};
use super::shrink::shorten;
use crate::print;
use crate::verdict::{Coverage, RunResult, Violation};

/// The most runs spent on shrinking a schedule.
const SHORTEN_RUNS: usize = 80;

/// Options of the `sim` command.
#[derive(Debug, Clone, Args)]
pub struct SimArgs {
    /// Number of seeds to run
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: u64,
    /// First seed to run
    #[arg(long, default_value_t = 0, value_name = "S")]
    pub from: u64,
    /// Run only this seed
    #[arg(long, value_name = "S", group = "one", conflicts_with_all = ["seeds", "from"])]
    pub seed: Option<u64>,
    /// Run the plan in this file (JSON, as printed by --show)
    #[arg(long, value_name = "FILE", group = "one", conflicts_with_all = ["seeds", "from"])]
    pub plan: Option<PathBuf>,
    /// Write every record of the run to this file; requires --seed or --plan
    #[arg(long, value_name = "FILE", requires = "one")]
    pub trace: Option<PathBuf>,
    /// Print the plan without running it; requires --seed or --plan
    #[arg(long, requires = "one", conflicts_with = "trace")]
    pub show: bool,
    /// Let leaders seal pages in every seed, not only in a third of them
    #[arg(long, conflicts_with_all = ["plan", "global"])]
    pub sealing: bool,
    /// Simulate several clusters that exchange events through a global cluster
    #[arg(long)]
    pub global: bool,
    /// Number of single-node member clusters, in addition to the global cluster
    #[arg(long, value_name = "N", requires = "global", conflicts_with = "plan", value_parser = clap::value_parser!(u16).range(1..=200))]
    pub members: Option<u16>,
    /// Stop at the first seed that fails
    #[arg(long)]
    pub stop_at_first: bool,
    /// Do not shorten the schedules of failing seeds
    #[arg(long)]
    pub no_shorten: bool,
    /// Number of seeds to run in parallel [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub jobs: Option<u16>,
}

/// The results of a batch of seeds.
#[derive(Debug, Default, Serialize)]
pub struct Summary {
    pub seeds: u64,
    pub passed: u64,
    pub failed: Vec<Failure>,
    /// Real time, in seconds.
    pub seconds: f64,
    /// Virtual time of all runs, in seconds.
    pub simulated_seconds: f64,
    pub coverage: Coverage,
    /// Required coverage that was not reached, which makes the result unknown.
    pub missed: Vec<String>,
    /// A rare path that was not reached, and that only a larger batch must reach.
    pub missed_rare: Option<String>,
    /// A hash of all runs in seed order. The same build gives the same hash for the same seeds.
    pub trace_hash: String,
}

/// A seed that failed.
#[derive(Debug, Serialize)]
pub struct Failure {
    #[serde(serialize_with = "super::json_u64::serialize")]
    pub seed: u64,
    /// Virtual time of the first violation, in microseconds since the run began.
    pub at: u64,
    pub invariant: String,
    pub detail: String,
    /// All violations, the first one included.
    pub violations: Vec<Violation>,
    /// The command that reproduces the run.
    pub reproduce: String,
    /// The plan reduced to the steps needed for the failure, for `--plan`; `None` if it was not
    /// shortened.
    pub shortened: Option<Value>,
}

/// The plan as JSON, if `--show` is given.
pub fn shown(args: &SimArgs) -> Result<Option<String>> {
    fn text(plan: Option<impl Simulation>) -> Result<Option<String>> {
        Ok(plan.map(|plan| serde_json::to_string_pretty(&plan)).transpose()?)
    }
    match (args.show, args.global) {
        (false, _) => Ok(None),
        (true, false) => text(chosen(args, |seed| draw(args, seed))?),
        (true, true) => text(chosen(args, |seed| global::draw(seed, args.members))?),
    }
}

/// Runs what the arguments ask for; progress goes to stderr.
pub fn simulate(args: &SimArgs) -> Result<Summary> {
    watch_panics();
    match args.global {
        false => play(args, |seed| draw(args, seed)),
        true => play(args, |seed| global::draw(seed, args.members)),
    }
}

/// The plan of a single cluster for a seed.
fn draw(args: &SimArgs, seed: u64) -> plan::Plan {
    let plan = plan::draw(seed);
    if args.sealing { with_sealing(plan) } else { plan }
}

fn play<P: Simulation>(args: &SimArgs, draw: impl Fn(u64) -> P + Sync) -> Result<Summary> {
    match chosen(args, &draw)? {
        Some(plan) => one(args, &plan),
        None => many(args, draw),
    }
}

/// The plan selected by `--plan` or `--seed`, if any.
fn chosen<P: Simulation>(args: &SimArgs, draw: impl Fn(u64) -> P) -> Result<Option<P>> {
    Ok(match (&args.plan, args.seed) {
        (Some(path), _) => Some(plan_file::read(path)?),
        (None, seed) => seed.map(draw),
    })
}

/// The arguments that reproduce a run.
fn how(args: &SimArgs, seed: u64) -> String {
    let mut how = if args.global { "--global ".to_string() } else { String::new() };
    if args.sealing {
        how += "--sealing ";
    }
    if let Some(members) = args.members {
        how += &format!("--members {members} ");
    }
    how + &match &args.plan {
        Some(path) => format!("--plan {}", path.display()),
        None => format!("--seed {seed}"),
    }
}

fn one<P: Simulation>(args: &SimArgs, plan: &P) -> Result<Summary> {
    let trace = match &args.trace {
        Some(path) => {
            Some(File::create(path).with_context(|| format!("create {}", path.display()))?)
        }
        None => None,
    };
    let started = Instant::now();
    let ran = run(plan, trace);
    let mut summary = Summary::default();
    let hash = ran.findings.trace_hash;
    summary.add(plan, ran, &how(args, plan.seed()), !args.no_shorten);
    summary.seconds = started.elapsed().as_secs_f64();
    summary.trace_hash = format!("{hash:016x}");
    summary.judge_coverage::<P>();
    if plan.steps().is_empty() {
        summary.missed.push("any fault (the plan has no steps)".into());
    }
    Ok(summary)
}

fn many<P: Simulation>(args: &SimArgs, draw: impl Fn(u64) -> P + Sync) -> Result<Summary> {
    let started = Instant::now();
    // The workers count a little beyond the end.
    let end =
        args.from.checked_add(args.seeds).filter(|end| *end <= u64::MAX - u64::from(u16::MAX));
    let Some(end) = end else {
        let (from, seeds) = (args.from, args.seeds);
        return Err(
            UsageError(format!("--from {from} --seeds {seeds} goes beyond the last seed")).into()
        );
    };
    let next = AtomicU64::new(args.from);
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get());
    let jobs = args.jobs.map_or(cores, usize::from);
    let total = Mutex::new((Summary::default(), BTreeMap::new()));
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end {
                        return;
                    }
                    let plan = draw(seed);
                    let ran = run(&plan, None);
                    let mut found = Summary::default();
                    let hash = ran.findings.trace_hash;
                    found.add(&plan, ran, &how(args, seed), !args.no_shorten);
                    if args.stop_at_first && !found.failed.is_empty() {
                        next.store(end, Ordering::Relaxed);
                    }
                    let failed = !found.failed.is_empty();
                    let mut total = total.lock();
                    total.0.join(found);
                    total.1.insert(seed, hash);
                    progress(&total.0, args.seeds, started, failed.then_some(seed));
                }
            });
        }
    });
    let (mut summary, hashes) = total.into_inner();
    let bytes: Vec<u8> = hashes.values().flat_map(|hash: &u64| hash.to_le_bytes()).collect();
    summary.trace_hash = format!("{:016x}", xxhash_rust::xxh3::xxh3_64(&bytes));
    summary.seconds = started.elapsed().as_secs_f64();
    summary.failed.sort_by_key(|failure| failure.seed);
    summary.judge_coverage::<P>();
    Ok(summary)
}

fn progress(summary: &Summary, seeds: u64, started: Instant, failed: Option<u64>) {
    if let Some(seed) = failed {
        print::err(format_args!("sim: seed {seed} failed"));
    }
    if failed.is_some() || summary.seeds.is_multiple_of(50) || summary.seeds == seeds {
        print::err(format_args!(
            "sim: {} of {seeds} seeds, {} failed, {:.0} s simulated in {:.0} s",
            summary.seeds,
            summary.failed.len(),
            summary.simulated_seconds,
            started.elapsed().as_secs_f64(),
        ));
    }
}

impl Summary {
    /// The overall result.
    pub fn word(&self) -> RunResult {
        match (&self.failed[..], &self.missed[..]) {
            ([_, ..], _) => RunResult::Fail,
            ([], [_, ..]) => RunResult::Unknown,
            ([], []) => RunResult::Pass,
        }
    }

    /// The summary as human-readable lines.
    pub fn lines(&self) -> Vec<String> {
        let Summary { passed, seeds, simulated_seconds, seconds, trace_hash, .. } = self;
        let mut lines = vec![
            format!(
                "{passed} of {seeds} seeds passed, {simulated_seconds:.0} s simulated in \
                 {seconds:.0} s, trace hash {trace_hash}"
            ),
            format!("coverage: {}", coverage::described(&self.coverage)),
        ];
        if !self.missed.is_empty() {
            lines.push(format!("unknown: never happened: {}", self.missed.join(", ")));
        }
        if let Some(path) = &self.missed_rare {
            let seeds = coverage::EVERY_PATH_SEEDS;
            lines.push(format!("note: never happened: {path}; required from {seeds} seeds on"));
        }
        lines.extend(self.failed.iter().flat_map(Failure::lines));
        lines
    }

    fn judge_coverage<P: Simulation>(&mut self) {
        let missed = P::COVERAGE.missed(&self.coverage, self.seeds);
        self.missed = missed.into_iter().map(String::from).collect();
        self.missed_rare = P::COVERAGE.excused(&self.coverage, self.seeds).map(String::from);
    }

    fn add<P: Simulation>(&mut self, plan: &P, ran: RunOutcome, how: &str, shortening: bool) {
        self.seeds += 1;
        self.simulated_seconds += ran.lasted.as_secs_f64();
        for (key, count) in &ran.findings.coverage {
            *self.coverage.entry(key.clone()).or_default() += count;
        }
        let Some(first) = ran.findings.violations.first().cloned() else {
            self.passed += 1;
            return;
        };
        let program = std::env::args().next().unwrap_or_else(|| "aqueduct-chaos".into());
        let reproduce = format!("{program} sim {how}");
        let same = |candidate: &P| {
            let again = run(candidate, None).findings.violations;
            again.iter().any(|violation| violation.invariant == first.invariant)
        };
        let shortened = shortening.then(|| shorten(plan, SHORTEN_RUNS, same));
        self.failed.push(Failure {
            seed: plan.seed(),
            at: first.at,
            invariant: first.invariant,
            detail: first.detail,
            violations: ran.findings.violations,
            reproduce,
            shortened: shortened.and_then(|plan| serde_json::to_value(plan).ok()),
        });
    }

    fn join(&mut self, other: Summary) {
        self.seeds += other.seeds;
        self.passed += other.passed;
        self.failed.extend(other.failed);
        self.simulated_seconds += other.simulated_seconds;
        for (key, count) in other.coverage {
            *self.coverage.entry(key).or_default() += count;
        }
    }
}

impl Failure {
    fn lines(&self) -> Vec<String> {
        let Failure { seed, invariant, detail, reproduce, .. } = self;
        let (at, count) = (self.at as f64 / 1e6, self.violations.len());
        let mut lines = vec![
            format!("seed {seed}: {at:.3} s: {invariant}: {detail}"),
            format!("  the first of {count} violations; every record of it: --trace FILE"),
            format!("  {reproduce}"),
        ];
        if let Some(plan) = &self.shortened {
            lines.push("  these steps are enough (the plan is in `--output json`):".into());
            let steps = plan["steps"].as_array().into_iter().flatten();
            lines.extend(steps.map(|step| format!("    {step}")));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::WorldPlan;
    use crate::sim::plan::Plan;

    /// A batch in which all seeds passed, and everything happened but `absent`.
    fn batch<P: Simulation>(seeds: u64, absent: &[&str]) -> Summary {
        let reached = P::COVERAGE.everything.iter().filter(|key| !absent.contains(key));
        let shares = P::COVERAGE.shares.iter().map(|(key, _)| (key.to_string(), seeds));
        let coverage = reached.map(|key| (key.to_string(), 1)).chain(shares).collect();
        let mut summary = Summary { seeds, passed: seeds, coverage, ..Summary::default() };
        summary.judge_coverage::<P>();
        summary
    }

    #[test]
    fn a_hundred_seeds_pass_without_one_rare_path_and_name_it() {
        let summary = batch::<Plan>(100, &["mended"]);
        assert_eq!(summary.word(), RunResult::Pass);
        assert_eq!(summary.lines()[2], "note: never happened: mended; required from 200 seeds on");
        assert_eq!(batch::<WorldPlan>(100, &["crossed_again"]).word(), RunResult::Pass);
        assert_eq!(batch::<Plan>(100, &[]).missed_rare, None);
    }

    #[test]
    fn a_larger_batch_must_reach_every_path() {
        assert_eq!(batch::<Plan>(199, &["mended"]).word(), RunResult::Pass);
        let summary = batch::<Plan>(200, &["mended"]);
        assert_eq!(summary.word(), RunResult::Unknown);
        assert_eq!(summary.lines()[2..], ["unknown: never happened: mended"]);
        assert_eq!(batch::<WorldPlan>(200, &["crossed_again"]).word(), RunResult::Unknown);
        assert_eq!(batch::<Plan>(200, &[]).word(), RunResult::Pass);
    }

    #[test]
    fn two_missed_paths_or_a_common_one_are_unknown() {
        assert_eq!(batch::<Plan>(100, &["mended", "rotted"]).missed, ["mended", "rotted"]);
        assert_eq!(batch::<Plan>(100, &["fault:kill"]).word(), RunResult::Unknown);
        assert_eq!(batch::<Plan>(1, &["deliveries"]).word(), RunResult::Unknown);
    }
}
