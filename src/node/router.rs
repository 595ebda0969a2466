//! Sends visitors where they belong: sessions, the relay, administration, peers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tracing::{debug, warn};

use super::listener::{Connection, ConnectionHandler};
use crate::admin::{self, AdminContext, AdminHandler, Caller, UnavailableHandler};
use crate::consensus::{ClientRoute, Replica, route, serve_peer};
use crate::delivery::BestEffort;
use crate::env::{Runtime, TokioRuntime};
use crate::relay::{RELAYED_WAIT, Relay};
use crate::session;
use crate::storage::Identity;
use crate::transport::{ByteStream, Net, reunite};
use crate::types::{ClusterId, Code, NodeId, Rejection, TokenDigest, limits};
use crate::wire::admin::{AdminService, NodeReport, Role, SnapshotReport};
use crate::wire::{Greeting, Hello, Service, Welcome};

/// Administrators' answers under way when the node stops.
pub const ADMIN_GRACE: Duration = Duration::from_millis(300);

/// What a node serves its visitors with.
pub struct Services<N> {
    pub identity: Identity,
    pub replica: Replica<TokioRuntime>,
    pub sessions: session::Options<BestEffort<Replica<TokioRuntime>>, TokioRuntime>,
    pub relay: Relay<N>,
    pub office: AdminContext<N>,
    pub env: TokioRuntime,
    pub visits: ConnectionCounts,
    /// With so many sessions no client is taken from another node: members need the same door.
    pub sessions_max: usize,
}

/// Who is here now.
#[derive(Debug, Default)]
pub struct ConnectionCounts {
    pub sessions: AtomicU64,
    pub relayed: AtomicU64,
    pub admins: AtomicU64,
    pub peers: AtomicU64,
}

/// Counts one visitor until dropped.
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

/// The reception of a node that takes part. Cheap to clone.
pub struct Router<N>(pub Arc<Services<N>>);

impl<N> Clone for Router<N> {
    fn clone(&self) -> Self {
        Router(self.0.clone())
    }
}

impl<S: ByteStream + Sync, N: Net> ConnectionHandler<S> for Router<N> {
    fn cluster(&self) -> Option<ClusterId> {
        Some(self.0.identity.cluster)
    }

    async fn receive(&self, visitor: Connection<S>) {
        let services = &*self.0;
        match visitor.hello.service {
            Service::Data => services.client(visitor).await,
            Service::RelayData => services.relayed(visitor).await,
            Service::Admin => {
                // A node that joins presents itself on the peer port; `door` has checked which.
                let node = visitor.door == super::listener::PEER;
                let served = async {
                    match visitor.hello.member {
                        Some(token) => services.reporter(visitor, token).await,
                        None if node => services.administrator(visitor, Caller::Node).await,
                        None => services.administrator(visitor, Caller::Client).await,
                    }
                };
                services.until_leaving(served).await;
            }
            Service::RelayAdmin => services.administrator(visitor, Caller::Member).await,
            Service::Peer => services.peer(visitor).await,
        }
    }
}

impl<N: Net> Services<N> {
    async fn client<S: ByteStream + Sync>(&self, visitor: Connection<S>) {
        let leadership = self.replica.leadership();
        match self.office.route().await {
            Ok(ClientRoute::Here) => self.session(visitor).await,
            Ok(ClientRoute::Elsewhere(leader)) => {
                // Such a client is not relayed but told who leads, so the leader would not see its token.
                if visitor.hello.leader_only
                    && let Some(token) = visitor.hello.member
                    && let Err(rejection) = self.verify_member(&visitor.hello, &token).await
                {
                    return visitor.refuse(rejection).await;
                }
                let _visit = ConnectionGuard::of(&self.visits.relayed);
                let client = (visitor.hello, visitor.reader, visitor.writer);
                let mut leaving = self.sessions.shutdown.clone();
                tokio::select! { biased;
                    _ = leaving.wait_for(|leaving| *leaving) => {}
                    () = self.relay.carry(&self.env, &leadership, &leader, client) => {}
                }
            }
            Err(rejection) => visitor.refuse(rejection).await,
        }
    }

