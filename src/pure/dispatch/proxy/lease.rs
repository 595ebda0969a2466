//! Checks that a delivery named by a token is still the current one.
//!
//! A client that holds only a token may be late: the lease may have expired, and the event may be
//! at another consumer.

use super::window::State;
use crate::dispatch::dispatcher::unknown_proxy;
use crate::dispatch::{ConsumerKey, Dispatcher, StateView};
use crate::types::{Code, Lease, ProxyId, Rejection, Seq, SeqRanges};

impl Dispatcher {
    /// Refuses a lease if the event was delivered again since.
    pub fn check_latest(&self, proxy: ProxyId, seq: Seq, lease: Lease) -> Result<(), Rejection> {
        let slot = self.queues.get(&proxy).and_then(|queue| queue.window.get(seq));
        let Some(slot) = slot else { return Ok(()) };
        if lease == slot.lease() { Ok(()) } else { Err(delivered_again(seq)) }
    }

    /// Refuses a lease if a record shows that an earlier leader delivered the event again.
    pub fn check_record(
        &self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        lease: Lease,
    ) -> Result<(), Rejection> {
        match view.leases(proxy).and_then(|records| records.get(seq)) {
            Some(record) if record.lease > lease => Err(delivered_again(seq)),
            _ => Ok(()),
        }
    }

    /// Those of `events` that are in flight at a consumer not in `senders`. A `None` in `senders`
    /// stands for all consumers.
    pub fn out_elsewhere(
        &self,
        proxy: ProxyId,
        events: &SeqRanges,
        senders: &[Option<ConsumerKey>],
    ) -> SeqRanges {
        let queue = self.queues.get(&proxy).filter(|_| !senders.contains(&None));
        let slots = queue
            .into_iter()
            .flat_map(|queue| events.iter().flat_map(|range| queue.window.range(range)));
        let others = slots.filter(|slot| match slot.state {
            State::InFlight { consumer, .. } => !senders.contains(&Some(consumer)),
            _ => false,
        });
        others.map(|slot| slot.seq).collect()
    }

    /// Like [`Self::check_latest`], and also refuses a delivery that is no longer in flight: there
    /// is nothing to return and no lease to renew.
    pub fn check_out(
        &self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        lease: Lease,
    ) -> Result<(), Rejection> {
        view.proxy(proxy).ok_or_else(unknown_proxy)?;
        self.check_latest(proxy, seq, lease)?;
        let slot = self.queues.get(&proxy).and_then(|queue| queue.window.get(seq));
        if slot.is_some_and(|slot| matches!(slot.state, State::InFlight { .. })) {
            return Ok(());
        }
        if self.is_settled(view, proxy, seq) {
            let message = format!("event {seq} is settled");
            return Err(Rejection::new(Code::AlreadySettled, message));
        }
        let message = format!("event {seq} is not out any more");
        Err(Rejection::new(Code::LeaseEnded, message)
            .hint("its lease ended or it was given back; pull to receive it again"))
    }
}

fn delivered_again(seq: Seq) -> Rejection {
    Rejection::new(Code::LeaseEnded, format!("event {seq} was delivered again since"))
        .hint("use the token of its latest delivery, if you have that; an ack would still count")
}
