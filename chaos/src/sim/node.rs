//! A simulated node: the product's [`Node`] on a simulated disk, network and runtime.
//!
//! Only the listener is specific to the simulation, because it has no TLS and no users. There is no admin
//! service, because tarpc cannot run on virtual time; the simulation inspects nodes directly.

use std::sync::Arc;
use std::time::Duration;

use aqueduct::client;
use aqueduct::unstable::consensus::{
    self, ClientRoute, LEADER_WAIT, Pace, Replica, SpaceOptions, StartError, route, serve_peer,
};
use aqueduct::unstable::env::Runtime;
use aqueduct::unstable::env::disk::MemDisk;
use aqueduct::unstable::node::{self, BridgeAccess, Node};
use aqueduct::unstable::storage::{self, LogStore, Opened, Owner, WriterMode};
use aqueduct::unstable::transport::{Listener, Net, split};
use aqueduct::unstable::types::{Code, NodeId, Rejection, limits};
use aqueduct::unstable::wire::{ClientOrigin, Greeting, Hello, PROTOCOL_VERSION, Service};
use aqueduct::unstable::{bridge, delivery};

use super::env::SimEnv;
use super::net::SimNet;
use super::plan::Sizes;
use super::site::Site;
use super::stream::SimStream;

/// How long a caller may take to say hello.
const HELLO_MAX: Duration = Duration::from_secs(5);
/// Pause between rounds of the scrub: everything is read several times in a run.
const SCRUB_PAUSE: Duration = Duration::from_secs(3);
/// The free-space settings of a node.
pub const SPACE: SpaceOptions =
    SpaceOptions { floor: 32 << 10, ballast: 64 << 10, reserve: 48 << 10 };
/// The free space that a node needs to open its storage.
pub const SPACE_TO_OPEN: u64 = 32 << 10;

/// The product's node in a simulation.
pub type SimNode = Arc<Node<SimNet, SimEnv>>;

/// The components of a running node.
pub struct Process {
    pub env: SimEnv,
    pub replica: Replica<SimEnv>,
    pub log: LogStore,
    pub delivery: delivery::Handle,
    pub node: SimNode,
}

/// The outcome of starting a node.
pub enum Started {
    Up(Process),
    Quarantined(String),
    /// The node did not start because its disk is full. Holds the error.
    Full(String),
    /// The node failed to start. Holds the error.
    Failed(String),
}

/// The site, host and id of a node.
#[derive(Debug, Clone)]
pub struct NodeLocation {
    pub site: Site,
    /// The number of its host.
    pub slot: u64,
    pub id: u64,
    /// Whether to initialize an empty disk for this node.
    pub founding: bool,
}

/// Starts a node's process over its disk.
pub async fn start(
    place: NodeLocation,
    disk: &MemDisk,
    sizes: Sizes,
    has_journal: bool,
    net: SimNet,
    env: SimEnv,
) -> Started {
    let NodeLocation { site, slot, id, founding } = place;
    let owner = founding.then_some(Owner { cluster: site.cluster, node: NodeId(id) });
    let options =
        storage::Options { tail_bytes: sizes.tail_bytes, database_bytes: sizes.database_bytes };
    let opened = storage::open_on(Arc::new(disk.clone()), owner, options, WriterMode::Pump);
    let storage = match opened {
        Ok(Opened::Healthy(storage)) => storage,
        Ok(Opened::Quarantined { reason, .. }) => return Started::Quarantined(reason),
        Err(error) if error.is_full() => return Started::Full(error.to_string()),
        Err(error) => return Started::Failed(error.to_string()),
    };
    let log = storage.log.clone();
    env.spawn(pump(log.clone(), env.clone(), Duration::from_micros(sizes.pump_us)));
    let consensus = consensus::Options {
        snapshot_log_bytes: sizes.snapshot_log_bytes,
        payload_cache_bytes: sizes.payload_cache_bytes,
        event_records_max: sizes.event_records_max.unwrap_or(limits::EVENT_RECORDS_MAX),
        space: SPACE,
        scrub: Pace { bytes_per_s: limits::SCRUB_BYTES_PER_S, pause: SCRUB_PAUSE },
        ..consensus::Options::new(site.member(slot, id))
    };
    let options = node::Options {
        consensus,
        version_max: PROTOCOL_VERSION,
        event_bytes_max: limits::EVENT_BYTES_MAX,
        wants_journal: has_journal,
        bridges: bridge::Handle::default(),
    };
    let node = match Node::start(options, storage, net.clone(), env.clone()).await {
        Ok(node) => Arc::new(node),
        Err(StartError::Full(error)) => return Started::Full(error.to_string()),
        Err(error) => return Started::Failed(error.to_string()),
    };
    match net.listen(&site.addr(slot)).await {
        Ok(listener) => env.spawn(accept(node.clone(), listener)),
        Err(error) => return Started::Failed(error.to_string()),
    }
    env.spawn(node.run(BridgeAccess {
        net: net.clone(),
        local_net: net,
        local: client::Options::new([site.addr(slot)]),
        // There is no admin service, so the cluster never sends a status report.
        describe: Arc::new(|| Box::pin(std::future::pending())),
    }));
    let replica = node.replica.clone();
    Started::Up(Process { env, replica, log, delivery: node.sessions.delivery.clone(), node })
}

