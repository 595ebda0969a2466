//! The strict and the lenient rule for late tokens, which SQS asks for. `lease.rs` has the native rule.

use super::window::{State, WindowEntry};
use crate::dispatch::{Dispatcher, StateView};
use crate::types::{Code, Lease, ProxyId, Rejection, Seq, Timestamp};

impl Dispatcher {
    /// Refuses an ack whose lease is not running, unless it may be the repeat of one that has counted.
    pub fn check_strict_ack(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        lease: Lease,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let queue = self.queues.get(&proxy);
        if view.is_dead_letter(proxy, seq)
            || queue.is_some_and(|queue| queue.exhausted.contains(seq))
        {
            return Err(Rejection::new(Code::LeaseEnded, format!("event {seq} is a dead letter")));
        }
        if self.is_settled(view, proxy, seq) {
            return Ok(());
        }
        self.check_running(view, proxy, seq, lease, now)
    }

    /// Refuses a lease unless it is the event's latest, and its time has not run out.
    pub fn check_running(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        lease: Lease,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        self.claim_by_token(view, (proxy, seq), lease, now);
        self.check_out(view, proxy, seq, lease)?;
        // The search for ended leases runs only now and then.
        if self.lease_end(proxy, seq).is_some_and(|end| end <= now) {
            let message = format!("the lease of event {seq} has ended");
            return Err(Rejection::new(Code::LeaseEnded, message));
        }
        Ok(())
    }

    /// Prepares a touch by any lease that the event has had: resumes the latest if it has ended. Returns
    /// whether the touch is to be applied.
    pub fn admit_late_touch(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        lease: Lease,
        length_ms: u32,
        now: Timestamp,
    ) -> Result<bool, Rejection> {
        self.claim_by_token(view, (proxy, seq), lease, now);
        let entry = self.queues.get(&proxy).and_then(|queue| queue.window.get(seq));
        let recorded = || Some(view.leases(proxy)?.get(seq)?.lease);
        let latest = entry.map(WindowEntry::lease).or_else(recorded);
        let Some(latest) = latest.filter(|latest| lease <= *latest) else {
            return self.check_out(view, proxy, seq, lease).map(|()| true);
        };
        let wanted = now.plus_millis(length_ms.into());
        if let Some(end) = self.lease_end(proxy, seq) {
            // A failover repeats unconfirmed touches. One that gave the event back must not take it from
            // the next worker.
            let may_be_repeat = lease < latest && lease.tenure < self.tenure;
            return Ok(!may_be_repeat || wanted > end);
        }
        if length_ms == 0 {
            return Ok(false);
        }
        self.queue(view, proxy)?;
        self.report(proxy, |queue| queue.resume_lease(view, seq, latest, now));
        self.check_out(view, proxy, seq, latest).map(|()| true)
    }

    /// The end of the lease of an event in flight.
    fn lease_end(&self, proxy: ProxyId, seq: Seq) -> Option<Timestamp> {
        match self.queues.get(&proxy)?.window.get(seq)?.state {
            State::InFlight { due, .. } => Some(due),
            _ => None,
        }
    }
}
