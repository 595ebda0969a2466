//! All nodes of a run belong to the same cluster, whatever becomes of their disks.

use std::collections::BTreeSet;

use super::Invariant;
use crate::history::{Record, What};

#[derive(Default)]
pub(super) struct OneCluster {
    seen: BTreeSet<String>,
}

impl Invariant for OneCluster {
    fn name(&self) -> &'static str {
        "one-cluster"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Identity { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let What::Identity { node, cluster } = &record.what else { return Ok(()) };
        if self.seen.insert(cluster.clone()) && self.seen.len() > 1 {
            return Err(format!("node {node} belongs to {cluster}, one of {:?}", self.seen));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn catches_a_second_cluster() {
        let of = |node, cluster: &str| What::Identity { node, cluster: cluster.into() };
        let one = story().then(of(1, "a")).then(of(2, "a")).then(What::Wiped { node: 1 });
        holds(OneCluster::default(), one.clone().then(of(3, "a")));
        let two = one.then(of(1, "b")).then(of(2, "a")).then(of(1, "b"));
        catches(OneCluster::default(), two, "node 1 belongs to b");
    }
}
