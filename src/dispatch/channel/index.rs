//! A channel's events by what they ask for: shared by all its proxies, derived from the facts.
//!
//! Nearly all events ask for nothing and are in no class: those are found by their sequence. So a
//! channel without priorities and times costs nothing here.

use std::collections::BTreeMap;

use super::interests::Interests;
use crate::dispatch::{SlotView, StateView};
use crate::types::{ChannelId, Order, ProxyQos, Seq, SeqRange, SeqRanges, Timestamp, limits};

/// Events entered beyond twice what was there at the last clearing before the next.
const SLACK: usize = 65_536;

/// A place in the order of a proxy; the lowest goes first, and of one rank the lowest sequence.
pub(crate) type Rank = i64;

/// Later stop times count as this one, whose rank is still below that of events that never end.
const LAST_STOP: Timestamp = Timestamp(Rank::MAX as u64 - 1);

/// The rank of an event for a proxy with this service.
pub(crate) fn rank(service: &ProxyQos, slot: &SlotView) -> Rank {
    let by_class = class_rank(service, slot);
    match (service.order, service.timeout_ms) {
        // The proxy ends it then, if it has not ended before.
        (Order::Deadline, 1..) => {
            by_class.min(end_rank(slot.accepted.plus_millis(service.timeout_ms)))
        }
        _ => by_class,
    }
}

/// The same by what the event itself asks for: the rank of its class.
pub(crate) fn class_rank(service: &ProxyQos, slot: &SlotView) -> Rank {
    match service.order {
        Order::Fifo => 0,
        Order::Priority => -Rank::from(slot.priority),
        Order::Deadline if service.stop_time_supported && slot.stop > Timestamp(0) => {
            end_rank(slot.stop)
        }
        Order::Deadline => Rank::MAX,
    }
}

/// The rank of what ends then.
fn end_rank(end: Timestamp) -> Rank {
    end.min(LAST_STOP).0 as Rank
}

/// The rank of events that ask for nothing.
pub(crate) fn ordinary(order: Order) -> Rank {
    match order {
        Order::Fifo | Order::Priority => 0,
        Order::Deadline => Rank::MAX,
    }
}

/// The marked events of a channel. Those that nobody waits for any more may be among them.
#[derive(Debug, Default)]
pub(crate) struct EventIndex {
    /// Events before this one are in.
    known: Seq,
    /// The number of definitions that proxies were looked through at.
    pub definitions: Option<u64>,
    /// Who wants what.
    pub interests: Interests,
    /// Those who pick were told of events before this one.
    told: Seq,
    /// When what proxies do not want is settled.
    sift_due: Option<Timestamp>,
    /// By rank in the order of priority, but for the ordinary.
    priorities: BTreeMap<Rank, SeqRanges>,
    /// By stop time, until it has passed.
    stops: BTreeMap<Timestamp, SeqRanges>,
    /// By start time, until it has passed.
    starts: BTreeMap<Timestamp, SeqRanges>,
    /// Those that started lately, likewise.
    started_lately: BTreeMap<Timestamp, SeqRanges>,
    /// It was cleared: what is gone since then is not in it any more, and starts without a word.
    forgot: bool,
    /// All of them together.
    with_priority: SeqRanges,
    with_stop: SeqRanges,
    with_start: SeqRanges,
    /// Those whose stop time has passed: to a proxy that does not heed it they are as what never ends.
    ended: SeqRanges,
    /// Given up for all proxies, as long as somebody waits for them.
    pub given_up: SeqRanges,
    /// Events entered since the last clearing, and how many were there then.
    entered: usize,
    kept: usize,
}

impl EventIndex {
    /// Enters what was accepted since the last time.
    pub fn extend(&mut self, facts: &impl StateView, channel: ChannelId) {
        let Some(next) = facts.next_seq(channel) else { return };
        if self.entered > 2 * self.kept + SLACK {
            self.clear();
        }
        let fresh = self.known == 0;
        for (seq, slot) in facts.marked(channel, self.known) {
            self.enter(seq, &slot);
        }
        self.known = next;
        if fresh {
            (self.kept, self.entered) = (self.entered, 0);
        }
    }

    /// Whether the events before this one are in.
    pub fn knows_until(&self, next: Seq) -> bool {
        self.known == next
    }

    /// Those who pick were told of events before this one.
    pub fn told(&self) -> Seq {
        self.told
    }

    /// The events that those who pick are to be told of, now. Of what was there when it was looked
    /// for the first time nobody is told.
    pub fn untold(&mut self, next: Seq) -> Option<SeqRange> {
        let told = std::mem::replace(&mut self.told, next);
        (0 < told && told < next && !self.interests.is_empty())
            .then(|| SeqRange { first: told, last: next - 1 })
    }

    /// What proxies do not want is settled then, at the latest.
    pub fn sift_at(&mut self, due: Timestamp) {
        self.sift_due = Some(self.sift_due.map_or(due, |set| set.min(due)));
    }

    /// Whether the time has come to settle what proxies do not want.
    pub fn is_sift_due(&mut self, now: Timestamp) -> bool {
        self.sift_due.take_if(|due| *due <= now).is_some()
    }

    /// Whether it knows all there is.
    pub fn is_current(&self, facts: &impl StateView, channel: ChannelId) -> bool {
        facts.next_seq(channel) == Some(self.told)
            && self.definitions == Some(facts.definitions(channel))
    }

    /// Forgets everything, to enter anew what is still there.
    fn clear(&mut self) {
        (self.known, self.entered, self.forgot) = (0, 0, true);
        self.priorities.clear();
        self.stops.clear();
        self.starts.clear();
        self.started_lately.clear();
        (self.with_priority, self.with_stop) = (SeqRanges::new(), SeqRanges::new());
        (self.with_start, self.ended) = (SeqRanges::new(), SeqRanges::new());
    }

