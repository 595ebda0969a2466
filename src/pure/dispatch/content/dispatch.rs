//! The dispatcher's part in filtering: follows definitions, hands out jobs within their limit, and
//! wakes the owners of results.

use std::collections::BTreeMap;

use super::channel::ChannelFilters;
use super::job::{FilterAction, FilterJobResult, JobKind};
use crate::dispatch::fanout::Cursor;
use crate::dispatch::owner::Owner;
use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::{ConsumerKey, Dispatcher, Need, PageRead, Pull, StateView};
use crate::fairness::RoundRobin;
use crate::filter::Selector;
use crate::types::{ChannelId, FilterErrors, ProxyId, Rejection, Seq, Timestamp, limits};

/// The filter work of all channels.
#[derive(Debug, Default)]
pub struct FilterWork {
    /// For each kind of job, the channels that may have one.
    waiting: [RoundRobin<ChannelId>; 2],
    /// For each kind of job, how many are running.
    running: [usize; 2],
    pulls: Vec<HeldPull>,
    actions: Vec<FilterAction>,
}

/// A pull whose deadline is put off until the events accepted before it are evaluated.
#[derive(Debug)]
struct HeldPull {
    consumer: ConsumerKey,
    request: u64,
    deadline: Timestamp,
    /// The end of the channel when the pull arrived.
    end: Seq,
}

impl FilterWork {
    /// Notes that a channel may have a job.
    pub fn wake(&mut self, channel: ChannelId) {
        self.waiting.iter_mut().for_each(|waiting| waiting.insert(channel));
    }

    /// Reports a proxy's results if they are due, and tells its channel what the proxy waits for.
    pub fn after_turn(
        &mut self,
        view: &impl StateView,
        queue: &mut Queue,
        filters: &mut ChannelFilters,
        now: Timestamp,
    ) {
        let (proxy, report) = (queue.id, queue.report_filter(view, now));
        self.actions.extend(report.map(|report| FilterAction::Report { proxy, report }));
        let Some(filter) = &queue.filter else { return };
        if filter.awaits_barrier() {
            filters.watch(Owner::Proxy(proxy));
        }
        let is_blocked = filter.is_full() || queue.definition.awaits_letter_room;
        if filters.set_blocked(Owner::Proxy(proxy), is_blocked) {
            self.wake(queue.definition.channel);
        }
    }

    /// The same for a plain subscriber. `may_plan`: its filter may be given a job now. Returns
    /// true if the subscriber is told of errors.
    pub(in crate::dispatch) fn after_subscriber_turn(
        &mut self,
        view: &impl StateView,
        cursor: &mut Cursor,
        filters: &mut ChannelFilters,
        may_plan: bool,
    ) -> bool {
        let consumer = cursor.consumer;
        let errors = cursor.filter.as_mut().and_then(|filter| filter.report());
        let has_errors = errors.is_some();
        self.actions.extend(errors.map(|errors| FilterAction::Failed { consumer, errors }));
        let (owner, is_at_end) = (Owner::Volatile(consumer), cursor.is_at_end(view));
        if cursor.awaits_evaluation() && !(is_at_end && filters.make_idle(owner)) {
            filters.watch(owner);
        }
        if may_plan {
            self.wake(cursor.channel);
        }
        has_errors
    }

    /// The next channel that may start a job of this kind.
    fn next(&mut self, kind: JobKind) -> Option<ChannelId> {
        let has_room = self.running[kind as usize] < limits::FILTER_JOBS_MAX;
        has_room.then(|| self.waiting[kind as usize].pop()).flatten()
    }
}

impl Dispatcher {
    /// Takes the filter actions of the last poll. Carry them out before its other actions.
    pub fn take_filter_actions(&mut self) -> Vec<FilterAction> {
        std::mem::take(&mut self.filter_work.actions)
    }

