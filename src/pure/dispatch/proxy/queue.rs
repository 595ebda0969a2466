//! The soft state of one durable proxy, and its handling of consumers and failed attempts.

mod leases;
mod settlements;

use std::collections::{BTreeMap, BTreeSet};

use super::delays::Redelivery;
use super::ends::Ends;
use super::exclusive::HolderState;
use super::failures::{Failure, Failures, Reasons};
use super::key_order::{KeyOrder, KeyRules};
use super::pages::ProxyPages;
use super::progress::{PassedEvents, Progress};
use super::records::Records;
use super::retries::Retries;
use super::window::{State, Window, WindowEntry};
use crate::dispatch::channel::index::Rank;
use crate::dispatch::content::proxy::ProxyFilter;
use crate::dispatch::flow::pacing::Pacing;
use crate::dispatch::flow::rate::{Limit, Rate};
use crate::dispatch::settle::discard::Search;
use crate::dispatch::settle::pending::PendingSettlements;
use crate::dispatch::settle::proposals::Proposals;
use crate::dispatch::settle::subjects::Subjects;
use crate::dispatch::settle::type_filter::TypeFilter;
use crate::dispatch::slice::Slice;
use crate::dispatch::{ConsumerKey, Departure, Ending, ProxyView, StateView, UserKey};
use crate::fairness::{Precedence, RoundRobin};
use crate::planted::{Bug, planted};
use crate::types::{
    ConsumerIdentity, Delay, ProxyId, Seq, SeqRange, SeqRanges, Tenure, Timestamp, limits,
};

/// The soft state of a durable proxy.
///
/// An unsettled event is in exactly one of these places:
/// - ahead of `progress`, or of the cursor of its page in `pages`: not delivered in this tenure;
/// - in `window`: delivered, and now in flight, ready for redelivery or delayed;
/// - in `settling`: its settlement waits to be proposed or applied;
/// - in `passed`: its settlement failed, its start time came late, or it matches a changed filter;
/// - in the channel's index: skipped because its start time has not come;
/// - in `key_order`: read ahead, or skipped because of other events of its key;
/// - in `filter`: skipped because it did not pass;
/// - beyond the `ends` of all consumers.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) id: ProxyId,
    pub(crate) definition: ProxyView,
    pub(crate) tenure: Tenure,
    pub(crate) progress: Progress,
    pub(crate) window: Window,
    /// If set, no event in the window was delivered to another user than this one.
    pub(crate) sole_user: Option<UserKey>,
    /// The slots of the window in state `Ready`, in order, except those in `retries` and the parked ones.
    pub(crate) ready: BTreeSet<(Rank, Seq)>,
    pub(crate) retries: Retries,
    pub(crate) failures: Failures,
    /// The attempts that have ended since the last turn, for `job_history`. Each has its entry from before.
    pub(crate) ended_attempts: Vec<(WindowEntry, Ending)>,
    pub(crate) records: Records,
    /// Events before this sequence may have been delivered before a seek.
    pub(crate) seek_end: Seq,
    /// The channel's count of cancellations when the window was last checked for them.
    cancellations: u64,
    pub(crate) subjects: Subjects,
    pub(crate) pages: ProxyPages,
    /// The slots of the window in state `Delayed`.
    delayed: BTreeSet<(Timestamp, Seq)>,
    /// Those of them that no event may pass.
    pub(super) paused_in_front: BTreeSet<Seq>,
    pub(crate) passed: PassedEvents,
    pub(crate) key_order: KeyOrder,
    pub(crate) slice: Slice,
    /// How many more events may move into `key_order` in this poll.
    pub(crate) reads_left: usize,
    /// The turns in a row in which a fair proxy has used up those reads.
    pub(super) slices_read: usize,
    pub(crate) type_filter: TypeFilter,
    pub(crate) filter: Option<Box<ProxyFilter>>,
    pub(crate) settling: SeqRanges,
    /// A search hint: the position of the last lookup in `settling`.
    pub(crate) near_settling: usize,
    /// Events that were delivered, and then settled by policy, left to wait for their key, or being
    /// settled at a change of order. Their next delivery is not the first.
    pub(crate) had: SeqRanges,
    /// Events in `settling` that reached `max_deliveries`; they are not delivered again in this
    /// tenure.
    pub(crate) exhausted: SeqRanges,
    pub(crate) unproposed: PendingSettlements,
    pub(crate) proposals: Proposals,
    pub(crate) pacing: Pacing,
    pub(crate) rate: Rate,
    /// Events before this sequence were already checked against the proxy's timeout.
    pub(crate) timed_out: Seq,
    /// Those of them that were delayed and had not timed out, each after its start time.
    pub(crate) passed_delayed: BTreeSet<(Timestamp, Seq)>,
    /// Where the search for settled ones among them goes on.
    pub(crate) delayed_checked: (Timestamp, Seq),
    /// Whether the next poll may discard further events, which must not be delivered meanwhile.
    pub(crate) awaits_discards: bool,
    /// The unfinished search for events beyond `max_events`.
    pub(crate) discard_search: Option<Search>,
    /// When the next event times out.
    pub(crate) timeout_due: Option<Timestamp>,
    /// Returned events that must be checked for having expired meanwhile.
    pub(crate) given_back: SeqRanges,
    /// No lease ends before this.
    lease_check: Option<Timestamp>,
    /// How many more events of earlier tenures get an attempt recorded at their first delivery.
    pub(crate) heads_to_count: u32,
    pub(crate) attached: BTreeMap<ConsumerKey, ConsumerIdentity>,
    /// Those of them that post for the proxy's webhook.
    pub(crate) of_webhook: BTreeSet<ConsumerKey>,
    /// Attached consumers whose client is back on another connection, each with its key there. They get no
    /// events: a connection through a dead relay is closed only after seconds.
    pub(crate) abandoned: BTreeMap<ConsumerKey, ConsumerKey>,
    /// The attached consumers on whose connections nothing has arrived for [`limits::HOLDER_RETURN_MS`].
    pub(crate) silent: BTreeSet<ConsumerKey>,
    /// Detached consumers that still have events in flight.
    pub(crate) left: BTreeMap<ConsumerKey, ConsumerIdentity>,
    /// The size of `left` after those without events in flight were last removed.
    left_pruned: usize,
    pub(crate) holder_state: HolderState,
    pub(crate) ends: Ends,
    /// The attached consumers that may have demand.
    pub(crate) turns: RoundRobin<ConsumerKey>,
    /// The consumers that got an event in the current round.
    pub(crate) round: Vec<ConsumerKey>,
}

