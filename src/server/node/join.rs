//! How a node that has its id becomes a voter, and how it registers its addresses after each start.
//!
//! Joining: the leader adds the node as a learner and assigns its id. The node stores the id,
//! starts, receives the log, and asks for promotion to voter. A node that crashes on the way asks
//! again; a learner that has not been heard from since is dropped when the same address joins
//! again.
//!
//! Changing addresses: a node sends its addresses to every member it can find. While there is no
//! leader it also asks them for the addresses of the others, so one reachable member is enough for
//! all members to find each other and hold an election.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;

use super::context::NodeContext;
use super::error::NodeError;
use super::formation::probe_all;
use crate::client::{AdminClient, AdminError, AdminOptions};
use crate::core::consensus::Member;
use crate::operations::admin::AdminContext;
use crate::support::env::Runtime;
use crate::support::log::{debug, warn};
use crate::transport::Network;
use crate::types::{ClusterId, Code, NodeId, Rejection};
use crate::wire::admin;

/// Id of the node that founds a cluster.
pub const BOOTSTRAP_NODE: NodeId = NodeId(1);
/// Time limit of one attempt to register.
const JOIN_ROUND: Duration = Duration::from_secs(5);
/// How long a learner may take to catch up before it repeats its request for promotion.
const PROMOTE_ROUND: Duration = Duration::from_secs(150);
/// Pause between attempts to register.
const REGISTER_PAUSE: Duration = Duration::from_millis(100);
/// Pause between searches for members whose addresses have changed.
const SEARCH_PAUSE: Duration = Duration::from_millis(250);
/// Time limit of one request in such a search: several round trips of a long link.
const SEARCH_ROUND: Duration = Duration::from_secs(2);

/// Warns of configured peer addresses that belong to another cluster. A member with data goes on
/// all the same: addresses pass to other nodes, and its own cluster may need its vote.
pub async fn warn_of_other_clusters(context: &NodeContext, mine: ClusterId) {
    for (addr, peer) in probe_all(context, context.configured_peers()).await {
        if let Some(other) = peer.cluster().filter(|other| *other != mine) {
            warn!(
                "{addr} of `join` or `initial_cluster` belongs to cluster {other}; this node stays in \
                 cluster {mine}, as its data directory says"
            );
        }
    }
}

/// Retries until the cluster lists this node as a voter at its current addresses. For a member that
/// restarts unchanged, this changes nothing.
///
/// # Errors
/// [`NodeError::Removed`] if the cluster says that this node is not a member.
pub async fn register(
    admin_context: &AdminContext,
    member: &Member,
    seed_peers: &[String],
    net: &Network,
) -> Result<(), NodeError> {
    let mut seed_peers: BTreeSet<String> = seed_peers.iter().cloned().collect();
    loop {
        let error = match try_register(admin_context, member, &mut seed_peers, net).await {
            Ok(()) => return Ok(()),
            Err(AdminError::Refused(rejection)) if rejection.code == Code::NotAllowed => {
                return Err(NodeError::Removed(member.id));
            }
            Err(error) => error,
        };
        debug!(%error, "this node is not registered with its cluster yet; retrying");
        admin_context.env().sleep(REGISTER_PAUSE).await;
    }
}

/// One attempt to register. It ends early if it finds members at new addresses, and adds those to
/// `seed_peers`.
async fn try_register(
    admin_context: &AdminContext,
    member: &Member,
    seed_peers: &mut BTreeSet<String>,
    net: &Network,
) -> Result<(), AdminError> {
    if admin_context.leadership().tenure.is_some() {
        admin_context.join(to_wire(member)).await.map_err(AdminError::Refused)?;
        admin_context.promote(member.id).await.map_err(AdminError::Refused)?;
        return Ok(());
    }
    let known =
        admin_context.replica().members().into_iter().filter(|info| info.member.id != member.id);
    let mut servers: Vec<_> = known.map(|info| info.member.peer_addr).collect();
    servers.extend(seed_peers.iter().cloned());
    servers.retain(|addr| *addr != member.peer_addr);
    servers.sort();
    servers.dedup();
    if servers.is_empty() {
        // A single node will elect itself, and a later attempt takes the branch above.
        return Err(retry("no leader yet"));
    }
    // Tell every member separately: committing the new address may need the vote of a member that
    // has to learn that address first.
    let requests = servers.iter().map(|server| {
        let client = member_client(admin_context, vec![server.clone()], net, JOIN_ROUND);
        async move { client.join(to_wire(member)).await.map(|joined| (server, joined)) }
    });
    let mut leadership = admin_context.replica().leadership();
    let (accepted_by, joined) = tokio::select! { biased;
        accepted = first_accepted(requests.collect()) => accepted?,
        Some(_) = leadership.wait_for(|now| now.tenure.is_some()) => {
            return Err(retry("this node leads now"));
        }
        found = find_moved_members(admin_context, member, &servers, net) => {
            seed_peers.extend(found);
            return Err(retry("members have moved"));
        }
    };
    // Only members now: a stranger's refusal would end the request.
    let others = joined.members.into_iter().filter(|other| other.id != member.id);
    let members = std::iter::once(accepted_by.clone()).chain(others.map(|other| other.peer_addr));
    member_client(admin_context, members.collect(), net, PROMOTE_ROUND).promote(member.id).await?;
    Ok(())
}