    /// A client that came through another node: it is served here or nowhere. The other node may
    /// know of this one's election before its tenure has begun.
    async fn relayed<S: ByteStream + Sync>(&self, visitor: Connection<S>) {
        if let Some(rejection) = self.is_full() {
            return visitor.refuse(rejection).await;
        }
        match route(&self.env, &self.replica.leadership(), RELAYED_WAIT).await {
            Ok(ClientRoute::Here) => match self.is_full() {
                // Many may have waited for the tenure to begin.
                Some(rejection) => visitor.refuse(rejection).await,
                None => self.session(visitor).await,
            },
            Ok(ClientRoute::Elsewhere(leader)) => {
                let message = format!("node {} does not lead, but {leader}", self.identity.node);
                visitor.refuse(Rejection::new(Code::NoLeader, message).hint("try again")).await;
            }
            Err(rejection) => visitor.refuse(rejection).await,
        }
    }

    /// Checks a member cluster's token at the leader: a follower may not know yet that it was added
    /// or removed.
    async fn verify_member(&self, hello: &Hello, token: &TokenDigest) -> Result<(), Rejection> {
        match self.office.route().await? {
            ClientRoute::Here => self.look_up_member(token),
            ClientRoute::Elsewhere(leader) => self.relay.verify(&self.env, &leader, hello).await,
        }
    }

    fn look_up_member(&self, token: &TokenDigest) -> Result<(), Rejection> {
        let known = self.replica.read(|machine| machine.member_cluster(token).is_some());
        if known { Ok(()) } else { Err(session::unknown_guest()) }
    }

    fn is_full(&self) -> Option<Rejection> {
        let sessions = self.visits.sessions.load(Ordering::Relaxed);
        (sessions >= self.sessions_max as u64).then(|| {
            let message = format!("the leader has {} clients", self.sessions_max);
            Rejection::new(Code::Overloaded, message).hint("share connections between clients")
        })
    }

    /// Administrators stay as long as they like, but when the node stops they have only a moment.
    async fn until_leaving(&self, served: impl Future<Output = ()>) {
        let mut leaving = self.sessions.shutdown.clone();
        let over = async {
            leaving.wait_for(|leaving| *leaving).await;
            self.env.sleep(ADMIN_GRACE).await;
        };
        tokio::select! { biased;
            () = served => {}
            () = over => {}
        }
    }

    async fn session<S: ByteStream + Sync>(&self, visitor: Connection<S>) {
        let _visit = ConnectionGuard::of(&self.visits.sessions);
        if let Some(token) = visitor.hello.member
            && let Err(rejection) = self.look_up_member(&token)
        {
            return visitor.refuse(rejection).await;
        }
        let Some(visitor) = self.welcome(visitor).await else { return };
        let Connection { hello, mut reader, mut writer, from, .. } = visitor;
        reader.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
        writer.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
        let end = session::serve(reader, writer, &hello, self.sessions.clone()).await;
        debug!(from, client = hello.name, ?end, "a session ended");
    }

    async fn administrator<S: ByteStream>(&self, visitor: Connection<S>, caller: Caller) {
        let _visit = ConnectionGuard::of(&self.visits.admins);
        let Some(visitor) = self.welcome(visitor).await else { return };
        administrate(visitor, AdminHandler::new(self.office.clone(), caller)).await;
    }

    /// A member cluster may say how it is, and nothing else.
    async fn reporter<S: ByteStream>(&self, visitor: Connection<S>, token: TokenDigest) {
        let _visit = ConnectionGuard::of(&self.visits.admins);
        if let Err(rejection) = self.verify_member(&visitor.hello, &token).await {
            return visitor.refuse(rejection).await;
        }
        let Some(visitor) = self.welcome(visitor).await else { return };
        match reunite(visitor.reader, visitor.writer) {
            Ok(stream) => admin::hear_member(stream, self.office.clone(), token).await,
            Err(error) => debug!(from = visitor.from, %error, "a member cluster was lost"),
        }
    }

