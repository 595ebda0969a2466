//! Gives a durable proxy's events to its consumers.
//!
//! Only the module `next` chooses events. [`Queue::serve`] applies suspension, pacing, the rate
//! limit and `max_running` before it.

use super::attempts::Logged;
use super::next::Next;
use super::progress::Scope;
use super::queue::Queue;
use super::retries::Retries;
use super::window::{State, WindowEntry};
use crate::dispatch::channel::index::{EventIndex, Rank};
use crate::dispatch::flow::consumers::Consumers;
use crate::dispatch::flow::demand::Terms;
use crate::dispatch::flow::pacing::Pacing;
use crate::dispatch::jobs::records::has_unused_attempt;
use crate::dispatch::{
    Action, ConsumerKey, Delivery, Need, SlotView, StateView, UserKey, WorkerKey,
};
use crate::planted::{Bug, planted};
use crate::types::{OrderKey, Outcome, ProxyQos, Seq, SeqRange, Timestamp, limits};

/// How long a redelivery waits before it looks again whether its record is in memory.
const PAGE_WAIT_MS: u64 = 100;

/// A fair proxy reads this many slices of a backlog before it chooses among their keys.
const FAIR_SLICES: usize = 16;

/// A deliverable event.
struct Candidate {
    next: Next,
    event: SlotView,
}

/// The consumers that may get events.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recipients {
    All,
    Pullers,
}

/// The inputs of serving: the replicated state, the channel's index and the time.
#[derive(Debug)]
pub(crate) struct DispatchContext<'a, F> {
    pub view: &'a F,
    pub index: &'a EventIndex,
    pub now: Timestamp,
}

impl Queue {
    /// Delivers up to `events_max` events; returns how many. Fewer means that nothing more can be
    /// delivered now.
    pub fn serve<F: StateView>(
        &mut self,
        context: &DispatchContext<F>,
        events_max: usize,
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> usize {
        let mut given = 0;
        // Once the steps are used up, only the end of the poll renews them.
        if !self.is_out_of_steps() {
            self.renew_steps();
        }
        if self.awaits_discards {
            return 0;
        }
        let may_deliver = self.may_deliver();
        if self.filter.is_some() {
            let has_demand = may_deliver && self.receivers().any(|key| consumers.wants(key));
            if self.awaits_evaluation(context.view, has_demand) {
                return 0;
            }
        }
        self.count_arrivals(context);
        if self.key_order.rules.is_fair {
            self.find_keys(context);
            self.slices_read = if self.reads_left == 0 { self.slices_read + 1 } else { 0 };
            if (1..FAIR_SLICES).contains(&self.slices_read) {
                return 0;
            }
        }
        let settled = self.settled_unreported(context);
        if may_deliver && self.paces_beside_pulls(consumers) {
            let allowed = self.allowed_by_limits(context.now);
            let batch = events_max.min(usize::try_from(allowed).unwrap_or(usize::MAX));
            given = self.deliver(context, (batch, Recipients::Pullers), consumers, out);
            self.rate.spend(given as u64);
        }
        while may_deliver && given < events_max {
            let paced = self.allowance(context, consumers, settled);
            let allowed = paced.min(self.allowed_by_limits(context.now));
            let batch = (events_max - given).min(usize::try_from(allowed).unwrap_or(usize::MAX));
            let gone = self.deliver(context, (batch, Recipients::All), consumers, out);
            self.rate.spend(gone as u64);
            self.pacing.spend(gone as u64);
            if gone < batch
                && self.turns.front().is_some()
                && self.may_grow()
                && !self.is_out_of_steps()
                && !self.pages.is_stalled
            {
                // The rest of the batch is not deliverable yet; it will be collected into a new
                // batch.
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
            self.end_demand();
        }
        given
    }

    /// Whether it has read ahead or searched as far as one poll allows.
    pub fn is_out_of_steps(&self) -> bool {
        self.reads_left == 0 || self.progress.is_interrupted()
    }

    pub fn renew_steps(&mut self) {
        (self.reads_left, self.progress.steps_left) = (self.slice.steps, self.slice.search_steps());
    }

    /// How many events `rate_limit` and the limits on running events allow now.
    fn allowed_by_limits(&mut self, now: Timestamp) -> u64 {
        self.rate.allows(self.rate_limit(), now).min(self.running_room())
    }

    /// How many more events consumers may hold.
    pub fn running_room(&self) -> u64 {
        let service = &self.definition.service;
        // Otherwise the size of the window limits them.
        let of_default = self.has_room_for_retries().then_some(u64::from(service.max_in_flight));
        let chosen = Some(service.max_running).filter(|max| *max > 0);
        let max = chosen.into_iter().chain(of_default).min();
        max.map_or(u64::MAX, |max| max.saturating_sub(self.in_flight()))
    }

    /// Whether retries wait beside the events in flight. Under the defaults, failing jobs would otherwise hold up
    /// all others until their last attempts.
    fn has_room_for_retries(&self) -> bool {
        self.definition.service.max_in_flight == limits::PROXY_IN_FLIGHT
    }

    /// Whether the proxy has as many events in flight or waiting for a retry as it may.
    pub fn is_window_full(&self) -> bool {
        let max = match self.has_room_for_retries() {
            true => limits::PROXY_IN_FLIGHT_AND_RETRYING,
            false => self.definition.service.max_in_flight,
        };
        self.window.len() >= max as usize
    }

    /// Notes newly arrived events if a consumer has demand, since they may come first in the order.
    pub fn count_arrivals<F: StateView>(&mut self, context: &DispatchContext<F>) {
        if self.may_deliver() && self.turns.front().is_some() {
            let service = self.definition.service;
            self.progress.count_arrivals(context.view, self.scope(context, &service));
        }
    }

    fn may_deliver(&self) -> bool {
        if planted(Bug::SuspensionIgnored) {
            return true;
        }
        !self.is_halted()
    }

    pub(super) fn scope<'a, F>(
        &self,
        context: &DispatchContext<'a, F>,
        service: &'a ProxyQos,
    ) -> Scope<'a> {
        let DispatchContext { index, now, .. } = *context;
        let (channel, end) = (self.definition.channel, self.watermark());
        Scope { proxy: self.id, channel, service, index, end, now }
    }

