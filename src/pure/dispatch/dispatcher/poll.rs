//! Serves the proxies and plain subscribers that have work.

use super::{Dispatcher, unknown_channel, unknown_proxy};
use crate::dispatch::owner::Owner;
use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::proxy::serve::DispatchContext;
use crate::dispatch::{Action, ConsumerKey, Departure, StateView};
use crate::fairness::Precedence;
use crate::types::{ProxyId, Timestamp, limits};

impl Dispatcher {
    /// Fires timers and serves every owner that has work; returns the actions, in order. If the
    /// work did not fit into one poll, [`Dispatcher::next_wakeup`] is due at once.
    pub fn poll(&mut self, view: &impl StateView, now: Timestamp) -> Vec<Action> {
        let mut out = Vec::new();
        self.refresh(view, now);
        self.continue_indexes(view, now);
        while let Some(proxy) = self.timers.pop(now) {
            self.run_queue.wake(Owner::Proxy(proxy));
        }
        self.replays.resume(now).into_iter().for_each(|owner| self.run_queue.wake(owner));
        let mut budget = limits::DISPATCH_EVENTS_MAX;
        while budget > 0 {
            self.enqueue_woken(view, now);
            let Some((channel, owner, most)) = self.run_queue.front() else { break };
            let allowance = self.replays.allowance(channel, owner, now);
            let turn = budget.min(most).min(allowance.unwrap_or(most));
            let given = match owner {
                _ if self.replays.is_paused(owner) => 0,
                Owner::Proxy(proxy) => self.serve_proxy(view, now, proxy, turn, &mut out),
                Owner::Volatile(consumer) => {
                    self.refresh_if_stale(view, channel, now);
                    self.serve_volatile(view, now, consumer, turn, &mut out)
                }
            };
            budget -= given;
            self.replays.served(owner, given, allowance, now);
            self.run_queue.ended(channel, owner, given, given == turn, now);
        }
        for owner in std::mem::take(&mut self.unfinished) {
            if let Some(queue) = owner.proxy().and_then(|proxy| self.queues.get_mut(&proxy)) {
                queue.renew_steps();
            }
            self.run_queue.wake(owner);
        }
        self.plan_filter_jobs(view, now);
        self.release_pulls();
        // Pulls expire last, so that available events win over a deadline that has just passed. A
        // pull whose owner has not had its turn keeps waiting.
        let waits =
            |channel, owner| self.run_queue.waits(channel, owner) || self.replays.is_paused(owner);
        self.consumers.expire(now, waits, &mut out);
        self.index_steps = self.slice.steps;
        out
    }

    /// Moves the woken owners into their channels' schedulers.
    fn enqueue_woken(&mut self, view: &impl StateView, now: Timestamp) {
        for owner in self.run_queue.woken() {
            let (channel, precedence) = match owner {
                Owner::Proxy(proxy) => match self.queues.get_mut(&proxy) {
                    Some(queue) => {
                        let channel = queue.definition.channel;
                        if let Some(index) = self.indexes.get(&channel).filter(|i| i.is_ready()) {
                            queue.count_arrivals(&DispatchContext { view, index, now });
                        }
                        (channel, queue.precedence())
                    }
                    None => continue,
                },
                Owner::Volatile(consumer) => match self.cursors.get(&consumer) {
                    Some(cursor) => (cursor.channel, Precedence::default()),
                    None => continue,
                },
            };
            self.run_queue.contend(channel, owner, precedence, now);
        }
    }

