//! The dispatcher's part in leases that outlive a leader. `proxy/records.rs` has the rules for writing
//! their records, and `proxy/claims.rs` those for taking them over.

use std::collections::BTreeSet;

use super::flow::rate::Rate;
use super::owner::Owner;
use super::{Claim, ConsumerKey, Dispatcher, Protected, StateView, Terms};
use crate::leases::{JobRecords, LeaseTable};
use crate::types::{ConsumerIdentity, Lease, ProxyId, Seq, Timestamp};

/// What a poll has found for the driver to do, ahead of its actions.
#[derive(Debug, Default)]
pub struct LeaseActions {
    /// Records to propose. Report each with [`Dispatcher::recorded`].
    pub proposals: Vec<(ProxyId, LeaseTable, JobRecords)>,
    /// The consumers whose deliveries of this poll wait for [`Dispatcher::latest_batch`].
    pub deferred: BTreeSet<ConsumerKey>,
    /// The times of deliveries under low rate limits, to record. They need no report.
    pub rates: Vec<(ProxyId, Timestamp)>,
}

impl Dispatcher {
    /// Says for how long a former leader may still deliver. Call it before [`Dispatcher::inherit`].
    pub fn allow_for_overlap(&mut self, ms: u64) {
        self.last_rests.overlap_ms = ms;
    }

    /// Takes over the leases and rate limits of earlier leaders. Call it once, before any other input.
    pub fn inherit(&mut self, view: &impl StateView, now: Timestamp) {
        self.recent_work.began = now;
        for proxy in view.channels().into_iter().flat_map(|channel| view.proxies(channel)) {
            if let Some(known) = view.proxy(proxy).filter(|known| known.service.key_rate.is_set()) {
                self.last_rests.inherit(known.first_id, now);
            }
            if view.proxy(proxy).is_some_and(|known| known.service.rate > 0)
                && let Ok(queue) = self.queue(view, proxy)
            {
                if !queue.rate_limit().is_low() {
                    queue.rate = Rate::empty_at(now);
                }
                self.run_queue.wake(Owner::Proxy(proxy));
            }
            let has_records = view.leases(proxy).is_some_and(|records| !records.is_empty());
            if has_records && let Ok(queue) = self.queue(view, proxy) {
                queue.inherit(view, now);
                self.run_queue.wake(Owner::Proxy(proxy));
            }
            self.inherit_jobs(view, proxy);
        }
        if !self.handed_over {
            view.channels().into_iter().for_each(|channel| self.defer_discards(view, channel, now));
        }
    }

    /// Lets the leases of an attached consumer outlive this leader.
    pub fn protect(&mut self, proxy: ProxyId, consumer: ConsumerKey, by: Protected) {
        self.report(proxy, |queue| queue.records.protected.insert(consumer, by));
    }

    /// Sets the terms of the pull that a consumer has just made.
    pub fn set_terms(&mut self, consumer: ConsumerKey, terms: Terms) {
        self.consumers.set_terms(consumer, terms);
    }

    /// Keeps a proxy's settlements back while its next batch of records waits for the one before, so
    /// that one poll proposes both.
    pub fn settle_with_records(&mut self, proxy: ProxyId) {
        self.report(proxy, |queue| queue.records.takes_settlements = true);
    }

    /// Handles the claim of a consumer that is about to attach as `consumer`.
    pub fn claim(
        &mut self,
        view: &impl StateView,
        (proxy, consumer): (ProxyId, ConsumerKey),
        claim: &Claim,
        now: Timestamp,
    ) {
        if let Ok(queue) = self.queue(view, proxy) {
            queue.claim_for(view, consumer, claim, now);
            self.run_queue.wake(Owner::Proxy(proxy));
        }
    }

    /// Takes a token of an earlier tenure as a claim.
    pub fn claim_by_token(
        &mut self,
        view: &impl StateView,
        (proxy, seq): (ProxyId, Seq),
        lease: Lease,
        now: Timestamp,
    ) {
        if lease.tenure < self.tenure
            && let Ok(queue) = self.queue(view, proxy)
        {
            queue.claim_by_token(view, seq, lease, now);
            self.run_queue.wake(Owner::Proxy(proxy));
        }
    }

