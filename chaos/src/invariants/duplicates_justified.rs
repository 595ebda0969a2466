//! Duplicate deliveries are marked, have a cause, and respect the delivery limit.
//!
//! *Marked*: at most one delivery of an event to a consumer is unmarked, that is, claims to be
//! certainly the first. The order in which clients read deliveries proves nothing, because the
//! unmarked one may have waited in a buffer while its lease expired.
//!
//! *Justified*: each repeat needs a cause of its own.
//!
//! - The event was nacked, its settlement was not confirmed, or its proxy was redefined.
//! - It came with another tenure or fencing token. Deliveries over HTTP record neither, so each
//!   change of leader that an observer saw counts for them.
//! - A client detached or reconnected. If only one client got the event, it must be that one.
//! - A lease had time to end, or a clock jumped.
//! - It went to another client during a fault. A client that is cut off records that only when it
//!   is back. This counts at most once for each client of the consumer.
//!
//! Causes count from the earliest time at which the event can have been sent. That is the latest of
//! its publish, its start time, `delivery_lag` before its first delivery was recorded, and the time
//! at which a client that got it can have had credit for it. So the wait in a backlog is no cause.
//! Causes count until `observe_lag` after the repeat, so a violation is reported only after that.
//!
//! *Limited*: `max_deliveries` limits failed attempts: nacks, expired leases and broken
//! connections. Other returns (the client detached, it reconnected and had not got the event, its
//! settlement failed, an exclusive holder was replaced, or a disk was damaged at the time) may
//! raise the delivery count above the limit. So may a nack that the leader had not confirmed when
//! it was replaced.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use aqueduct::unstable::types::limits;

use super::dates::Dates;
use super::publishes::{Publish, Publishes};
use super::rules::micros;
use super::{Invariant, Rules};
use crate::history::{EventId, NodeView, Outcome, Record, Stage, Verdict, What};
use crate::table::{Table, entry};

/// Duplicates that may wait for their cause; beyond it the oldest is judged early.
const WAITING: usize = 65_536;
/// How long after a delivery on a new connection its client may record the reconnect, in microseconds.
const RECONNECT_LAG: u64 = 100_000;
/// The least part of `ack_wait` that a lease lasts by the recorder's clock. The cluster's time slews.
const LEASE_PERCENT: u64 = 90;

pub(super) struct DuplicatesJustified {
    delivery_lag: u64,
    observe_lag: u64,
    publishes: Publishes,
    dates: Dates,
    consumers: BTreeMap<String, Consumer>,
    cluster: Cluster,
    waiting: VecDeque<Duplicate>,
    figures: BTreeMap<&'static str, u64>,
}

/// Timestamps in ascending order.
#[derive(Default)]
struct Times(Vec<u64>);

impl Times {
    fn within(&self, from: u64, to: u64) -> u64 {
        let before = |limit| self.0.partition_point(|at| *at < limit) as u64;
        before(to.saturating_add(1)).saturating_sub(before(from))
    }
}

#[derive(Default)]
struct Consumer {
    max_deliveries: u64,
    ack_wait: u64,
    credit: u64,
    events: Table<Event>,
    nacks: HashMap<u64, u64>,
    /// When each unconfirmed nack was sent.
    open_nacks: HashMap<u64, u64>,
    /// For each event, the nacks that were sent under one leader and confirmed under another.
    resent_nacks: HashMap<u64, u64>,
    /// Times at which a client attached, detached, or got its first event as the next exclusive holder.
    moves: Times,
    /// The highest fencing token so far.
    fencing: u64,
    /// Times at which a client reconnected. Each returns what was lost on its way, once.
    reconnects: Times,
    /// For each event, the settlements that did not certainly succeed.
    unsettled: HashMap<u64, u64>,
    /// An event that was dropped under the old definition may be delivered once more.
    redefinitions: Times,
    clients: Vec<Client>,
    repeated: HashMap<u64, Repeats>,
}

