//! The rule that a new cluster waits for its founders.

use std::sync::atomic::Ordering;

use super::context::AdminContext;
use super::state::Deployment;
use crate::types::{Code, Rejection};
use crate::wire::admin::AdminServiceRequest as Request;

impl AdminContext {
    /// Refuses clients until the cluster has once had as many voters as it has founders. Before that it
    /// would acknowledge on too few disks. `@system` is created only then, so it is the replicated record
    /// of that moment.
    pub(crate) fn check_formed(&self) -> Result<(), Rejection> {
        let Deployment { founders, was_complete, .. } = self.deployment();
        if founders.is_empty() || was_complete.load(Ordering::Relaxed) || self.has_system_channel()
        {
            return Ok(());
        }
        let voters = self.replica().committed_voters();
        if voters.len() >= founders.len() {
            was_complete.store(true, Ordering::Relaxed);
            return Ok(());
        }
        let missing = founders.iter().filter(|addr| voters.iter().all(|v| v.peer_addr != **addr));
        let missing = missing.map(String::as_str).collect::<Vec<_>>().join(", ");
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
