//! Finds the cluster of a node whose data directory is empty, and keeps a node that has lost its disk
//! from founding a second one.
//!
//! | setting | the node |
//! |---|---|
//! | `initial_cluster` | asks all listed nodes, and then joins, founds or waits ([`decision`]) |
//! | `join` | joins through any of these members |
//! | `bootstrap` | founds a cluster, unless the members of one call it ([`second_cluster`]) |
//!
//! Meanwhile it answers on all its ports with what it waits for.

mod decision;
mod probe;
pub mod second_cluster;

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use self::decision::{RECOVER, Step, decide};
use self::probe::{EmptyRouter, Founding, probe_with_version};
pub use self::probe::{Peer, probe_all};
use super::config::{Settings, is_loopback};
use super::context::NodeContext;
use super::error::{NodeError, bad_setting};
use super::health::Health;
use super::join::{BOOTSTRAP_NODE, peer_client_of, to_wire};
use super::known_peers;
use super::sockets::Sockets;
use crate::client::{AdminClient, AdminError};
use crate::core::consensus::Member;
use crate::core::storage::Owner;
use crate::operations::admin::{JOINING_NODE, LISTED_NODE};
use crate::support::env::Runtime;
use crate::support::log::{info, warn};
use crate::transport::Network;
use crate::types::{ClusterId, Code, advice};
use crate::wire::admin::{Joined, MemberEntry, Role};

/// How long a node that other machines can reach listens for calls before it counts as new. Members
/// call a voter at least twice a second.
const LISTEN_TIME: Duration = Duration::from_secs(2);
/// The first time limit of a request to the cluster. A failed request is repeated.
const ASK_FIRST: Duration = Duration::from_secs(5);
/// The limit doubles up to this while answers are late, because a repeated admission begins anew.
const ASK_MAX: Duration = Duration::from_secs(80);
/// The least limit for an admission by a cluster that has just answered. It takes up to four commits.
const ADMISSION_MIN: Duration = Duration::from_secs(30);
/// Pause between attempts.
const PAUSE: Duration = Duration::from_millis(250);
/// How often a node that still waits says so in its log.
pub const REMIND_EVERY: Duration = Duration::from_secs(30);

/// The ids to store in the empty data directory.
pub struct Admission {
    pub owner: Owner,
    /// Peer addresses of the cluster's members; empty for its founder.
    pub seed_peers: Vec<String>,
}

/// The result of one attempt.
enum Attempt {
    Admitted(Admission),
    /// The node must try again, for this reason.
    Wait(String),
}

/// Founds or joins a cluster, as the settings say. `None` if the node was to bootstrap but has lost its
/// disk, which is then stored.
pub async fn find_cluster(
    context: &NodeContext,
    member: &Member,
    listeners: &Sockets,
    health: &Health,
) -> Result<Option<Admission>, NodeError> {
    let config = &context.settings;
    // Saved peers mean that this directory belonged to a cluster, so it never founds one.
    let former_peers = known_peers::read(&config.data_dir);
    let is_new = former_peers.is_empty();
    if !is_new {
        check_may_have_peers(config)?;
    }
    let listen_time = if is_loopback(&config.peer) { Duration::ZERO } else { LISTEN_TIME };
    let founding = Founding {
        peer_addr: member.peer_addr.clone(),
        initial_cluster: if is_new { context.settings.initial_cluster.clone() } else { Vec::new() },
        not_before: Instant::now() + listen_time,
        calls: context.ports.foreign_calls.clone(),
    };
    let finding = async {
        if is_new && config.bootstrap {
            health.set_unavailable("starting: listening for the members of an existing cluster");
            let is_called = second_cluster::is_called_within(context, listen_time).await?;
            return Ok((!is_called).then(|| found(context)));
        }
        let servers = [context.configured_peers(), former_peers].concat();
        if servers.is_empty() {
            return Err(NodeError::Nowhere { dir: config.data_dir.display().to_string() });
        }
        let mut said: Option<(String, Instant)> = None;
        let mut limit = ASK_FIRST;
        loop {
            let attempt = match founding.initial_cluster.is_empty() {
                true => join(context, member, None, &servers, &mut limit).await?,
                false => found_or_join(context, member, &founding, &mut limit).await?,
            };
            let why = match attempt {
                Attempt::Admitted(admission) => return Ok(Some(admission)),
                Attempt::Wait(why) if is_new => format!("joining: {why}"),
                Attempt::Wait(why) => format!(
                    "joining: {why}. This node has belonged to a cluster, and founds none unless you \
                     move the contents of {} away",
                    config.data_dir.display()
                ),
            };
            if said.as_ref().is_none_or(|(old, at)| *old != why || at.elapsed() > REMIND_EVERY) {
                warn!("{why}");
                health.set_unavailable(&why);
                said = Some((why, Instant::now()));
            }
            sleep(PAUSE).await;
        }
    };
    health.set_unavailable("joining");
    let router = EmptyRouter::new(founding.clone(), health.clone());
    let answering = context.serve_borrowed(listeners, std::sync::Arc::new(router))?;
    tokio::select! { biased;
        found = finding => found,
        never = answering => match never {},
    }
}

