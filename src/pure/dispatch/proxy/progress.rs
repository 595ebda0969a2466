//! A proxy's position in its delivery order: which events it has considered for a first delivery,
//! and which comes next.
//!
//! FIFO order needs one cursor. Other orders have a cursor per rank, and go back when an event of a
//! lower rank arrives. An unsettled event behind the cursors is in the window, being settled, or in
//! [`PassedEvents`].

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringTreemap;

use super::ranked_pages::has_ranks;
use crate::dispatch::StateView;
use crate::dispatch::channel::index::{EventIndex, Rank, class_rank, ordinary, rank};
use crate::planted::{Bug, planted};
use crate::types::{ChannelId, Order, ProxyId, ProxyQos, Seq, SeqRange, SeqRanges, Timestamp};

/// Cursors of ranks that no longer exist are dropped once there are more cursors than this.
const CURSORS_MAX: usize = 4096;

/// The pseudo-rank of the cursor that walks all events by age, for proxies with a timeout. No event
/// has this rank.
const BY_AGE: Rank = Rank::MIN;

/// The cursors of one proxy.
#[derive(Debug)]
pub(crate) struct Progress {
    /// The QoS that the cursors were made for; under another they would pass other events.
    order: Order,
    by_key: bool,
    starts: bool,
    stops: bool,
    /// In deadline order, the proxy's timeout; 0 for none.
    timeout_ms: u64,
    start: Seq,
    /// All ranks below this one are exhausted, except those in `early`.
    position: Rank,
    /// Ranks below `position` that have had new events since.
    early: BTreeSet<Rank>,
    /// Events before this sequence are accounted for in `early`.
    seen: Seq,
    /// The most recently used rank, and its first event not yet considered.
    cursor: (Rank, Seq),
    /// The first event not yet considered of every other rank.
    cursors: BTreeMap<Rank, Seq>,
    /// The size of `cursors` after its last cleanup.
    cursors_left: usize,
    /// A search hint: the position of the last event found within its class.
    near: usize,
    /// The cursor that found the last event, and that event's rank.
    found: (Rank, Rank),
    /// How many more events and ranks the search may pass over in this poll. At 0 the next event is unknown, and
    /// none may be chosen.
    pub(super) steps_left: usize,
}

/// The context of a search: one proxy, its channel and the time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub proxy: ProxyId,
    pub channel: ChannelId,
    pub service: &'a ProxyQos,
    pub index: &'a EventIndex,
    /// Events from this sequence on are treated as not yet arrived: a filter has to evaluate them.
    pub end: Seq,
    pub now: Timestamp,
}

impl Progress {
    pub fn new(service: &ProxyQos, start: Seq, steps_left: usize) -> Progress {
        Progress {
            order: service.order,
            by_key: service.by_key,
            starts: service.start_time_supported,
            stops: service.stop_time_supported,
            timeout_ms: timeout_of(service),
            start,
            position: Rank::MIN,
            early: BTreeSet::new(),
            seen: start,
            cursor: (0, start),
            cursors: BTreeMap::new(),
            cursors_left: 0,
            near: 0,
            found: (0, Rank::MAX),
            steps_left,
        }
    }

    /// Whether the cursors were made for this QoS.
    pub fn fits(&self, service: &ProxyQos) -> bool {
        let heeds = (service.start_time_supported, service.stop_time_supported);
        let order = (service.order, service.by_key);
        (self.order, self.by_key) == order
            && (self.starts, self.stops) == heeds
            && self.timeout_ms == timeout_of(service)
    }

    /// The part of a range that the FIFO cursor has passed. Other orders cannot tell, and return
    /// all of it.
    pub fn passed(&self, range: SeqRange) -> SeqRange {
        match self.order {
            Order::Fifo => {
                SeqRange { last: range.last.min(self.cursor(0).saturating_sub(1)), ..range }
            }
            _ => range,
        }
    }

    /// In deadline order, the deadline of the next event. `waiting` is the lowest rank that was read ahead.
    pub fn next_end(&self, waiting: Option<Rank>) -> Option<Timestamp> {
        let rank = self.found.1.min(waiting.unwrap_or(Rank::MAX));
        let by_end = self.order == Order::Deadline && (0..Rank::MAX).contains(&rank);
        by_end.then_some(Timestamp(rank.unsigned_abs()))
    }

    /// Whether the FIFO cursor has passed this event, so that no new event can precede it.
    pub fn is_past(&self, seq: Seq) -> bool {
        self.order == Order::Fifo && seq < self.cursor(0)
    }

