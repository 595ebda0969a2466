//! Routes each accepted connection to the service that its hello names: a session, the relay to the
//! leader, administration, or consensus.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::Semaphore;

use super::accept::{Connection, ConnectionHandler};
use super::assembly::{Node, welcome};
use super::pacing::{Direction, Pacers};
use crate::adapters::http::{self, sqs};
use crate::core::access::{Access, Client, Kind, Principal};
use crate::core::consensus::{ClientRoute, Member, serve_peer};
use crate::core::oidc::Issuers;
use crate::core::session;
use crate::core::storage::Identity;
use crate::operations::admin::{AdminContext, AdminHandler, Caller, UnavailableHandler};
use crate::support::env::{Runtime, TokioRuntime};
use crate::support::log::{debug, warn};
use crate::support::version;
use crate::transport::{ByteStream, Network, Stream, reunite, split};
use crate::types::{ClusterId, Code, NodeId, Rejection, limits};
use crate::wire::admin::{NodeReport, Role, SnapshotReport};
use crate::wire::{ClientOrigin, Greeting, Service};
use aqueduct_client::unstable::{RequestHandler, Room, serve_requests};

/// How long admin requests in progress may continue when the node stops.
pub const ADMIN_GRACE: Duration = Duration::from_millis(300);

/// The components that serve a node's connections.
pub struct Services {
    pub node: Node<Network, TokioRuntime>,
    pub admin_context: AdminContext,
    pub connections: ConnectionCounts,
    /// At this many sessions, relayed clients are refused: they share the peer port with the
    /// members.
    pub sessions_max: usize,
    pub access: Access,
    pub issuers: Issuers,
    /// Has [`limits::VERIFICATIONS_MAX`] permits.
    pub verifications: Semaphore,
    pub pacers: Pacers,
    /// The memory for requests, which all ports share.
    pub room: Room,
}

/// Open connections by kind.
#[derive(Debug, Default)]
pub struct ConnectionCounts {
    pub sessions: AtomicU64,
    pub relayed: AtomicU64,
    pub admins: AtomicU64,
    pub peers: AtomicU64,
}

/// Counts one connection until dropped.
struct ConnectionGuard<'a>(&'a AtomicU64);

impl<'a> ConnectionGuard<'a> {
    fn of(counter: &'a AtomicU64) -> ConnectionGuard<'a> {
        counter.fetch_add(1, Ordering::Relaxed);
        ConnectionGuard(counter)
    }
}

impl Drop for ConnectionGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The connection handler of a node in service. Cheap to clone.
#[derive(Clone)]
pub struct Router(pub Arc<Services>);

impl ConnectionHandler for Router {
    fn cluster(&self) -> Option<ClusterId> {
        Some(self.0.node.identity.cluster)
    }

    fn receive(&self, connection: Connection<Stream>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let services = &*self.0;
            if matches!(connection.hello.service, Service::RelayData | Service::RelayAdmin)
                && let Err(rejection) = services.admin_context.check_caller(&connection.hello).await
            {
                return connection.refuse(rejection).await;
            }
            match connection.hello.service {
                Service::Data => services.serve_client(connection).await,
                Service::RelayData => services.serve_relayed(connection).await,
                Service::Admin => services.until_shutdown(services.serve_admin(connection)).await,
                Service::RelayAdmin => services.serve_admin(connection).await,
                Service::Peer => services.accept_peer(connection).await,
            }
        })
    }
}

impl Services {
    async fn serve_client<S: ByteStream + Sync>(&self, connection: Connection<S>) {
        let client = match self.authenticate(&connection).await {
            Ok(client) => client,
            Err(rejection) => return connection.refuse(rejection).await,
        };
        match self.admin_context.route().await {
            Ok(ClientRoute::Here) => self.serve_session(connection, client).await,
            Ok(ClientRoute::Elsewhere(leader)) => self.relay_to(&leader, connection, client).await,
            Err(rejection) => connection.refuse(rejection).await,
        }
    }

    async fn relay_to<S: ByteStream + Sync>(
        &self,
        leader: &Member,
        mut connection: Connection<S>,
        client: Client,
    ) {
        connection.hello.member = client.token;
        connection.hello.signed_in = client.signed_in().cloned();
        let origin = ClientOrigin::new(&client.addr, &client.adapter);
        let registration = match self.register(client, Kind::Relay) {
            Ok(registration) => registration,
            Err(rejection) => return connection.refuse(rejection).await,
        };
        let _counted = ConnectionGuard::of(&self.connections.relayed);
        let Some(connection) = self.paced(connection, Some(leader.id), Direction::Read) else {
            return;
        };
        let client = (connection.hello, connection.reader, connection.writer);
        tokio::select! { biased;
            _ = registration.closed() => {}
            () = self.node.relay_to(leader, client, &origin) => {}
        }
    }

