//! Keeps nodes that were each restored or recovered from serving as several clusters.
//!
//! Until such a node has had another member, it asks its configured peers for `cluster_info`. It stays
//! out of service while one of them serves another cluster, or is alone too and has a lower address.
//! Nothing is stored, so it serves as soon as those peers are empty or away.
//!
//! A waiting node names the one that it gives way to as its leader. That one starts only when it is
//! named so, and therefore two nodes that reach each other never start to serve side by side.

use std::sync::Arc;
use std::time::Duration;

use aqueduct_client::unstable::RequestHandler;
use futures::future::{self, BoxFuture, join_all, select_all};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::probe::PROBE_MAX;
use crate::client::admin::dial_admin;
use crate::core::consensus::Replica;
use crate::core::storage::Identity;
use crate::node::accept::{Connection, ConnectionHandler};
use crate::node::context::NodeContext;
use crate::node::error::NodeError;
use crate::node::health::Health;
use crate::node::join::{BOOTSTRAP_NODE, to_wire};
use crate::node::known_peers;
use crate::node::router::{run_admin_rpc, unavailable_router, welcome};
use crate::node::sockets::Sockets;
use crate::support::env::TokioRuntime;
use crate::support::log::warn;
use crate::transport::{Network, Stream};
use crate::types::{ClusterId, Code, Rejection};
use crate::wire::admin::{AdminServiceRequest, AdminServiceResponse, ClusterInfo, Member};
use crate::wire::{Greeting, Hello, Service};

/// Pause before a peer is asked again.
const PAUSE: Duration = Duration::from_millis(250);
const CHECKING: &str = "starting: this node was restored or recovered, and checks whether its peers serve another cluster";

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
            && known_peers::read(&context.settings.config.data_dir).is_empty();
        applies.then_some(check)
    }

    fn is_alone(&self) -> bool {
        let me = self.identity.node;
        self.replica.last_node() <= me.0
            && self.replica.members().iter().map(|info| info.member.id).eq([me])
    }

    /// Refuses clients until this node may serve. Calls `on_wait` if it finds another cluster.
    pub async fn before_service(
        &self,
        listeners: &Sockets,
        health: &Health<Network>,
        on_wait: impl FnOnce(),
    ) -> Result<(), NodeError> {
        let router = WaitingRouter {
            identity: self.identity,
            own: self.own.clone(),
            protocol: self.replica.protocol_version(),
            why: Arc::new(Mutex::new(CHECKING.into())),
            gives_way_to: Arc::default(),
        };
        health.set_unavailable(CHECKING);
        let answering = self.context.serve_borrowed(listeners, Arc::new(router.clone()))?;
        tokio::select! { biased;
            () = self.wait(&router, health, on_wait) => Ok(()),
            never = answering => match never {},
        }
    }

    async fn wait(&self, router: &WaitingRouter, health: &Health<Network>, on_wait: impl FnOnce()) {
        let mut on_wait = Some(on_wait);
        let mut waits_for = None;
        while self.is_alone() {
            let answers = join_all(self.peers.iter().map(|addr| self.other_cluster(addr))).await;
            let lower = answers.iter().flatten().filter_map(|info| lower_node(&self.own, info));
            let lowest = lower.min_by(|a, b| a.peer_addr.cmp(&b.peer_addr)).cloned();
            let gave_way = std::mem::replace(&mut *router.gives_way_to.lock(), lowest).is_some();
            let conflict = self.peers.iter().zip(&answers).find_map(|(addr, info)| {
                let info = info.as_ref()?;
                delays_start(&self.own, info, waits_for).then_some((addr, info.cluster_id))
            });
            match conflict {
                Some((addr, other)) if waits_for != Some(other) => {
                    waits_for = Some(other);
                    let why = self.reason(addr, other);
                    warn!("{why}");
                    health.set_unavailable(&why);
                    *router.why.lock() = why;
                    if let Some(on_wait) = on_wait.take() {
                        on_wait();
                    }
                }
                // If it gave way during this round, a peer may have started since it was asked.
                None if !gave_way => return,
                _ => {}
            }
            sleep(PAUSE).await;
        }
    }

    /// Completes when this node must leave service.
    pub async fn in_service(&self) {
        // A loop for each peer, so that a hung one delays no other.
        select_all(self.peers.iter().map(|addr| Box::pin(self.watch(addr)))).await;
    }

    async fn watch(&self, addr: &str) {
        loop {
            let answer = self.other_cluster(addr).await;
            if !self.is_alone() {
                return future::pending().await;
            }
            if answer.is_some_and(|info| has_precedence(&self.own, &info)) {
                warn!("this node leaves service, because {addr} belongs to another cluster");
                return;
            }
            sleep(PAUSE).await;
        }
    }

    /// What the node at `addr` says of its cluster, if that is another one.
    async fn other_cluster(&self, addr: &str) -> Option<ClusterInfo> {
        let asking = async {
            match self.ask(addr).await {
                Some(info) => Some(info),
                // A node drops its connections when it enters service.
                None => self.ask(addr).await,
            }
        };
        let info = timeout(PROBE_MAX, asking).await.ok()??;
        (info.cluster_id != self.identity.cluster).then_some(info)
    }

    async fn ask(&self, addr: &str) -> Option<ClusterInfo> {
        let credentials = &self.context.ports.credentials;
        let hello = Hello {
            token: credentials.cluster_token(),
            ..Hello::new(Service::RelayAdmin, "a restored node")
        };
        let net = credentials.tls().peer_network();
        let (client, _) = dial_admin(&net, addr, &hello, PROBE_MAX).await.ok()?;
        client.cluster_info(tarpc::context::current()).await.ok()?.ok()
    }

    fn reason(&self, addr: &str, other: ClusterId) -> String {
        format!(
            "this node was restored or recovered as cluster {}, and does not serve while its peer \
             {addr} belongs to another cluster, {other}. To join that one, stop this node, move the \
             contents of {} away, and start it empty. To keep this one, do that to the other nodes. \
             To keep both, take them out of each other's `initial_cluster` or `join`",
            self.identity.cluster,
            self.context.settings.config.data_dir.display()
        )
    }
}

