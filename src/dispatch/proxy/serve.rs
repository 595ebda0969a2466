//! Which event goes next, and to whom: the order of one durable proxy.
//!
//! [`Queue::next`] is the only place that chooses; pacing and suspension go before it, in
//! [`Queue::serve`].

use std::cell::Cell;

use super::progress::Scope;
use super::queue::Queue;
use super::window::{State, WindowEntry};
use crate::dispatch::channel::index::{EventIndex, Rank};
use crate::dispatch::flow::consumers::Consumers;
use crate::dispatch::flow::pacing::Pacing;
use crate::dispatch::{Action, ConsumerKey, Delivery, SlotView, StateView};
use crate::planted::{Bug, planted};
use crate::types::{Outcome, ProxyQos, Seq, SeqRange, Timestamp, limits};

/// An event whose turn it is, before it is judged.
struct Next {
    seq: Seq,
    rank: Rank,
    /// Number of its latest delivery in this tenure; 0 if there was none.
    delivered: u32,
    /// Attempts that failed in this tenure.
    failed: u32,
    /// See [`WindowEntry::counted`].
    counted: bool,
    /// See [`WindowEntry::unrecorded`].
    unrecorded: u8,
}

/// An event that may go.
struct Candidate {
    next: Next,
    facts: SlotView,
}

/// What serving looks at: the facts, the channel's catalog, and the time.
#[derive(Debug)]
pub(crate) struct DispatchContext<'a, F> {
    pub facts: &'a F,
    pub catalog: &'a EventIndex,
    pub now: Timestamp,
}

