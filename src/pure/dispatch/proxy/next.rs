//! Finds a durable proxy's next event: a redelivery, one that waits in its key's set, or an *unread*
//! one, which is ahead of the cursors or among the passed events.

use std::cell::Cell;

use super::attempts::Attempts;
use super::place_set::Place;
use super::progress::Scope;
use super::queue::Queue;
use super::serve::DispatchContext;
use super::window::{State, WindowEntry};
use crate::dispatch::StateView;
use crate::dispatch::channel::index::Rank;
use crate::planted::{Bug, planted};
use crate::types::{Lease, OrderKey, Seq, SeqRange};

/// The next event in order, not yet checked for being deliverable.
#[derive(Default)]
pub(super) struct Next {
    pub seq: Seq,
    pub rank: Rank,
    /// Number of its latest delivery, if it is or was in the window; otherwise 0.
    pub delivered: u32,
    /// Its latest delivery, if that was in an earlier tenure and has a record.
    pub earlier: Option<Lease>,
    /// See [`WindowEntry::has_record`].
    pub has_record: bool,
    pub attempts: Attempts,
    /// It is known that its key lets it go.
    pub is_admitted: bool,
}

/// Where an event outside the window was found.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Passed,
    Cursor,
    /// The cursor of a sealed page with ranks.
    Page,
    /// Such a page that has to be read. None of its events comes before this place.
    UnreadPage,
    Key(OrderKey),
}

impl Queue {
    /// Takes the first event in order, whether a redelivery or a new one. It stays if it is not before `end`.
    pub(super) fn next<F: StateView>(
        &mut self,
        context: &DispatchContext<F>,
        end: Option<Seq>,
    ) -> Option<Next> {
        if self.key_order.rests.is_full() {
            return None;
        }
        let service = self.definition.service;
        let scope = self.scope(context, &service);
        let end = end.map_or(scope.end, |end| end.min(scope.end));
        let new = self.may_grow().then(|| self.first_outside_window(context.view, scope)).flatten();
        if self.progress.is_interrupted() {
            return None;
        }
        let ready = self.ready.first().copied();
        // By its sequence, a redelivery would wait for the backlog that it has overtaken.
        let is_fair = self.key_order.rules.is_fair;
        let rival = new.map(|((rank, seq), _)| (rank, if is_fair { Seq::MAX } else { seq }));
        let first = ready.into_iter().chain(rival).min();
        let is_ready = first == ready;
        let chosen = if is_ready { ready } else { new.map(|(place, _)| place) };
        // After a change of the filter, even an event that was delivered must pass again.
        let first = first.filter(|_| chosen.is_some_and(|(_, seq)| seq < end));
        let new = first.and(new).filter(|_| !is_ready);
        if let Some((place, Source::UnreadPage)) = new {
            self.stall_at_unread_page(place);
            return None;
        }
        let had_turn = self.retries.had_turn;
        let retry = self.retries.take(first, end);
        if let Some((_, seq)) = retry.or(first.filter(|_| is_ready)) {
            return self.take_ready(seq);
        }
        let (place, source) = new?;
        if self.reads_left == 0 && !matches!(source, Source::Key(_)) {
            return None;
        }
        if self.awaits_page(context.view, context.index, place.1, source) {
            // The event keeps its turn.
            self.retries.had_turn = had_turn;
            return None;
        }
        Some(self.take_new(place, source))
    }

    /// Takes the event that follows those of an ordered key which a pull has just got.
    pub(super) fn next_of_batch<F: StateView>(
        &mut self,
        context: &DispatchContext<F>,
        key: OrderKey,
    ) -> Option<Next> {
        if key.is_none() || self.key_order.reached_limit(key).is_some() {
            return None;
        }
        let mut rests = self.rest_end(key).is_some();
        if planted(Bug::BatchIgnoresRest) {
            rests = false;
        }
        if rests {
            return None;
        }
        let service = self.definition.service;
        let scope = self.scope(context, &service);
        if let Some(seq) = self.key_order.after_batch(key) {
            let entry = self.window.get(seq)?;
            if entry.state != State::Ready
                || seq >= scope.end
                || self.is_suspect(seq, entry.attempts.failed)
            {
                return None;
            }
            return self.take_ready(seq).map(|next| Next { is_admitted: true, ..next });
        }
        let unread = self.read_ahead(context.view, scope);
        let is_pending = |seq| context.view.is_pending(scope.proxy, seq);
        let place = self.key_order.first_of(key, is_pending, &mut self.progress.steps_left)?;
        let is_next =
            unread.is_none_or(|(other, _)| place < other) && !self.progress.is_interrupted();
        (is_next
            && self.may_grow()
            && !self.awaits_page(context.view, context.index, place.1, Source::Key(key)))
        .then(|| self.take_new(place, Source::Key(key)))
    }

    /// Lets a fair proxy read ahead also while its consumers are busy.
    pub(super) fn find_keys<F: StateView>(&mut self, context: &DispatchContext<F>) {
        let service = self.definition.service;
        let scope = self.scope(context, &service);
        self.progress.count_arrivals(context.view, scope);
        self.read_ahead(context.view, scope);
    }

    /// Whether an unread event may move into its key's set.
    pub(super) fn may_read_ahead(&self, seq: Seq) -> bool {
        seq < self.watermark()
            && self.key_order.may_read_ahead()
            && !self.key_order.outstanding.contains_key(&seq)
    }

