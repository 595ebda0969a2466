//! Channel-wide work of the dispatcher: keeping each channel's index current, firing start and stop
//! times, and discarding events from a channel whose queue is too long.

use std::collections::BTreeSet;

use super::index::EventIndex;
use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::owner::Owner;
use crate::dispatch::proxy::pages::first_sealed;
use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::settle::discard::{self, Search};
use crate::dispatch::settle::expiry::ChannelBacklog;
use crate::dispatch::{Need, PageRead, StateView};
use crate::types::{ChannelId, Outcome, ProxyId, Seq, SeqRange, SeqRanges, Timestamp, limits};

/// The next due time of each channel that has one.
#[derive(Debug, Default)]
pub(crate) struct ChannelTimers(BTreeSet<(Timestamp, ChannelId)>);

impl ChannelTimers {
    /// The earliest due time.
    pub fn next(&self) -> Option<Timestamp> {
        self.0.first().map(|(due, _)| *due)
    }

    fn set(&mut self, channel: ChannelId, old: Option<Timestamp>, new: Option<Timestamp>) {
        if old == new {
            return;
        }
        if let Some(old) = old {
            self.0.remove(&(old, channel));
        }
        if let Some(new) = new {
            self.0.insert((new, channel));
        }
    }

    fn pop(&mut self, now: Timestamp) -> Option<ChannelId> {
        let due = *self.0.first().filter(|(due, _)| *due <= now)?;
        self.0.remove(&due);
        Some(due.1)
    }
}

impl Dispatcher {
    /// Refreshes the channels whose replicated state changed, and fires the timers that are due.
    pub(crate) fn refresh(&mut self, view: &impl StateView, now: Timestamp) {
        if !std::mem::replace(&mut self.initialized, true) {
            self.stale.extend(view.channels());
        }
        for channel in std::mem::take(&mut self.stale) {
            self.refresh_channel(view, channel, now);
        }
        while let Some(channel) = self.channel_timers.pop(now) {
            self.fire_timers(view, channel, now);
        }
    }

    /// Refreshes a channel that changed before the driver reported it. Serving always uses the
    /// current state.
    pub(crate) fn refresh_if_stale(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        now: Timestamp,
    ) {
        let known = self.indexes.get(&channel);
        if known.is_none_or(|index| !index.is_current(view, channel)) {
            self.stale.insert(channel);
            self.refresh(view, now);
        }
    }

    fn refresh_channel(&mut self, view: &impl StateView, channel: ChannelId, now: Timestamp) {
        let Some(next) = view.next_seq(channel) else {
            self.wake_all(channel);
            if let Some(index) = self.indexes.remove(&channel) {
                self.channel_timers.set(channel, index.next_due(), None);
            }
            self.run_queue.forget_channel(channel);
            return;
        };
        let index = self.indexes.entry(channel).or_default();
        let due = index.next_due();
        let known_pages = index.pages.revision;
        let is_new = index.definitions.is_none();
        if !is_new && !index.knows_until(next) {
            self.replays.published(channel, now);
        }
        // New events bring their own steps, so that the slices keep up with any publisher.
        self.index_steps += index.extend(view, channel, now);
        let was_ready = index.is_ready();
        let have_pages_changed = index.pages.exist && index.pages.revision != known_pages;
        let definitions = view.definitions(channel);
        let known = index.definitions.replace(definitions);
        if known != Some(definitions) {
            index.pages.stop_checks.clear();
            if let Some(proxies) = known.and_then(|known| view.redefined_proxies(channel, known)) {
                self.define_proxies(view, channel, &proxies, next);
                proxies.into_iter().for_each(|id| self.run_queue.wake(Owner::Proxy(id)));
            } else {
                let mut proxies = view.proxies(channel);
                let selective = index.interests.proxies().chain(index.filters.proxies());
                proxies.extend(selective.filter(|id| view.proxy(*id).is_none()));
                self.run_queue.set_policy(channel, view.scheduling(channel));
                self.define_proxies(view, channel, &proxies, next);
                self.wake_all(channel);
            }
        }
        if have_pages_changed {
            self.wake_all(channel);
        }
        self.notify_filters(view, channel, next, now);
        for id in view.skipping_proxies(channel) {
            if self.queue(view, id).is_ok() {
                self.run_queue.wake(Owner::Proxy(id));
            }
        }
        if self.indexes.get(&channel).is_some_and(|index| !index.filters.is_empty()) {
            self.filter_work.wake(channel);
        }
        let Some(index) = self.indexes.get_mut(&channel) else { return };
        // A small backlog need not wait for a turn.
        if is_new || was_ready {
            index.complete(view, channel, &mut self.index_steps);
        }
        if index.has_work() {
            self.unfinished_indexes.insert(channel);
        }
        self.channel_timers.set(channel, due, index.next_due());
        self.discard_overflow(view, channel, now);
    }