impl Consumer {
    /// The index of a client, which is added if it is new.
    fn client(&mut self, name: &str) -> usize {
        self.clients.iter().position(|client| client.name == name).unwrap_or_else(|| {
            self.clients.push(Client { name: name.into(), ..Client::default() });
            self.clients.len() - 1
        })
    }

    fn disconnected(&mut self, record: &Record) {
        let client = self.client(&record.by);
        self.clients[client].disconnects.0.push(record.at);
        // It gets new credit, and may still have what it had credit for.
        let reads = &mut self.clients[client].reads;
        *reads = Reads { count: 0, began: [reads.began[0]; 3] };
    }

    /// How often a settlement of the event, or the leader's decision to drop it, may have failed.
    fn failed_settlements(&self, seq: u64, from: u64, to: u64) -> u64 {
        self.unsettled.get(&seq).unwrap_or(&0) + self.redefinitions.within(from, to)
    }
}

#[derive(Default)]
struct Client {
    name: String,
    /// Times at which it detached or reconnected.
    disconnects: Times,
    reads: Reads,
}

/// The deliveries that a client has read on its connection, counted in groups of its credit.
#[derive(Default)]
struct Reads {
    count: u64,
    /// When it began to read each of the last three groups, the oldest first.
    began: [u64; 3],
}

impl Reads {
    /// Counts a delivery, and returns the earliest time at which the client had credit for it.
    ///
    /// That needs room for one group. The second allows for a batch whose credit has been returned
    /// before it is recorded.
    fn add(&mut self, at: u64, credit: u64) -> u64 {
        if self.count.checked_rem(credit) == Some(0) {
            self.began = [self.began[1], self.began[2], at];
        }
        self.count += 1;
        self.began[0]
    }
}

/// The deliveries of one event to one consumer. There are millions, so the fields are small.
#[derive(Clone, Copy, Default, PartialEq)]
struct Event {
    /// When it was first delivered: milliseconds since the run began, plus 1.
    first: u32,
    /// The earliest time at which a client that got it had credit for it, in milliseconds.
    credited: u32,
    /// The low bits of the last delivery's tenure and fencing token.
    grant: (u32, u32),
    /// The index of the client that got it last.
    client: u16,
    unmarked: bool,
}

/// The deliveries of an event after its first.
#[derive(Clone, Copy, Default)]
struct Repeats {
    all: u64,
    /// Those with another tenure or fencing token than the one before.
    new_grants: u64,
    /// Those to another client than the one before.
    new_clients: u64,
}

/// A delivery of an event delivered before.
struct Duplicate {
    consumer: String,
    client: usize,
    seq: u64,
    at: u64,
    first: u64,
    /// The earliest time at which the event can have been sent.
    from: u64,
    has_tenure: bool,
    repeats: Repeats,
}

/// Cluster-wide causes of redelivery.
#[derive(Default)]
struct Cluster {
    leadership: Times,
    clock_jumps: Times,
    term: u64,
    tenures: u64,
    lives: BTreeMap<u64, u64>,
    /// The intervals in which faults were active.
    faults: Vec<(u64, u64)>,
    /// The number of active faults.
    faulty: u64,
    /// The nodes whose data is damaged.
    damaged: BTreeSet<u64>,
    /// When damaged data was last removed.
    cleared_at: Option<u64>,
}

impl Cluster {
    fn saw(&mut self, at: u64, node: u64, view: &NodeView) {
        let life = self.lives.insert(node, view.life).unwrap_or(view.life);
        let tenure = view.tenure.unwrap_or(0);
        if view.term > self.term || tenure > self.tenures || life != view.life {
            // A term may have come and gone between two looks.
            let terms = view.term.saturating_sub(self.term).clamp(1, 100);
            self.leadership.0.extend((0..terms).map(|_| at));
        }
        self.term = self.term.max(view.term);
        self.tenures = self.tenures.max(tenure);
    }