    /// Moves unread events into their keys' sets, within the limits. Returns the first that is left.
    fn read_ahead(&mut self, view: &impl StateView, scope: Scope) -> Option<(Place, Source)> {
        loop {
            let (place @ (_, seq), source) = self.first_unread(view, scope)?;
            let may_wait = self.reads_left > 0 && self.may_read_ahead(seq);
            let key = may_wait.then(|| self.key_or_ask(view, seq, source)).flatten();
            let Some(key) = key else { return Some((place, source)) };
            let next = self.take_new(place, source);
            self.wait_for_key(place, key, next.delivered > 0);
        }
    }

    fn first_outside_window(
        &mut self,
        view: &impl StateView,
        scope: Scope,
    ) -> Option<(Place, Source)> {
        let is_fair = self.key_order.rules.is_fair;
        let unread =
            if is_fair { self.read_ahead(view, scope) } else { self.first_unread(view, scope) };
        let stops_reading =
            |seq: Seq| seq < scope.end && self.key_order.outstanding.contains_key(&seq);
        if self.key_order.waiting() == 0
            || (is_fair && unread.is_some_and(|((_, seq), _)| stops_reading(seq)))
        {
            return unread;
        }
        let is_pending = |seq| view.is_pending(scope.proxy, seq);
        let waiting = self.key_order.first(is_pending, &mut self.progress.steps_left);
        unread.into_iter().chain(waiting.map(|(place, key)| (place, Source::Key(key)))).min()
    }

    fn first_unread(&mut self, view: &impl StateView, scope: Scope) -> Option<(Place, Source)> {
        let passed = self.next_passed(view, scope).map(|place| (place, Source::Passed));
        if passed.is_some_and(|((_, seq), _)| self.progress.is_past(seq)) {
            return passed;
        }
        let scope = Scope { end: scope.end.min(self.ends.farthest), ..scope };
        let fresh = self.next_new(view, scope).map(|place| (place, Source::Cursor));
        if self.progress.is_interrupted() {
            return None;
        }
        passed.into_iter().chain(fresh).chain(self.first_in_pages(view, scope)).min()
    }

    fn take_ready(&mut self, seq: Seq) -> Option<Next> {
        let next = self.after(self.window.get(seq)?);
        self.ready.remove(&(next.rank, seq));
        self.retries.ready.remove(&(next.rank, seq));
        Some(next)
    }

    /// The delivery that follows the one of this entry.
    pub(super) fn after(&self, entry: &WindowEntry) -> Next {
        let WindowEntry { seq, rank, delivery: delivered, attempts, has_record, .. } = *entry;
        let earlier = Some(entry.lease()).filter(|lease| lease.tenure < self.tenure);
        Next { seq, rank, delivered, earlier, has_record, attempts, is_admitted: false }
    }

    fn take_new(&mut self, (rank, seq): Place, source: Source) -> Next {
        let delivered = u32::from(self.was_delivered(seq));
        match source {
            Source::Passed => {
                self.passed.remove(SeqRange::one(seq));
                self.key_order.forget(SeqRange::one(seq));
            }
            Source::Cursor => self.progress.pass(seq),
            Source::Page | Source::UnreadPage => self.pages.ranked.pass(seq),
            Source::Key(key) => self.key_order.pop(key),
        }
        let is_admitted = matches!(source, Source::Key(_));
        Next { seq, rank, delivered, is_admitted, ..Next::default() }
    }

    /// The first of the passed events. Those found to be settled release their keys.
    fn next_passed(&mut self, view: &impl StateView, scope: Scope) -> Option<(Rank, Seq)> {
        loop {
            let first = self.passed.first(view, scope, &mut self.progress.steps_left);
            let settled = self.passed.take_settled();
            if settled.is_empty() && self.passed.of_unknown_rank.is_empty() {
                return first;
            }
            for seq in std::mem::take(&mut self.passed.of_unknown_rank) {
                if self.passed.was_delivered(seq) {
                    self.had.insert(seq);
                }
                self.passed.remove(SeqRange::one(seq));
                self.pages.ranked.rewind(seq);
            }
            settled.iter().for_each(|range| self.release_keys(range));
        }
    }

    /// The next event not delivered in this tenure. Its settlement may be on the way already, when
    /// a consumer repeats acks after a failover.
    fn next_new(&mut self, view: &impl StateView, scope: Scope) -> Option<(Rank, Seq)> {
        if self.key_order.is_full() {
            return None;
        }
        let (settling, window, passed) = (&self.settling, &self.window, &self.passed);
        let key_order = &self.key_order;
        let ranked = &self.pages.ranked;
        let excluded = self.filter.as_ref().map(|filter| &filter.excluded);
        // Ordered keys cannot pass events whose keys are unknown.
        let unreadable = Some(&scope.index.pages.unreadable);
        let unreadable = unreadable.filter(|pages| !pages.is_empty() && !scope.service.by_key);
        let tenure = self.tenure.0;
        let near = Cell::new(self.near_settling);
        let skip = |seq: Seq| {
            let mut at = near.get();
            let range = settling.next_near(seq, &mut at);
            near.set(at);
            if let Some(range) = range.filter(|range| range.first <= seq) {
                return Some(range.last + 1);
            }
            if let Some(range) = excluded.and_then(|excluded| excluded.around(seq)) {
                return Some(range.last + 1);
            }
            if let Some(range) = unreadable.and_then(|pages| pages.around(seq)) {
                return Some(range.last + 1);
            }
            if let Some(range) = ranked.around(seq) {
                return Some(range.last + 1);
            }
            if planted(Bug::InFlightSkipped)
                && view.slot(scope.channel, seq).is_some_and(|s| s.key.index < tenure)
            {
                return Some(seq + 1);
            }
            let known = window.holds(seq) || passed.contains(seq) || key_order.waits(seq);
            known.then_some(seq + 1)
        };
        let next = self.progress.next(view, scope, skip);
        self.near_settling = near.get();
        next
    }
}