    /// Spends the steps that are left on the indexes that have work, which take turns.
    pub(crate) fn continue_indexes(&mut self, view: &impl StateView, now: Timestamp) {
        while self.index_steps > 0
            && let Some(channel) = self.unfinished_indexes.pop()
        {
            self.refresh_if_stale(view, channel, now);
            let Some(index) = self.indexes.get_mut(&channel) else { continue };
            self.channel_timers.set(channel, index.next_due(), None);
            index.complete(view, channel, &mut self.index_steps);
            if index.is_ready() {
                let unreported = index.clean(view, channel, now, &mut self.index_steps);
                self.start_for_subscribers(channel, &unreported);
            }
            self.fire_timers(view, channel, now);
        }
    }

    /// Refreshes a channel for a report, which needs all its delayed events. A caller that can wait avoids a long
    /// step: see [`Dispatcher::is_building_indexes`].
    pub(crate) fn refresh_for_report(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        now: Timestamp,
    ) {
        self.refresh_if_stale(view, channel, now);
        if let Some(index) = self.indexes.get_mut(&channel).filter(|index| index.is_being_built()) {
            self.channel_timers.set(channel, index.next_due(), None);
            let mut unlimited = usize::MAX;
            index.complete(view, channel, &mut unlimited);
            self.fire_timers(view, channel, now);
        }
    }

    /// Whether further polls are needed before all events of earlier tenures are indexed.
    pub fn is_building_indexes(&self) -> bool {
        let is_being_built = || self.indexes.values().any(EventIndex::is_being_built);
        !self.initialized || (!self.unfinished_indexes.is_empty() && is_being_built())
    }

    /// Reads the definitions of these proxies, some of which may be gone. `next` is the channel's next
    /// sequence.
    fn define_proxies(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        proxies: &[ProxyId],
        next: Seq,
    ) {
        let Some(index) = self.indexes.get_mut(&channel) else { return };
        index.cover(view, proxies);
        let (changed, notified) =
            (index.interests.define(view, channel, proxies), index.notified());
        self.start_unattended_proxies(view, proxies);
        for id in changed {
            if let Some(queue) = self.queues.get_mut(&id) {
                queue.restart_filter(if notified == 0 { next } else { notified });
            }
        }
        self.define_filters(view, channel, proxies);
        // A seek brings back events whose timers have fired already, and so does the removal of a filter.
        let Some(index) = self.indexes.get_mut(&channel) else { return };
        let Some(first) = proxies.iter().filter_map(|id| view.next_unsettled(*id, 0)).min() else {
            return;
        };
        let ended = index.ended().within(SeqRange { first, last: Seq::MAX });
        if ended.count() > self.slice.steps as u64 {
            index.stop_again(&ended);
        } else {
            self.expire(view, channel, proxies, &ended);
        }
    }

    /// A policy settlement of this proxy was lost, so its channel must choose its discards again.
    pub(crate) fn reset_discards(&mut self, proxy: ProxyId) {
        let Some(queue) = self.queues.get(&proxy) else { return };
        let channel = queue.definition.channel;
        if let Some(index) = self.indexes.get_mut(&channel) {
            index.discarded = SeqRanges::new();
            self.stale.insert(channel);
        }
    }