    fn fault(&mut self, at: u64, name: &str, stage: Stage) {
        if name.starts_with("clock") {
            self.clock_jumps.0.push(at);
        }
        match stage {
            Stage::Begin if self.faulty == 0 => self.faults.push((at, u64::MAX)),
            Stage::End if self.faulty <= 1 => {
                if let Some((_, to)) = self.faults.last_mut() {
                    *to = at;
                }
            }
            _ => {}
        }
        self.faulty = match stage {
            Stage::Begin => self.faulty + 1,
            Stage::End => self.faulty.saturating_sub(1),
        };
    }

    fn was_faulty(&self, from: u64, to: u64) -> bool {
        let ended = self.faults.partition_point(|(_, end)| *end < from);
        self.faults.get(ended).is_some_and(|(begin, _)| *begin <= to)
    }
}

impl DuplicatesJustified {
    pub fn new(rules: &Rules) -> DuplicatesJustified {
        DuplicatesJustified {
            delivery_lag: micros(rules.delivery_lag),
            observe_lag: micros(rules.observe_lag),
            publishes: Publishes::default(),
            dates: Dates::new(rules),
            consumers: BTreeMap::new(),
            cluster: Cluster::default(),
            waiting: VecDeque::new(),
            figures: BTreeMap::new(),
        }
    }

    fn count(&mut self, figure: &'static str) {
        *self.figures.entry(figure).or_default() += 1;
    }

    /// The earliest time at which an event can have been sent, if a client first read it at `first`.
    fn earliest_send(&self, event: Option<EventId>, first: u64) -> u64 {
        let unread_since = first.saturating_sub(self.delivery_lag);
        let Some(publish) = self.publishes.get(event) else { return unread_since };
        let start = self.dates.of(first).map_or(0, |date| {
            let since_start = (date + self.dates.tolerance).saturating_sub(publish.asks.start_us());
            first.saturating_sub(since_start)
        });
        unread_since.max(publish.at).max(start)
    }

    fn delivered(&mut self, record: &Record) -> Result<(), String> {
        let What::Delivered {
            consumer: ref name,
            seq,
            event,
            delivery,
            marked,
            tenure,
            fencing,
            ..
        } = record.what
        else {
            return Ok(());
        };
        let at = record.at;
        let unmarked = delivery <= 1 && !marked;
        let consumer = entry(&mut self.consumers, name);
        let client = consumer.client(&record.by);
        if fencing > consumer.fencing && std::mem::replace(&mut consumer.fencing, fencing) > 0 {
            consumer.moves.0.push(at);
        }
        let credited = consumer.clients[client].reads.add(at, consumer.credit);
        let slot = consumer.events.slot(seq);
        let before = *slot;
        if before.first == 0 {
            slot.first = u32::try_from(at / 1000 + 1).unwrap_or(u32::MAX);
            slot.credited = u32::MAX;
        }
        slot.credited = slot.credited.min(u32::try_from(credited / 1000).unwrap_or(u32::MAX));
        let credited = u64::from(slot.credited) * 1000;
        slot.grant = (tenure as u32, fencing as u32);
        slot.client = client as u16;
        slot.unmarked |= unmarked;
        let first = u64::from(slot.first - 1) * 1000;
        let mut seen = 1;
        if before.first > 0 {
            let repeats = consumer.repeated.entry(seq).or_default();
            repeats.all += 1;
            repeats.new_grants += u64::from(slot.grant != before.grant);
            repeats.new_clients += u64::from(slot.client != before.client);
            seen += repeats.all;
            let duplicate = Duplicate {
                consumer: name.clone(),
                client,
                seq,
                at,
                first,
                repeats: *repeats,
                from: self.earliest_send(event, first).max(credited),
                has_tenure: tenure > 0,
            };
            self.count("duplicates");
            match self.cause(&duplicate) {
                Some(cause) => self.count(cause),
                None => self.waiting.push_back(duplicate),
            }
        }
        if before.unmarked && unmarked {
            self.count("duplicates_unmarked");
            return Err(format!("{name} got seq {seq} twice, and neither is marked"));
        }
        self.check_limit(at, name, seq, (delivery, seen), first)
    }

