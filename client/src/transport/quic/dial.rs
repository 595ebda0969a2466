//! The dialling side of QUIC, and the list of this process's open connections.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{ClientConfig, Connection, Endpoint, EndpointConfig, TokioRuntime};

use super::socket::Socket;
use super::{ALPN, close, stream, transport};
use crate::transport::net::named;
use crate::transport::tls::{Connector, server_name};
use crate::transport::{Stream, TlsError, resolve};

/// How long [`close_all`] waits for the last datagrams to leave.
const CLOSE_WAIT: Duration = Duration::from_millis(100);

/// The dialled connections that are open, by their id.
static OPEN: Mutex<BTreeMap<usize, Connection>> = Mutex::new(BTreeMap::new());

/// Connects to `addr` (`HOST:PORT`) and verifies the server as `connector` does. The caller applies
/// a timeout.
pub async fn dial(connector: &Connector, addr: &str) -> io::Result<Stream> {
    let name = server_name(addr.rsplit_once(':').map_or(addr, |(host, _)| host))?;
    let (name, shown) = (name.to_str(), format!("quic://{addr}"));
    let failed = |error| named(error, "connect to", &shown);
    let servers = resolve::lookup(addr).await.map_err(failed)?.into_iter();
    // All at once, because an address that is not in use may simply stay silent.
    let mut attempts: FuturesUnordered<_> =
        servers.map(|server| connect(connector, server, &name, &shown)).collect();
    let mut last = io::Error::other("the name has no address");
    while let Some(attempt) = attempts.next().await {
        match attempt {
            Ok(stream) => return Ok(stream),
            Err(error) if TlsError::of(&error).is_some() => return Err(error),
            Err(error) => last = error,
        }
    }
    Err(failed(last))
}

async fn connect(
    connector: &Connector,
    server: SocketAddr,
    name: &str,
    shown: &str,
) -> io::Result<Stream> {
    let refusal = Arc::new(std::sync::OnceLock::new());
    let mut tls = connector.config(Arc::clone(&refusal)).await.map_err(io::Error::other)?;
    tls.alpn_protocols = vec![ALPN.into()];
    let tls = QuicClientConfig::try_from(tls).map_err(io::Error::other)?;
    let mut config = ClientConfig::new(Arc::new(tls));
    config.transport_config(Arc::new(transport()));
    let socket = Arc::new(Socket::to(server)?);
    let (defaults, runtime) = (EndpointConfig::default(), Arc::new(TokioRuntime));
    let endpoint = Endpoint::new_with_abstract_socket(defaults, None, socket.clone(), runtime)?;
    let connecting = endpoint.connect_with(config, server, name).map_err(io::Error::other)?;
    let connection = tokio::select! { biased;
        connected = connecting => connected.map_err(|error| {
            refusal.get().map_or_else(|| error.into(), |why| io::Error::from(connector.explain(shown, why)))
        })?,
        () = socket.refused() => {
            let why = "nothing listens at this UDP port (a node needs the setting `quic`)";
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, why));
        }
    };
    let halves = connection.open_bi().await?;
    tokio::spawn(Listed::new(connection.clone()).watch(socket));
    Ok(stream(connection, halves))
}

/// A connection's entry in [`OPEN`].
struct Listed(Connection);

impl Listed {
    fn new(connection: Connection) -> Listed {
        OPEN.lock().insert(connection.stable_id(), connection.clone());
        Listed(connection)
    }

    /// Closes the connection if the server's port closes first.
    async fn watch(self, socket: Arc<Socket>) {
        tokio::select! { biased;
            _ = self.0.closed() => {}
            () = socket.refused() => close(&self.0),
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        OPEN.lock().remove(&self.0.stable_id());
    }
}

/// Closes every dialled connection, and waits briefly until each has told its server.
pub async fn close_all() {
    let sent = |connection: &Connection| connection.stats().udp_tx.datagrams;
    let open: Vec<_> = OPEN.lock().values().map(|open| (open.clone(), sent(open))).collect();
    open.iter().for_each(|(connection, _)| close(connection));
    let deadline = Instant::now() + CLOSE_WAIT;
    while open.iter().any(|(open, before)| sent(open) == *before) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