    fn end_round(&mut self, consumers: &mut Consumers, out: &mut Vec<Action>) {
        self.round.drain(..).for_each(|consumer| consumers.end_round(consumer, out));
    }

    /// How many events in `settling` the replicated state already shows as settled. Only pacing
    /// needs this.
    fn settled_unreported<F: StateView>(&self, context: &DispatchContext<F>) -> u64 {
        match self.definition.service.pacing_ms {
            0 => 0,
            _ => {
                let pending = context.view.unsettled_among(self.id, &self.settling).count();
                self.settling.count() - pending
            }
        }
    }

    /// Whether push consumers are paced while others pull, to which pacing does not apply.
    fn paces_beside_pulls(&self, consumers: &Consumers) -> bool {
        let has = |pulls| self.receivers().any(|consumer| consumers.pulls(consumer) == pulls);
        self.definition.service.pacing_ms > 0 && has(true) && has(false)
    }

    /// How many events pacing allows now; unlimited if all consumers pull. `settled` comes from
    /// [`Queue::settled_unreported`].
    fn allowance<F: StateView>(
        &mut self,
        context: &DispatchContext<F>,
        consumers: &Consumers,
        settled: u64,
    ) -> u64 {
        let service = self.definition.service;
        let pulls = |consumer| consumers.pulls(consumer);
        if service.pacing_ms == 0 || (self.receivers().any(pulls) && self.receivers().all(pulls)) {
            self.pacing = Pacing::default();
            return u64::MAX;
        }
        self.key_order.refresh();
        let ready = self.ready.len() + self.retries.ready.len();
        // A batch has the same size whether an expiry is committed just before it or just after.
        let blocked = self.key_order.blocked().saturating_sub(self.key_order.blocked_briefly());
        let out = self.window.len() - ready + blocked;
        let unwanted = self.unwanted_at_most(context.view);
        let elsewhere = out as u64 + self.settling.count() - settled + unwanted;
        let early = match service.start_time_supported {
            true => context.index.count_unstarted(context.view, self.id),
            false => 0,
        };
        let waiting = context.view.pending(self.id).saturating_sub(elsewhere + early);
        self.pacing.allows(&service, waiting, context.now)
    }