impl Queue {
    /// Creates the state. `handed_over`: the previous leader handed over in order.
    pub fn new(
        id: ProxyId,
        definition: ProxyView,
        tenure: Tenure,
        handed_over: bool,
        slice: Slice,
    ) -> Queue {
        let type_filter = TypeFilter::new(definition.start_seq, definition.start_seq);
        Queue {
            id,
            tenure,
            progress: Progress::new(
                &definition.service,
                definition.start_seq,
                slice.search_steps(),
            ),
            timed_out: definition.start_seq,
            passed_delayed: BTreeSet::new(),
            delayed_checked: (Timestamp(0), 0),
            awaits_discards: false,
            discard_search: None,
            timeout_due: None,
            pacing: Pacing::default(),
            rate: Rate::default(),
            heads_to_count: if handed_over { 0 } else { definition.service.max_in_flight },
            key_order: KeyOrder::new(KeyRules::of(&definition)),
            definition,
            window: Window::default(),
            sole_user: None,
            ready: BTreeSet::new(),
            retries: Retries::default(),
            failures: Failures::default(),
            ended_attempts: Vec::new(),
            records: Records::default(),
            seek_end: 0,
            cancellations: 0,
            subjects: Subjects::default(),
            pages: ProxyPages::default(),
            delayed: BTreeSet::new(),
            paused_in_front: BTreeSet::new(),
            passed: PassedEvents::default(),
            slice,
            reads_left: slice.steps,
            slices_read: 0,
            type_filter,
            filter: None,
            settling: SeqRanges::new(),
            near_settling: 0,
            had: SeqRanges::new(),
            exhausted: SeqRanges::new(),
            unproposed: PendingSettlements::default(),
            proposals: Proposals::default(),
            given_back: SeqRanges::new(),
            lease_check: None,
            attached: BTreeMap::new(),
            of_webhook: BTreeSet::new(),
            abandoned: BTreeMap::new(),
            silent: BTreeSet::new(),
            left: BTreeMap::new(),
            left_pruned: 0,
            holder_state: HolderState::default(),
            ends: Ends::default(),
            turns: RoundRobin::default(),
            round: Vec::new(),
        }
    }

