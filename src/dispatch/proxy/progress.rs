//! How far a proxy has come in its order: what it has considered for a first delivery, and what
//! comes next.
//!
//! FIFO is a cursor. Other orders have one for each rank, and begin again where something of a
//! lower rank arrived. What the cursors have passed is not always delivered: it can be delivered
//! and unsettled (the window), being settled, or behind (below).

use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::StateView;
use crate::dispatch::channel::index::{EventIndex, Rank, class_rank, ordinary, rank};
use crate::planted::{Bug, planted};
use crate::types::{ChannelId, Order, ProxyId, ProxyQos, Seq, SeqRange, SeqRanges, Timestamp};

/// Cursors of ranks that are gone are kept up to this many.
const CURSORS_MAX: usize = 4096;

/// The cursor that goes through all events by their age, where a timeout of the proxy ends them. No event
/// has this rank.
const BY_AGE: Rank = Rank::MIN;

/// The cursors of one proxy.
#[derive(Debug)]
pub(crate) struct Progress {
    /// What it was made for: another service passes other events.
    order: Order,
    by_key: bool,
    starts: bool,
    stops: bool,
    /// In the order of ends: after how many milliseconds the proxy ends an event; 0: never.
    timeout_ms: u64,
    start: Seq,
    /// Every rank before it is exhausted, as far as is known, …
    position: Rank,
    /// … but for these, of which something arrived since.
    early: BTreeSet<Rank>,
    /// Arrivals before this one are counted in.
    seen: Seq,
    /// The first event that was not considered, of the rank that was asked for last …
    cursor: (Rank, Seq),
    /// … and of each other.
    cursors: BTreeMap<Rank, Seq>,
    /// So many were left when those of ranks that are gone went the last time.
    cursors_left: usize,
    /// Where in its class the last event was found.
    near: usize,
    /// The cursor that found it, and its rank.
    found: (Rank, Rank),
}

/// What is asked about: one proxy, its channel, and the time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub proxy: ProxyId,
    pub channel: ChannelId,
    pub service: &'a ProxyQos,
    pub catalog: &'a EventIndex,
    pub now: Timestamp,
}

