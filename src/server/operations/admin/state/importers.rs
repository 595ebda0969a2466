//! Which clusters import through each proxy.
//!
//! A running bridge asks about its imports every second. A restored cluster has the same proxies as its
//! original, so questions from two clusters in turn show that each gets only a part of the events.

use std::collections::{BTreeMap, VecDeque};

use crate::types::{ClusterId, ProxyId};

/// The clusters remembered for one proxy.
const CLUSTERS_MAX: usize = 8;

/// The importers that have asked this node, by proxy.
#[derive(Debug, Default)]
pub struct Importers(BTreeMap<ProxyId, Requests>);

#[derive(Debug, Default)]
struct Requests {
    /// The cluster that asked last is the first.
    clusters: VecDeque<ClusterId>,
    count: u64,
}

impl Importers {
    /// Records a request. Returns another cluster that has asked since the previous request of this one.
    pub fn record(&mut self, proxy: ProxyId, cluster: ClusterId) -> Option<ClusterId> {
        let Requests { clusters, count } = self.0.entry(proxy).or_default();
        let last = clusters.front().copied();
        let other = last.filter(|last| *last != cluster && clusters.contains(&cluster));
        clusters.retain(|known| *known != cluster);
        clusters.push_front(cluster);
        clusters.truncate(CLUSTERS_MAX);
        *count += 1;
        other
    }

    /// The cluster that asked last, and the number of all requests.
    pub fn last(&self, proxy: ProxyId) -> Option<(ClusterId, u64)> {
        let requests = self.0.get(&proxy)?;
        Some((*requests.clusters.front()?, requests.count))
    }

    /// Forgets the proxies that are gone.
    pub fn retain(&mut self, exists: impl Fn(ProxyId) -> bool) {
        self.0.retain(|proxy, _| exists(*proxy));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_is_told_of_its_original_only_if_that_returns() {
        let mut importers = Importers::default();
        let others = [1, 1, 2, 2, 1, 2, 2]
            .map(|cluster| importers.record(ProxyId(3), ClusterId(cluster)).map(|other| other.0));
        assert_eq!(others, [None, None, None, None, Some(2), Some(1), None]);
        assert_eq!(importers.last(ProxyId(3)), Some((ClusterId(2), 7)));
    }
}
