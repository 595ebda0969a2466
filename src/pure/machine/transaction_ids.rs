//! The answers to recent transactions, by user and id. It is also a section of snapshots, and its
//! constants decide what the replicated state is: neither can change without a protocol version.
//!
//! A user's answers lie in *generations*, which are forgotten whole. Clones share them, so a snapshot
//! causes a copy only of the newest.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::state_hash::{self, HashKind, HashSum};
use super::{Machine, TransactionCommitted, TransactionId, TransactionResult, shared};
use crate::types::{Code, Name, Placement, Rejection, Timestamp};

/// The size of an answer without its runs, each of which has the size 1.
const ANSWER_SIZE: u64 = 4;
/// Beyond this size of all answers, the user who has most loses the oldest.
const SIZE_MAX: u64 = 640_000;
/// A generation has this part of the size of its user's earlier ones, or at least the next constant.
const GENERATION_DIVISOR: u64 = 8;
const GENERATION_SIZE_MIN: u64 = 250;
/// A generation is forgotten this long after its last answer.
const AGE_MS_MAX: u64 = 3_600_000;
const SWEEP_EVERY_US: u64 = 60_000_000;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct TransactionIds(BTreeMap<Name, Generations>);

/// Numbered from the oldest on.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Generations(#[serde(with = "shared")] BTreeMap<u64, Arc<Generation>>);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Generation {
    answers: BTreeMap<u128, Answer>,
    size: u64,
    size_max: u64,
    last_used: Timestamp,
    #[serde(skip)]
    sum: HashSum,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Answer {
    digest: u64,
    /// The first placement and the length of each run of consecutive sequences.
    runs: Box<[(Placement, u16)]>,
}

fn nth(first: Placement, n: u16) -> Placement {
    Placement::new(first.seq.saturating_add(n.into()), first.duplicate)
}

impl Answer {
    fn new(digest: u64, accepted: &[Placement]) -> Answer {
        let runs = accepted.chunk_by(|a, b| nth(*a, 1) == *b);
        Answer { digest, runs: runs.map(|run| (run[0], run.len() as u16)).collect() }
    }

    fn accepted(&self) -> Vec<Placement> {
        self.runs
            .iter()
            .flat_map(|&(first, count)| (0..count).map(move |n| nth(first, n)))
            .collect()
    }

    fn term(&self, number: u128) -> u64 {
        state_hash::of_value(HashKind::TransactionAnswer, &(number, self))
    }
}

impl Generations {
    fn size(&self) -> u64 {
        self.0.values().map(|generation| generation.size).fold(0, u64::saturating_add)
    }
}

impl Machine {
    /// The answer for a transaction whose id is that of a committed one.
    pub fn repeat_of(&self, id: &TransactionId) -> Option<TransactionResult> {
        let generations = self.transaction_ids.0.get(&id.user)?;
        let answer =
            generations.0.values().find_map(|generation| generation.answers.get(&id.number))?;
        if answer.digest != id.digest {
            let message =
                "the id belongs to a committed transaction with other tokens, channels or events";
            let hint = "give each transaction an id of its own, and send the same data in a repeat";
            return Some(Err(Rejection::new(Code::BadRequest, message).hint(hint).into()));
        }
        Some(Ok(TransactionCommitted { accepted: answer.accepted(), repeated: true }))
    }
}

impl TransactionIds {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records the answer for an id that is not known.
    pub fn remember(&mut self, id: &TransactionId, accepted: &[Placement], now: Timestamp) {
        let generations = self.0.entry(id.user.clone()).or_default();
        let number = match generations.0.last_key_value() {
            Some((last, newest)) if newest.size < newest.size_max => *last,
            last => last.map_or(0, |(last, _)| last.saturating_add(1)),
        };
        let size_max = GENERATION_SIZE_MIN.max(generations.size() / GENERATION_DIVISOR);
        let fresh = || Arc::new(Generation { size_max, ..Generation::default() });
        let newest = Arc::make_mut(generations.0.entry(number).or_insert_with(fresh));
        let answer = Answer::new(id.digest, accepted);
        newest.size = newest.size.saturating_add(ANSWER_SIZE + answer.runs.len() as u64);
        newest.last_used = now;
        newest.sum.add(answer.term(id.number));
        newest.answers.insert(id.number, answer);
        if newest.answers.len() == 1 {
            self.forget_excess();
        }
    }

    fn forget_excess(&mut self) {
        while self.0.values().map(Generations::size).fold(0, u64::saturating_add) > SIZE_MAX
            && let Some(largest) = self.0.values_mut().max_by_key(|generations| generations.size())
        {
            largest.0.pop_first();
        }
        self.0.retain(|_, generations| !generations.0.is_empty());
    }

    /// Forgets old answers as the machine's time moves from `before` to `now`.
    pub fn sweep(&mut self, before: Timestamp, now: Timestamp) {
        if before.0 / SWEEP_EVERY_US < now.0 / SWEEP_EVERY_US {
            self.0.retain(|_, generations| {
                generations
                    .0
                    .retain(|_, generation| generation.last_used.plus_millis(AGE_MS_MAX) > now);
                !generations.0.is_empty()
            });
        }
    }

    /// Its terms of the state hash, from the cached sums.
    pub fn terms(&self) -> impl Iterator<Item = u64> {
        self.0.iter().flat_map(|(user, generations)| {
            generations.0.iter().map(move |(number, generation)| {
                let words = [
                    *number,
                    generation.size,
                    generation.size_max,
                    generation.last_used.0,
                    generation.sum.value(),
                ];
                state_hash::of_value(HashKind::TransactionIds, &(user, words))
            })
        })
    }

    /// Recomputes the cached sums.
    pub fn resum(&mut self) {
        for generation in self
            .0
            .values_mut()
            .flat_map(|generations| generations.0.values_mut())
            .map(Arc::make_mut)
        {
            generation.sum =
                generation.answers.iter().map(|(number, answer)| answer.term(*number)).collect();
        }
    }
}