/// Refuses a node that has other members, and would found a second cluster if it lost its disk.
pub fn check_may_have_peers(settings: &Settings) -> Result<(), NodeError> {
    match settings.objection_to_peers() {
        Some(why) => Err(bad_setting(settings.founding_key(), why)),
        None => Ok(()),
    }
}

fn found(context: &NodeContext) -> Admission {
    // A cluster id of zero would read as "no cluster".
    let cluster = ClusterId(context.env.random().max(1));
    info!(%cluster, "founding a new cluster");
    Admission { owner: Owner { cluster, node: BOOTSTRAP_NODE }, seed_peers: Vec::new() }
}

/// One attempt of a node with `initial_cluster`.
async fn found_or_join(
    context: &NodeContext,
    member: &Member,
    founding: &Founding,
    limit: &mut Duration,
) -> Result<Attempt, NodeError> {
    let listed = &founding.initial_cluster;
    let others = listed.iter().filter(|addr| **addr != member.peer_addr).cloned();
    let (peers, version) = probe_with_version(context, others.collect()).await;
    let (cluster, through) = match decide(&member.peer_addr, listed, &peers) {
        Step::Wait(why) => return Ok(Attempt::Wait(why)),
        Step::Found => {
            context.founders_version.store(version, Ordering::Relaxed);
            return Ok(match founding.objection() {
                Some(why) => Attempt::Wait(format!("this node {why}")),
                None => Attempt::Admitted(found(context)),
            });
        }
        Step::Join { cluster, through } => (cluster, through),
    };
    let members = match client(context, Some(cluster), &through, *limit).cluster().await {
        Ok(answer) => answer.value.members,
        Err(AdminError::Refused(why)) if why.code == Code::Unauthorized => {
            return Ok(Attempt::Wait(format!(
                "{} belongs to cluster {cluster}, and {}. Correct initial_cluster, or give all nodes the \
                 same cluster_token_file",
                through.join(", "),
                why.message
            )));
        }
        Err(error) => {
            if matches!(error, AdminError::Unreachable { .. }) {
                *limit = ASK_MAX.min(2 * *limit);
            }
            let through = through.join(", ");
            let why =
                format!("cluster {cluster} at {through} has no leader that can admit this node");
            return Ok(Attempt::Wait(format!("{why} ({}). {RECOVER}", cause(&error))));
        }
    };
    let is_known = members.iter().any(|known| known.peer_addr == member.peer_addr);
    let voters = members.iter().filter(|known| known.role != Role::Learner).count();
    let is_stranger = !is_known && through.len() == 1 && voters > 1;
    if let Some(MemberEntry { id, peer_addr, .. }) =
        silent_voter(context, member, cluster, members).await
    {
        return Ok(Attempt::Wait(format!(
            "voter {id} at {peer_addr} does not answer, and this node ({}) has the address of no \
             member. Start that node, or if this one takes its place: {}",
            member.peer_addr,
            advice!(cluster_remove, id)
        )));
    }
    // All voters answer, so the list lacks the others.
    if is_stranger {
        return Ok(Attempt::Wait(format!(
            "{} belongs to cluster {cluster}, whose other voters are not in initial_cluster. Correct the \
             list. To add this node to that cluster, name a member in `join` instead",
            through.join(", ")
        )));
    }
    *limit = ADMISSION_MIN.max(*limit);
    join(context, member, Some(cluster), &through, limit).await
}

