//! A simulated node, assembled from the production components as the real process assembles them.
//!
//! Only the listener is specific to the simulation: it routes connections to sessions, the relay or
//! consensus. There is no admin service, because tarpc cannot run on virtual time; the simulation
//! inspects nodes directly.

use std::sync::Arc;
use std::time::Duration;

use aqueduct::client;
use aqueduct::transport::{Listener, Net, Reader, Writer, split};
use aqueduct::types::{Code, NodeId, Rejection, limits};
use aqueduct::unstable::bridge;
use aqueduct::unstable::consensus::{
    self, ClientRoute, LEADER_WAIT, Pace, RaftRuntime, Replica, SpaceOptions, StartError, route,
    serve_peer,
};
use aqueduct::unstable::delivery::{self, BestEffort};
use aqueduct::unstable::env::disk::MemDisk;
use aqueduct::unstable::env::{Runtime, WatchSender, watch};
use aqueduct::unstable::node::run_journal;
use aqueduct::unstable::relay::{RELAYED_WAIT, Relay};
use aqueduct::unstable::session;
use aqueduct::unstable::storage::{self, Identity, LogStore, Opened, Owner, WriterMode};
use aqueduct::wire::{Greeting, Hello, PROTOCOL_VERSION, Service, Welcome};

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
/// The components of a running node.
pub struct Process {
    pub env: SimEnv,
    pub replica: Replica<SimEnv>,
    pub log: LogStore,
    pub delivery: delivery::Handle,
    /// The status of its bridges.
    pub bridges: bridge::StatusTable,
    /// Tells sessions to shut down.
    pub goodbye: WatchSender<bool>,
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
    let (identity, log) = (storage.identity, storage.log.clone());
    env.spawn(pump(log.clone(), env.clone(), Duration::from_micros(sizes.pump_us)));
    let options = consensus::Options {
        snapshot_log_bytes: sizes.snapshot_log_bytes,
        payload_cache_bytes: sizes.payload_cache_bytes,
        event_records_max: sizes.event_records_max.unwrap_or(limits::EVENT_RECORDS_MAX),
        space: SPACE,
        scrub: Pace { bytes_per_s: limits::SCRUB_BYTES_PER_S, pause: SCRUB_PAUSE },
        ..consensus::Options::new(site.member(slot, id))
    };
    let replica = match consensus::start(
        options,
        storage,
        net.clone(),
        env.clone(),
        PROTOCOL_VERSION,
    )
    .await
    {
        Ok(replica) => replica,
        Err(StartError::Full(error)) => return Started::Full(error.to_string()),
        Err(error) => return Started::Failed(error.to_string()),
    };
    let cluster = BestEffort::new(replica.clone());
    let delivery = delivery::start(cluster.clone(), env.clone());
    let mut door = client::Options::new([site.addr(slot)]);
    (door.name, door.cluster) = ("bridge".into(), Some(identity.cluster));
    let handle = bridge::Handle::default();
    let suppliers = session::Suppliers::default();
    let bridges = bridge::supervise(bridge::Options {
        net: net.clone(),
        env: env.clone(),
        local_net: net.clone(),
        version_max: PROTOCOL_VERSION,
        cluster: cluster.clone(),
        cluster_id: identity.cluster,
        local: door,
        handle: handle.clone(),
        suppliers: suppliers.clone(),
        // There is no admin service, so the cluster never sends a status report.
        describe: Arc::new(|| Box::pin(std::future::pending())),
    });
    let (goodbye, leaving) = watch(false);
    let desk = ConnectionHandler(Arc::new(Services {
        identity,
        replica: replica.clone(),
        relay: Relay {
            net: net.clone(),
            node: identity.node,
            cluster: identity.cluster,
            token: String::new(),
            incarnation: identity.incarnation,
        },
        sessions: session::Options {
            cluster,
            delivery: delivery.clone(),
            suppliers,
            audience: session::SubscriberCount::default(),
            refusals: session::Refusals::default(),
            env: env.clone(),
            home: identity.cluster,
            event_bytes_max: limits::EVENT_BYTES_MAX,
            shutdown: leaving,
        },
    }));
    let listener = match net.listen(&site.addr(slot)).await {
        Ok(listener) => listener,
        Err(error) => return Started::Failed(error.to_string()),
    };
    env.spawn(desk.open(listener, env.clone()));
    env.spawn(bridges);
    if has_journal {
        env.spawn(run_journal(replica.clone(), Arc::new(disk.clone()), env.clone()));
    }
    Started::Up(Process { env, replica, log, delivery, bridges: handle.board, goodbye })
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

struct Services<E: RaftRuntime> {
    identity: Identity,
    replica: Replica<E>,
    relay: Relay<SimNet>,
    sessions: session::Options<BestEffort<Replica<E>>, E>,
}

#[derive(Clone)]
struct ConnectionHandler(Arc<Services<SimEnv>>);

/// An accepted connection whose hello has not been answered yet.
struct Connection {
    hello: Hello,
    reader: Reader<SimStream>,
    writer: Writer<SimStream>,
}

impl Connection {
    async fn refuse(mut self, rejection: Rejection) {
        let _ = self.writer.write([Greeting::Refused(rejection).encode().into()]).await;
        let _ = self.writer.close().await;
    }
}

impl ConnectionHandler {
    async fn open(self, mut listener: impl Listener<Stream = SimStream>, env: SimEnv) {
        while let Ok((stream, _)) = listener.accept().await {
            let (desk, clock) = (self.clone(), env.clone());
            env.spawn(async move { desk.answer(stream, clock).await });
        }
    }

