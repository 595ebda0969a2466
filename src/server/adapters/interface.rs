//! What a node gives to an adapter, and what it asks of one that has a port of its own.

use std::io;
use std::net::SocketAddr;

use futures::future::BoxFuture;
use tokio::net::{TcpListener, UdpSocket};

use crate::client::{Client, Options};
use crate::support::env::{TokioRuntime, Watch};
use crate::support::metrics::Sample;
use crate::transport::Network;
use crate::types::Rejection;

/// Connects clients to the node that they run in, without a socket.
#[derive(Clone)]
pub struct LocalDialer {
    pub net: Network,
    pub options: Options,
    /// The node's `protocol_version_max`.
    pub version_max: u16,
}

impl LocalDialer {
    /// Connects as the user who has `token`.
    pub async fn connect(&self, token: &str) -> Result<Client, Rejection> {
        let (net, options) = (self.net.clone(), self.options.clone().token(token));
        Client::connect_with(net, TokioRuntime::new(), options.of_node(self.version_max)).await
    }
}

/// The key of a setting that cannot be used, and the reason.
pub type BadSetting = (&'static str, String);

/// A bound socket, of the protocol that its row in the list of listeners names.
#[derive(Debug)]
pub enum Socket {
    Tcp(TcpListener),
    Udp(UdpSocket),
}

impl Socket {
    /// The bound address, with the actual port.
    pub fn address(&self) -> io::Result<SocketAddr> {
        match self {
            Socket::Tcp(listener) => listener.local_addr(),
            Socket::Udp(socket) => socket.local_addr(),
        }
    }
}

/// A node that is in service, as an adapter sees it.
pub struct InService {
    pub dialer: LocalDialer,
    /// The content of the adapter's token file, which may change. Without one it acts as root.
    pub token: Option<Watch<String>>,
    /// Turns true when the node stops.
    pub closing: Watch<bool>,
}

/// An adapter with a port of its own. It lives as long as the process, and gets a new socket whenever
/// the node restarts inside it.
pub trait Adapter: Send + Sync {
    /// Sets up a socket that was just bound. It may be served much later.
    fn prepare(&self, socket: &Socket) -> io::Result<()>;

    /// Serves until the node stops, and then finishes its work within a time limit of its own. Without
    /// `service` the node is out of service, and drops the future when that ends.
    fn serve(&self, socket: Socket, service: Option<InService>) -> BoxFuture<'static, ()>;

    /// Adds the adapter's series to `/metrics`.
    fn metrics(&self, sample: &mut Sample);
}