    fn check_limit(
        &self,
        at: u64,
        name: &str,
        seq: u64,
        (delivery, seen): (u32, u64),
        first: u64,
    ) -> Result<(), String> {
        let Some(consumer) = self.consumers.get(name) else { return Ok(()) };
        if consumer.max_deliveries == 0 || u64::from(delivery) <= consumer.max_deliveries {
            return Ok(());
        }
        // The count includes deliveries to a client that had left before the event was published.
        let from = first.saturating_sub(self.delivery_lag);
        // A reconnect excuses only a delivery that no client has seen.
        let unseen = u64::from(delivery).saturating_sub(seen);
        let lost = consumer.reconnects.within(from, at).min(unseen);
        let resent = consumer.resent_nacks.get(&seq).copied().unwrap_or(0);
        let returned = consumer.moves.within(from, at)
            + consumer.failed_settlements(seq, from, at)
            + lost
            + resent;
        let is_damaged = !self.cluster.damaged.is_empty();
        let damaged_until = if is_damaged { at } else { self.cluster.cleared_at.unwrap_or(0) };
        let unreadable = damaged_until.saturating_sub(from) / (limits::UNREADABLE_RETRY_MS * 1000);
        let allowed = consumer.max_deliveries + returned + unreadable;
        if u64::from(delivery) <= allowed {
            return Ok(());
        }
        Err(format!(
            "{name} got seq {seq} as delivery {delivery}, with at most {} and {returned} returns",
            consumer.max_deliveries
        ))
    }

    /// The cause that justifies a duplicate, if one has been seen.
    fn cause(&self, duplicate: &Duplicate) -> Option<&'static str> {
        let consumer = self.consumers.get(&duplicate.consumer)?;
        let Duplicate { seq, at, from, repeats, .. } = *duplicate;
        let to = at.saturating_add(self.observe_lag);
        let leaders = if duplicate.has_tenure {
            repeats.new_grants
        } else {
            self.cluster.leadership.within(from, to)
        };
        let disconnects = if repeats.new_clients == 0 {
            consumer.clients[duplicate.client].disconnects.within(from, at + RECONNECT_LAG)
        } else {
            consumer.clients.iter().map(|client| client.disconnects.within(from, to)).sum()
        };
        let shortest_lease = consumer.ack_wait * LEASE_PERCENT / 100;
        let leases = at.saturating_sub(from).checked_div(shortest_lease).unwrap_or(0);
        let cut_off = if self.cluster.was_faulty(from, to) { consumer.clients.len() } else { 0 };
        let causes = [
            ("duplicates_nacked", consumer.nacks.get(&seq).copied().unwrap_or(0)),
            ("duplicates_unsettled", consumer.failed_settlements(seq, from, to)),
            ("duplicates_leadership", leaders),
            ("duplicates_clients", disconnects),
            ("duplicates_leases", leases + self.cluster.clock_jumps.within(from, to)),
            ("duplicates_faults", repeats.new_clients.min(cut_off as u64)),
        ];
        let justified: u64 = causes.iter().map(|(_, times)| times).sum();
        let (name, _) = causes.into_iter().find(|(_, times)| *times > 0)?;
        (repeats.all <= justified).then_some(name)
    }

    /// Checks the duplicates whose cause should have been seen by now. Returns the first violation.
    fn judge(&mut self, now: u64) -> Option<String> {
        while let Some(oldest) = self.waiting.front() {
            let due = oldest.at.saturating_add(self.observe_lag) < now;
            if !due && self.waiting.len() <= WAITING {
                break;
            }
            let oldest = self.waiting.pop_front()?;
            match self.cause(&oldest) {
                Some(cause) => self.count(cause),
                None => {
                    self.count("duplicates_unjustified");
                    let Duplicate { consumer, seq, .. } = oldest;
                    let at = oldest.at / 1000;
                    let first = oldest.first / 1000;
                    let repeats = oldest.repeats.all;
                    return Some(format!(
                        "{consumer} got seq {seq} again at {at} ms (repeat {repeats}; first at \
                         {first} ms), and nothing justifies it"
                    ));
                }
            }
        }
        None
    }
}

