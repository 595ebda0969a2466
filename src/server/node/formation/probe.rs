//! Asks a node whether it has data, and answers that question for a node that has none.
//!
//! A probe is only a handshake on the peer port: a `RelayAdmin` hello that names no cluster. Members of
//! every release welcome it with their cluster's id, also in quarantine. The hello's name is a digest of
//! the dialled address and the caller's `initial_cluster`. An empty node that would found that very
//! cluster welcomes it with the cluster id 0; any other refuses with `membership_refused` and its reason.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aqueduct_client::unstable::cause_of_silence;
use futures::future::{BoxFuture, join_all};
use xxhash_rust::xxh3::xxh3_64;

use super::second_cluster::ForeignCalls;
use crate::core::storage::Identity;
use crate::node::accept::{Connection, ConnectionHandler, PEER};
use crate::node::assembly::welcome;
use crate::node::context::NodeContext;
use crate::node::health::Health;
use crate::node::http::HealthSource;
use crate::transport::{Net, Stream, exchange};
use crate::types::{ClusterId, Code, NodeId, Rejection, limits};
use crate::wire::{Greeting, Hello, PROTOCOL_VERSION, Service, Welcome};

/// Time limit of a probe, with the lookup of the name.
const PROBE_MAX: Duration = Duration::from_secs(2);
const NO_CLUSTER: ClusterId = ClusterId(0);

/// What is at a peer address.
#[derive(Debug, Clone, PartialEq)]
pub enum Peer {
    Member {
        cluster: ClusterId,
        node: NodeId,
        leads: bool,
    },
    /// A node without data, and what keeps it from founding a cluster with the caller.
    Empty(Option<String>),
    /// Why there is no answer to the question.
    Silent(String),
}

impl Peer {
    /// The cluster that it belongs to.
    pub fn cluster(&self) -> Option<ClusterId> {
        match self {
            Peer::Member { cluster, .. } => Some(*cluster),
            _ => None,
        }
    }

    /// Whether it is this node of this cluster.
    pub fn is(&self, of: ClusterId, id: NodeId) -> bool {
        matches!(self, Peer::Member { cluster, node, .. } if (*cluster, *node) == (of, id))
    }
}

/// Probes all these addresses at once. The results are in their order.
pub async fn probe_all(context: &NodeContext, addresses: Vec<String>) -> Vec<(String, Peer)> {
    probe_with_version(context, addresses).await.0
}

/// The same, and the newest protocol version that all those speak which have welcomed the probe.
pub async fn probe_with_version(
    context: &NodeContext,
    addresses: Vec<String>,
) -> (Vec<(String, Peer)>, u16) {
    let probes = addresses.into_iter().map(|addr| async move {
        let late = |_| Err(cause_of_silence(&addr, format!("no answer within {PROBE_MAX:?}")));
        let answer = tokio::time::timeout(PROBE_MAX, probe(context, &addr)).await;
        let (peer, version) =
            answer.unwrap_or_else(late).unwrap_or_else(|why| (Peer::Silent(why), None));
        ((addr, peer), version)
    });
    let (peers, versions): (Vec<_>, Vec<_>) = join_all(probes).await.into_iter().unzip();
    (peers, versions.into_iter().flatten().fold(PROTOCOL_VERSION, u16::min))
}

async fn probe(context: &NodeContext, addr: &str) -> Result<(Peer, Option<u16>), String> {
    let credentials = &context.ports.credentials;
    let hello = Hello {
        version_max: PROTOCOL_VERSION,
        token: credentials.cluster_token(),
        ..Hello::new(Service::RelayAdmin, probe_name(addr, &context.settings.initial_cluster))
    };
    let stream = credentials.tls().peer_network().dial(addr).await.map_err(|e| e.to_string())?;
    let answer = exchange(stream, hello.encode().into(), limits::HANDSHAKE_BYTES_MAX).await;
    let (frame, ..) = answer.map_err(|error| error.to_string())?;
    match Greeting::decode(frame.kind, frame.body).map_err(|error| error.to_string())? {
        Greeting::Welcome(Welcome { cluster: NO_CLUSTER, version, .. }) => {
            Ok((Peer::Empty(None), Some(version)))
        }
        Greeting::Welcome(Welcome { cluster, node, leader, version, .. }) => {
            Ok((Peer::Member { cluster, node, leads: leader }, Some(version)))
        }
        Greeting::Refused(refusal) if refusal.code == Code::MembershipRefused => {
            Ok((Peer::Empty(Some(refusal.message)), None))
        }
        Greeting::Refused(refusal) => Err(refusal.message),
    }
}

fn probe_name(addr: &str, initial_cluster: &[String]) -> String {
    let text = format!("{addr} of {}", initial_cluster.join(","));
    format!("probe {:016x}", xxh3_64(text.as_bytes()))
}

/// The terms on which an empty node takes part in founding a cluster.
#[derive(Clone)]
pub struct Founding {
    /// Its advertised peer address.
    pub peer_addr: String,
    /// Sorted; empty if the node only joins.
    pub initial_cluster: Vec<String>,
    /// Until then it listens for the members of an existing cluster.
    pub not_before: Instant,
    pub calls: ForeignCalls,
}

impl Founding {
    /// Why this node founds no cluster now, as the rest of a sentence about it.
    pub fn objection(&self) -> Option<String> {
        if self.initial_cluster.is_empty() {
            return Some("has no data, and only joins an existing cluster".into());
        }
        if let Some(call) = self.calls.recent() {
            return Some(format!(
                "has no data, but {call}: name a node of that cluster in `join`, or stop them all"
            ));
        }
        (Instant::now() < self.not_before).then(|| "has only just started".into())
    }

    fn objection_to(&self, probe: &Hello) -> Option<String> {
        let Founding { peer_addr, initial_cluster, .. } = self;
        self.objection().or_else(|| {
            (probe.name != probe_name(peer_addr, initial_cluster)).then(|| {
                let listed = initial_cluster.join(", ");
                format!(
                    "has another address or list: it advertises {peer_addr}, and lists {listed}"
                )
            })
        })
    }
}

/// The connection handler of a node without data. It answers probes, and tells all others what the node
/// waits for.
#[derive(Clone)]
pub struct EmptyRouter(Arc<(Founding, Health)>);

impl EmptyRouter {
    pub fn new(founding: Founding, health: Health) -> EmptyRouter {
        EmptyRouter(Arc::new((founding, health)))
    }
}

impl ConnectionHandler for EmptyRouter {
    fn cluster(&self) -> Option<ClusterId> {
        None
    }

    fn receive(&self, mut connection: Connection<Stream>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let ((founding, health), hello) = (&*self.0, &connection.hello);
            if hello.service != Service::RelayAdmin || hello.cluster.is_some() {
                let mut message = "this node has no cluster yet".to_string();
                // Not to other nodes: two that wait would quote each other without end.
                if let (Err(why), false) = (health.ready(), connection.listener == PEER) {
                    message = format!("{message} ({why})");
                }
                let rejection = Rejection::new(Code::NoLeader, message).hint("use another node");
                return connection.refuse(rejection).await;
            }
            if let Some(objection) = founding.objection_to(hello) {
                return connection.refuse(Rejection::new(Code::MembershipRefused, objection)).await;
            }
            let nobody = Identity { cluster: NO_CLUSTER, node: NodeId(0), incarnation: 0 };
            let greeting = Greeting::Welcome(welcome(hello, &nobody, false, 0, PROTOCOL_VERSION));
            // A caller that misses the answer asks again.
            let _ = connection.writer.write([greeting.encode().into()]).await;
        })
    }
}
