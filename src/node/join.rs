//! How a node becomes a member of a cluster (bootstrap or join), and how it registers its addresses
//! after each start.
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
use tracing::{debug, info, warn};

use super::context::NodeContext;
use super::error::NodeError;
use crate::admin::AdminContext;
use crate::client::{AdminClient, AdminError, AdminOptions};
use crate::consensus::Member;
use crate::env::Runtime;
use crate::storage::Owner;
use crate::transport::Network;
use crate::types::{ClusterId, Code, NodeId, Rejection};
use crate::wire::admin::{self, Joined};

/// Id of the node that bootstraps a cluster.
pub const BOOTSTRAP_NODE: NodeId = NodeId(1);
/// Time limit of one round of join attempts. A failed round is logged and repeated.
const JOIN_ROUND: Duration = Duration::from_secs(5);
/// How long a learner may take to catch up before it repeats its request for promotion.
const PROMOTE_ROUND: Duration = Duration::from_secs(150);
/// Pause between attempts to register.
const REGISTER_PAUSE: Duration = Duration::from_millis(100);
/// Pause between searches for members whose addresses have changed.
const SEARCH_PAUSE: Duration = Duration::from_millis(250);
/// Time limit of one request in such a search.
const SEARCH_ROUND: Duration = Duration::from_secs(1);
/// How long a restarted node waits for the `join` addresses to name their cluster.
const SAME_CLUSTER_MAX: Duration = Duration::from_millis(500);
/// Pause between rounds of join attempts.
const JOIN_PAUSE: Duration = Duration::from_millis(500);

/// The result of bootstrapping or joining: the ids to store in the empty data directory.
pub struct Admission {
    pub owner: Owner,
    /// Peer addresses of the cluster's members; empty after a bootstrap.
    pub seed_peers: Vec<String>,
}

/// Picks the id of a new cluster, or joins an existing one as a learner, as the settings say.
pub async fn bootstrap_or_join(
    context: &NodeContext,
    member: &Member,
) -> Result<Admission, NodeError> {
    let NodeContext { config, env, .. } = context;
    if config.bootstrap {
        // A cluster id of zero would read as "no cluster".
        let cluster = ClusterId(env.random().max(1));
        info!(%cluster, "founding a new cluster");
        return Ok(Admission {
            owner: Owner { cluster, node: BOOTSTRAP_NODE },
            seed_peers: Vec::new(),
        });
    }
    if config.join.is_empty() {
        return Err(NodeError::Nowhere { dir: config.data_dir.display().to_string() });
    }
    let Joined { cluster_id, node_id, members } = join(context, member).await?;
    info!(cluster = %cluster_id, node = %node_id, "admitted as a learner");
    let seed_peers = members.into_iter().map(|member| member.peer_addr).collect();
    Ok(Admission { owner: Owner { cluster: cluster_id, node: node_id }, seed_peers })
}

/// Checks that the `join` addresses belong to the same cluster as the data directory. Passes if
/// none answers in time, because a restart must not depend on other nodes.
pub async fn check_same_cluster(context: &NodeContext, mine: ClusterId) -> Result<(), NodeError> {
    let config = &context.config;
    if config.join.is_empty() {
        return Ok(());
    }
    let client = peer_client(config.join.clone(), context, "a returning node", SAME_CLUSTER_MAX);
    match client.cluster_info().await {
        Ok(info) if info.cluster_id != mine => Err(NodeError::OtherCluster {
            dir: config.data_dir.display().to_string(),
            mine,
            through: config.join.join(", "),
            other: info.cluster_id,
        }),
        _ => Ok(()),
    }
}

/// Asks to join until a member admits this node or refuses it permanently.
async fn join(context: &NodeContext, member: &Member) -> Result<Joined, NodeError> {
    let NodeContext { config, env, .. } = context;
    loop {
        // A reload may have changed the token since the last round.
        let client = peer_client(config.join.clone(), context, "a joining node", JOIN_ROUND);
        // The cluster must know what this build can read, whatever its `protocol_version_max`.
        let client = client.at_most(crate::wire::PROTOCOL_VERSION);
        let error = match client.join(to_wire(member)).await {
            Ok(joined) => return Ok(joined),
            Err(error) => error,
        };
        if is_final(&error) {
            return Err(NodeError::Join { through: config.join.join(", "), error });
        }
        warn!(through = config.join.join(","), %error, "cannot join yet; retrying");
        env.sleep(JOIN_PAUSE).await;
    }
}

/// Whether a retry would fail in the same way.
fn is_final(error: &AdminError) -> bool {
    let AdminError::Refused(rejection) = error else { return false };
    !rejection.code.retryable() && rejection.code != Code::MembershipRefused
}

/// Retries until the cluster lists this node as a voter at its current addresses. For a member that
/// restarts unchanged, this changes nothing.
///
/// # Errors
/// [`NodeError::Removed`] if the cluster says that this node is not a member.
pub async fn register(
    admin_context: &AdminContext<Network>,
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
    admin_context: &AdminContext<Network>,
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
        async move { client.join(to_wire(member)).await }
    });
    let mut leadership = admin_context.replica().leadership();
    tokio::select! { biased;
        accepted = first_accepted(requests.collect()) => accepted?,
        Some(_) = leadership.wait_for(|now| now.tenure.is_some()) => {
            return Err(retry("this node leads now"));
        }
        found = find_moved_members(admin_context, member, &servers, net) => {
            seed_peers.extend(found);
            return Err(retry("members have moved"));
        }
    }
    member_client(admin_context, servers, net, PROMOTE_ROUND).promote(member.id).await?;
    Ok(())
}

fn retry(why: &str) -> AdminError {
    AdminError::Refused(Rejection::new(Code::NoLeader, why))
}

/// Waits until this node or one of `servers` knows peer addresses that are not in `servers`, and
/// returns them. Returns none if the cluster token changes, so that the caller begins again.
async fn find_moved_members(
    admin_context: &AdminContext<Network>,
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
async fn first_accepted(
    mut requests: FuturesUnordered<impl Future<Output = Result<Joined, AdminError>>>,
) -> Result<(), AdminError> {
    let mut failed = AdminError::Unreachable { patience: JOIN_ROUND, last: "nobody to ask".into() };
    while let Some(answer) = requests.next().await {
        match answer {
            Ok(_) => return Ok(()),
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
        .at_most(context.config.protocol_version_max)
}

/// An admin client that talks to this node's cluster only: a member's old address may belong to
/// another cluster by now.
fn member_client(
    admin_context: &AdminContext<Network>,
    servers: Vec<String>,
    net: &Network,
    patience: Duration,
) -> AdminClient<Network> {
    AdminClient::over(
        net.clone(),
        AdminOptions {
            servers,
            token: admin_context.replica().token(),
            name: format!("node {}", admin_context.replica().me()),
            cluster: Some(admin_context.cluster()),
            patience,
        },
    )
    .at_most(admin_context.replica().protocol_version())
}

fn to_wire(member: &Member) -> admin::Member {
    let Member { id, peer_addr, client_addr, admin_addr } = member.clone();
    admin::Member { id, peer_addr, client_addr, admin_addr }
}