/// A voter that is silent while this node replaces nobody. This node may be that voter under another
/// address, and would then add a vote without removing the lost one.
async fn silent_voter(
    context: &NodeContext,
    member: &Member,
    cluster: ClusterId,
    mut members: Vec<MemberEntry>,
) -> Option<MemberEntry> {
    if members.iter().any(|known| known.peer_addr == member.peer_addr) {
        return None;
    }
    members.retain(|known| known.role != Role::Learner);
    let peers = probe_all(context, members.iter().map(|m| m.peer_addr.clone()).collect()).await;
    let mut answers = members.into_iter().zip(peers);
    answers.find(|(voter, (_, peer))| !peer.is(cluster, voter.id)).map(|(voter, _)| voter)
}

/// One request to be admitted as a learner.
async fn join(
    context: &NodeContext,
    member: &Member,
    cluster: Option<ClusterId>,
    servers: &[String],
    limit: &mut Duration,
) -> Result<Attempt, NodeError> {
    let through = servers.join(", ");
    let joined = client(context, cluster, servers, *limit).join(to_wire(member)).await;
    if matches!(joined, Err(AdminError::Unknown { .. })) {
        *limit = ASK_MAX.min(2 * *limit);
    }
    match joined {
        Ok(Joined { cluster_id, node_id, members }) => {
            info!(cluster = %cluster_id, node = %node_id, "admitted as a learner");
            let seed_peers = members.into_iter().map(|member| member.peer_addr).collect();
            let owner = Owner { cluster: cluster_id, node: node_id };
            Ok(Attempt::Admitted(Admission { owner, seed_peers }))
        }
        Err(error) if is_final(&error) => Err(NodeError::Join { through, error }),
        Err(AdminError::Refused(why)) if why.code == Code::MembershipRefused => {
            Ok(Attempt::Wait(format!("cannot join through {through} yet: {why}")))
        }
        Err(error) => Ok(Attempt::Wait(format!(
            "cannot join through {through} yet: {error}. If those are not running members, start them \
             or correct `join`. {RECOVER}"
        ))),
    }
}

/// A new client for each attempt, because a reload may have changed the token.
fn client(
    context: &NodeContext,
    cluster: Option<ClusterId>,
    servers: &[String],
    limit: Duration,
) -> AdminClient<Network> {
    // Only a node with `initial_cluster` has learned the cluster's id.
    let name = if cluster.is_some() { LISTED_NODE } else { JOINING_NODE };
    // The cluster must know what this build can read, whatever its `protocol_version_max`.
    peer_client_of(cluster, servers.to_vec(), context, name, limit)
        .at_most(crate::wire::PROTOCOL_VERSION)
}

/// Whether a retry would fail in the same way.
fn is_final(error: &AdminError) -> bool {
    let AdminError::Refused(rejection) = error else { return false };
    // An address can pass to another cluster between a probe and the request.
    let may_pass = matches!(rejection.code, Code::MembershipRefused | Code::WrongCluster);
    !rejection.code.retryable() && !may_pass
}

/// An error without its hint, which is meant for clients.
fn cause(error: &AdminError) -> String {
    match error {
        AdminError::Refused(rejection) => rejection.message.clone(),
        other => other.to_string(),
    }
}
