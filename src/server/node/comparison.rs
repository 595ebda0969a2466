//! The leader's watch over the members: commits the checkpoints at which they hash their state, and
//! reports differences and missing voters in the log, `@system` and the metrics. A leader whose own state
//! differs hands over.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::sleep;

use crate::core::system::{Announcer, Kind};
use crate::operations::admin::AdminContext;
use crate::support::log::{error, info, warn};
use crate::support::metrics::Sample;
use crate::types::NodeId;
use crate::types::unstable::NodeTrouble;
use crate::wire::admin::{NodeDifference, NodeReport, Role};

/// The pause after a comparison, and before another attempt at a checkpoint.
const PAUSE: Duration = Duration::from_secs(2);

/// A successor may lag by this many log entries.
const LAG_MAX: u64 = 256;

/// The counts of the latest comparison, while this node leads. Cheap to clone.
#[derive(Clone, Default)]
pub struct Handle(Arc<Mutex<Option<Counts>>>);

#[derive(Clone, Copy)]
struct Counts {
    voters_missing: usize,
    states: usize,
    settings: usize,
}

impl Handle {
    /// Adds the counts, if there are any.
    pub fn metrics(&self, sample: &mut Sample) {
        let Some(Counts { voters_missing, states, settings }) = *self.0.lock() else { return };
        for (name, help, count) in [
            (
                "voters_missing",
                "Voters that are unreachable, stalled or out of service.",
                voters_missing,
            ),
            ("states_differing", "Nodes whose state failed the latest audit.", states),
            (
                "settings_differing",
                "Settings that must be equal on all nodes and differ.",
                settings,
            ),
        ] {
            sample.gauge(name, help, count as f64);
        }
    }
}

/// Runs while the node is in service. Never completes.
pub async fn run(
    admin: AdminContext,
    announcer: Announcer,
    handle: Handle,
    audit_interval: Duration,
) {
    tokio::join!(commit_checkpoints(&admin, audit_interval), compare(&admin, &announcer, &handle));
}

/// A follower's checkpoint stays due, so that changes of leader cannot postpone the audit.
async fn commit_checkpoints(admin: &AdminContext, interval: Duration) {
    if interval.is_zero() {
        return;
    }
    loop {
        sleep(interval).await;
        while admin.leadership().tenure.is_none() || admin.checkpoint().await.is_err() {
            sleep(PAUSE).await;
        }
    }
}

async fn compare(admin: &AdminContext, announcer: &Announcer, handle: &Handle) {
    let mut leadership = admin.replica().leadership();
    let mut reported = Vec::new();
    loop {
        let counts = if leadership.get().tenure.is_some() {
            Some(compare_once(admin, announcer, &mut reported).await)
        } else {
            reported.clear();
            None
        };
        *handle.0.lock() = counts;
        tokio::select! {
            () = sleep(PAUSE) => {}
            Some(_) = leadership.changed() => {}
        }
    }
}

async fn compare_once(
    admin: &AdminContext,
    announcer: &Announcer,
    reported: &mut Vec<NodeDifference>,
) -> Counts {
    let committed = admin.replica().status().committed;
    let list = admin.node_list().await;
    let found = &list.differences;
    let is_down = |id: &NodeId| {
        list.nodes.iter().any(|node| node.report.id == *id && node.report.role == Role::Down)
    };
    reported.retain(|old| {
        // A node that does not answer may still differ.
        let lasts = is_among(old, found) || old.nodes.iter().any(is_down);
        if !lasts {
            info!(difference = old.message, "a difference between nodes is no longer found");
        }
        lasts
    });
    for difference in found {
        if !is_among(difference, reported) {
            report(difference, announcer);
            reported.push(difference.clone());
        }
    }
    let reports: Vec<&NodeReport> = list.nodes.iter().map(|node| &node.report).collect();
    if let Some(successor) = successor(admin.me(), committed, &reports, found) {
        warn!(%successor, "the state of this leader differs from that of the majority; handing over");
        if let Err(error) = admin.replica().transfer(Some(successor)).await {
            warn!(%error, "leadership could not be handed over");
        }
    }
    let is_stalled = |id| {
        reports
            .iter()
            .any(|node| node.id == id && NodeTrouble::of(&node.state) == Some(NodeTrouble::Stalled))
    };
    let members = admin.replica().members();
    let missing = members
        .iter()
        .filter(|info| info.voter && (is_down(&info.member.id) || is_stalled(info.member.id)));
    let settings = found.iter().filter(|difference| difference.setting.is_some()).count();
    Counts { voters_missing: missing.count(), states: found.len() - settings, settings }
}

