//! The audit, which checks that all nodes have the same state: each node hashes its state machine
//! at the same checkpoint in the log.

use std::time::Duration;

use super::context::AdminContext;
use super::rejections::unexpected_reply;
use crate::core::machine::{Command, Reply};
use crate::support::env::Runtime;
use crate::types::{Code, Rejection};
use crate::wire::admin::{AdminServiceClient, Audit, NodeAudit};

/// How long a member may take to reach the checkpoint and walk its ledger.
const AUDIT_WAIT: Duration = Duration::from_secs(8);
/// How often a node checks whether it has reached the checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl AdminContext {
    /// Commits a checkpoint and returns its log index.
    pub async fn checkpoint(&self) -> Result<u64, Rejection> {
        match self.execute(Command::Checkpoint).await? {
            Reply::Checkpoint { index, .. } => Ok(index),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Waits for this node's result at the checkpoint.
    pub async fn node_audit(&self, index: u64) -> Result<NodeAudit, Rejection> {
        let found = async {
            loop {
                if let Some(found) = self.replica().audit_local(index) {
                    return found;
                }
                self.env().sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! { biased;
            found = found => Ok(NodeAudit {
                id: self.me(),
                hash: Some(format!("{:016x}", found.hash)),
                ledger_ok: found.ledger_ok,
            }),
            () = self.env().sleep(AUDIT_WAIT) => {
                let applied = self.replica().status().applied;
                let message = format!("no result for checkpoint {index}; applied is {applied}");
                Err(Rejection::new(Code::Overloaded, message).hint("audit again"))
            }
        }
    }

    /// Commits a checkpoint and compares the results of all members.
    pub async fn audit(&self) -> Result<Audit, Rejection> {
        let index = self.checkpoint().await?;
        let ask = |s: AdminServiceClient, c| async move { s.node_audit(c, index).await };
        let answers = self.ask_all(AUDIT_WAIT, self.node_audit(index), ask).await;
        let nodes: Vec<_> = answers
            .into_iter()
            .map(|(info, answer)| {
                answer.unwrap_or(NodeAudit { id: info.member.id, hash: None, ledger_ok: false })
            })
            .collect();
        Ok(Audit { index, equal: equal(&nodes), nodes })
    }
}

/// Whether every member answered, all hashes are equal and all ledgers add up.
fn equal(nodes: &[NodeAudit]) -> bool {
    let first = nodes.first().and_then(|node| node.hash.as_ref());
    first.is_some() && nodes.iter().all(|node| node.ledger_ok && node.hash.as_ref() == first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    #[test]
    fn only_complete_agreement_is_equal() {
        let node = |id, hash: Option<&str>, ledger_ok| NodeAudit {
            id: NodeId(id),
            hash: hash.map(str::to_string),
            ledger_ok,
        };
        for (nodes, wanted) in [
            (vec![node(1, Some("a"), true), node(2, Some("a"), true)], true),
            (vec![node(1, Some("a"), true), node(2, Some("b"), true)], false),
            (vec![node(1, Some("a"), true), node(2, Some("a"), false)], false),
            (vec![node(1, Some("a"), true), node(2, None, true)], false),
            (vec![node(1, None, true), node(2, None, true)], false),
            (vec![], false),
        ] {
            assert_eq!(equal(&nodes), wanted, "{nodes:?}");
        }
    }
}
