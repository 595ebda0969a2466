//! Records a simulation: hashes each record and checks it against the invariants as it arrives.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use xxhash_rust::xxh3::Xxh3;

use super::env::now;
use crate::history::{Record, Recorder, What};
use crate::invariants::{Conclusion, Judge, Rules};
use crate::verdict::{Coverage, Violation, cover};

/// The recorder of a simulation, or of one of its clusters. Clones share it.
#[derive(Clone)]
pub struct SimRecorder {
    /// The cluster's name; empty: there is only one.
    cluster: String,
    notes: Arc<Mutex<RecorderState>>,
}

struct RecorderState {
    /// Violations reported by checks other than the invariants.
    reported: Vec<Violation>,
    /// Each cluster is judged by itself.
    judges: BTreeMap<String, Judge>,
    rules: Rules,
    hash: Xxh3,
    records: u64,
    coverage: Coverage,
    trace: Option<BufWriter<File>>,
    first: Option<Violation>,
    line: Vec<u8>,
}

/// The violations, coverage and trace hash of a simulation.
pub struct Findings {
    pub violations: Vec<Violation>,
    pub coverage: Coverage,
    /// Of all records, times included.
    pub trace_hash: u64,
    pub records: u64,
}

impl SimRecorder {
    /// With a trace, every record is also written there, a line each.
    pub fn new(rules: Rules, trace: Option<File>) -> SimRecorder {
        let notes = RecorderState {
            reported: Vec::new(),
            judges: BTreeMap::new(),
            rules,
            hash: Xxh3::new(),
            records: 0,
            coverage: Coverage::new(),
            trace: trace.map(BufWriter::new),
            first: None,
            line: Vec::new(),
        };
        SimRecorder { cluster: String::new(), notes: Arc::new(Mutex::new(notes)) }
    }

    /// For one of several clusters.
    pub fn of(&self, cluster: &str) -> SimRecorder {
        SimRecorder { cluster: cluster.into(), notes: self.notes.clone() }
    }

    /// Records a violation found by another check.
    pub fn report_violation(&self, violation: Violation) {
        let mut notes = self.lock();
        notes.first.get_or_insert_with(|| violation.clone());
        notes.reported.push(violation);
    }

    /// Whether a violation has been found.
    pub fn has_violation(&self) -> bool {
        self.lock().first.is_some()
    }

    /// How often a path of the coverage has been recorded so far.
    pub fn count(&self, path: &str) -> u64 {
        self.lock().coverage.get(path).copied().unwrap_or(0)
    }

    /// Ends the recording. `drained` enables the checks that need a drained run.
    pub fn finish(&self, drained: bool) -> Findings {
        let mut notes = self.lock();
        if let Some(trace) = &mut notes.trace {
            let _ = trace.flush();
        }
        let mut violations = std::mem::take(&mut notes.reported);
        for (cluster, judge) in std::mem::take(&mut notes.judges) {
            let Conclusion { violations: found, figures, .. } = judge.conclude(drained);
            violations.extend(found.into_iter().map(|violation| in_cluster(&cluster, violation)));
            for (figure, count) in figures.into_iter().filter(|(_, count)| *count > 0) {
                *notes.coverage.entry(figure).or_default() += count;
            }
        }
        violations.sort_by_key(|violation| violation.at);
        Findings {
            violations,
            coverage: notes.coverage.clone(),
            trace_hash: notes.hash.digest(),
            records: notes.records,
        }
    }

    fn lock(&self) -> MutexGuard<'_, RecorderState> {
        self.notes.lock()
    }
}

fn in_cluster(cluster: &str, violation: Violation) -> Violation {
    match cluster {
        "" => violation,
        _ => Violation { detail: format!("{cluster}: {}", violation.detail), ..violation },
    }
}

impl Recorder for SimRecorder {
    fn record(&self, by: &str, what: What) {
        let by = if self.cluster.is_empty() { by.into() } else { format!("{}/{by}", self.cluster) };
        let record = Record { at: now().as_micros() as u64, by, what };
        if let What::Violated { invariant, detail } = &record.what {
            self.report_violation(Violation {
                invariant: invariant.clone(),
                at: record.at,
                detail: detail.clone(),
            });
        }
        self.lock().take(&self.cluster, &record);
    }
}

impl RecorderState {
    fn take(&mut self, cluster: &str, record: &Record) {
        self.line.clear();
        // Numbers, strings and lists of them: it cannot fail.
        let _ = serde_json::to_writer(&mut self.line, record);
        self.line.push(b'\n');
        self.hash.update(&self.line);
        self.records += 1;
        cover(&mut self.coverage, record);
        if let Some(trace) = &mut self.trace {
            let _ = trace.write_all(&self.line);
        }
        if !self.judges.contains_key(cluster) {
            self.judges.insert(cluster.into(), Judge::new(self.rules.clone()));
        }
        let judge = self.judges.get_mut(cluster);
        if let Some(violation) = judge.and_then(|judge| judge.observe(record)) {
            if let Some(trace) = &mut self.trace {
                let _ = writeln!(trace, "VIOLATION {violation:?}");
            }
            self.first.get_or_insert(violation);
        }
    }
}
