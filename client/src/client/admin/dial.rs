//! Opens an admin connection: dials, performs the handshake, and starts a tarpc client.

use std::time::Duration;

use thiserror::Error;

use crate::client::tls_failures::Attempt;
use crate::transport::{FrameError, Net, TlsError, exchange, reunite};
use crate::types::{Rejection, limits};
use crate::wire::admin::AdminServiceClient;
use crate::wire::{Encoded, Greeting, Hello, Welcome, WireError};

/// Why an admin connection could not be opened.
#[derive(Debug, Error)]
pub enum DialError {
    /// No valid greeting came from this address. Another address, or a later attempt, may work.
    #[error("{addr} cannot be reached: {reason}")]
    Unreachable { addr: String, reason: String },
    /// The server rejected the handshake.
    #[error("{addr} refuses the connection: {rejection}")]
    Refused { addr: String, rejection: Rejection },
}

/// Opens an admin connection to `addr` with the handshake `hello`, within the time limit
/// `patience`. The connection closes when the last clone of the returned client is dropped.
pub async fn dial_admin<N: Net>(
    net: &N,
    addr: &str,
    hello: &Hello,
    patience: Duration,
) -> Result<(AdminServiceClient, Welcome), DialError> {
    dial_admin_with(net, addr, hello.encode(), patience).await
}

/// Like [`dial_admin`], with a hello that is already encoded.
#[doc(hidden)]
pub async fn dial_admin_with<N: Net>(
    net: &N,
    addr: &str,
    hello: Encoded,
    patience: Duration,
) -> Result<(AdminServiceClient, Welcome), DialError> {
    attempt(net, addr, hello, patience).await.map_err(|(error, _)| error)
}

/// Like [`dial_admin_with`], and an error comes with its kind. A timeout is undecided.
pub(super) async fn attempt<N: Net>(
    net: &N,
    addr: &str,
    hello: Encoded,
    patience: Duration,
) -> Result<(AdminServiceClient, Welcome), (DialError, Attempt)> {
    let unreachable = |reason: String| DialError::Unreachable { addr: addr.into(), reason };
    let failed = |reason: String| (unreachable(reason), Attempt::Unreachable);
    let tls = |error: &TlsError| (unreachable(error.to_string()), Attempt::Tls(error.clone()));
    let dialled = async {
        let stream = net.dial(addr).await;
        let stream =
            stream.map_err(|e| TlsError::of(&e).map_or_else(|| failed(e.to_string()), tls))?;
        let answer = exchange(stream, hello.into(), limits::HANDSHAKE_BYTES_MAX).await;
        let (frame, reader, writer) = answer.map_err(|error| match &error {
            FrameError::Io(io) => TlsError::of(io).map_or_else(|| failed(error.to_string()), tls),
            _ => failed(error.to_string()),
        })?;
        let greeting = Greeting::decode(frame.kind, frame.body)
            .map_err(|e: WireError| failed(e.to_string()))?;
        let welcome = greeting.into_result().map_err(|rejection| {
            (DialError::Refused { addr: addr.into(), rejection }, Attempt::Undecided)
        })?;
        let stream = reunite(reader, writer).map_err(|e| failed(e.to_string()))?;
        Ok((AdminServiceClient::start(Box::new(stream)), welcome))
    };
    match tokio::time::timeout(patience, dialled).await {
        Ok(done) => done,
        Err(_) => Err((unreachable(format!("no answer within {patience:?}")), Attempt::Undecided)),
    }
}
