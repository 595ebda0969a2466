//! The state of a proxy's keys: which events wait for each key, and which key goes next.
//!
//! A key is *open* if it may get a new event. These close it:
//! - With `order_by_key`, an *outstanding* event: one that was delivered or is being settled, and that
//!   the replicated state does not show as settled. An ack alone could be lost with the leader.
//! - As many events in flight as `max_in_flight_per_key`.
//! - Retries that fill the key's share of the window.
//! - Its rest after a delivery, with `rate_limit_per_key`.
//!
//! Events without a key form one group that is always open.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use roaring::RoaringTreemap;

use super::key_rests::KeyRests;
use super::place_set::{Place, PlaceSet};
use super::window::State;
use crate::dispatch::channel::index::Rank;
use crate::dispatch::{ProxyView, Wait};
use crate::planted::{Bug, planted};
use crate::types::{KeyRate, OrderKey, Seq, SeqRange, Timestamp, limits};

/// The most blocks of waiting events in a proxy. A block has up to 64 events, and takes about 50 bytes.
/// Reading ahead uses half, which leaves room to look for more urgent events.
const BLOCKS_MAX: usize = 1 << 21;
/// By how many the forgotten events in the keys' sets may outnumber the waiting ones.
const FORGOTTEN_MAX: usize = 4096;
/// The retries of one key may fill one in so many places of the window.
const RETRY_SHARE: u32 = 4;

/// The states are boxed, because the table moves all its entries in one step when it grows.
#[allow(
    clippy::disallowed_types,
    reason = "never iterated, and asked several times for each event"
)]
type KeyStates = std::collections::HashMap<OrderKey, Box<KeyState>>;

/// What a proxy's QoS says about keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct KeyRules {
    pub is_ordered: bool,
    pub is_fair: bool,
    pub has_rate: bool,
    in_flight_max: Option<u32>,
    retries_max: Option<u32>,
}

impl KeyRules {
    pub fn of(proxy: &ProxyView) -> KeyRules {
        let in_flight_max = Some(proxy.service.max_in_flight_per_key).filter(|max| *max > 0);
        let has_rate = proxy.service.key_rate.is_set();
        let is_fair = proxy.service.fair_by_key || has_rate;
        let shares_window = is_fair || in_flight_max.is_some();
        KeyRules {
            is_ordered: proxy.service.by_key,
            is_fair,
            has_rate,
            in_flight_max,
            retries_max: shares_window.then(|| proxy.service.max_in_flight.div_ceil(RETRY_SHARE)),
        }
    }

    /// Whether the events of this key are subject to any rule.
    pub fn apply_to(&self, key: OrderKey) -> bool {
        self.is_fair || ((self.is_ordered || self.in_flight_max.is_some()) && !key.is_none())
    }

    /// How many new events a key may get.
    fn room(&self, key: OrderKey, state: &KeyState, rests: &KeyRests) -> usize {
        if key.is_none() {
            usize::MAX
        } else if rests.start_of(key).is_some() {
            0
        } else if self.is_ordered {
            usize::from(state.outstanding.is_empty())
        } else if self.retries_max.is_some_and(|max| state.retries >= max) {
            0
        } else {
            self.in_flight_max.unwrap_or(u32::MAX).saturating_sub(state.in_flight) as usize
        }
    }
}

/// An open key with waiting events. The least goes next. Without fairness `in_flight` and `served` are 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct OpenKey {
    rank: Rank,
    in_flight: u32,
    served: u64,
    seq: Seq,
    key: OrderKey,
}

#[derive(Debug, Default)]
struct KeyState {
    /// May still have events that were forgotten. Those are dropped when they come first.
    waiting: PlaceSet,
    /// Ascending. Several after a batch, or if they were delivered before `order_by_key` was set.
    outstanding: VecDeque<Seq>,
    in_flight: u32,
    /// Its other events in the window.
    retries: u32,
    /// The number of its latest delivery among those of the proxy.
    served: u64,
    /// Its entry in [`KeyOrder::open`], and its part of [`KeyOrder::deliverable`].
    listed: Option<(OpenKey, usize)>,
    has_changed: bool,
}

/// An outstanding event.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outstanding {
    pub key: OrderKey,
    /// A consumer has seen the event, so it stays outstanding even if its settlement fails.
    pub seen: bool,
}

