//! Policy settlements of one proxy: events that end without a consumer because of their stop time,
//! a timeout, or too long a backlog. Also runs the filter in `type_filter`.

use super::discard::{self, DiscardCandidates, Search};
use crate::dispatch::channel::index::{EventIndex, rank};
use crate::dispatch::owner::Owner;
use crate::dispatch::proxy::pages::first_sealed;
use crate::dispatch::proxy::progress::Progress;
use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::proxy::retries::Retries;
use crate::dispatch::proxy::window::{State, WindowEntry};
use crate::dispatch::{Need, SlotView, StateView};
use crate::planted::{Bug, planted};
use crate::types::{Outcome, ProxyId, Seq, SeqRange, SeqRanges, Timestamp, limits};

impl Queue {
    /// Makes the policy settlements that are due. Returns true if more are due at once.
    pub fn settle_unattended(
        &mut self,
        view: &impl StateView,
        index: &EventIndex,
        now: Timestamp,
    ) -> bool {
        if self.follow_ends()
            || !self.progress.fits(&self.definition.service)
            || self.key_order.needs_rebuild(&self.definition)
        {
            self.reorder(view);
        }
        self.follow_pages(view, index);
        let unfiltered = self.apply_filter(view, index);
        let unscanned = self.skip_superseded(view, index);
        self.end_given_back(view, index, now);
        let timeouts = self.expire_old(view, index, now) | self.expire_delayed(view, now);
        // Events that are about to be filtered, skipped or expired take no room.
        let is_shrinking = unfiltered || unscanned || timeouts;
        let excess = !is_shrinking && self.discard_excess(view, index, now);
        self.awaits_discards = index.discard_search.is_some()
            || (excess && self.discard_search.is_some())
            || (unfiltered && self.definition.service.max_events > 0);
        is_shrinking || excess || self.awaits_discards
    }

    /// Switches to the order of the current definition. Delivered events keep their state; all
    /// others are considered again.
    pub fn reorder(&mut self, view: &impl StateView) {
        let service = self.definition.service;
        self.restart_cursors();
        if planted(Bug::OrderDropsWindow) {
            self.forget_range(SeqRange { first: 0, last: Seq::MAX });
        }
        for slot in self.window.iter_mut() {
            if let Some(known) = view.slot(self.definition.channel, slot.seq) {
                slot.rank = rank(&service, &known);
            }
        }
        let ready = self.window.iter().filter(|slot| slot.state == State::Ready);
        let (retries, ready): (Vec<&WindowEntry>, _) =
            ready.partition(|slot| Retries::is_for(slot.attempts.failed, &service));
        let places = |slots: Vec<&WindowEntry>| slots.iter().map(|s| (s.rank, s.seq)).collect();
        (self.ready, self.retries.ready) = (places(ready), places(retries));
        self.rebuild_key_order(view);
    }

    /// Has all events considered again that are not delivered, being settled or waiting for their keys.
    pub fn restart_cursors(&mut self) {
        self.restart_progress();
        self.passed.forget_ranks();
        self.pages.restart();
    }

    /// Does that for the events in memory.
    pub fn restart_progress(&mut self) {
        // If such a settlement fails, the new cursor cannot tell that the event was delivered.
        for range in self.settling.iter() {
            self.had.insert_range(self.progress.passed(range));
        }
        let (service, start) = (&self.definition.service, self.definition.start_seq);
        self.progress = Progress::new(service, start, self.slice.search_steps());
    }

    /// Whether an event has ended for this proxy by its stop time or a timeout.
    pub fn has_ended(&self, slot: &SlotView, now: Timestamp) -> bool {
        if planted(Bug::ExpiredDelivered) {
            return false;
        }
        let service = &self.definition.service;
        let stopped = service.stop_time_supported && slot.stop > Timestamp(0) && slot.stop <= now;
        stopped || service.timeout_end(slot.accepted, slot.start).is_some_and(|end| end <= now)
    }

    /// Settles events by policy. Later events of their keys wait until that is committed, because
    /// another leader might still deliver these. Filtered events block no key.
    pub fn end(&mut self, view: &impl StateView, range: SeqRange, outcome: Outcome) {
        if outcome != Outcome::Filtered {
            self.block_keys(view, range, false);
        }
        self.settle_by_policy(range, outcome);
    }

