//! The result of a run: violations, coverage counters, and pass, fail or unknown.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::history::{DropReason, Ending, Outcome, Record, Stage, What};
use crate::trend::{Role, Trend};

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub invariant: String,
    /// When it was seen: microseconds since the run began.
    pub at: u64,
    pub detail: String,
}

/// How a node's use of resources developed during a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTrends {
    pub node: u64,
    /// How often its process was started again meanwhile.
    pub restarts: u64,
    pub trends: Vec<Trend>,
    /// The roles that it had, but with too few samples in the early or the late window.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_compared: Vec<Role>,
}

/// The overall result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunResult {
    /// All invariants held, and the required coverage was reached.
    Pass,
    /// An invariant was violated.
    Fail,
    /// No violation was found, but the run missed required coverage or could not be evaluated.
    Unknown,
}

impl RunResult {
    /// The process's exit code.
    pub fn exit_code(self) -> u8 {
        match self {
            RunResult::Pass => 0,
            RunResult::Fail => 1,
            RunResult::Unknown => 2,
        }
    }
}

impl std::fmt::Display for RunResult {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(match self {
            RunResult::Pass => "pass",
            RunResult::Fail => "fail",
            RunResult::Unknown => "unknown",
        })
    }
}

/// The result of a run on real processes, stored as `verdict.json`. Scripts rely on its format.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Verdict {
    pub scenario: String,
    pub seed: u64,
    pub nodes: usize,
    /// The worker threads of each node. `None` if the history does not say.
    pub worker_threads: Option<u64>,
    /// How long the faults were to go on.
    pub seconds: u64,
    pub verdict: RunResult,
    /// Events acknowledged.
    pub acked: u64,
    /// Acknowledged events that some durable consumer never got.
    pub lost: u64,
    /// Events whose publish outcome is unknown.
    pub unknown: u64,
    pub violations: Vec<Violation>,
    /// Invariants that saw no relevant record, and so prove nothing.
    #[serde(default)]
    pub nothing_to_judge: Vec<String>,
    pub coverage: Coverage,
    /// The required coverage.
    pub required: Coverage,
    /// The parts of the scenario that this machine could not run, with reasons.
    pub left_out: Vec<String>,
    /// Faults that could not be injected or undone, with their errors.
    #[serde(default)]
    pub faults_failed: Vec<String>,
    /// From a kill of the leader to the next acknowledgement of an event published after it, each
    /// in milliseconds, in the order of the kills.
    pub failover_ms: Vec<u64>,
    /// From the start of each damaged node until it was a voter again by itself, in milliseconds.
    #[serde(default)]
    pub rejoin_ms: Vec<u64>,
    /// The samples and figures of `resources-flat`, where that is required.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<NodeTrends>,
    /// What went wrong with the run itself, if anything.
    pub error: Option<String>,
    /// The command that reproduces the run.
    pub reproduce: String,
}

impl Verdict {
    /// The nodes, their threads, the duration and the seed, in words.
    pub fn setup(&self) -> String {
        let Verdict { nodes, seconds, seed, .. } = self;
        let threads = match self.worker_threads {
            None => String::new(),
            Some(1) => " with 1 worker thread each".into(),
            Some(count) => format!(" with {count} worker threads each"),
        };
        format!("{nodes} nodes{threads}, {seconds} s, seed {seed}")
    }

    /// The reasons why the run is inconclusive. Missed coverage is not listed for an aborted run.
    pub fn doubts(&self) -> Vec<String> {
        let mut doubts: Vec<String> = self.error.clone().into_iter().collect();
        doubts.extend(self.faults_failed.iter().map(|why| format!("a fault went wrong: {why}")));
        if self.error.is_none() && !self.did_nothing() {
            let missed = self.required.iter().filter(|(key, least)| self.count(key) < **least);
            doubts.extend(missed.map(|(key, least)| {
                format!(
                    "too little happened: the count {key} is {}, at least {least} is needed",
                    self.count(key)
                )
            }));
        }
        doubts
    }

