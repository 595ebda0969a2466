//! Process-wide state that outlives restarts of the node: settings, credentials, runtime, stop signal.

use std::convert::Infallible;
use std::os::fd::AsFd;
use std::time::Duration;

use futures::future::OptionFuture;
use rustix::process::{Resource, getrlimit};
use tokio::net::TcpListener;
use tracing::warn;

use super::bind::{BoundListeners, Listeners, OptionalListeners};
use super::config::{Config, Settings};
use super::credentials::Credentials;
use super::datagrams::Datagrams;
use super::error::NodeError;
use super::listener::{self, ConnectionHandler, ListenerConfig, Requires};
use super::ports::Ports;
use super::ready::AdapterAddresses;
use super::router::UnavailableRouter;
use crate::env::{Runtime, TokioRuntime, Watch, WatchSender, watch};
use crate::transport::Stream;
use crate::types::limits;
use crate::wire::Service;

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
    /// The settings at the start. Those that a reload changes are in `ports.credentials`.
    pub config: Config,
    /// The setting of that name, sorted and without repeats.
    pub initial_cluster: Vec<String>,
    /// The configured addresses of the optional listeners, and from the first run on the bound ones.
    adapters: WatchSender<AdapterAddresses>,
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
}

/// What the supervisor does after a run of the node.
pub enum RunOutcome {
    /// Return to the caller.
    Stopped,
    /// Start another run: under a new node id if the data directory was cleared.
    Restart,
}

impl NodeContext {
    /// Derives the connection limit.
    pub fn new(
        settings: &Settings,
        credentials: Credentials,
        adapters: WatchSender<AdapterAddresses>,
        listening: WatchSender<bool>,
        stopping: Watch<bool>,
    ) -> NodeContext {
        let connections_max = connections_max();
        NodeContext {
            config: settings.advertised(),
            initial_cluster: settings.founders(),
            adapters,
            listening,
            ports: Ports::new(credentials, connections_max)
                .sharing(shared_descriptors(connections_max)),
            env: TokioRuntime::new(),
            connections_max,
            stopping,
            restarted: false,
        }
    }

    /// Binds the listeners. After a restart they get the same ports as before.
    pub async fn bind(&mut self) -> Result<(Listeners, OptionalListeners), NodeError> {
        let until = self.env.monotonic() + REBIND_MAX;
        loop {
            match self.bind_once().await {
                Err(NodeError::Listen(error, _))
                    if self.restarted
                        && error.kind() == std::io::ErrorKind::AddrInUse
                        && self.env.monotonic() < until =>
                {
                    self.env.sleep(REBIND_PAUSE).await;
                }
                bound => {
                    let (listeners, optional) = bound?;
                    listeners.pin(&mut self.config);
                    self.adapters.set(optional.addresses());
                    self.listening.set(true);
                    return Ok((listeners, optional));
                }
            }
        }
    }

    async fn bind_once(&self) -> Result<(Listeners, OptionalListeners), NodeError> {
        let listeners = Listeners::bind(&self.config).await?;
        Ok((listeners, OptionalListeners::bind(&self.adapters.get(), &self.ports).await?))
    }

    /// The peer addresses that the settings name.
    pub fn configured_peers(&self) -> Vec<String> {
        [&self.config.join[..], &self.initial_cluster].concat()
    }

    /// The limit on authenticated HTTP connections. At least half of the shared file descriptors stay
    /// for the other ports.
    pub fn http_connections_max(&self) -> usize {
        (self.ports.descriptors / 2).min(crate::api::limits::CONNECTIONS_MAX)
    }

    /// Settings of the client or the admin listener, which differ only in their name.
    pub fn client_listener(&self, name: &'static str) -> ListenerConfig {
        ListenerConfig {
            name,
            services: &[Service::Data, Service::Admin],
            requires: Requires::ClientToken,
            ports: self.ports.clone(),
            version_max: self.config.protocol_version_max,
            connections_max: self.connections_max,
        }
    }

    /// Settings of the peer listener.
    pub fn peer_listener(&self) -> ListenerConfig {
        ListenerConfig {
            name: listener::PEER,
            services: &[Service::Peer, Service::Admin, Service::RelayData, Service::RelayAdmin],
            requires: Requires::ClusterToken,
            ports: self.ports.clone(),
            version_max: self.config.protocol_version_max,
            // Relayed clients may take `connections_max` (see `Services::sessions_max`); the extra
            // quarter stays free for members.
            connections_max: self.connections_max + self.connections_max / 4,
        }
    }

    /// Serves the client, peer and admin ports until the future is dropped. They stay bound.
    pub fn serve_borrowed<H: ConnectionHandler<Stream>>(
        &self,
        listeners: &BoundListeners,
        handler: H,
    ) -> Result<impl Future<Output = Infallible> + use<H>, NodeError> {
        let (closing, closed) = watch(false);
        let serve = |key, bound: &TcpListener, config| {
            let duplicate = bound.as_fd().try_clone_to_owned();
            let socket = duplicate.and_then(|fd| TcpListener::from_std(fd.into()));
            let socket = socket.map_err(|error| NodeError::Listen(error, key))?;
            Ok::<_, NodeError>(listener::serve(socket, config, handler.clone(), closed.clone()))
        };
        let client = serve("listen", &listeners.client, self.client_listener(listener::CLIENT))?;
        let peer = serve("peer", &listeners.peer, self.peer_listener())?;
        let admin = serve("admin", &listeners.admin, self.client_listener(listener::ADMIN))?;
        Ok(async move {
            let _never_set = closing;
            tokio::join!(client, peer, admin);
            std::future::pending().await
        })
    }

    /// Serves all ports but HTTP of a node that is out of service.
    pub fn serve_unavailable(
        &self,
        listeners: BoundListeners,
        router: &UnavailableRouter,
    ) -> impl Future<Output = ()> + use<> {
        let BoundListeners { client, peer, admin, optional } = listeners;
        let OptionalListeners { adapters, datagrams } = optional;
        let serve =
            |socket, config| listener::serve(socket, config, router.clone(), self.stopping.clone());
        let client = listener::serve_with_adapters(
            client,
            adapters,
            self.client_listener(listener::CLIENT),
            router.clone(),
            self.stopping.clone(),
        );
        let peer = serve(peer, self.peer_listener());
        let admin = serve(admin, self.client_listener(listener::ADMIN));
        let datagrams = OptionFuture::from(datagrams.map(Datagrams::discard));
        async {
            tokio::join!(client, peer, admin, datagrams);
        }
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
