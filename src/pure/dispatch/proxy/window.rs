//! A proxy's window: the events that were delivered and are not settled, as far as this leader knows.

use std::collections::BTreeMap;

use super::attempts::Attempts;
use super::ring::Ring;
use crate::dispatch::channel::index::Rank;
use crate::dispatch::{ConsumerKey, UserKey, WorkerKey};
use crate::types::{Lease, OrderKey, Seq, SeqRange, Tenure, Timestamp};

/// One delivered, unsettled event.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WindowEntry {
    pub seq: Seq,
    pub key: OrderKey,
    /// The tenure of its latest delivery.
    pub tenure: Tenure,
    /// Number of its latest delivery.
    pub delivery: u32,
    /// The failed attempts before that delivery, and with it if it has failed.
    pub attempts: Attempts,
    /// The length that a pull or a touch has chosen for its lease, in milliseconds.
    pub length_ms: Option<u32>,
    /// The log has, or will have, a lease record of it.
    pub has_record: bool,
    /// Its lease may be under the lenient rule. Records lack the rule, so every inherited pull counts.
    pub is_lenient: bool,
    /// Its rank in the proxy's order.
    pub rank: Rank,
    /// The user that its latest delivery went to.
    pub user: UserKey,
    /// The worker that it went to.
    pub worker: WorkerKey,
    pub state: State,
}

impl WindowEntry {
    /// Its latest delivery.
    pub fn lease(&self) -> Lease {
        Lease { tenure: self.tenure, delivery: self.delivery }
    }
}

/// The state of an event in the window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// At a consumer from `since` until `due`.
    InFlight { consumer: ConsumerKey, since: Timestamp, due: Timestamp },
    /// Waiting for a consumer, at its own place in the order.
    Ready,
    /// Not to be delivered before `until`.
    Delayed { until: Timestamp },
    /// Settled; the slot is not reclaimed yet.
    Vacant,
}

impl State {
    pub fn is_in_flight(self) -> bool {
        matches!(self, State::InFlight { .. })
    }

    /// In flight at this consumer.
    pub fn is_at(self, whose: ConsumerKey) -> bool {
        matches!(self, State::InFlight { consumer, .. } if consumer == whose)
    }
}

/// Rings per window. Entries that would need another ring go into the tree.
const RINGS: usize = 12;

/// Window entries by sequence.
///
/// In FIFO order one ring holds everything except redeliveries. Priority order walks the sequences
/// once per priority and starts another ring each time, while the previous one drains. Deadline
/// order walks several stretches at once. An entry that fits at the end of no ring goes into a
/// tree.
#[derive(Debug, Default)]
pub(crate) struct Window {
    rings: [Ring; RINGS],
    tree: BTreeMap<Seq, WindowEntry>,
}

impl Window {
    /// Number of occupied slots.
    pub fn len(&self) -> usize {
        self.rings.iter().map(Ring::len).sum::<usize>() + self.tree.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The occupied slots, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &WindowEntry> {
        self.rings.iter().flat_map(Ring::iter).chain(self.tree.values())
    }

    /// The occupied slots, mutable. Callers must not change a sequence or vacate a slot.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut WindowEntry> {
        self.rings.iter_mut().flat_map(Ring::iter_mut).chain(self.tree.values_mut())
    }

    /// Whether the event is in the window.
    pub fn holds(&self, seq: Seq) -> bool {
        self.get(seq).is_some()
    }

    /// Skips the run of events in flight that starts at `seq`. The result may still be in flight in
    /// another ring.
    pub fn next_not_out(&self, seq: Seq) -> Seq {
        let is_out = |slot: &WindowEntry| matches!(slot.state, State::InFlight { .. });
        let rings = self.rings.iter().filter(|ring| ring.spans(seq));
        let end = rings.map(|ring| ring.run_end(seq, is_out)).max().unwrap_or(seq);
        end.max(seq + Seq::from(self.tree.get(&seq).is_some_and(is_out)))
    }

    /// The slot of this event.
    pub fn get(&self, seq: Seq) -> Option<&WindowEntry> {
        let mut rings = self.rings.iter().filter(|ring| ring.spans(seq));
        rings.find_map(|ring| ring.get(seq)).or_else(|| self.tree.get(&seq))
    }

    /// The slot of this event, to be changed.
    pub fn get_mut(&mut self, seq: Seq) -> Option<&mut WindowEntry> {
        let mut rings = self.rings.iter_mut().filter(|ring| ring.spans(seq));
        rings.find_map(|ring| ring.get_mut(seq)).or_else(|| self.tree.get_mut(&seq))
    }

