//! Automatic replacement of a damaged node: it asks the cluster to remove it, and gives up its data
//! only after that removal is committed.
//!
//! ```text
//! quarantined ─► ask for removal ─► committed? ─► data moved aside ─► join under a new id
//!                      ▲               │ not yet, or no leader
//!                      └───────────────┘
//! ```
//!
//! Committing the removal takes a leader and a majority without this node, so it cannot cost a
//! cluster its majority: a cluster that has none commits nothing, and this node keeps its data. One
//! read of the member list does not prove the commit, because a leader shows a new membership
//! before it is committed and may be deposed first. So the node reads the list, has an entry
//! committed, and reads the list again from the same leader.

use std::time::{Duration, Instant};

use super::context::NodeContext;
use super::formation::REMIND_EVERY;
use super::join::peer_client;
use crate::client::{AdminClient, AdminError};
use crate::core::storage::Identity;
use crate::operations::admin::DAMAGED_NODE;
use crate::support::env::Runtime;
use crate::support::log::{info, warn};
use crate::support::planted::{Bug, planted};
use crate::transport::Network;
use crate::types::{NodeId, advice};
use crate::wire::admin::{Answer, ClusterInfo, Members};

/// Longest wait for one member's answer.
const ASK_MAX: Duration = Duration::from_secs(5);
/// Pause before the members are asked again.
const PAUSE: Duration = Duration::from_secs(1);
/// How an operator ends a quarantine.
pub const BY_HAND: &str = concat!(
    "To replace it by hand, run ",
    advice!(cluster_remove),
    ", move its data away, and start it empty. If no majority is left, run ",
    advice!(recover),
    " on one node instead"
);

/// Asks the members at `servers` (peer addresses) until the removal of this node is committed.
/// Returns the peer addresses of the remaining members.
pub async fn remove_self(
    servers: &[String],
    identity: Identity,
    context: &NodeContext,
) -> Vec<String> {
    let mut reminded: Option<Instant> = None;
    loop {
        for server in servers {
            let client = peer_client(vec![server.clone()], context, DAMAGED_NODE, ASK_MAX);
            match try_remove(&client, identity).await {
                Ok(Some(remaining)) => {
                    info!(node = %identity.node, through = server, "the cluster has removed this node");
                    return remaining;
                }
                Ok(None) => info!(through = server, "the removal is not committed yet"),
                Err(error) => warn!(through = server, %error, "this node could not be removed yet"),
            }
        }
        if reminded.is_none_or(|at| at.elapsed() > REMIND_EVERY) {
            reminded = Some(Instant::now());
            warn!("this node keeps its data until a majority has removed it. {BY_HAND}");
        }
        context.env.sleep(PAUSE).await;
    }
}

/// The admin requests that a removal needs; a trait so that tests can script the answers.
trait RejoinRequests {
    async fn info(&self) -> Result<ClusterInfo, AdminError>;
    async fn members(&self) -> Result<Answer<Members>, AdminError>;
    async fn remove(&self, node: NodeId) -> Result<(), AdminError>;
    /// Commits a new log entry.
    async fn commit(&self) -> Result<(), AdminError>;
}

impl RejoinRequests for AdminClient<Network> {
    async fn info(&self) -> Result<ClusterInfo, AdminError> {
        self.cluster_info().await
    }

    async fn members(&self) -> Result<Answer<Members>, AdminError> {
        self.cluster().await
    }

    async fn remove(&self, node: NodeId) -> Result<(), AdminError> {
        AdminClient::remove(self, node).await.map(drop)
    }

    async fn commit(&self) -> Result<(), AdminError> {
        self.checkpoint().await.map(drop)
    }
}

async fn try_remove(
    cluster: &impl RejoinRequests,
    identity: Identity,
) -> Result<Option<Vec<String>>, AdminError> {
    // Another cluster would also report that this node is not a member.
    let ClusterInfo { cluster_id, members, .. } = cluster.info().await?;
    let remaining = members.into_iter().filter(|member| member.id != identity.node);
    let remaining = remaining.map(|member| member.peer_addr).collect();
    if cluster_id != identity.cluster {
        warn!(found = %cluster_id, mine = %identity.cluster, "another cluster answers");
        return Ok(None);
    }
    if planted(Bug::RejoinUnasked) {
        return Ok(Some(remaining));
    }
    let before = cluster.members().await?;
    if is_member(&before, identity.node) {
        cluster.remove(identity.node).await?;
    }
    let before = cluster.members().await?;
    if planted(Bug::RejoinOneLook) && !is_member(&before, identity.node) {
        return Ok(Some(remaining));
    }
    // Committing a new entry commits all earlier entries of the leader's log.
    cluster.commit().await?;
    let after = cluster.members().await?;
    Ok(is_committed(&before, &after, identity.node).then_some(remaining))
}

fn is_member(members: &Answer<Members>, node: NodeId) -> bool {
    members.value.members.iter().any(|member| member.id == node)
}

