//! Loads, changes and judges a recorded history.

use std::fs::File;
use std::ops::Range;

use aqueduct_chaos::history::{Outcome, Phase, ProxyView, Record, Stage, What};
use aqueduct_chaos::invariants::{self, Rules};
use aqueduct_chaos::scenarios;
use aqueduct_chaos::sim::Simulation;
use aqueduct_chaos::sim::plan::Plan;
use flate2::read::GzDecoder;

/// A second, in the unit of [`Record::at`].
pub const SECOND: u64 = 1_000_000;

/// Evaluates an expression on the last record that matches a pattern, and may change that record.
/// The result is `None` if no record matches.
macro_rules! last {
    ($history:expr, $pattern:pat $(if $guard:expr)? => $result:expr) => {
        $history.records.iter_mut().rev().find_map(|record| match &mut record.what {
            $pattern $(if $guard)? => Some($result),
            _ => None,
        })
    };
}
pub(crate) use last;

/// The text of a compressed file in `runs`.
pub fn text(file: &str) -> String {
    let path = format!("{}/tests/forgeries/runs/{file}.gz", env!("CARGO_MANIFEST_DIR"));
    std::io::read_to_string(GzDecoder::new(File::open(&path).expect(&path))).expect(&path)
}

/// The records of a run.
pub fn records(run: &str) -> Vec<Record> {
    let text = text(&format!("{run}.jsonl"));
    text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// A drained run, and the rules by which it is judged.
#[derive(Clone)]
pub struct History {
    pub records: Vec<Record>,
    rules: Rules,
}

impl History {
    /// Takes the rules that the scenario or plan has today, so that a looser limit is noticed.
    pub fn load(run: &str) -> History {
        let rules = match scenarios::find(run) {
            Some(scenario) => scenario.rules(),
            None => serde_json::from_str::<Plan>(&text(&format!("{run}.json"))).unwrap().rules(),
        };
        History { records: records(run), rules }
    }

    /// What the invariant of this name objects to.
    pub fn violations(&self, name: &str) -> Vec<String> {
        let mut all = invariants::all(&self.rules).into_iter();
        let Some(mut invariant) = all.find(|invariant| invariant.name() == name) else {
            return self.violations_in_verdict(name);
        };
        let mut found: Vec<String> =
            self.records.iter().filter_map(|record| invariant.observe(record).err()).collect();
        found.extend(invariant.finish(true));
        found
    }

    /// The same for a check that only scenarios have, as `aqueduct-chaos report` makes it.
    fn violations_in_verdict(&self, name: &str) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        let lines = self.records.iter().map(|record| serde_json::to_string(record).unwrap() + "\n");
        std::fs::write(dir.path().join("history.jsonl"), lines.collect::<String>()).unwrap();
        let violations = scenarios::judge_again(dir.path()).unwrap().violations.into_iter();
        violations.filter(|found| found.invariant == name).map(|found| found.detail).collect()
    }

    /// A copy of the first matching record at or after a time.
    pub fn next(&self, from: u64, matches: impl Fn(&What) -> bool) -> Option<Record> {
        self.records.iter().find(|record| record.at >= from && matches(&record.what)).cloned()
    }

    /// When a phase began.
    pub fn began(&self, phase: Phase) -> Option<u64> {
        Some(self.next(0, |what| *what == What::Phase { phase })?.at)
    }

    /// When each fault began.
    pub fn faults(&self) -> Vec<u64> {
        let begins =
            |record: &&Record| matches!(record.what, What::Fault { stage: Stage::Begin, .. });
        self.records.iter().filter(begins).map(|record| record.at).collect()
    }

    /// A consumer's ledger in the last status.
    pub fn ledger(&mut self, consumer: &str) -> Option<&mut ProxyView> {
        let view = last!(self, What::Status { outcome: Outcome::Ok(view), .. } => view)?;
        let mut proxies = view.channels.iter_mut().flat_map(|channel| &mut channel.proxies);
        proxies.find(|proxy| proxy.name == consumer)
    }

    /// Adds a record behind the others of its time.
    pub fn insert(&mut self, record: Record) {
        let index = self.records.partition_point(|other| other.at <= record.at);
        self.records.insert(index, record);
    }

    /// Removes the matching records. Returns `None` if there is none.
    pub fn remove(&mut self, matches: impl Fn(&Record) -> bool) -> Option<()> {
        let before = self.records.len();
        self.records.retain(|record| !matches(record));
        (self.records.len() < before).then_some(())
    }

    /// Moves the matching records of an interval to its end. Returns `None` if there is none.
    pub fn delay(&mut self, time: Range<u64>, matches: impl Fn(&Record) -> bool) -> Option<()> {
        let mut moved = None;
        for record in &mut self.records {
            if time.contains(&record.at) && matches(record) {
                record.at = time.end;
                moved = Some(());
            }
        }
        self.records.sort_by_key(|record| record.at);
        moved
    }
}
