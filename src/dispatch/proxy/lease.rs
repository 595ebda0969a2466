//! Whether a delivery that somebody names is still the one that counts.
//!
//! Whoever has only a token may come late: the lease is over, and the event is at somebody else.

use super::window::State;
use crate::dispatch::dispatcher::unknown_proxy;
use crate::dispatch::{ConsumerKey, Dispatcher, StateView};
use crate::types::{Code, Lease, ProxyId, Rejection, Seq, SeqRanges};

impl Dispatcher {
    /// Refuses whoever speaks of a delivery after which there was another.
    pub fn check_latest(&self, proxy: ProxyId, seq: Seq, lease: Lease) -> Result<(), Rejection> {
        let slot = self.queues.get(&proxy).and_then(|queue| queue.window.get(seq));
        let Some(slot) = slot else { return Ok(()) };
        let latest = Lease { tenure: self.tenure, delivery: slot.delivery };
        if lease == latest {
            return Ok(());
        }
        let message = format!("event {seq} was delivered again since");
        Err(Rejection::new(Code::LeaseEnded, message)
            .hint("leave it to whoever has it now; an ack would still count"))
    }

    /// Those of these events that others have than those who speak; `None` among them speaks for all.
    pub fn out_elsewhere(
        &self,
        proxy: ProxyId,
        events: &SeqRanges,
        speakers: &[Option<ConsumerKey>],
    ) -> SeqRanges {
        let queue = self.queues.get(&proxy).filter(|_| !speakers.contains(&None));
        let slots = queue
            .into_iter()
            .flat_map(|queue| events.iter().flat_map(|range| queue.window.range(range)));
        let others = slots.filter(|slot| match slot.state {
            State::InFlight { consumer, .. } => !speakers.contains(&Some(consumer)),
            _ => false,
        });
        others.map(|slot| slot.seq).collect()
    }

    /// As [`Self::check_latest`], and refuses whoever speaks of one that is over: there is nothing to give back, and no lease
    /// to begin again.
    pub fn check_out(
        &self,
        facts: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        lease: Lease,
    ) -> Result<(), Rejection> {
        facts.proxy(proxy).ok_or_else(unknown_proxy)?;
        self.check_latest(proxy, seq, lease)?;
        let slot = self.queues.get(&proxy).and_then(|queue| queue.window.get(seq));
        if slot.is_some_and(|slot| matches!(slot.state, State::InFlight { .. })) {
            return Ok(());
        }
        if !facts.is_pending(proxy, seq) {
            let message = format!("event {seq} is settled");
            return Err(Rejection::new(Code::AlreadySettled, message));
        }
        let message = format!("event {seq} is not out any more");
        Err(Rejection::new(Code::LeaseEnded, message)
            .hint("its lease ended, or it was given back, and it goes again: pull it"))
    }
}
