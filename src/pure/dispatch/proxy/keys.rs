//! Keeps a proxy's [`KeyOrder`] in step with its window and its settlements.

use super::key_order::{KeyOrder, KeyRules};
use super::key_rests::{KeyRests, end_of};
use super::place_set::Place;
use super::queue::Queue;
use super::retries::Retries;
use super::window::State;
use crate::dispatch::StateView;
use crate::dispatch::channel::index::Rank;
use crate::planted::{Bug, planted};
use crate::types::{OrderKey, Seq, SeqRange, Timestamp, limits};

impl Queue {
    /// Releases the events that waited for these, which the replicated state now shows as settled.
    pub fn release_keys(&mut self, range: SeqRange) {
        self.key_order.forget(range);
        while !range.is_empty()
            && let Some((&seq, _)) =
                self.key_order.outstanding.range(range.first..=range.last).next()
        {
            self.release_key(seq);
        }
    }

    /// Handles a failed settlement. Events that no consumer saw stop blocking their key, and may
    /// have to wait themselves.
    pub fn unblock_unseen(&mut self, range: SeqRange) {
        let events = self.key_order.outstanding.range(range.first..=range.last);
        let unseen: Vec<Seq> =
            events.filter(|(_, event)| !event.seen).map(|(seq, _)| *seq).collect();
        unseen.into_iter().for_each(|seq| self.release_key(seq));
    }

    fn release_key(&mut self, seq: Seq) {
        if let Some(key) = self.key_order.release(seq) {
            self.unpark(key);
        }
    }

    /// Blocks the keys of events that are being settled, even if they were not delivered in this
    /// tenure. `seen` says whether a consumer settled them. Examines no more events than can have
    /// been in flight.
    pub fn block_keys(&mut self, view: &impl StateView, range: SeqRange, seen: bool) {
        let mut from = Some(range.first);
        let mut left = limits::CREDIT_EVENTS_MAX;
        while self.definition.service.by_key
            && left > 0
            && let Some(seq) = from.and_then(|from| view.next_unsettled(self.id, from))
            && seq <= range.last
        {
            if let Some(slot) = view.slot(self.definition.channel, seq) {
                self.key_order.hold(seq, slot.order_key, seen);
                from = seq.checked_add(1);
            } else {
                let page = view.sealed_at(self.definition.channel, seq);
                let last = page.map_or(seq, |page| page.range.last.min(range.last));
                self.pages.unknown_keys.insert_range(SeqRange { first: seq, last });
                from = last.checked_add(1);
            }
            left -= 1;
        }
    }

    /// Finds the batches among the inherited leases. An event whose lease has ended still goes before
    /// the rest of its batch.
    pub(super) fn inherit_batches(&mut self, view: &impl StateView) {
        let records = view.leases(self.id).filter(|_| self.definition.service.by_key);
        for (range, _) in records.into_iter().flat_map(|table| table.iter()) {
            self.key_order.has_batches = true;
            for seq in range.first..=range.last {
                if let Some(slot) = view.slot(self.definition.channel, seq)
                    && self.key_order.in_flight(slot.order_key) > 0
                {
                    self.block_keys(view, SeqRange::one(seq), true);
                }
            }
        }
    }

    /// Rebuilds the key state after the proxy's order changed. Waiting events are found again
    /// later.
    pub fn rebuild_key_order(&mut self, view: &impl StateView) {
        let rules = KeyRules::of(&self.definition);
        let before = std::mem::replace(&mut self.key_order, KeyOrder::new(rules));
        self.key_order.has_batches = before.has_batches;
        if rules.has_rate {
            self.key_order.rests = before.rests;
        }
        if planted(Bug::RebuildEndsRests) {
            self.key_order.rests = KeyRests::default();
        }
        for (seq, event) in before.outstanding {
            let channel = self.definition.channel;
            if rules.is_ordered
                && (view.slot(channel, seq).is_some() || view.is_sealed(channel, seq))
            {
                self.key_order.hold(seq, event.key, event.seen);
            }
        }
        for entry in self.window.iter().filter(|entry| rules.apply_to(entry.key)) {
            self.key_order.count(entry.key, State::Vacant, entry.state);
            if rules.is_ordered {
                self.key_order.mark_outstanding(entry.seq, entry.key);
            }
        }
    }

    /// Reports an event's change of state. `Vacant` stands for an event that is not in the window.
    pub fn count_for_key(&mut self, place: Place, key: OrderKey, before: State, after: State) {
        if !self.key_order.rules.apply_to(key) {
            return;
        }
        self.key_order.count(key, before, after);
        let parked = self.key_order.parked_as(key, place);
        self.key_order.parked.remove(&parked);
        if !after.is_in_flight() {
            self.unpark(key);
        }
    }

    /// Lets a key rest after a delivery, if keys have a rate.
    pub(super) fn begin_rest(&mut self, key: OrderKey, now: Timestamp) {
        if self.key_order.rules.has_rate {
            self.key_order.rests.begin(key, now);
        }
    }

    /// Ends one slice of the rests that are over. A key's retries then go before its new events.
    pub(super) fn end_rests(&mut self, now: Timestamp) {
        for _ in 0..self.slice.steps {
            let rate = self.definition.service.key_rate;
            let Some(key) = self.key_order.end_rest(rate, now) else { return };
            if planted(Bug::RetryStaysParked) {
                continue;
            }
            self.unpark(key);
        }
    }

    /// When a key's rest ends, if it rests.
    pub fn rest_end(&self, key: OrderKey) -> Option<Timestamp> {
        Some(end_of(self.key_order.rests.start_of(key)?, self.definition.service.key_rate))
    }

    /// When the next rest ends.
    pub fn next_rest_end(&self) -> Option<Timestamp> {
        Some(end_of(self.key_order.rests.first_start()?, self.definition.service.key_rate))
    }

    /// Lets the first parked event of a key try again.
    fn unpark(&mut self, key: OrderKey) {
        let parked = &mut self.key_order.parked;
        let first = parked.range((key, (Rank::MIN, 0))..).next();
        let Some(&(_, (rank, seq))) = first.filter(|(other, _)| *other == key) else { return };
        parked.remove(&(key, (rank, seq)));
        let Some(entry) = self.window.get(seq) else { return };
        if Retries::is_for(entry.attempts.failed, &self.definition.service) {
            self.retries.ready.insert((entry.rank, seq));
        } else {
            self.ready.insert((entry.rank, seq));
        }
    }

    /// Whether an event is in the window or outstanding. Such an event waits by being parked.
    fn is_returning(&self, seq: Seq) -> bool {
        self.window.holds(seq) || self.key_order.outstanding.contains_key(&seq)
    }

    /// Whether a new event has to wait in its key's set.
    pub(super) fn must_wait(&self, place: Place, key: OrderKey) -> bool {
        self.key_order.rules.apply_to(key)
            && !self.key_order.admits(place, key)
            && !self.is_returning(place.1)
            && !planted(Bug::KeysIgnored)
    }

    /// Whether an event that was delivered before has to wait for others of its key, or for its rate.
    pub(super) fn must_park(&self, seq: Seq, key: OrderKey) -> bool {
        self.key_order.rules.apply_to(key)
            && self.is_returning(seq)
            && (self.key_order.obstacle(seq, key, true).is_some() || self.rest_end(key).is_some())
    }

    /// Adds an event to its key's set.
    pub(super) fn wait_for_key(&mut self, place: Place, key: OrderKey, was_delivered: bool) {
        self.reads_left = self.reads_left.saturating_sub(1);
        self.key_order.wait(place, key);
        if was_delivered {
            self.had.insert(place.1);
        }
    }
}
