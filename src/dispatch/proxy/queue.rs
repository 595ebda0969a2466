//! One durable proxy: which of its events are where.

use std::collections::{BTreeMap, BTreeSet};

use super::exclusive::HolderState;
use super::key_order::KeyOrder;
use super::progress::{PassedEvents, Progress};
use super::window::{State, Window, WindowEntry};
use crate::dispatch::channel::index::Rank;
use crate::dispatch::flow::pacing::Pacing;
use crate::dispatch::flow::rate::Rate;
use crate::dispatch::settle::pending::PendingSettlements;
use crate::dispatch::settle::proposals::Proposals;
use crate::dispatch::settle::type_filter::TypeFilter;
use crate::dispatch::{Action, ConsumerKey, Departure, ProxyView, StateView};
use crate::planted::{Bug, planted};
use crate::schedule::{Claim, RoundRobin};
use crate::types::{
    ConsumerIdentity, Delay, Outcome, ProxyId, Seq, SeqRange, SeqRanges, Tenure, Timestamp, limits,
};

/// Leases are looked through at most this often, as a part of the lease…
const LEASE_GRAINS: u64 = 64;
/// …and within these bounds, in milliseconds.
const LEASE_GRAIN_MS: (u64, u64) = (1, 1000);

/// The soft state of a durable proxy.
///
/// An unsettled event is in exactly one of these places:
/// - ahead of `progress`: not delivered in this tenure;
/// - in `window`: delivered, and in flight, ready again, or delayed;
/// - in `settling`: its settlement waits to be proposed, or is on the way to the log;
/// - `behind`: that settlement failed, so it is ready again; or its start time came late, or it is
///   wanted now;
/// - passed over because its start time is yet to come: the channel's catalog has it;
/// - passed over because another of its key is out: `succession` has it.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) id: ProxyId,
    pub(crate) facts: ProxyView,
    pub(crate) tenure: Tenure,
    pub(crate) progress: Progress,
    pub(crate) window: Window,
    /// The slots of the window in state `Ready`, in order.
    pub(crate) ready: BTreeSet<(Rank, Seq)>,
    /// The slots of the window in state `Delayed`.
    delayed: BTreeSet<(Timestamp, Seq)>,
    pub(crate) behind: PassedEvents,
    pub(crate) succession: KeyOrder,
    pub(crate) sieve: TypeFilter,
    pub(crate) settling: SeqRanges,
    /// Where in it the last event was looked for.
    pub(crate) near_settling: usize,
    /// Judged when a consumer had them: should nothing come of that, it is not their first delivery.
    had: SeqRanges,
    /// Those of `settling` that had all their deliveries: they do not go again in this tenure.
    pub(crate) exhausted: SeqRanges,
    pub(crate) verdicts: PendingSettlements,
    pub(crate) proposals: Proposals,
    pub(crate) pacing: Pacing,
    pub(crate) rate: Rate,
    /// Events before this one have passed the timeout of the proxy, or are gone.
    pub(crate) timed_out: Seq,
    /// When the next passes it.
    pub(crate) timeout_due: Option<Timestamp>,
    /// Given back by consumers since it was last looked whether these have ended meanwhile.
    pub(crate) given_back: SeqRanges,
    /// No lease ends before this.
    lease_check: Option<Timestamp>,
    /// Events of earlier tenures whose first delivery in this one is still to be put on record as
    /// an attempt.
    pub(crate) heads_to_count: u32,
    pub(crate) members: BTreeMap<ConsumerKey, ConsumerIdentity>,
    /// Those that have left, and what they had is still out.
    left: BTreeMap<ConsumerKey, ConsumerIdentity>,
    pub(crate) holding: HolderState,
    /// The members that may want an event.
    pub(crate) turns: RoundRobin<ConsumerKey>,
    /// The members that got something in a round not yet ended.
    pub(crate) round: Vec<ConsumerKey>,
}