    fn enter(&mut self, seq: Seq, slot: &SlotView) {
        self.entered += 1;
        if slot.priority != 0 {
            self.priorities.entry(-Rank::from(slot.priority)).or_default().insert(seq);
            self.with_priority.insert(seq);
        }
        if slot.stop > Timestamp(0) {
            self.stops.entry(slot.stop.min(LAST_STOP)).or_default().insert(seq);
            self.with_stop.insert(seq);
        }
        if slot.start > Timestamp(0) {
            self.starts.entry(slot.start).or_default().insert(seq);
            self.with_start.insert(seq);
        }
    }

    /// Takes the events whose start time has come.
    pub fn started(&mut self, now: Timestamp) -> SeqRanges {
        let lately = |time: Timestamp| time.plus_millis(limits::RESUME_STARTS_MS) > now;
        for (time, events) in self.starts.range(..=now).filter(|(time, _)| lately(**time)) {
            self.started_lately.entry(*time).or_default().insert_all(events);
        }
        while self.started_lately.first_key_value().is_some_and(|(time, _)| !lately(*time)) {
            self.started_lately.pop_first();
        }
        let started = take_due(&mut self.starts, now);
        self.with_start.remove_all(&started);
        started
    }

    /// The events of a range whose start time came lately.
    pub fn started_lately_within(&self, range: SeqRange) -> SeqRanges {
        let found = self.started_lately.values().flat_map(|events| events.overlap(range));
        let mut found: Vec<SeqRange> = found.collect();
        found.sort_unstable_by_key(|range| range.first);
        let mut ranges = SeqRanges::new();
        found.into_iter().for_each(|range| ranges.insert_range(range));
        ranges
    }

    /// Whether it was cleared since the last time this was asked.
    pub fn has_forgotten(&mut self) -> bool {
        std::mem::take(&mut self.forgot)
    }

    /// Whether the stop time of an event has come.
    pub fn has_ended(&self, seq: Seq) -> bool {
        self.ended.contains(seq)
    }

    /// Takes the events whose stop time has come.
    pub fn stopped(&mut self, now: Timestamp) -> SeqRanges {
        let stopped = take_due(&mut self.stops, now);
        stopped.iter().for_each(|range| self.ended.insert_range(range));
        stopped
    }

    /// When time alone next changes something.
    pub fn next_due(&self) -> Option<Timestamp> {
        let first = |times: &BTreeMap<Timestamp, SeqRanges>| times.keys().next().copied();
        [first(&self.starts), first(&self.stops), self.sift_due].into_iter().flatten().min()
    }

    /// The events that are not to be delivered yet.
    pub fn unstarted(&self) -> &SeqRanges {
        &self.with_start
    }

    /// The first rank from `from` on that events of the channel have, the ordinary one included, and
    /// its events as [`EventIndex::class`] says.
    pub fn next_class(&self, order: Order, from: Rank) -> Option<(Rank, Option<&SeqRanges>)> {
        if let Some(class) = self.class(order, from) {
            // As a rule it is the same as the last time.
            return Some((from, Some(class)));
        }
        let ordinary = Some(ordinary(order)).filter(|rank| *rank >= from).map(|rank| (rank, None));
        let marked = match order {
            Order::Fifo => None,
            Order::Priority => {
                self.priorities.range(from..).next().map(|(rank, class)| (*rank, Some(class)))
            }
            Order::Deadline => {
                let from = Timestamp(from.max(0).unsigned_abs());
                self.stops.range(from..).next().map(|(stop, class)| (stop.0 as Rank, Some(class)))
            }
        };
        marked.into_iter().chain(ordinary).min_by_key(|(rank, _)| *rank)
    }

    /// The last rank up to `upto`, likewise.
    pub fn last_rank(&self, order: Order, upto: Rank) -> Option<Rank> {
        let ordinary = Some(ordinary(order)).filter(|rank| *rank <= upto);
        let marked = match order {
            Order::Priority => self.priorities.range(..=upto).next_back().map(|(rank, _)| *rank),
            Order::Fifo | Order::Deadline => None,
        };
        marked.into_iter().chain(ordinary).max()
    }

    /// The first place at or after `seq` where an event is that has no end ahead; `None`: there is none.
    pub fn next_endless(&self, seq: Seq) -> Option<Seq> {
        let Some(run) = self.with_stop.around(seq) else { return Some(seq) };
        let ended = self.ended.next_from(seq).filter(|ended| *ended <= run.last);
        ended.or(run.last.checked_add(1))
    }

    /// The events that are not of the ordinary rank.
    pub fn marked(&self, order: Order) -> &SeqRanges {
        match order {
            Order::Fifo | Order::Priority => &self.with_priority,
            Order::Deadline => &self.with_stop,
        }
    }

    /// The events of a rank; `None` for the ordinary one, whose events are in no class.
    pub fn class(&self, order: Order, rank: Rank) -> Option<&SeqRanges> {
        match order {
            Order::Fifo => None,
            Order::Priority => self.priorities.get(&rank),
            Order::Deadline => self.stops.get(&Timestamp(rank.max(0).unsigned_abs())),
        }
    }
}

fn take_due(times: &mut BTreeMap<Timestamp, SeqRanges>, now: Timestamp) -> SeqRanges {
    let mut due = SeqRanges::new();
    while let Some(entry) = times.first_entry().filter(|entry| *entry.key() <= now) {
        entry.remove().iter().for_each(|range: SeqRange| due.insert_range(range));
    }
    due
}
