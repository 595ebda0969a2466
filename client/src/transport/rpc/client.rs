//! The calling side.

use std::future::pending;
use std::io;

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use tarpc::client::{Config, NewClient};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::unconstrained;
use tokio_util::codec::Framed;
use tracing::instrument::WithSubscriber;

use super::codec::{ClientCodec, context};
use super::pipe::{Outgoing, pipe};
use super::service::FramesClient;
use super::{CALLS_MAX, PREFACE};
use crate::transport::net::named;
use crate::transport::tls_error::Cause;
use crate::transport::{Stream, TlsError};

/// Starts calls on a new connection to `addr`. The caller applies a timeout.
pub async fn connect(mut carrier: Stream, addr: &str) -> io::Result<Stream> {
    let mut answer = [0; PREFACE.len()];
    let exchanged = async {
        carrier.write_all(PREFACE).await?;
        carrier.flush().await?;
        carrier.read_exact(&mut answer).await
    };
    exchanged.await.map_err(|error| named(error, "begin calls with", addr))?;
    if answer != *PREFACE {
        let hint = "write the address of the node's setting `rpc`, or leave out rpc://";
        let error = TlsError::new(format!("{addr} is not a node's rpc port"), hint);
        return Err(error.caused_by(Cause::Address).into());
    }
    let mut config = Config::default();
    // Room for all calls, so that each is queued when it is first polled, and they keep their order.
    config.pending_request_buffer = 2 * CALLS_MAX;
    let NewClient { client, dispatch } =
        FramesClient::new(config, Framed::new(carrier, ClientCodec));
    // tarpc logs every call at the level INFO.
    let dispatch = dispatch.with_subscriber(tracing::Dispatch::none());
    let (stream, outgoing, incoming, abandoned) = pipe();
    tokio::spawn(async move {
        // After a failure, `receive` still passes on the answers that came before it.
        let call = async {
            let _ = tokio::join!(biased; send(&client, outgoing), dispatch);
            pending().await
        };
        tokio::select! { biased;
            () = receive(&client, incoming) => {}
            () = call => {}
            () = abandoned => {}
        }
    });
    Ok(stream)
}

/// Sends the user's bytes until they end or a call fails.
async fn send(client: &FramesClient, mut outgoing: Outgoing) {
    let (mut calls, mut has_ended) = (FuturesOrdered::new(), false);
    while !has_ended || !calls.is_empty() {
        tokio::select! { biased;
            answer = calls.next(), if !calls.is_empty() => if !matches!(answer, Some(Ok(()))) {
                return;
            },
            frames = outgoing.next(), if !has_ended && calls.len() < CALLS_MAX => {
                has_ended = frames.is_empty();
                // Unconstrained, or tokio could make a call yield before it is queued.
                calls.push_back(unconstrained(client.send(context(), frames)));
            }
        }
    }
}

/// Passes the server's bytes on until they end or a call fails.
async fn receive(client: &FramesClient, mut incoming: impl AsyncWrite + Unpin) {
    let mut calls = FuturesOrdered::new();
    loop {
        while calls.len() < CALLS_MAX {
            calls.push_back(unconstrained(client.receive(context())));
        }
        match calls.next().await {
            // If the user has left, its last bytes may still be on their way.
            Some(Ok(frames)) if !frames.is_empty() => drop(incoming.write_all(&frames).await),
            _ => return,
        }
    }
}