    fn deliver<F: StateView>(
        &mut self,
        context: &DispatchContext<F>,
        (events_max, recipients): (usize, Recipients),
        consumers: &mut Consumers,
        out: &mut Vec<Action>,
    ) -> usize {
        let batch_max = self.definition.service.batch_max as usize;
        let mut given = 0;
        // The first consumer that was passed over since the last delivery.
        let mut passed = None;
        // The key of which the pull at the front has just got an event, and takes more.
        let mut batch_key: Option<OrderKey> = None;
        while given < events_max {
            let Some(consumer) = self.turns.front() else { break };
            let demand = consumers.demand(consumer);
            let Some(((user, worker), terms)) = demand.filter(|_| self.is_active(consumer)) else {
                self.turns.pop();
                continue;
            };
            if recipients == Recipients::Pullers && !consumers.pulls(consumer) {
                if self.pass_over(consumer, &mut passed) {
                    continue;
                }
                break;
            }
            let end = self.ends.early_end(consumer);
            let takes_batches =
                terms.key_batches && self.key_order.rules.is_ordered && end.is_none();
            self.key_order.has_batches |= takes_batches;
            let candidate = if let Some(key) = batch_key.take() {
                let next = self.next_of_batch(context, key);
                let Some(candidate) = next.and_then(|next| self.check_deliverable(context, next))
                else {
                    self.turns.rotate();
                    continue;
                };
                candidate
            } else {
                let Some(candidate) = self.candidate(context, end) else {
                    if end.is_some() && self.pass_over(consumer, &mut passed) {
                        continue;
                    }
                    break;
                };
                candidate
            };
            passed = None;
            let key = candidate.event.order_key;
            let Next { seq, rank, attempts, .. } = candidate.next;
            let failed = attempts.failed;
            let goes_alone = self.is_suspect(seq, failed) && consumers.pulls(consumer);
            if goes_alone && consumers.end_pull(consumer, out) {
                self.put_back((rank, seq), failed);
                continue;
            }
            let delivery = self.lease(candidate, (consumer, user, worker), terms, context.now);
            self.prepare_next_of(context.view, key);
            if consumers.give(consumer, delivery, batch_max, out) {
                self.round.push(consumer);
            }
            if goes_alone {
                consumers.end_pull(consumer, out);
            }
            given += 1;
            if takes_batches && consumers.is_filling_pull(consumer) {
                batch_key = Some(key);
            } else {
                self.turns.rotate();
            }
        }
        given
    }

    /// Gives the turn to the next consumer. Returns false if all were passed over since `first` was.
    fn pass_over(&mut self, consumer: ConsumerKey, first: &mut Option<ConsumerKey>) -> bool {
        if *first == Some(consumer) {
            return false;
        }
        first.get_or_insert(consumer);
        self.turns.rotate();
        true
    }

    /// Makes a candidate from the window the next event again.
    fn put_back(&mut self, place: (Rank, Seq), failed: u32) {
        if Retries::is_for(failed, &self.definition.service) {
            self.retries.put_back(place);
        } else {
            self.ready.insert(place);
        }
    }

    /// The first deliverable event in order. Settled, expired and exhausted events on the way are
    /// dealt with.
    fn candidate<F: StateView>(
        &mut self,
        context: &DispatchContext<F>,
        end: Option<Seq>,
    ) -> Option<Candidate> {
        loop {
            let next = self.next(context, end)?;
            if let Some(candidate) = self.check_deliverable(context, next) {
                return Some(candidate);
            }
            self.progress.step();
        }
    }

    /// Whether the window has room for one more event.
    pub(super) fn may_grow(&self) -> bool {
        // Acks must leave room for policy settlements, and must not pile up while the log refuses
        // them.
        let most = match self.definition.acts_alone() || self.proposals.pause.until().is_some() {
            true => limits::SETTLING_RANGES_MAX,
            false => limits::UNCONFIRMED_RANGES_MAX,
        };
        !self.is_window_full() && self.settling.range_count() < most
    }

