//! Opens a data connection: dials a server and performs the handshake.

use thiserror::Error;

use super::Options;
use crate::runtime::Runtime;
use crate::transport::{FrameError, Net, Reader, TlsError, Writer, dial_each, exchange};
use crate::types::{Rejection, limits};
use crate::wire::{Greeting, Hello, Service, Welcome, WireError, newest_version};

/// The error for a failed attempt to connect to one server.
#[derive(Debug, Error)]
pub enum HandshakeError {
    /// The server refused the handshake.
    #[error("{0}")]
    Refused(Rejection),
    /// The connection could not be opened.
    #[error("{0}")]
    Unreachable(#[from] std::io::Error),
    /// The connection failed or carried an invalid frame.
    #[error("{addr}: {error}")]
    Frame { addr: String, error: FrameError },
    /// The answer is not an Aqueduct handshake.
    #[error("{addr} does not answer as an Aqueduct node: {error}")]
    Nonsense { addr: String, error: WireError },
    /// The server did not answer within `ms` milliseconds.
    #[error("{addr} does not answer within {ms} ms: is the node alive, and reachable from here?")]
    Timeout { addr: String, ms: u128 },
}

impl HandshakeError {
    /// The failure of TLS that caused this error, if one did.
    pub fn tls(&self) -> Option<&TlsError> {
        match self {
            HandshakeError::Unreachable(error)
            | HandshakeError::Frame { error: FrameError::Io(error), .. } => TlsError::of(error),
            _ => None,
        }
    }

    /// Orders the errors of the nodes behind one name. A client goes on while one may yet accept it.
    fn rank(&self) -> u8 {
        match self {
            HandshakeError::Refused(refusal) => 2 + u8::from(refusal.code.retryable()),
            error => u8::from(error.tls().is_some()),
        }
    }
}

/// Connects to `addr` and performs the handshake, within [`Options::handshake_timeout`]. With
/// `leader_only`, a follower refuses the connection instead of relaying it.
pub async fn dial<N: Net, E: Runtime>(
    net: &N,
    env: &E,
    addr: &str,
    options: &Options,
    leader_only: bool,
) -> Result<(Welcome, Reader<N::Stream>, Writer<N::Stream>), HandshakeError> {
    dial_at_most(net, env, addr, options, leader_only, newest_version()).await
}

/// Like [`dial`], but offers no protocol version above `version_max`.
pub(super) async fn dial_at_most<N: Net, E: Runtime>(
    net: &N,
    env: &E,
    addr: &str,
    options: &Options,
    leader_only: bool,
    version_max: u16,
) -> Result<(Welcome, Reader<N::Stream>, Writer<N::Stream>), HandshakeError> {
    let timeout = options.handshake_timeout;
    let attempt = || exchange_hello(net, addr, options, leader_only, version_max);
    tokio::select! {
        biased;
        done = dial_each(env, 0, attempt, HandshakeError::rank) => done,
        _ = env.sleep(timeout) => {
            Err(HandshakeError::Timeout { addr: addr.into(), ms: timeout.as_millis() })
        }
    }
}

async fn exchange_hello<N: Net>(
    net: &N,
    addr: &str,
    options: &Options,
    leader_only: bool,
    version_max: u16,
) -> Result<(Welcome, Reader<N::Stream>, Writer<N::Stream>), HandshakeError> {
    let framed = |error| HandshakeError::Frame { addr: addr.into(), error };
    let stream = net.dial(addr).await?;
    let mut hello = Hello::new(Service::Data, options.name.as_str());
    hello.version_max = version_max;
    hello.leader_only = leader_only;
    hello.token = options.token.clone();
    hello.cluster = options.cluster;
    let answered = exchange(stream, hello.encode().into(), limits::HANDSHAKE_BYTES_MAX).await;
    let (frame, mut reader, mut writer) = answered.map_err(framed)?;
    let greeting = Greeting::decode(frame.kind, frame.body)
        .map_err(|error| HandshakeError::Nonsense { addr: addr.into(), error })?;
    let welcome = greeting.into_result().map_err(HandshakeError::Refused)?;
    reader.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
    writer.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
    Ok((welcome, reader, writer))
}
