//! Duplicate deliveries are marked, have a cause, and respect the delivery limit.
//!
//! *Marked*: at most one delivery of an event to a consumer is unmarked, that is, claims to be
//! certainly the first. The order in which clients read deliveries proves nothing, because the
//! unmarked one may have waited in a buffer while its lease expired.
//!
//! *Justified*: each redelivery needs a cause: a nack, an expired lease, a settlement that was
//! refused or has an unknown outcome, a client attaching or detaching, or a leader change. An
//! active fault justifies any number of redeliveries. Causes count from `delivery_lag` before the
//! first delivery was recorded (clients may read slowly) to `observe_lag` after the duplicate
//! (observers may notice late), so an unexplained duplicate is reported only after that time.
//!
//! *Limited*: `max_deliveries` limits failed attempts: nacks, expired leases and broken
//! connections. Other returns (the client detached, it reconnected and had not got the event, its
//! settlement failed, or the event was unreadable on a damaged disk) may raise the delivery count
//! above the limit. So may a nack that the leader had not confirmed when it was replaced.

use std::collections::{BTreeMap, HashMap, VecDeque};

use aqueduct::types::limits;

use super::rules::micros;
use super::{Invariant, Rules};
use crate::history::{NodeView, Outcome, Record, Stage, Verdict, What};
use crate::table::{Table, entry};

/// Duplicates that may wait for their cause; beyond it the oldest is judged early.
const WAITING: usize = 65_536;

pub(super) struct DuplicatesJustified {
    delivery_lag: u64,
    observe_lag: u64,
    repeats: u64,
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
    events: Table<Event>,
    nacks: HashMap<u64, u64>,
    /// When each unconfirmed nack was sent.
    open_nacks: HashMap<u64, u64>,
    /// For each event, the nacks that were sent under one leader and confirmed under another.
    resent_nacks: HashMap<u64, u64>,
    /// Times at which a client attached or detached.
    moves: Times,
    /// Times at which a client reconnected. Each returns what was lost on its way, once.
    reconnects: Times,
    /// A settlement did not certainly succeed.
    unsettled: Times,
}

/// The deliveries of one event to one consumer.
#[derive(Clone, Copy, Default, PartialEq)]
struct Event {
    /// When it was first delivered: milliseconds since the run began, plus 1.
    first: u32,
    deliveries: u16,
    unmarked: bool,
}

/// A delivery of an event delivered before.
struct Duplicate {
    consumer: String,
    seq: u64,
    at: u64,
    first: u64,
    repeats: u64,
}

/// Cluster-wide causes of redelivery.
#[derive(Default)]
struct Cluster {
    leadership: Times,
    term: u64,
    tenures: u64,
    lives: BTreeMap<u64, u64>,
    /// The intervals in which faults were active.
    faults: Vec<(u64, u64)>,
    /// The number of active faults.
    faulty: u64,
    damaged: bool,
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

    fn fault(&mut self, at: u64, stage: Stage) {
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
            repeats: rules.repeats_per_cause,
            consumers: BTreeMap::new(),
            cluster: Cluster::default(),
            waiting: VecDeque::new(),
            figures: BTreeMap::new(),
        }
    }

    fn count(&mut self, figure: &'static str) {
        *self.figures.entry(figure).or_default() += 1;
    }

    fn delivered(
        &mut self,
        at: u64,
        name: &str,
        seq: u64,
        delivery: u32,
        unmarked: bool,
    ) -> Result<(), String> {
        let consumer = entry(&mut self.consumers, name);
        let slot = consumer.events.slot(seq);
        let before = *slot;
        if before.first == 0 {
            slot.first = u32::try_from(at / 1000 + 1).unwrap_or(u32::MAX);
        }
        slot.deliveries = before.deliveries.saturating_add(1);
        slot.unmarked |= unmarked;
        let (first, repeats) = (u64::from(slot.first - 1) * 1000, u64::from(before.deliveries));
        if repeats > 0 {
            self.count("duplicates");
            let duplicate = Duplicate { consumer: name.into(), seq, at, first, repeats };
            match self.cause(&duplicate) {
                Some(cause) => self.count(cause),
                None => self.waiting.push_back(duplicate),
            }
        }
        if before.unmarked && unmarked {
            self.count("duplicates_unmarked");
            return Err(format!("{name} got seq {seq} twice, and neither is marked"));
        }
        self.check_limit(at, name, seq, (delivery, repeats + 1), first)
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
        let from = first.saturating_sub(self.delivery_lag);
        // A reconnect excuses only a delivery that no client has seen.
        let unseen = u64::from(delivery).saturating_sub(seen);
        let lost = consumer.reconnects.within(from, at).min(unseen);
        let resent = consumer.resent_nacks.get(&seq).copied().unwrap_or(0);
        let returned =
            consumer.moves.within(from, at) + consumer.unsettled.within(from, at) + lost + resent;
        let unread = (at - from) / (limits::UNREADABLE_RETRY_MS * 1000);
        let allowed =
            consumer.max_deliveries + returned + if self.cluster.damaged { unread } else { 0 };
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
        let from = duplicate.first.saturating_sub(self.delivery_lag);
        let to = duplicate.at.saturating_add(self.observe_lag);
        let leases = (duplicate.at - from).checked_div(consumer.ack_wait).unwrap_or(0);
        let causes = [
            ("duplicates_nacked", consumer.nacks.get(&duplicate.seq).copied().unwrap_or(0)),
            ("duplicates_unsettled", consumer.unsettled.within(from, to)),
            ("duplicates_leadership", self.cluster.leadership.within(from, to)),
            ("duplicates_clients", consumer.moves.within(from, to)),
            ("duplicates_leases", leases),
        ];
        let enough = causes.iter().map(|(_, times)| times).sum::<u64>() * self.repeats;
        if duplicate.repeats <= enough {
            return causes.iter().find(|(_, times)| *times > 0).map(|(name, _)| *name);
        }
        self.cluster.was_faulty(from, to).then_some("duplicates_faults")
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
                    let Duplicate { consumer, seq, at, first, repeats } = oldest;
                    let (at, first) = (at / 1000, first / 1000);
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
        match &record.what {
            What::Subscribed { consumer, max_deliveries, ack_wait_ms, .. } => {
                let consumer = entry(&mut self.consumers, consumer);
                consumer.max_deliveries = u64::from(max_deliveries.unwrap_or(0));
                consumer.ack_wait = ack_wait_ms * 1000;
            }
            What::Attached { consumer } | What::Detached { consumer, .. } => {
                entry(&mut self.consumers, consumer).moves.0.push(at);
            }
            What::Reconnected { consumer, .. } => {
                entry(&mut self.consumers, consumer).reconnects.0.push(at);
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
            // An event dropped under the old definition may be delivered once more.
            What::Redefine { consumer, .. }
            | What::Settled { consumer, outcome: Outcome::Fail(_) | Outcome::Unknown(_), .. } => {
                entry(&mut self.consumers, consumer).unsettled.0.push(at);
            }
            What::Node { node, view } => self.cluster.saw(at, *node, view),
            What::Fault { stage, .. } => self.cluster.fault(at, *stage),
            What::Damaged { .. } => self.cluster.damaged = true,
            What::Delivered { consumer, seq, delivery, marked, .. } => {
                let unmarked = *delivery <= 1 && !marked;
                self.delivered(at, consumer, *seq, *delivery, unmarked)?;
            }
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