    fn serve_proxy(
        &mut self,
        view: &impl StateView,
        now: Timestamp,
        proxy: ProxyId,
        turn: usize,
        out: &mut Vec<Action>,
    ) -> usize {
        let Some(known) = view.proxy(proxy) else {
            self.close_proxy(view, proxy, out);
            return 0;
        };
        self.refresh_if_stale(view, known.channel, now);
        let Some(queue) = self.queues.get_mut(&proxy) else { return 0 };
        if known.awaits_letter_room {
            self.awaiting_letter_room.entry(known.channel).or_default().insert(proxy);
        }
        queue.update_definition(known);
        queue.close_rivals_of_webhook(&mut self.consumers, out);
        queue.forget_cancelled(view);
        queue.pass_time(view, now);
        let index = self.indexes.entry(queue.definition.channel).or_default();
        queue.take_filter_results(view, index);
        let (mut more, mut given) = (true, 0);
        if index.is_ready() {
            more = queue.settle_unattended(view, index, now);
            let context = DispatchContext { view, index, now };
            given = queue.serve(&context, turn, &mut self.consumers, out);
        }
        queue.key_order.refresh();
        if let Some(start) = queue.key_order.rests.last_start() {
            self.last_rests.note(queue.definition.first_id, start, now);
        }
        queue.report_reads(&mut self.page_reads);
        self.filter_work.after_turn(view, queue, &mut index.filters, now);
        if given > 0 || queue.unproposed.has_acks() {
            self.recent_work.note(proxy, queue.unproposed.has_acks(), now);
        }
        self.failure_counts.collect(view, queue, &self.recent_work, now);
        self.attempt_notes.collect(view, queue, &self.workers, now);
        let used = queue.rate.propose(|| view.rate_used(proxy), now);
        self.lease_actions.rates.extend(used.map(|used| (proxy, used)));
        queue.record_lasting(now);
        if let Some(mut leases) = queue.records.propose(now) {
            let totals = self.failure_counts.get(proxy);
            let jobs = queue.job_records(view, &mut leases, &self.workers, totals);
            self.lease_actions.proposals.push((proxy, leases, jobs));
        }
        self.lease_actions.deferred.append(&mut queue.records.deferred);
        queue.hold_acks(view, index, now);
        queue.flush(now, out);
        queue.resume_batching(index);
        out.extend(queue.propose_holder(&self.consumers, now));
        self.timers.set(proxy, queue.next_due());
        match queue.is_idle() && index.is_ready() {
            true => drop(self.forget_queue(proxy)),
            false if more || queue.is_out_of_steps() => self.unfinished.push(Owner::Proxy(proxy)),
            false => {}
        }
        given
    }

    fn serve_volatile(
        &mut self,
        view: &impl StateView,
        now: Timestamp,
        consumer: ConsumerKey,
        turn: usize,
        out: &mut Vec<Action>,
    ) -> usize {
        let Some(cursor) = self.cursors.get_mut(&consumer) else { return 0 };
        let channel = cursor.channel;
        if view.next_seq(channel).is_some() {
            let index = self.indexes.entry(channel).or_default();
            if !index.is_ready() {
                self.unfinished.push(Owner::Volatile(consumer));
                return 0;
            }
            let mut may_plan = cursor.take_filter_results(view, index, now);
            let context = DispatchContext { view, index, now };
            let given = cursor.serve(&context, turn, &mut self.consumers, out);
            if cursor.is_looking_back() {
                self.unfinished.push(Owner::Volatile(consumer));
            }
            self.page_reads.extend(cursor.page_read().filter(|_| index.pages.exist));
            // The cursor's progress may have made room for more results.
            may_plan |= cursor.take_filter_results(view, index, now);
            if self.filter_work.after_subscriber_turn(view, cursor, &mut index.filters, may_plan) {
                // So that the same errors are not counted again after a reconnect.
                cursor.report_position(&mut self.consumers, out);
            }
            return given;
        }
        self.detach(consumer, Departure::Returned);
        out.push(Action::Close { consumer, rejection: unknown_channel() });
        0
    }

    fn close_proxy(&mut self, view: &impl StateView, proxy: ProxyId, out: &mut Vec<Action>) {
        let Some(mut queue) = self.forget_queue(proxy) else { return };
        let channel = queue.definition.channel;
        let rejection = match view.next_seq(channel) {
            Some(_) => unknown_proxy(),
            None => unknown_channel(),
        };
        // Propose the last settlements, so that clients waiting for them get the refusal.
        queue.flush_all(out);
        for consumer in queue.attached() {
            self.consumers.remove(consumer);
            out.push(Action::Close { consumer, rejection: rejection.clone() });
        }
    }

    fn forget_queue(&mut self, proxy: ProxyId) -> Option<Queue> {
        let queue = self.queues.remove(&proxy)?;
        self.timers.set(proxy, None);
        self.forget_owner(queue.definition.channel, Owner::Proxy(proxy));
        Some(queue)
    }
}
