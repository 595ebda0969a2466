//! Tells who has the events in the proxies' windows: which user, and which consumer.

use std::collections::{BTreeMap, BTreeSet};

use super::window::State;
use crate::dispatch::{ConsumerKey, Dispatcher, UserKey};
use crate::types::{ProxyId, Seq, SeqRange, SeqRanges};

impl Dispatcher {
    /// Sets the user that a consumer's later deliveries go to.
    pub fn set_user(&mut self, consumer: ConsumerKey, user: UserKey) {
        self.consumers.set_user(consumer, user);
    }

    /// Those of `events` whose latest delivery in this tenure went to another user, and that are in
    /// flight or await redelivery.
    pub fn delivered_to_others(
        &self,
        proxy: ProxyId,
        user: UserKey,
        events: impl Iterator<Item = SeqRange>,
    ) -> SeqRanges {
        let queue = self.queues.get(&proxy).filter(|queue| queue.sole_user != Some(user));
        let Some(queue) = queue else { return SeqRanges::new() };
        // The ranges may overlap, and no slot should be visited twice.
        let events: SeqRanges = events.collect();
        let slots = events.iter().flat_map(|range| queue.window.range(range));
        let others = slots.filter(|slot| slot.user != user && slot.user != UserKey::UNKNOWN);
        let mut seqs: Vec<Seq> = others.map(|slot| slot.seq).collect();
        seqs.sort_unstable();
        seqs.into_iter().collect()
    }

    /// The users of all events in windows.
    pub fn users_with_events(&self) -> BTreeSet<UserKey> {
        let mut users = BTreeSet::new();
        for queue in self.queues.values().filter(|queue| !queue.window.is_empty()) {
            match queue.sole_user {
                Some(user) => users.extend([user]),
                None => users.extend(queue.window.iter().map(|slot| slot.user)),
            }
        }
        users
    }

    /// Counts the events in flight by consumer, for the proxies from `first` on. Stops before the
    /// proxy that it returns, once it has visited `budget` proxies and events.
    pub fn count_in_flight(
        &self,
        first: ProxyId,
        mut budget: usize,
    ) -> (BTreeMap<ConsumerKey, u64>, Option<ProxyId>) {
        let mut counts = BTreeMap::new();
        for (proxy, queue) in self.queues.range(first..) {
            if budget == 0 {
                return (counts, Some(*proxy));
            }
            budget = budget.saturating_sub(1 + queue.window.len());
            for slot in queue.window.iter() {
                if let State::InFlight { consumer, .. } = slot.state {
                    *counts.entry(consumer).or_default() += 1;
                }
            }
        }
        (counts, None)
    }
}
