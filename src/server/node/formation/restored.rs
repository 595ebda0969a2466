//! Keeps nodes that were each restored or recovered from serving as several clusters.
//!
//! Until such a node has had another member, it asks its configured peers for their cluster. If it gives
//! way to one, it stores a mark and waits for the operator, so no pause of the other node makes it serve.
//! A node that has accepted events since its restore never gives way to a cluster that has not.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aqueduct_client::unstable::await_name;
use futures::future::{self, select_all};
use tarpc::context::Context;
use tokio::time::{sleep, timeout};

use super::probe::PROBE_MAX;
use crate::core::consensus::Replica;
use crate::core::machine::Machine;
use crate::core::storage::Identity;
use crate::node::context::NodeContext;
use crate::node::join::{BOOTSTRAP_NODE, to_wire};
use crate::node::known_peers;
use crate::support::env::TokioRuntime;
use crate::support::log::error;
use crate::types::Code;
use crate::wire::admin::{ClusterInfo, Member, OverviewQuery};
use crate::wire::{Hello, Service};
use aqueduct_client::unstable::dial_admin;

/// Pause before a peer is asked again.
const PAUSE: Duration = Duration::from_millis(250);

/// What a node of another cluster does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// It makes the same checks as this node, and serves nobody yet.
    Starting { sorts_first: bool },
    /// It is the only member.
    Alone,
    /// Its cluster has several members, and no leader at the moment.
    Electing,
    /// Its cluster has several members and a leader.
    Led,
}

/// A peer that belongs to another cluster.
#[derive(Debug)]
pub struct Rival {
    standing: Standing,
    /// Whether its cluster has accepted events since it was founded or restored.
    has_events: bool,
    /// Names the peer and its cluster.
    pub evidence: String,
}

impl Rival {
    /// Whether a node that starts gives way to it; `None` until the rival has finished its own checks.
    fn displaces_starting(&self, has_own_events: bool) -> Option<bool> {
        match self.standing {
            _ if has_own_events => Some(self.has_events),
            Standing::Starting { sorts_first: false } => None,
            _ => Some(true),
        }
    }

    fn displaces_serving(&self, has_own_events: bool) -> bool {
        let is_led = self.standing == Standing::Led;
        if has_own_events { self.has_events && is_led } else { self.has_events || is_led }
    }

    /// Whether a node that serves gives way to it.
    pub fn displaces(&self, own: &Replica<TokioRuntime>) -> bool {
        self.displaces_serving(own.read(Machine::has_own_events))
    }
}

/// The checks of a restored or recovered node that has never had another member.
pub struct RestoreCheck<'a> {
    context: &'a NodeContext,
    replica: &'a Replica<TokioRuntime>,
    identity: Identity,
    own: Member,
    /// Never empty.
    peers: Vec<String>,
}