    /// Takes in the result of a job.
    pub fn evaluated(&mut self, view: &impl StateView, result: FilterJobResult, now: Timestamp) {
        let (channel, running) = (result.channel, &mut self.filter_work.running);
        running[result.kind as usize] = running[result.kind as usize].saturating_sub(1);
        let Some(index) = self.indexes.get_mut(&channel) else { return };
        let woken = index.filters.finish(view, result, now);
        self.wake_filtered(view, channel, woken, now);
    }

    /// Notes the outcome of a [`FilterAction::Report`] of this filter revision.
    pub fn reported(&mut self, proxy: ProxyId, revision: u64, applied: bool, now: Timestamp) {
        let filter = self.queues.get_mut(&proxy).and_then(|queue| queue.filter.as_mut());
        if let Some(filter) = filter.filter(|filter| filter.revision == revision) {
            filter.reported(applied, now);
            self.run_queue.wake(Owner::Proxy(proxy));
        }
    }

    /// The filter errors of plain subscribers in this tenure, for the channels that had any, or for `only`.
    pub fn subscriber_filter_errors(
        &self,
        only: Option<ChannelId>,
    ) -> BTreeMap<ChannelId, FilterErrors> {
        let asked = only.map_or_else(|| self.indexes.range(..), |id| self.indexes.range(id..=id));
        let all = asked.map(|(id, index)| (*id, &index.filters.subscriber_errors));
        all.filter(|(_, errors)| errors.count > 0).map(|(id, e)| (id, e.clone())).collect()
    }

    /// A name that the proxy's filter needs, and has not found in the many events that it has judged in this
    /// tenure. Whoever has set `on_filter_error` expects that.
    pub(crate) fn lacking_name(&self, view: &impl StateView, proxy: ProxyId) -> Option<&str> {
        let filters = &self.indexes.get(&view.proxy(proxy)?.channel)?.filters;
        filters.lacking_name(Owner::Proxy(proxy)).filter(|_| !view.chooses_on_filter_error(proxy))
    }

    /// Whether the proxy's present filter has failed in this tenure for an event, which is discarded because its
    /// channel has no dead letters. Whoever has set `on_filter_error` expects that.
    pub(crate) fn filter_discards(&self, view: &impl StateView, proxy: ProxyId) -> bool {
        self.queues.get(&proxy).is_some_and(|queue| {
            queue.filter.as_ref().is_some_and(|filter| filter.has_given_up)
                && !view.has_dead_letters(queue.definition.channel)
                && !view.chooses_on_filter_error(proxy)
        })
    }

    /// Like [`Dispatcher::pull`]. The request does not end empty before its page is loaded and a
    /// filter has evaluated the events accepted so far, for up to [`limits::FILTER_PULL_WAIT_MS`].
    pub fn pull_evaluated(
        &mut self,
        view: &impl StateView,
        consumer: ConsumerKey,
        pull: Pull,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let latest = now.plus_millis(limits::FILTER_PULL_WAIT_MS);
        let origin = self.consumers.origin(consumer).filter(|origin| match origin.proxy {
            _ if view.sealed_from(origin.channel, 0).is_some() => true,
            Some(proxy) => view.filter(proxy).is_some(),
            None => self.cursors.get(&consumer).is_some_and(|cursor| cursor.filter.is_some()),
        });
        let end = origin.and_then(|origin| view.next_seq(origin.channel));
        let Some(end) = end.filter(|_| pull.deadline < latest) else {
            return self.pull(consumer, pull);
        };
        self.pull(consumer, Pull { deadline: latest, ..pull })?;
        let Pull { request, deadline, .. } = pull;
        self.filter_work.pulls.push(HeldPull { consumer, request, deadline, end });
        Ok(())
    }

