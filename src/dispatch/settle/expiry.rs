//! Which events of a proxy come to an end without a consumer: because it does not want them (`sieve`),
//! by their stop time, by a timeout, or because there are too many.

use super::discard::{self, DiscardCandidates};
use crate::dispatch::channel::index::{EventIndex, rank};
use crate::dispatch::owner::Owner;
use crate::dispatch::proxy::progress::Progress;
use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::proxy::window::State;
use crate::dispatch::{SlotView, StateView};
use crate::planted::{Bug, planted};
use crate::types::{Outcome, ProxyId, Seq, SeqRange, SeqRanges, Timestamp, limits};

impl Queue {
    /// Judges what can be judged without a consumer. True: there is more to do at once.
    pub fn judge_all(
        &mut self,
        facts: &impl StateView,
        catalog: &EventIndex,
        now: Timestamp,
    ) -> bool {
        if !self.progress.fits(&self.facts.service) {
            self.reorder(facts);
        }
        let unsifted = self.sift(facts, catalog);
        self.end_given_back(facts, catalog, now);
        let timeouts = self.expire_old(facts, now);
        let excess = self.discard_excess(facts, catalog);
        unsifted || timeouts || excess
    }

    /// Takes up the order that the definition asks for now. What was delivered stays where it is;
    /// all else is considered again.
    fn reorder(&mut self, facts: &impl StateView) {
        let service = self.facts.service;
        self.progress = Progress::new(&service, self.facts.start_seq);
        self.behind.forget_ranks();
        if planted(Bug::OrderDropsWindow) {
            self.forget_range(SeqRange { first: 0, last: Seq::MAX });
        }
        for slot in self.window.iter_mut() {
            if let Some(known) = facts.slot(self.facts.channel, slot.seq) {
                slot.rank = rank(&service, &known);
            }
        }
        let ready = self.window.iter().filter(|slot| slot.state == State::Ready);
        self.ready = ready.map(|slot| (slot.rank, slot.seq)).collect();
        self.succeed_anew(facts);
    }

    /// Whether an event has ended for this proxy by its stop time or a timeout.
    pub fn has_ended(&self, slot: &SlotView, now: Timestamp) -> bool {
        if planted(Bug::ExpiredDelivered) {
            return false;
        }
        let service = &self.facts.service;
        let stopped = service.stop_time_supported && slot.stop > Timestamp(0) && slot.stop <= now;
        let old = service.timeout_ms > 0 && slot.accepted.plus_millis(service.timeout_ms) <= now;
        stopped || old
    }

    /// These have ended without a consumer. What follows them by their keys waits until that is a fact:
    /// another leader may still find time or room for them. What is not wanted holds up nobody.
    pub fn end(&mut self, facts: &impl StateView, range: SeqRange, outcome: Outcome) {
        if outcome != Outcome::Filtered {
            self.conclude_turns(facts, range, false);
        }
        self.judge_ended(range, outcome);
    }

    /// The stop time of these events has come: those not at a consumer end.
    pub fn stopped(&mut self, facts: &impl StateView, events: &SeqRanges) {
        if self.facts.service.stop_time_supported {
            events.iter().for_each(|range| self.end_pending(facts, range, Outcome::Expired));
        }
    }

    /// The start time of these events has come: those that were passed over go now.
    pub fn started(&mut self, events: &SeqRanges) {
        for range in events.iter() {
            let passed = self.progress.passed(range);
            let idle = (passed.first..=passed.last).filter(|seq| {
                let settling = self.settling.contains(*seq);
                !settling && !self.window.holds(*seq) && !self.succession.waits(*seq)
            });
            let idle: SeqRanges = idle.collect();
            idle.iter().for_each(|range| self.behind.release(range));
        }
    }

    /// Whether the proxy wants the event, by its type.
    pub fn wants(&self, catalog: &EventIndex, slot: &SlotView) -> bool {
        !self.facts.picks || catalog.interests.wants(Owner::Proxy(self.id), slot.kind)
    }

    /// What ended while it was at a consumer or on its way to another end, or is wanted no more, ends
    /// when it is given back.
    fn end_given_back(&mut self, facts: &impl StateView, catalog: &EventIndex, now: Timestamp) {
        for range in std::mem::take(&mut self.given_back).iter() {
            let (mut ended, mut from) = (SeqRanges::new(), Some(range.first));
            while let Some(seq) = from.and_then(|from| facts.next_unsettled(self.id, from))
                && seq <= range.last
            {
                from = seq.checked_add(1);
                let place = self.window.get(seq).map(|slot| slot.state);
                let is_out = matches!(place, Some(State::InFlight { .. }));
                if is_out || self.settling.contains(seq) {
                    continue;
                }
                let Some(slot) = facts.slot(self.facts.channel, seq) else { continue };
                match self.wants(catalog, &slot) {
                    false if place.is_some() => self.refuse(seq),
                    false => {}
                    true if self.has_ended(&slot, now) => ended.insert(seq),
                    // Its timeout may be longer than it was.
                    true => self.timed_out = self.timed_out.min(seq),
                }
            }
            ended.iter().for_each(|range| self.end(facts, range, Outcome::Expired));
        }
    }

