//! The accept loop of the `quic` listener.

use std::io;
use std::sync::Arc;

use quinn::{Endpoint, EndpointConfig, Incoming, ServerConfig, TokioRuntime};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::Acceptor;
use super::carried::Carried;
use crate::node::handshakes::HANDSHAKES_MAX;
use crate::support::env::Watch;
use crate::support::log::error;
use crate::support::tls::NodeTls;
use aqueduct_client::unstable::quic;

/// The bytes that a caller may send before its hello has passed the checks.
const FIRST_WINDOW_BYTES: u32 = 32 << 10;
/// Attempts to connect that may wait for a place among the handshakes.
const BACKLOG: usize = 2 * HANDSHAKES_MAX;
/// The bytes that are kept for each of them.
const BACKLOG_BYTES_EACH: u64 = 8 << 10;

/// Closes the endpoint's connections when it is dropped. quinn frees the port after the last one.
struct OpenEndpoint(Endpoint);

impl Drop for OpenEndpoint {
    fn drop(&mut self) {
        self.0.close(0u32.into(), b"");
    }
}

/// Accepts connections until `closing` turns true, then waits for the open ones to end. Dropping
/// the future closes them.
pub(super) async fn serve(socket: UdpSocket, acceptor: &Arc<Acceptor>, mut closing: Watch<bool>) {
    let endpoint = match endpoint(socket, acceptor.config.ports.credentials.tls()) {
        Ok(endpoint) => OpenEndpoint(endpoint),
        Err(error) => return error!(%error, "the quic listener cannot start"),
    };
    let (mut handshakes, mut connections) = (acceptor.config.ports.handshakes(), JoinSet::new());
    loop {
        while connections.try_join_next().is_some() {}
        let incoming = tokio::select! { biased;
            _ = closing.wait_for(|closing| *closing) => break,
            incoming = endpoint.0.accept() => incoming,
        };
        let Some(incoming) = incoming else { return error!("the quic listener has failed") };
        // A datagram's source can be forged, so a caller first shows that it receives there.
        if !incoming.remote_address_validated() {
            let _ = incoming.retry();
            continue;
        }
        let (place, acceptor) = (handshakes.enter().await, acceptor.clone());
        connections.spawn(async move {
            let from = incoming.remote_address().to_string();
            acceptor.serve_carried(Box::pin(open(&acceptor, incoming, &from)), &from, place).await;
        });
    }
    while !connections.is_empty() {
        tokio::select! { biased;
            _ = connections.join_next() => {}
            Some(incoming) = endpoint.0.accept() => incoming.refuse(),
        }
    }
}

fn endpoint(socket: UdpSocket, tls: &NodeTls) -> io::Result<Endpoint> {
    let mut transport = quic::transport();
    transport.max_concurrent_bidi_streams(1u32.into()).receive_window(FIRST_WINDOW_BYTES.into());
    let mut config = ServerConfig::with_crypto(Arc::new(tls.quic_config()?));
    // Without migration, a connection keeps the address under which it is listed and logged.
    config.transport_config(Arc::new(transport)).migration(false);
    config.max_incoming(BACKLOG).incoming_buffer_size(BACKLOG_BYTES_EACH);
    let socket = socket.into_std()?;
    quic::enlarge_buffers(&socket);
    Endpoint::new(EndpointConfig::default(), Some(config), socket, Arc::new(TokioRuntime))
}

async fn open(acceptor: &Acceptor, incoming: Incoming, from: &str) -> Option<Carried> {
    let connected = incoming.await.inspect_err(|error| {
        if let Some(why) = acceptor.config.ports.credentials.tls().explain_quic(error) {
            acceptor.refused(from, &why);
        }
    });
    let connection = connected.ok()?;
    let stream = quic::stream(connection.clone(), connection.accept_bi().await.ok()?);
    let admitted = connection.clone();
    Some(Carried {
        stream,
        carrier: Box::pin(async move { drop(connection.closed().await) }),
        is_plain: false,
        refusal: None,
        on_admission: Box::new(move || admitted.set_receive_window(quic::WINDOW_BYTES.into())),
    })
}
