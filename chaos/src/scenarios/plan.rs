//! Fault plans: the faults of a run, their order, and the ranges from which the seed draws their
//! timing.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::faults::Fault;
use crate::workloads::Span;

/// The faults of a run, as rounds that repeat until the time is up. Each round runs at least once.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub rounds: Vec<Round>,
    /// Pause before each round, in milliseconds.
    pub pause: Span,
    /// Run the rounds in random order.
    pub drawn: bool,
    /// Ends after so many rounds; 0: when the time is over.
    pub rounds_max: u64,
}

/// Faults that belong together and may overlap.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Round {
    pub acts: Vec<TimedFault>,
    /// When in the round to kill the node that led at its start, for example during a membership
    /// change. The node is restarted after the round.
    pub leader_dies: Option<Span>,
}

/// One fault of a round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TimedFault {
    /// When it begins, in milliseconds after the round's beginning.
    pub at: Span,
    pub fault: Fault,
    /// How long it lasts, in milliseconds.
    pub lasts: Span,
}

/// The beginning or end of one fault of a round, identified by its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transition {
    pub at: Duration,
    pub act: usize,
    pub ends: bool,
}

impl Plan {
    /// Rounds of one fault each, in turn.
    pub fn of(pause: Span, faults: impl IntoIterator<Item = (Fault, Span)>) -> Plan {
        let rounds = faults.into_iter().map(|(fault, lasts)| Round::one(fault, lasts));
        Plan { rounds: rounds.collect(), pause, drawn: false, rounds_max: 0 }
    }

    /// Limits the number of rounds.
    pub fn at_most(mut self, rounds: u64) -> Plan {
        self.rounds_max = rounds;
        self
    }

    /// Runs the rounds in random order.
    pub fn shuffled(mut self) -> Plan {
        self.drawn = true;
        self
    }

    /// Cuts the pauses so that `rounds` of them last at most `seconds`, unless `rounds` is 0.
    pub fn fitted(mut self, rounds: u64, seconds: u64) -> Plan {
        if let Some(most) = seconds.saturating_mul(1_000).checked_div(rounds) {
            self.pause = Span::ms(self.pause.least.min(most), self.pause.most.min(most));
        }
        self
    }

    /// All faults, in the order of the rounds.
    pub fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.rounds.iter().flat_map(|round| &round.acts).map(|act| &act.fault)
    }

    /// The order of the next rounds.
    pub fn order(&self, rng: &mut fastrand::Rng) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.rounds.len()).collect();
        if self.drawn {
            rng.shuffle(&mut order);
        }
        order
    }
}

impl Round {
    /// A round of one fault.
    pub fn one(fault: Fault, lasts: Span) -> Round {
        Round { acts: vec![TimedFault { at: Span::ms(0, 0), fault, lasts }], leader_dies: None }
    }

    /// Adds a fault that begins later.
    pub fn and(mut self, at: Span, fault: Fault, lasts: Span) -> Round {
        self.acts.push(TimedFault { at, fault, lasts });
        self
    }

    /// Adds a kill of the leader during the round.
    pub fn while_the_leader_dies(mut self, at: Span) -> Round {
        self.leader_dies = Some(at);
        self
    }

    /// Draws the beginning and end of each fault, sorted by time.
    pub fn transitions(&self, rng: &mut fastrand::Rng) -> Vec<Transition> {
        let mut transitions = Vec::new();
        for (act, TimedFault { at, lasts, .. }) in self.acts.iter().enumerate() {
            let begins = at.draw_ms(rng);
            let ends = begins + lasts.draw_ms(rng);
            transitions.push(Transition { at: begins, act, ends: false });
            transitions.push(Transition { at: ends, act, ends: true });
        }
        transitions.sort_by_key(|transition| (transition.at, transition.ends));
        transitions
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::kill::Kill;
    use crate::faults::pause::Pause;
    use crate::faults::target::Target;

    #[test]
    fn only_a_short_run_has_its_pauses_cut() {
        let pause =
            |rounds, seconds| Plan::of(Span::ms(900, 1_100), []).fitted(rounds, seconds).pause;
        assert_eq!(pause(10, 5), Span::ms(500, 500));
        assert_eq!([pause(10, 60), pause(0, 5)], [Span::ms(900, 1_100); 2]);
    }

    #[test]
    fn what_begins_ends_later_and_a_seed_repeats_it() {
        let pause = Fault::Pause(Pause { whom: Target::Leader });
        let kill = Fault::Kill(Kill { whom: Target::Follower });
        let round = Round::one(pause, Span::ms(500, 3_000)).and(
            Span::ms(0, 1_000),
            kill,
            Span::ms(0, 2_000),
        );
        for seed in 0..100 {
            let transitions = round.transitions(&mut fastrand::Rng::with_seed(seed));
            assert_eq!(transitions, round.transitions(&mut fastrand::Rng::with_seed(seed)));
            assert!(transitions.is_sorted_by_key(|transition| transition.at));
            for act in 0..2 {
                let of_act = transitions
                    .iter()
                    .filter(|transition| transition.act == act)
                    .map(|transition| transition.ends);
                assert_eq!(of_act.collect::<Vec<_>>(), [false, true]);
            }
        }
    }
}
