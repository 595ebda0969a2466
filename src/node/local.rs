//! Connects clients that run inside the node, such as bridges, without a socket. They speak the whole
//! protocol and are admitted like any other client, but need neither a port nor TLS.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::listener::{Acceptor, ConnectionHandler, ListenerConfig};
use crate::transport::{Dialer, Dialing, Network, Stream};

/// The server for the options of a local client, and its own address in logs and listings.
pub const ADDRESS: &str = "in-process";
/// Bytes that each direction of a connection holds before its writer waits.
const BUFFER_BYTES: usize = 256 << 10;

/// A network in which every address leads to `handler`, through the checks of `config`. Its
/// connections end when its last clone is dropped.
pub fn network(config: ListenerConfig, handler: impl ConnectionHandler<Stream>) -> Network {
    network_for("local", config, handler)
}

/// Like [`network`], for the clients of an adapter such as `http`. Logs and listings show the adapter,
/// and the dialled address as the client's own.
pub fn network_for(
    adapter: &'static str,
    config: ListenerConfig,
    handler: impl ConnectionHandler<Stream>,
) -> Network {
    let acceptor = Arc::new(Acceptor::new(config, handler));
    Network::with_dialer(Arc::new(LocalDialer { adapter, acceptor, connections: Mutex::default() }))
}

struct LocalDialer<H> {
    adapter: &'static str,
    acceptor: Arc<Acceptor<H>>,
    connections: Mutex<JoinSet<()>>,
}

impl<H> fmt::Debug for LocalDialer<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LocalDialer")
    }
}

impl<H: ConnectionHandler<Stream>> Dialer for LocalDialer<H> {
    fn dial<'a>(&'a self, addr: &'a str) -> Dialing<'a> {
        let (client, server) = tokio::io::duplex(BUFFER_BYTES);
        let (acceptor, from) = (self.acceptor.clone(), addr.to_string());
        let server = Stream::local_for(server, self.adapter);
        let mut connections = self.connections.lock();
        while connections.try_join_next().is_some() {}
        connections.spawn(async move { acceptor.serve_stream(server, from).await });
        Box::pin(async { Ok(Stream::local(client)) })
    }
}
