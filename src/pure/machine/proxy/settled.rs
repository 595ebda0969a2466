//! The set of a proxy's settled events, with their outcomes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::outcomes::OutcomeRecord;
use crate::machine::state_hash::{self, HashKind, HashSum};
use crate::planted::{Bug, planted};
use crate::seq_set::SeqSet;
use crate::types::{Counts, Outcome, ProxyId, Seq, SeqRange, SeqRanges};

/// The first or last event of a run with one outcome.
#[derive(Debug, Clone, Copy)]
enum Border {
    First = 0,
    Last = 1,
}

/// The settled events of one proxy.
///
/// - Every event below `floor` is settled, and above it exactly the members of `above`. `floor`
///   itself is unsettled.
/// - Above the floor an event's outcome is known: `acked` unless a set in `others` has it. Below
///   the floor only the counters and the outcome record remain.
/// - Above the floor the hash terms are the borders of runs of one outcome. They are summed on
///   demand, because priority order settles millions of single events and the hash is rarely
///   needed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Settled {
    pub proxy: ProxyId,
    floor: Seq,
    counts: Counts,
    above: SeqSet,
    others: BTreeMap<Outcome, SeqSet>,
    /// Serialized in a separate snapshot section, which builds before protocol version 13 lack.
    #[serde(skip)]
    pub record: OutcomeRecord,
    /// Whether the record has the limits of `job_history`; derived.
    #[serde(skip)]
    pub has_long_record: bool,
}

impl Settled {
    pub fn new(proxy: ProxyId, floor: Seq) -> Settled {
        Settled {
            proxy,
            floor,
            counts: Counts::default(),
            above: SeqSet::default(),
            others: BTreeMap::new(),
            record: OutcomeRecord::new(floor),
            has_long_record: false,
        }
    }

    /// The first unsettled sequence, or the next one to come.
    pub fn floor(&self) -> Seq {
        self.floor
    }

    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    /// The counts of the events below the floor.
    pub fn counts_below_floor(&self) -> Counts {
        let others = |outcome| self.others.get(&outcome).map_or(0, SeqSet::len);
        let acked = self.above.len().saturating_sub(Outcome::ALL.map(others).iter().sum());
        let mut below = Counts::default();
        for outcome in Outcome::ALL {
            let above = if outcome == Outcome::Acked { acked } else { others(outcome) };
            below.add(outcome, self.counts.get(outcome).saturating_sub(above));
        }
        below
    }

    /// How many events above the floor are settled.
    pub fn above_count(&self) -> u64 {
        self.above.len()
    }

    pub fn is_settled(&self, seq: Seq) -> bool {
        seq < self.floor || self.above.contains(seq)
    }

    /// The first unsettled sequence at or after `from`; it may be one that is yet to come.
    pub fn next_unsettled(&self, from: Seq) -> Option<Seq> {
        let first = from.max(self.floor);
        match self.above.contains(first) {
            true => self.above.run_from(first)?.last.checked_add(1),
            false => Some(first),
        }
    }

    /// The first unsettled range that ends at or after `from`, cut to `from..=last`.
    pub fn unsettled_from(&self, from: Seq, last: Seq) -> Option<SeqRange> {
        let first = self.next_unsettled(from)?;
        if first >= last {
            return (first == last).then_some(SeqRange::one(first));
        }
        let last = self.above.run_from(first).map_or(last, |settled| last.min(settled.first - 1));
        Some(SeqRange { first, last })
    }

    /// The unsettled sequences up to `last`.
    pub fn unsettled_upto(&self, last: Seq) -> SeqSet {
        let mut unsettled = SeqSet::default();
        if self.floor <= last {
            unsettled.insert(SeqRange { first: self.floor, last });
        }
        unsettled.remove_all(&self.above);
        unsettled
    }

    /// The last unsettled sequence at or before `upto`.
    pub fn last_unsettled(&self, upto: Seq) -> Option<Seq> {
        let seq = self.above.run_upto(upto).map_or(Some(upto), |first| first.checked_sub(1));
        seq.filter(|seq| *seq >= self.floor)
    }

    /// The last settled event at or before `upto`.
    pub fn last_settled(&self, upto: Seq) -> Option<Seq> {
        self.above.last_upto(upto).or_else(|| Some(upto.min(self.floor.checked_sub(1)?)))
    }

    /// The first of the consecutive events up to `last` that are known to share an outcome other than `acked`.
    pub fn unacked_run_upto(&self, last: Seq) -> Option<Seq> {
        let above = self.others.values().find_map(|set| set.run_upto(last));
        above.or_else(|| self.record.run_upto(last))
    }

