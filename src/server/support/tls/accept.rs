//! The accepting side: tells TLS from plain, and shakes hands.

use std::io;
use std::time::Duration;

use rustls::{AlertDescription, Error};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::load::PEER_CA_ADVICE;
use super::{NodeTls, TlsError, TlsMode};
use crate::transport::Stream;
use crate::types::{Code, Rejection};
use aqueduct_client::unstable::tls::{Socket, Trust, accepted, describe};

/// How long, and for how many bytes, a caller whose handshake failed is given to hang up.
const LINGER_MAX: Duration = Duration::from_millis(500);
const LINGER_BYTES_MAX: u64 = 64 << 10;

/// The kind of port that a connection arrived at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Port {
    /// The client port or the admin port.
    Client,
    /// The peer port, where the caller must present a certificate too.
    Peer,
    /// The HTTP port.
    Http,
    /// The port of the adapter `rpc://`.
    Rpc,
}

/// Why a connection was not accepted.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum AcceptError {
    /// The caller left before the handshake ended, as port scanners and health checks do. Not worth
    /// logging.
    #[error("the caller closed the connection")]
    Closed,
    /// The caller speaks plain where TLS is required. Send it the rejection, in the port's protocol.
    #[error("{rejection}")]
    Plain { stream: Stream, rejection: Rejection },
    /// The handshake failed, and the caller has been told. Log this, at a bounded rate.
    #[error("{0}")]
    Handshake(TlsError),
}

impl NodeTls {
    /// Returns the stream of a new connection, after the TLS handshake if the caller begins one.
    /// Call it in the connection's own task, with a timeout.
    pub async fn accept(&self, tcp: TcpStream, port: Port) -> Result<Stream, AcceptError> {
        if self.mode() == TlsMode::Off {
            return Ok(tcp.into());
        }
        let mut socket = Socket::new(tcp);
        let is_tls = socket.begins_with_tls().await.ok().flatten().ok_or(AcceptError::Closed)?;
        // Only now, because a reload may have happened while the caller was silent.
        let loaded = self.current();
        let Some(endpoints) = loaded.endpoints.as_ref().filter(|_| is_tls) else {
            let stream = socket.into_plain();
            return match loaded.mode {
                TlsMode::Required => Err(AcceptError::Plain { stream, rejection: tls_only(port) }),
                TlsMode::Off | TlsMode::Optional => Ok(stream),
            };
        };
        let acceptor = match port {
            Port::Peer => &endpoints.from_peers,
            Port::Client | Port::Http | Port::Rpc => &endpoints.from_clients,
        };
        match acceptor.accept(socket).into_fallible().await {
            Ok(session) => Ok(accepted(session)),
            Err((error, socket)) => {
                let error = explain(&error, &endpoints.peer_trust).ok_or(AcceptError::Closed)?;
                let _ = tokio::time::timeout(LINGER_MAX, linger(socket)).await;
                Err(AcceptError::Handshake(error))
            }
        }
    }
}

fn tls_only(port: Port) -> Rejection {
    let hint = match port {
        Port::Client => "write the address as tls://HOST:PORT, and name the CA with --ca-file",
        Port::Peer => {
            "give the calling node tls_cert_file, tls_key_file and tls_ca_file, or set tls_mode = \
             \"optional\" on the others until it has them"
        }
        Port::Http => "use https://",
        Port::Rpc => "name the CA with --ca-file, or write the address as rpc+tls://HOST:PORT",
    };
    Rejection::new(Code::Unauthorized, "this port takes only TLS, and the connection is plain")
        .hint(hint)
}

/// Reads until the caller hangs up. In TLS 1.3 it has sent its hello by now; closing with that
/// unread would reset the connection, and the caller could take a refusal for a crash.
async fn linger(mut socket: Socket) -> io::Result<u64> {
    socket.shutdown().await?;
    tokio::io::copy(&mut socket.take(LINGER_BYTES_MAX), &mut tokio::io::sink()).await
}

/// Words a failed handshake. `None` if the connection merely broke.
pub(super) fn explain(error: &io::Error, trust: &Trust) -> Option<TlsError> {
    use AlertDescription as A;
    let refuses = |why: &str, hint| {
        TlsError::new(format!("the caller refuses this node's certificate: {why}"), hint)
    };
    Some(match error.get_ref()?.downcast_ref::<Error>()? {
        Error::InvalidCertificate(why) => {
            describe(why, "the caller's certificate", trust, PEER_CA_ADVICE)
        }
        Error::NoCertificatesPresented => TlsError::new(
            "the caller presented no certificate at the peer port",
            "only nodes connect here; clients use the client or admin port",
        ),
        Error::AlertReceived(A::UnknownCA | A::DecryptError) => refuses(
            "it does not trust the CA",
            "give it the CA's certificate: --ca-file for a client, tls_ca_file for a node",
        ),
        Error::AlertReceived(A::CertificateExpired) => {
            refuses("it has expired, or is not valid yet", "renew it, and compare the clocks")
        }
        Error::AlertReceived(A::BadCertificate | A::CertificateUnknown) => refuses(
            "it may lack the host name that was dialled",
            "the caller's error has the reason",
        ),
        other => TlsError::new(
            format!("the TLS handshake failed: {other}"),
            "the caller must speak TLS 1.2 or 1.3",
        ),
    })
}