    /// The proxy's precedence in its channel's scheduler.
    pub fn precedence(&self) -> Precedence {
        let service = &self.definition.service;
        let deadline = self.progress.next_end(
            self.key_order.first_rank().into_iter().chain(self.pages.ranked.first_rank()).min(),
        );
        Precedence { weight: service.weight, priority: service.urgency, deadline }
    }

    pub fn rate_limit(&self) -> Limit {
        Limit {
            events: self.definition.service.rate,
            period_ms: self.definition.service.rate_period_ms,
        }
    }

    pub fn join(&mut self, consumer: ConsumerKey, identity: ConsumerIdentity) {
        self.attached.insert(consumer, identity);
        // It may have claimed events under this key.
        self.left.remove(&consumer);
        self.records.awaited.remove(&consumer);
        self.turns.insert(consumer);
        self.find_active();
    }

    /// The consumer got new credit or a new pull.
    pub fn wake(&mut self, consumer: ConsumerKey) {
        self.turns.insert(consumer);
    }

    pub fn attached(&self) -> impl Iterator<Item = ConsumerKey> + '_ {
        self.attached.keys().copied()
    }

    /// Whether all of this state can be derived again from the replicated state.
    pub fn is_idle(&self) -> bool {
        self.attached.is_empty()
            && self.window.is_empty()
            && self.settling.is_empty()
            && self.passed.is_empty()
            && self.ends.set_aside.is_empty()
            && self.key_order.is_empty()
            && self.pages.ranked.len() == 0
            && self.holder_state.is_idle()
            && self.rate.next_due().is_none()
            && !self.definition.acts_alone()
            && self.filter.is_none()
            && !self.subjects.may_skip
            && self.unproposed.is_empty()
            && self.proposals.is_empty()
            && self.records.is_idle()
    }

    /// Whether so many settlements wait for a pause to end that new ones are refused. The limit
    /// leaves room for every event in flight.
    pub fn is_backlogged(&self) -> bool {
        let most = limits::SETTLING_RANGES_MAX + self.definition.service.max_in_flight as usize;
        self.proposals.pause.until().is_some() && self.unproposed.range_count() >= most
    }

    /// Detaches a consumer. Its events in flight become ready at once, unless it leaves its leases
    /// behind.
    pub fn leave(&mut self, consumer: ConsumerKey, departure: Departure) {
        let identity = self.attached.remove(&consumer);
        self.turns.remove(consumer);
        self.of_webhook.remove(&consumer);
        self.ends.of_consumer.remove(&consumer);
        self.silent.remove(&consumer);
        self.abandoned.remove(&consumer);
        // Its claim may have been a late one, so that the earlier connection is still in use.
        for (earlier, _) in self.abandoned.extract_if(.., |_, later| *later == consumer) {
            self.turns.insert(earlier);
        }
        self.find_active();
        if departure == Departure::LeavesLeases {
            self.left.extend(identity.map(|identity| (consumer, identity)));
            // Pruning visits the whole window, and thousands of pull consumers may leave at once.
            if self.left.len() > self.left_pruned + self.window.len() / 16 {
                self.prune_left();
            }
            return;
        }
        self.left.remove(&consumer);
        self.records.protected.remove(&consumer);
        self.records.awaited.remove(&consumer);
        let held: Vec<Seq> =
            self.window.iter().filter(|s| s.state.is_at(consumer)).map(|s| s.seq).collect();
        for seq in held {
            if departure == Departure::Lost {
                self.fail(seq, Redelivery::AtOnce, Failure::ConnectionLost);
            } else {
                self.requeue(seq, None);
            }
        }
    }

    /// Forgets the detached consumers that have no events any more.
    fn prune_left(&mut self) {
        let departed = self.departed();
        let is_used = |key: &ConsumerKey| departed.contains(key) || self.attached.contains_key(key);
        self.records.protected.retain(|consumer, _| is_used(consumer));
        self.records.awaited.retain(is_used);
        self.left.retain(|consumer, _| departed.contains(consumer));
        self.left_pruned = self.left.len();
    }

    /// Forgets the delivered events that were settled without this proxy's doing.
    pub fn forget_purged(&mut self, view: &impl StateView) {
        let mut seqs: Vec<Seq> = self.window.iter().map(|slot| slot.seq).collect();
        // An event of an inherited batch holds its key before it enters the window.
        seqs.extend(self.key_order.outstanding.keys().filter(|seq| !self.settling.contains(**seq)));
        seqs.extend(self.ends.set_aside.keys());
        seqs.retain(|seq| !view.is_pending(self.id, *seq));
        seqs.sort_unstable();
        self.settled(&seqs.into_iter().collect());
        let first_pending = view.next_unsettled(self.id, 0).unwrap_or(Seq::MAX);
        self.key_order.forget(SeqRange { first: 0, last: first_pending.saturating_sub(1) });
        self.filter.iter_mut().for_each(|filter| filter.request_report());
    }

    /// Forgets the events that were delivered while their cancellation was being committed.
    pub fn forget_cancelled(&mut self, view: &impl StateView) {
        let count = view.cancellations(self.definition.channel);
        if std::mem::replace(&mut self.cancellations, count) != count && !self.window.is_empty() {
            self.forget_purged(view);
        }
    }

    /// The events that are pending but will not be delivered: those being settled, and those that
    /// did not pass the filter.
    pub fn leaving(&self) -> impl Iterator<Item = &SeqRanges> {
        std::iter::once(&self.settling).chain(self.filter.iter().map(|filter| &filter.excluded))
    }

    /// Takes events that did not pass the filter out of the window. If a later filter passes them,
    /// they are marked as redelivered.
    pub fn withdraw(&mut self, range: SeqRange) {
        self.had.insert_range(range);
        self.forget_range(range);
    }

    /// Whether the event may have been delivered in this tenure, although it is not in the window.
    pub fn was_delivered(&self, seq: Seq) -> bool {
        self.passed.was_delivered(seq) || self.had.contains(seq)
    }

    /// Makes events deliverable again when no settlement covers them any more.
    pub fn redeliver(&mut self, range: SeqRange) {
        let failed: Vec<SeqRange> = self.settling.overlap(range).collect();
        for part in failed {
            self.type_filter.rewind(part.first);
            self.settling.remove_range(part);
            self.unblock_unseen(part);
            self.passed.put_back(self.progress.passed(part));
        }
    }

    /// Removes ascending ranges from the window, and calls `visit` for each event removed, in no
    /// particular order.
    pub fn forget(
        &mut self,
        ranges: impl Iterator<Item = SeqRange> + Clone,
        mut visit: impl FnMut(Seq),
    ) {
        let (ready, delayed) = (&mut self.ready, &mut self.delayed);
        let (retries, paused_in_front) = (&mut self.retries.ready, &mut self.paused_in_front);
        let rules = self.key_order.rules;
        let mut keyed = Vec::new();
        self.window.vacate(ranges, |slot| {
            if rules.apply_to(slot.key) {
                keyed.push(((slot.rank, slot.seq), slot.key, slot.state));
            }
            match slot.state {
                State::Ready => {
                    ready.remove(&(slot.rank, slot.seq));
                    retries.remove(&(slot.rank, slot.seq));
                }
                State::Delayed { until } => {
                    delayed.remove(&(until, slot.seq));
                    paused_in_front.remove(&slot.seq);
                }
                State::InFlight { .. } | State::Vacant => {}
            }
            visit(slot.seq);
        });
        for (place, key, state) in keyed {
            self.count_for_key(place, key, state, State::Vacant);
        }
    }

    /// Takes a range out of the window.
    pub fn forget_range(&mut self, range: SeqRange) {
        self.forget([range].into_iter(), |_| {});
    }

    /// Counts a failed attempt. Events in flight at another consumer are left alone; events that
    /// already wait are delayed until at least a time that was chosen.
    pub fn nack(
        &mut self,
        range: SeqRange,
        from: Option<ConsumerKey>,
        again: Redelivery,
        reasons: &Reasons,
    ) {
        self.hear_from(from);
        let slots: Vec<(Seq, State)> =
            self.window.range(range).map(|slot| (slot.seq, slot.state)).collect();
        for (seq, state) in slots {
            if planted(Bug::NackLosesEvent) && matches!(state, State::InFlight { .. }) {
                self.forget_range(SeqRange::one(seq));
                continue;
            }
            match (state, again) {
                (State::InFlight { .. }, _) if from.is_none_or(|c| state.is_at(c)) => {
                    let failure = Failure::reported(reasons.get(&seq).map_or("", String::as_str));
                    self.fail(seq, again, failure);
                }
                (State::Ready, Redelivery::At(until)) => self.retry(seq, Some(until)),
                (State::Delayed { until: earlier }, Redelivery::At(until)) if until > earlier => {
                    self.retry(seq, Some(until));
                }
                _ => {}
            }
        }
    }

    /// Requeues those of these events that are at this consumer, not before `until`, without
    /// counting an attempt.
    pub fn postpone(&mut self, range: SeqRange, from: ConsumerKey, until: Timestamp) {
        let slots = self.window.range(range).filter(|slot| slot.state.is_at(from));
        let seqs: Vec<Seq> = slots.map(|slot| slot.seq).collect();
        seqs.into_iter().for_each(|seq| self.requeue(seq, Some(until)));
    }

    /// The number of events that are at consumers.
    pub fn in_flight(&self) -> u64 {
        let returned = self.ready.len() + self.retries.ready.len() + self.delayed.len();
        self.window.len().saturating_sub(returned + self.key_order.parked.len()) as u64
    }

    /// Counts a failed attempt: the event is redelivered, or dead-lettered after its last attempt.
    fn fail(&mut self, seq: Seq, again: Redelivery, failure: Failure) {
        if self.count_failure(seq, again, failure) {
            let unrecorded = self.window.get(seq).map_or(0, |slot| slot.attempts.unrecorded);
            self.record_attempts(seq, unrecorded.into());
            self.exhaust(SeqRange::one(seq));
        }
    }

    /// Counts a failed attempt, and requeues the event. Returns whether the attempt was its last.
    fn count_failure(&mut self, seq: Seq, again: Redelivery, failure: Failure) -> bool {
        let until = self.time_of(seq, again);
        let max = self.definition.service.max_deliveries;
        let is_last = |entry: &WindowEntry| max > 0 && entry.attempts.failed >= max - 1;
        let is_last = self.window.get(seq).is_some_and(is_last);
        self.end_attempts(SeqRange::one(seq), || Ending::Failed(failure.clone()), is_last);
        let Some(slot) = self.window.get_mut(seq) else { return false };
        // However short the attempt was, the next leader is to know of it.
        slot.has_record |= self.records.is_on;
        // Record the last attempt too: dead-lettering may take long to commit.
        if slot.attempts.fail(max) {
            self.unproposed.count(seq);
        }
        let spent = slot.attempts.are_exhausted(max);
        self.note_failure(seq, failure, spent);
        // The lease is over, even if a dead letter is lost with this leader.
        let until = until.filter(|_| !spent);
        if until.is_some() && self.waits_for_pauses() && !matches!(again, Redelivery::At(_)) {
            // The pause is not recorded, because the next leader lets events pass a recorded delay.
            self.requeue(seq, until);
            self.paused_in_front.insert(seq);
        } else {
            self.retry(seq, until);
        }
        spent
    }

    /// Requeues a failed event and records its delay, if any.
    pub(super) fn retry(&mut self, seq: Seq, until: Option<Timestamp>) {
        if let (Some(until), Some(slot)) = (until, self.window.get(seq)) {
            self.unproposed.delay(seq, Delay { until, failed: slot.attempts.failed });
        }
        self.requeue(seq, until);
    }

    /// Dead-letters events that reached `max_deliveries`, each with the reason of its last failure.
    pub fn exhaust(&mut self, range: SeqRange) {
        let max = self.definition.service.max_deliveries;
        self.exhausted.insert_range(range);
        for seq in range.first..=range.last {
            let reason = match self.failures.last(seq) {
                None | Some(Failure::Unexplained) => format!("max deliveries ({max}) reached"),
                Some(failure) => format!("max deliveries ({max}) reached: {failure}"),
            };
            self.dead_letter(SeqRange::one(seq), &reason);
        }
    }

    pub(crate) fn requeue(&mut self, seq: Seq, until: Option<Timestamp>) {
        let Some(slot) = self.window.get_mut(seq) else { return };
        if let State::Delayed { until } = slot.state {
            self.delayed.remove(&(until, seq));
            self.paused_in_front.remove(&seq);
        }
        let before = slot.state;
        // Without a record, the next leader takes an attempt that was counted ahead for a failed one.
        let needs_record =
            slot.has_record || (slot.attempts.is_counted_ahead && self.records.is_on);
        let ends_record = needs_record && matches!(slot.state, State::InFlight { .. });
        match until {
            Some(until) => {
                slot.state = State::Delayed { until };
                self.ready.remove(&(slot.rank, seq));
                self.retries.ready.remove(&(slot.rank, seq));
                self.delayed.insert((until, seq));
                self.given_back.insert(seq);
            }
            None => {
                slot.state = State::Ready;
                if planted(Bug::PriorityLost) {
                    slot.rank = Rank::MAX;
                }
                match Retries::is_for(slot.attempts.failed, &self.definition.service) {
                    true => self.retries.ready.insert((slot.rank, seq)),
                    false => self.ready.insert((slot.rank, seq)),
                };
                self.given_back.insert(seq);
            }
        }
        let WindowEntry { key, rank, state, .. } = *slot;
        self.count_for_key((rank, seq), key, before, state);
        if ends_record {
            self.record(seq);
        }
    }

    /// Detached consumers that still have events in flight.
    pub fn departed(&self) -> BTreeSet<ConsumerKey> {
        let holders = self.window.iter().filter_map(|slot| match slot.state {
            State::InFlight { consumer, .. } => Some(consumer),
            _ => None,
        });
        holders.filter(|consumer| !self.attached.contains_key(consumer)).collect()
    }

    /// The keys whose events in flight these consumers may settle: their own earlier connections, and
    /// detached consumers of the same client.
    pub fn former(&self, own: &[ConsumerKey]) -> Vec<ConsumerKey> {
        let own: BTreeMap<_, _> =
            own.iter().filter_map(|key| Some((*self.attached.get(key)?, *key))).collect();
        // A client with the id 0 does not say who it is.
        let clients: BTreeSet<_> = own.keys().map(|id| id.client).filter(|id| *id > 0).collect();
        let is_earlier = |key: &ConsumerKey, identity| {
            own.get(identity).is_some_and(|own| key < own || key.is_inherited())
        };
        let left = self.left.iter().filter(|(key, identity)| match own.contains_key(identity) {
            true => is_earlier(key, *identity),
            false => clients.contains(&identity.client),
        });
        let here = self.attached.iter().filter(|(key, id)| id.client > 0 && is_earlier(key, *id));
        left.chain(here).map(|(key, _)| *key).collect()
    }

    /// Whether delivery is stopped: the proxy is suspended, or waits for room among the dead letters, a new
    /// holder, a claim or a pause.
    pub fn is_halted(&self) -> bool {
        self.definition.is_suspended
            || self.definition.awaits_letter_room
            || self.successor().is_some()
            || self.awaits_claim()
            || self.awaited_pause().is_some()
    }

    /// When the next timer is due.
    pub fn next_due(&self) -> Option<Timestamp> {
        let delay = self.delayed.first().map(|(until, _)| *until);
        let pause = self.proposals.pause.until().filter(|_| !self.unproposed.is_empty());
        let holder_state = self.holder_state.next_due(!self.attached.is_empty());
        let report = self.filter.as_ref().and_then(|filter| filter.next_due());
        let own = [self.lease_check, delay, pause, self.timeout_due, holder_state, report];
        let own = own.into_iter().chain([
            self.records.next_due(),
            self.subjects.ack_check,
            self.rate.record_due(),
            self.next_rest_end(),
        ]);
        // These timers are moot while delivery is stopped; serving sets them again.
        let limits = [self.pacing.next_due(), self.rate.next_due()];
        let awaits_filter = self.filter.as_ref().is_some_and(|filter| filter.awaits_barrier());
        let limits = limits.into_iter().filter(|_| !self.is_halted() && !awaits_filter);
        own.chain(limits).flatten().min()
    }

    /// Ends the rests, delays and leases that are due.
    pub fn pass_time(&mut self, view: &impl StateView, now: Timestamp) {
        self.holder_state.pass_time(now);
        self.end_rests(now);
        while let Some(&(until, seq)) = self.delayed.first() {
            if until > now {
                break;
            }
            self.requeue(seq, None);
        }
        if self.lease_check.is_some_and(|check| check <= now) {
            self.expire_leases(view, now);
        }
        if self.awaits_claim() {
            self.prune_left();
        }
    }
}
