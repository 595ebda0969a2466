//! `rate_limit_per_key`: after a delivery, its key *rests* for one interval, and gets no event.
//!
//! Nothing of this is replicated. Whoever does not know the latest deliveries of the keys lets them all rest: a
//! new leader, and the proxy that a seek has made.

use std::collections::{BTreeMap, VecDeque};

use crate::types::{KeyRate, OrderKey, ProxyId, Timestamp, limits};

/// The least time that is allowed for a former leader to notice that it leads no longer.
const OVERLAP_MS_MIN: u64 = 1000;

#[allow(clippy::disallowed_types, reason = "never iterated, and asked for each event")]
type Starts = std::collections::HashMap<OrderKey, Timestamp>;

/// The resting keys of a proxy. It has the starts of their rests, so that a changed rate applies at once.
#[derive(Debug, Default)]
pub(crate) struct KeyRests {
    /// All rests are equally long, so they end in this order.
    order: VecDeque<OrderKey>,
    starts: Starts,
    /// Since when all keys rest.
    all: Option<Timestamp>,
}

/// The end of a rest.
pub(crate) fn end_of(start: Timestamp, rate: KeyRate) -> Timestamp {
    Timestamp(start.0.saturating_add(rate.interval_us()))
}

impl KeyRests {
    /// All keys rest, if there is a `start`.
    pub fn of_all(start: Option<Timestamp>) -> KeyRests {
        KeyRests { all: start, ..KeyRests::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.order.is_empty() && self.all.is_none()
    }

    /// Whether no further key may begin to rest.
    pub fn is_full(&self) -> bool {
        self.order.len() >= limits::RESTING_KEYS_MAX
    }

    /// Since when a key rests, if it does.
    pub fn start_of(&self, key: OrderKey) -> Option<Timestamp> {
        if self.is_empty() || key.is_none() {
            return None;
        }
        self.all.or_else(|| self.starts.get(&key).copied())
    }

    /// The start of the rest that ends first.
    pub fn first_start(&self) -> Option<Timestamp> {
        self.all.or_else(|| self.start_of(*self.order.front()?))
    }

    /// The start of the rest that ends last.
    pub fn last_start(&self) -> Option<Timestamp> {
        self.all.or_else(|| self.start_of(*self.order.back()?))
    }

    /// Lets a key rest, unless it does already.
    pub(super) fn begin(&mut self, key: OrderKey, start: Timestamp) {
        if !key.is_none() && !self.starts.contains_key(&key) {
            self.starts.insert(key, start);
            self.order.push_back(key);
        }
    }

    /// While all keys rest, notes one that has events, so that [`KeyRests::end_next`] will name it.
    pub(super) fn enrol(&mut self, key: OrderKey) {
        if let Some(start) = self.all {
            self.begin(key, start);
        }
    }

    /// Ends the first rest if it is over, and returns its key.
    pub(super) fn end_next(&mut self, rate: KeyRate, now: Timestamp) -> Option<OrderKey> {
        if end_of(self.first_start()?, rate) > now {
            return None;
        }
        self.all = None;
        let key = self.order.pop_front()?;
        self.starts.remove(&key);
        Some(key)
    }

    /// Forgets the rest of a key, for a planted bug.
    pub(super) fn forget(&mut self, key: OrderKey) {
        self.starts.remove(&key);
        self.order.retain(|other| *other != key);
    }
}

/// When each proxy with a rate may last have delivered an event with a key. This outlasts its other state, and
/// goes by the proxy's first id, which a seek keeps.
#[derive(Debug, Default)]
pub(crate) struct LastRests {
    starts: BTreeMap<ProxyId, Timestamp>,
    pruned: Timestamp,
    /// For how long a former leader that is cut off may still deliver.
    pub overlap_ms: u64,
}

impl LastRests {
    pub fn start_of(&self, first_id: ProxyId) -> Option<Timestamp> {
        self.starts.get(&first_id).copied()
    }

    /// Allows for the deliveries of the former leader.
    pub fn inherit(&mut self, first_id: ProxyId, now: Timestamp) {
        self.note(first_id, now.plus_millis(self.overlap_ms.max(OVERLAP_MS_MIN)), now);
    }

    pub fn note(&mut self, first_id: ProxyId, start: Timestamp, now: Timestamp) {
        let is_old = |time: Timestamp| now.millis_since(time) > limits::KEY_INTERVAL_MS_MAX;
        if is_old(self.pruned) {
            self.pruned = now;
            self.starts.retain(|_, start| !is_old(*start));
        }
        self.starts.insert(first_id, start);
    }
}