/// Drives the log writer in rounds. The pause between rounds models disk latency.
async fn pump(log: LogStore, env: SimEnv, every: Duration) {
    loop {
        env.sleep(every).await;
        if env
            .blocking({
                let log = log.clone();
                move || log.pump()
            })
            .await
            .is_none()
        {
            return;
        }
    }
}

async fn accept(node: SimNode, mut listener: impl Listener<Stream = SimStream>) {
    while let Ok((stream, from)) = listener.accept().await {
        node.env.spawn(serve(node.clone(), stream, from));
    }
}

async fn serve(node: SimNode, stream: SimStream, from: String) {
    let (mut reader, mut writer) = split(stream, limits::HANDSHAKE_BYTES_MAX);
    let said = tokio::select! { biased;
        said = reader.read() => said,
        () = node.env.sleep(HELLO_MAX) => return,
    };
    let Ok(Some(frame)) = said else { return };
    let Ok(hello) = Hello::decode_at_most(frame.kind, frame.body, PROTOCOL_VERSION) else {
        return;
    };
    let event_bytes_max = node.sessions.event_bytes_max;
    match admit(&node, &hello).await {
        Ok(ClientRoute::Here) if hello.service == Service::Peer => {
            if node.send_welcome(&hello, &mut writer, event_bytes_max).await.is_some() {
                let _ended = serve_peer(node.replica.clone(), &hello, reader, writer).await;
            }
        }
        Ok(ClientRoute::Here) => {
            node.serve_session((hello, reader, writer), None, event_bytes_max).await;
        }
        Ok(ClientRoute::Elsewhere(leader)) => {
            node.relay_to(&leader, (hello, reader, writer), &ClientOrigin::new(&from, "tcp")).await;
        }
        Err(rejection) => {
            let _ = writer.write([Greeting::Refused(rejection).encode().into()]).await;
            let _ = writer.close().await;
        }
    }
}

/// Decides which node serves a connection.
async fn admit(node: &SimNode, hello: &Hello) -> Result<ClientRoute, Rejection> {
    let home = node.identity.cluster;
    if hello.cluster.is_some_and(|cluster| cluster != home) {
        return Err(Rejection::new(
            Code::WrongCluster,
            format!("this is a node of cluster {home}"),
        ));
    }
    match hello.service {
        Service::Data => route(&node.env, &node.replica.leadership(), LEADER_WAIT).await,
        Service::RelayData => node.admit_relayed().await.map(|()| ClientRoute::Here),
        Service::Peer => Ok(ClientRoute::Here),
        Service::Admin | Service::RelayAdmin => {
            Err(Rejection::new(Code::NotAllowed, "a simulated node has no admin service"))
        }
    }
}