fn retry(why: &str) -> AdminError {
    AdminError::Refused(Rejection::new(Code::NoLeader, why))
}

/// Waits until this node or one of `servers` knows peer addresses that are not in `servers`, and
/// returns them. Returns none if the cluster token changes, so that the caller begins again.
async fn find_moved_members(
    admin_context: &AdminContext,
    member: &Member,
    servers: &[String],
    net: &Network,
) -> Vec<String> {
    let token = admin_context.replica().token();
    let clients: Vec<_> = servers
        .iter()
        .map(|server| member_client(admin_context, vec![server.clone()], net, SEARCH_ROUND))
        .collect();
    loop {
        admin_context.env().sleep(SEARCH_PAUSE).await;
        if token != admin_context.replica().token() {
            return Vec::new();
        }
        let answers = join_all(clients.iter().map(|client| client.cluster_info())).await;
        let infos = answers.into_iter().flatten().chain([admin_context.cluster_info()]);
        let found: Vec<String> = infos
            .flat_map(|info| info.members)
            .filter(|other| other.id != member.id)
            .map(|other| other.peer_addr)
            .filter(|addr| *addr != member.peer_addr && !servers.contains(addr))
            .collect();
        if !found.is_empty() {
            return found;
        }
    }
}

/// Waits until one member accepts the registration or says that this node is not a member.
async fn first_accepted<T>(
    mut requests: FuturesUnordered<impl Future<Output = Result<T, AdminError>>>,
) -> Result<T, AdminError> {
    let mut failed = AdminError::Unreachable { patience: JOIN_ROUND, last: "nobody to ask".into() };
    while let Some(answer) = requests.next().await {
        match answer {
            Ok(accepted) => return Ok(accepted),
            Err(AdminError::Refused(rejection)) if rejection.code == Code::NotAllowed => {
                return Err(AdminError::Refused(rejection));
            }
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

/// An admin client for the peer ports at `servers`, with the cluster token. It talks to any
/// cluster.
pub fn peer_client(
    servers: Vec<String>,
    context: &NodeContext,
    name: &str,
    patience: Duration,
) -> AdminClient<Network> {
    peer_client_of(None, servers, context, name, patience)
}

/// Like [`peer_client`], but uses only the servers of `cluster` if that is known.
pub fn peer_client_of(
    cluster: Option<ClusterId>,
    servers: Vec<String>,
    context: &NodeContext,
    name: &str,
    patience: Duration,
) -> AdminClient<Network> {
    let credentials = &context.ports.credentials;
    let options = AdminOptions {
        cluster,
        token: credentials.cluster_token(),
        name: name.to_string(),
        patience,
        ..AdminOptions::new(servers)
    };
    AdminClient::over(credentials.tls().peer_network(), options)
        .at_most(context.settings.protocol_version_max)
        // Members tell clients their client addresses, which are of no use for peer requests.
        .knowing(Default::default())
}

/// An admin client that talks to this node's cluster only: a member's old address may belong to
/// another cluster by now.
fn member_client(
    admin_context: &AdminContext,
    servers: Vec<String>,
    net: &Network,
    patience: Duration,
) -> AdminClient<Network> {
    AdminClient::over(
        net.clone(),
        AdminOptions {
            servers,
            token: admin_context.replica().token(),
            token_source: None,
            name: format!("node {}", admin_context.replica().me()),
            cluster: Some(admin_context.cluster()),
            patience,
        },
    )
    .at_most(admin_context.replica().protocol_version())
    .knowing(Default::default())
}

/// A member as admin requests carry it.
pub fn to_wire(member: &Member) -> admin::Member {
    let Member { id, peer_addr, client_addr, admin_addr } = member.clone();
    admin::Member { id, peer_addr, client_addr, admin_addr }
}