    /// Whether the search has to go on in the next poll.
    pub fn is_interrupted(&self) -> bool {
        self.steps_left == 0
    }

    /// Counts a step of the search.
    pub fn step(&mut self) {
        self.steps_left = self.steps_left.saturating_sub(1);
    }

    fn cursor(&self, rank: Rank) -> Seq {
        match self.cursor {
            (latest, seq) if latest == rank => seq,
            _ => self.cursors.get(&rank).copied().unwrap_or(self.start),
        }
    }

    fn set_cursor(&mut self, rank: Rank, seq: Seq) {
        let (latest, before) = std::mem::replace(&mut self.cursor, (rank, seq));
        if latest != rank {
            self.cursors.insert(latest, before);
        }
    }

    /// The next event and its rank. For an event that must not be taken, `skip` returns the
    /// sequence to continue at. The event stays next until `pass` is called.
    pub fn next(
        &mut self,
        view: &impl StateView,
        scope: Scope,
        skip: impl Fn(Seq) -> Option<Seq>,
    ) -> Option<(Rank, Seq)> {
        let by_class = self.next_by_class(view, scope, &skip);
        let next = match self.timeout_ms {
            0 => by_class.map(|(class, seq)| (class, seq, class)),
            _ => {
                // The earliest deadline is either the earliest stop time or the timeout of the
                // oldest event.
                let oldest = self.next_of_rank(view, scope, (BY_AGE, None), &skip);
                let found = by_class.into_iter().chain(oldest.map(|seq| (BY_AGE, seq)));
                let ranked = found.map(|(cursor, seq)| {
                    let slot = view.slot(scope.channel, seq);
                    (slot.map_or(Rank::MIN, |slot| rank(scope.service, &slot)), seq, cursor)
                });
                ranked.min()
            }
        };
        if self.is_interrupted() {
            return None;
        }
        self.found = next.map_or((BY_AGE, Rank::MAX), |(rank, _, cursor)| (cursor, rank));
        next.map(|(rank, seq, _)| (rank, seq))
    }

    fn next_by_class(
        &mut self,
        view: &impl StateView,
        scope: Scope,
        skip: &impl Fn(Seq) -> Option<Seq>,
    ) -> Option<(Rank, Seq)> {
        while let Some(&early) = self.early.first() {
            let class = scope.index.next_class(self.order, early);
            if let Some((_, class)) = class.filter(|(rank, _)| *rank == early)
                && let Some(seq) = self.next_of_rank(view, scope, (early, class), skip)
            {
                return Some((early, seq));
            }
            if self.is_interrupted() {
                return None;
            }
            self.step();
            self.early.pop_first();
        }
        while let Some((rank, class)) = scope.index.next_class(self.order, self.position) {
            self.position = rank;
            if let Some(seq) = self.next_of_rank(view, scope, (rank, class), skip) {
                return Some((rank, seq));
            }
            if rank == Rank::MAX || self.order == Order::Fifo || self.is_interrupted() {
                return None;
            }
            self.step();
            self.position = rank + 1;
        }
        None
    }

    /// Advances past the event that `next` returned.
    pub fn pass(&mut self, seq: Seq) {
        self.set_cursor(self.found.0, seq + 1);
    }

    /// Notes the ranks of newly arrived events. Call it before `next`.
    pub fn count_arrivals(&mut self, view: &impl StateView, scope: Scope) {
        if self.order == Order::Fifo {
            return;
        }
        let next = view.next_seq(scope.channel).map(|next| next.min(scope.end));
        let Some(mut next) = next.filter(|next| *next > self.seen) else { return };
        if self.position == Rank::MIN && self.timeout_ms == 0 && scope.index.knows_until(next) {
            // The proxy has not started yet: it starts at the lowest rank, which the index knows.
            let first = scope.index.next_class(self.order, Rank::MIN);
            self.found.1 = self.found.1.min(first.map_or(Rank::MAX, |(rank, _)| rank));
            self.seen = next;
            return;
        }
        // Unmarked ones may be among them, and the first is the oldest.
        let ordinary_rank = ordinary(self.order);
        let oldest = view.slot(scope.channel, self.seen).filter(|_| self.timeout_ms > 0);
        let mut first = oldest.map_or(ordinary_rank, |slot| rank(scope.service, &slot));
        let mut arrived = vec![ordinary_rank];
        let pending = view.active(scope.channel, self.seen, Timestamp(u64::MAX));
        for (seq, slot) in pending.take_while(move |(seq, _)| *seq < next) {
            if self.is_interrupted() {
                next = seq;
                break;
            }
            self.step();
            arrived.push(class_rank(scope.service, &slot));
            first = first.min(rank(scope.service, &slot));
        }
        if planted(Bug::UrgentMissed) {
            (arrived, first) = (Vec::new(), Rank::MAX);
        }
        // Restarting at the lowest rank instead would walk through all ranks on every arrival.
        self.early.extend(arrived.into_iter().filter(|rank| *rank < self.position));
        self.found.1 = self.found.1.min(first);
        self.seen = next;
        if self.cursors.len() > CURSORS_MAX.max(2 * self.cursors_left) {
            let gone = |rank: &Rank| scope.index.class(self.order, *rank).is_none();
            let ordinary = ordinary(self.order);
            self.cursors.retain(|rank, _| [ordinary, BY_AGE].contains(rank) || !gone(rank));
            self.cursors_left = self.cursors.len();
        }
    }

