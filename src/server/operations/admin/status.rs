//! The status of this node, and that of the cluster from the answers of all members.

use std::collections::BTreeSet;
use std::time::Duration;

use super::context::AdminContext;
use super::report;
use crate::core::consensus::MemberInfo;
use crate::core::storage::events::Damage;
use crate::support::version;
use crate::types::{Code, NodeId, Rejection, SeqRange};
use crate::wire::admin::{AdminServiceClient, ClusterStatus, NodeReport, Role, SnapshotReport};

/// The time limit for another member's status report.
pub(super) const MEMBER_WAIT: Duration = Duration::from_millis(800);

impl AdminContext {
    /// This node's status report.
    pub fn node_report(&self) -> NodeReport {
        let status = self.replica().status();
        let role = report::role(status.role);
        let receiving = status.snapshots.receiving;
        let failure = status.failure.map(|failure| format!("failed: {failure}"));
        let fault = failure.or_else(|| Some(self.replica().stall()?.to_string()));
        let state = match (fault, receiving, role) {
            (Some(fault), _, _) => fault,
            (None, Some(percent), _) => format!("catching up: receiving a snapshot, {percent} %"),
            (None, None, Role::Learner) => "catching up".to_string(),
            (None, None, _) => match (self.local().state(), status.damage.describe()) {
                (state, Some(damage)) if state == "healthy" => {
                    let pages = self.unreadable_pages(&status.damage).unwrap_or_default();
                    format!("damaged: {damage}{pages}")
                }
                (state, _) => state,
            },
        };
        NodeReport {
            id: self.replica().me(),
            addr: self.replica().member().client_addr.clone(),
            role,
            state,
            term: status.term,
            leader: status.leader,
            tenure: status.tenure,
            applied: status.applied,
            committed: status.committed,
            snapshot_index: status.snapshot_index,
            log_bytes: status.log_bytes,
            store_bytes: status.store_bytes,
            rss_bytes: self.local().rss_bytes(),
            free_bytes: status.room.free,
            release: version::release().into(),
            protocol: self.replica().protocol_version(),
            snapshots: report::snapshots(status.snapshots),
        }
    }

    /// Names the events of the first sealed page whose records are among the damage, and counts the others.
    fn unreadable_pages(&self, damage: &Damage) -> Option<String> {
        let lost: BTreeSet<_> = damage.suspects.values().filter_map(|file| file.first).collect();
        self.replica().read(|machine| {
            let mut pages = machine.pages().filter_map(|(id, page)| {
                let channel = lost.contains(&page.id).then(|| machine.channel(id))??;
                channel.sealed_at(page.range.first).map(|_| (channel.name(), page.range))
            });
            let (name, SeqRange { first, last }) = pages.next()?;
            let others = match pages.count() {
                0 => String::new(),
                count => format!(" (more such pages: {count})"),
            };
            Some(format!("; events {first} to {last} of channel '{name}' cannot be read{others}"))
        })
    }

    /// The status reports of all members.
    pub(super) async fn nodes(&self) -> Vec<NodeReport> {
        let here = std::future::ready(Ok(self.node_report()));
        let ask = |s: AdminServiceClient, c| async move { s.node_status(c).await };
        let answers = self.ask_all(MEMBER_WAIT, here, ask).await;
        let nodes = answers.into_iter().map(|(info, answer)| match answer {
            Ok(report) => report,
            Err(rejection) => unreachable_report(&info, &rejection),
        });
        nodes.collect()
    }

    /// The cluster's status, with the channels as this node's state machine has them.
    pub async fn cluster_status(&self) -> ClusterStatus {
        let channels = self.channel_reports().await;
        let mut nodes = self.nodes().await;
        let (bridges, _) = self.bridge_reports().await;
        let leadership = self.leadership();
        let known = (leadership.term, leadership.leader.map(|leader| leader.id));
        let (term, leader) = keep_one_leader(&mut nodes, known);
        ClusterStatus {
            cluster_id: self.cluster(),
            leader,
            term,
            nodes,
            channels,
            bridges: bridges.bridges,
        }
    }
}

/// Returns the latest term with its leader, of which this node knows `known`. A node that has just woken
/// may still report that it leads an earlier term, and is shown as the follower that it is about to be.
fn keep_one_leader(
    nodes: &mut [NodeReport],
    known: (u64, Option<NodeId>),
) -> (u64, Option<NodeId>) {
    let leaders = nodes.iter().filter(|node| node.role == Role::Leader);
    let latest =
        leaders.map(|node| (node.term, Some(node.id))).filter(|leader| leader.0 > known.0).max();
    let (term, leader) = latest.unwrap_or(known);
    for node in nodes.iter_mut().filter(|node| node.role == Role::Leader && node.term < term) {
        node.role = Role::Follower;
        if node.state == "healthy" {
            node.state = "catching up".into();
        }
    }
    (term, leader)
}

/// The report for a member that did not answer.
pub(super) fn unreachable_report(info: &MemberInfo, rejection: &Rejection) -> NodeReport {
    let state = match rejection.code {
        Code::Quarantined | Code::StorageFailed => rejection.message.clone(),
        Code::ShuttingDown => "stopping".to_string(),
        _ => "unreachable".to_string(),
    };
    NodeReport {
        id: info.member.id,
        addr: info.member.client_addr.clone(),
        role: Role::Down,
        state,
        term: 0,
        leader: None,
        tenure: None,
        // `committed` is the last index that the leader knows the member to have.
        applied: 0,
        committed: info.matched.unwrap_or(0),
        snapshot_index: 0,
        log_bytes: 0,
        store_bytes: 0,
        rss_bytes: 0,
        free_bytes: 0,
        release: String::new(),
        protocol: 0,
        snapshots: SnapshotReport::default(),
    }
}