    /// Gives held pulls their own deadline back once their events are evaluated.
    pub(crate) fn release_pulls(&mut self) {
        for pull in std::mem::take(&mut self.filter_work.pulls) {
            let origin = self.consumers.origin(pull.consumer);
            let origin = origin.filter(|_| self.consumers.has_pull(pull.consumer, pull.request));
            let Some(origin) = origin else { continue };
            let owner = origin.proxy.map_or(Owner::Volatile(pull.consumer), Owner::Proxy);
            let Some(index) = self.indexes.get(&origin.channel) else { continue };
            let queue = origin.proxy.and_then(|proxy| self.queues.get(&proxy));
            let waits = self.run_queue.waits(origin.channel, owner)
                || self.awaits_page(owner)
                || queue.and_then(|q| q.filter.as_ref()).is_some_and(|f| f.awaits_barrier())
                || index.filters.watermark(owner).is_some_and(|watermark| watermark < pull.end);
            if waits && !index.filters.is_stalled(owner) {
                self.filter_work.pulls.push(pull);
            } else {
                self.consumers.set_deadline(pull.consumer, pull.request, pull.deadline);
            }
        }
    }

    /// Reads the filters of these proxies of a channel after a definition changed.
    pub(crate) fn define_filters(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        proxies: &[ProxyId],
    ) {
        for &id in proxies {
            let defined = view.filter(id);
            if let (None, Some(index)) = (defined, self.indexes.get_mut(&channel)) {
                index.filters.remove(Owner::Proxy(id));
            }
            let known = self.queues.get(&id).and_then(|queue| queue.filter.as_ref());
            if known.map(|filter| filter.revision) == defined.map(|filter| filter.revision) {
                continue;
            }
            let Ok(queue) = self.queue(view, id) else { continue };
            queue.replace_filter(view, defined);
            let watermark = queue.watermark();
            if let (Some(defined), Some(index)) = (defined, self.indexes.get_mut(&channel)) {
                let selector =
                    Selector::of_proxy(view.interest(id), defined.on_error, defined.keeps_unknown);
                index.filters.insert(Owner::Proxy(id), selector, watermark);
            }
        }
    }

    /// Hands out as many jobs as may run.
    pub(crate) fn plan_filter_jobs(&mut self, view: &impl StateView, now: Timestamp) {
        let next = |work: &mut FilterWork| {
            JobKind::ALL.into_iter().find_map(|kind| Some((work.next(kind)?, kind)))
        };
        while let Some((channel, kind)) = next(&mut self.filter_work) {
            // A job is made for the current filters.
            self.refresh_if_stale(view, channel, now);
            let Some(index) = self.indexes.get_mut(&channel) else { continue };
            let mut woken = Vec::new();
            let job = index.filters.plan(view, (channel, kind), now, &mut woken);
            let awaited =
                std::mem::take(&mut index.filters.awaited).into_iter().map(|seq| (seq, Need::Page));
            let first =
                job.as_ref().and_then(|job| job.events.first()).filter(|_| index.pages.exist);
            let reads = awaited.chain(first.map(|(seq, _)| (*seq, Need::Following)));
            self.page_reads.extend(reads.map(|(seq, need)| PageRead { channel, seq, need }));
            if let Some(job) = job {
                self.filter_work.running[kind as usize] += 1;
                self.filter_work.actions.push(FilterAction::Evaluate(job));
            }
            if let Some(retry) = index.filters.next_retry(now) {
                self.flush_filtered_at(channel, retry);
            }
            if !woken.is_empty() {
                self.wake_filtered(view, channel, woken, now);
            }
        }
    }

    /// Continues after watermarks moved. A proxy without work takes its results when they are due.
    fn wake_filtered(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        owners: Vec<Owner>,
        now: Timestamp,
    ) {
        let Some(index) = self.indexes.get(&channel) else { return };
        let is_unattended = |owner: Owner| {
            let queue = owner.proxy().and_then(|proxy| self.queues.get(&proxy));
            queue.is_some_and(|q| q.attached.is_empty() && !q.definition.service.acts_alone())
        };
        let busy =
            owners.into_iter().filter(|o| !is_unattended(*o) || index.filters.is_crowded(*o));
        busy.for_each(|owner| self.run_queue.wake(owner));
        self.filter_work.wake(channel);
        if view.is_scarce(channel) {
            // The channel may have to discard events that are now known to pass.
            self.stale.insert(channel);
            self.flush_filtered(channel);
        }
        self.flush_filtered_at(channel, now.plus_millis(limits::FILTER_PAUSE_MS));
    }
}
