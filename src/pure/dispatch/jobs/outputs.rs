//! The finished jobs whose transactions a full channel has refused. Their workers keep trying, which is
//! how a new leader learns of them.

use std::collections::BTreeMap;

use crate::dispatch::Dispatcher;
use crate::types::{ChannelId, Lease, ProxyId, Seq, Timestamp};

/// A worker that has not tried again for this long waits for something else.
const RECENT_MS: u64 = 60_000;

/// The latest refusal of each such job.
#[derive(Debug, Default)]
pub struct FullOutputs {
    refusals: BTreeMap<(ProxyId, Seq), Refusal>,
    pruned: Timestamp,
}

#[derive(Debug)]
struct Refusal {
    channel: ChannelId,
    lease: Lease,
    at: Timestamp,
}

impl Dispatcher {
    /// Notes that `channel` had no room for a transaction that acknowledges this job.
    pub fn note_full_output(
        &mut self,
        proxy: ProxyId,
        seq: Seq,
        channel: ChannelId,
        now: Timestamp,
    ) {
        let Some(lease) = self.running_lease(proxy, seq) else { return };
        let outputs = &mut self.full_outputs;
        if now.millis_since(outputs.pruned) > RECENT_MS {
            outputs.pruned = now;
            outputs.refusals.retain(|_, refusal| now.millis_since(refusal.at) <= RECENT_MS);
        }
        outputs.refusals.insert((proxy, seq), Refusal { channel, lease, at: now });
    }

    /// The channel in which a job waits for room.
    pub fn full_output(&self, proxy: ProxyId, seq: Seq, now: Timestamp) -> Option<ChannelId> {
        let refusal = self.full_outputs.refusals.get(&(proxy, seq))?;
        let is_current = now.millis_since(refusal.at) <= RECENT_MS
            && self.running_lease(proxy, seq) == Some(refusal.lease);
        is_current.then_some(refusal.channel)
    }

    /// The same for each job of a proxy that waits for room.
    pub fn full_outputs(&self, proxy: ProxyId, now: Timestamp) -> Vec<ChannelId> {
        let refused = self.full_outputs.refusals.range((proxy, 0)..=(proxy, Seq::MAX));
        refused.filter_map(|((_, seq), _)| self.full_output(proxy, *seq, now)).collect()
    }

    fn running_lease(&self, proxy: ProxyId, seq: Seq) -> Option<Lease> {
        let entry = self.queues.get(&proxy)?.window.get(seq)?;
        entry.state.is_in_flight().then(|| entry.lease())
    }
}