    /// Notifies proxies with a type filter of the new events that match, and schedules the rest to
    /// be settled as `filtered`.
    fn notify_filters(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        next: Seq,
        now: Timestamp,
    ) {
        let Some(index) = self.indexes.get_mut(&channel) else { return };
        let Some(unnotified) = index.unnotified(next) else { return };
        for (stretch, kind) in index.interests.register_types(view, channel, unnotified) {
            for owner in index.interests.wanted_by(kind) {
                if let Owner::Proxy(id) = owner
                    && let Some(queue) = self.queues.get_mut(&id)
                {
                    queue.want(stretch);
                    // Otherwise the proxy has no work until the `filtered` settlements are due.
                    if !queue.attached.is_empty() || queue.definition.service.acts_alone() {
                        self.run_queue.wake(owner);
                    }
                }
            }
        }
        match view.is_scarce(channel) {
            true => self.flush_filtered(channel),
            false => index.flush_filtered_at(now.plus_millis(limits::FILTER_PAUSE_MS)),
        }
    }

    /// Calls [`Dispatcher::flush_filtered`] at `due` at the latest.
    pub(crate) fn flush_filtered_at(&mut self, channel: ChannelId, due: Timestamp) {
        let Some(index) = self.indexes.get_mut(&channel) else { return };
        let before = index.next_due();
        index.flush_filtered_at(due);
        self.channel_timers.set(channel, before, index.next_due());
    }

    /// Makes the channel's proxies propose their `filtered` settlements now.
    pub(crate) fn flush_filtered(&mut self, channel: ChannelId) {
        let Some(index) = self.indexes.get(&channel) else { return };
        for id in index.filters.proxies() {
            if let Some(filter) = self.queues.get_mut(&id).and_then(|q| q.filter.as_mut()) {
                filter.request_report();
                self.run_queue.wake(Owner::Proxy(id));
            }
        }
        for id in index.interests.proxies() {
            if let Some(queue) = self.queues.get_mut(&id) {
                queue.type_filter.request_flush();
                self.run_queue.wake(Owner::Proxy(id));
            }
        }
    }

    /// Creates the soft state of proxies that have work even without a consumer.
    fn start_unattended_proxies(&mut self, view: &impl StateView, proxies: &[ProxyId]) {
        for &id in proxies {
            let acts = view.proxy(id).is_some_and(|proxy| proxy.acts_alone());
            if acts && self.queue(view, id).is_ok() {
                self.run_queue.wake(Owner::Proxy(id));
            }
        }
    }

    fn fire_timers(&mut self, view: &impl StateView, channel: ChannelId, now: Timestamp) {
        let Some(index) = self.indexes.get_mut(&channel) else { return };
        let (started, stopped) = index.take_due(now, &mut self.index_steps);
        if index.has_work() {
            self.unfinished_indexes.insert(channel);
        }
        let filter_due = index.take_filter_due(now);
        let claims_ended = index.claims_until.take_if(|until| *until <= now).is_some();
        self.channel_timers.set(channel, None, index.next_due());
        if claims_ended {
            self.wake_all(channel);
        }
        let Some(index) = self.indexes.get(&channel) else { return };
        if filter_due {
            for owner in index.filters.owners() {
                if let Owner::Volatile(consumer) = owner
                    && let Some(filter) =
                        self.cursors.get_mut(&consumer).and_then(|c| c.filter.as_mut())
                {
                    filter.request_report();
                    self.run_queue.wake(owner);
                }
            }
            self.filter_work.wake(channel);
            self.flush_filtered(channel);
        }
        if claims_ended || !stopped.is_empty() {
            self.expire(view, channel, &view.proxies(channel), &stopped);
            self.discard_overflow(view, channel, now);
        }
        if started.is_empty() {
            return;
        }
        self.start_for_subscribers(channel, &started);
        for id in view.proxies(channel) {
            if let Some(queue) = self.queues.get_mut(&id) {
                queue.started(&started);
                self.run_queue.wake(Owner::Proxy(id));
            }
        }
    }