/// The only member of the other cluster, if its address sorts before that of `own`.
fn lower_node<'a>(own: &Member, other: &'a ClusterInfo) -> Option<&'a Member> {
    let [only] = &other.members[..] else { return None };
    (only.peer_addr < own.peer_addr).then_some(only)
}

/// Whether the other cluster serves, or is the one that should.
fn has_precedence(own: &Member, other: &ClusterInfo) -> bool {
    let serves = other.leader.as_ref().is_some_and(|leader| {
        // A survivor of the old cluster may still name the leader that this node has replaced.
        leader.peer_addr != own.peer_addr
            && other.members.iter().any(|member| member.peer_addr == leader.peer_addr)
    });
    serves || lower_node(own, other).is_some()
}

/// Whether the other cluster has precedence, or may serve at any moment. `waits_for` has done so before.
fn delays_start(own: &Member, other: &ClusterInfo, waits_for: Option<ClusterId>) -> bool {
    let gives_way = other.leader.as_ref().is_some_and(|leader| leader.peer_addr == own.peer_addr);
    // What is left of the old cluster has older node ids, and must not hold up a recovery.
    let may_elect = other.members.len() == 1
        || other.members.iter().all(|member| member.id >= own.id)
        || waits_for == Some(other.cluster_id);
    has_precedence(own, other) || (may_elect && !gives_way)
}

/// The connection handler of a node that waits. It answers the checks of its peers, and tells all
/// others why it waits.
#[derive(Clone)]
struct WaitingRouter {
    identity: Identity,
    own: Member,
    protocol: u16,
    why: Arc<Mutex<String>>,
    gives_way_to: Arc<Mutex<Option<Member>>>,
}

impl WaitingRouter {
    fn refusal(&self) -> Rejection {
        Rejection::new(Code::NoLeader, self.why.lock().clone()).hint("use another node")
    }
}

impl ConnectionHandler for WaitingRouter {
    fn cluster(&self) -> Option<ClusterId> {
        Some(self.identity.cluster)
    }

    fn receive(&self, mut connection: Connection<Stream>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if connection.hello.service != Service::RelayAdmin {
                let addr = self.own.client_addr.clone();
                let router =
                    unavailable_router(self.refusal(), Some(self.identity), addr, self.protocol);
                return router.receive(connection).await;
            }
            let welcome = welcome(&connection.hello, &self.identity, false, 0, self.protocol);
            let frame = Greeting::Welcome(welcome).encode().into();
            if connection.writer.write([frame]).await.is_ok() {
                run_admin_rpc(connection, self.clone()).await;
            }
        })
    }
}

impl RequestHandler for WaitingRouter {
    fn handle(
        &self,
        _: tarpc::context::Context,
        request: AdminServiceRequest,
    ) -> BoxFuture<'_, Result<AdminServiceResponse, Rejection>> {
        let info = ClusterInfo {
            cluster_id: self.identity.cluster,
            leader: self.gives_way_to.lock().clone(),
            members: vec![self.own.clone()],
        };
        Box::pin(future::ready(match request {
            AdminServiceRequest::ClusterInfo {} => Ok(AdminServiceResponse::ClusterInfo(Ok(info))),
            _ => Err(self.refusal()),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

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
    fn a_restored_node_gives_way_to_a_serving_cluster_and_to_a_lower_address() {
        let own = member("b4");
        for (members, leader, has_waited, stops, waits) in [
            ("a4", None, false, true, true),
            ("c4", Some("c4"), false, true, true),
            ("c4", None, false, false, true),
            ("c4", Some("a4"), false, false, true),
            ("c4", Some("b4"), true, false, false),
            ("c4 d5", Some("d5"), false, true, true),
            ("c4 d5", None, false, false, true),
            ("a1 b2 c3", Some("c3"), false, true, true),
            ("a1 b2 c3", Some("b2"), false, false, false),
            ("a1 b2 c3", None, false, false, false),
            ("a1 b2 c3", None, true, false, true),
        ] {
            let other = ClusterInfo {
                cluster_id: ClusterId(7),
                leader: leader.map(member),
                members: members.split(' ').map(member).collect(),
            };
            let waits_for = has_waited.then_some(other.cluster_id);
            assert_eq!(has_precedence(&own, &other), stops, "{members} {leader:?}");
            assert_eq!(delays_start(&own, &other, waits_for), waits, "{members} {leader:?}");
        }
    }
}