    /// Ends those of a range that the proxy waits for and no consumer has.
    pub fn end_pending(&mut self, facts: &impl StateView, range: SeqRange, outcome: Outcome) {
        let mut from = Some(range.first);
        while let Some(run) = from.and_then(|from| facts.unsettled_from(self.id, from))
            && run.first <= range.last
        {
            let run = SeqRange { last: run.last.min(range.last), ..run };
            let mut ended = SeqRanges::from_iter([run]);
            let kept = self.window.range(run).filter(|s| matches!(s.state, State::InFlight { .. }));
            kept.for_each(|slot| ended.remove_range(SeqRange::one(slot.seq)));
            self.settling.overlap(run).for_each(|settling| ended.remove_range(settling));
            ended.iter().for_each(|range| self.end(facts, range, outcome));
            from = run.last.checked_add(1);
        }
    }

    /// Ends what waits longer than the timeout of the proxy. Events are accepted in the order of
    /// their sequences, so the first that may wait on ends the search.
    fn expire_old(&mut self, facts: &impl StateView, now: Timestamp) -> bool {
        let timeout_ms = self.facts.service.timeout_ms;
        self.timeout_due = None;
        if timeout_ms == 0 {
            self.timed_out = self.facts.start_seq;
            return false;
        }
        for _ in 0..limits::DISPATCH_EVENTS_MAX {
            let Some(seq) = facts.next_unsettled(self.id, self.timed_out) else { return false };
            let Some(slot) = facts.slot(self.facts.channel, seq) else { return false };
            let due = slot.accepted.plus_millis(timeout_ms);
            if due > now {
                self.timeout_due = Some(due);
                return false;
            }
            self.end_pending(facts, SeqRange::one(seq), Outcome::Expired);
            self.timed_out = seq + 1;
        }
        true
    }

    /// Ends what exceeds the number of events that the proxy may have.
    fn discard_excess(&mut self, facts: &impl StateView, catalog: &EventIndex) -> bool {
        let service = self.facts.service;
        if service.max_events == 0 {
            return false;
        }
        let pending = facts.pending(self.id).saturating_sub(self.settling.count());
        let excess = pending.saturating_sub(service.max_events);
        // What finds no room there is chosen again when some of it is settled.
        let room = limits::SETTLING_RANGES_MAX.saturating_sub(self.settling.range_count());
        if excess == 0 || room == 0 {
            return false;
        }
        let shelf = ProxyBacklog { facts, queue: self };
        let chosen = discard::choose(&shelf, catalog, service.discard, excess);
        chosen.iter().take(room).for_each(|range| self.end(facts, range, Outcome::Discarded));
        !chosen.is_empty() && chosen.count() < excess && chosen.range_count() <= room
    }
}

/// What one proxy waits for.
struct ProxyBacklog<'a, F> {
    facts: &'a F,
    queue: &'a Queue,
}

impl<F: StateView> DiscardCandidates for ProxyBacklog<'_, F> {
    fn first_from(&self, seq: Seq) -> Option<Seq> {
        self.facts.next_unsettled(self.queue.id, seq)
    }

    fn last_upto(&self, seq: Seq) -> Option<Seq> {
        self.facts.last_unsettled(self.queue.id, seq)
    }

    fn slot(&self, seq: Seq) -> Option<SlotView> {
        self.facts.slot(self.queue.facts.channel, seq)
    }

    fn timeout_ms(&self) -> u64 {
        self.queue.facts.service.timeout_ms
    }

    fn next_free(&self, seq: Seq) -> Seq {
        let mut inside = self.queue.window.next_not_out(seq);
        if planted(Bug::DiscardsInFlight) {
            inside = seq;
        }
        inside.max(after(&self.queue.settling, seq))
    }
}

/// What any proxy of a channel waits for.
pub(crate) struct ChannelBacklog<'a, F> {
    pub facts: &'a F,
    /// With their soft state, if there is any.
    pub proxies: Vec<(ProxyId, Option<&'a Queue>)>,
    pub channel: crate::types::ChannelId,
    pub given_up: &'a SeqRanges,
}

impl<F: StateView> DiscardCandidates for ChannelBacklog<'_, F> {
    fn first_from(&self, seq: Seq) -> Option<Seq> {
        self.proxies.iter().filter_map(|(id, _)| self.facts.next_unsettled(*id, seq)).min()
    }

    fn last_upto(&self, seq: Seq) -> Option<Seq> {
        self.proxies.iter().filter_map(|(id, _)| self.facts.last_unsettled(*id, seq)).max()
    }

    fn slot(&self, seq: Seq) -> Option<SlotView> {
        self.facts.slot(self.channel, seq)
    }

    fn timeout_ms(&self) -> u64 {
        0
    }

    fn next_free(&self, seq: Seq) -> Seq {
        let queues = self.proxies.iter().filter_map(|(_, queue)| *queue);
        let inside = queues.map(|queue| queue.window.next_not_out(seq)).max();
        inside.unwrap_or(seq).max(after(self.given_up, seq))
    }
}

/// The event itself, or the first after the range of the set that it is in.
fn after(set: &SeqRanges, seq: Seq) -> Seq {
    set.around(seq).map_or(seq, |range| range.last + 1)
}