    /// Ends the events whose stop time has passed for these proxies. Returns whether any of them waits for one.
    pub(crate) fn expire(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        proxies: &[ProxyId],
        stopped: &SeqRanges,
    ) -> bool {
        let mut is_awaited = false;
        for &id in proxies.iter().filter(|_| !stopped.is_empty()) {
            let honours = view.proxy(id).is_some_and(|proxy| proxy.service.stop_time_supported);
            if honours
                && self.waits_for_any(view, id, stopped)
                && self.queue(view, id).is_ok()
                && let Some((queue, index)) =
                    self.queues.get_mut(&id).zip(self.indexes.get(&channel))
            {
                is_awaited = true;
                let wanted = queue.keep_wanted(view, index, stopped);
                queue.stopped(view, &wanted);
                self.run_queue.wake(Owner::Proxy(id));
            }
        }
        is_awaited
    }

    /// Applies all type filters, so that unwanted events end as `filtered`, not discarded. Returns true if there
    /// are more to scan.
    fn apply_filters(&mut self, view: &impl StateView, channel: ChannelId) -> bool {
        let Some(index) = self.indexes.get(&channel) else { return false };
        let mut has_more = false;
        for id in index.interests.proxies() {
            if let Some(queue) = self.queues.get_mut(&id) {
                has_more |= queue.apply_filter(view, index);
            }
        }
        has_more
    }

    fn waits_for_any(&self, view: &impl StateView, id: ProxyId, events: &SeqRanges) -> bool {
        let any = |range: SeqRange| {
            view.next_unsettled(id, range.first).is_some_and(|seq| seq <= range.last)
        };
        view.pending(id) > 0 && events.iter().any(any)
    }

    /// Defers a channel's discards and skips at the start of a tenure, if its pending events may be in flight.
    /// Young leases have no record, so only their claims tell.
    pub(crate) fn defer_discards(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        now: Timestamp,
    ) {
        let may_drop = |id: ProxyId| {
            view.overflow(channel).is_some()
                || view.keeps_latest(channel)
                || view.obsolete(id).is_some()
                || view.proxy(id).is_some_and(|proxy| proxy.service.max_events > 0)
        };
        if view.proxies(channel).into_iter().any(|id| view.pending(id) > 0 && may_drop(id)) {
            let index = self.indexes.entry(channel).or_default();
            let before = index.next_due();
            index.claims_until = Some(now.plus_millis(limits::CLAIM_WAIT_MS));
            self.channel_timers.set(channel, before, index.next_due());
        }
    }

