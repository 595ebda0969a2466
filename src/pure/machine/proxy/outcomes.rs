//! The *outcome record*: the outcomes of the latest events below a proxy's floor.
//!
//! The floor only rises, so the record grows at its end and forgets at its beginning. It has the
//! events that were not acked: a compressed set of the `filtered` ones, which may alternate with
//! acked ones, and runs of the rare outcomes.
//!
//! The record is not part of the state hash, and no command reads it: a node that loads a snapshot
//! without records knows less than the others.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::Proxy;
use crate::machine::Machine;
use crate::seq_set::SeqSet;
use crate::types::{Counts, Outcome, Seq, SeqRange};

/// The latest sequences for which a record knows whether they were `filtered`. Few in tests, so
/// that they get there.
const FILTERED_WINDOW: u64 = if cfg!(test) { 6 } else { 65_536 };
/// The most runs of expired, discarded, dead-lettered and skipped events in one record.
const RARE_RUNS_MAX: usize = if cfg!(test) { 4 } else { 1024 };
/// The same two limits in a channel with `job_history`. The record then takes at most 4 MiB.
const LONG_FILTERED_WINDOW: u64 = 1 << 24;
const LONG_RARE_RUNS_MAX: usize = 65_536;

/// The most runs of other outcomes that one list of acked events passes over.
const PASSED_MAX: usize = 4096;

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
pub struct OutcomeRecord {
    filtered: FilteredSet,
    rare: Runs,
    /// Events from this sequence on were accepted under the proxy's current selection.
    pub selection_since: Seq,
}

/// The `filtered` events among the latest sequences.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct FilteredSet {
    /// No event is missing from this sequence on.
    complete_from: Seq,
    /// The sequence at which the set is next trimmed.
    trim_at: Seq,
    events: SeqSet,
}

impl FilteredSet {
    /// Adds a range after all others, and keeps at least `window` sequences up to its end. The set
    /// is trimmed and compressed only once per sixteenth of the window, so most calls just insert.
    fn push(&mut self, range: SeqRange, window: u64) {
        let step = window.div_ceil(16);
        let oldest = range.last.saturating_sub(window - 1) / step * step;
        self.events.insert(SeqRange { first: range.first.max(oldest), last: range.last });
        if range.last < self.trim_at && range.first >= oldest {
            return;
        }
        self.trim_at = range.last.saturating_add(step);
        if oldest > self.complete_from {
            self.complete_from = oldest;
            self.events.remove(SeqRange { first: 0, last: oldest - 1 });
        }
        self.events.compress();
    }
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
        while self.runs.len() >= max
            && let Some((oldest, _)) = self.runs.pop_front()
        {
            self.complete_from = oldest.last.saturating_add(1);
        }
        self.runs.push_back((range, outcome));
    }

    fn around(&self, seq: Seq) -> Option<(SeqRange, Outcome)> {
        let at = self.runs.partition_point(|(range, _)| range.last < seq);
        self.runs.get(at).filter(|(range, _)| range.first <= seq).copied()
    }

    fn count(&self, outcome: Outcome) -> u64 {
        let runs = self.runs.iter().filter(|(_, recorded)| *recorded == outcome);
        runs.fold(0, |sum, (range, _)| sum.saturating_add(range.len()))
    }
}

impl OutcomeRecord {
    /// A record that knows nothing below `floor`.
    pub fn new(floor: Seq) -> OutcomeRecord {
        let filtered = FilteredSet { complete_from: floor, ..FilteredSet::default() };
        let rare = Runs { complete_from: floor, runs: VecDeque::new() };
        OutcomeRecord { filtered, rare, selection_since: 0 }
    }

    /// Records events that the floor has passed. The calls for `filtered` must ascend, and so must
    /// those for the rare outcomes.
    pub fn push(&mut self, range: SeqRange, outcome: Outcome, is_long: bool) {
        let (window, runs_max) = if is_long {
            (LONG_FILTERED_WINDOW, LONG_RARE_RUNS_MAX)
        } else {
            (FILTERED_WINDOW, RARE_RUNS_MAX)
        };
        match outcome {
            Outcome::Acked => {}
            Outcome::Filtered => self.filtered.push(range, window),
            _ => self.rare.push(range, outcome, runs_max),
        }
    }

    /// The first event of the recorded run that has `last`.
    pub fn run_upto(&self, last: Seq) -> Option<Seq> {
        self.rare
            .around(last)
            .map(|(run, _)| run.first)
            .or_else(|| self.filtered.events.run_upto(last))
    }

    /// The outcome of an event below the floor. `counts` are those of all events below the floor.
    fn outcome(&self, seq: Seq, counts: &Counts) -> RecordedOutcome {
        let filtered = self.filtered.events.contains(seq).then_some(Outcome::Filtered);
        if let Some(outcome) = filtered.or_else(|| Some(self.rare.around(seq)?.1)) {
            return RecordedOutcome::Known(outcome);
        }
        let is_possible = |outcome: &Outcome| {
            let all = counts.get(*outcome);
            match outcome {
                Outcome::Acked => all > 0,
                Outcome::Filtered => {
                    seq < self.filtered.complete_from && all > self.filtered.events.len()
                }
                _ => seq < self.rare.complete_from && all > self.rare.count(*outcome),
            }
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

    /// Up to `max` acked events from `upto` downwards, and where more may follow. It ends where the record does.
    pub fn acked_upto(&self, proxy: &Proxy, upto: Seq, max: usize) -> (Vec<Seq>, Option<Seq>) {
        let settled = &proxy.settled;
        let before =
            |upto| settled.last_settled(upto).filter(|seq| *seq >= proxy.start_seq().max(1));
        let mut acked = Vec::new();
        let mut next = before(upto);
        for _ in 0..max + PASSED_MAX {
            let Some(seq) = next.filter(|_| acked.len() < max) else { break };
            match self.recorded_outcome(proxy, seq) {
                RecordedOutcome::Known(Outcome::Acked) => acked.push(seq),
                RecordedOutcome::Known(_) => {}
                _ => return (acked, None),
            }
            next = before(settled.unacked_run_upto(seq).unwrap_or(seq).saturating_sub(1));
        }
        (acked, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_window_of_filtered_events_is_known_and_small() {
        const WINDOW: u64 = 65_536;
        // The length of the filtered runs, their distance, and the most bytes.
        for (length, period, bytes) in
            [(1, 2, 20_000), (3, 4, 20_000), (999, 1000, 500), (1 << 40, 1 << 41, 100)]
        {
            let (mut set, mut last) = (FilteredSet::default(), 0);
            for run in 0..(200_000 / period).max(2) {
                last = run * period + length;
                set.push(SeqRange { first: run * period + 1, last }, WINDOW);
            }
            assert!(set.complete_from <= last + 1 - WINDOW);
            for seq in set.complete_from..=last {
                assert_eq!(set.events.contains(seq), (seq - 1) % period < length, "{seq}");
            }
            let size = postcard::to_stdvec(&set).unwrap().len();
            assert!(size < bytes, "{size} bytes for runs of {length}");
        }
    }
}
