//! Ordering by key: one event per key is outstanding, and the next is delivered once it is settled.
//!
//! *Settled* here means in the replicated state, not merely acked. So when an event is redelivered
//! after a failure, to another consumer or by another leader, no later event of its key has been
//! delivered.

use std::collections::{BTreeMap, BTreeSet};

use super::queue::Queue;
use crate::core::dispatch::StateView;
use crate::core::dispatch::channel::index::Rank;
use crate::support::planted::{Bug, planted};
use crate::types::{OrderKey, Seq, SeqRange, limits};

/// The events of a proxy that have their key's turn, and the events that wait behind them.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder {
    turns: BTreeMap<Seq, Turn>,
    queues: BTreeMap<OrderKey, KeyQueue>,
    waiting: BTreeMap<Seq, Waiter>,
}

#[derive(Debug)]
struct Turn {
    key: OrderKey,
    /// The event was delivered or is being settled. If false, it is only next in line.
    out: bool,
    /// A consumer has seen the event, so it stays outstanding even if its settlement fails.
    seen: bool,
}

/// The state of one key.
#[derive(Debug, Default)]
struct KeyQueue {
    /// Outstanding events; more than one only if they were delivered before ordering by key was
    /// set.
    out: u32,
    waiting: BTreeSet<(Rank, Seq)>,
}

#[derive(Debug)]
struct Waiter {
    key: OrderKey,
    rank: Rank,
    /// It may have been delivered.
    again: bool,
}

impl KeyOrder {
    /// Whether the event may be delivered: none of its key is outstanding or waits before it.
    fn admits(&self, place: (Rank, Seq), key: OrderKey) -> bool {
        let is_free =
            |queue: &KeyQueue| queue.out == 0 && queue.waiting.first().is_none_or(|w| place < *w);
        self.turns.get(&place.1).is_some_and(|turn| turn.out)
            || self.queues.get(&key).is_none_or(is_free)
    }

    /// Marks an event as outstanding until it is settled.
    pub fn mark_outstanding(&mut self, seq: Seq, key: OrderKey) {
        self.hold(seq, key, true);
    }

    /// Marks an event as outstanding; `seen` says whether a consumer has seen it.
    fn hold(&mut self, seq: Seq, key: OrderKey, seen: bool) {
        if key.is_none() {
            return;
        }
        let turn = self.turns.entry(seq).or_insert(Turn { key, out: false, seen });
        turn.seen |= seen;
        if !std::mem::replace(&mut turn.out, true) {
            self.queues.entry(key).or_default().out += 1;
        }
    }

    fn wait(&mut self, seq: Seq, waiter: Waiter) {
        self.turns.remove(&seq);
        self.queues.entry(waiter.key).or_default().waiting.insert((waiter.rank, seq));
        self.waiting.insert(seq, waiter);
    }

    /// Whether no event has a turn.
    pub fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Whether the event waits for its turn.
    pub fn waits(&self, seq: Seq) -> bool {
        self.waiting.contains_key(&seq)
    }

    /// An outstanding event of this key that `seq` has to wait for.
    pub fn outstanding(&self, key: OrderKey, seq: Seq) -> Option<Seq> {
        if self.turns.get(&seq).is_some_and(|turn| turn.out) {
            return None;
        }
        let blocks = |(other, turn): &(&Seq, &Turn)| **other != seq && turn.key == key;
        self.turns.iter().find(blocks).map(|(other, _)| *other)
    }

    /// How many events wait for their turns.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Whether so many events wait that the proxy stops looking for new ones.
    pub fn is_full(&self) -> bool {
        self.waiting.len() >= limits::WAITING_FOR_KEYS_MAX
    }

    /// Removes waiting events that are being settled without a delivery.
    pub fn forget(&mut self, range: SeqRange) {
        while !range.is_empty()
            && let Some((&seq, _)) = self.waiting.range(range.first..=range.last).next()
            && let Some(waiter) = self.waiting.remove(&seq)
            && let Some(queue) = self.queues.get_mut(&waiter.key)
        {
            queue.waiting.remove(&(waiter.rank, seq));
        }
    }