/// The keys that have waiting, outstanding or delivered events.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder {
    pub(super) rules: KeyRules,
    states: KeyStates,
    /// They are apart from `states`, because a key rests also after its last event.
    pub(crate) rests: KeyRests,
    pub(super) outstanding: BTreeMap<Seq, Outstanding>,
    /// Events in the window that are ready, and wait for other events of their key.
    pub(super) parked: BTreeSet<(OrderKey, Place)>,
    /// Whether a consumer may have got several events of an ordered key in one batch.
    pub(super) has_batches: bool,
    open: BTreeSet<OpenKey>,
    /// The keys whose entries in `open` are out of date.
    changed: Vec<OrderKey>,
    waiting: RoaringTreemap,
    waiting_count: usize,
    /// The waiting events for which their keys have room.
    deliverable: usize,
    /// Sums over the keys' sets: those that are not empty, their events, and their blocks.
    sets: usize,
    stored: usize,
    blocks: usize,
    deliveries: u64,
}

impl KeyOrder {
    pub fn new(rules: KeyRules) -> KeyOrder {
        KeyOrder { rules, ..KeyOrder::default() }
    }

    /// Whether no event is outstanding or waits, and no key rests.
    pub fn is_empty(&self) -> bool {
        self.outstanding.is_empty() && self.waiting_count == 0 && self.rests.is_empty()
    }

    /// Whether the event waits in its key's set.
    pub fn waits(&self, seq: Seq) -> bool {
        self.waiting_count > 0 && self.waiting.contains(seq)
    }

    /// How many events wait in the keys' sets.
    pub fn waiting(&self) -> usize {
        self.waiting_count
    }

    /// How many keys have waiting events.
    pub(super) fn waiting_keys(&self) -> usize {
        self.sets
    }

    /// The events in a key's set, in their order.
    pub(super) fn events_of(&self, key: OrderKey) -> impl Iterator<Item = Seq> {
        self.states.get(&key).into_iter().flat_map(|state| state.waiting.seqs())
    }

    /// The first event of each open key, in the order of the keys.
    pub(super) fn heads(&self) -> impl Iterator<Item = Seq> {
        self.open.iter().map(|entry| entry.seq)
    }

    /// How many waiting events wait for other events of their keys.
    pub fn blocked(&self) -> usize {
        self.waiting_count.saturating_sub(self.deliverable)
    }

    /// How many of those wait only for the commit that ends an undelivered event, such as an expired one.
    pub fn blocked_briefly(&self) -> usize {
        let is_unseen = |seq: &Seq| self.outstanding.get(seq).is_some_and(|event| !event.seen);
        let opens_key = |(seq, event): &(&Seq, &Outstanding)| {
            self.states.get(&event.key).is_some_and(|state| {
                state.outstanding.front() == Some(seq)
                    && state.outstanding.iter().all(is_unseen)
                    && state.waiting.first().is_some()
            })
        };
        self.outstanding.iter().filter(|(_, event)| !event.seen).filter(opens_key).count()
    }

    /// Whether so many events wait that the proxy stops looking for new ones.
    pub fn is_full(&self) -> bool {
        self.blocks >= BLOCKS_MAX
    }

    pub fn may_read_ahead(&self) -> bool {
        // While all known keys rest, the search goes on anyway, and reading ahead needs no records.
        let is_searching = self.rules.has_rate && self.open.is_empty();
        let blocks_max = if is_searching { BLOCKS_MAX } else { BLOCKS_MAX / 2 };
        self.sets < limits::WAITING_FOR_KEYS_MAX && self.blocks < blocks_max
    }

    /// Whether the rules have changed, or the sets consist mostly of forgotten events.
    pub fn needs_rebuild(&self, proxy: &ProxyView) -> bool {
        self.rules != KeyRules::of(proxy) || self.stored > 2 * self.waiting_count + FORGOTTEN_MAX
    }

    /// The state of a key, to be changed. A new key goes just before the one that was served last:
    /// at the very front, a stream of new keys would starve the others.
    fn change(&mut self, key: OrderKey) -> &mut KeyState {
        self.rests.enrol(key);
        let served = self.deliveries.saturating_sub(1);
        let new = || Box::new(KeyState { served, ..KeyState::default() });
        let state = self.states.entry(key).or_insert_with(new);
        if !std::mem::replace(&mut state.has_changed, true) {
            self.changed.push(key);
        }
        state
    }