    /// Expires the events whose stop time has come, except those in flight.
    pub fn stopped(&mut self, view: &impl StateView, events: &SeqRanges) {
        if self.definition.service.stop_time_supported {
            events.iter().for_each(|range| self.end_pending(view, range, Outcome::Expired));
        }
    }

    /// Releases the skipped events whose start time has come.
    pub fn started(&mut self, events: &SeqRanges) {
        for range in events.iter() {
            let passed = self.progress.passed(range);
            let idle = (passed.first..=passed.last).filter(|seq| {
                let settling = self.settling.contains(*seq);
                !settling && !self.window.holds(*seq) && !self.key_order.waits(*seq)
            });
            let idle: SeqRanges = idle.collect();
            idle.iter().for_each(|range| self.passed.release(range));
        }
    }

    /// Whether the proxy wants the event, by its type.
    pub fn wants(&self, index: &EventIndex, slot: &SlotView) -> bool {
        !self.definition.selects_by_type || index.interests.wants(Owner::Proxy(self.id), slot.kind)
    }

    /// Settles returned events that expired, were superseded or stopped matching the filter while they were in
    /// flight or being settled.
    fn end_given_back(&mut self, view: &impl StateView, index: &EventIndex, now: Timestamp) {
        for range in std::mem::take(&mut self.given_back).iter() {
            let (mut ended, mut from) = (SeqRanges::new(), Some(range.first));
            while let Some(seq) = from.and_then(|from| view.next_unsettled(self.id, from))
                && seq <= range.last
            {
                from = seq.checked_add(1);
                let place = self.window.get(seq).map(|slot| slot.state);
                let is_out = matches!(place, Some(State::InFlight { .. }));
                if is_out || self.settling.contains(seq) || self.is_excluded(seq) {
                    continue;
                }
                let Some(slot) = view.slot(self.definition.channel, seq) else {
                    // A sealed event is checked when its page is read, or by that page's times.
                    self.timed_out = self.timed_out.min(seq);
                    continue;
                };
                match self.wants(index, &slot) {
                    false if place.is_some() => self.filter_out(seq),
                    false => {}
                    true if self.must_skip(view, index, seq) => {
                        self.end_pending(view, SeqRange::one(seq), Outcome::Skipped);
                    }
                    true if self.has_ended(&slot, now) => ended.insert(seq),
                    // The proxy's timeout may have been raised.
                    true => self.timed_out = self.timed_out.min(seq),
                }
            }
            ended.iter().for_each(|range| self.end(view, range, Outcome::Expired));
        }
    }

    /// Settles by policy the events of a range that are pending, not in flight, and have passed the
    /// proxy's filter.
    pub fn end_pending(&mut self, view: &impl StateView, range: SeqRange, outcome: Outcome) {
        let range = SeqRange { last: range.last.min(self.watermark().saturating_sub(1)), ..range };
        let mut from = Some(range.first);
        while let Some(run) = from.and_then(|from| view.unsettled_from(self.id, from))
            && run.first <= range.last
        {
            let run = SeqRange { last: run.last.min(range.last), ..run };
            let mut ended = SeqRanges::from_iter([run]);
            let kept = self.window.range(run).filter(|s| matches!(s.state, State::InFlight { .. }));
            kept.for_each(|slot| ended.remove_range(SeqRange::one(slot.seq)));
            let leaving = self.leaving().flat_map(|leaving| leaving.overlap(run));
            leaving.for_each(|part| ended.remove_range(part));
            ended.iter().for_each(|range| self.end(view, range, outcome));
            from = run.last.checked_add(1);
        }
    }

