//! What a bridge asks of its peer's admin service: the state of its legs there, and changes to the
//! proxies of its imports.

use std::time::Duration;

use aqueduct_client::unstable::KnownMembers;

use super::supervisor::propose;
use crate::client::{AdminClient, AdminError, AdminOptions};
use crate::core::delivery::Cluster;
use crate::core::machine::{Bridge, Command};
use crate::transport::Net;
use crate::types::{Direction, Leg};
use crate::wire::admin::{LegQuery, PeerLegs};

/// The time limit of one request.
const PATIENCE: Duration = Duration::from_secs(2);

/// An admin client for the peer of a bridge.
pub(crate) fn admin_of_peer<N: Net>(
    net: N,
    bridge: &Bridge,
    version_max: u16,
    members: KnownMembers,
) -> AdminClient<N> {
    let spec = bridge.spec();
    let mut options = AdminOptions::new(spec.servers.clone());
    options.token = spec.token.clone();
    options.patience = PATIENCE;
    options.cluster = bridge.pinned_clusters().map(|bond| bond.peer);
    AdminClient::over(net, options).at_most(version_max).knowing(members)
}

/// Asks the peer about the legs, and brings the proxies of the imports in line with the definition.
/// The answer has the legs in their order. A change that the peer refuses is the leg's refusal.
pub(crate) async fn ask_peer<N: Net>(
    peer: &AdminClient<N>,
    cluster: &impl Cluster,
    bridge: &Bridge,
) -> Result<PeerLegs, AdminError> {
    let spec = bridge.spec();
    let query = |leg: &Leg| LegQuery {
        channel: leg.remote.clone(),
        proxy: (leg.way == Direction::Import).then(|| bridge.proxy_name(leg)),
    };
    let queries = spec.legs.iter().map(query).collect();
    let mut answer = peer.peer_legs(queries, spec.known_as.clone()).await?.value;
    let existing = spec.legs.iter().zip(&mut answer.legs).filter(|(_, at)| at.ledger.is_some());
    for (leg, at_peer) in existing.filter(|_| answer.takes_updates) {
        let current = cluster.read(|machine| machine.bridge(bridge.name()).cloned());
        // A bridge that has changed is about to be restarted.
        let Some(current) = current.filter(|current| current.spec() == spec) else { break };
        let unsent = current.changes.unsent.get(&leg.remote).cloned();
        if unsent.is_none() && !at_peer.lacks_address {
            continue;
        }
        let (proxy, update) = (bridge.proxy_name(leg), unsent.clone().unwrap_or_default());
        match peer.update_import(&leg.remote, &proxy, &update, spec.known_as.clone()).await {
            Ok(()) if unsent.is_some() => {
                let (bridge, remote) = (bridge.id(), leg.remote.clone());
                // If this is lost, the change is sent again.
                let _ =
                    propose(cluster, Command::ConfirmImportUpdate { bridge, remote, update }).await;
            }
            Ok(()) => {}
            Err(AdminError::Refused(refusal)) => at_peer.refusal = Some(refusal),
            Err(error) => return Err(error),
        }
    }
    Ok(answer)
}
