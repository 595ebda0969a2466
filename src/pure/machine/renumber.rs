//! New proxy ids for a restored or recovered cluster.
//!
//! Such a cluster reuses sequence numbers that its predecessor gave out after the backup. Every
//! settlement names a proxy id, so with new ids no token of the predecessor settles anything,
//! whichever client sends it. Like [`Machine::give_up`], this runs offline and is no log command.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Machine, is_of_bridge};
use crate::types::{ClusterId, ProxyId};

/// Ids move at least this far: past those that the predecessor gave out after this state.
const OFFSET_MIN: u64 = 1 << 32;
/// The random part of the offset, which separates two restores of one backup. It is small enough
/// that ids stay exact as JSON numbers (2^53) through thousands of restores.
const OFFSET_SPREAD: u64 = 1 << 40;

impl Machine {
    /// Moves the ids of all present and future proxies by an offset derived from the id of the new
    /// cluster, which is random. The proxies of bridges keep theirs: they have no tokens, and the
    /// other cluster would take another id for a lost proxy.
    pub fn renumber_proxies(&mut self, cluster: ClusterId) {
        let offset = OFFSET_MIN + cluster.0 % OFFSET_SPREAD;
        let of_bridges = self.proxies.values().filter(|proxy| is_of_bridge(proxy.name()));
        let kept: BTreeSet<ProxyId> = of_bridges.map(|proxy| proxy.id()).collect();
        let moved = |id: ProxyId| match kept.contains(&id) {
            true => id,
            false => ProxyId(id.0.saturating_add(offset)),
        };
        self.last_id = self.last_id.saturating_add(offset);
        for (id, mut proxy) in std::mem::take(&mut self.proxies) {
            Arc::make_mut(&mut proxy).renumber(moved);
            self.proxies.insert(moved(id), proxy);
        }
        self.with_spent_jobs = self.with_spent_jobs.iter().map(|id| moved(*id)).collect();
        let webhooks = std::mem::take(&mut self.webhooks).into_iter();
        self.webhooks = webhooks.map(|(id, webhook)| (moved(id), webhook)).collect();
        for channel in self.channels.values_mut().map(Arc::make_mut) {
            channel.proxies.values_mut().for_each(|id| *id = moved(*id));
            channel.letters.renumber_proxies(moved);
        }
    }
}
