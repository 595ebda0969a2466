//! One attempt to connect to one address, for any service.

use thiserror::Error;

use crate::transport::resolver::cause_of_silence;
use crate::transport::{FrameError, Net, Reader, TlsError, Writer, exchange};
use crate::types::{Rejection, limits};
use crate::wire::{Greeting, Hello, Welcome, WireError};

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
    #[error(
        "{addr} does not answer within {ms} ms: {}",
        cause_of_silence(addr, "is the node alive, and reachable from here?")
    )]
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
    #[doc(hidden)]
    pub fn rank(&self) -> u8 {
        match self {
            HandshakeError::Refused(refusal) => 2 + u8::from(refusal.code.retryable()),
            error => u8::from(error.tls().is_some()),
        }
    }
}

/// Dials `addr`, sends `hello` and reads the answer. The caller applies a timeout.
pub async fn greet<N: Net>(
    net: &N,
    addr: &str,
    hello: &Hello,
) -> Result<(Welcome, Reader<N::Stream>, Writer<N::Stream>), HandshakeError> {
    let stream = match hello.token.is_empty() {
        true => net.dial(addr).await?,
        false => net.dial_for_token(addr).await?,
    };
    let answered = exchange(stream, hello.encode().into(), limits::HANDSHAKE_BYTES_MAX).await;
    let (frame, reader, writer) =
        answered.map_err(|error| HandshakeError::Frame { addr: addr.into(), error })?;
    let greeting = Greeting::decode(frame.kind, frame.body)
        .map_err(|error| HandshakeError::Nonsense { addr: addr.into(), error })?;
    Ok((greeting.into_result().map_err(HandshakeError::Refused)?, reader, writer))
}
