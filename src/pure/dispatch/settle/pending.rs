//! The settlements, attempts and delays that a proxy collects between two proposals.

use std::collections::BTreeMap;

use crate::dispatch::Settlement;
use crate::types::{Delay, Outcome, Seq, SeqRange, SeqRanges};

/// The most distinct dead-letter reasons kept at a time; further ones share a generic reason.
const REASONS_MAX: usize = 1024;

/// Settlements, attempts and delays that wait to be proposed.
#[derive(Debug, Default)]
pub(crate) struct PendingSettlements {
    acked: SeqRanges,
    /// Policy settlements: filtered, expired, discarded or skipped.
    by_policy: BTreeMap<Outcome, SeqRanges>,
    /// The earliest revision of the proxy's definition under which they were made.
    policy_revision: Option<u64>,
    /// By reason.
    dead: BTreeMap<String, SeqRanges>,
    /// One set for each command, since a command counts an event once. There is more than one only
    /// if an event failed again while nothing could be proposed.
    attempts: Vec<SeqRanges>,
    delays: BTreeMap<Seq, Delay>,
}

impl PendingSettlements {
    pub fn ack(&mut self, events: &SeqRanges) {
        self.acked.insert_all(events);
    }

    /// Adds a policy settlement made under this revision of the proxy's definition.
    pub fn add_policy(&mut self, range: SeqRange, outcome: Outcome, revision: u64) {
        self.policy_revision =
            Some(self.policy_revision.map_or(revision, |first| first.min(revision)));
        self.by_policy.entry(outcome).or_default().insert_range(range);
    }

    pub fn dead_letter(&mut self, range: SeqRange, reason: &str) {
        // All of them travel in one command.
        let is_crowded = self.dead.len() >= REASONS_MAX && !self.dead.contains_key(reason);
        let reason = if is_crowded { "one of many reasons" } else { reason };
        match self.dead.get_mut(reason) {
            Some(ranges) => ranges.insert_range(range),
            None => {
                self.dead.insert(reason.to_owned(), SeqRanges::from_iter([range]));
            }
        }
    }

    /// Puts one failed attempt on record.
    pub fn count(&mut self, seq: Seq) {
        match self.attempts.iter_mut().find(|set| !set.contains(seq)) {
            Some(set) => set.insert(seq),
            None => self.attempts.push(SeqRanges::from_iter([seq])),
        }
    }

    /// Adds a redelivery delay.
    pub fn delay(&mut self, seq: Seq, delay: Delay) {
        let known = self.delays.entry(seq).or_default();
        *known = delay.max(*known);
    }

    /// The ranges to be settled, one outcome after another.
    pub fn ranges(&self) -> impl Iterator<Item = SeqRange> + '_ {
        let others = self.by_policy.values().chain(self.dead.values());
        self.acked.iter().chain(others.flat_map(SeqRanges::iter))
    }

    pub fn dead_letters(&self) -> impl Iterator<Item = &SeqRanges> {
        self.dead.values()
    }

    /// How many ranges wait to be settled.
    pub fn range_count(&self) -> usize {
        let others = self.by_policy.values().chain(self.dead.values());
        self.acked.range_count() + others.map(SeqRanges::range_count).sum::<usize>()
    }

    pub fn is_empty(&self) -> bool {
        self.acked.is_empty()
            && self.by_policy.is_empty()
            && self.dead.is_empty()
            && self.attempts.is_empty()
            && self.delays.is_empty()
    }

    /// How many `filtered` ranges wait.
    pub fn filtered_ranges(&self) -> usize {
        self.by_policy.get(&Outcome::Filtered).map_or(0, SeqRanges::range_count)
    }

    /// Takes the `filtered` ranges.
    pub fn take_filtered(&mut self) -> SeqRanges {
        let filtered = self.by_policy.remove(&Outcome::Filtered).unwrap_or_default();
        self.policy_revision = self.policy_revision.filter(|_| !self.by_policy.is_empty());
        filtered
    }

    /// Whether all waiting settlements are `filtered`.
    pub fn only_filters(&self) -> bool {
        self.acked.is_empty()
            && self.dead.is_empty()
            && self.by_policy.keys().all(|outcome| *outcome == Outcome::Filtered)
    }

    /// Takes the settlements, with the revision of the policy ones. Acks come first, so they win
    /// over dead letters.
    pub fn take_settlements(&mut self) -> (Option<u64>, Vec<Settlement>) {
        let mut parts = Vec::new();
        let revision = self.policy_revision.take();
        if !self.acked.is_empty() {
            let sequences = std::mem::take(&mut self.acked);
            parts.push(Settlement { outcome: Outcome::Acked, sequences, reason: String::new() });
        }
        for (outcome, sequences) in std::mem::take(&mut self.by_policy) {
            parts.push(Settlement { outcome, sequences, reason: String::new() });
        }
        for (reason, sequences) in std::mem::take(&mut self.dead) {
            parts.push(Settlement { outcome: Outcome::DeadLettered, sequences, reason });
        }
        (revision, parts)
    }

    /// Takes the attempts, a set for each command.
    pub fn take_attempts(&mut self) -> Vec<SeqRanges> {
        std::mem::take(&mut self.attempts)
    }

    /// Whether acknowledgements wait.
    pub fn has_acks(&self) -> bool {
        !self.acked.is_empty()
    }

    /// Whether one of them is for `first` or a later event.
    pub fn has_acks_from(&self, first: Seq) -> bool {
        self.acked.next_from(first).is_some()
    }

    /// Whether delays wait.
    pub fn has_delays(&self) -> bool {
        !self.delays.is_empty()
    }

    /// Takes the delays.
    pub fn take_delays(&mut self) -> Vec<(Seq, Delay)> {
        std::mem::take(&mut self.delays).into_iter().collect()
    }

    /// Puts back settlements that were taken; `revision` is that of the policy ones.
    pub fn settle_again(&mut self, parts: &[Settlement], revision: u64) {
        for Settlement { outcome, sequences, reason } in parts {
            match outcome {
                Outcome::Acked => self.ack(sequences),
                Outcome::DeadLettered => {
                    sequences.iter().for_each(|range| self.dead_letter(range, reason))
                }
                by_policy => {
                    sequences.iter().for_each(|range| self.add_policy(range, *by_policy, revision))
                }
            }
        }
    }

    /// Puts back attempts that were taken.
    pub fn count_again(&mut self, sequences: &SeqRanges) {
        sequences.iter().flat_map(|range| range.first..=range.last).for_each(|seq| self.count(seq));
    }
}
