//! Whenever all nodes are ready, each of them votes, and the cluster has no other member.

use super::Invariant;
use crate::history::{MembersView, Record, What};

pub(super) struct VotersMatch;

impl Invariant for VotersMatch {
    fn name(&self) -> &'static str {
        "voters-match"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::AllReady { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let What::AllReady { nodes, members } = &record.what else { return Ok(()) };
        let MembersView { voters, learners, .. } = members;
        let [nodes, voters] = [nodes, voters].map(|ids| {
            let mut ids = ids.clone();
            ids.sort_unstable();
            ids
        });
        if nodes == voters && learners.is_empty() {
            return Ok(());
        }
        Err(format!("nodes {nodes:?} are ready, with voters {voters:?} and learners {learners:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn catches_a_member_that_is_gone_and_a_node_without_a_vote() {
        let ready = |voters: &[u64], learners: &[u64]| {
            let (voters, learners) = (voters.to_vec(), learners.to_vec());
            let members = MembersView { voters, learners, ..MembersView::default() };
            story().then(What::AllReady { nodes: vec![4, 2, 3], members })
        };
        holds(VotersMatch, ready(&[2, 3, 4], &[]));
        catches(VotersMatch, ready(&[1, 2, 3, 4], &[]), "voters [1, 2, 3, 4]");
        catches(VotersMatch, ready(&[1, 2, 3], &[]), "voters [1, 2, 3]");
        catches(VotersMatch, ready(&[2, 3], &[4]), "learners [4]");
        catches(VotersMatch, ready(&[2, 3, 4], &[1]), "learners [1]");
    }
}
