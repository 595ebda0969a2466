//! A proxy's proposals, and the handling of their results.
//!
//! Settlements wait for the end of a round or of a pause. They are then proposed, and remembered
//! until the driver reports the result. A proposal that was refused for now is merged back into the
//! waiting settlements, so each pause is followed by one proposal of each kind, however many were
//! refused.

use std::collections::BTreeMap;

use super::pause::Pause;
use super::pending::PendingSettlements;
use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::{Action, Settlement};
use crate::types::{Delay, Outcome, ProxyId, Seq, SeqRange, SeqRanges, Timestamp, limits};

/// The content of a proposal in flight.
#[derive(Debug)]
enum Proposal {
    Settle {
        /// The revision of the definition under which its policy settlements were made.
        revision: u64,
        /// The fencing token of the holder that settled.
        fencing: u64,
        parts: Vec<Settlement>,
    },
    Count(SeqRanges),
    Delay(Vec<(Seq, Delay)>),
}

impl Proposal {
    fn parts(&self) -> &[Settlement] {
        if let Proposal::Settle { parts, .. } = self { parts } else { &[] }
    }

    /// Whether it contains a policy settlement.
    fn has_policy_outcome(&self) -> bool {
        self.parts()
            .iter()
            .any(|part| is_policy_outcome(part.outcome) || part.outcome == Outcome::Skipped)
    }

    /// What it settles.
    fn ranges(&self) -> impl Iterator<Item = SeqRange> + '_ {
        self.parts().iter().flat_map(|part| part.sequences.iter())
    }
}

/// How much of a refused proposal will be proposed again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    All,
    /// All except policy settlements made under an earlier definition.
    Part,
    Nothing,
}

/// A proxy's unanswered proposals, and the pause before it may make more.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    under_way: BTreeMap<u64, Proposal>,
    latest: u64,
    pub pause: Pause,
}

impl Proposals {
    pub fn is_empty(&self) -> bool {
        self.under_way.is_empty()
    }

    /// What they settle.
    pub fn ranges(&self) -> impl Iterator<Item = SeqRange> + '_ {
        self.under_way.values().flat_map(Proposal::ranges)
    }

    pub fn dead_letters(&self) -> impl Iterator<Item = &SeqRanges> {
        let parts = self.under_way.values().flat_map(Proposal::parts);
        parts.filter(|part| part.outcome == Outcome::DeadLettered).map(|part| &part.sequences)
    }

    /// Whether one of them contains a policy settlement.
    pub fn has_policy_outcome(&self) -> bool {
        self.under_way.values().any(Proposal::has_policy_outcome)
    }

    /// Hands everything that waits to the driver. Attempts go first, because they would not count
    /// once the event is settled. Policy settlements made before `revision` carry their own
    /// revision, so the machine ignores them and they are decided again.
    pub fn make(
        &mut self,
        unproposed: &mut PendingSettlements,
        proxy: ProxyId,
        (revision, fencing): (u64, u64),
        out: &mut Vec<Action>,
    ) {
        self.make_attempts(unproposed, proxy, out);
        let (policy_revision, parts) = unproposed.take_settlements();
        let revision = policy_revision.unwrap_or(revision);
        if !parts.is_empty() {
            let said = Proposal::Settle { revision, fencing, parts: parts.clone() };
            let proposal = self.register(said);
            out.push(Action::Settle { proxy, proposal, revision, fencing, parts });
        }
    }

    /// Hands only the attempts and delays to the driver.
    pub fn make_attempts(
        &mut self,
        unproposed: &mut PendingSettlements,
        proxy: ProxyId,
        out: &mut Vec<Action>,
    ) {
        for sequences in unproposed.take_attempts() {
            let proposal = self.register(Proposal::Count(sequences.clone()));
            out.push(Action::CountAttempts { proxy, proposal, sequences });
        }
        for events in unproposed.take_delays().chunks(limits::ATTEMPTS_PER_COMMAND_MAX as usize) {
            let proposal = self.register(Proposal::Delay(events.to_vec()));
            out.push(Action::Delay { proxy, proposal, events: events.to_vec() });
        }
    }

    fn register(&mut self, proposal: Proposal) -> u64 {
        self.latest += 1;
        self.under_way.insert(self.latest, proposal);
        self.latest
    }

    fn take(&mut self, proposal: u64) -> Option<Proposal> {
        self.under_way.remove(&proposal)
    }
}

