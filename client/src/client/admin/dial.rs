//! Opens an admin connection: dials, performs the handshake, and starts a tarpc client.

use std::time::Duration;

use thiserror::Error;

use crate::transport::{FrameError, Net, exchange, reunite};
use crate::types::{Rejection, limits};
use crate::wire::admin::AdminServiceClient;
use crate::wire::{Greeting, Hello, Welcome, WireError};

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
    let unreachable = |reason: String| DialError::Unreachable { addr: addr.into(), reason };
    let dialled = async {
        let stream = net.dial(addr).await.map_err(|e| unreachable(e.to_string()))?;
        let answer = exchange(stream, hello.encode().into(), limits::HANDSHAKE_BYTES_MAX).await;
        let (frame, reader, writer) = answer.map_err(|e: FrameError| unreachable(e.to_string()))?;
        let greeting = Greeting::decode(frame.kind, frame.body)
            .map_err(|e: WireError| unreachable(e.to_string()))?;
        let welcome = greeting
            .into_result()
            .map_err(|rejection| DialError::Refused { addr: addr.into(), rejection })?;
        let stream = reunite(reader, writer).map_err(|e| unreachable(e.to_string()))?;
        Ok((AdminServiceClient::start(Box::new(stream)), welcome))
    };
    tokio::time::timeout(patience, dialled)
        .await
        .unwrap_or_else(|_| Err(unreachable(format!("no answer within {patience:?}"))))
}