impl Progress {
    pub fn new(service: &ProxyQos, start: Seq) -> Progress {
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
        }
    }

    /// Whether it follows what the service asks for.
    pub fn fits(&self, service: &ProxyQos) -> bool {
        let heeds = (service.start_time_supported, service.stop_time_supported);
        let order = (service.order, service.by_key);
        (self.order, self.by_key) == order
            && (self.starts, self.stops) == heeds
            && self.timeout_ms == timeout_of(service)
    }

    /// The part of a range that FIFO has passed; another order cannot tell, and says all.
    pub fn passed(&self, range: SeqRange) -> SeqRange {
        match self.order {
            Order::Fifo => {
                SeqRange { last: range.last.min(self.cursor(0).saturating_sub(1)), ..range }
            }
            _ => range,
        }
    }

    /// When the next event ends, in the order of ends.
    pub fn next_end(&self) -> Option<Timestamp> {
        let by_end = self.order == Order::Deadline && self.found.1 < Rank::MAX;
        by_end.then_some(Timestamp(self.found.1.unsigned_abs()))
    }

    /// Whether nothing that is new can go before this one: it is behind in the order of sequences.
    pub fn is_past(&self, seq: Seq) -> bool {
        self.order == Order::Fifo && seq < self.cursor(0)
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

    /// The next event, and its rank. `skip` says of an event that is not to be taken where to go on.
    /// The event stays the next until it is passed.
    pub fn next(
        &mut self,
        facts: &impl StateView,
        scope: Scope,
        skip: impl Fn(Seq) -> Option<Seq>,
    ) -> Option<(Rank, Seq)> {
        let by_class = self.next_by_class(facts, scope, &skip);
        let next = match self.timeout_ms {
            0 => by_class.map(|(class, seq)| (class, seq, class)),
            _ => {
                // What ends first is the first to end by itself, or the oldest.
                let oldest = self.next_of_rank(facts, scope, (BY_AGE, None), &skip);
                let found = by_class.into_iter().chain(oldest.map(|seq| (BY_AGE, seq)));
                let ranked = found.map(|(cursor, seq)| {
                    let slot = facts.slot(scope.channel, seq);
                    (slot.map_or(Rank::MAX, |slot| rank(scope.service, &slot)), seq, cursor)
                });
                ranked.min()
            }
        };
        self.found = next.map_or((BY_AGE, Rank::MAX), |(rank, _, cursor)| (cursor, rank));
        next.map(|(rank, seq, _)| (rank, seq))
    }

    fn next_by_class(
        &mut self,
        facts: &impl StateView,
        scope: Scope,
        skip: &impl Fn(Seq) -> Option<Seq>,
    ) -> Option<(Rank, Seq)> {
        while let Some(&early) = self.early.first() {
            let class = scope.catalog.next_class(self.order, early);
            if let Some((_, class)) = class.filter(|(rank, _)| *rank == early)
                && let Some(seq) = self.next_of_rank(facts, scope, (early, class), skip)
            {
                return Some((early, seq));
            }
            self.early.pop_first();
        }
        while let Some((rank, class)) = scope.catalog.next_class(self.order, self.position) {
            self.position = rank;
            if let Some(seq) = self.next_of_rank(facts, scope, (rank, class), skip) {
                return Some((rank, seq));
            }
            if rank == Rank::MAX || self.order == Order::Fifo {
                return None;
            }
            self.position = rank + 1;
        }
        None
    }

    /// The event that was found last is considered.
    pub fn pass(&mut self, seq: Seq) {
        self.set_cursor(self.found.0, seq + 1);
    }

    /// Goes back to the lowest rank that something arrived of, before it is asked what is next.
    pub fn count_arrivals(&mut self, facts: &impl StateView, scope: Scope) {
        if self.order == Order::Fifo {
            return;
        }
        let Some(next) = facts.next_seq(scope.channel).filter(|next| *next > self.seen) else {
            return;
        };
        if self.position == Rank::MIN && self.timeout_ms == 0 && scope.catalog.knows_until(next) {
            // It has not begun: that it does with the first of all, and the catalog knows which.
            let first = scope.catalog.next_class(self.order, Rank::MIN);
            self.found.1 = self.found.1.min(first.map_or(Rank::MAX, |(rank, _)| rank));
            self.seen = next;
            return;
        }
        // Unmarked ones may be among them, and the first is the oldest.
        let ordinary_rank = ordinary(self.order);
        let oldest = facts.slot(scope.channel, self.seen).filter(|_| self.timeout_ms > 0);
        let mut first = oldest.map_or(ordinary_rank, |slot| rank(scope.service, &slot));
        let mut arrived = vec![ordinary_rank];
        for (_, slot) in facts.marked(scope.channel, self.seen) {
            arrived.push(class_rank(scope.service, &slot));
            first = first.min(rank(scope.service, &slot));
        }
        if planted(Bug::UrgentMissed) {
            (arrived, first) = (Vec::new(), Rank::MAX);
        }
        // Where all would begin again at the lowest, each arrival would have it go through all others.
        self.early.extend(arrived.into_iter().filter(|rank| *rank < self.position));
        self.found.1 = self.found.1.min(first);
        self.seen = next;
        if self.cursors.len() > CURSORS_MAX.max(2 * self.cursors_left) {
            let gone = |rank: &Rank| scope.catalog.class(self.order, *rank).is_none();
            let ordinary = ordinary(self.order);
            self.cursors.retain(|rank, _| [ordinary, BY_AGE].contains(rank) || !gone(rank));
            self.cursors_left = self.cursors.len();
        }
    }

    /// The first event of a rank that is to be taken. The cursor moves over what is not.
    fn next_of_rank(
        &mut self,
        facts: &impl StateView,
        scope: Scope,
        (wanted, class): (Rank, Option<&SeqRanges>),
        skip: &impl Fn(Seq) -> Option<Seq>,
    ) -> Option<Seq> {
        // What is in a class has its rank, if the proxy heeds that.
        let ranked = match self.order {
            _ if wanted == BY_AGE => true,
            Order::Fifo => true,
            Order::Priority => class.is_some(),
            Order::Deadline => class.is_some() && scope.service.stop_time_supported,
        };
        let looks = !ranked
            || (scope.service.start_time_supported && !scope.catalog.unstarted().is_empty());
        let mut seq = self.cursor(wanted);
        let found = loop {
            if let Some(class) = class {
                let Some(range) = class.next_near(seq, &mut self.near) else { break None };
                seq = seq.max(range.first);
            }
            match facts.next_unsettled(scope.proxy, seq) {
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
            if looks {
                let Some(slot) = facts.slot(scope.channel, seq) else {
                    seq += 1;
                    continue;
                };
                let early = scope.service.start_time_supported && slot.start > scope.now;
                // Its own rank went when its end came, if the proxy did not wait for it then: it ends here.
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

/// After how many milliseconds an event ends for a proxy that goes by that; 0: it does not.
fn timeout_of(service: &ProxyQos) -> u64 {
    if service.order == Order::Deadline { service.timeout_ms } else { 0 }
}

/// Events that the cursors have passed and that are nowhere else: they go (again).
#[derive(Debug, Default)]
pub(crate) struct PassedEvents {
    /// Their settlement failed.
    returned: SeqRanges,
    /// Their start time came.
    released: SeqRanges,
    /// All of them in the order of their ranks; only for orders that have ranks.
    ranked: BTreeSet<(Rank, Seq)>,
    /// There are more of them than are in `ranked`.
    unranked: bool,
    /// Dropped, since they were settled all the same.
    settled: SeqRanges,
}

impl PassedEvents {
    pub fn is_empty(&self) -> bool {
        self.returned.is_empty() && self.released.is_empty()
    }

    pub fn contains(&self, seq: Seq) -> bool {
        self.returned.contains(seq) || self.released.contains(seq)
    }

    /// Whether it may have been delivered.
    pub fn was_delivered(&self, seq: Seq) -> bool {
        self.returned.contains(seq)
    }

    pub fn put_back(&mut self, range: SeqRange) {
        self.returned.insert_range(range);
        self.unranked = true;
    }

    pub fn release(&mut self, range: SeqRange) {
        self.released.insert_range(range);
        self.unranked = true;
    }

    pub fn remove(&mut self, range: SeqRange) {
        self.returned.remove_range(range);
        self.released.remove_range(range);
    }

    pub fn remove_all(&mut self, events: &SeqRanges) {
        self.returned.remove_all(events);
        self.released.remove_all(events);
    }

    /// Takes what was dropped because it was settled all the same.
    pub fn take_settled(&mut self) -> SeqRanges {
        std::mem::take(&mut self.settled)
    }

    fn drop_settled(&mut self, range: SeqRange) {
        self.remove(range);
        self.settled.insert_range(range);
    }

    /// The order changed.
    pub fn forget_ranks(&mut self) {
        self.ranked.clear();
        self.unranked = true;
    }

    /// The first of them that is not settled. Those that are settled all the same are dropped.
    pub fn first(&mut self, facts: &impl StateView, scope: Scope) -> Option<(Rank, Seq)> {
        match scope.service.order {
            Order::Fifo => self.first_in_sequence(facts, scope.proxy).map(|seq| (0, seq)),
            _ => self.first_in_rank(facts, scope),
        }
    }

    fn first_in_sequence(&mut self, facts: &impl StateView, proxy: ProxyId) -> Option<Seq> {
        let lowest =
            |set: &PassedEvents| set.returned.first().into_iter().chain(set.released.first()).min();
        while let Some(first) = lowest(self) {
            let seq = facts.next_unsettled(proxy, first).unwrap_or(Seq::MAX);
            if seq == first {
                return Some(seq);
            }
            self.drop_settled(SeqRange { first, last: seq - 1 });
        }
        None
    }

    fn first_in_rank(&mut self, facts: &impl StateView, scope: Scope) -> Option<(Rank, Seq)> {
        if std::mem::take(&mut self.unranked) {
            // Runs of those that are settled all the same would be long to go through.
            self.first_in_sequence(facts, scope.proxy);
            let all = self.returned.iter().chain(self.released.iter());
            let all = all.flat_map(|range| range.first..=range.last);
            let mut gone = SeqRanges::new();
            for seq in all {
                match facts.slot(scope.channel, seq) {
                    Some(slot) => drop(self.ranked.insert((rank(scope.service, &slot), seq))),
                    None => gone.insert(seq),
                }
            }
            gone.iter().for_each(|range| self.drop_settled(range));
        }
        while let Some(&(rank, seq)) = self.ranked.first() {
            if self.contains(seq) && facts.is_pending(scope.proxy, seq) {
                return Some((rank, seq));
            }
            self.ranked.pop_first();
            if !facts.is_pending(scope.proxy, seq) {
                self.drop_settled(SeqRange::one(seq));
            }
        }
        None
    }
}
