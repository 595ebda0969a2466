//! What a restored or recovered cluster records about its predecessors, and what it changes as a copy.
//!
//! The default `source` of an event names a cluster. A restored cluster uses the sequences after the
//! backup again, so it needs a `source` of its own for those, and keeps the old one for the others.
//! The changes run offline, and are no log commands.

use std::sync::Arc;

use super::state_hash::{self, HashKind};
use super::{Channel, Machine, Schedule, Target};
use crate::filter::Origin;
use crate::types::{ClusterId, ProxyId, Rejection, Seq};

impl Channel {
    /// The earlier clusters, oldest first, each after the last sequence that it accepted.
    pub fn predecessors(&self) -> &[(Seq, ClusterId)] {
        &self.predecessors
    }

    /// The earlier cluster that accepted the event `seq`; `None` if this cluster did.
    pub fn predecessor(&self, seq: Seq) -> Option<ClusterId> {
        self.predecessors.iter().find(|(last, _)| seq <= *last).map(|(_, cluster)| *cluster)
    }

    /// The defaults of its events' CloudEvents attributes. `cluster` is this cluster.
    pub fn event_origin(&self, cluster: ClusterId) -> Origin {
        Origin::restored(cluster, self.name(), self.id(), &self.predecessors)
    }

    /// The terms of its predecessors in the state hash.
    pub(super) fn predecessor_terms(&self) -> impl Iterator<Item = u64> {
        self.predecessors.iter().map(|(last, cluster)| {
            state_hash::of_words(HashKind::Predecessor, [self.id().0, *last, cluster.0])
        })
    }
}

impl Machine {
    /// Records that `cluster` accepted all events so far, except those of its own predecessors.
    pub fn record_predecessor(&mut self, cluster: ClusterId) {
        for channel in self.channels.values_mut() {
            let last = channel.next_seq().saturating_sub(1);
            if last > 0 && channel.predecessor(last).is_none() {
                Arc::make_mut(channel).predecessors.push((last, cluster));
            }
        }
    }

    /// Whether this cluster itself has accepted an event of a channel that still exists, besides `@system`.
    pub fn has_own_events(&self) -> bool {
        self.channels().any(|channel| {
            let last = channel.next_seq().saturating_sub(1);
            !channel.is_system() && last > 0 && channel.predecessor(last).is_none()
        })
    }

    /// Whether an earlier cluster accepted events of a channel that still exists.
    pub fn has_predecessor(&self) -> bool {
        self.channels().any(|channel| !channel.predecessors.is_empty())
    }

    /// Pauses the webhooks, schedules and bridges of the new cluster `cluster`, whose original still runs.
    pub fn make_copy(&mut self, cluster: ClusterId) -> Result<(), Rejection> {
        let webhooks: Vec<ProxyId> = self.webhooks.keys().copied().collect();
        for proxy in webhooks {
            self.suspend(&Target::Proxy(proxy), true)?;
        }
        self.recount_quotas();
        self.schedules_mut().values_mut().for_each(Schedule::pause);
        for bridge in self.bridges.values_mut().map(Arc::make_mut) {
            bridge.paused = true;
            // The tag names its proxies and lanes at the peer. Those of the old tag are the original's.
            bridge.spec.tag ^= cluster.0;
            bridge.import_bindings.clear();
            bridge.changes.unsent.clear();
        }
        Ok(())
    }
}