    /// Expires events older than the proxy's timeout. Acceptance times rise with the sequence, so
    /// the search stops at the first event that is young enough. It leaves delayed events to [`Queue::expire_delayed`].
    fn expire_old(&mut self, view: &impl StateView, index: &EventIndex, now: Timestamp) -> bool {
        let timeout_ms = self.definition.service.timeout_ms;
        self.timeout_due = None;
        if timeout_ms == 0 {
            self.timed_out = self.definition.start_seq;
            self.passed_delayed.clear();
            return false;
        }
        for _ in 0..self.slice.steps {
            let next = view.next_unsettled(self.id, self.timed_out);
            let Some(seq) = next.filter(|seq| *seq < self.watermark()) else { return false };
            let channel = self.definition.channel;
            // The events that expire together, when the first of them was accepted, and the latest time from
            // which the timeout of one may count.
            let slot = view.slot(channel, seq);
            let delays = self.definition.service.start_time_supported;
            let (last, oldest, newest) = match (&slot, view.sealed_at(channel, seq)) {
                (Some(slot), _) => (seq, slot.accepted, slot.accepted),
                (None, Some(page)) if page.has_starts && delays => {
                    (page.range.last, page.first_accepted, now)
                }
                (None, Some(page)) => (page.range.last, page.first_accepted, page.last_accepted),
                (None, None) => return false,
            };
            let due = oldest.plus_millis(timeout_ms);
            if due > now {
                self.timeout_due = Some(due);
                return false;
            }
            if self.is_scanning_pages(index) && !self.type_filter.has_scanned(last) {
                return false;
            }
            // Only the records tell which of a page's events are old.
            if newest.plus_millis(timeout_ms) > now {
                self.pages.ask_for(seq, Need::Page);
                self.pages.awaits_timeouts = !index.pages.unreadable.contains(seq);
                return false;
            }
            let last = last.min(self.watermark() - 1);
            match slot.filter(|slot| delays && slot.start.plus_millis(timeout_ms) > now) {
                Some(slot) => {
                    self.passed_delayed.insert((slot.start, seq));
                }
                None => self.end_pending(view, SeqRange { first: seq, last }, Outcome::Expired),
            }
            self.timed_out = last + 1;
        }
        true
    }

    /// Expires the delayed events that [`Queue::expire_old`] has passed, once the timeout has run from their start.
    fn expire_delayed(&mut self, view: &impl StateView, now: Timestamp) -> bool {
        if self.passed_delayed.is_empty() {
            return false;
        }
        // Events that were cancelled long before their start must not pile up.
        if self.passed_delayed.len() as u64 > 2 * view.pending(self.id) {
            self.forget_settled_delayed(view);
        }
        let service = self.definition.service;
        for _ in 0..self.slice.steps {
            let Some(&(start, seq)) = self.passed_delayed.first() else { return false };
            // Their acceptance is long enough ago.
            if let Some(due) = service.timeout_end(Timestamp(0), start).filter(|due| *due > now) {
                self.timeout_due = Some(self.timeout_due.map_or(due, |other| other.min(due)));
                return false;
            }
            self.passed_delayed.pop_first();
            if seq >= self.timed_out || view.next_unsettled(self.id, seq) != Some(seq) {
                continue;
            }
            let slot = view.slot(self.definition.channel, seq);
            if !slot.is_some_and(|slot| self.has_ended(&slot, now)) {
                // It was sealed, or the proxy's settings have changed, so the search must judge it again.
                self.timed_out = seq;
                return true;
            }
            self.end_pending(view, SeqRange::one(seq), Outcome::Expired);
        }
        true
    }

    /// Removes the settled events from the next slice of `passed_delayed`.
    fn forget_settled_delayed(&mut self, view: &impl StateView) {
        let mut entries = self.passed_delayed.range(self.delayed_checked..).copied();
        let slice = Vec::from_iter(entries.by_ref().take(self.slice.steps));
        self.delayed_checked = entries.next().unwrap_or((Timestamp(0), 0));
        for entry in slice.iter().filter(|(_, seq)| !view.is_pending(self.id, *seq)) {
            self.passed_delayed.remove(entry);
        }
    }