impl Invariant for DuplicatesJustified {
    fn name(&self) -> &'static str {
        "duplicates-justified"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Delivered { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let at = record.at;
        self.dates.observe(record);
        match &record.what {
            What::Publish { event, asks, .. } => {
                self.publishes.add(*event, Publish { at, asks: *asks });
            }
            What::Subscribed { consumer, max_deliveries, ack_wait_ms, credit, .. } => {
                let consumer = entry(&mut self.consumers, consumer);
                consumer.max_deliveries = u64::from(max_deliveries.unwrap_or(0));
                consumer.ack_wait = ack_wait_ms * 1000;
                consumer.credit = u64::from(*credit);
            }
            What::Attached { consumer } => entry(&mut self.consumers, consumer).moves.0.push(at),
            What::Detached { consumer, .. } => {
                let consumer = entry(&mut self.consumers, consumer);
                consumer.moves.0.push(at);
                consumer.disconnected(record);
            }
            What::Reconnected { consumer, .. } => {
                let consumer = entry(&mut self.consumers, consumer);
                consumer.reconnects.0.push(at);
                consumer.disconnected(record);
            }
            What::Settle { consumer, seqs, verdict: Verdict::Nack } => {
                let consumer = entry(&mut self.consumers, consumer);
                for seq in seqs {
                    *consumer.nacks.entry(*seq).or_default() += 1;
                    consumer.open_nacks.insert(*seq, at);
                }
            }
            What::Settled { consumer, seqs, verdict: Verdict::Nack, outcome: Outcome::Ok(()) } => {
                let consumer = entry(&mut self.consumers, consumer);
                for seq in seqs {
                    let sent = consumer.open_nacks.remove(seq);
                    if sent.is_some_and(|sent| self.cluster.leadership.within(sent, at) > 0) {
                        *consumer.resent_nacks.entry(*seq).or_default() += 1;
                    }
                }
            }
            What::Settled {
                consumer,
                seqs,
                outcome: Outcome::Fail(_) | Outcome::Unknown(_),
                ..
            } => {
                let consumer = entry(&mut self.consumers, consumer);
                for seq in seqs {
                    *consumer.unsettled.entry(*seq).or_default() += 1;
                }
            }
            What::Redefine { consumer, .. } => {
                entry(&mut self.consumers, consumer).redefinitions.0.push(at);
            }
            What::Node { node, view } => self.cluster.saw(at, *node, view),
            What::Fault { fault, stage, .. } => self.cluster.fault(at, fault, *stage),
            What::Damaged { node, .. } => drop(self.cluster.damaged.insert(*node)),
            What::Wiped { node } | What::Cleared { node } if self.cluster.damaged.remove(node) => {
                self.cluster.cleared_at = Some(at);
            }
            What::Delivered { .. } => self.delivered(record)?,
            _ => {}
        }
        self.judge(at).map_or(Ok(()), Err)
    }

    fn finish(&mut self, _drained: bool) -> Vec<String> {
        std::iter::from_fn(|| self.judge(u64::MAX)).collect()
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let mut figures = BTreeMap::from([("duplicates", 0), ("duplicates_unmarked", 0)]);
        figures.extend(&self.figures);
        figures.into_iter().collect()
    }
}

#[cfg(test)]
mod tests;
