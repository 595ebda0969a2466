//! Keeps the addresses that a bridge learns of its peer in the replicated state, so that the next
//! leader finds the peer too.

use std::convert::Infallible;
use std::time::Duration;

use super::supervisor::propose;
use crate::core::delivery::Cluster;
use crate::core::machine::{Bridge, Command};
use crate::support::env::Runtime;
use aqueduct_client::unstable::KnownMembers;

/// How often the learned addresses are compared with the recorded ones.
const INTERVAL: Duration = Duration::from_millis(500);

/// What the clients of a bridge know of its peer's members when they start.
pub(crate) fn known_members(bridge: &Bridge) -> KnownMembers {
    let members = KnownMembers::new(&bridge.spec().servers);
    match bridge.pinned_clusters() {
        Some(bond) => members.restore(bond.peer, bridge.learned_servers()),
        None => members,
    }
}

/// Records each change of `members`.
pub(super) async fn record(
    (cluster, env): (&impl Cluster, &impl Runtime),
    bridge: &Bridge,
    members: &KnownMembers,
) -> Infallible {
    let Some(bond) = bridge.pinned_clusters() else { return std::future::pending().await };
    let mut recorded = bridge.learned_servers().to_vec();
    loop {
        env.sleep(INTERVAL).await;
        let learned = members.learned();
        if learned != recorded {
            let (bridge, peer, servers) = (bridge.id(), bond.peer, learned.clone());
            if propose(cluster, Command::RecordLearnedServers { bridge, peer, servers })
                .await
                .is_ok()
            {
                recorded = learned;
            }
        }
    }
}