    /// The first deliverable event of a rank. The cursor advances over the others.
    fn next_of_rank(
        &mut self,
        view: &impl StateView,
        scope: Scope,
        (wanted, class): (Rank, Option<&SeqRanges>),
        skip: &impl Fn(Seq) -> Option<Seq>,
    ) -> Option<Seq> {
        // Events in a class are known to have its rank, if the proxy honours the attribute.
        let ranked = match self.order {
            _ if wanted == BY_AGE => true,
            Order::Fifo => true,
            Order::Priority => class.is_some(),
            Order::Deadline => class.is_some() && scope.service.stop_time_supported,
        };
        let must_check =
            !ranked || (scope.service.start_time_supported && !scope.index.unstarted().is_empty());
        let mut seq = self.cursor(wanted);
        let start = seq;
        let found = loop {
            if seq > start {
                self.step();
            }
            if self.is_interrupted() {
                break None;
            }
            if let Some(class) = class {
                let Some(range) = class.next_near(seq, &mut self.near) else { break None };
                seq = seq.max(range.first);
            }
            match view.next_unsettled(scope.proxy, seq).filter(|later| *later < scope.end) {
                None => break None,
                Some(later) if class.is_some() && later > seq => {
                    seq = later;
                    continue;
                }
                Some(later) => seq = later,
            }
            if let Some(after) = skip(seq) {
                seq = after;
                continue;
            }
            if must_check {
                let Some(slot) = view.slot(scope.channel, seq) else {
                    if view.is_sealed(scope.channel, seq) {
                        break Some(seq);
                    }
                    seq += 1;
                    continue;
                };
                let early = scope.service.start_time_supported && slot.start > scope.now;
                // The event's class was dropped at its stop time. If the proxy did not expire it
                // then, it does now.
                let over = (self.order, wanted) == (Order::Deadline, ordinary(self.order))
                    && slot.stop > Timestamp(0)
                    && slot.stop <= scope.now;
                let fits = wanted == BY_AGE || over || class_rank(scope.service, &slot) == wanted;
                if early || !fits {
                    seq += 1;
                    continue;
                }
            }
            break Some(seq);
        };
        self.set_cursor(wanted, seq);
        found
    }
}

/// The proxy's timeout in milliseconds if it orders by deadline; otherwise 0.
fn timeout_of(service: &ProxyQos) -> u64 {
    if service.order == Order::Deadline { service.timeout_ms } else { 0 }
}

/// Events behind the cursors that are not in the window or being settled, and so need delivering.
#[derive(Debug, Default)]
pub(crate) struct PassedEvents {
    /// Their settlement failed.
    returned: SeqRanges,
    /// Their start time came, or they match a changed filter. They come in
    /// any order and can be millions, which a list of ranges would shift at every change.
    released: RoaringTreemap,
    /// All of them in the order of their ranks; only for orders that have ranks.
    ranked: BTreeSet<(Rank, Seq)>,
    /// The events that were added since `ranked` was brought up to date. `None` stands for all.
    unranked: Option<RoaringTreemap>,
    /// Events dropped because they turned out to be settled.
    settled: SeqRanges,
    /// Events whose ranks only the records of their sealed pages tell.
    pub(super) of_unknown_rank: Vec<Seq>,
}

impl PassedEvents {
    pub fn is_empty(&self) -> bool {
        self.returned.is_empty() && self.released.is_empty()
    }

    pub fn contains(&self, seq: Seq) -> bool {
        self.returned.contains(seq) || self.released.contains(seq)
    }

    /// The events that have been ranked, in their order.
    pub(super) fn by_rank(&self) -> impl Iterator<Item = Seq> {
        self.ranked.iter().map(|(_, seq)| *seq)
    }

