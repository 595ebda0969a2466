//! The [`Net`] trait, which opens byte streams, and its TCP implementation.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

use super::tls_error::Cause;
use super::{TlsError, destination, resolve};
use crate::types::limits;
use crate::types::parse::{Scheme, is_loopback};

/// Idle time before the first keepalive probe, and the interval between probes. The connection
/// fails after [`limits::SESSION_STALL_MS`] without an answer, so one lost probe is tolerated.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(5);

/// A bidirectional byte stream that can be moved to another task.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> ByteStream for S {}

/// A network that can dial and listen. Cheap to clone.
pub trait Net: Clone + Send + Sync + 'static {
    /// A connection.
    type Stream: ByteStream;
    /// A listening socket.
    type Listener: Listener<Stream = Self::Stream>;

    /// Connects to `addr` (`host:port`). The error message includes the address.
    fn dial(&self, addr: &str) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Like [`Net::dial`], for a connection that will carry a token. Beyond loopback, the networks of
    /// this crate leave it unencrypted only if the scheme of `addr` says so.
    fn dial_for_token(&self, addr: &str) -> impl Future<Output = io::Result<Self::Stream>> + Send {
        self.dial(addr)
    }

    /// Listens on `addr` (`host:port`); port 0 picks a free port. The error message includes the
    /// address.
    fn listen(&self, addr: &str) -> impl Future<Output = io::Result<Self::Listener>> + Send;

    /// The socket addresses of `addr` (`host:port`), or none if they are unknown. A client uses them
    /// to recognize a member of its cluster under another name.
    fn resolve(&self, _addr: &str) -> impl Future<Output = Vec<SocketAddr>> + Send {
        async { Vec::new() }
    }
}

/// Accepts streams until it is dropped.
pub trait Listener: Send + 'static {
    /// An accepted connection.
    type Stream: ByteStream;

    /// Waits for a connection, and returns it with the peer's address. Cancel-safe. An error
    /// concerns one peer or a lack of resources, so pause briefly and accept again.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Self::Stream, String)>> + Send;

    /// The listening address, with the actual port.
    fn local_addr(&self) -> String;
}

/// The TCP [`Net`]. Its connections disable Nagle's algorithm and use keepalive probes. It
/// refuses every scheme but `tcp://`; those need [`Network`](super::Network). So does a token for an
/// address beyond loopback that has no scheme.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpNet;

impl Net for TcpNet {
    type Stream = TcpStream;
    type Listener = TcpListener;

    async fn dial(&self, addr: &str) -> io::Result<TcpStream> {
        let (None | Some(Scheme::Tcp), plain) = destination(addr)? else {
            let message = format!("cannot connect to {addr}: this client speaks only plain TCP");
            let hint = "dial with transport::Network, as Client::connect and \
                        AdminClient::by_scheme do";
            return Err(TlsError::new(message, hint).caused_by(Cause::Address).into());
        };
        let dialled = async {
            let stream = TcpStream::connect(&resolve::lookup(&plain).await?[..]).await?;
            prepare(&stream)?;
            Ok(stream)
        };
        dialled.await.map_err(|e| named(e, "connect to", addr))
    }

    async fn dial_for_token(&self, addr: &str) -> io::Result<TcpStream> {
        if matches!(destination(addr)?, (None, plain) if !is_loopback(&plain)) {
            let message = format!("a token for {addr} needs TLS, and this client speaks only TCP");
            let hint = format!(
                "dial with transport::Network, as Client::connect and AdminClient::by_scheme do, \
                 or write tcp://{addr} to send the token in clear"
            );
            return Err(TlsError::new(message, hint).caused_by(Cause::Address).into());
        }
        self.dial(addr).await
    }

    async fn listen(&self, addr: &str) -> io::Result<TcpListener> {
        TcpListener::bind(addr).await.map_err(|e| named(e, "listen on", addr))
    }

    async fn resolve(&self, addr: &str) -> Vec<SocketAddr> {
        super::resolver::addresses(addr).await.unwrap_or_default()
    }
}

impl Listener for TcpListener {
    type Stream = TcpStream;

    async fn accept(&mut self) -> io::Result<(TcpStream, String)> {
        let (stream, from) = TcpListener::accept(self).await?;
        prepare(&stream)?;
        // A listener on `[::]` sees a client of IPv4 as `::ffff:10.0.0.1`.
        Ok((stream, SocketAddr::new(from.ip().to_canonical(), from.port()).to_string()))
    }

    fn local_addr(&self) -> String {
        TcpListener::local_addr(self).map_or_else(|e| format!("unknown ({e})"), |a| a.to_string())
    }
}

/// Disables Nagle's algorithm and enables detection of a peer host that disappears silently.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_AFTER)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE_AFTER)?;
    set_stall_timeout(stream)
}

/// Fails the connection when sent data or keepalive probes stay unacknowledged for
/// [`limits::SESSION_STALL_MS`].
#[cfg(any(target_os = "linux", target_os = "android"))]
fn set_stall_timeout(stream: &TcpStream) -> io::Result<()> {
    Ok(sockopt::set_tcp_user_timeout(stream, limits::SESSION_STALL_MS as u32)?)
}

/// Without `TCP_USER_TIMEOUT`, the probe count gives an idle connection the same timeout.
/// Unacknowledged data is left to the system's retransmission limit and the protocol's own timers.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn set_stall_timeout(stream: &TcpStream) -> io::Result<()> {
    let intervals = limits::SESSION_STALL_MS / KEEPALIVE_AFTER.as_millis() as u64;
    // The first interval passes before any probe is sent.
    Ok(sockopt::set_tcp_keepcnt(stream, intervals as u32 - 1)?)
}

/// Adds the operation and the address to an error's message.
pub(super) fn named(error: io::Error, tried: &str, addr: &str) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {tried} {addr}: {error}"))
}