impl Queue {
    /// `handed_over`: the leader before ended in order.
    pub fn new(id: ProxyId, facts: ProxyView, tenure: Tenure, handed_over: bool) -> Queue {
        let sieve = TypeFilter::new(facts.start_seq, facts.start_seq);
        Queue {
            id,
            tenure,
            progress: Progress::new(&facts.service, facts.start_seq),
            timed_out: facts.start_seq,
            timeout_due: None,
            pacing: Pacing::default(),
            rate: Rate::default(),
            heads_to_count: if handed_over { 0 } else { facts.service.max_in_flight },
            facts,
            window: Window::default(),
            ready: BTreeSet::new(),
            delayed: BTreeSet::new(),
            behind: PassedEvents::default(),
            succession: KeyOrder::default(),
            sieve,
            settling: SeqRanges::new(),
            near_settling: 0,
            had: SeqRanges::new(),
            exhausted: SeqRanges::new(),
            verdicts: PendingSettlements::default(),
            proposals: Proposals::default(),
            given_back: SeqRanges::new(),
            lease_check: None,
            members: BTreeMap::new(),
            left: BTreeMap::new(),
            holding: HolderState::default(),
            turns: RoundRobin::default(),
            round: Vec::new(),
        }
    }

    /// What it brings before the scheduler of its channel.
    pub fn claim(&self) -> Claim {
        let service = &self.facts.service;
        let deadline = self.progress.next_end();
        Claim { weight: service.weight, priority: service.urgency, deadline }
    }

    pub fn join(&mut self, consumer: ConsumerKey, member: ConsumerIdentity) {
        self.members.insert(consumer, member);
        self.turns.insert(consumer);
        self.find_active();
    }

    /// The consumer got new credit or a new pull.
    pub fn wake(&mut self, consumer: ConsumerKey) {
        self.turns.insert(consumer);
    }