    /// Discards events beyond the proxy's `max_events`. Those in flight do not count: they cannot be
    /// chosen, so every new event would go in their place.
    fn discard_excess(
        &mut self,
        view: &impl StateView,
        index: &EventIndex,
        now: Timestamp,
    ) -> bool {
        let service = self.definition.service;
        let since = self.pages.discards_wait_since.take().unwrap_or(now);
        let unfinished = self.discard_search.take();
        if service.max_events == 0 || index.claims_until.is_some() || self.is_scanning_pages(index)
        {
            return false;
        }
        let leaving = self.settling.count() + self.unwanted_at_most(view);
        let waiting = view.pending(self.id).saturating_sub(leaving + self.in_flight());
        let mut excess = waiting.saturating_sub(service.max_events);
        let mut end = self.watermark();
        let channel = self.definition.channel;
        if excess == 0 {
            return false;
        }
        self.pages.discards_wait_since =
            index.pages.delay_discards(view, (channel, &[self.id]), since);
        if self.pages.discards_wait_since.is_some() || self.pages.awaits_timeouts {
            return false;
        }
        if discard::needs_records(service.discard)
            && let Some(sealed) = first_sealed(view, (channel, self.id))
        {
            self.pages.ask_for(sealed, Need::Page);
            end = end.min(sealed);
            excess = excess.saturating_sub(view.next_seq(channel).unwrap_or(sealed) - sealed);
        }
        // Events that do not fit into `settling` are chosen again once it has room.
        let room = limits::SETTLING_RANGES_MAX.saturating_sub(self.settling.range_count());
        if excess == 0 || room == 0 {
            return false;
        }
        let candidates = ProxyBacklog { view, queue: self, end };
        let search = Search::new(service.discard, excess, view.next_seq(channel).unwrap_or(end));
        let chosen = search.run(unfinished, &candidates, index, self.slice.search_steps());
        chosen.events.iter().take(room).for_each(|range| self.end(view, range, Outcome::Discarded));
        if chosen.events.range_count() > room {
            return false;
        }
        self.discard_search = chosen.rest;
        chosen.has_more
    }
}

/// The events pending for one proxy.
struct ProxyBacklog<'a, F> {
    view: &'a F,
    queue: &'a Queue,
    /// Events from this sequence on are not evaluated or not in memory yet.
    end: Seq,
}

impl<F: StateView> DiscardCandidates for ProxyBacklog<'_, F> {
    fn first_from(&self, seq: Seq) -> Option<Seq> {
        self.view.next_unsettled(self.queue.id, seq).filter(|seq| *seq < self.end)
    }

    fn last_upto(&self, seq: Seq) -> Option<Seq> {
        self.view.last_unsettled(self.queue.id, seq.min(self.end.checked_sub(1)?))
    }

    fn slot(&self, seq: Seq) -> Option<SlotView> {
        self.view.slot(self.queue.definition.channel, seq)
    }

    fn timeout_ms(&self) -> u64 {
        self.queue.definition.service.timeout_ms
    }

    fn next_free(&self, seq: Seq) -> Seq {
        let mut inside = self.queue.window.next_not_out(seq);
        if planted(Bug::DiscardsInFlight) {
            inside = seq;
        }
        self.queue.leaving().map(|leaving| after(leaving, seq)).fold(inside, Seq::max)
    }
}

/// The events pending for any proxy of a channel.
pub(crate) struct ChannelBacklog<'a, F> {
    pub view: &'a F,
    /// With their soft state, if there is any.
    pub proxies: Vec<(ProxyId, Option<&'a Queue>)>,
    pub channel: crate::types::ChannelId,
    pub discarded: &'a SeqRanges,
    /// All filters have evaluated the events before this sequence.
    pub evaluated: Seq,
}

impl<F: StateView> DiscardCandidates for ChannelBacklog<'_, F> {
    fn first_from(&self, seq: Seq) -> Option<Seq> {
        let firsts = self.proxies.iter().filter_map(|(id, _)| self.view.next_unsettled(*id, seq));
        firsts.min().filter(|seq| *seq < self.evaluated)
    }

    fn last_upto(&self, seq: Seq) -> Option<Seq> {
        let seq = seq.min(self.evaluated.checked_sub(1)?);
        self.proxies.iter().filter_map(|(id, _)| self.view.last_unsettled(*id, seq)).max()
    }

    fn slot(&self, seq: Seq) -> Option<SlotView> {
        self.view.slot(self.channel, seq)
    }

    fn timeout_ms(&self) -> u64 {
        0
    }

    fn next_free(&self, seq: Seq) -> Seq {
        let queues = self.proxies.iter().filter_map(|(_, queue)| *queue);
        let inside = queues.map(|queue| queue.window.next_not_out(seq)).max();
        inside.unwrap_or(seq).max(after(self.discarded, seq))
    }
}

/// Returns `seq`, or if it is in the set, the sequence after its range.
fn after(set: &SeqRanges, seq: Seq) -> Seq {
    set.around(seq).map_or(seq, |range| range.last + 1)
}
