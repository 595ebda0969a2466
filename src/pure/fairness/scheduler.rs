//! The [`Scheduler`]: orders contenders by a policy that can change at any time.

use std::collections::BTreeMap;

use crate::types::{Timestamp, limits};

use super::policy::{Policy, Precedence};
use super::rank;
use super::shares::Shares;

/// Contenders that wait for their turn. What each policy promises them is stated at [`Policy`].
///
/// Its user asks for the [`front`](Scheduler::front), serves it, and says so with
/// [`served`](Scheduler::served). Times given must not run backwards.
///
/// Invariants:
/// - `order` holds each contender exactly once, at the place that its `Waiter` names.
/// - A rank changes only with its contender's turns and precedence, and with the policy; so each call is
///   O(log n) for n contenders, but for [`set_policy`](Scheduler::set_policy).
#[derive(Debug, Clone)]
pub struct Scheduler<K> {
    policy: Policy,
    turn_max: usize,
    shares: Shares,
    waiters: BTreeMap<K, Waiter>,
    order: BTreeMap<QueuePosition, K>,
    /// Waits begun so far.
    waits: u64,
}

#[derive(Debug, Clone, Copy)]
struct Waiter {
    precedence: Precedence,
    since: Timestamp,
    place: QueuePosition,
}

/// A position in the order; the lowest is the front.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueuePosition {
    /// The policy's rank for the precedence and the waiting time.
    rank: i128,
    /// The serial number of this wait: among equal ranks the earliest goes first.
    wait: u64,
}

impl<K: Copy + Ord> Default for Scheduler<K> {
    fn default() -> Scheduler<K> {
        Scheduler::new(Policy::default())
    }
}

impl<K: Copy + Ord> Scheduler<K> {
    /// An empty scheduler whose costs are events, up to [`limits::DISPATCH_TURN_EVENTS`] per turn.
    pub fn new(policy: Policy) -> Scheduler<K> {
        Scheduler::with_turn(policy, limits::DISPATCH_TURN_EVENTS)
    }

    /// An empty scheduler with costs in the caller's unit, up to `turn_max` (at least 1) per turn.
    pub fn with_turn(policy: Policy, turn_max: usize) -> Scheduler<K> {
        let turn_max = turn_max.max(1);
        Scheduler {
            policy,
            turn_max,
            shares: Shares::new(u64::try_from(turn_max).unwrap_or(u64::MAX)),
            waiters: BTreeMap::new(),
            order: BTreeMap::new(),
            waits: 0,
        }
    }

    /// The policy in force.
    pub fn policy(&self) -> Policy {
        self.policy
    }

    /// Changes the policy. Contenders keep the time they have waited; shares start again. O(n log
    /// n) for n contenders.
    pub fn set_policy(&mut self, policy: Policy) {
        if policy == self.policy {
            return;
        }
        self.policy = policy;
        self.order.clear();
        let mut waiters = std::mem::take(&mut self.waiters);
        for (key, waiter) in &mut waiters {
            waiter.place.rank = self.first_rank(waiter.precedence, waiter.since);
            self.order.insert(waiter.place, *key);
        }
        self.waiters = waiters;
    }

    /// Adds a contender that waits from `now` on. One that is already present keeps its waiting
    /// time and gets the new precedence.
    pub fn insert(&mut self, key: K, precedence: Precedence, now: Timestamp) {
        let waiter = match self.take(key) {
            None => self.begin(precedence, now, self.first_rank(precedence, now)),
            Some(old) => {
                let rank = match self.policy {
                    Policy::Weighted => {
                        let (from, to) = (old.precedence.weight, precedence.weight);
                        self.shares.reweighed(old.place.rank, from, to)
                    }
                    _ => self.first_rank(precedence, old.since),
                };
                Waiter { precedence, place: QueuePosition { rank, ..old.place }, ..old }
            }
        };
        self.put(key, waiter);
    }

    /// The contender whose turn it is.
    pub fn front(&self) -> Option<K> {
        self.order.first_key_value().map(|(_, key)| *key)
    }

    /// The most that one turn may cost. The user may end a turn sooner; what a turn costs beyond
    /// this is charged all the same, but the bounds on waiting grow with it.
    pub fn turn_max(&self) -> usize {
        self.turn_max
    }

    /// Ends a turn that cost `cost`. With `still` the contender waits again from `now` on;
    /// otherwise it leaves. Ignored if it was removed during its turn.
    pub fn served(&mut self, key: K, cost: u64, still: bool, now: Timestamp) {
        if let (Policy::Weighted, Some((lowest, _))) = (self.policy, self.order.first_key_value()) {
            self.shares.advance(lowest.rank);
        }
        let Some(old) = self.take(key).filter(|_| still) else { return };
        let rank = match self.policy {
            Policy::Weighted => self.shares.charged(old.place.rank, old.precedence.weight, cost),
            _ => self.first_rank(old.precedence, now),
        };
        let waiter = self.begin(old.precedence, now, rank);
        self.put(key, waiter);
    }

    /// Removes a contender, if present.
    pub fn remove(&mut self, key: K) {
        self.take(key);
    }

    /// Contenders that wait, and since when, in the order in which they would go now.
    pub fn waiting(&self) -> impl Iterator<Item = (K, Timestamp)> + '_ {
        let since = |key| self.waiters.get(key).map(|waiter| (*key, waiter.since));
        self.order.values().filter_map(since)
    }

    /// Since when it waits, if it does.
    pub fn since(&self, key: K) -> Option<Timestamp> {
        self.waiters.get(&key).map(|waiter| waiter.since)
    }

    /// Whether it waits.
    pub fn contains(&self, key: K) -> bool {
        self.waiters.contains_key(&key)
    }

    /// Contenders that wait.
    pub fn len(&self) -> usize {
        self.waiters.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// The initial rank of a contender under the current policy.
    fn first_rank(&self, precedence: Precedence, since: Timestamp) -> i128 {
        match self.policy {
            Policy::RoundRobin => 0,
            Policy::Weighted => self.shares.newcomer(precedence.weight),
            Policy::Priority { aging_ms } => {
                rank::of_priority(precedence.priority, aging_ms, since)
            }
            Policy::EarliestDeadline => rank::of_deadline(precedence.deadline, since),
        }
    }

    fn begin(&mut self, precedence: Precedence, since: Timestamp, rank: i128) -> Waiter {
        self.waits += 1;
        Waiter { precedence, since, place: QueuePosition { rank, wait: self.waits } }
    }

    fn put(&mut self, key: K, waiter: Waiter) {
        self.order.insert(waiter.place, key);
        self.waiters.insert(key, waiter);
    }

    fn take(&mut self, key: K) -> Option<Waiter> {
        let waiter = self.waiters.remove(&key)?;
        self.order.remove(&waiter.place);
        Some(waiter)
    }
}
