//! Finds out why a member hears no leader, for `/readyz` and the log.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::context::NodeContext;
use super::formation::{Peer, probe_all};
use super::health::Health;
use crate::core::consensus::{Member, Replica};
use crate::support::env::TokioRuntime;
use crate::support::log::warn;
use crate::types::{ClusterId, advice};

/// How long an election may take before the other voters are asked, and the pause between rounds.
const ASK_AFTER: Duration = Duration::from_secs(2);
/// A write that takes this long is the reason, whatever the other voters say.
const DISK_WAIT_MAX: Duration = Duration::from_secs(1);

/// Keeps the reason in `health` up to date. Never completes.
pub async fn explain_outages(
    context: &NodeContext,
    replica: &Replica<TokioRuntime>,
    health: &Health,
) -> std::convert::Infallible {
    let mut leadership = replica.leadership();
    while leadership.wait_for(|now| now.leader.is_none()).await.is_some() {
        let mut said = String::new();
        while timeout(ASK_AFTER, leadership.wait_for(|now| now.leader.is_some())).await.is_err() {
            let members = replica.members().into_iter();
            let voters = members.filter(|info| info.voter && info.member.id != replica.me());
            let voters: Vec<Member> = voters.map(|info| info.member).collect();
            let peers = probe_all(context, voters.iter().map(|v| v.peer_addr.clone()).collect());
            let answers: Vec<_> =
                voters.into_iter().zip(peers.await).map(|(v, p)| (v, p.1)).collect();
            // A node follows a new leader only when it has synced its vote.
            let mut why = if replica.disk_wait() >= DISK_WAIT_MAX {
                "this node waits for a write to its disk; check that disk".into()
            } else {
                explain(replica.cluster_id(), replica.member(), &answers)
            };
            if let Some(evidence) = replica.refused_candidate() {
                why += &format!(
                    ". Also, {evidence}, so neither votes for the other. If no majority that \
                     agrees can be started, run {} on the node whose data is to stay",
                    advice!(recover)
                );
            }
            if why != said && leadership.peek().leader.is_none() {
                warn!("no leader is known: {why}");
                health.set_outage(Some(why.clone()));
                said = why;
            }
        }
        health.set_outage(None);
        if leadership.peek().leader.is_none() {
            // The replica has stopped.
            sleep(ASK_AFTER).await;
        }
    }
    std::future::pending().await
}

/// The reason, from what answers at the addresses of the other voters.
fn explain(cluster: ClusterId, own: &Member, voters: &[(Member, Peer)]) -> String {
    let unreached = format!(
        "this node at {}; check that address, its DNS record and the firewall",
        own.peer_addr
    );
    let is_there = |(voter, peer): &(Member, Peer)| peer.is(cluster, voter.id);
    let leads = |answer: &&(Member, Peer)| {
        is_there(answer) && matches!(answer.1, Peer::Member { leads: true, .. })
    };
    if let Some((leader, _)) = voters.iter().find(leads) {
        return format!("node {} leads, but does not reach {unreached}", leader.id);
    }
    if voters.is_empty() {
        return format!("no leader has reached {unreached}");
    }
    let list = |wanted: &dyn Fn(&(Member, Peer)) -> bool| {
        voters
            .iter()
            .filter(|answer| wanted(answer))
            .map(|(voter, peer)| match peer {
                Peer::Silent(why) if !why.is_empty() => format!("{voter} ({why})"),
                _ => voter.to_string(),
            })
            .collect::<Vec<_>>()
    };
    let lost = list(&|(_, peer)| matches!(peer, Peer::Empty(_)));
    if 2 * lost.len() > voters.len() {
        return format!(
            "the majority is lost, because there is no data at {}. Keep this node's data, even \
             if `status` shows none. Bring the disks back, or stop this node and run {} on it",
            lost.join(" and "),
            advice!(recover)
        );
    }
    match list(&|answer| !is_there(answer)) {
        missing if missing.is_empty() => "all voters answer, but have elected none".into(),
        missing => format!("the cluster lacks {}", missing.join(" and ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    #[test]
    fn the_reason_follows_from_the_other_voters() {
        let member =
            |id| Member { id: NodeId(id), peer_addr: format!("p:{id}"), ..Member::default() };
        // The answers of nodes 2, 3 and so on: leader, follower, empty, silent, or another cluster.
        for (answers, wanted) in [
            ("lf", "node 2 leads, but does not reach this node at p:1"),
            ("", "no leader has reached this node at p:1"),
            ("ee", "no data at node 2 at p:2 and node 3 at p:3"),
            ("e", "`aqueduct recover DIR`"),
            ("e-", "lacks node 2 at p:2 and node 3"),
            ("eef-", "lacks node 2"),
            ("fx", "lacks node 3 at p:3"),
            ("ff", "have elected none"),
        ] {
            let voters = (2..).zip(answers.chars()).map(|(id, answer)| {
                let peer = match answer {
                    'e' => Peer::Empty(None),
                    '-' => Peer::Silent(String::new()),
                    _ => {
                        let cluster = ClusterId(if answer == 'x' { 8 } else { 7 });
                        Peer::Member { cluster, node: NodeId(id), leads: answer != 'f' }
                    }
                };
                (member(id), peer)
            });
            let why = explain(ClusterId(7), &member(1), &voters.collect::<Vec<_>>());
            assert!(why.contains(wanted), "{answers}: {why}");
        }
    }
}
