//! Connects clients that run inside the node, such as bridges, without a socket. They speak the whole
//! protocol and are admitted like any other client, but need neither a port nor TLS.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::accept::{Acceptor, Handler, ListenerConfig};
use crate::core::access::Client;
use crate::transport::{Dialer, Dialing, Network, Stream};

/// The server for the options of a local client, and its own address in logs and listings.
pub const ADDRESS: &str = Client::IN_PROCESS;
/// Bytes that each direction of a connection holds before its writer waits.
const BUFFER_BYTES: usize = 256 << 10;

/// A network in which every address leads to `handler`, through the checks of `config`. Its
/// connections end when its last clone is dropped. Logs and listings show `adapter`, and the dialled
/// address as the client's own.
pub fn network(adapter: &'static str, config: ListenerConfig, handler: Handler) -> Network {
    let acceptor = Arc::new(Acceptor::new(config, handler));
    Network::with_dialer(Arc::new(InProcess { adapter, acceptor, connections: Mutex::default() }))
}

struct InProcess {
    adapter: &'static str,
    acceptor: Arc<Acceptor>,
    connections: Mutex<JoinSet<()>>,
}

impl fmt::Debug for InProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InProcess")
    }
}

impl Dialer for InProcess {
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