    fn change_set<T>(&mut self, key: OrderKey, edit: impl FnOnce(&mut PlaceSet) -> T) -> T {
        let set = &mut self.change(key).waiting;
        let old_len = set.len();
        let old_blocks = set.blocks();
        let result = edit(set);
        let len = set.len();
        let blocks = set.blocks();
        self.sets = self.sets + len.min(1) - old_len.min(1);
        self.stored = self.stored + len - old_len;
        self.blocks = self.blocks + blocks - old_blocks;
        result
    }

    /// Sorts the changed keys into the order, and drops those without events.
    pub fn refresh(&mut self) {
        while let Some(key) = self.changed.pop() {
            let Some(state) = self.states.get_mut(&key) else { continue };
            state.has_changed = false;
            if let Some((entry, deliverable)) = state.listed.take() {
                self.open.remove(&entry);
                self.deliverable -= deliverable;
            }
            let Some((rank, seq)) = state.waiting.first() else {
                if state.outstanding.is_empty() && state.in_flight + state.retries == 0 {
                    self.states.remove(&key);
                    if planted(Bug::RestEndsWithEvents) {
                        self.rests.forget(key);
                    }
                }
                continue;
            };
            let deliverable = self.rules.room(key, state, &self.rests).min(state.waiting.len());
            if deliverable > 0 {
                let mut entry = OpenKey { rank, in_flight: 0, served: 0, seq, key };
                if self.rules.is_fair {
                    entry.in_flight = state.in_flight;
                    entry.served = state.served;
                }
                state.listed = Some((entry, deliverable));
                self.open.insert(entry);
                self.deliverable += deliverable;
            }
        }
    }

    /// Adds an event to its key's set.
    pub(super) fn wait(&mut self, place: Place, key: OrderKey) {
        self.waiting_count += usize::from(self.waiting.insert(place.1));
        self.change_set(key, |set| set.insert(place));
    }

    /// The waiting event that goes next, and its key, unless the steps that are `left` run out.
    pub(super) fn first(
        &mut self,
        is_pending: impl Fn(Seq) -> bool,
        left: &mut usize,
    ) -> Option<(Place, OrderKey)> {
        while *left > 0 {
            self.refresh();
            let OpenKey { rank, seq, key, .. } = *self.open.first()?;
            if self.waits(seq) && is_pending(seq) {
                return Some(((rank, seq), key));
            }
            self.first_of(key, &is_pending, left);
        }
        None
    }

    /// The rank of that event, as of the last refresh.
    pub(super) fn first_rank(&self) -> Option<Rank> {
        self.open.first().map(|entry| entry.rank)
    }

    /// The first waiting event of a key. Drops up to `left` forgotten and settled ones before it.
    pub(super) fn first_of(
        &mut self,
        key: OrderKey,
        is_pending: impl Fn(Seq) -> bool,
        left: &mut usize,
    ) -> Option<Place> {
        loop {
            let (rank, seq) = self.states.get(&key)?.waiting.first()?;
            if self.waits(seq) && is_pending(seq) {
                return Some((rank, seq));
            }
            *left = left.checked_sub(1)?;
            self.pop(key);
        }
    }

    /// Removes the first event from a key's set.
    pub(super) fn pop(&mut self, key: OrderKey) {
        if let Some((_, seq)) = self.change_set(key, PlaceSet::pop_first) {
            self.forget(SeqRange::one(seq));
        }
    }

    /// Ends the wait of these events.
    pub fn forget(&mut self, range: SeqRange) {
        if self.waiting_count == 0 || range.is_empty() {
            return;
        }
        self.waiting_count -= if range.first == range.last {
            usize::from(self.waiting.remove(range.first))
        } else {
            self.waiting.remove_range(range.first..=range.last) as usize
        };
    }

    /// Counts an event's change of state. `Vacant` stands for an event that is not in the window.
    pub(super) fn count(&mut self, key: OrderKey, before: State, after: State) {
        let is_retry = |state: State| matches!(state, State::Ready | State::Delayed { .. });
        self.deliveries += u64::from(after.is_in_flight());
        let deliveries = self.deliveries;
        let state = self.change(key);
        state.in_flight = state.in_flight.saturating_sub(before.is_in_flight().into());
        state.retries = state.retries.saturating_sub(is_retry(before).into());
        state.retries += u32::from(is_retry(after));
        if after.is_in_flight() {
            state.in_flight += 1;
            state.served = deliveries;
        }
    }

