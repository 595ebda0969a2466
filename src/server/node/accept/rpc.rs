//! The connections of the `rpc` listener. It takes TLS, plain connections or both, as the client port
//! does.

use std::sync::Arc;

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::carried::Carried;
use super::{Acceptor, REFUSAL_MAX, refuse};
use crate::node::handshakes::Place;
use crate::support::tls::{AcceptError, Port};
use crate::transport::{FrameWriter, Stream};
use crate::types::{Code, Rejection, limits};
use aqueduct_client::unstable::rpc;

/// Serves one connection until it ends.
pub(super) async fn serve(acceptor: Arc<Acceptor>, socket: TcpStream, from: String, place: Place) {
    acceptor.serve_carried(Box::pin(open(&acceptor, socket, &from)), &from, place).await;
}

async fn open(acceptor: &Acceptor, socket: TcpStream, from: &str) -> Option<Carried> {
    let tls = acceptor.config.ports.credentials.tls();
    let (stream, refusal) = match tls.accept(socket, Port::Rpc).await {
        Ok(stream) => (stream, None),
        Err(AcceptError::Plain { stream, rejection }) => (stream, Some(rejection)),
        Err(AcceptError::Closed) => return None,
        Err(error) => {
            acceptor.refused(from, &error);
            return None;
        }
    };
    let is_plain = stream.adapter() == "tcp";
    match rpc::accept(stream).await.ok()? {
        Ok((stream, carrier)) => {
            Some(Carried { stream, carrier, is_plain, refusal, on_admission: Box::new(|| ()) })
        }
        Err(stream) => {
            let message = "this is a node's rpc port, which takes only rpc:// addresses";
            let rejection = Rejection::new(Code::NotAllowed, message)
                .hint("write the address as rpc://HOST:PORT, or use the node's client port");
            acceptor.refused(from, &rejection);
            refuse_in_a_frame(stream, rejection).await;
            None
        }
    }
}

/// Answers a caller that took this port for the client port.
async fn refuse_in_a_frame(mut stream: Stream, rejection: Rejection) {
    refuse(&mut FrameWriter::new(&mut stream, limits::HANDSHAKE_BYTES_MAX), rejection).await;
    // Closing with its hello unread would reset the connection, which may discard the answer.
    let (mut rest, mut sink) = (stream.take(limits::HANDSHAKE_BYTES_MAX as u64), tokio::io::sink());
    let _ = tokio::time::timeout(REFUSAL_MAX, tokio::io::copy(&mut rest, &mut sink)).await;
}
