//! Writes the initial state of a new cluster incarnation to an empty data directory.

use std::collections::BTreeMap;

use super::OfflineError;
use crate::core::consensus::Member;
use crate::core::consensus::stored::{
    RaftLeaderId, RaftMembership, RaftVote, SnapshotHeader, live_keys, log_id,
};
use crate::core::machine::Machine;
use crate::core::storage::{Identity, Keys, NewDataDir, Owner, SnapshotWriter};
use crate::types::{ClusterId, EntryId, NodeId, PayloadKey};

/// The cluster that a restore or a recovery makes.
#[derive(Debug, Clone, Copy)]
pub struct NewCluster {
    pub id: ClusterId,
    /// Whether it will run beside the original, instead of replacing it.
    pub is_copy: bool,
}

impl From<ClusterId> for NewCluster {
    fn from(id: ClusterId) -> NewCluster {
        NewCluster { id, is_copy: false }
    }
}

/// The only member of the new cluster.
#[derive(Debug, Clone)]
pub(super) struct FirstMember {
    pub cluster: ClusterId,
    is_copy: bool,
    /// One more than the greatest node id known to have been assigned.
    pub node: NodeId,
    /// Greater than every term found.
    term: u64,
    /// The last known addresses; the node announces its current ones when it starts.
    addresses: Member,
}

impl FirstMember {
    /// The member that continues from this snapshot header. `term` is the greatest term known from
    /// elsewhere, such as the saved vote.
    pub fn after(
        header: &SnapshotHeader,
        term: u64,
        cluster: NewCluster,
        addresses: Member,
    ) -> FirstMember {
        let last = header.last.map_or(0, |id| id.leader_id.term);
        let node = NodeId(header.last_node.saturating_add(1));
        let term = term.max(last).saturating_add(1);
        FirstMember { cluster: cluster.id, is_copy: cluster.is_copy, node, term, addresses }
    }

    /// Appends the new configuration to the state and writes the snapshot, vote and identity. Every
    /// payload that the machine needs must be in `fresh` or `writer`.
    pub fn write(
        &self,
        fresh: NewDataDir,
        mut writer: SnapshotWriter,
        mut machine: Machine,
        mut header: SnapshotHeader,
    ) -> Result<Identity, OfflineError> {
        if self.is_copy {
            machine.make_copy(self.cluster);
        }
        machine.hold_cluster().map_err(|why| OfflineError::Unsound(why.message))?;
        let last = self.enter(&mut machine, &mut header);
        // A restored snapshot keeps its page files, and the payloads of its pages that have none.
        writer.keep_all_pages();
        let live = Keys::union([&live_keys(&machine), &writer.held_now()]);
        let is_missing = |key: &PayloadKey| !writer.holds(*key) && !writer.may_hold_in_page(*key);
        if let Some(key) = live.iter().find(is_missing) {
            return Err(OfflineError::Unsound(format!("the payload of event {key} is missing")));
        }
        // Do not write a state that the next start could not decode.
        let encoded = machine.encode();
        Machine::decode(&encoded).map_err(|error| OfflineError::Unsound(error.to_string()))?;
        writer.finish(header.encode()?.into(), last, encoded.into(), &live)?;
        let vote = postcard::to_stdvec(&self.vote());
        let vote = vote.map_err(|error| OfflineError::Unsound(error.to_string()))?;
        Ok(fresh.finish(Owner { cluster: self.cluster, node: self.node }, &vote)?)
    }

    fn enter(&self, machine: &mut Machine, header: &mut SnapshotHeader) -> EntryId {
        let index = header.last.map_or(0, |id| id.index.saturating_add(1));
        let id = EntryId { term: self.term, node: self.node, index };
        let member = Member { id: self.node, ..self.addresses.clone() };
        let members = BTreeMap::from([(self.node.0, member)]);
        header.enter(log_id(id), RaftMembership::from(members));
        header.last = Some(log_id(id));
        machine.pass(index);
        machine.block_unpinned_bridges();
        machine.renumber_proxies(self.cluster);
        id
    }

    /// The vote of a leader that was stopped.
    fn vote(&self) -> RaftVote {
        let leader_id = RaftLeaderId { term: self.term, node_id: self.node.0 };
        RaftVote { leader_id, committed: true }
    }
}
