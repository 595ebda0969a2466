//! Starts, restarts and stops the cluster's bridges on the leader, following their replicated
//! definitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{Notify, oneshot};

use super::connection::BridgeConnection;
use super::status::StatusTable;
use crate::client::Options;
use crate::delivery::Cluster;
use crate::env::{Runtime, WatchSender, watch};
use crate::machine::{Bridge, Command, Reply};
use crate::session::Suppliers;
use crate::transport::{Net, Network};
use crate::types::{BridgeId, BridgeSpec, ClusterId, Code, PinnedClusters, Rejection, Tenure};
use crate::wire::PROTOCOL_VERSION;
use crate::wire::admin::ClusterReport;

/// The intake's source id for commands of bridges, distinct from those of sessions, proxies and the
/// admin service.
const SOURCE: u64 = u64::MAX - 2;
/// How often the definitions are checked, in addition to [`Handle::notify_changed`].
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The parts of their own cluster that bridges use.
#[derive(Clone)]
pub struct HomeCluster<N, E, C> {
    pub net: N,
    pub env: E,
    /// The replicated state. Events themselves travel over ordinary client connections.
    pub facts: C,
    pub cluster: ClusterId,
    /// The client options with which bridges connect to their own cluster.
    pub local: Options,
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
    pub fn notify_changed(&self) {
        self.changed.notify_one();
    }

    /// The former name of [`Handle::notify_changed`].
    #[doc(hidden)]
    pub fn look_again(&self) {
        self.notify_changed();
    }
}

/// Proposes a command and waits until it is applied.
pub(super) async fn propose(facts: &impl Cluster, command: Command) -> Result<(), Rejection> {
    let (sender, answer) = oneshot::channel();
    let done = move |outcome| drop(sender.send(outcome));
    facts.submit(SOURCE, command, Box::new(done));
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
pub async fn supervise<N: Net, E: Runtime, C: Cluster>(home: HomeCluster<N, E, C>) {
    supervise_with_protocol(home, PROTOCOL_VERSION).await
}

/// Like [`supervise`], but the bridges' clients offer no protocol version above `version_max`.
pub async fn supervise_with_protocol<N: Net, E: Runtime, C: Cluster>(
    home: HomeCluster<N, E, C>,
    version_max: u16,
) {
    supervise_with_local_net(home.net.clone(), home, version_max).await
}

/// Like [`supervise_with_protocol`], but bridges reach their own cluster over `local_net`.
pub(crate) async fn supervise_with_local_net<N: Net, E: Runtime, C: Cluster>(
    local_net: N,
    home: HomeCluster<N, E, C>,
    version_max: u16,
) {
    let mut tenure = None;
    loop {
        tenure = home.facts.tenure_after(tenure).await;
        if tenure.is_some() {
            lead(&home, &local_net, tenure, version_max).await;
        }
        home.handle.board.retain(|_| false);
    }
}

/// Keeps the running bridges in line with their definitions until the tenure ends.
async fn lead<N: Net, E: Runtime, C: Cluster>(
    home: &HomeCluster<N, E, C>,
    local_net: &N,
    tenure: Option<Tenure>,
    version_max: u16,
) {
    let mut running: BTreeMap<BridgeId, Running> = BTreeMap::new();
    while home.facts.tenure() == tenure {
        let defined: Vec<Bridge> = home.facts.read(|facts| facts.bridges().cloned().collect());
        running.retain(|id, running| {
            let bridge = defined.iter().find(|bridge| bridge.id() == *id);
            bridge.is_some_and(|bridge| Definition::of(bridge, &defined) == running.definition)
        });
        home.handle.board.retain(|id| defined.iter().any(|bridge| bridge.id() == id));
        for bridge in &defined {
            let definition = || Definition::of(bridge, &defined);
            running
                .entry(bridge.id())
                .or_insert_with(|| start(home, local_net, bridge, definition(), version_max));
        }
        tokio::select! { biased;
            _ = home.facts.tenure_after(tenure) => return,
            () = home.handle.changed.notified() => {}
            () = home.env.sleep(POLL_INTERVAL) => {}
        }
    }
}

fn start<N: Net, E: Runtime, C: Cluster>(
    home: &HomeCluster<N, E, C>,
    local_net: &N,
    bridge: &Bridge,
    definition: Definition,
    version_max: u16,
) -> Running {
    let status = home.handle.board.open(bridge.id());
    let (home, bridge, pair) = (home.clone(), bridge.clone(), definition.pair);
    let (env, local_net) = (home.env.clone(), local_net.clone());
    let members = super::known_members(&bridge);
    let connection =
        BridgeConnection { home, local_net, bridge, members, pair, status, version_max };
    let (stop, mut stopped) = watch(());
    env.spawn(async move {
        tokio::select! { biased;
            _ = stopped.changed() => {}
            () = connection.run() => {}
        }
    });
    Running { definition, _stop: stop }
}