    async fn answer(&self, stream: SimStream, env: SimEnv) {
        let (mut reader, writer) = split(stream, limits::HANDSHAKE_BYTES_MAX);
        let said = tokio::select! { biased;
            said = reader.read() => said,
            () = env.sleep(HELLO_MAX) => return,
        };
        let Ok(Some(frame)) = said else { return };
        let Ok(hello) = Hello::decode(frame.kind, frame.body) else { return };
        let connection = Connection { hello, reader, writer };
        let home = self.0.identity.cluster;
        if connection.hello.cluster.is_some_and(|cluster| cluster != home) {
            let message = format!("this is a node of cluster {home}");
            return connection.refuse(Rejection::new(Code::WrongCluster, message)).await;
        }
        match connection.hello.service {
            Service::Data => self.client(connection, &env).await,
            Service::RelayData => {
                match route(&env, &self.0.replica.leadership(), RELAYED_WAIT).await {
                    Ok(ClientRoute::Here) => self.session(connection).await,
                    Ok(ClientRoute::Elsewhere(_)) => {
                        connection
                            .refuse(Rejection::new(Code::NoLeader, "this node does not lead"))
                            .await;
                    }
                    Err(rejection) => connection.refuse(rejection).await,
                }
            }
            Service::Peer => self.peer(connection).await,
            Service::Admin | Service::RelayAdmin => {
                connection
                    .refuse(Rejection::new(Code::NotAllowed, "nobody administrates here"))
                    .await;
            }
        }
    }

    async fn client(&self, connection: Connection, env: &SimEnv) {
        let leadership = self.0.replica.leadership();
        match route(env, &leadership, LEADER_WAIT).await {
            Ok(ClientRoute::Here) => self.session(connection).await,
            Ok(ClientRoute::Elsewhere(leader)) => {
                let client = (connection.hello, connection.reader, connection.writer);
                let mut leaving = self.0.sessions.shutdown.clone();
                tokio::select! { biased;
                    _ = leaving.wait_for(|leaving| *leaving) => {}
                    () = self.0.relay.carry(env, &leadership, &leader, client) => {}
                }
            }
            Err(rejection) => connection.refuse(rejection).await,
        }
    }

    async fn session(&self, connection: Connection) {
        let Some(Connection { hello, mut reader, mut writer, .. }) = self.welcome(connection).await
        else {
            return;
        };
        reader.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
        writer.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
        let _end = session::serve(reader, writer, &hello, self.0.sessions.clone()).await;
    }

    async fn peer(&self, connection: Connection) {
        let Some(Connection { hello, reader, writer, .. }) = self.welcome(connection).await else {
            return;
        };
        let _ended = serve_peer(self.0.replica.clone(), &hello, reader, writer).await;
    }

    async fn welcome(&self, mut connection: Connection) -> Option<Connection> {
        let identity = self.0.identity;
        let welcome = Welcome {
            version: connection.hello.version(),
            cluster: identity.cluster,
            node: identity.node,
            incarnation: identity.incarnation,
            leader: self.0.replica.leadership().peek().tenure.is_some(),
            event_bytes_max: self.0.sessions.event_bytes_max as u32,
            lane_in_flight_max: limits::LANE_IN_FLIGHT_MAX as u32,
            newest: PROTOCOL_VERSION,
        };
        connection.writer.write([Greeting::Welcome(welcome).encode().into()]).await.ok()?;
        Some(connection)
    }
}
