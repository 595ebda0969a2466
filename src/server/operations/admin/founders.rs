//! The rules by which a new, restored or recovered cluster waits for the nodes of `initial_cluster`.

use std::sync::atomic::Ordering;

use super::context::AdminContext;
use super::state::Deployment;
use crate::core::consensus::Member;
use crate::types::{Code, NodeId, Rejection};
use crate::wire::admin::AdminServiceRequest as Request;

/// The name in the hello of an empty node with `join`, and of any empty node up to 0.6.0.
pub const JOINING_NODE: &str = "a joining node";
/// The name in the hello of an empty node with `initial_cluster`.
pub const LISTED_NODE: &str = "a node of initial_cluster";

impl AdminContext {
    /// Refuses a node that means to found a cluster with this one, which has founded its own without it.
    pub(super) fn check_listed(&self, peer_addr: &str) -> Result<(), Rejection> {
        // A restored or recovered node has a later id, and waits for such nodes.
        let is_alone = self.replica().members().iter().all(|info| info.member.id == NodeId(1));
        if !is_alone || self.deployment().founders.iter().any(|addr| addr == peer_addr) {
            return Ok(());
        }
        let message = format!(
            "that node has founded a cluster of its own, and has no `initial_cluster` that lists \
             {peer_addr}. Correct this node's list. To add this node to that cluster, name that node in \
             `join` instead, or restart it with the same list"
        );
        Err(Rejection::new(Code::MembershipRefused, message)
            .hint("see 'Add a node' in docs/operate/nodes.md"))
    }

    /// Refuses clients while the cluster would acknowledge on too few disks.
    pub(crate) fn check_formed(&self) -> Result<(), Rejection> {
        match self.check_released() {
            _ if self.deployment().founders.is_empty() => Ok(()),
            Ok(()) => self.check_all_joined(),
            Err(_) => self.check_majority_joined(),
        }
    }

    /// A held cluster needs a majority of the listed nodes, so that two clusters from one backup never both
    /// serve. Its release is refused until then, and so is the replicated record of that moment.
    fn check_majority_joined(&self) -> Result<(), Rejection> {
        let founders = &self.deployment().founders;
        let missing = missing(founders, &self.replica().committed_voters());
        if missing.len() * 2 < founders.len() {
            return Ok(());
        }
        let message = format!(
            "the restored or recovered cluster takes no clients until a majority of initial_cluster \
             has joined; it lacks {}. Start those nodes with empty data directories, also if they \
             were restored too. If those machines are gone, take them out of initial_cluster, and \
             restart the others",
            missing.join(", ")
        );
        Err(Rejection::new(Code::NoLeader, message)
            .hint("start the other nodes of initial_cluster"))
    }

    /// A new cluster must once have had as many voters as it has founders. `@system` is created only then, so
    /// it is the replicated record of that moment.
    fn check_all_joined(&self) -> Result<(), Rejection> {
        let Deployment { founders, was_complete, .. } = self.deployment();
        if was_complete.load(Ordering::Relaxed) || self.has_system_channel() {
            return Ok(());
        }
        let voters = self.replica().committed_voters();
        if voters.len() >= founders.len() {
            was_complete.store(true, Ordering::Relaxed);
            return Ok(());
        }
        let missing = missing(founders, &voters).join(", ");
        let message = format!(
            "the new cluster takes no clients until all its nodes have joined; it lacks {missing}. \
             To serve with fewer nodes, take the missing ones out of initial_cluster, and restart the \
             others"
        );
        Err(Rejection::new(Code::NoLeader, message).hint("start all nodes of initial_cluster"))
    }

    /// Refuses any change but one of the membership while the cluster waits for its founders.
    pub(super) fn check_formed_for(&self, request: &Request) -> Result<(), Rejection> {
        match request {
            Request::Join { .. }
            | Request::Promote { .. }
            | Request::Remove { .. }
            | Request::Leave {}
            | Request::Transfer { .. } => Ok(()),
            _ if request.is_change() => self.check_formed(),
            _ => Ok(()),
        }
    }
}

/// The listed addresses that no voter has.
fn missing<'a>(founders: &'a [String], voters: &[Member]) -> Vec<&'a str> {
    let is_missing = |addr: &&str| voters.iter().all(|voter| voter.peer_addr != *addr);
    founders.iter().map(String::as_str).filter(is_missing).collect()
}
