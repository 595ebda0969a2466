//! Process-wide state that outlives restarts of the node: settings, credentials, runtime, stop signal.

use std::convert::Infallible;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::AtomicU16;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use rustix::process::{Resource, getrlimit};
use tokio::net::TcpListener;

use super::accept::{self, Handler, ListenerConfig, Requires};
use super::config::Settings;
use super::credentials::Credentials;
use super::error::NodeError;
use super::listeners::Serves;
use super::local;
use super::ports::Ports;
use super::router::unavailable_router;
use super::sockets::{self, Addresses, Sockets};
use crate::adapters::interface::{InService, LocalDialer};
use crate::client;
use crate::core::storage::Identity;
use crate::support::env::{Runtime, TokioRuntime, Watch, WatchSender, watch};
use crate::support::log::warn;
use crate::transport::Listener;
use crate::types::{Rejection, limits};
use crate::wire::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Service};

/// File descriptors reserved for the data directory.
const STORAGE_FILES: u64 = 512;
/// File descriptors per unit of the connection limit, over all listeners. A relayed client takes
/// two, and unfinished handshakes take up to five eighths.
const FILES_PER_CONNECTION: u64 = 5;
/// Lowest connection limit: a cluster cannot work with fewer.
const CONNECTIONS_MIN: u64 = 16;
/// How long a restart waits for the previous run to release its ports.
const REBIND_MAX: Duration = Duration::from_secs(20);
/// Pause between attempts to bind them.
const REBIND_PAUSE: Duration = Duration::from_millis(20);

/// State shared by all runs of a node in this process.
pub struct NodeContext {
    /// The settings at the start, with the advertised addresses filled in and `initial_cluster` sorted.
    /// Those that a reload changes are in `ports.credentials`.
    pub settings: Settings,
    /// The configured addresses of the listeners, and from the first run on the bound ones.
    addresses: WatchSender<Addresses>,
    /// Set when the ports are first bound, which is after an existing data directory was opened.
    listening: WatchSender<bool>,
    pub ports: Ports,
    pub env: TokioRuntime,
    /// Limit on concurrent connections, per listener.
    pub connections_max: usize,
    /// Turns true when the node is asked to stop.
    pub stopping: Watch<bool>,
    /// Whether the node has run before in this process.
    pub restarted: bool,
    /// The newest protocol version that all nodes of `initial_cluster` speak. It is the oldest one until
    /// they have all answered.
    pub founders_version: AtomicU16,
}

/// The accept loops of a node, not started yet.
pub struct Loops {
    /// With QUIC and rpc.
    pub client: BoxFuture<'static, ()>,
    pub admin: BoxFuture<'static, ()>,
    pub peer: BoxFuture<'static, ()>,
    pub adapters: BoxFuture<'static, ()>,
}

/// What the supervisor does after a run of the node.
pub enum RunOutcome {
    /// Return to the caller.
    Stopped,
    /// Start another run: under a new node id if the data directory was cleared.
    Restart,
}

impl NodeContext {
    /// Derives the connection limit, and makes the adapters.
    pub fn new(
        settings: Settings,
        credentials: Credentials,
        addresses: WatchSender<Addresses>,
        listening: WatchSender<bool>,
        stopping: Watch<bool>,
    ) -> Result<NodeContext, NodeError> {
        let connections_max = connections_max();
        let mut ports = Ports::new(credentials, connections_max);
        ports.descriptors = shared_descriptors(connections_max);
        ports.adapters = sockets::adapters(&settings)?;
        let is_alone = settings.founders().len() <= 1;
        let founders_version = if is_alone { PROTOCOL_VERSION } else { PROTOCOL_VERSION_MIN };
        Ok(NodeContext {
            settings: Settings { initial_cluster: settings.founders(), ..settings.advertised() },
            addresses,
            listening,
            ports,
            env: TokioRuntime::new(),
            connections_max,
            stopping,
            restarted: false,
            founders_version: founders_version.into(),
        })
    }

    /// Binds the listeners. After a restart they get the same ports as before.
    pub async fn bind(&mut self) -> Result<(Sockets, TcpListener), NodeError> {
        let until = self.env.monotonic() + REBIND_MAX;
        loop {
            match Sockets::bind(&self.settings, &self.ports.adapters).await {
                Err(NodeError::Listen(error, _))
                    if self.restarted
                        && error.kind() == std::io::ErrorKind::AddrInUse
                        && self.env.monotonic() < until =>
                {
                    self.env.sleep(REBIND_PAUSE).await;
                }
                bound => {
                    let (sockets, http) = bound?;
                    sockets.pin(&mut self.settings);
                    self.addresses.set(sockets.addresses.clone());
                    self.listening.set(true);
                    return Ok((sockets, http));
                }
            }
        }
    }

    /// An identity for one run. Its incarnation is random, because a copy has the same count of starts.
    pub fn presented(&self, stored: Identity) -> Identity {
        // Short, because the ids of connections show it.
        Identity { incarnation: 1 + (self.env.random() >> 32), ..stored }
    }

    /// The peer addresses that the settings name.
    pub fn configured_peers(&self) -> Vec<String> {
        [&self.settings.join[..], &self.settings.initial_cluster].concat()
    }

    /// The limit on authenticated HTTP connections. At least half of the shared file descriptors stay
    /// for the other ports.
    pub fn http_connections_max(&self) -> usize {
        (self.ports.descriptors / 2).min(crate::adapters::http::limits::CONNECTIONS_MAX)
    }

    /// Settings of the client or the admin listener, which differ only in their name.
    pub fn client_listener(&self, name: &'static str) -> ListenerConfig {
        ListenerConfig {
            name,
            services: &[Service::Data, Service::Admin],
            requires: Requires::ClientToken,
            ports: self.ports.clone(),
            version_max: self.settings.protocol_version_max,
            connections_max: self.connections_max,
        }
    }