    /// Whether it may have been delivered.
    pub fn was_delivered(&self, seq: Seq) -> bool {
        self.returned.contains(seq)
    }

    pub fn put_back(&mut self, range: SeqRange) {
        self.returned.insert_range(range);
        self.note_unranked(range);
    }

    pub fn release(&mut self, range: SeqRange) {
        self.released.extend(range.first..=range.last);
        self.note_unranked(range);
    }

    fn note_unranked(&mut self, range: SeqRange) {
        if let Some(unranked) = &mut self.unranked {
            unranked.insert_range(range.first..=range.last);
        }
    }

    pub fn remove(&mut self, range: SeqRange) {
        self.returned.remove_range(range);
        self.remove_released(range);
    }

    pub fn remove_all(&mut self, events: &SeqRanges) {
        self.returned.remove_all(events);
        if !self.released.is_empty() {
            events.iter().for_each(|range| self.remove_released(range));
        }
    }

    fn remove_released(&mut self, range: SeqRange) {
        match range.first == range.last {
            true => drop(self.released.remove(range.first)),
            false => drop(self.released.remove_range(range.first..=range.last)),
        }
    }

    /// Takes the events that were dropped because they turned out to be settled.
    pub fn take_settled(&mut self) -> SeqRanges {
        std::mem::take(&mut self.settled)
    }

    fn drop_settled(&mut self, range: SeqRange) {
        self.remove(range);
        self.settled.insert_range(range);
    }

    /// Forgets the ranks after the proxy's order changed.
    pub fn forget_ranks(&mut self) {
        self.ranked.clear();
        self.unranked = None;
    }

    /// The first unsettled event in order, unless the steps that are `left` run out. Drops settled events on the way.
    pub fn first(
        &mut self,
        view: &impl StateView,
        scope: Scope,
        left: &mut usize,
    ) -> Option<(Rank, Seq)> {
        match scope.service.order {
            Order::Fifo => self.first_in_sequence(view, scope.proxy).map(|seq| (0, seq)),
            _ => self.first_in_rank(view, scope, left),
        }
    }

    fn first_in_sequence(&mut self, view: &impl StateView, proxy: ProxyId) -> Option<Seq> {
        let lowest =
            |set: &PassedEvents| set.returned.first().into_iter().chain(set.released.min()).min();
        while let Some(first) = lowest(self) {
            let seq = view.next_unsettled(proxy, first).unwrap_or(Seq::MAX);
            if seq == first {
                return Some(seq);
            }
            self.drop_settled(SeqRange { first, last: seq - 1 });
        }
        None
    }

    fn first_in_rank(
        &mut self,
        view: &impl StateView,
        scope: Scope,
        left: &mut usize,
    ) -> Option<(Rank, Seq)> {
        if self.unranked.as_ref().is_none_or(|unranked| !unranked.is_empty()) {
            // Drop leading runs of settled events first, which would be slow to walk one by one.
            self.first_in_sequence(view, scope.proxy);
            let mut unranked = self.unranked.take().unwrap_or_else(|| {
                let mut all = self.released.clone();
                all.extend(self.returned.iter().flat_map(|range| range.first..=range.last));
                all
            });
            let mut gone = SeqRanges::new();
            let slice = Vec::from_iter(unranked.iter().take(*left));
            *left -= slice.len();
            if let Some(last) = slice.last() {
                unranked.remove_range(..=*last);
            }
            self.unranked = Some(unranked);
            for seq in slice {
                if !self.contains(seq) {
                    continue;
                }
                match (view.slot(scope.channel, seq), view.sealed_at(scope.channel, seq)) {
                    (Some(slot), _) => drop(self.ranked.insert((rank(scope.service, &slot), seq))),
                    (None, Some(page)) if view.is_pending(scope.proxy, seq) => {
                        if has_ranks(scope.service, &page) {
                            self.of_unknown_rank.push(seq);
                        } else {
                            self.ranked.insert((ordinary(scope.service.order), seq));
                        }
                    }
                    (None, _) => gone.insert(seq),
                }
            }
            gone.iter().for_each(|range| self.drop_settled(range));
        }
        while let Some(&(rank, seq)) = self.ranked.first().filter(|_| *left > 0) {
            if self.contains(seq) && view.is_pending(scope.proxy, seq) {
                return Some((rank, seq));
            }
            *left -= 1;
            self.ranked.pop_first();
            if !view.is_pending(scope.proxy, seq) {
                self.drop_settled(SeqRange::one(seq));
            }
        }
        None
    }
}