    /// The occupied slots of a range, in no particular order.
    pub fn range(&self, range: SeqRange) -> impl Iterator<Item = &WindowEntry> {
        let tree = (!range.is_empty()).then(|| self.tree.range(range.first..=range.last));
        let tree = tree.into_iter().flatten().map(|(_, slot)| slot);
        self.rings.iter().flat_map(move |ring| ring.range(range)).chain(tree)
    }

    /// Adds an event or replaces its slot.
    pub fn put(&mut self, slot: WindowEntry) {
        match self.get_mut(slot.seq) {
            Some(old) => *old = slot,
            None => self.add(slot),
        }
    }

    /// Adds an event that is not in the window. Constant time above all others of a ring.
    pub fn add(&mut self, slot: WindowEntry) {
        debug_assert!(!self.holds(slot.seq), "{} is in the window already", slot.seq);
        // Choosing the ring that ends closest below keeps the others for lower sequences, as in
        // patience sorting.
        let below = self.rings.iter_mut().filter(|ring| ring.is_below(slot.seq));
        match below.max_by_key(|ring| ring.last()) {
            Some(ring) => ring.push(slot),
            None => drop(self.tree.insert(slot.seq, slot)),
        }
    }

    /// Vacates the slots of ascending ranges, passing each to `visit` first, in no particular order.
    pub fn vacate(
        &mut self,
        ranges: impl Iterator<Item = SeqRange> + Clone,
        mut visit: impl FnMut(WindowEntry),
    ) {
        let Some(first) = ranges.clone().next().map(|range| range.first) else { return };
        let rings = self.rings.iter_mut().filter(|ring| !ring.is_below(first));
        rings.for_each(|ring| ring.vacate(ranges.clone(), &mut visit));
        if self.tree.is_empty() {
            return;
        }
        for range in ranges.filter(|range| !range.is_empty()) {
            while let Some((&seq, _)) = self.tree.range(range.first..=range.last).next() {
                self.tree.remove(&seq).into_iter().for_each(&mut visit);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::super::ring::SLACK;
    use super::*;

    fn slot(seq: Seq) -> WindowEntry {
        WindowEntry {
            seq,
            key: OrderKey::default(),
            tenure: Tenure(1),
            delivery: 1,
            length_ms: None,
            has_record: false,
            is_lenient: false,
            attempts: Attempts::default(),
            rank: 0,
            user: UserKey::UNNAMED,
            worker: WorkerKey::UNKNOWN,
            state: State::Ready,
        }
    }

    fn sorted<'a>(slots: impl Iterator<Item = &'a WindowEntry>) -> Vec<Seq> {
        let mut seqs: Vec<Seq> = slots.map(|slot| slot.seq).collect();
        seqs.sort_unstable();
        seqs
    }

    proptest! {
        #[test]
        fn behaves_like_a_sorted_set(
            ops in prop::collection::vec((0u64..300, 0u64..40, 1usize..12, any::<bool>()), 0..200),
        ) {
            let mut window = Window::default();
            let mut model = BTreeSet::new();
            for (first, len, step, add) in ops {
                if add {
                    for seq in (first..first + len).step_by(step) {
                        model.insert(seq);
                        window.put(slot(seq));
                    }
                } else {
                    let range = SeqRange { first, last: first + len };
                    let mut seen = Vec::new();
                    window.vacate([range].into_iter(), |slot| seen.push(slot));
                    let expected: Vec<Seq> = model.range(first..=range.last).copied().collect();
                    prop_assert_eq!(sorted(seen.iter()), expected);
                    model.retain(|seq| !(first..=range.last).contains(seq));
                }
                prop_assert_eq!(window.len(), model.len());
                let size: usize = window.rings.iter().map(Ring::size).sum();
                prop_assert!(size <= 2 * model.len() + RINGS * SLACK);
                prop_assert!(sorted(window.iter()).into_iter().eq(model.iter().copied()));
            }
            let within = sorted(window.range(SeqRange { first: 50, last: 99 }));
            prop_assert!(within.into_iter().eq(model.range(50..=99).copied()));
            prop_assert!((0..350).all(|seq| window.get_mut(seq).is_some() == model.contains(&seq)));
            prop_assert!((0..350).all(|seq| window.holds(seq) == model.contains(&seq)));
        }
    }
}
