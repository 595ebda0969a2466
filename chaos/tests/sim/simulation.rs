//! Simulation tests for the gate: a range of seeds, every regression plan, and a determinism check.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use aqueduct_chaos::sim::coverage::OF_CLUSTERS;
use aqueduct_chaos::sim::plan::{self, Cut, Plan, Step, Timed};
use aqueduct_chaos::sim::{Simulation, WorldPlan, draw_world, run, watch_panics};
use aqueduct_chaos::verdict::Coverage;
use parking_lot::Mutex;

/// The seeds that run here. scripts/nightly runs others, and so many that everything must happen.
const SEEDS: u64 = 8;
/// The same of worlds with several clusters.
const WORLD_SEEDS: u64 = 2;

/// What came of some plans.
#[derive(Default)]
struct Found {
    covered: Coverage,
    failed: Vec<String>,
    /// By seed.
    trace_hashes: BTreeMap<u64, u64>,
}

/// Runs all plans, several at a time.
fn run_all(plans: &[impl Simulation]) -> Found {
    watch_panics();
    let (next, found) = (AtomicUsize::new(0), Mutex::new(Found::default()));
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get());
    std::thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| {
                while let Some(plan) = plans.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let findings = run(plan, None).findings;
                    let mut found = found.lock();
                    for (key, count) in findings.coverage {
                        *found.covered.entry(key).or_default() += count;
                    }
                    let first = findings.violations.first();
                    found.failed.extend(
                        first.map(|violation| format!("seed {}: {violation:?}", plan.seed())),
                    );
                    found.trace_hashes.insert(plan.seed(), findings.trace_hash);
                }
            });
        }
    });
    found.into_inner()
}

#[test]
fn seeds_hold_and_are_the_same_runs_in_another_process() {
    let plans: Vec<Plan> = (0..SEEDS).map(plan::draw).collect();
    let Found { covered: did, failed, trace_hashes } = run_all(&plans);
    assert!(failed.is_empty(), "again with `aqueduct-chaos sim --seed S`:\n{}", failed.join("\n"));
    let missed = OF_CLUSTERS.missed(&did, SEEDS);
    assert!(missed.is_empty(), "{SEEDS} seeds never met with {missed:?}");
    // Faults of many kinds are in these.
    let again = [3, 7].map(elsewhere);
    assert_eq!(again, [3, 7].map(|seed| format!("{:016x}", trace_hashes[&seed])));
    assert_ne!(again[0], again[1]);
}

/// `scripts/test` runs this one.
#[test]
fn two_further_seeds_hold() {
    let failed = run_all(&[SEEDS, SEEDS + 1].map(plan::draw)).failed;
    assert!(failed.is_empty(), "again with `aqueduct-chaos sim --seed S`:\n{}", failed.join("\n"));
}

#[test]
fn a_slow_consumer_gets_its_events_from_sealed_pages() {
    let has_small_burst =
        |plan: &Plan| plan.load.suppliers.iter().any(|supplier| supplier.events_max == 1_100);
    let is_plain =
        |plan: &Plan| plan.load.suppliers.iter().all(|supplier| supplier.asks.priority == 0.0);
    let plan = (0..1_000).map(plan::draw).find(|plan| has_small_burst(plan) && is_plain(plan));
    // Without faults the first leader stays long enough to seal.
    let Found { covered, failed, .. } = run_all(&[plan.unwrap().with_steps(Vec::new())]);
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    for path in ["page_seals_proposed", "pages_loaded"] {
        assert!(covered.contains_key(path), "no {path} in {covered:?}");
    }
}

#[test]
fn the_phase_without_faults_begins_after_the_last_fault_has_ended() {
    // The cluster keeps its leader during this partition, which outlasts the time for faults.
    let step = Step::Partition { cut: Cut::BetweenFollowers, for_ms: 4_000 };
    let plan = plan::draw(SEEDS).with_steps(vec![Timed { at_ms: 12_500, step }]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let violations = run(&plan, Some(file.reopen().unwrap())).findings.violations;
    assert!(violations.is_empty(), "{violations:?}");
    let trace = std::fs::read_to_string(file.path()).unwrap();
    let ended = trace.find(r#""stage":"end""#).unwrap();
    assert!(ended < trace.find(r#""phase":"heal""#).unwrap());
}

#[test]
fn events_cross_between_simulated_clusters() {
    let plans: Vec<_> = (0..WORLD_SEEDS).map(|seed| draw_world(seed, None)).collect();
    let Found { covered: did, failed, .. } = run_all(&plans);
    let again = "again with `aqueduct-chaos sim --global --seed S`";
    assert!(failed.is_empty(), "{again}:\n{}", failed.join("\n"));
    assert!(did["accepted_answers"] > 0 && did["deliveries"] > did["accepted_answers"], "{did:?}");
}

/// The plans in a directory.
fn plans_in<P: Simulation>(dir: &str) -> Vec<P> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join(dir);
    let mut plans = Vec::new();
    for entry in std::fs::read_dir(&dir).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "json") {
            let text = std::fs::read_to_string(&path).unwrap();
            plans.push(serde_json::from_str(&text).unwrap_or_else(|e| panic!("{path:?}: {e}")));
        }
    }
    assert!(!plans.is_empty());
    plans
}

#[test]
fn plans_that_found_something_hold_with_the_journal() {
    let mut plans = plans_in::<Plan>("regressions");
    plans.iter_mut().for_each(|plan| plan.cluster.journal = true);
    let Found { covered, failed, .. } = run_all(&plans);
    assert!(failed.is_empty(), "with `\"journal\": true`:\n{}", failed.join("\n"));
    for path in ["stalled_leaders_replaced", "journals_recovered"] {
        assert!(covered.contains_key(path), "no {path} in {covered:?}");
    }
}

#[test]
#[ignore = "slow: scripts/nightly runs it"]
fn plans_that_found_something_without_the_journal_hold_without_it() {
    let mut plans = plans_in::<Plan>("regressions");
    plans.retain(|plan| !plan.cluster.journal);
    let failed = run_all(&plans).failed;
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn plans_of_several_clusters_that_found_something_hold_as_stored_and_with_the_journal() {
    let mut plans = plans_in::<WorldPlan>("regressions/global");
    for mut plan in plans.clone() {
        if plan.clusters.iter().any(|member| !member.cluster.journal) {
            plan.clusters.iter_mut().for_each(|member| member.cluster.journal = true);
            plans.push(plan);
        }
    }
    let failed = run_all(&plans).failed;
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// The trace hash of a seed, run by a process of its own.
fn elsewhere(seed: u64) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_aqueduct-chaos"))
        .args(["sim", "--output", "json", "--seed", &seed.to_string()])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let answer: serde_json::Value = serde_json::from_str(&text).unwrap_or_else(|e| {
        panic!("{e}: {text} {}", String::from_utf8_lossy(&output.stderr));
    });
    answer["trace_hash"].as_str().unwrap().to_owned()
}