    /// Checks that an event is deliverable and adds its recorded attempts. Otherwise settles or
    /// defers it and returns `None`.
    fn check_deliverable<F: StateView>(
        &mut self,
        context: &DispatchContext<F>,
        mut next: Next,
    ) -> Option<Candidate> {
        let (seq, view) = (next.seq, context.view);
        if seq >= self.ends.farthest {
            self.set_aside(seq, next.delivered > 0);
            return None;
        }
        if let Some(entry) = self.ends.set_aside.get(&seq).filter(|_| !self.window.holds(seq)) {
            next = Next { rank: next.rank, is_admitted: next.is_admitted, ..self.after(entry) };
        }
        let gone = next.delivered > 0 && !view.is_pending(self.id, seq);
        let slot = view.slot(self.definition.channel, seq).filter(|_| !gone);
        let Some(slot) = slot else {
            if !gone && self.window.holds(seq) && view.is_sealed(self.definition.channel, seq) {
                // It was delivered while its page was being sealed.
                self.pages.stall_at(seq, Need::Record);
                self.requeue(seq, Some(context.now.plus_millis(PAGE_WAIT_MS)));
                return None;
            }
            self.forget_range(SeqRange::one(seq));
            self.release_keys(SeqRange::one(seq));
            return None;
        };
        if !self.wants(context.index, &slot) {
            self.filter_out(seq);
            return None;
        }
        if self.is_excluded(seq) {
            if next.delivered > 0 {
                self.withdraw(SeqRange::one(seq));
            }
            return None;
        }
        // A seek or a new proxy makes erased events pending again.
        if slot.is_erased() || self.must_skip(view, context.index, seq) {
            self.end(view, SeqRange::one(seq), Outcome::Skipped);
            return None;
        }
        // The index releases the event at its start time. One that was already delivered is
        // redelivered regardless.
        let early = self.definition.service.start_time_supported && slot.start > context.now;
        if early && !self.window.holds(seq) {
            return None;
        }
        if self.has_ended(&slot, context.now) {
            self.end(view, SeqRange::one(seq), Outcome::Expired);
            return None;
        }
        if !next.is_admitted && self.must_wait((next.rank, seq), slot.order_key) {
            self.wait_for_key((next.rank, seq), slot.order_key, next.delivered > 0);
            return None;
        }
        let is_outside = !self.window.holds(seq);
        let is_inherited = is_outside && slot.key.index < self.tenure.0;
        // A delay of this tenure counts too: its event may have been filtered, and be wanted again.
        let delay = is_outside.then(|| view.delay(self.id, seq)).flatten().unwrap_or_default();
        let records =
            (is_inherited && self.records.has_earlier).then(|| view.leases(self.id)).flatten();
        let record = records.and_then(|records| records.get(seq));
        if let Some(record) = record {
            (next.earlier, next.has_record) = (Some(record.lease), true);
            next.attempts.may_be_acked_late = record.lease.delivery > record.failed;
        }
        let max = self.definition.service.max_deliveries;
        let failed = delay.failed.max(record.map_or(0, |record| record.failed));
        if failed > 0 || max > 0 {
            let counted = view.attempts(self.id, seq);
            // A delay that still runs has seen no delivery. So if it knows of 2 failures and the log counts 3
            // attempts, the third was counted ahead for a delivery that ended in a snooze.
            let has_unused = (delay.until > context.now && counted > delay.failed)
                || (record.is_some() && has_unused_attempt(view, self.id, seq));
            next.attempts.merge(Logged { failed, counted, has_unused }, max);
        }
        let failures = is_inherited.then(|| self.inherit_failures(view, seq).cloned()).flatten();
        if next.attempts.are_exhausted(max) {
            if self.definition.service.by_key {
                // Later events of its key wait until it is dead-lettered.
                self.key_order.mark_outstanding(seq, slot.order_key);
            }
            self.record_attempts(seq, next.attempts.unrecorded.into());
            self.exhaust(SeqRange::one(seq));
            return None;
        }
        if planted(Bug::DelayForgotten) {
            return Some(Candidate { next, event: slot });
        }
        if delay.until > context.now {
            self.enter_window(&next, &slot);
            self.requeue(seq, Some(delay.until));
            return None;
        }
        if !next.is_admitted && self.must_park(seq, slot.order_key) {
            if !self.window.holds(seq) {
                self.enter_window(&next, &slot);
            }
            let parked = self.key_order.parked_as(slot.order_key, (next.rank, seq));
            self.key_order.parked.insert(parked);
            return None;
        }
        if failures.is_some_and(|failures| failures.is_suspect(next.attempts.failed, max)) {
            // A suspect may have to wait for a pull of its own.
            self.enter_window(&next, &slot);
            next.delivered = next.attempts.failed;
        }
        Some(Candidate { next, event: slot })
    }

