//! The accept loop of the client, admin and peer ports.
//!
//! ```text
//! accept ─► TLS handshake ─► hello ─► checks ─► a place among `connections_max` ─► handler
//!           └───────── a place among `Handshakes`, for a few seconds ──────────┘
//! ```
//!
//! A connection that fails a check or is over the limit gets a refusal with the reason and is closed;
//! none is queued. An open one is closed when the node's token that it has presented is replaced.

mod admit;
#[cfg(any(feature = "quic", feature = "rpc"))]
mod carried;
#[cfg(feature = "quic")]
mod quic;
#[cfg(feature = "rpc")]
mod rpc;
#[cfg(test)]
mod tests;

use std::net::Shutdown;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use tokio::io::AsyncWrite;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

pub use self::admit::Requires;
use self::admit::{admit, check_peer, token_replaced};
use super::handshakes::{HANDSHAKE_TIME_MAX, Place};
use super::listeners::Serves;
use super::ports::Ports;
use crate::adapters::interface::Socket;
use crate::core::access::Kind;
use crate::support::env::Watch;
use crate::support::log::{debug, warn};
use crate::support::tls::{AcceptError, Port};
use crate::transport::{
    ByteStream, FrameError, FrameWriter, Listener, Reader, Stream, Writer, split,
};
use crate::types::{ClusterId, Code, Rejection, limits};
use crate::wire::{Greeting, Hello, Service};

/// Time limit for sending a refusal.
const REFUSAL_MAX: Duration = Duration::from_secs(1);
/// Pause after a failed accept, which would fail again immediately while file descriptors are
/// exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Listener names, as shown in logs and refusals.
pub const CLIENT: &str = "client";
pub const ADMIN: &str = "admin";
pub const PEER: &str = "peer";
pub const HTTP: &str = "http";

/// What a listener serves, and what it requires of a connection.
pub struct ListenerConfig {
    /// Its name in logs and refusals: [`CLIENT`], [`ADMIN`] or [`PEER`].
    pub name: &'static str,
    pub services: &'static [Service],
    pub requires: Requires,
    pub ports: Ports,
    /// The newest protocol version that this node speaks.
    pub version_max: u16,
    /// Limit on concurrent connections.
    pub connections_max: usize,
}

/// A connection whose hello passed the checks and has not been answered yet.
pub struct Connection<S> {
    pub hello: Hello,
    pub reader: Reader<S>,
    pub writer: Writer<S>,
    /// The remote address.
    pub from: String,
    /// The name of the listener that accepted it.
    pub listener: &'static str,
    /// How it is connected: `tcp`, `tls`, `quic`, `rpc` or `local`.
    pub adapter: &'static str,
}

impl<S: ByteStream> Connection<S> {
    /// Answers the hello with a refusal and closes.
    pub async fn refuse(mut self, rejection: Rejection) {
        refuse(&mut self.writer, rejection).await;
    }
}

/// Serves the connections that a listener accepts.
pub trait ConnectionHandler: Send + Sync {
    /// This node's cluster, if known. A hello that names another one is refused.
    fn cluster(&self) -> Option<ClusterId>;

    /// Serves one connection until it ends.
    fn receive(&self, connection: Connection<Stream>) -> BoxFuture<'_, ()>;
}

pub type Handler = Arc<dyn ConnectionHandler>;

/// Accepts connections until `closing` turns true, then waits for the open ones to end. Dropping
/// the future aborts them.
///
/// `carriers` are further ways to the same port, by QUIC or rpc. They share its token and its limit on
/// connections, and each has its own places for handshakes.
pub async fn serve(
    listener: TcpListener,
    carriers: Vec<(Serves, Socket)>,
    config: ListenerConfig,
    handler: Handler,
    closing: Watch<bool>,
) {
    let acceptor = Arc::new(Acceptor::new(config, handler));
    let (acceptor, closing) = (&acceptor, &closing);
    let carry = |serves, socket| async move {
        match (serves, socket) {
            #[cfg(feature = "quic")]
            (Serves::Quic, Socket::Udp(socket)) => {
                quic::serve(socket, acceptor, closing.clone()).await
            }
            #[cfg(feature = "rpc")]
            (Serves::Rpc, Socket::Tcp(socket)) => {
                accept_tcp(socket, acceptor, closing.clone(), rpc::serve).await
            }
            _ => {}
        }
    };
    let carried = join_all(carriers.into_iter().map(|(serves, socket)| carry(serves, socket)));
    tokio::join!(accept_tcp(listener, acceptor, closing.clone(), Acceptor::serve_socket), carried);
}

