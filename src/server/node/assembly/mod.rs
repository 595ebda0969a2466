//! Assembles a node over any disk, network and runtime. The program and the simulation both run this.
//!
//! A component belongs here unless it needs the operating system or the admin service, whose RPC library
//! cannot run on virtual time. `serving.rs` adds those.
//!
//! ```text
//! start ─► run, while connections are served ─► hand_over ─► end_sessions ─► the replica's shutdown
//! ```

mod committed;
mod connections;
mod gate;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use self::committed::CommittedFile;
pub use self::connections::{Unanswered, welcome};
use self::gate::GatedNetwork;
use super::known_peers;
use crate::adapters::bridge;
use crate::client;
use crate::core::consensus::{self, RaftRuntime, Replica, StartError};
use crate::core::delivery::{self, BestEffort};
use crate::core::session;
use crate::core::storage::{Identity, Storage};
use crate::support::env::disk::Disk;
use crate::support::env::{WatchSender, watch};
use crate::support::log::{info, warn};
use crate::transport::Net;

/// Time limit of the leadership transfer at shutdown. A healthy cluster needs milliseconds.
const TRANSFER_MAX: Duration = Duration::from_secs(2);

/// The settings of a [`Node`].
pub struct Options {
    pub consensus: consensus::Options,
    /// The newest protocol version that it speaks.
    pub version_max: u16,
    /// The largest event that a client may publish.
    pub event_bytes_max: usize,
    /// Whether the log gets a journal. The simulation also tests logs without one.
    pub wants_journal: bool,
    /// Where its bridges report their status.
    pub bridges: bridge::Handle,
}

/// How a node's bridges reach both of their clusters.
pub struct BridgeAccess<N> {
    /// Reaches the other clusters.
    pub net: N,
    /// Reaches this node.
    pub local_net: N,
    /// The options of a client of this node.
    pub local: client::Options,
    /// Produces the status report for the other clusters.
    pub describe: bridge::Describe,
}

/// Consensus, delivery, sessions, the relay and the bridges of one node.
pub struct Node<N, E: RaftRuntime> {
    pub identity: Identity,
    pub replica: Replica<E>,
    /// What all sessions share, including the handle of delivery.
    pub sessions: session::Options<BestEffort<Replica<E>>, E>,
    pub bridges: bridge::Handle,
    pub env: E,
    net: N,
    disk: Arc<dyn Disk>,
    committed: CommittedFile<E>,
    wants_journal: bool,
    open_network: WatchSender<bool>,
    end_sessions: WatchSender<bool>,
}

impl<N: Net, E: RaftRuntime> Node<N, E> {
    /// Starts consensus and delivery on an open data directory. The node dials nobody before [`Node::run`].
    pub async fn start(
        options: Options,
        storage: Storage,
        net: N,
        env: E,
    ) -> Result<Node<N, E>, StartError> {
        let Options { consensus, version_max, event_bytes_max, wants_journal, bridges } = options;
        let identity = storage.identity;
        let disk = storage.disk.clone();
        let committed =
            CommittedFile { disk: disk.clone(), cluster: identity.cluster, env: env.clone() };
        let key_entries = committed.read().await;
        let (open_network, is_open) = watch(false);
        let gated = GatedNetwork { net: net.clone(), is_open };
        let replica = consensus::start(consensus, storage, gated, env.clone(), version_max).await?;
        replica.restore_key_entries(&key_entries);
        let cluster = BestEffort::new(replica.clone());
        let (end_sessions, shutdown) = watch(false);
        let sessions = session::Options {
            delivery: delivery::start(cluster.clone(), env.clone()),
            cluster,
            suppliers: session::Suppliers::default(),
            audience: session::SubscriberCount::default(),
            refusals: session::Refusals::default(),
            env: env.clone(),
            home: identity.cluster,
            event_bytes_max,
            shutdown,
        };
        Ok(Node {
            identity,
            replica,
            sessions,
            bridges,
            env,
            net,
            disk,
            committed,
            wants_journal,
            open_network,
            end_sessions,
        })
    }

    /// Lets consensus dial the other members, and runs the background tasks until the replica has stopped.
    pub fn run(&self, access: BridgeAccess<N>) -> BoxFuture<'static, ()> {
        let Node { replica, disk, env, .. } = self;
        self.open_network.set(true);
        replica.run_until_stopped(self.run_bridges(access));
        replica.run_until_stopped(replica.clone().watch_memory_of_voters());
        let saving = known_peers::save_periodically(replica.clone(), disk.clone(), env.clone());
        replica.run_until_stopped(saving);
        if self.wants_journal {
            let (log, disk, env) = (replica.log().clone(), disk.clone(), env.clone());
            replica.run_until_stopped(async move {
                // Without the box, the compiler cannot prove that this future is `Send`.
                env.blocking(move || log.use_journal(&disk)).boxed().await;
            });
        }
        Box::pin(self.committed.clone().save_until_stopped(replica.clone()))
    }

    fn run_bridges(&self, access: BridgeAccess<N>) -> impl Future<Output = ()> + use<N, E> {
        let BridgeAccess { net, local_net, mut local, describe } = access;
        local.name = "bridge".into();
        local.cluster = Some(self.identity.cluster);
        bridge::supervise(bridge::Options {
            net,
            local_net,
            version_max: self.replica.protocol_version(),
            env: self.env.clone(),
            cluster: self.sessions.cluster.clone(),
            cluster_id: self.identity.cluster,
            local,
            handle: self.bridges.clone(),
            suppliers: self.sessions.suppliers.clone(),
            describe,
        })
    }

    /// Records the leases, and transfers leadership if this node leads and there is another voter. The
    /// caller keeps the result until the node has stopped, so that no further event is leased.
    pub async fn hand_over(&self) -> Option<Box<dyn Send + Sync>> {
        // Also without another voter: the leases then outlast the restart.
        let prepared = self.replica.preparation().run(&self.env).await;
        let voters = self.replica.members().iter().filter(|info| info.voter).count();
        if self.replica.leadership().peek().tenure.is_some() && voters > 1 {
            tokio::select! { biased;
                done = self.replica.transfer(None) => match done {
                    Ok(leader) => info!(%leader, "leadership handed over"),
                    Err(error) => warn!(%error, "leadership could not be handed over"),
                },
                () = self.env.sleep(TRANSFER_MAX) => warn!("leadership was not taken over in time"),
            }
        }
        prepared
    }

    /// Tells sessions and relayed connections to end.
    pub fn end_sessions(&self) {
        self.end_sessions.set(true);
    }
}
