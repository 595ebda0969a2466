//! The *outcome record*: the outcomes of the latest events below a proxy's floor.
//!
//! The floor only rises, so the record grows at its end and forgets at its beginning. It lists runs
//! of events that were not acked. `filtered` runs have a limit of their own, so that they do not
//! push out the rare outcomes.
//!
//! The record is not part of the state hash, and no command reads it: a node that loads a snapshot
//! without records knows less than the others.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::Proxy;
use crate::machine::Machine;
use crate::types::{Counts, Outcome, Seq, SeqRange};

/// The most runs of `filtered` events in one record. Few in tests, so that they get there.
const FILTERED_RUNS_MAX: usize = if cfg!(test) { 3 } else { 256 };
/// The most runs of expired, discarded, dead-lettered and skipped events in one record.
const RARE_RUNS_MAX: usize = if cfg!(test) { 4 } else { 1024 };

/// What is known about the outcome of a settled event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordedOutcome {
    Known(Outcome),
    /// The event was either acked or filtered.
    AckedOrFiltered {
        /// The patterns, the filters and `on_filter_error` have not changed since the event was
        /// accepted, so evaluating it decides between the two.
        selection_unchanged: bool,
    },
    Unknown,
}

/// The outcome record of one proxy.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct OutcomeRecord {
    filtered: Runs,
    rare: Runs,
    /// Events from this sequence on were accepted under the proxy's current selection.
    pub selection_since: Seq,
}

/// Ascending runs of events with one outcome each.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Runs {
    /// No run is missing from this sequence on.
    complete_from: Seq,
    runs: VecDeque<(SeqRange, Outcome)>,
}

impl Runs {
    fn push(&mut self, range: SeqRange, outcome: Outcome, max: usize) {
        if let Some((last, same)) = self.runs.back_mut()
            && *same == outcome
            && last.last.checked_add(1) == Some(range.first)
        {
            last.last = range.last;
            return;
        }
        if self.runs.len() >= max
            && let Some((oldest, _)) = self.runs.pop_front()
        {
            self.complete_from = oldest.last.saturating_add(1);
        }
        self.runs.push_back((range, outcome));
    }

    fn get(&self, seq: Seq) -> Option<Outcome> {
        let at = self.runs.partition_point(|(range, _)| range.last < seq);
        self.runs.get(at).filter(|(range, _)| range.first <= seq).map(|(_, outcome)| *outcome)
    }

    fn count(&self, outcome: Outcome) -> u64 {
        let runs = self.runs.iter().filter(|(_, of)| *of == outcome);
        runs.fold(0, |sum, (range, _)| sum.saturating_add(range.len()))
    }
}

impl OutcomeRecord {
    /// A record that knows nothing below `floor`.
    pub fn new(floor: Seq) -> OutcomeRecord {
        let runs = Runs { complete_from: floor, runs: VecDeque::new() };
        OutcomeRecord { filtered: runs.clone(), rare: runs, selection_since: 0 }
    }

    /// Records events that the floor has passed. The calls for `filtered` must ascend, and so must
    /// those for the rare outcomes.
    pub fn push(&mut self, range: SeqRange, outcome: Outcome) {
        match outcome {
            Outcome::Acked => {}
            Outcome::Filtered => self.filtered.push(range, outcome, FILTERED_RUNS_MAX),
            _ => self.rare.push(range, outcome, RARE_RUNS_MAX),
        }
    }

    /// The outcome of an event below the floor. `counts` are those of all events below the floor.
    fn outcome(&self, seq: Seq, counts: &Counts) -> RecordedOutcome {
        if let Some(outcome) = self.filtered.get(seq).or_else(|| self.rare.get(seq)) {
            return RecordedOutcome::Known(outcome);
        }
        let is_possible = |outcome: &Outcome| {
            let runs = match outcome {
                Outcome::Acked => return counts.get(Outcome::Acked) > 0,
                Outcome::Filtered => &self.filtered,
                _ => &self.rare,
            };
            seq < runs.complete_from && counts.get(*outcome) > runs.count(*outcome)
        };
        let possible: Vec<Outcome> = Outcome::ALL.into_iter().filter(is_possible).collect();
        match possible[..] {
            [outcome] => RecordedOutcome::Known(outcome),
            [Outcome::Acked, Outcome::Filtered] => RecordedOutcome::AckedOrFiltered {
                selection_unchanged: seq >= self.selection_since,
            },
            _ => RecordedOutcome::Unknown,
        }
    }
}

impl Proxy {
    /// Gives a decoded proxy an empty record. `next_seq` is that of its channel.
    pub(in crate::machine) fn begin_record(&mut self, next_seq: Seq) {
        let selection_since = if self.revision == 1 { 0 } else { next_seq };
        self.settled.record = OutcomeRecord { selection_since, ..OutcomeRecord::new(self.floor()) };
    }
}

impl Machine {
    /// What is known for certain about the outcome of an event. `Unknown` also if the event is
    /// pending, or was never offered to the proxy.
    pub fn recorded_outcome(&self, proxy: &Proxy, seq: Seq) -> RecordedOutcome {
        let settled = &proxy.settled;
        if seq < proxy.start_seq() || !settled.is_settled(seq) {
            return RecordedOutcome::Unknown;
        }
        match settled.winners(SeqRange::one(seq)).pop() {
            Some((_, Some(outcome))) => RecordedOutcome::Known(outcome),
            _ => settled.record.outcome(seq, &settled.counts_below_floor()),
        }
    }
}