    /// Discards events when too many wait in a channel that does not refuse new ones instead. An event
    /// that is in flight at any proxy does not count, nor does one that has expired.
    fn discard_overflow(&mut self, view: &impl StateView, channel: ChannelId, now: Timestamp) {
        let Some(index) = self.indexes.get_mut(&channel) else { return };
        if !index.is_ready() && view.overflow(channel).is_some() {
            self.stale.insert(channel);
            return;
        }
        // The timers call this again.
        if index.claims_until.is_some() || index.has_stops_due(now) {
            self.stale.extend(index.discard_search.map(|_| channel));
            return;
        }
        let since = index.pages.discards_wait_since.take().unwrap_or(now);
        let unfinished = index.discard_search.take();
        let Some((excess, policy)) = view.overflow(channel).filter(|(excess, _)| *excess > 0)
        else {
            index.discarded = SeqRanges::new();
            return;
        };
        let proxies = view.proxies(channel);
        index.pages.discards_wait_since =
            index.pages.delay_discards(view, (channel, &proxies), since);
        if index.pages.discards_wait_since.is_some() {
            return;
        }
        let has_patterns = !index.interests.is_empty();
        // Events that a filter has not evaluated may turn out to need no room.
        let mut evaluated = view.next_seq(channel).unwrap_or_default();
        let end = evaluated;
        for id in index.filters.proxies().collect::<Vec<_>>() {
            let Some(queue) = self.queues.get_mut(&id) else { continue };
            queue.take_filter_results(view, index);
            evaluated = evaluated.min(view.next_unsettled(id, queue.watermark()).unwrap_or(end));
        }
        if index.pages.exist && discard::needs_records(policy) {
            let sealed = proxies.iter().filter_map(|id| first_sealed(view, (channel, *id)));
            if let Some(seq) = sealed.min() {
                self.page_reads.push(PageRead { channel, seq, need: Need::Page });
                evaluated = evaluated.min(seq);
            }
        }
        let excess = excess.saturating_sub(end - evaluated);
        let earlier = std::mem::take(&mut index.discarded);
        for id in proxies.iter().filter(|_| !earlier.is_empty()) {
            index.discarded.insert_all(&view.unsettled_among(*id, &earlier));
        }
        // Each call visits them all. Their commit calls this again.
        if index.discarded.range_count() >= limits::UNCONFIRMED_RANGES_MAX {
            return;
        }
        let discarded = index.discarded.count();
        if has_patterns {
            if self.apply_filters(view, channel) {
                self.stale.insert(channel);
                return;
            }
            let mut queues = proxies.iter().filter_map(|id| self.queues.get(id));
            if queues.any(|queue| queue.is_scanning_pages(&self.indexes[&channel])) {
                return;
            }
        }
        let leaving = discarded.max(self.count_settling(view, &proxies));
        let count = excess.saturating_sub(leaving + self.count_in_flight_at_any(&proxies));
        let index = &self.indexes[&channel];
        let candidates = ChannelBacklog {
            view,
            proxies: proxies.iter().map(|id| (*id, self.queues.get(id))).collect(),
            channel,
            discarded: &index.discarded,
            evaluated,
        };
        let search = Search::new(policy, count, end);
        let chosen = search.run(unfinished, &candidates, index, self.slice.search_steps());
        for id in proxies {
            let Ok(queue) = self.queue(view, id) else { continue };
            for range in chosen.events.iter() {
                queue.end_pending(view, range, Outcome::Discarded);
            }
            self.run_queue.wake(Owner::Proxy(id));
        }
        if let Some(index) = self.indexes.get_mut(&channel) {
            index.discarded.insert_all(&chosen.events);
            index.discard_search = chosen.rest;
        }
        if chosen.has_more {
            self.stale.insert(channel);
        }
    }

    /// Whether a proxy may be about to discard, expire or filter by type an event before `end`.
    pub fn is_dropping(&self, proxy: ProxyId, end: Seq) -> bool {
        let Some(queue) = self.queues.get(&proxy) else { return false };
        let channel = queue.definition.channel;
        let settles_by_policy = queue.proposals.has_policy_outcome()
            || queue.proposals.pause.until().is_some()
            || queue.unproposed.filtered_ranges() > 0;
        (settles_by_policy && queue.settling.first().is_some_and(|seq| seq < end))
            || self.run_queue.waits(channel, Owner::Proxy(proxy))
            || self.awaits_claims(channel)
            || self.indexes.get(&channel).is_some_and(|index| !index.is_ready())
    }

    /// How many events are in flight at any of these proxies.
    fn count_in_flight_at_any(&self, proxies: &[ProxyId]) -> u64 {
        let slots = proxies
            .iter()
            .filter_map(|id| self.queues.get(id))
            .flat_map(|queue| queue.window.iter());
        let mut seqs: Vec<Seq> =
            slots.filter(|slot| slot.state.is_in_flight()).map(|slot| slot.seq).collect();
        seqs.sort();
        seqs.dedup();
        seqs.len() as u64
    }

    /// How many events are pending only until settlements already made are applied.
    fn count_settling(&self, view: &impl StateView, proxies: &[ProxyId]) -> u64 {
        let mut settling = SeqRanges::new();
        let queues = proxies.iter().filter_map(|id| self.queues.get(id));
        queues.flat_map(Queue::leaving).for_each(|leaving| settling.insert_all(leaving));
        let (mut waited, mut stays) = (SeqRanges::new(), SeqRanges::new());
        for id in proxies {
            let mut own = view.unsettled_among(*id, &settling);
            waited.insert_all(&own);
            let leaving = self.queues.get(id).into_iter().flat_map(Queue::leaving);
            leaving.for_each(|leaving| own.remove_all(leaving));
            stays.insert_all(&own);
        }
        waited.count() - stays.count()
    }
}