    /// Serves a client that another node relayed.
    async fn serve_relayed<S: ByteStream + Sync>(&self, connection: Connection<S>) {
        let admitted = async {
            self.check_session_limit()?;
            self.node.admit_relayed().await?;
            // Check again: many clients may have waited for the tenure to begin.
            self.check_session_limit()?;
            self.authenticate(&connection).await
        };
        let client = match admitted.await {
            Ok(client) => client,
            Err(rejection) => return connection.refuse(rejection).await,
        };
        let relay = connection.hello.node;
        if let Some(connection) = self.paced(connection, relay, Direction::Write) {
            self.serve_session(connection, client).await;
        }
    }

    /// Paces the bytes of a connection that go on to the node `to`. `None` if the connection is lost.
    fn paced<S: ByteStream + Sync>(
        &self,
        connection: Connection<S>,
        to: Option<NodeId>,
        direction: Direction,
    ) -> Option<Connection<Stream>> {
        let Connection { hello, reader, writer, from, listener, adapter } = connection;
        let stream = Stream::local_for(reunite(reader, writer).ok()?, adapter);
        let stream = match to.and_then(|to| self.pacers.to(to, &self.node.replica)) {
            Some(pacer) => Stream::local_for(pacer.pace(stream, direction), adapter),
            None => stream,
        };
        let (reader, writer) = split(stream, limits::HANDSHAKE_BYTES_MAX);
        Some(Connection { hello, reader, writer, from, listener, adapter })
    }

    /// Refuses a relayed client if this node is at its session limit.
    fn check_session_limit(&self) -> Result<(), Rejection> {
        if self.connections.sessions.load(Ordering::Relaxed) < self.sessions_max as u64 {
            return Ok(());
        }
        let most = self.access.connections.largest_share(Kind::Data);
        let message = format!("the leader has {} clients{most}", self.sessions_max);
        Err(Rejection::new(Code::Overloaded, message).hint("share connections between clients"))
    }

    /// Runs `served`, but for no longer than [`ADMIN_GRACE`] once the node stops.
    async fn until_shutdown(&self, served: impl Future<Output = ()>) {
        let mut shutdown = self.node.sessions.shutdown.clone();
        let over = async {
            shutdown.wait_for(|shutdown| *shutdown).await;
            self.node.env.sleep(ADMIN_GRACE).await;
        };
        tokio::select! { biased;
            () = served => {}
            () = over => {}
        }
    }

    async fn serve_session<S: ByteStream + Sync>(&self, connection: Connection<S>, client: Client) {
        let (formed, room) =
            (self.admin_context.check_formed(), client.principal.share_of(&self.room));
        let registration = match formed.and_then(|()| self.register(client, Kind::Data)) {
            Ok(registration) => registration,
            Err(rejection) => return connection.refuse(rejection).await,
        };
        let _counted = ConnectionGuard::of(&self.connections.sessions);
        let event_bytes_max = self.event_bytes_max(&connection);
        let Connection { hello, mut reader, writer, from, adapter, .. } = connection;
        // The events of this node's HTTP port have their room already.
        if ![http::NAME, sqs::NAME].contains(&adapter) {
            reader.keep_to(&room);
        }
        let client = hello.name.clone();
        let caller = Some(session::Caller { registration, log: self.access.log.clone() });
        let session = self.node.serve_session((hello, reader, writer), caller, event_bytes_max);
        if let Some(end) = session.await {
            debug!(from, client, ?end, "a session ended");
        }
    }

    async fn serve_admin<S: ByteStream + Sync>(&self, connection: Connection<S>) {
        let _counted = ConnectionGuard::of(&self.connections.admins);
        let is_forwarded = connection.hello.service == Service::RelayAdmin;
        let admitted = self.authenticate(&connection).await.and_then(|client| {
            let is_client = !is_forwarded && client.principal != Principal::Node;
            self.register(client, if is_client { Kind::Admin } else { Kind::Forwarded })
        });
        let registration = match admitted {
            Ok(registration) => registration,
            Err(rejection) => return connection.refuse(rejection).await,
        };
        let Some(connection) = self.welcome(connection).await else { return };
        let caller = if is_forwarded { Caller::Member } else { Caller::Client };
        let client = registration.client().clone();
        let room = client.principal.share_of(&self.room);
        let handler = AdminHandler::for_client(
            self.admin_context.clone(),
            caller,
            client,
            connection.hello.version_max,
        );
        let closed = async {
            registration.closed().await;
            // Each request is decided anew, so those in progress may still be answered.
            self.node.env.sleep(ADMIN_GRACE).await;
        };
        tokio::select! { biased;
            () = run_admin_rpc(connection, handler, room) => {}
            () = closed => {}
        }
    }

