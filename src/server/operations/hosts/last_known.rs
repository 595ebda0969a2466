//! What a node last learned about hosts from a leader.

use std::collections::BTreeMap;
use std::time::Instant;

use crate::types::Name;
use crate::wire::admin::{HostEntry, HostList, PoolWeights};

/// A node's copy of the leader's list. It does not change while there is no leader.
#[derive(Debug, Default)]
pub struct LastKnown {
    list: Option<(HostList, Instant)>,
    /// Pools for which a request has brought newer weights than the list has.
    pools: BTreeMap<Name, (PoolWeights, Instant)>,
}

impl LastKnown {
    /// The list, and when it was asked for. `None` if no leader has answered since the node started.
    pub fn list(&self) -> Option<&(HostList, Instant)> {
        self.list.as_ref()
    }

    /// Keeps a list that was asked for at this time.
    pub fn keep_list(&mut self, list: HostList, asked: Instant) {
        self.pools.retain(|_, (_, at)| *at > asked);
        self.list = Some((list, asked));
    }

    /// Keeps weights that were asked for at this time, so that a load balancer gets no older ones later.
    pub fn keep_pool(&mut self, weights: PoolWeights, asked: Instant) {
        self.pools.insert(weights.pool.clone(), (weights, asked));
    }

    /// The last weights of a pool, and their time.
    pub fn pool(&self, pool: &Name) -> Option<(PoolWeights, Instant)> {
        self.pools.get(pool).cloned().or_else(|| {
            let (list, at) = self.list.as_ref()?;
            let hosts = list.hosts.iter().filter(|host| host.pool.as_ref() == Some(pool));
            Some((pool_weights(pool, hosts.cloned().collect())?, *at))
        })
    }
}

/// The weights of a pool with these hosts. A pool without hosts does not exist.
pub fn pool_weights(pool: &Name, hosts: Vec<HostEntry>) -> Option<PoolWeights> {
    let hosts: Vec<_> = hosts.into_iter().map(Into::into).collect();
    (!hosts.is_empty()).then(|| PoolWeights::new(pool.clone(), hosts))
}