    /// Settings of the peer listener.
    pub fn peer_listener(&self) -> ListenerConfig {
        ListenerConfig {
            name: accept::PEER,
            services: &[Service::Peer, Service::Admin, Service::RelayData, Service::RelayAdmin],
            requires: Requires::ClusterToken,
            ports: self.ports.clone(),
            version_max: self.settings.protocol_version_max,
            // Relayed clients may take `connections_max` (see `Services::sessions_max`); the extra
            // quarter stays free for members.
            connections_max: self.connections_max + self.connections_max / 4,
        }
    }

    /// A dialer for the in-process clients of `adapter`. They are root, unless `requires` a token.
    pub fn local_dialer(
        &self,
        adapter: &'static str,
        requires: Requires,
        handler: Handler,
    ) -> LocalDialer {
        let port = ListenerConfig { requires, ..self.client_listener(accept::CLIENT) };
        LocalDialer {
            version_max: port.version_max,
            net: local::network(adapter, port, handler),
            options: client::Options::new([local::ADDRESS]).name(adapter),
        }
    }

    /// The loops that serve `sockets` until `closing` turns true; for the peer port, `peer_closing`.
    /// Adapters connect to `handler` only if the node `is_in_service`.
    pub fn loops(
        &self,
        sockets: Sockets,
        handler: &Handler,
        is_in_service: bool,
        closing: &Watch<bool>,
        peer_closing: &Watch<bool>,
    ) -> Loops {
        let (mut carriers, mut adapters) = (Vec::new(), Vec::new());
        for (listener, socket) in sockets.optional {
            let Some(adapter) = self.ports.adapters.get(listener.key) else {
                carriers.push((listener.serves, socket));
                continue;
            };
            let service = is_in_service.then(|| {
                let token = self.ports.credentials.adapter_token(listener.key);
                let requires =
                    if token.is_some() { Requires::ClientToken } else { Requires::Nothing };
                let dialer = self.local_dialer(listener.key, requires, handler.clone());
                InService { dialer, token, closing: closing.clone() }
            });
            adapters.push(adapter.serve(socket, service));
        }
        let serve = |socket, carriers: Vec<(Serves, _)>, config, closing: &Watch<bool>| {
            Box::pin(accept::serve(socket, carriers, config, handler.clone(), closing.clone()))
        };
        Loops {
            client: serve(sockets.client, carriers, self.client_listener(accept::CLIENT), closing),
            admin: serve(sockets.admin, Vec::new(), self.client_listener(accept::ADMIN), closing),
            peer: serve(sockets.peer, Vec::new(), self.peer_listener(), peer_closing),
            adapters: Box::pin(async { drop(join_all(adapters).await) }),
        }
    }

    /// Serves the client, peer and admin ports until the future is dropped. They stay bound.
    pub fn serve_borrowed(
        &self,
        sockets: &Sockets,
        handler: Handler,
    ) -> Result<impl Future<Output = Infallible> + use<>, NodeError> {
        let duplicate = |key, bound: &TcpListener| {
            let socket =
                bound.as_fd().try_clone_to_owned().and_then(|fd| TcpListener::from_std(fd.into()));
            socket.map_err(|error| NodeError::Listen(error, key))
        };
        let sockets = Sockets {
            client: duplicate("listen", &sockets.client)?,
            peer: duplicate("peer", &sockets.peer)?,
            admin: duplicate("admin", &sockets.admin)?,
            optional: Vec::new(),
            addresses: Addresses::new(),
        };
        let (never_set, closing) = watch(false);
        let Loops { client, admin, peer, .. } =
            self.loops(sockets, &handler, false, &closing, &closing);
        Ok(async move {
            let _never_set = never_set;
            tokio::join!(client, peer, admin);
            std::future::pending().await
        })
    }

    /// Serves all ports but HTTP of a node that is out of service. Its status shows the message of
    /// `reason`, with which all other requests are refused.
    pub async fn serve_unavailable(
        &self,
        sockets: Sockets,
        reason: Rejection,
        identity: Option<Identity>,
    ) {
        let (addr, protocol) =
            (Listener::local_addr(&sockets.client), self.settings.protocol_version_max);
        let handler: Handler = Arc::new(unavailable_router(reason, identity, addr, protocol));
        let loops = self.loops(sockets, &handler, false, &self.stopping, &self.stopping);
        tokio::join!(loops.client, loops.peer, loops.admin, loops.adapters);
    }
}

/// The file descriptors that the client, admin and HTTP ports share: all but those of the data
/// directory, the peer port and unfinished handshakes. The first two ports alone never use them up.
fn shared_descriptors(connections_max: usize) -> usize {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let files = usize::try_from(files.saturating_sub(STORAGE_FILES)).unwrap_or(usize::MAX);
    files.saturating_sub(2 * connections_max).max(3 * connections_max)
}

/// The connection limit that fits the process's limit on open files. Connections must never use up
/// the descriptors, because the log fails when it cannot open a file.
fn connections_max() -> usize {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let fitting = (files.saturating_sub(STORAGE_FILES) / FILES_PER_CONNECTION).max(CONNECTIONS_MIN);
    let limit = limits::SESSIONS_MAX.min(usize::try_from(fitting).unwrap_or(usize::MAX));
    if limit < limits::SESSIONS_MAX {
        warn!(
            files,
            connections = limit,
            enough = STORAGE_FILES + limits::SESSIONS_MAX as u64 * FILES_PER_CONNECTION,
            "the limit of open files (ulimit -n) leaves room for fewer connections than usual"
        );
    }
    limit
}
