//! Runs the bridges of a cluster where its leader is.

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
use crate::transport::Net;
use crate::types::{BridgeId, BridgeSpec, ClusterId, Code, PinnedClusters, Rejection, Tenure};
use crate::wire::PROTOCOL_VERSION;
use crate::wire::admin::ClusterReport;

/// Fairness of the intake is between sources: this one is told from sessions, proxies and
/// administration.
const SOURCE: u64 = u64::MAX - 2;
/// Definitions are looked at when somebody says that they changed, and so often in any case.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What bridges need of their own cluster.
#[derive(Clone)]
pub struct HomeCluster<N, E, C> {
    pub net: N,
    pub env: E,
    /// The facts. Events come and go over ordinary connections.
    pub facts: C,
    pub cluster: ClusterId,
    /// The way to this cluster for its own bridges: that of every client.
    pub local: Options,
    pub handle: Handle,
    /// Bridges leave room for the suppliers of this cluster.
    pub suppliers: Suppliers,
    /// What this cluster says of itself to those that its bridges lead to.
    pub describe: Describe,
}

/// Describes a cluster.
pub type Describe = Arc<dyn Fn() -> BoxFuture<'static, ClusterReport> + Send + Sync>;

/// How bridges fare, and who tells them of a change. Cheap to clone.
#[derive(Clone, Default)]
pub struct Handle {
    pub board: StatusTable,
    changed: Arc<Notify>,
}

impl Handle {
    /// A definition has changed.
    pub fn look_again(&self) {
        self.changed.notify_one();
    }
}

impl<N, E, C: Cluster> HomeCluster<N, E, C> {
    /// See [`Handle::look_again`].
    pub(super) fn look_again(&self) {
        self.handle.look_again();
    }
}

/// Has the log take a command.
pub(super) async fn propose(facts: &impl Cluster, command: Command) -> Result<(), Rejection> {
    let (told, answer) = oneshot::channel();
    let done = move |outcome| drop(told.send(outcome));
    facts.submit(SOURCE, command, Box::new(done));
    match answer.await {
        Ok(Ok(Reply::Rejected(rejection)) | Err(rejection)) => Err(rejection),
        Ok(Ok(_)) => Ok(()),
        Err(_) => Err(Rejection::new(Code::ShuttingDown, "this node is stopping")),
    }
}

/// What a running bridge was begun with: with anything else it begins anew.
#[derive(PartialEq)]
struct Definition {
    wish: BridgeSpec,
    paused: bool,
    bond: Option<PinnedClusters>,
    pair: Option<StandbyPair>,
}

impl Definition {
    fn of(bridge: &Bridge, all: &[Bridge]) -> Definition {
        Definition {
            wish: bridge.wish().clone(),
            paused: bridge.is_paused(),
            bond: bridge.bond(),
            pair: StandbyPair::of(bridge, all),
        }
    }
}

/// Two bridges that share their exports, seen from one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StandbyPair {
    /// The bridge that this one stands by for; `None`: the other stands by for this one.
    pub first: Option<BridgeId>,
    /// The cluster that the other leads to, if there was contact.
    pub beside: Option<ClusterId>,
}

impl StandbyPair {
    fn of(bridge: &Bridge, all: &[Bridge]) -> Option<StandbyPair> {
        let first = all.iter().find(|other| bridge.stands_by_for(other.name()));
        let standby = || all.iter().find(|other| other.stands_by_for(bridge.name()));
        let other = first.or_else(standby)?;
        Some(StandbyPair {
            first: first.map(Bridge::id),
            beside: other.bond().map(|bond| bond.peer),
        })
    }
}

/// A bridge that runs; it ends when this is dropped.
struct Running {
    definition: Definition,
    _stop: WatchSender<()>,
}

/// Runs the bridges whenever this node leads. Never completes.
pub async fn keep<N: Net, E: Runtime, C: Cluster>(home: HomeCluster<N, E, C>) {
    keep_with_protocol(home, PROTOCOL_VERSION).await
}

/// Like [`keep`], but the bridges' clients offer no protocol version above `version_max`.
pub async fn keep_with_protocol<N: Net, E: Runtime, C: Cluster>(
    home: HomeCluster<N, E, C>,
    version_max: u16,
) {
    let mut tenure = None;
    loop {
        tenure = home.facts.tenure_after(tenure).await;
        if tenure.is_some() {
            lead(&home, tenure, version_max).await;
        }
        home.handle.board.keep(|_| false);
    }
}

/// Runs the bridges as they are defined, until the tenure is over.
async fn lead<N: Net, E: Runtime, C: Cluster>(
    home: &HomeCluster<N, E, C>,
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
        home.handle.board.keep(|id| defined.iter().any(|bridge| bridge.id() == id));
        for bridge in &defined {
            let definition = || Definition::of(bridge, &defined);
            running
                .entry(bridge.id())
                .or_insert_with(|| begin(home, bridge, definition(), version_max));
        }
        tokio::select! { biased;
            _ = home.facts.tenure_after(tenure) => return,
            () = home.handle.changed.notified() => {}
            () = home.env.sleep(LOOK_EVERY) => {}
        }
    }
}

fn begin<N: Net, E: Runtime, C: Cluster>(
    home: &HomeCluster<N, E, C>,
    bridge: &Bridge,
    definition: Definition,
    version_max: u16,
) -> Running {
    let notes = home.handle.board.open(bridge.id());
    let (home, bridge, pair) = (home.clone(), bridge.clone(), definition.pair);
    let env = home.env.clone();
    let crossing = BridgeConnection { home, bridge, pair, notes, version_max };
    let (stop, mut stopped) = watch(());
    env.spawn(async move {
        tokio::select! { biased;
            _ = stopped.changed() => {}
            () = crossing.run() => {}
        }
    });
    Running { definition, _stop: stop }
}
