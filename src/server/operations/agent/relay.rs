//! Relays the connections of the host's programs to the cluster.
//!
//! The agent reads only the hello, and passes it on with the client's own token. After the welcome
//! it copies bytes until either end closes. The client then connects again, as it would to a node.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::upstream::Upstream;
use super::{CLIENTS_MAX, accept};
use crate::support::log::debug;
use crate::transport::{Reader, splice, split};
use crate::types::{Code, Rejection, advice, limits};
use crate::wire::{Greeting, Hello, Service, Welcome};

/// How long a client may take to send its hello.
const HELLO_TIME_MAX: Duration = Duration::from_secs(5);
/// Connections beyond [`CLIENTS_MAX`] that are accepted, in order to be refused with the reason.
const SURPLUS_MAX: usize = 256;

/// Serves clients until it is dropped.
pub async fn serve(listener: TcpListener, upstream: Upstream) {
    let shared = Arc::new((upstream, Semaphore::new(CLIENTS_MAX)));
    accept::each(listener, CLIENTS_MAX + SURPLUS_MAX, |socket| {
        let shared = shared.clone();
        async move { relay(socket, &shared.0, &shared.1).await }
    })
    .await;
}

async fn relay(socket: TcpStream, upstream: &Upstream, places: &Semaphore) {
    let (mut reader, mut writer) = split(socket, limits::HANDSHAKE_BYTES_MAX);
    let connected = async {
        let hello = read_hello(&mut reader).await?;
        let place = places.try_acquire().map_err(|_| {
            let message = format!("the agent is at its limit of {CLIENTS_MAX} clients");
            Rejection::new(Code::Overloaded, message).hint("share connections between clients")
        })?;
        Ok((upstream.connect(&hello).await?, place))
    };
    match connected.await {
        Ok(((welcome, node), _place)) => {
            let welcome = Welcome { incarnation: Welcome::THROUGH_AGENT, ..welcome };
            if writer.write([Greeting::Welcome(welcome).encode().into()]).await.is_ok() {
                let end = splice((reader, writer), node).await;
                debug!(?end, node = %welcome.node, "a relay ended");
            }
        }
        Err(rejection) => {
            debug!(%rejection, "a client was refused");
            // A failed write means that the client is gone.
            let _ = writer.write([Greeting::Refused(rejection).encode().into()]).await;
            let _ = writer.close().await;
        }
    }
}

async fn read_hello(reader: &mut Reader<TcpStream>) -> Result<Hello, Rejection> {
    let malformed = |why: String| {
        Rejection::new(Code::BadRequest, format!("the agent got no hello: {why}"))
            .hint("this port takes the Aqueduct protocol without TLS: write its address as tcp://")
    };
    let frame = match timeout(HELLO_TIME_MAX, reader.read()).await {
        Ok(Ok(Some(frame))) => frame,
        Ok(Ok(None)) => return Err(malformed("the connection was closed".into())),
        Ok(Err(error)) => return Err(malformed(error.to_string())),
        Err(_) => return Err(malformed(format!("nothing came within {HELLO_TIME_MAX:?}"))),
    };
    let hello = Hello::decode(frame.kind, frame.body)?;
    match hello.service {
        Service::Data | Service::Admin => Ok(hello),
        Service::Peer | Service::RelayData | Service::RelayAdmin => {
            Err(Rejection::new(Code::NotAllowed, "this is an agent, which serves only clients")
                .hint(concat!(
                    "give nodes the peer address of a node; ",
                    advice!(cluster),
                    " lists them"
                )))
        }
    }
}