/// The voter that `leader` hands over to, if its own state differs. Only nodes of one release are compared,
/// and a node is not found to differ if most of them agree with it.
fn successor(
    leader: NodeId,
    committed: u64,
    nodes: &[&NodeReport],
    found: &[NodeDifference],
) -> Option<NodeId> {
    let differs = |id| {
        found.iter().any(|difference| difference.setting.is_none() && difference.nodes == [id])
    };
    let own = nodes.iter().find(|node| node.id == leader && differs(leader))?;
    let fit = nodes.iter().filter(|node| {
        let is_current = node.state == "healthy" && node.applied + LAG_MAX >= committed;
        node.role == Role::Follower
            && is_current
            && node.release == own.release
            && !differs(node.id)
    });
    fit.max_by_key(|node| node.applied).map(|node| node.id)
}

fn is_among(difference: &NodeDifference, others: &[NodeDifference]) -> bool {
    others.iter().any(|other| subject(other) == subject(difference))
}

/// The setting's key, or the id of the node whose state differs.
fn subject(difference: &NodeDifference) -> String {
    let node = || difference.nodes.first().map(NodeId::to_string);
    difference.setting.clone().or_else(node).unwrap_or_default()
}

fn report(difference: &NodeDifference, announcer: &Announcer) {
    let NodeDifference { setting, nodes, message, hint, .. } = difference;
    if setting.is_some() {
        warn!("{message}: {hint}");
        let data = json!({ "setting": setting, "reason": message });
        announcer.announce(Kind::SettingDiffers, &subject(difference), data);
    } else {
        error!("{message}: {hint}");
        let data = json!({ "node": nodes.first(), "reason": message });
        announcer.announce(Kind::NodeStateDiffers, &subject(difference), data);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::router::unavailable_router;
    use crate::types::{Code, Rejection};

    #[test]
    fn a_leader_that_differs_chooses_only_a_current_voter_that_agrees() {
        type Change = fn(&mut NodeReport);
        let cases: [(&[u64], Change, Option<u64>); 8] = [
            (&[1], |_| {}, Some(2)),
            (&[], |_| {}, None),
            (&[2], |_| {}, None),
            (&[1, 2], |_| {}, None),
            (&[1], |other| other.applied = 10, None),
            (&[1], |other| other.role = Role::Learner, None),
            (&[1], |other| other.state = "disk short".into(), None),
            (&[1], |other| other.release = "0.3.0".into(), None),
        ];
        let router =
            unavailable_router(Rejection::new(Code::NoLeader, "healthy"), None, String::new(), 0);
        let node = |id, role| NodeReport {
            id: NodeId(id),
            role,
            applied: 1_000,
            ..router.handler.report.clone()
        };
        for (differing, change, wanted) in cases {
            let mut other = node(2, Role::Follower);
            change(&mut other);
            let mut found = vec![NodeDifference::default(); differing.len()];
            for (difference, id) in found.iter_mut().zip(differing) {
                difference.nodes = vec![NodeId(*id)];
            }
            let chosen = successor(NodeId(1), 1_000, &[&node(1, Role::Leader), &other], &found);
            assert_eq!(chosen, wanted.map(NodeId), "{differing:?}, {other:?}");
        }
    }
}