    pub fn members(&self) -> impl Iterator<Item = ConsumerKey> + '_ {
        self.members.keys().copied()
    }

    /// Nothing is known here that the facts do not say.
    pub fn is_idle(&self) -> bool {
        self.members.is_empty()
            && self.window.is_empty()
            && self.settling.is_empty()
            && self.behind.is_empty()
            && self.succession.is_empty()
            && self.holding.is_idle()
            && !self.facts.acts_alone()
            && self.verdicts.is_empty()
            && self.proposals.is_empty()
    }

    /// So much waits for a pause to end that no more may join it. What is in flight always may.
    pub fn is_crowded(&self) -> bool {
        let most = limits::SETTLING_RANGES_MAX + self.facts.service.max_in_flight as usize;
        self.proposals.pause.until().is_some() && self.verdicts.range_count() >= most
    }

    /// Takes a consumer out; what it had in flight is ready again at once, unless it leaves its
    /// leases behind.
    pub fn leave(&mut self, consumer: ConsumerKey, departure: Departure) {
        let member = self.members.remove(&consumer);
        self.turns.remove(consumer);
        self.find_active();
        if departure == Departure::LeavesLeases {
            self.left.extend(member.map(|member| (consumer, member)));
            let departed = self.departed();
            self.left.retain(|consumer, _| departed.contains(consumer));
            return;
        }
        let held: Vec<Seq> =
            self.window.iter().filter(|s| s.state.is_at(consumer)).map(|s| s.seq).collect();
        for seq in held {
            if departure == Departure::Lost {
                self.fail(seq, None);
            } else {
                self.requeue(seq, None);
            }
        }
    }

    /// The consumer confirmed these. Events never delivered are taken too: they may have been, in an
    /// earlier tenure.
    pub fn ack(&mut self, events: &SeqRanges) {
        self.verdicts.ack(events);
        self.start_settling(events);
    }

    /// A consumer gave these up. Its attempts go on record first, so that the letters tell of them.
    pub fn give_up(&mut self, facts: &impl StateView, range: SeqRange, reason: &str) {
        let unrecorded = |slot: &WindowEntry| {
            let is_attempt = matches!(slot.state, State::InFlight { .. }) || slot.failed == 0;
            (slot.seq, u32::from(slot.unrecorded) + u32::from(is_attempt && !slot.counted))
        };
        let mut attempts: Vec<(Seq, u32)> = self.window.range(range).map(unrecorded).collect();
        // An earlier leader delivered these. Attempts on record may include the last one already.
        let inherited = (range.first..=range.last).filter(|seq| {
            let is_known = self.window.holds(*seq) || self.settling.contains(*seq);
            !is_known
                && facts.is_pending(self.id, *seq)
                && facts.attempts(self.id, *seq) == 0
                && facts.slot(self.facts.channel, *seq).is_some_and(|s| s.key.index < self.tenure.0)
        });
        let failed = |seq| facts.delay(self.id, seq).map_or(0, |delay| delay.failed);
        attempts.extend(inherited.map(|seq| (seq, failed(seq).saturating_add(1))));
        attempts.into_iter().for_each(|(seq, count)| self.record_attempts(seq, count));
        self.bury(range, reason);
    }

    /// Puts attempts on record for the dead letter that an event is about to become.
    pub fn record_attempts(&mut self, seq: Seq, count: u32) {
        (0..count.min(limits::ATTEMPTS_TOLD_MAX)).for_each(|_| self.verdicts.count(seq));
    }

    /// Gives these up.
    pub fn bury(&mut self, range: SeqRange, reason: &str) {
        self.verdicts.bury(range, reason);
        self.start_settling(&SeqRanges::from_iter([range]));
    }

    /// The definition of the proxy says that these have ended.
    pub fn judge_ended(&mut self, range: SeqRange, outcome: Outcome) {
        let had = &mut self.had;
        self.window.range(range).for_each(|slot| had.insert(slot.seq));
        self.verdicts.judge(range, outcome, self.facts.revision);
        self.start_settling(&SeqRanges::from_iter([range]));
    }

    fn start_settling(&mut self, events: &SeqRanges) {
        let ranges = self.settling.range_count() + events.range_count();
        if ranges <= limits::UNCONFIRMED_RANGES_MAX {
            self.forget(events.iter(), |_| {});
            return self.remember_settling(events);
        }
        let mut known = Vec::new();
        self.forget(events.iter(), |seq| known.push(seq));
        if known.len() as u64 == events.count() {
            return self.remember_settling(events);
        }
        // Acks of events we did not deliver are only remembered within bounds: forgetting one
        // costs a duplicate at worst.
        known.sort_unstable();
        for range in events.iter() {
            let first = known.partition_point(|seq| *seq < range.first);
            let is_known = known.get(first).is_some_and(|seq| *seq <= range.last);
            if is_known || self.settling.range_count() < limits::UNCONFIRMED_RANGES_MAX {
                self.remember_settling(&SeqRanges::from_iter([range]));
            }
        }
    }

    fn remember_settling(&mut self, events: &SeqRanges) {
        self.behind.remove_all(events);
        if self.succession.waiting() > 0 {
            events.iter().for_each(|range| self.succession.forget(range));
        }
        self.settling.insert_all(events);
    }

    /// The facts say that these are settled.
    pub fn settled(&mut self, events: &SeqRanges) {
        let before = self.settling.count();
        self.settling.remove_all(events);
        // What was being settled has left the window before.
        if before - self.settling.count() < events.count() {
            self.forget(events.iter(), |_| {});
        }
        self.behind.remove_all(events);
        events.iter().for_each(|range| self.let_follow(range));
        self.exhausted.remove_all(events);
        self.had.remove_all(events);
    }

    /// Whether the event may have been delivered in this tenure, although it is not in the window.
    pub fn was_delivered(&self, seq: Seq) -> bool {
        self.behind.was_delivered(seq) || self.had.contains(seq)
    }

    /// No verdict on these is left: those still pending go again.
    pub fn go_again(&mut self, range: SeqRange) {
        let failed: Vec<SeqRange> = self.settling.overlap(range).collect();
        for part in failed {
            self.sieve.look_again(part.first);
            self.settling.remove_range(part);
            self.take_back_turns(part);
            self.behind.put_back(self.progress.passed(part));
        }
    }

    /// Takes ascending ranges out of the window; `see` is told which of their events were there, in no
    /// particular order.
    pub fn forget(
        &mut self,
        ranges: impl Iterator<Item = SeqRange> + Clone,
        mut see: impl FnMut(Seq),
    ) {
        let (ready, delayed) = (&mut self.ready, &mut self.delayed);
        self.window.vacate(ranges, |slot| {
            match slot.state {
                State::Ready => {
                    ready.remove(&(slot.rank, slot.seq));
                }
                State::Delayed { until } => {
                    delayed.remove(&(until, slot.seq));
                }
                State::InFlight { .. } | State::Vacant => {}
            }
            see(slot.seq);
        });
    }

    /// Takes a range out of the window.
    pub fn forget_range(&mut self, range: SeqRange) {
        self.forget([range].into_iter(), |_| {});
    }

    /// A consumer failed on these. Events in flight at somebody else are left alone; events that
    /// wait already wait at least until `until`.
    pub fn nack(
        &mut self,
        range: SeqRange,
        from: Option<ConsumerKey>,
        until: Option<Timestamp>,
        now: Timestamp,
    ) {
        self.hear_from(from);
        let slots: Vec<(Seq, State)> =
            self.window.range(range).map(|slot| (slot.seq, slot.state)).collect();
        for (seq, state) in slots {
            if planted(Bug::NackLosesEvent) && matches!(state, State::InFlight { .. }) {
                self.forget_range(SeqRange::one(seq));
                continue;
            }
            match state {
                State::InFlight { .. } if from.is_none_or(|c| state.is_at(c)) => {
                    self.fail(seq, until.or_else(|| self.pause_after(seq, now)));
                }
                State::Ready if until.is_some() => self.retry(seq, until),
                State::Delayed { until: now } if until.is_some_and(|t| t > now) => {
                    self.retry(seq, until);
                }
                _ => {}
            }
        }
    }

    /// Those of these that are at this consumer go again, not before `until`; no attempt failed.
    pub fn postpone(&mut self, range: SeqRange, from: ConsumerKey, until: Timestamp) {
        let slots = self.window.range(range).filter(|slot| slot.state.is_at(from));
        let seqs: Vec<Seq> = slots.map(|slot| slot.seq).collect();
        seqs.into_iter().for_each(|seq| self.requeue(seq, Some(until)));
    }

    /// Starts the lease of these anew.
    pub fn touch(&mut self, range: SeqRange, from: Option<ConsumerKey>, now: Timestamp) {
        self.hear_from(from);
        let due_now = self.lease_from(now);
        let theirs: Vec<Seq> = self.window.range(range).map(|slot| slot.seq).collect();
        for seq in theirs {
            let Some(slot) = self.window.get_mut(seq) else { continue };
            if let State::InFlight { consumer, due, .. } = &mut slot.state
                && from.is_none_or(|c| c == *consumer)
            {
                *due = due_now;
            }
        }
    }

    /// When a lease given now ends; remembers to look then.
    pub fn lease_from(&mut self, now: Timestamp) -> Timestamp {
        let due = now.plus_millis(self.facts.service.ack_wait_ms);
        self.lease_check = Some(self.lease_check.map_or(due, |check| check.min(due)));
        due
    }

    /// Until when an event waits that fails now.
    fn pause_after(&self, seq: Seq, now: Timestamp) -> Option<Timestamp> {
        let failures = self.window.get(seq)?.failed.saturating_add(1);
        let pause = self.facts.service.backoff.after(failures);
        (pause > 0).then(|| now.plus_millis(pause))
    }

    /// An attempt failed: the event goes again, or to the dead letters if this was the last.
    fn fail(&mut self, seq: Seq, until: Option<Timestamp>) {
        let max = self.facts.service.max_deliveries;
        let Some(slot) = self.window.get_mut(seq) else { return };
        slot.failed = slot.failed.saturating_add(1);
        let counted = std::mem::take(&mut slot.counted);
        let spent = max > 0 && slot.failed >= max;
        // The last one, too: it may be long until the event is buried.
        match (counted, max) {
            (true, _) => {}
            (false, 0) => slot.unrecorded = slot.unrecorded.saturating_add(1),
            (false, _) => self.verdicts.count(seq),
        }
        if !spent {
            return self.retry(seq, until);
        }
        let unrecorded = slot.unrecorded.into();
        self.record_attempts(seq, unrecorded);
        self.exhaust(SeqRange::one(seq));
    }

    /// An event that failed goes again; that it waits before goes on record.
    fn retry(&mut self, seq: Seq, until: Option<Timestamp>) {
        if let (Some(until), Some(slot)) = (until, self.window.get(seq)) {
            self.verdicts.delay(seq, Delay { until, failed: slot.failed });
        }
        self.requeue(seq, until);
    }

    /// These events had all the deliveries they may have.
    pub fn exhaust(&mut self, range: SeqRange) {
        let max = self.facts.service.max_deliveries;
        self.exhausted.insert_range(range);
        self.bury(range, &format!("max deliveries ({max}) reached"));
    }

    pub(crate) fn requeue(&mut self, seq: Seq, until: Option<Timestamp>) {
        let Some(slot) = self.window.get_mut(seq) else { return };
        if let State::Delayed { until } = slot.state {
            self.delayed.remove(&(until, seq));
        }
        match until {
            Some(until) => {
                slot.state = State::Delayed { until };
                self.ready.remove(&(slot.rank, seq));
                self.delayed.insert((until, seq));
                self.given_back.insert(seq);
            }
            None => {
                slot.state = State::Ready;
                if planted(Bug::PriorityLost) {
                    slot.rank = Rank::MAX;
                }
                self.ready.insert((slot.rank, seq));
                self.given_back.insert(seq);
            }
        }
    }

    /// Consumers that have left, and what they had is still out.
    pub fn departed(&self) -> BTreeSet<ConsumerKey> {
        let holders = self.window.iter().filter_map(|slot| match slot.state {
            State::InFlight { consumer, .. } => Some(consumer),
            _ => None,
        });
        holders.filter(|consumer| !self.members.contains_key(consumer)).collect()
    }

    /// What this consumer was before, over connections that have ended or will; and what others of its
    /// client were that have left. What is out there is its own.
    pub fn former(&self, consumer: ConsumerKey) -> impl Iterator<Item = ConsumerKey> + '_ {
        let member = self.members.get(&consumer).copied();
        // Older clients do not say who they are.
        let client = member.map(|member| member.client).filter(|client| *client > 0);
        let is_named = client.is_some();
        let same = move |other: &ConsumerIdentity| Some(*other) == member;
        let left = self.left.iter();
        let left = left.filter(move |(_, other)| same(other) || Some(other.client) == client);
        let here = self.members.iter().filter(move |(_, other)| is_named && same(other));
        left.chain(here).map(|(other, _)| *other).filter(move |other| *other < consumer)
    }

    /// Whether nobody is given anything: it is suspended, or waits for another holder.
    pub fn rests(&self) -> bool {
        self.facts.rests || self.relief().is_some()
    }

    /// When time alone next changes something.
    pub fn next_due(&self) -> Option<Timestamp> {
        let delay = self.delayed.first().map(|(until, _)| *until);
        let pause = self.proposals.pause.until().filter(|_| !self.verdicts.is_empty());
        let holding = self.holding.next_due(!self.members.is_empty());
        let own = [self.lease_check, delay, pause, self.timeout_due, holding];
        // Nothing comes of these while it rests; serving it anew sets them anew.
        let limits = [self.pacing.next_due(), self.rate.next_due()];
        let limits = limits.into_iter().filter(|_| !self.rests());
        own.into_iter().chain(limits).flatten().min()
    }

    /// Lets delays and leases end.
    pub fn pass_time(&mut self, now: Timestamp) {
        self.holding.pass_time(now);
        while let Some(&(until, seq)) = self.delayed.first() {
            if until > now {
                break;
            }
            self.requeue(seq, None);
        }
        if self.lease_check.is_some_and(|check| check <= now) {
            self.expire_leases(now);
        }
    }

    /// Looks through all leases: rare enough (see `LEASE_GRAINS`) to be cheaper than an order kept
    /// at every delivery and touch.
    fn expire_leases(&mut self, now: Timestamp) {
        let mut expired = Vec::new();
        let mut earliest: Option<Timestamp> = None;
        for slot in self.window.iter() {
            match slot.state {
                State::InFlight { consumer, due, .. } if due <= now => {
                    expired.push((slot.seq, consumer, due));
                }
                State::InFlight { due, .. } => {
                    earliest = Some(earliest.map_or(due, |e| e.min(due)));
                }
                _ => {}
            }
        }
        let (least, most) = LEASE_GRAIN_MS;
        let grain = (self.facts.service.ack_wait_ms / LEASE_GRAINS).clamp(least, most);
        self.lease_check = earliest.map(|due| due.max(now.plus_millis(grain)));
        if planted(Bug::LeasesNeverEnd) {
            return;
        }
        for (seq, consumer, due) in expired {
            match self.falls_silent(consumer, due) {
                true => self.requeue(seq, None),
                false => self.fail(seq, self.pause_after(seq, now)),
            }
        }
    }

    /// Hands the settlements and attempts collected so far to the driver, unless they are to wait.
    pub fn flush(&mut self, now: Timestamp, out: &mut Vec<Action>) {
        out.extend(self.holding.take_parting());
        if self.proposals.pause.lasts(now) {
            return;
        }
        match self.verdicts.only_filters() && !self.sieve.is_due(&self.verdicts) {
            true => self.proposals.make_attempts(&mut self.verdicts, self.id, out),
            false => self.flush_all(out),
        }
    }

    /// The same at once.
    pub fn flush_all(&mut self, out: &mut Vec<Action>) {
        out.extend(self.holding.take_parting());
        let said = (self.facts.revision, self.facts.fencing);
        self.proposals.make(&mut self.verdicts, self.id, said, out);
    }
}