impl Queue {
    /// Delivers up to `events_max` events; how many went. Fewer mean that nothing more can go now.
    pub fn serve<F: StateView>(
        &mut self,
        sight: &DispatchContext<F>,
        events_max: usize,
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> usize {
        let mut given = 0;
        let may_deliver = self.may_deliver();
        self.count_arrivals(sight);
        let settled = self.settled_unheard(sight);
        while may_deliver && given < events_max {
            let paced = self.allowance(sight, consumers, settled);
            let allowed = paced.min(self.rate.allows(self.facts.service.rate, sight.now));
            let batch = (events_max - given).min(usize::try_from(allowed).unwrap_or(usize::MAX));
            let gone = self.deliver(sight, batch, consumers, out);
            self.rate.spend(gone as u64);
            self.pacing.spend(gone as u64);
            if gone < batch && self.turns.front().is_some() && self.may_grow() {
                // The rest of the batch may not go yet; when it may, it is collected anew.
                self.pacing.spend(u64::MAX);
            }
            given += gone;
            if gone == 0 || gone < batch || paced == u64::MAX {
                break;
            }
            self.end_round(consumers, out);
        }
        if given < events_max {
            self.end_round(consumers, out);
        }
        given
    }

    /// Learns of what has arrived, if anybody wants it: its order may begin with that.
    pub fn count_arrivals<F: StateView>(&mut self, sight: &DispatchContext<F>) {
        if self.may_deliver() && self.turns.front().is_some() {
            let service = self.facts.service;
            self.progress.count_arrivals(sight.facts, self.scope(sight, &service));
        }
    }

    fn may_deliver(&self) -> bool {
        if planted(Bug::SuspensionIgnored) {
            return true;
        }
        !self.rests()
    }

    fn scope<'a, F>(&self, sight: &DispatchContext<'a, F>, service: &'a ProxyQos) -> Scope<'a> {
        let DispatchContext { catalog, now, .. } = *sight;
        Scope { proxy: self.id, channel: self.facts.channel, service, catalog, now }
    }

    fn end_round(&mut self, consumers: &mut Consumers, out: &mut Vec<Action>) {
        self.round.drain(..).for_each(|consumer| consumers.end_round(consumer, out));
    }

    /// How many events are settled already and still count as being settled here; of use where batches are
    /// collected.
    fn settled_unheard<F: StateView>(&self, sight: &DispatchContext<F>) -> u64 {
        match self.facts.service.pacing_ms {
            0 => 0,
            _ => {
                let pending = sight.facts.unsettled_among(self.id, &self.settling).count();
                self.settling.count() - pending
            }
        }
    }

    /// How many events may go now. Who pulls decides about that alone. `settled`: see
    /// [`Queue::settled_unheard`].
    fn allowance<F: StateView>(
        &mut self,
        sight: &DispatchContext<F>,
        consumers: &Consumers,
        settled: u64,
    ) -> u64 {
        let service = self.facts.service;
        if service.pacing_ms == 0 || self.receivers().any(|consumer| consumers.pulls(consumer)) {
            self.pacing = Pacing::default();
            return u64::MAX;
        }
        let out = self.window.len() - self.ready.len() + self.succession.waiting();
        let elsewhere = out as u64 + self.settling.count() - settled;
        let early = match service.start_time_supported {
            true => sight.facts.unsettled_among(self.id, sight.catalog.unstarted()).count(),
            false => 0,
        };
        let waiting = sight.facts.pending(self.id).saturating_sub(elsewhere + early);
        self.pacing.allows(&service, waiting, sight.now)
    }

    fn deliver<F: StateView>(
        &mut self,
        sight: &DispatchContext<F>,
        events_max: usize,
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> usize {
        let batch_max = self.facts.service.batch_max as usize;
        let mut given = 0;
        while given < events_max {
            let Some(consumer) = self.turns.front() else { break };
            if !consumers.wants(consumer) || !self.is_active(consumer) {
                self.turns.pop();
                continue;
            }
            let Some(candidate) = self.candidate(sight) else { break };
            let delivery = self.lease(candidate, consumer, sight.now);
            if consumers.give(consumer, delivery, batch_max, out) {
                self.round.push(consumer);
            }
            given += 1;
            self.turns.rotate();
        }
        given
    }

    /// The first event in order that may go. What turns out to be settled, ended or exhausted on
    /// the way is dealt with.
    fn candidate<F: StateView>(&mut self, sight: &DispatchContext<F>) -> Option<Candidate> {
        loop {
            let next = self.next(sight)?;
            if let Some(candidate) = self.judge(sight, next) {
                return Some(candidate);
            }
        }
    }

    /// Takes the next event in order: of those that go again and those that are new the first.
    fn next<F: StateView>(&mut self, sight: &DispatchContext<F>) -> Option<Next> {
        let grows = self.may_grow();
        let service = self.facts.service;
        let (facts, scope) = (sight.facts, self.scope(sight, &service));
        let ready = self.ready.first().copied();
        let behind = grows.then(|| self.next_behind(facts, scope)).flatten();
        let again = ready.into_iter().chain(behind).min();
        let fresh = match again {
            Some((_, seq)) if self.progress.is_past(seq) => None,
            _ => grows.then(|| self.next_new(facts, scope)).flatten(),
        };
        let (rank, seq) = again.into_iter().chain(fresh).min()?;
        if ready == Some((rank, seq)) {
            self.ready.remove(&(rank, seq));
            let slot = self.window.get_mut(seq)?;
            let WindowEntry { delivery, failed, counted, unrecorded, .. } = *slot;
            return Some(Next { seq, rank, delivered: delivery, failed, counted, unrecorded });
        }
        let delivered = u32::from(self.was_delivered(seq));
        match behind == Some((rank, seq)) {
            true => self.behind.remove(SeqRange::one(seq)),
            false => self.progress.pass(seq),
        }
        Some(Next { seq, rank, delivered, failed: 0, counted: false, unrecorded: 0 })
    }

    /// The first of those behind. What turns out to be settled lets others follow.
    fn next_behind(&mut self, facts: &impl StateView, scope: Scope) -> Option<(Rank, Seq)> {
        loop {
            let first = self.behind.first(facts, scope);
            let settled = self.behind.take_settled();
            if settled.is_empty() {
                return first;
            }
            settled.iter().for_each(|range| self.let_follow(range));
        }
    }

    /// The next event not delivered in this tenure. Its settlement may be on the way already, when
    /// a consumer repeats acks after a failover.
    fn next_new(&mut self, facts: &impl StateView, scope: Scope) -> Option<(Rank, Seq)> {
        if self.succession.is_full() {
            return None;
        }
        let (settling, window, behind) = (&self.settling, &self.window, &self.behind);
        let succession = &self.succession;
        let tenure = self.tenure.0;
        let near = Cell::new(self.near_settling);
        let skip = |seq: Seq| {
            let mut at = near.get();
            let range = settling.next_near(seq, &mut at);
            near.set(at);
            if let Some(range) = range.filter(|range| range.first <= seq) {
                return Some(range.last + 1);
            }
            if planted(Bug::InFlightSkipped)
                && facts.slot(scope.channel, seq).is_some_and(|s| s.key.index < tenure)
            {
                return Some(seq + 1);
            }
            let known = window.holds(seq) || behind.contains(seq) || succession.waits(seq);
            known.then_some(seq + 1)
        };
        let next = self.progress.next(facts, scope, skip);
        self.near_settling = near.get();
        next
    }

    /// Whether the window has room for one more event.
    fn may_grow(&self) -> bool {
        // Acks must not crowd out judgements, nor pile up while the log refuses them.
        let most = match self.facts.acts_alone() || self.proposals.pause.until().is_some() {
            true => limits::SETTLING_RANGES_MAX,
            false => limits::UNCONFIRMED_RANGES_MAX,
        };
        self.window.len() < self.facts.service.max_in_flight as usize
            && self.settling.range_count() < most
    }

    /// Completes what is known of an event, unless it may not be delivered (any more).
    fn judge<F: StateView>(
        &mut self,
        sight: &DispatchContext<F>,
        mut next: Next,
    ) -> Option<Candidate> {
        let (seq, facts) = (next.seq, sight.facts);
        let gone = next.delivered > 0 && !facts.is_pending(self.id, seq);
        let slot = facts.slot(self.facts.channel, seq).filter(|_| !gone);
        let Some(slot) = slot else {
            self.forget_range(SeqRange::one(seq));
            self.let_follow(SeqRange::one(seq));
            return None;
        };
        if !self.wants(sight.catalog, &slot) {
            self.refuse(seq);
            return None;
        }
        // The catalog releases it when its time has come. What was delivered once goes again.
        let early = self.facts.service.start_time_supported && slot.start > sight.now;
        if early && !self.window.holds(seq) {
            return None;
        }
        if self.has_ended(&slot, sight.now) {
            self.end(facts, SeqRange::one(seq), Outcome::Expired);
            return None;
        }
        if !self.is_in_turn((next.rank, seq), slot.order_key, next.delivered > 0) {
            return None;
        }
        let is_inherited = slot.key.index < self.tenure.0 && !self.window.holds(seq);
        let delay = is_inherited.then(|| facts.delay(self.id, seq)).flatten().unwrap_or_default();
        next.failed = next.failed.max(delay.failed);
        if delay.failed > 0 {
            let unrecorded = delay.failed.saturating_sub(facts.attempts(self.id, seq));
            next.unrecorded = unrecorded.try_into().unwrap_or(u8::MAX);
        }
        let max = self.facts.service.max_deliveries;
        if max > 0 {
            let recorded = facts.attempts(self.id, seq).saturating_sub(next.counted.into());
            next.failed = next.failed.max(recorded);
            if next.failed >= max {
                if self.facts.service.by_key {
                    // What follows it by its key waits until it is buried.
                    self.succession.let_out(seq, slot.order_key);
                }
                self.record_attempts(seq, next.unrecorded.into());
                self.exhaust(SeqRange::one(seq));
                return None;
            }
        }
        if planted(Bug::DelayForgotten) {
            return Some(Candidate { next, facts: slot });
        }
        if delay.until > sight.now {
            self.keep_delay(&next, &slot, delay.until);
            return None;
        }
        Some(Candidate { next, facts: slot })
    }

    /// An earlier leader has delayed this event: it waits as if this one had.
    fn keep_delay(&mut self, next: &Next, event: &SlotView, until: Timestamp) {
        let Next { seq, rank, failed, counted, unrecorded, .. } = *next;
        if self.facts.service.by_key {
            self.succession.let_out(seq, event.order_key);
        }
        let delivery = failed.max(1);
        let state = State::Ready;
        self.window.put(WindowEntry { seq, delivery, failed, counted, unrecorded, rank, state });
        self.requeue(seq, Some(until));
    }

    /// Puts the event in flight.
    fn lease(&mut self, candidate: Candidate, consumer: ConsumerKey, now: Timestamp) -> Delivery {
        let Candidate { next, facts } = candidate;
        let Next { seq, rank, delivered, failed, counted, unrecorded } = next;
        let mut earlier_tenure = facts.key.index < self.tenure.0;
        let counted = counted || (delivered == 0 && earlier_tenure && self.count_head(seq));
        let delivery = delivered.max(failed).saturating_add(1);
        if self.facts.service.by_key {
            self.succession.let_out(seq, facts.order_key);
        }
        let due = self.lease_from(now);
        let state = State::InFlight { consumer, due };
        let slot = WindowEntry { seq, delivery, failed, counted, unrecorded, rank, state };
        match delivered {
            0 => self.window.add(slot),
            _ => self.window.put(slot),
        }
        if planted(Bug::RedeliveryUnmarked) {
            earlier_tenure = false;
        }
        let maybe_redelivered = earlier_tenure || facts.again || delivery > 1;
        let SlotView { key, size, again, accepted, .. } = facts;
        let fencing = self.facts.fencing;
        Delivery { seq, key, size, delivery, maybe_redelivered, again, accepted, fencing }
    }

    /// After a failover the first window is put on record as attempted, before anything fails: an
    /// event that kills leaders leaves no other trace.
    fn count_head(&mut self, seq: Seq) -> bool {
        if self.facts.service.max_deliveries == 0 || self.heads_to_count == 0 {
            return false;
        }
        self.heads_to_count -= 1;
        self.verdicts.count(seq);
        true
    }
}
