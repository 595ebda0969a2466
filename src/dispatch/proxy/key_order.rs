//! Order by key: of the events of one key one is out at a time, and the next goes when it is settled.
//!
//! *Settled* is what the facts say, not what a consumer said. So whatever goes again after a failure, at
//! another consumer or from another leader, nothing that follows it by its key has gone before.

use std::collections::{BTreeMap, BTreeSet};

use super::queue::Queue;
use crate::dispatch::StateView;
use crate::dispatch::channel::index::Rank;
use crate::planted::{Bug, planted};
use crate::types::{OrderKey, Seq, SeqRange, limits};

/// The events of a proxy whose turn it is by their keys, and those that wait for them.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder {
    turns: BTreeMap<Seq, Turn>,
    lines: BTreeMap<OrderKey, KeyQueue>,
    waiting: BTreeMap<Seq, Waiter>,
}

#[derive(Debug)]
struct Turn {
    key: OrderKey,
    /// It was delivered or concluded, and is not settled; else it is only next.
    out: bool,
    /// By a consumer: should nothing come of its end, it is out all the same.
    seen: bool,
}

/// What is known of a key.
#[derive(Debug, Default)]
struct KeyQueue {
    /// More than one only if they were out before keys counted.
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
    /// Whether it is the turn of this event: none of its key is out, or waits before it.
    fn admits(&self, place: (Rank, Seq), key: OrderKey) -> bool {
        let is_free =
            |line: &KeyQueue| line.out == 0 && line.waiting.first().is_none_or(|w| place < *w);
        self.turns.get(&place.1).is_some_and(|turn| turn.out)
            || self.lines.get(&key).is_none_or(is_free)
    }

    /// The event is out until it is settled.
    pub fn let_out(&mut self, seq: Seq, key: OrderKey) {
        self.hold(seq, key, true);
    }

    /// The same; `seen`: by a consumer.
    fn hold(&mut self, seq: Seq, key: OrderKey, seen: bool) {
        if key.is_none() {
            return;
        }
        let turn = self.turns.entry(seq).or_insert(Turn { key, out: false, seen });
        turn.seen |= seen;
        if !std::mem::replace(&mut turn.out, true) {
            self.lines.entry(key).or_default().out += 1;
        }
    }

    fn wait(&mut self, seq: Seq, waiter: Waiter) {
        self.turns.remove(&seq);
        self.lines.entry(waiter.key).or_default().waiting.insert((waiter.rank, seq));
        self.waiting.insert(seq, waiter);
    }

    /// Whether it is nobody's turn.
    pub fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Whether the event waits for its turn.
    pub fn waits(&self, seq: Seq) -> bool {
        self.waiting.contains_key(&seq)
    }

    /// How many events wait for their turns.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// So many wait that nothing more is looked for.
    pub fn is_full(&self) -> bool {
        self.waiting.len() >= limits::WAITING_FOR_KEYS_MAX
    }

    /// These wait no more: they end otherwise.
    pub fn forget(&mut self, range: SeqRange) {
        while !range.is_empty()
            && let Some((&seq, _)) = self.waiting.range(range.first..=range.last).next()
            && let Some(waiter) = self.waiting.remove(&seq)
            && let Some(line) = self.lines.get_mut(&waiter.key)
        {
            line.waiting.remove(&(waiter.rank, seq));
        }
    }

    /// Takes its turn from an event. Whose turn it is now, and whether that may have been
    /// delivered.
    fn pass_on(&mut self, seq: Seq) -> Option<(Seq, bool)> {
        let turn = self.turns.remove(&seq)?;
        let line = self.lines.get_mut(&turn.key)?;
        line.out = line.out.saturating_sub(turn.out.into());
        if line.out > 0 {
            return None;
        }
        let Some((_, next)) = line.waiting.pop_first() else {
            self.lines.remove(&turn.key);
            return None;
        };
        self.turns.insert(next, Turn { key: turn.key, out: false, seen: false });
        self.waiting.remove(&next).map(|waiter| (next, waiter.again))
    }
}

impl Queue {
    /// The facts say that these are settled: what waited for them may go.
    pub fn let_follow(&mut self, range: SeqRange) {
        self.succession.forget(range);
        while !range.is_empty()
            && let Some((&seq, _)) = self.succession.turns.range(range.first..=range.last).next()
        {
            self.pass_turn(seq);
        }
    }

    /// These did not end after all. Those that no consumer saw are in nobody's way, and may have to wait
    /// themselves.
    pub fn take_back_turns(&mut self, range: SeqRange) {
        let turns = self.succession.turns.range(range.first..=range.last);
        let unseen: Vec<Seq> = turns.filter(|(_, turn)| !turn.seen).map(|(seq, _)| *seq).collect();
        unseen.into_iter().for_each(|seq| self.pass_turn(seq));
    }

    fn pass_turn(&mut self, seq: Seq) {
        match self.succession.pass_on(seq) {
            Some((next, true)) => self.behind.put_back(SeqRange::one(next)),
            Some((next, false)) => self.behind.release(SeqRange::one(next)),
            None => {}
        }
    }

    /// These are concluded; `seen`: by a consumer. Perhaps they were never delivered in this tenure: what
    /// follows them waits for the settlement all the same. More than can have been out are not looked for.
    pub fn conclude_turns(&mut self, facts: &impl StateView, range: SeqRange, seen: bool) {
        let (mut from, mut left) = (Some(range.first), limits::CREDIT_EVENTS_MAX);
        while self.facts.service.by_key
            && left > 0
            && let Some(seq) = from.and_then(|from| facts.next_unsettled(self.id, from))
            && seq <= range.last
        {
            self.hold_turn(facts, seq, seen);
            (from, left) = (seq.checked_add(1), left - 1);
        }
    }

    fn hold_turn(&mut self, facts: &impl StateView, seq: Seq, seen: bool) {
        if let Some(slot) = facts.slot(self.facts.channel, seq) {
            self.succession.hold(seq, slot.order_key, seen);
        }
    }

    /// The order of the proxy changed: what waited is found again.
    pub fn succeed_anew(&mut self, facts: &impl StateView) {
        let before = std::mem::take(&mut self.succession);
        if self.facts.service.by_key {
            let out = before.turns.into_iter().filter(|(_, turn)| turn.out);
            let out = out.map(|(seq, turn)| (seq, turn.seen));
            let delivered = self.window.iter().map(|slot| (slot.seq, true));
            let out: Vec<(Seq, bool)> = out.chain(delivered).collect();
            out.into_iter().for_each(|(seq, seen)| self.hold_turn(facts, seq, seen));
        }
    }

    /// Whether it is the event's turn, by its key. If not it waits for that; `again`: it may have been
    /// delivered.
    pub fn is_in_turn(&mut self, (rank, seq): (Rank, Seq), key: OrderKey, again: bool) -> bool {
        if planted(Bug::KeysIgnored) {
            return true;
        }
        let waits = self.facts.service.by_key
            && !key.is_none()
            && !self.succession.admits((rank, seq), key);
        if waits {
            self.succession.wait(seq, Waiter { key, rank, again });
        }
        !waits
    }
}