impl<'a> RestoreCheck<'a> {
    /// `None` for any other node, and for one whose settings name no peer.
    pub fn of(
        context: &'a NodeContext,
        replica: &'a Replica<TokioRuntime>,
        identity: Identity,
    ) -> Option<RestoreCheck<'a>> {
        let own = to_wire(replica.member());
        let mut peers = context.configured_peers();
        peers.retain(|addr| *addr != own.peer_addr);
        let check = RestoreCheck { context, replica, identity, own, peers };
        let applies = identity.node != BOOTSTRAP_NODE
            && !check.peers.is_empty()
            && check.is_alone()
            // The last member of a cluster that has shrunk may have its newest id too.
            && known_peers::read(&context.settings.data_dir).is_empty();
        applies.then_some(check)
    }

    fn is_alone(&self) -> bool {
        let me = self.identity.node;
        self.replica.last_node() <= me.0
            && self.replica.members().iter().map(|info| info.member.id).eq([me])
    }

    /// Returns the evidence of a rival to which this node gives way at its start.
    pub async fn before_service(&self, is_first_start: bool) -> Option<String> {
        // At the first start, any new event is from a schedule that has fired just now.
        let has_own_events = !is_first_start && self.has_own_events().await;
        let decided = Vec::from_iter(self.peers.iter().map(|_| AtomicBool::new(false)));
        // A loop for each peer, so that the answers of the others stay fresh while a hung one is awaited.
        let asking = (0..self.peers.len()).map(|peer| self.decide(peer, has_own_events, &decided));
        select_all(asking.map(Box::pin)).await.0
    }

    /// Asks one peer until it displaces this node, or until no peer's last answer leaves that open.
    async fn decide(
        &self,
        peer: usize,
        has_own_events: bool,
        decided: &[AtomicBool],
    ) -> Option<String> {
        loop {
            let rival = self.rival_at(&self.peers[peer]).await;
            match rival
                .as_ref()
                .map_or(Some(false), |rival| rival.displaces_starting(has_own_events))
            {
                Some(true) => return rival.map(|rival| rival.evidence),
                verdict => decided[peer].store(verdict.is_some(), Ordering::Relaxed),
            }
            if decided.iter().all(|is_decided| is_decided.load(Ordering::Relaxed)) {
                return None;
            }
            sleep(PAUSE).await;
        }
    }

    /// The only voter elects itself, and has then applied its whole log.
    async fn has_own_events(&self) -> bool {
        self.replica.leadership().wait_for(|now| now.tenure.is_some()).await;
        self.replica.read(Machine::has_own_events)
    }

    /// Completes when this node must leave service.
    pub async fn in_service(&self) -> Rival {
        // A loop for each peer, so that a hung one delays no other.
        select_all(self.peers.iter().map(|addr| Box::pin(self.watch(addr)))).await.0
    }

    async fn watch(&self, addr: &str) -> Rival {
        let mut said = String::new();
        loop {
            let rival = self.rival_at(addr).await;
            if !self.is_alone() {
                return future::pending().await;
            }
            match rival {
                Some(rival) if rival.displaces(self.replica) => return rival,
                Some(Rival { standing: Standing::Alone | Standing::Led, evidence, .. })
                    if evidence != said =>
                {
                    error!(
                        "this node was restored or recovered, and serves although {evidence}. See \
                         'There is more than one leader' in docs/operate/outage.md"
                    );
                    said = evidence;
                }
                _ => {}
            }
            sleep(PAUSE).await;
        }
    }

    async fn rival_at(&self, addr: &str) -> Option<Rival> {
        await_name(addr).await;
        let asking = async {
            match self.ask(addr).await {
                Some(rival) => Some(rival),
                // A node drops its connections when it enters service.
                None => self.ask(addr).await,
            }
        };
        timeout(PROBE_MAX, asking).await.ok()?
    }

    async fn ask(&self, addr: &str) -> Option<Rival> {
        let credentials = &self.context.ports.credentials;
        let hello = Hello {
            token: credentials.cluster_token(),
            ..Hello::new(Service::RelayAdmin, "a restored node")
        };
        let net = credentials.tls().peer_network();
        let (client, welcome) = dial_admin(&net, addr, &hello, PROBE_MAX).await.ok()?;
        if welcome.cluster == self.identity.cluster {
            return None;
        }
        let evidence = format!("its peer {addr} belongs to another cluster, {}", welcome.cluster);
        let standing = match client.cluster_info(Context::current()).await.ok()? {
            Ok(info) => standing(&self.own, &info)?,
            Err(refusal) if refusal.code == Code::NoLeader && welcome.node >= self.own.id => {
                let standing = Standing::Starting { sorts_first: *addr < *self.own.peer_addr };
                return Some(Rival { standing, has_events: false, evidence });
            }
            Err(_) => return None,
        };
        let mut query = OverviewQuery::default();
        query.times_only = true;
        query.stale = true;
        let overview = client.overview(Context::current(), query).await.ok();
        // A cluster that does not answer this, and has grown, is taken to be in use.
        let said = overview.and_then(|overview| overview.ok()?.value.has_own_events);
        Some(Rival { standing, has_events: said.unwrap_or(standing == Standing::Led), evidence })
    }
}

/// `None` for what is left of the old cluster, which must not hold up a recovery.
fn standing(own: &Member, other: &ClusterInfo) -> Option<Standing> {
    // A survivor may still name the leader that this node has replaced.
    let is_led = other.leader.as_ref().is_some_and(|leader| leader.peer_addr != own.peer_addr);
    if other.members.len() == 1 {
        Some(Standing::Alone)
    } else if is_led {
        Some(Standing::Led)
    } else {
        // Survivors have older node ids.
        other.members.iter().all(|member| member.id >= own.id).then_some(Standing::Electing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ClusterId, NodeId};

    /// `a4` is node 4 at the address `a`.
    fn member(text: &str) -> Member {
        Member {
            id: NodeId(text[1..].parse().unwrap()),
            peer_addr: text[..1].into(),
            client_addr: String::new(),
            admin_addr: String::new(),
        }
    }

    #[test]
    fn survivors_of_the_old_cluster_are_rivals_only_while_they_have_a_leader() {
        for (members, leader, wanted) in [
            ("a4", None, Some(Standing::Alone)),
            ("c4", Some("c4"), Some(Standing::Alone)),
            ("c4 d5", Some("d5"), Some(Standing::Led)),
            ("c4 d5", None, Some(Standing::Electing)),
            ("a1 b2 c3", Some("c3"), Some(Standing::Led)),
            ("a1 b2 c3", Some("b2"), None),
            ("a1 b2 c3", None, None),
        ] {
            let other = ClusterInfo {
                cluster_id: ClusterId(7),
                leader: leader.map(member),
                members: members.split(' ').map(member).collect(),
            };
            assert_eq!(standing(&member("b4"), &other), wanted, "{members} {leader:?}");
        }
    }

    #[test]
    fn a_node_with_events_gives_way_only_to_a_cluster_with_events() {
        use Standing::{Alone, Electing, Led, Starting};
        // Whether a starting and a serving node give way: first without events of its own, then with some.
        for (standing, has_events, without, with) in [
            (Starting { sorts_first: true }, false, (Some(true), false), (Some(false), false)),
            (Starting { sorts_first: false }, false, (None, false), (Some(false), false)),
            (Alone, false, (Some(true), false), (Some(false), false)),
            (Electing, false, (Some(true), false), (Some(false), false)),
            (Led, false, (Some(true), true), (Some(false), false)),
            (Alone, true, (Some(true), true), (Some(true), false)),
            (Led, true, (Some(true), true), (Some(true), true)),
        ] {
            let rival = Rival { standing, has_events, evidence: String::new() };
            let decide = |own| (rival.displaces_starting(own), rival.displaces_serving(own));
            assert_eq!([false, true].map(decide), [without, with], "{rival:?}");
        }
    }
}
