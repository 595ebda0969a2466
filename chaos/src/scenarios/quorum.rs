//! Tracks which members are available despite the injected faults. The nemesis skips operations
//! that need a majority it has taken away, since they would only time out.

use std::collections::BTreeSet;

use crate::faults::QuorumDemand;
use crate::testbed::NodeInfo;

/// The members of the cluster, and those of them that are available now.
#[derive(Debug, Clone, Default)]
pub struct Quorum {
    members: BTreeSet<u64>,
    able: BTreeSet<u64>,
}

impl Quorum {
    /// The quorum according to the testbed. `out` holds the nodes that faults isolate.
    pub fn of(nodes: &[NodeInfo], out: &BTreeSet<u64>) -> Quorum {
        let members = nodes.iter().filter(|node| node.member);
        let able = members.clone().filter(|node| node.is_live() && !out.contains(&node.id));
        let ids = |id: &NodeInfo| id.id;
        Quorum { members: members.map(ids).collect(), able: able.map(ids).collect() }
    }

    /// The quorum after this node dies.
    pub fn without(mut self, node: u64) -> Quorum {
        self.able.remove(&node);
        self
    }

    /// Whether a majority is available during and after the operation. Leaving members must be
    /// available too; those not chosen yet are assumed to be available ones.
    pub fn meets(&self, demand: &QuorumDemand) -> bool {
        let QuorumDemand { leavers, leaving } = demand;
        let known = leavers.iter().all(|id| self.able.contains(id) || !self.members.contains(id));
        let gone = leavers.len() + leaving;
        known
            && is_majority(self.able.len(), self.members.len())
            && is_majority(self.able.len().saturating_sub(gone), self.members.len() - gone)
    }
}

fn is_majority(count: usize, of: usize) -> bool {
    count > of / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    fn standing(members: &[u64], able: &[u64]) -> Quorum {
        Quorum { members: members.iter().copied().collect(), able: able.iter().copied().collect() }
    }

    #[test]
    fn a_majority_must_be_there_before_and_after() {
        let joins = QuorumDemand::default();
        assert!(standing(&[1, 2, 3], &[1, 2]).meets(&joins));
        // One was removed, and of the two that are left the leader was killed.
        assert!(!standing(&[1, 2], &[1]).meets(&joins));
        let removes = QuorumDemand { leaving: 1, ..QuorumDemand::default() };
        assert!(standing(&[1, 2, 3], &[1, 2, 3]).meets(&removes));
        assert!(!standing(&[1, 2, 3], &[1, 2, 3]).without(3).meets(&removes));
        assert!(standing(&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]).without(3).meets(&removes));
    }

    #[test]
    fn whoever_is_to_leave_must_be_there() {
        let leaves = |id| QuorumDemand { leavers: vec![id], ..QuorumDemand::default() };
        assert!(standing(&[1, 2, 3, 4], &[1, 2, 4]).meets(&leaves(4)));
        assert!(!standing(&[1, 2, 3, 4], &[1, 2, 3]).meets(&leaves(4)));
    }
}