/// Whether an outcome is decided by the definition of the proxy, and not by its consumer.
fn is_policy_outcome(outcome: Outcome) -> bool {
    matches!(outcome, Outcome::Expired | Outcome::Discarded | Outcome::Filtered)
}

/// Handling of the results that the driver reports.
impl Queue {
    /// The proposal was applied, so its events are settled. With `stale`, its policy settlements
    /// were ignored.
    pub fn applied(&mut self, proposal: u64, stale: bool, now: Timestamp) {
        let Some(applied) = self.proposals.take(proposal) else { return };
        self.proposals.pause.shorten();
        let Proposal::Settle { parts, .. } = applied else { return };
        let counts = |part: &Settlement| !stale || !is_policy_outcome(part.outcome);
        let (said, lost): (Vec<_>, Vec<_>) = parts.into_iter().partition(counts);
        said.iter().for_each(|part| self.settled(&part.sequences));
        self.lose(lost, now);
    }

    /// The proposal is in no log. It is repeated after a pause, except for policy settlements made
    /// under an earlier definition. Nothing is repeated if it is unknown or its fencing token is
    /// out of date.
    pub fn refused(&mut self, proposal: u64, now: Timestamp) -> Retry {
        let Some(refused) = self.proposals.take(proposal) else { return Retry::Nothing };
        let mut again = Retry::All;
        match refused {
            Proposal::Settle { fencing, parts, .. } if fencing != self.definition.fencing => {
                self.lose(parts, now);
                return Retry::Nothing;
            }
            Proposal::Settle { revision, parts, .. } => {
                let old = revision != self.definition.revision;
                let unfit = |part: &Settlement| old && is_policy_outcome(part.outcome);
                let (lost, kept): (Vec<_>, Vec<_>) = parts.into_iter().partition(unfit);
                again = if lost.is_empty() { Retry::All } else { Retry::Part };
                self.unproposed.settle_again(&kept, revision);
                self.lose(lost, now);
                self.type_filter.request_flush();
            }
            Proposal::Count(sequences) => self.unproposed.count_again(&sequences),
            Proposal::Delay(events) => {
                events.into_iter().for_each(|(seq, delay)| self.unproposed.delay(seq, delay));
            }
        }
        self.proposals.pause.start(now);
        again
    }

    /// The proposal failed or its outcome is unknown. Its pending events are redelivered unless
    /// another settlement covers them. Policy settlements are decided again after a pause, and
    /// exhausted events are dead-lettered again.
    pub fn failed(&mut self, proposal: u64, now: Timestamp) {
        let Some(failed) = self.proposals.take(proposal) else { return };
        if failed.has_policy_outcome() {
            // Without a pause the settlement would be made again at once, and fail again.
            self.proposals.pause.start(now);
        }
        if let Proposal::Settle { parts, .. } = failed {
            self.lose(parts, now);
        }
    }

    /// Undoes settlements that had no effect. Filtered events are matched again.
    fn lose(&mut self, parts: Vec<Settlement>, now: Timestamp) {
        let filters = |part: &Settlement| part.outcome == Outcome::Filtered;
        let (filtered, others): (Vec<_>, Vec<_>) = parts.into_iter().partition(filters);
        let ranges = |parts: &[Settlement]| -> SeqRanges {
            parts.iter().flat_map(|part| part.sequences.iter()).collect()
        };
        self.give_back(ranges(&others), now);
        self.reconsider(ranges(&filtered));
    }

    /// Makes the events of a lost settlement deliverable again, unless another covers them or they
    /// are exhausted.
    fn give_back(&mut self, mut lost: SeqRanges, now: Timestamp) {
        self.unproposed.ranges().for_each(|range| lost.remove_range(range));
        self.proposals.ranges().for_each(|range| lost.remove_range(range));
        let spent: Vec<SeqRange> =
            lost.iter().flat_map(|range| self.exhausted.overlap(range)).collect();
        for range in spent {
            lost.remove_range(range);
            self.exhaust(range);
            self.proposals.pause.start(now);
        }
        lost.iter().for_each(|range| self.redeliver(range));
        // Expired events must be settled again even if no consumer attaches.
        lost.iter().for_each(|range| self.given_back.insert_range(range));
    }
}