    async fn accept_peer<S: ByteStream>(&self, connection: Connection<S>) {
        let caller = connection.hello.node;
        if caller.is_none() || caller == Some(self.node.identity.node) {
            let message = match caller {
                Some(node) => format!("node {node} has connected to itself"),
                None => "a peer's hello must include its node id".to_string(),
            };
            warn!(from = connection.from, "{message}");
            return connection.refuse(Rejection::new(Code::BadRequest, message)).await;
        }
        let _counted = ConnectionGuard::of(&self.connections.peers);
        let Some(connection) = self.welcome(connection).await else { return };
        let Connection { hello, reader, writer, from, .. } = connection;
        // After the welcome, for which a failure detector waits only briefly.
        if let Err(refusal) = self.admin_context.check_caller(&hello).await {
            self.access.log.refused(None, &from, "consensus", &refusal);
            return;
        }
        let served = serve_peer(self.node.replica.clone(), &hello, reader, writer).await;
        if let Err(error) = served {
            debug!(peer = hello.name, %error, "a peer connection ended badly");
        }
    }

    /// The largest event that a connection may publish. SQS needs room for its header, which protocol 18 counts.
    fn event_bytes_max<S>(&self, connection: &Connection<S>) -> usize {
        let adapter =
            connection.hello.origin.as_ref().map_or(connection.adapter, |origin| &origin.adapter);
        let header = if adapter == sqs::NAME { sqs::HEADER_BYTES_MAX } else { 0 };
        (self.node.sessions.event_bytes_max + header).min(limits::EVENT_BYTES_CEILING)
    }

    /// Sends the welcome; `None` if the connection is lost.
    async fn welcome<S: ByteStream>(&self, mut connection: Connection<S>) -> Option<Connection<S>> {
        let event_bytes_max = self.event_bytes_max(&connection);
        self.node.send_welcome(&connection.hello, &mut connection.writer, event_bytes_max).await?;
        Some(connection)
    }
}

/// Answers the admin requests of a connection that has been welcomed.
pub(super) async fn run_admin_rpc<S: ByteStream>(
    connection: Connection<S>,
    handler: impl RequestHandler,
    room: Room,
) {
    match reunite(connection.reader, connection.writer) {
        Ok(stream) => serve_requests(Box::new(stream), Arc::new(handler), room).await,
        Err(error) => debug!(from = connection.from, %error, "an admin connection was lost"),
    }
}

/// The connection handler of a node that is out of service (quarantined, or its disk is full). It
/// answers requests for the node's status and refuses everything else.
#[derive(Clone)]
pub struct UnavailableRouter {
    /// `None` if the data directory's identity is unreadable; then every connection is refused.
    pub identity: Option<Identity>,
    pub handler: UnavailableHandler,
    room: Room,
}

impl ConnectionHandler for UnavailableRouter {
    fn cluster(&self) -> Option<ClusterId> {
        self.identity.map(|identity| identity.cluster)
    }

    fn receive(&self, mut connection: Connection<Stream>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // Without the replicated state the token cannot be verified, so the caller learns nothing.
            if connection.hello.member.is_some() {
                let message = "this node cannot verify the token of a user or member cluster now";
                let rejection = Rejection::new(Code::NoLeader, message)
                    .hint("use another node, or the client token for this node's status");
                return connection.refuse(rejection).await;
            }
            let Some(identity) = &self.identity else {
                return connection.refuse(self.handler.reason.clone()).await;
            };
            if !matches!(connection.hello.service, Service::Admin | Service::RelayAdmin) {
                return connection.refuse(self.handler.reason.clone()).await;
            }
            let welcome =
                welcome(&connection.hello, identity, false, 0, self.handler.report.protocol);
            let frame = Greeting::Welcome(welcome).encode().into();
            if connection.writer.write([frame]).await.is_ok() {
                run_admin_rpc(connection, self.handler.clone(), self.room.clone()).await;
            }
        })
    }
}

/// Builds the handler of a node that is out of service.
pub fn unavailable_router(
    reason: Rejection,
    identity: Option<Identity>,
    addr: String,
    protocol: u16,
) -> UnavailableRouter {
    let report = NodeReport {
        id: identity.map_or(NodeId(0), |identity| identity.node),
        addr,
        role: Role::Down,
        state: reason.message.clone(),
        term: 0,
        leader: None,
        tenure: None,
        applied: 0,
        committed: 0,
        snapshot_index: 0,
        log_bytes: 0,
        store_bytes: 0,
        rss_bytes: super::process::usage().rss_bytes,
        free_bytes: 0,
        release: version::release().into(),
        protocol,
        snapshots: SnapshotReport::default(),
    };
    let room = Room::new(limits::REQUESTS_BYTES_MIN);
    UnavailableRouter { identity, handler: UnavailableHandler { report, reason }, room }
}
