//! The leader's watch over the members: commits the checkpoints at which they hash their state, and
//! reports differences and missing voters in the log, `@system` and the metrics.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::sleep;

use crate::core::system::{Announcer, Kind};
use crate::operations::admin::AdminContext;
use crate::support::log::{error, info, warn};
use crate::support::metrics::Sample;
use crate::transport::Network;
use crate::types::NodeId;
use crate::wire::admin::{NodeDifference, Role};

/// The pause after a comparison, and before another attempt at a checkpoint.
const PAUSE: Duration = Duration::from_secs(2);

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
            ("voters_missing", "Voters that are unreachable or out of service.", voters_missing),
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
    admin: AdminContext<Network>,
    announcer: Announcer,
    handle: Handle,
    audit_interval: Duration,
) {
    tokio::join!(commit_checkpoints(&admin, audit_interval), compare(&admin, &announcer, &handle));
}

/// A follower's checkpoint stays due, so that changes of leader cannot postpone the audit.
async fn commit_checkpoints(admin: &AdminContext<Network>, interval: Duration) {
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

async fn compare(admin: &AdminContext<Network>, announcer: &Announcer, handle: &Handle) {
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
    admin: &AdminContext<Network>,
    announcer: &Announcer,
    reported: &mut Vec<NodeDifference>,
) -> Counts {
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
    let members = admin.replica().members();
    let missing = members.iter().filter(|info| info.voter && is_down(&info.member.id));
    let settings = found.iter().filter(|difference| difference.setting.is_some()).count();
    Counts { voters_missing: missing.count(), states: found.len() - settings, settings }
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
