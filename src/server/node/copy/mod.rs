//! Finds out whether this node runs on a copy of another node's data directory.
//!
//! A node is a copy if another process answers under its id at the address that the cluster has for it. So is
//! a node at a new address that lacks entries which were confirmed at the old one. It checks:
//!
//! - before it takes part, if its address is new or is only advertised;
//! - before it registers, and whenever no leader reaches it;
//! - before it has itself removed as damaged.
//!
//! The members' own guard is in `src/server/operations/admin/copies.rs`.

use std::time::{Duration, Instant};

use aqueduct_client::unstable::await_name;
use tokio::time::{sleep, timeout};

use super::context::NodeContext;
use super::health::Health;
use super::known_peers;
use crate::core::consensus::Replica;
use crate::core::storage::Identity;
use crate::operations::admin::{Occupant, OccupantProbe};
use crate::support::env::TokioRuntime;
use crate::support::log::warn;
use crate::support::planted::{Bug, planted};
use crate::types::advice;

/// The time limit of a connection. It allows for one lost packet.
const CONNECT_MAX: Duration = Duration::from_millis(1300);
/// The time limit of the question to the leader.
const LEADER_MAX: Duration = Duration::from_secs(3);
/// The most that the call to the advertised address delays a start.
const ADVERTISED_MAX: Duration = Duration::from_millis(500);
/// Pause between checks.
const PAUSE: Duration = Duration::from_secs(1);
/// How long an original may take to restart, where a node waits for that.
const RESTART_MAX: Duration = Duration::from_secs(10);

/// The result of one check.
enum Finding {
    /// Names the original, and how it is known.
    Copy(String),
    /// A process hangs at this address, which the cluster has for the node.
    Hung(String),
    /// The cluster has another address for the node, and nothing answers there.
    Moved,
    /// The cluster has this process's address, or has no such member.
    Original,
    /// No leader has answered.
    Unknown,
}

/// Calls the advertised peer address, which a cloned machine shares with its original. The node's own
/// ports must not be bound yet. Returns the evidence if this node is a copy.
pub async fn check_advertised(
    context: &NodeContext,
    identity: Identity,
    is_damaged: bool,
) -> Option<String> {
    let peer_addr = context.settings.advertise_peer.as_deref()?;
    let check = CopyCheck { context, identity, peer_addr, is_damaged };
    await_name(peer_addr).await;
    match timeout(ADVERTISED_MAX, check.at(peer_addr, false)).await {
        Ok(Finding::Copy(evidence)) => Some(evidence),
        _ => None,
    }
}

/// The address that the node's own log has for it.
pub fn recorded_address(replica: &Replica<TokioRuntime>) -> Option<String> {
    let own = replica.members().into_iter().find(|info| info.member.id == replica.me())?;
    Some(own.member.peer_addr)
}

/// The checks of a node whose peer port answers. Each returns the evidence if the node is a copy.
pub struct CopyCheck<'a> {
    pub context: &'a NodeContext,
    pub identity: Identity,
    /// The advertised address of this process.
    pub peer_addr: &'a str,
    /// A quarantined process bars only a damaged one, which could otherwise have it removed.
    pub is_damaged: bool,
}

