//! Admin operations on membership: join, promote, remove and leadership transfer.

use std::time::Instant;

use super::context::AdminContext;
use super::report;
use crate::core::consensus::MembershipError;
use crate::types::{Code, NodeId, Rejection, advice};
use crate::wire::admin::{ClusterInfo, Joined, Member, Members, Role, Transferred};

impl AdminContext {
    /// The members as this node knows them.
    pub fn members(&self) -> Members {
        let leader = self.leadership().leader;
        let members = self.replica().members();
        Members {
            members: members.iter().map(|m| report::member_entry(m, leader.as_ref())).collect(),
        }
    }

    /// Gives the role `down` to the followers that `status` shows so. A learner keeps its role, because
    /// nothing else says that it does not vote.
    pub(super) async fn mark_down(&self, list: &mut Members, deadline: Instant) {
        // The caller must learn of a removal before its deadline.
        let left = deadline.saturating_duration_since(Instant::now());
        let nodes = tokio::time::timeout(left / 2, self.nodes()).await.unwrap_or_default();
        for member in list.members.iter_mut().filter(|member| member.role == Role::Follower) {
            if nodes.iter().any(|node| node.id == member.id && node.role == Role::Down) {
                member.role = Role::Down;
            }
        }
    }

    /// The cluster's id and members as this node knows them.
    pub fn cluster_info(&self) -> ClusterInfo {
        // The configuration may not have this node's new addresses yet.
        let own = self.replica().member();
        let members = self.replica().members();
        let members = members.iter().map(|m| if m.member.id == own.id { own } else { &m.member });
        ClusterInfo {
            cluster_id: self.cluster(),
            leader: self.leadership().leader.as_ref().map(report::member),
            members: members.map(report::member).collect(),
        }
    }

    /// Notes the addresses that a member announces. This node can then reach it at once, which may
    /// be necessary before the new addresses can be committed.
    pub(crate) fn note_addresses(&self, member: &Member) {
        self.replica().hear(&report::to_consensus(member.clone()));
    }

    /// Adds a node as a learner under a new id if its id is 0. Otherwise records the new addresses
    /// of an existing member.
    pub async fn join(&self, member: Member) -> Result<Joined, Rejection> {
        check_addresses(&member)?;
        let member = report::to_consensus(member);
        let node_id = match member.id {
            NodeId(0) if self.deployment().stays_alone => {
                let message = format!(
                    "node {} admits no second member while it has the setting `bootstrap`, or lists only \
                     itself in `initial_cluster`, because it would found a second cluster if it lost its \
                     disk. List all nodes in its `initial_cluster` instead, and restart it",
                    self.me()
                );
                return Err(Rejection::new(Code::MembershipRefused, message)
                    .hint("see 'Add a node' in docs/operate/nodes.md"));
            }
            NodeId(0) => self.replica().admit(member).await?,
            id => {
                self.require_member(id).await?;
                self.replica().relocate(member).await?;
                id
            }
        };
        let ClusterInfo { cluster_id, members, .. } = self.cluster_info();
        Ok(Joined { cluster_id, node_id, members })
    }

    /// Rejects a node that was removed. The node takes this as final, so the check is linearizable:
    /// a deposed leader must not give that answer.
    async fn require_member(&self, id: NodeId) -> Result<(), Rejection> {
        self.linearize().await?;
        if self.replica().members().iter().any(|info| info.member.id == id) {
            return Ok(());
        }
        if id.0 > self.replica().last_node() {
            let message = format!(
                "node {} has never admitted node {id}, so its disk may have been reverted",
                self.me()
            );
            return Err(Rejection::new(Code::MembershipRefused, message)
                .hint("see 'Reverted disks' in docs/operate/damage.md"));
        }
        let message = format!("node {id} is not a member of cluster {}", self.cluster());
        Err(Rejection::new(Code::NotAllowed, message)
            .hint("it was removed; join again with an empty data directory"))
    }

    /// Promotes a learner to voter.
    pub async fn promote(&self, node: NodeId) -> Result<Members, Rejection> {
        self.replica().promote(node).await?;
        Ok(self.members())
    }

    /// Removes a member.
    pub async fn remove(&self, node: NodeId) -> Result<Members, Rejection> {
        if !self.replica().members().iter().any(|info| info.member.id == node) {
            let message = format!("node {node} is not a member of the cluster");
            return Err(Rejection::new(Code::MembershipRefused, message)
                .hint(concat!("list the members with ", advice!(cluster))));
        }
        self.replica().remove(node).await.map_err(|error| match error {
            // Raft stopped while the change was in flight, so the outcome is unknown.
            MembershipError::Failed(_) => Rejection::new(Code::TenureLost, error.to_string()),
            other => other.into(),
        })?;
        let Members { mut members } = self.members();
        // The local view may not show the removal yet.
        members.retain(|member| member.id != node);
        Ok(Members { members })
    }

    /// Transfers leadership. If that times out, the outcome is unknown.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<Transferred, Rejection> {
        let leader = self.replica().transfer(to).await.map_err(transfer_failed)?;
        Ok(Transferred { leader, term: self.leadership().term })
    }
}

/// A transfer that timed out was started and may still succeed, so it must not look refused.
fn transfer_failed(error: MembershipError) -> Rejection {
    match error {
        MembershipError::Behind { node, seconds } => {
            let message =
                format!("node {node} has not become leader within {seconds} s, but still may");
            Rejection::new(Code::TenureLost, message)
                .hint(concat!(advice!(cluster), " shows the leader"))
        }
        other => other.into(),
    }
}

/// Checks that the addresses have the form `HOST:PORT`, because every member will store them.
fn check_addresses(member: &Member) -> Result<(), Rejection> {
    for addr in [&member.peer_addr, &member.client_addr, &member.admin_addr] {
        let port = addr.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        if addr.len() > 300 || port.is_none_or(|port| port == 0) {
            let message = format!("'{addr}' is not an address that other nodes can connect to");
            return Err(Rejection::new(Code::BadRequest, message).hint("advertise HOST:PORT"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_that_times_out_has_an_unknown_outcome() {
        let timed_out = MembershipError::Behind { node: NodeId(2), seconds: 5 };
        assert_eq!(transfer_failed(timed_out).code, Code::TenureLost);
        let never_started = MembershipError::Unknown(NodeId(9));
        assert_eq!(transfer_failed(never_started).code, Code::MembershipRefused);
    }
}
