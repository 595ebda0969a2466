//! Opens an admin connection: dials, performs the handshake, and starts a tarpc client.

use std::time::Duration;

use thiserror::Error;

use crate::client::greet::{HandshakeError, greet};
use crate::client::tls_failures::Attempt;
use crate::transport::resolver::cause_of_silence;
use crate::transport::{Net, reunite};
use crate::types::Rejection;
use crate::wire::admin::AdminServiceClient;
use crate::wire::admin::server::AdminStream;
use crate::wire::{Hello, Welcome};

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
    let (stream, welcome) =
        attempt(net, addr, hello, patience).await.map_err(|(error, _)| error)?;
    Ok((AdminServiceClient::start(stream), welcome))
}

/// Dials and performs the handshake. An error comes with its kind. A timeout is undecided.
pub(super) async fn attempt<N: Net>(
    net: &N,
    addr: &str,
    hello: &Hello,
    patience: Duration,
) -> Result<(Box<dyn AdminStream>, Welcome), (DialError, Attempt)> {
    let unreachable = |reason: String| DialError::Unreachable { addr: addr.into(), reason };
    let failed = |reason: String| (unreachable(reason), Attempt::Unreachable);
    let dialled = async {
        let (welcome, reader, writer) =
            greet(net, addr, hello).await.map_err(|error| match (error.tls().cloned(), error) {
                (Some(tls), _) => (unreachable(tls.to_string()), Attempt::Tls(tls)),
                (_, HandshakeError::Refused(rejection)) => {
                    (DialError::Refused { addr: addr.into(), rejection }, Attempt::Undecided)
                }
                (_, HandshakeError::Frame { error, .. }) => failed(error.to_string()),
                (_, HandshakeError::Nonsense { error, .. }) => failed(error.to_string()),
                (_, error) => failed(error.to_string()),
            })?;
        let stream = reunite(reader, writer).map_err(|e| failed(e.to_string()))?;
        Ok((Box::new(stream) as Box<dyn AdminStream>, welcome))
    };
    match tokio::time::timeout(patience, dialled).await {
        Ok(done) => done,
        Err(_) => {
            let why = cause_of_silence(addr, format!("no answer within {patience:?}"));
            Err((unreachable(why), Attempt::Undecided))
        }
    }
}