    async fn peer<S: ByteStream>(&self, visitor: Connection<S>) {
        let caller = visitor.hello.node;
        if caller.is_none() || caller == Some(self.identity.node) {
            let message = match caller {
                Some(node) => format!("node {node} calls itself"),
                None => "a peer must say which node it is".to_string(),
            };
            warn!(from = visitor.from, "{message}");
            return visitor.refuse(Rejection::new(Code::BadRequest, message)).await;
        }
        let _visit = ConnectionGuard::of(&self.visits.peers);
        let Some(visitor) = self.welcome(visitor).await else { return };
        let Connection { hello, reader, writer, .. } = visitor;
        let served = serve_peer(self.replica.clone(), &hello, reader, writer).await;
        if let Err(error) = served {
            debug!(peer = hello.name, %error, "a peer connection ended badly");
        }
    }

    /// Answers the hello; `None` if the visitor has gone.
    async fn welcome<S: ByteStream>(&self, mut visitor: Connection<S>) -> Option<Connection<S>> {
        let leader = self.replica.leadership().peek().tenure.is_some();
        let event_bytes_max = self.sessions.event_bytes_max as u32;
        let welcome = welcome(
            &visitor.hello,
            &self.identity,
            leader,
            event_bytes_max,
            self.replica.protocol_version(),
        );
        let frame = Greeting::Welcome(welcome).encode().into();
        visitor.writer.write([frame]).await.ok()?;
        Some(visitor)
    }
}

fn welcome(
    hello: &Hello,
    identity: &Identity,
    leader: bool,
    event_bytes_max: u32,
    newest: u16,
) -> Welcome {
    Welcome {
        version: hello.version(),
        cluster: identity.cluster,
        node: identity.node,
        incarnation: identity.incarnation,
        leader,
        event_bytes_max,
        lane_in_flight_max: limits::LANE_IN_FLIGHT_MAX as u32,
        newest,
    }
}

async fn administrate<S: ByteStream>(visitor: Connection<S>, desk: impl AdminService + Clone) {
    match reunite(visitor.reader, visitor.writer) {
        Ok(stream) => admin::serve(stream, desk).await,
        Err(error) => debug!(from = visitor.from, %error, "an administrator was lost"),
    }
}

/// The reception of a node that takes no part: administrators may ask how it is.
#[derive(Clone)]
pub struct UnavailableRouter {
    /// If it can still be read.
    pub identity: Option<Identity>,
    pub desk: UnavailableHandler,
}

impl<S: ByteStream> ConnectionHandler<S> for UnavailableRouter {
    fn cluster(&self) -> Option<ClusterId> {
        self.identity.map(|identity| identity.cluster)
    }

    async fn receive(&self, mut visitor: Connection<S>) {
        // Without the replicated state the token cannot be verified, so the caller learns nothing.
        if visitor.hello.member.is_some() {
            let message = "this node cannot verify a member cluster's token now";
            let rejection = Rejection::new(Code::NoLeader, message).hint("use another node");
            return visitor.refuse(rejection).await;
        }
        let Some(identity) = &self.identity else {
            return visitor.refuse(self.desk.reason.clone()).await;
        };
        if !matches!(visitor.hello.service, Service::Admin | Service::RelayAdmin) {
            return visitor.refuse(self.desk.reason.clone()).await;
        }
        let welcome = welcome(&visitor.hello, identity, false, 0, self.desk.report.protocol);
        let frame = Greeting::Welcome(welcome).encode().into();
        if visitor.writer.write([frame]).await.is_ok() {
            administrate(visitor, self.desk.clone()).await;
        }
    }
}

/// The desk of a node that takes no part: its state, and what it answers to whatever else is asked.
pub fn closed_desk(
    state: String,
    reason: Rejection,
    identity: Option<Identity>,
    addr: String,
    protocol: u16,
) -> UnavailableRouter {
    let report = NodeReport {
        id: identity.map_or(NodeId(0), |identity| identity.node),
        addr,
        role: Role::Down,
        state,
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
        release: env!("CARGO_PKG_VERSION").into(),
        protocol,
        snapshots: SnapshotReport::default(),
    };
    UnavailableRouter { identity, desk: UnavailableHandler { report, reason } }
}