/// Whether two reads of the member list, with a commit between them, prove that the removal is
/// committed. The same leader must have answered both in one tenure; otherwise the commit may have
/// extended another log.
fn is_committed(before: &Answer<Members>, after: &Answer<Members>, node: NodeId) -> bool {
    before.linearizable
        && after.linearizable
        && before.tenure == after.tenure
        && before.answered_by == after.answered_by
        && !is_member(before, node)
        && !is_member(after, node)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use parking_lot::Mutex;

    use super::*;
    use crate::types::{ClusterId, Tenure};
    use crate::wire::admin::{Member, MemberEntry, Role};

    /// A cluster of nodes 1 to 3 with scripted answers.
    struct Scripted {
        lists: Mutex<VecDeque<Answer<Members>>>,
        commits: bool,
    }

    impl Scripted {
        fn new(commits: bool, lists: &[Answer<Members>]) -> Scripted {
            Scripted { lists: Mutex::new(lists.iter().cloned().collect()), commits }
        }
    }

    impl RejoinRequests for Scripted {
        async fn info(&self) -> Result<ClusterInfo, AdminError> {
            let member = |id: u64| Member {
                id: NodeId(id),
                peer_addr: format!("p:{id}"),
                client_addr: String::new(),
                admin_addr: String::new(),
            };
            let members = (1..=3).map(member).collect();
            Ok(ClusterInfo { cluster_id: ClusterId(7), leader: None, members })
        }

        async fn members(&self) -> Result<Answer<Members>, AdminError> {
            Ok(self.lists.lock().pop_front().expect("a scripted member list"))
        }

        async fn remove(&self, _: NodeId) -> Result<(), AdminError> {
            Err(AdminError::Unknown { reason: "the answer got lost".into() })
        }

        async fn commit(&self) -> Result<(), AdminError> {
            let reason = || "the leader was deposed".into();
            self.commits.then_some(()).ok_or_else(|| AdminError::Unknown { reason: reason() })
        }
    }

    /// A leader shows a removal that only its own log has. It is deposed, and the next leader still
    /// counts the node as a member.
    #[tokio::test]
    async fn one_look_is_not_enough() {
        let mine = Identity { cluster: ClusterId(7), node: NodeId(3), incarnation: 1 };
        let (with, without) =
            (|tenure| member_list(tenure, &[1, 2, 3]), |tenure| member_list(tenure, &[1, 2]));
        let asked = Scripted::new(false, &[with(5)]);
        assert!(try_remove(&asked, mine).await.is_err(), "the removal may or may not come to be");
        let deposed = Scripted::new(false, &[without(5), without(5)]);
        assert!(try_remove(&deposed, mine).await.is_err());
        let back = Scripted::new(true, &[without(5), without(5), with(6)]);
        assert_eq!(try_remove(&back, mine).await.unwrap(), None);
        let another = Scripted::new(true, &[without(5), without(5), without(6)]);
        assert_eq!(try_remove(&another, mine).await.unwrap(), None, "whose log was it that grew?");
        let gone = Scripted::new(true, &[without(6), without(6), without(6)]);
        assert_eq!(try_remove(&gone, mine).await.unwrap(), Some(vec!["p:1".into(), "p:2".into()]));
    }

    #[tokio::test]
    async fn the_answer_of_another_cluster_is_ignored() {
        let mine = Identity { cluster: ClusterId(8), node: NodeId(3), incarnation: 1 };
        let other = Scripted::new(true, &[]);
        assert_eq!(try_remove(&other, mine).await.unwrap(), None);
    }

    fn member_list(tenure: u64, ids: &[u64]) -> Answer<Members> {
        let member = |id: &u64| MemberEntry {
            id: NodeId(*id),
            addr: String::new(),
            peer_addr: String::new(),
            admin_addr: String::new(),
            role: Role::Follower,
            matched: None,
        };
        Answer {
            answered_by: NodeId(1),
            role: Role::Leader,
            tenure: Tenure(tenure),
            applied: 9,
            linearizable: true,
            stale_ms: 0,
            value: Members { members: ids.iter().map(member).collect() },
        }
    }

    #[test]
    fn a_removal_counts_when_one_leader_has_committed_it() {
        let gone = NodeId(3);
        assert!(is_committed(&member_list(5, &[1, 2]), &member_list(5, &[1, 2]), gone));
        for (before, after) in [
            (member_list(5, &[1, 2, 3]), member_list(5, &[1, 2])),
            (member_list(5, &[1, 2]), member_list(5, &[1, 2, 3])),
            (member_list(5, &[1, 2]), member_list(6, &[1, 2])),
            (Answer { linearizable: false, ..member_list(5, &[1, 2]) }, member_list(5, &[1, 2])),
            (member_list(5, &[1, 2]), Answer { linearizable: false, ..member_list(5, &[1, 2]) }),
            (member_list(5, &[1, 2]), Answer { answered_by: NodeId(2), ..member_list(5, &[1, 2]) }),
        ] {
            assert!(!is_committed(&before, &after, gone));
        }
    }
}
