//! What a bridge asks of its peer's admin service: the state of its legs there, and changes to the
//! proxies of its imports.

use std::time::Duration;

use aqueduct_client::unstable::KnownMembers;

use super::supervisor::propose;
use crate::client::{AdminClient, AdminError, AdminOptions};
use crate::core::delivery::Cluster;
use crate::core::machine::{Bridge, Command};
use crate::support::env::Runtime;
use crate::transport::Net;
use crate::types::{ClusterId, Direction, Leg};
use crate::wire::admin::{LegQuery, PeerLegs};

/// The time limit of one request.
const PATIENCE: Duration = Duration::from_secs(2);
/// How often, and at what interval, a reseed asks for other importers. Those ask every second.
const IMPORTER_CHECKS: u32 = 10;
const IMPORTER_CHECK_INTERVAL: Duration = Duration::from_millis(250);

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
/// `importer` is this cluster, if the caller is the running bridge.
pub(crate) async fn ask_peer<N: Net>(
    peer: &AdminClient<N>,
    cluster: &impl Cluster,
    bridge: &Bridge,
    importer: Option<ClusterId>,
) -> Result<PeerLegs, AdminError> {
    let spec = bridge.spec();
    let queries = queries(bridge, importer);
    let mut answer = peer.peer_legs(queries, spec.known_as.clone()).await?.value;
    let existing = spec.legs.iter().zip(&mut answer.legs).filter(|(_, at)| at.ledger.is_some());
    for (leg, at_peer) in existing {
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

/// A cluster that is running the imports of `bridge` now. `None` also if the peer does not say.
pub(crate) async fn running_importer<N: Net>(
    peer: &AdminClient<N>,
    env: &impl Runtime,
    bridge: &Bridge,
) -> Option<ClusterId> {
    let mut first = None;
    for _ in 0..IMPORTER_CHECKS {
        let answer = peer.peer_legs(queries(bridge, None), None).await.ok()?;
        let (cluster, requests) = answer.value.legs.iter().find_map(|leg| leg.last_importer)?;
        if *first.get_or_insert(requests) != requests {
            return Some(cluster);
        }
        env.sleep(IMPORTER_CHECK_INTERVAL).await;
    }
    None
}

fn queries(bridge: &Bridge, importer: Option<ClusterId>) -> Vec<LegQuery> {
    let query = |leg: &Leg| LegQuery {
        channel: leg.remote.clone(),
        proxy: (leg.way == Direction::Import).then(|| bridge.proxy_name(leg)),
        importer,
    };
    bridge.spec().legs.iter().map(query).collect()
}
