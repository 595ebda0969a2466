//! Starts, restarts and stops the cluster's bridges on the leader, following their replicated
//! definitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{Notify, oneshot};

use super::connection::BridgeConnection;
use super::status::StatusTable;
use crate::client;
use crate::core::delivery::Cluster;
use crate::core::intake::SourceId;
use crate::core::machine::{Bridge, Command, Reply};
use crate::core::session::Suppliers;
use crate::support::env::{Runtime, WatchSender, watch};
use crate::transport::{Net, Network};
use crate::types::{BridgeId, BridgeSpec, ClusterId, Code, PinnedClusters, Rejection, Tenure};
use crate::wire::admin::ClusterReport;

/// How often the definitions are checked, in addition to [`Handle::notify_changed`].
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The parts of their own node that bridges use.
#[derive(Clone)]
pub struct Options<N, E, C> {
    /// Reaches the bridges' peers.
    pub net: N,
    /// Reaches their own cluster.
    pub local_net: N,
    /// The newest protocol version that their clients offer.
    pub version_max: u16,
    pub env: E,
    /// The replicated state. Events themselves travel over ordinary client connections.
    pub cluster: C,
    pub cluster_id: ClusterId,
    /// The client options with which bridges connect to their own cluster.
    pub local: client::Options,
    pub handle: Handle,
    /// The local suppliers. Bridges slow down while these publish.
    pub suppliers: Suppliers,
    /// Produces the status report that is sent to peers.
    pub describe: Describe,
}

/// Produces a cluster's status report.
pub type Describe = Arc<dyn Fn() -> BoxFuture<'static, ClusterReport> + Send + Sync>;

/// Gives access to the bridges' status, and wakes the supervisor. Cheap to clone.
#[derive(Clone, Default)]
pub struct Handle {
    pub board: StatusTable,
    changed: Arc<Notify>,
    network: Option<Network>,
}

impl Handle {
    /// A handle for a node whose bridges dial their peers over another network than its members.
    pub(crate) fn over(network: Network) -> Handle {
        Handle { network: Some(network), ..Handle::default() }
    }

    /// The network of [`Handle::over`].
    pub(crate) fn network(&self) -> Option<Network> {
        self.network.clone()
    }

    /// Tells the supervisor that a bridge's definition has changed.
    pub(crate) fn notify_changed(&self) {
        self.changed.notify_one();
    }
}

/// Proposes a command and waits until it is applied.
pub(super) async fn propose(cluster: &impl Cluster, command: Command) -> Result<(), Rejection> {
    let (sender, answer) = oneshot::channel();
    let done = move |outcome| drop(sender.send(outcome));
    cluster.submit(SourceId::Bridges.into(), command, Box::new(done));
    match answer.await {
        Ok(Ok(Reply::Rejected(rejection)) | Err(rejection)) => Err(rejection),
        Ok(Ok(_)) => Ok(()),
        Err(_) => Err(Rejection::new(Code::ShuttingDown, "this node is stopping")),
    }
}

/// The definition that a bridge was started with. Any change restarts it.
#[derive(PartialEq)]
struct Definition {
    spec: BridgeSpec,
    paused: bool,
    pinned: Option<PinnedClusters>,
    pair: Option<StandbyPair>,
}

impl Definition {
    fn of(bridge: &Bridge, all: &[Bridge]) -> Definition {
        Definition {
            spec: bridge.spec().clone(),
            paused: bridge.is_paused(),
            pinned: bridge.pinned_clusters(),
            pair: StandbyPair::of(bridge, all),
        }
    }
}

/// A primary bridge and its standby, which share their exports, as seen from one of the two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StandbyPair {
    /// The primary bridge, or `None` if this bridge is the primary.
    pub primary: Option<BridgeId>,
    /// The other bridge's peer cluster, once it has made contact.
    pub other_peer: Option<ClusterId>,
}

impl StandbyPair {
    fn of(bridge: &Bridge, all: &[Bridge]) -> Option<StandbyPair> {
        let primary = all.iter().find(|other| bridge.stands_by_for(other.name()));
        let standby = || all.iter().find(|other| other.stands_by_for(bridge.name()));
        let other = primary.or_else(standby)?;
        Some(StandbyPair {
            primary: primary.map(Bridge::id),
            other_peer: other.pinned_clusters().map(|bond| bond.peer),
        })
    }
}

/// A running bridge. Dropping this stops it.
struct Running {
    definition: Definition,
    _stop: WatchSender<()>,
}

/// Runs the bridges whenever this node leads. Never completes.
pub async fn supervise<N: Net, E: Runtime, C: Cluster>(node: Options<N, E, C>) {
    let mut tenure = None;
    loop {
        tenure = node.cluster.tenure_after(tenure).await;
        if tenure.is_some() {
            lead(&node, tenure).await;
        }
        node.handle.board.retain(|_| false);
    }
}

/// Keeps the running bridges in line with their definitions until the tenure ends.
async fn lead<N: Net, E: Runtime, C: Cluster>(node: &Options<N, E, C>, tenure: Option<Tenure>) {
    let mut running: BTreeMap<BridgeId, Running> = BTreeMap::new();
    while node.cluster.tenure() == tenure {
        let defined: Vec<Bridge> =
            node.cluster.read(|machine| machine.bridges().cloned().collect());
        running.retain(|id, running| {
            let bridge = defined.iter().find(|bridge| bridge.id() == *id);
            bridge.is_some_and(|bridge| Definition::of(bridge, &defined) == running.definition)
        });
        node.handle.board.retain(|id| defined.iter().any(|bridge| bridge.id() == id));
        for bridge in &defined {
            let definition = || Definition::of(bridge, &defined);
            running.entry(bridge.id()).or_insert_with(|| start(node, bridge, definition()));
        }
        tokio::select! { biased;
            _ = node.cluster.tenure_after(tenure) => return,
            () = node.handle.changed.notified() => {}
            () = node.env.sleep(POLL_INTERVAL) => {}
        }
    }
}

fn start<N: Net, E: Runtime, C: Cluster>(
    node: &Options<N, E, C>,
    bridge: &Bridge,
    definition: Definition,
) -> Running {
    let status = node.handle.board.open(bridge, node.env.clone());
    let (node, bridge, pair) = (node.clone(), bridge.clone(), definition.pair);
    let env = node.env.clone();
    let dialled = node.cluster.read(|machine| machine.bridge_to_dial(&bridge));
    let members = super::known_members(&dialled);
    let peer_admin =
        super::admin_of_peer(node.net.clone(), &dialled, node.version_max, members.clone());
    let peer_admin = Arc::new(peer_admin);
    let attached = Arc::default();
    let servers = dialled.spec.servers;
    let connection =
        BridgeConnection { node, bridge, servers, members, peer_admin, attached, pair, status };
    let (stop, mut stopped) = watch(());
    env.spawn(async move {
        tokio::select! { biased;
            _ = stopped.changed() => {}
            () = connection.run() => {}
        }
    });
    Running { definition, _stop: stop }
}