    /// Renews the lease that a token names, which [`Dispatcher::check_out`] has passed.
    pub fn touch_by_token(
        &mut self,
        (proxy, seq): (ProxyId, Seq),
        length_ms: Option<u32>,
        now: Timestamp,
    ) {
        self.report(proxy, |queue| queue.touch_by_token(seq, length_ms, now));
    }

    /// Detaches a consumer whose connection ended through no fault of its own, and keeps its events for
    /// its claim. Returns false, and does nothing, if it is not protected.
    pub fn await_claim(&mut self, proxy: ProxyId, consumer: ConsumerKey, now: Timestamp) -> bool {
        let is_kept = self.report(proxy, |queue| queue.await_claim(consumer, now)) == Some(true);
        if is_kept {
            self.consumers.remove(consumer);
        }
        is_kept
    }

    /// The attached consumers of a proxy that have this identity.
    pub fn attached_as(&self, proxy: ProxyId, identity: ConsumerIdentity) -> Vec<ConsumerKey> {
        let attached = self.queues.get(&proxy).into_iter().flat_map(|queue| &queue.attached);
        attached.filter(|(_, id)| **id == identity).map(|(key, _)| *key).collect()
    }

    /// Whether this consumer's pushed events wait for its claim, so that no other may return them.
    pub fn is_awaited(&self, proxy: ProxyId, consumer: ConsumerKey) -> bool {
        self.queues.get(&proxy).is_some_and(|queue| queue.records.awaited.contains(&consumer))
    }

    /// Takes the lease actions of the last poll.
    pub fn take_lease_actions(&mut self) -> LeaseActions {
        std::mem::take(&mut self.lease_actions)
    }

    /// Reports the result of a proposal of records.
    pub fn recorded(&mut self, proxy: ProxyId, is_applied: bool, now: Timestamp) {
        self.report(proxy, |queue| queue.records.answered(is_applied, now));
    }

    /// The batch of records that covers all changes of a proxy so far, unless it is committed.
    pub fn latest_batch(&self, proxy: ProxyId) -> Option<u64> {
        let batch = self.queues.get(&proxy)?.records.latest_batch();
        (!self.is_committed(proxy, batch)).then_some(batch)
    }

    /// Whether a batch of records is committed, or will never be.
    pub fn is_committed(&self, proxy: ProxyId, batch: u64) -> bool {
        self.queues.get(&proxy).is_none_or(|queue| queue.records.is_committed(batch))
    }

    /// Whether a move task or an administrator has settled an event that the proxy has given out. That
    /// is known only until [`Dispatcher::purged`].
    pub fn is_purged(&self, view: &impl StateView, proxy: ProxyId, seq: Seq) -> bool {
        !view.is_pending(proxy, seq)
            && self.queues.get(&proxy).is_some_and(|queue| queue.window.holds(seq))
    }

    /// Records every protected lease. Returns the batches to wait for.
    pub fn record_all(&mut self) -> Vec<(ProxyId, u64)> {
        let mut batches = Vec::new();
        for (proxy, queue) in &mut self.queues {
            queue.record_leases(|_| true);
            self.run_queue.wake(Owner::Proxy(*proxy));
            batches.push((*proxy, queue.records.latest_batch()));
        }
        batches
    }

    /// Stops or resumes the deliveries to a consumer.
    pub fn set_paused(&mut self, consumer: ConsumerKey, is_paused: bool) {
        self.consumers.set_paused(consumer, is_paused);
        self.wake(consumer);
    }

    /// Reports that a consumer's connection has fallen silent, or is heard again.
    pub fn set_silent(&mut self, consumer: ConsumerKey, is_silent: bool) {
        if let Some(proxy) = self.consumers.origin(consumer).and_then(|origin| origin.proxy) {
            self.report(proxy, |queue| queue.set_silent(consumer, is_silent));
        }
    }

    /// Whether a consumer of this proxy has events in flight.
    pub fn has_events(&self, proxy: ProxyId, consumer: ConsumerKey) -> bool {
        let mut window = self.queues.get(&proxy).into_iter().flat_map(|queue| queue.window.iter());
        window.any(|entry| entry.state.is_at(consumer))
    }

    /// Whether settlements other than `filtered` wait to be proposed.
    pub fn has_unproposed(&self) -> bool {
        self.queues.values().any(|queue| !queue.unproposed.only_filters())
    }
}
