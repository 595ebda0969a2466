//! Polls and records the cluster's membership, for the `cleared-after-removal` invariant.

use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::AdminError;

use crate::history::{MembersView, Outcome, Recorder, What};
use crate::testbed::{Admin, NodeInfo, NodeRegistry, State};

/// The actor name in histories.
const BY: &str = "census";
/// Polling interval.
const EVERY: Duration = Duration::from_millis(300);
/// How long an answer may take.
const WITHIN: Duration = Duration::from_secs(3);

/// Polls forever, through each node in turn.
pub async fn watch(registry: NodeRegistry, recorder: Arc<dyn Recorder>) {
    for ask in 0.. {
        let ready = |node: &NodeInfo| node.state == State::Ready && !node.paused;
        let nodes: Vec<NodeInfo> = registry.nodes().into_iter().filter(ready).collect();
        if let Some(via) = nodes.get(ask % nodes.len().max(1)) {
            let ask = ask as u64;
            recorder.record(BY, What::AskMembers { ask, via: via.id });
            let outcome = members(registry.admin(BY, [via], WITHIN)).await;
            recorder.record(BY, What::Members { ask, outcome });
        }
        tokio::time::sleep(EVERY).await;
    }
}

async fn members(admin: Admin) -> Outcome<MembersView> {
    match tokio::time::timeout(2 * WITHIN, admin.cluster()).await {
        Ok(Ok(answer)) => Outcome::Ok(answer.into()),
        Ok(Err(AdminError::Refused(rejection))) => Outcome::Fail(rejection.code.to_string()),
        Ok(Err(error)) => Outcome::Unknown(error.to_string()),
        Err(_) => Outcome::Unknown("no answer in time".into()),
    }
}