    /// Puts an event that was delivered before into the window, to wait there.
    fn enter_window(&mut self, next: &Next, event: &SlotView) {
        let Next { seq, rank, earlier, has_record, attempts, .. } = *next;
        if self.definition.service.by_key {
            self.key_order.mark_outstanding(seq, event.order_key);
        }
        let tenure = earlier.map_or(self.tenure, |lease| lease.tenure);
        let delivery = attempts.failed.max(earlier.map_or(1, |lease| lease.delivery));
        let (user, state, length_ms) = (UserKey::UNKNOWN, State::Ready, None);
        self.window.put(WindowEntry {
            seq,
            key: event.order_key,
            tenure,
            delivery,
            attempts,
            length_ms,
            has_record,
            is_lenient: false,
            rank,
            user,
            worker: WorkerKey::UNKNOWN,
            state,
        });
        self.count_for_key((rank, seq), event.order_key, State::Vacant, state);
    }

    /// Puts the event in flight.
    fn lease(
        &mut self,
        candidate: Candidate,
        (consumer, user, worker): (ConsumerKey, UserKey, WorkerKey),
        Terms { length_ms, commit, id, is_lenient, .. }: Terms,
        now: Timestamp,
    ) -> Delivery {
        let Candidate { next, event } = candidate;
        let Next { seq, rank, delivered, earlier, has_record, mut attempts, .. } = next;
        let mut earlier_tenure = event.key.index < self.tenure.0;
        if !attempts.is_counted_ahead && delivered == 0 && earlier_tenure {
            attempts.is_counted_ahead = self.count_head(seq);
        }
        let before = earlier.map_or(0, |lease| lease.delivery);
        let delivery = delivered.max(before).max(attempts.failed).saturating_add(1);
        if self.definition.service.by_key {
            self.key_order.mark_outstanding(seq, event.order_key);
        }
        let due = self.lease_of(length_ms, now);
        let (tenure, state) = (self.tenure, State::InFlight { consumer, since: now, due });
        let slot = WindowEntry {
            seq,
            key: event.order_key,
            tenure,
            delivery,
            attempts,
            length_ms,
            has_record,
            is_lenient,
            rank,
            user,
            worker,
            state,
        };
        self.note_user(user);
        self.ends.set_aside.remove(&seq);
        let is_retry = delivered > 0 && self.window.holds(seq);
        let former = if is_retry { State::Ready } else { State::Vacant };
        self.count_for_key((rank, seq), slot.key, former, state);
        self.begin_rest(slot.key, now);
        match delivered {
            0 => self.window.add(slot),
            _ => self.window.put(slot),
        }
        self.records.pull_ids.delivered(&slot, id, &self.window);
        self.records.lease_begins(now);
        if has_record || commit {
            self.record(seq);
        }
        if commit {
            self.records.deferred.insert(consumer);
        }
        if planted(Bug::RedeliveryUnmarked) {
            earlier_tenure = false;
        }
        let maybe_redelivered =
            earlier_tenure || event.again || delivery > 1 || seq < self.seek_end;
        let SlotView { key, size, again, accepted, .. } = event;
        let fencing = self.definition.fencing;
        Delivery { seq, key, size, delivery, maybe_redelivered, again, accepted, fencing }
    }

    /// Keeps `sole_user` true for an event that is about to go to this user.
    pub fn note_user(&mut self, user: UserKey) {
        if self.sole_user != Some(user) {
            self.sole_user = self.window.is_empty().then_some(user);
        }
    }

    /// After a failover, records an attempt for each event of the first window before it fails: an
    /// event that crashes leaders leaves no other trace.
    fn count_head(&mut self, seq: Seq) -> bool {
        if self.definition.service.max_deliveries == 0 || self.heads_to_count == 0 {
            return false;
        }
        self.heads_to_count -= 1;
        self.unproposed.count(seq);
        true
    }
}