    /// Ends an event's turn. Returns the next event of its key, and whether that may have been
    /// delivered.
    fn pass_on(&mut self, seq: Seq) -> Option<(Seq, bool)> {
        let turn = self.turns.remove(&seq)?;
        let queue = self.queues.get_mut(&turn.key)?;
        queue.out = queue.out.saturating_sub(turn.out.into());
        if queue.out > 0 {
            return None;
        }
        let Some((_, next)) = queue.waiting.pop_first() else {
            self.queues.remove(&turn.key);
            return None;
        };
        self.turns.insert(next, Turn { key: turn.key, out: false, seen: false });
        self.waiting.remove(&next).map(|waiter| (next, waiter.again))
    }
}

impl Queue {
    /// Releases the events that waited for these, which the replicated state now shows as settled.
    pub fn release_keys(&mut self, range: SeqRange) {
        self.key_order.forget(range);
        while !range.is_empty()
            && let Some((&seq, _)) = self.key_order.turns.range(range.first..=range.last).next()
        {
            self.pass_turn(seq);
        }
    }

    /// Handles a failed settlement. Events that no consumer saw stop blocking their key, and may
    /// have to wait themselves.
    pub fn unblock_unseen(&mut self, range: SeqRange) {
        let turns = self.key_order.turns.range(range.first..=range.last);
        let unseen: Vec<Seq> = turns.filter(|(_, turn)| !turn.seen).map(|(seq, _)| *seq).collect();
        unseen.into_iter().for_each(|seq| self.pass_turn(seq));
    }

    fn pass_turn(&mut self, seq: Seq) {
        match self.key_order.pass_on(seq) {
            Some((next, true)) => self.passed.put_back(SeqRange::one(next)),
            Some((next, false)) => self.passed.release(SeqRange::one(next)),
            None => {}
        }
    }

    /// Blocks the keys of events that are being settled, even if they were not delivered in this
    /// tenure. `seen` says whether a consumer settled them. Examines no more events than can have
    /// been in flight.
    pub fn block_keys(&mut self, view: &impl StateView, range: SeqRange, seen: bool) {
        let (mut from, mut left) = (Some(range.first), limits::CREDIT_EVENTS_MAX);
        while self.definition.service.by_key
            && left > 0
            && let Some(seq) = from.and_then(|from| view.next_unsettled(self.id, from))
            && seq <= range.last
        {
            self.hold_turn(view, seq, seen);
            (from, left) = (seq.checked_add(1), left - 1);
        }
    }

    fn hold_turn(&mut self, view: &impl StateView, seq: Seq, seen: bool) {
        if let Some(slot) = view.slot(self.definition.channel, seq) {
            self.key_order.hold(seq, slot.order_key, seen);
        }
    }

    /// Rebuilds the key state after the proxy's order changed. Waiting events are found again
    /// later.
    pub fn rebuild_key_order(&mut self, view: &impl StateView) {
        let before = std::mem::take(&mut self.key_order);
        if self.definition.service.by_key {
            let out = before.turns.into_iter().filter(|(_, turn)| turn.out);
            let out = out.map(|(seq, turn)| (seq, turn.seen));
            let delivered = self.window.iter().map(|slot| (slot.seq, true));
            let out: Vec<(Seq, bool)> = out.chain(delivered).collect();
            out.into_iter().for_each(|(seq, seen)| self.hold_turn(view, seq, seen));
        }
    }

    /// Whether the event has its key's turn; if not, queues it. `again`: it may have been
    /// delivered.
    pub fn is_in_turn(&mut self, (rank, seq): (Rank, Seq), key: OrderKey, again: bool) -> bool {
        if planted(Bug::KeysIgnored) {
            return true;
        }
        let waits = self.definition.service.by_key
            && !key.is_none()
            && !self.key_order.admits((rank, seq), key);
        if waits {
            self.key_order.wait(seq, Waiter { key, rank, again });
        }
        !waits
    }
}