/// The loop of [`serve`]. Each connection runs `serve_one` in a task of its own.
async fn accept_tcp<F: Future<Output = ()> + Send + 'static>(
    mut listener: TcpListener,
    acceptor: &Arc<Acceptor>,
    mut closing: Watch<bool>,
    serve_one: fn(Arc<Acceptor>, TcpStream, String, Place) -> F,
) {
    let mut handshakes = acceptor.config.ports.handshakes();
    let mut connections = tokio::task::JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let accepted = tokio::select! { biased;
            _ = closing.wait_for(|closing| *closing) => break,
            accepted = Listener::accept(&mut listener) => accepted,
        };
        match accepted {
            Ok((socket, from)) => {
                let place = handshakes.enter().await;
                connections.spawn(serve_one(acceptor.clone(), socket, from, place));
            }
            Err(error) => {
                warn!(listener = acceptor.config.name, %error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Takes the new connections of one listener through their handshake and to its handler.
pub struct Acceptor {
    config: ListenerConfig,
    handler: Handler,
    slots: Arc<Semaphore>,
}

/// A connection that has passed the checks, with its place among `connections_max`.
type Admitted = (Connection<Stream>, OwnedSemaphorePermit);

impl Acceptor {
    pub fn new(config: ListenerConfig, handler: Handler) -> Acceptor {
        Acceptor { slots: Arc::new(Semaphore::new(config.connections_max)), config, handler }
    }

    /// Serves a stream that needs no TLS handshake, until it ends.
    pub async fn serve_stream(&self, stream: Stream, from: String) {
        let deadline = Instant::now() + HANDSHAKE_TIME_MAX;
        if let Some((connection, _slot)) = self.greet(stream, from, deadline, None).await {
            self.serve_while_admitted(connection).await;
        }
    }

    /// Serves a client until it leaves, or its token is replaced.
    async fn serve_while_admitted(&self, connection: Connection<Stream>) {
        let replaced = token_replaced(&connection.hello, &self.config);
        tokio::select! { biased;
            () = self.hand_over(connection) => {}
            () = replaced => {}
        }
    }

    async fn serve_socket(self: Arc<Self>, socket: TcpStream, from: String, place: Place) {
        let duplicate = (self.config.name == PEER).then(|| socket.as_fd().try_clone_to_owned());
        let handshake = self.handshake(socket, from.clone(), place.deadline);
        let Some(greeted) = place.hold(handshake).await else {
            return self.refused(&from, &DROPPED);
        };
        let Some((connection, _slot)) = greeted else { return };
        let (is_plain, service) = (connection.adapter == "tcp", connection.hello.service);
        let duplicate = duplicate.and_then(Result::ok).filter(|_| service == Service::Peer);
        let replaced = token_replaced(&connection.hello, &self.config);
        let mut served = std::pin::pin!(self.hand_over(connection));
        let why = tokio::select! { biased;
            () = &mut served => return,
            () = self.config.ports.credentials.plain_refused(), if is_plain => "TLS is required now",
            () = replaced => "its token was replaced",
        };
        debug!(listener = self.config.name, from, "closing a connection: {why}");
        // Consensus must see the connection end, to finish its request and keep a partial snapshot.
        if duplicate
            .is_some_and(|fd| std::net::TcpStream::from(fd).shutdown(Shutdown::Both).is_ok())
        {
            served.await;
        }
    }

    async fn hand_over(&self, connection: Connection<Stream>) {
        let _counted = self.config.ports.count(self.config.name, connection.adapter);
        self.handler.receive(connection).await;
    }

    /// Performs the TLS handshake, if the caller begins one, and reads the hello.
    async fn handshake(
        &self,
        socket: TcpStream,
        from: String,
        deadline: Instant,
    ) -> Option<Admitted> {
        let port = if self.config.name == PEER { Port::Peer } else { Port::Client };
        let tls = self.config.ports.credentials.tls();
        match timeout_at(deadline, tls.accept(socket, port)).await {
            Ok(Ok(stream)) => return self.greet(stream, from, deadline, None).await,
            Ok(Err(AcceptError::Plain { stream, rejection })) => {
                return self.greet(stream, from, deadline, Some(rejection)).await;
            }
            Ok(Err(AcceptError::Closed)) => {}
            Ok(Err(error)) => self.refused(&from, &error),
            Err(_) => self.refused(&from, &late()),
        }
        None
    }

    /// Reads and checks the hello. With a `refusal`, that is the answer to any hello.
    async fn greet(
        &self,
        stream: Stream,
        from: String,
        deadline: Instant,
        refusal: Option<Rejection>,
    ) -> Option<Admitted> {
        let (config, adapter) = (&self.config, stream.adapter());
        let (mut reader, mut writer) = split(stream, limits::HANDSHAKE_BYTES_MAX);
        // Read even before a refusal: closing with unread data resets the connection, which may
        // discard the answer.
        let decoded = match timeout_at(deadline, reader.read()).await {
            // Port scanners and health checks connect and leave.
            Ok(Ok(None)) => return None,
            Ok(Ok(Some(frame))) => {
                Hello::decode_at_most(frame.kind, frame.body, config.version_max)
                    .map_err(Rejection::from)
            }
            Ok(Err(FrameError::Io(error))) => {
                debug!(listener = config.name, from, %error, "a connection ended before its hello");
                return None;
            }
            Ok(Err(error)) => Err(malformed(&error)),
            Err(_) => Err(late()),
        };
        let admitted = refusal.map_or(decoded, Err).and_then(|mut hello| {
            // Only a node may say who and where a client is.
            if config.name != PEER {
                (hello.origin, hello.signed_in) = (None, None);
            }
            check_peer(config, adapter)?;
            let hello = admit(hello, config, self.handler.cluster())?;
            if config.name != PEER && config.ports.is_out_of_descriptors() {
                return Err(Rejection::new(Code::Overloaded, OUT_OF_DESCRIPTORS));
            }
            let slot =
                self.slots.clone().try_acquire_owned().map_err(|_| over_limit(config, &hello))?;
            Ok((hello, slot))
        });
        match admitted {
            Ok((hello, slot)) => {
                let listener = config.name;
                Some((Connection { hello, reader, writer, from, listener, adapter }, slot))
            }
            Err(rejection) => {
                self.refused(&from, &rejection);
                refuse(&mut writer, rejection).await;
                None
            }
        }
    }

    fn refused(&self, from: &str, why: &dyn std::fmt::Display) {
        self.config.ports.refused(self.config.name, from, why);
    }
}

/// Why a node takes no more clients, although their port is below its own limit.
pub const OUT_OF_DESCRIPTORS: &str = "the node's clients have used up its limit on open files";

/// Why a connection lost its place among the handshakes.
pub const DROPPED: &str = "dropped as the oldest of too many unfinished handshakes";

/// The refusal of a handshake that has run out of time.
fn late() -> Rejection {
    Rejection::new(Code::BadRequest, format!("no hello within {} s", HANDSHAKE_TIME_MAX.as_secs()))
}

fn malformed(error: &FrameError) -> Rejection {
    // The first bytes of a TLS handshake read as the length of a frame that is too large for a hello.
    if let FrameError::Oversized { bytes, .. } = error
        && matches!(bytes.to_le_bytes(), [0x16, 0x03, 0x01..=0x04, ..])
    {
        return Rejection::new(Code::BadRequest, "the caller speaks TLS, and TLS is off on this node").hint(
            "give the node tls_cert_file and tls_key_file, and no tls_mode = \"off\"; or write tcp:// before the address that the caller dials",
        );
    }
    Rejection::new(Code::BadRequest, format!("the first frame is malformed: {error}")).hint(
        "speak the Aqueduct protocol, with a token of at most 16 KiB; health checks belong to the http port",
    )
}

fn over_limit(config: &ListenerConfig, hello: &Hello) -> Rejection {
    // A user's token is not verified yet, and a stranger must learn no names.
    let most = if hello.member.is_none() {
        config.ports.access.connections.largest_share(Kind::Data)
    } else {
        String::new()
    };
    let message = format!(
        "the {} port is at its limit of {} connections{most}",
        config.name, config.connections_max
    );
    Rejection::new(Code::Overloaded, message).hint("use another node")
}

/// Sends a refusal, best effort, and closes the connection.
async fn refuse(writer: &mut FrameWriter<impl AsyncWrite + Unpin>, rejection: Rejection) {
    let sent = async {
        writer.write([Greeting::Refused(rejection).encode().into()]).await?;
        writer.close().await
    };
    if let Ok(Err(error)) = tokio::time::timeout(REFUSAL_MAX, sent).await {
        debug!(%error, "a refusal could not be sent");
    }
}