    /// An event's entry in `parked`. A batch goes again by sequence.
    pub(super) fn parked_as(&self, key: OrderKey, (rank, seq): Place) -> (OrderKey, Place) {
        (key, (if self.rules.is_ordered { 0 } else { rank }, seq))
    }

    /// Marks an event as outstanding until it is settled.
    pub fn mark_outstanding(&mut self, seq: Seq, key: OrderKey) {
        self.hold(seq, key, true);
    }

    /// Marks an event as outstanding; `seen` says whether a consumer has seen it.
    pub(super) fn hold(&mut self, seq: Seq, key: OrderKey, seen: bool) {
        if key.is_none() {
            return;
        }
        // In the set of a key that it closes, the event would wait for itself.
        self.forget(SeqRange::one(seq));
        self.outstanding.entry(seq).or_insert(Outstanding { key, seen }).seen |= seen;
        let own = &mut self.change(key).outstanding;
        if let Err(at) = own.binary_search(&seq) {
            own.insert(at, seq);
        }
    }

    /// Undoes [`KeyOrder::hold`], and returns the event's key.
    pub(super) fn release(&mut self, seq: Seq) -> Option<OrderKey> {
        let key = self.outstanding.remove(&seq)?.key;
        let own = &mut self.change(key).outstanding;
        if let Ok(at) = own.binary_search(&seq) {
            own.remove(at);
        }
        Some(key)
    }

    /// Whether a new event may go: its key is open, and has no waiting event before it.
    pub(super) fn admits(&self, place: Place, key: OrderKey) -> bool {
        let Some(state) = self.states.get(&key) else { return self.rests.start_of(key).is_none() };
        self.rules.room(key, state, &self.rests) > 0
            && state.waiting.first().is_none_or(|first| place < first)
    }

    /// Ends the first rest if it is over, and returns its key.
    pub(super) fn end_rest(&mut self, rate: KeyRate, now: Timestamp) -> Option<OrderKey> {
        let key = self.rests.end_next(rate, now)?;
        if self.states.contains_key(&key) {
            self.change(key);
        }
        Some(key)
    }

    /// Whether some key has room for one of its waiting events, as of the last refresh.
    pub fn has_open_key(&self) -> bool {
        !self.open.is_empty()
    }

    /// How many events of a key are in flight.
    pub(super) fn in_flight(&self, key: OrderKey) -> u32 {
        self.states.get(&key).map_or(0, |state| state.in_flight)
    }

    /// The key's limit on events in flight, if it is reached.
    pub(super) fn reached_limit(&self, key: OrderKey) -> Option<u32> {
        self.rules.in_flight_max.filter(|max| !key.is_none() && self.in_flight(key) >= *max)
    }

    /// The outstanding event that follows the batch which is being delivered.
    pub(super) fn after_batch(&self, key: OrderKey) -> Option<Seq> {
        let state = self.states.get(&key)?;
        state.outstanding.get(state.in_flight as usize).copied()
    }

    /// What an event that is not in flight waits for because of its key. `is_retry`: it is in the window.
    pub fn obstacle(&self, seq: Seq, key: OrderKey, is_retry: bool) -> Option<Wait> {
        let state = self.states.get(&key).filter(|_| !key.is_none())?;
        let is_outstanding = self.outstanding.contains_key(&seq);
        // A batch goes again from its first event, once its consumer has none of it left.
        let begins_batch = state.in_flight == 0 && state.outstanding.front() == Some(&seq);
        if self.rules.is_ordered
            && (!is_outstanding || (self.has_batches && !begins_batch))
            && let Some(other) = state.outstanding.iter().find(|other| **other != seq)
        {
            return Some(Wait::Key(*other));
        }
        let is_new = !is_retry && !is_outstanding;
        let retries_max = self.rules.retries_max.filter(|max| is_new && state.retries >= *max);
        self.reached_limit(key).map(Wait::KeyLimit).or(retries_max.map(Wait::KeyRetries))
    }
}