impl CopyCheck<'_> {
    /// Checks a node that starts at a new address. Waits while a process hangs at the old one.
    pub async fn before_move(
        &self,
        replica: &Replica<TokioRuntime>,
        health: &Health,
    ) -> Option<String> {
        let mut hung_at: Option<Instant> = None;
        loop {
            match self.of_replica(replica, self.context.configured_peers()).await {
                Finding::Copy(evidence) => return Some(evidence),
                Finding::Hung(addr) => {
                    let why = format!(
                        "this node may be a copy: a process at its old address {addr} accepts \
                         connections and does not answer. If this node has moved, end that \
                         process, or block that address; or run {}, and join an empty node",
                        advice!(cluster_remove, self.identity.node)
                    );
                    if hung_at.replace(Instant::now()).is_none() {
                        warn!("{why}");
                    }
                    health.set_unavailable(why);
                }
                // A hung process is often ended in order to be restarted.
                _ if hung_at.is_some_and(|at| at.elapsed() < RESTART_MAX) => {}
                _ => return None,
            }
            sleep(PAUSE).await;
        }
    }

    /// Checks a node in service. It asks only members, because its settings may name old addresses.
    pub async fn in_service(&self, replica: &Replica<TokioRuntime>) -> Option<String> {
        // Its only member is itself, which would refuse the call and log that.
        if self.context.ports.credentials.settings().admits_no_peer() {
            return None;
        }
        match self.of_replica(replica, Vec::new()).await {
            Finding::Copy(evidence) => Some(evidence),
            _ => None,
        }
    }

    /// Checks a node in service whenever no leader reaches it. Completes only for a copy.
    pub async fn while_unreached(&self, replica: &Replica<TokioRuntime>) -> String {
        loop {
            sleep(PAUSE).await;
            if replica.participation().missed_until.is_none()
                && let Some(evidence) = self.in_service(replica).await
            {
                return evidence;
            }
        }
    }

    /// Checks a damaged node, and waits until a leader has said where the member is. A removal is final,
    /// so at a new address the node also waits for an original that restarts.
    pub async fn of_damaged(&self) -> Option<String> {
        let mut servers = self.context.configured_peers();
        servers.extend(known_peers::read(&self.context.settings.data_dir));
        let mut absent_since = Instant::now();
        loop {
            match self.by_leader(&servers, None).await {
                Finding::Copy(evidence) => return Some(evidence),
                Finding::Original => return None,
                Finding::Moved if absent_since.elapsed() > RESTART_MAX => return None,
                Finding::Moved => {}
                Finding::Hung(_) | Finding::Unknown => absent_since = Instant::now(),
            }
            sleep(PAUSE).await;
        }
    }

    async fn of_replica(
        &self,
        replica: &Replica<TokioRuntime>,
        mut servers: Vec<String>,
    ) -> Finding {
        let Some(recorded) = recorded_address(replica) else { return Finding::Unknown };
        servers.extend(replica.members().into_iter().map(|info| info.member.peer_addr));
        // The leader's word comes first, because this node's log may be old.
        match self.by_leader(&servers, Some(replica)).await {
            Finding::Unknown => self.at(&recorded, false).await,
            finding => finding,
        }
    }

    /// Checks the address that the leader has for this node.
    async fn by_leader(
        &self,
        servers: &[String],
        replica: Option<&Replica<TokioRuntime>>,
    ) -> Finding {
        let Ok(Some(members)) = timeout(LEADER_MAX, self.probe().members_of_leader(servers)).await
        else {
            return Finding::Unknown;
        };
        let Some(own) = members.into_iter().find(|member| member.id == self.identity.node) else {
            return Finding::Original;
        };
        let lacks_entries =
            replica.is_some_and(|replica| own.matched > Some(replica.status().last_log));
        self.at(&own.peer_addr, lacks_entries).await
    }

    /// Checks the address that the cluster has for this node.
    async fn at(&self, addr: &str, lacks_entries: bool) -> Finding {
        if planted(Bug::CopyDisplacesOriginal) {
            return Finding::Original;
        }
        let Identity { cluster, node, incarnation: own } = self.identity;
        let original = format!("node {node} of cluster {cluster}");
        let mut occupant = self.probe().call(Some(node), addr).await;
        if !self.is_damaged {
            occupant = occupant.unless_quarantined().await;
        }
        match occupant {
            Occupant::Node { incarnation, .. } if incarnation == own => Finding::Original,
            Occupant::Node { .. } => Finding::Copy(format!("{original}, which answered at {addr}")),
            // A node need not be able to reach its own advertised address.
            _ if addr == self.peer_addr => Finding::Original,
            _ if lacks_entries => {
                Finding::Copy(format!("{original}, which has confirmed later entries at {addr}"))
            }
            Occupant::Hung => Finding::Hung(addr.to_string()),
            Occupant::Absent => Finding::Moved,
        }
    }

    fn probe(&self) -> OccupantProbe {
        let credentials = &self.context.ports.credentials;
        OccupantProbe {
            net: credentials.tls().peer_network(),
            token: credentials.cluster_token(),
            cluster: self.identity.cluster,
            connect_max: CONNECT_MAX,
        }
    }
}