    /// The nodes and roles whose resources had too few samples to be compared.
    pub fn not_compared(&self) -> Vec<String> {
        let roles = self.resources.iter().flat_map(|NodeTrends { node, not_compared, .. }| {
            not_compared.iter().map(move |role| format!("node {node} as {}", role.name()))
        });
        roles.collect()
    }

    /// Records a problem of the run itself, which prevents a pass.
    pub fn doubt(&mut self, why: &str) {
        self.error.get_or_insert_with(|| why.into());
        if self.verdict == RunResult::Pass {
            self.verdict = RunResult::Unknown;
        }
    }

    /// The value of a coverage counter.
    pub fn count(&self, key: &str) -> u64 {
        self.coverage.get(key).copied().unwrap_or_default()
    }

    /// Whether the run was skipped. `left_out` has the reason.
    fn did_nothing(&self) -> bool {
        self.acked == 0 && !self.left_out.is_empty()
    }
}

/// Counters by name. `acked` counts each event once; answers and deliveries have their own
/// counters.
pub type Coverage = BTreeMap<String, u64>;

/// Adds a record to the coverage counters.
pub fn cover(coverage: &mut Coverage, record: &Record) {
    let key = match &record.what {
        What::Published { outcome: Outcome::Ok(place), .. } if place.duplicate => {
            "duplicate_answers"
        }
        What::Published { outcome: Outcome::Ok(_), .. } => "accepted_answers",
        What::Published { outcome: Outcome::Fail(code), .. } => {
            if code == "storage_failed" {
                *coverage.entry("refused_for_room".into()).or_default() += 1;
            }
            "refused_answers"
        }
        What::Published { outcome: Outcome::Unknown(_), .. } => "unknown_answers",
        What::Delivered { marked, .. } => {
            if *marked {
                *coverage.entry("deliveries_marked".into()).or_default() += 1;
            }
            "deliveries"
        }
        What::Settled { outcome: Outcome::Ok(()), .. } => "settled",
        What::Settled { .. } => "settlements_unconfirmed",
        What::Detached { .. } => "detached",
        What::Status { outcome: Outcome::Ok(view), .. } if view.linearizable => "statuses",
        What::StateHash { .. } => "hashes",
        What::Judged { judgement, seqs, .. } => {
            let key = match judgement {
                DropReason::Expired => "judged_expired",
                DropReason::Discarded => "judged_discarded",
            };
            *coverage.entry(key.into()).or_default() += seqs.len() as u64;
            return;
        }
        What::Excluded { ending, seqs, .. } => {
            let key = match ending {
                Ending::Filtered => "filtered",
                Ending::DeadLettered => "filter_dead_letters",
            };
            *coverage.entry(key.into()).or_default() += seqs.len() as u64;
            return;
        }
        What::Damaged { .. } => "damaged",
        What::Fault { fault, stage: Stage::Begin, .. } => {
            *coverage.entry(format!("fault:{fault}")).or_default() += 1;
            return;
        }
        What::Note { key, count, .. } => {
            *coverage.entry(key.clone()).or_default() += count;
            return;
        }
        _ => return,
    };
    *coverage.entry(key.to_owned()).or_default() += 1;
}

/// Computes the result: fail on any violation, otherwise unknown if required coverage is missing.
pub fn word(violations: &[Violation], coverage: &Coverage, required: &Coverage) -> RunResult {
    let did = |(key, least): (&String, &u64)| coverage.get(key).is_some_and(|count| count >= least);
    match violations {
        [_, ..] => RunResult::Fail,
        [] if required.iter().all(did) => RunResult::Pass,
        [] => RunResult::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_did_nothing_does_not_pass() {
        let required = Coverage::from([("leader_kills".into(), 2)]);
        let did = |count| Coverage::from([("leader_kills".to_string(), count)]);
        assert_eq!(word(&[], &did(2), &required), RunResult::Pass);
        assert_eq!(word(&[], &did(1), &required), RunResult::Unknown);
        assert_eq!(word(&[], &Coverage::new(), &required), RunResult::Unknown);
        let violation = Violation { invariant: "x".into(), at: 0, detail: String::new() };
        assert_eq!(word(&[violation], &did(2), &required), RunResult::Fail);
    }
}