    /// The unsettled ranges in `first..=last`, ascending.
    pub fn unsettled(&self, first: Seq, last: Seq) -> impl Iterator<Item = SeqRange> + '_ {
        let mut from = Some(first);
        std::iter::from_fn(move || {
            let range = self.unsettled_from(from?, last)?;
            from = range.last.checked_add(1);
            Some(range)
        })
    }

    /// The outcomes of a settled range, in pieces; `None` below the floor.
    pub fn winners(&self, range: SeqRange) -> Vec<(SeqRange, Option<Outcome>)> {
        let mut pieces = Vec::new();
        let mut first = range.first;
        if first < self.floor {
            let last = range.last.min(self.floor - 1);
            pieces.push((SeqRange { first, last }, None));
            first = self.floor;
        }
        while first <= range.last {
            let (outcome, last) = self.winner_run(first, range.last);
            pieces.push((SeqRange { first, last }, Some(outcome)));
            let Some(next) = last.checked_add(1) else { break };
            first = next;
        }
        pieces
    }

    /// The outcome of `first`, which is above the floor, and the end of its run, up to `last`.
    fn winner_run(&self, first: Seq, last: Seq) -> (Outcome, Seq) {
        let mut end = last;
        for (outcome, set) in &self.others {
            match set.run_from(first) {
                Some(run) if run.first == first => return (*outcome, run.last.min(last)),
                Some(run) => end = end.min(run.first - 1),
                None => {}
            }
        }
        (Outcome::Acked, end)
    }

    /// Acks all of these events, or none if one is already settled or not `offered`. Faster than
    /// range by range when priority order leaves thousands of single events.
    pub fn ack_all(&mut self, events: &SeqRanges, offered: SeqRange) -> bool {
        // A decoded entry may hold ranges that overlap or are too long for memory.
        let mut next = Some(offered.first.max(self.floor));
        let fits = |range: SeqRange| {
            let begins = next.is_some_and(|next| next <= range.first);
            next = range.last.checked_add(1);
            begins && !range.is_empty() && range.last <= offered.last
        };
        if !events.iter().all(fits) {
            return false;
        }
        let set = SeqSet::from(events);
        if !set.is_disjoint(&self.above) {
            return false;
        }
        self.counts.add(Outcome::Acked, set.len());
        self.above.insert_all(&set);
        self.absorb();
        true
    }

    /// Settles a range that is wholly unsettled.
    pub fn settle(&mut self, range: SeqRange, outcome: Outcome) {
        self.counts.add(outcome, range.len());
        if range.first == self.floor {
            self.record.push(range, outcome, self.has_long_record);
            self.floor = range.last + 1;
            self.absorb();
            return;
        }
        self.above.insert(range);
        if planted(Bug::ExpiredTwice) && outcome == Outcome::Expired {
            self.counts.add(outcome, range.len());
        }
        if outcome != Outcome::Acked {
            self.others.entry(outcome).or_default().insert(range);
        }
    }

    /// Moves the floor over what is settled right above it.
    fn absorb(&mut self) {
        if !self.above.contains(self.floor) {
            return;
        }
        let Some(run) = self.above.run_from(self.floor) else { return };
        if planted(Bug::SettledTwice) {
            self.counts.add(Outcome::Acked, run.len());
        }
        self.record_through(run.last);
        self.above.remove(run);
        self.others.retain(|_, set| {
            set.remove(run);
            !set.is_empty()
        });
        self.floor = run.last + 1;
    }

    /// Copies the outcomes from the floor up to `last`, which ends a run, to the record.
    fn record_through(&mut self, last: Seq) {
        let (mut rare, is_long) = (Vec::new(), self.has_long_record);
        for (&outcome, set) in &self.others {
            let runs = set.runs().take_while(|run| run.first <= last);
            match outcome {
                Outcome::Filtered => runs.for_each(|run| self.record.push(run, outcome, is_long)),
                _ => rare.extend(runs.map(|run| (run, outcome))),
            }
        }
        rare.sort();
        rare.into_iter().for_each(|(run, outcome)| self.record.push(run, outcome, is_long));
    }

    fn border(&self, seq: Seq, outcome: Outcome, border: Border) -> u64 {
        state_hash::of_words(HashKind::Settled, [self.proxy.0, seq, outcome as u64, border as u64])
    }

    /// Hash of the floor and the counters.
    fn progress_term(&self) -> u64 {
        let [a, b, c, d, e, f] = Outcome::ALL.map(|outcome| self.counts.get(outcome));
        state_hash::of_words(HashKind::ProxyProgress, [self.proxy.0, self.floor, a, b, c, d, e, f])
    }

    /// This part of the state hash. Costs some nanoseconds per run above the floor.
    pub fn hash(&self) -> u64 {
        self.progress_term().wrapping_add(self.borders().value())
    }

    fn borders(&self) -> HashSum {
        let mut sum = HashSum::default();
        let mut from = Some(0);
        while let Some(run) = from.and_then(|from| self.above.run_from(from)) {
            from = Some(run.first);
            while let Some(first) = from.filter(|first| *first <= run.last) {
                let (outcome, last) = self.winner_run(first, run.last);
                sum.add(self.border(first, outcome, Border::First));
                sum.add(self.border(last, outcome, Border::Last));
                from = last.checked_add(1);
            }
        }
        sum
    }

    /// Whether decoded sets are of a shape that this code can have written.
    pub fn is_sound(&self, proxy: ProxyId) -> bool {
        let apart = self.others.iter().all(|(outcome, set)| {
            let mut later = self.others.range(outcome..).skip(1);
            later.all(|(_, other)| set.is_disjoint(other))
        });
        let above_floor = self.above.run_from(0).is_none_or(|run| self.floor < run.first);
        let within = self.others.values().all(|set| set.is_subset(&self.above));
        self.proxy == proxy && self.floor > 0 && above_floor && within && apart
    }
}
