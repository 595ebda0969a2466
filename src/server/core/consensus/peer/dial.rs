//! Dials a peer, verifies its identity in the handshake, and classifies failures.

use std::io;
use std::time::Duration;

use aqueduct_client::unstable::cause_of_silence;
use thiserror::Error;

use crate::support::env::Runtime;
use crate::support::log::debug;
use crate::transport::{FrameError, Net, Reader, Writer, exchange};
use crate::types::{ClusterId, NodeId, Rejection, limits};
use crate::wire::{Greeting, Hello, Service, Welcome, WireError};
use aqueduct_client::unstable::debug_without_token;

use super::addresses::Addresses;
use super::token::SharedToken;
use crate::core::consensus::election::timeouts::Timeouts;
use crate::core::consensus::member::Member;

/// The round trips of a request on a new connection: TCP, TLS, the handshake, and two for itself.
pub(crate) const ASK_ROUND_TRIPS: u32 = 5;

/// The identity that a node presents to its peers.
#[derive(Clone)]
pub struct PeerIdentity {
    pub node: NodeId,
    pub cluster: ClusterId,
    /// The cluster token; empty if the cluster has none.
    pub token: SharedToken,
    /// Distinguishes this run of the node from earlier ones.
    pub incarnation: u64,
}

debug_without_token!(PeerIdentity { node, cluster, incarnation });

/// Why there is no connection to a peer.
#[derive(Debug, Error)]
pub(crate) enum DialError {
    #[error("{0}")]
    Unreachable(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Wire(#[from] WireError),
    #[error("{0}")]
    Refused(Rejection),
    #[error("{addr} is node {found} of cluster {cluster}, not the one that was dialled")]
    Stranger { addr: String, found: NodeId, cluster: ClusterId },
    #[error("{}", cause_of_silence(&.0.peer_addr, format!("{} does not answer", .0)))]
    Silent(Member),
}

impl DialError {
    /// The peer's host is there, and no process listens.
    pub fn is_refused(&self) -> bool {
        let refused = io::ErrorKind::ConnectionRefused;
        matches!(self, DialError::Unreachable(error) if error.kind() == refused)
    }

    /// The connection was accepted and then reset or closed. A refused certificate is neither: it
    /// shows a live process.
    pub fn is_cut(&self) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset};
        match self {
            DialError::Unreachable(error) | DialError::Frame(FrameError::Io(error)) => {
                matches!(error.kind(), ConnectionReset | ConnectionAborted | BrokenPipe)
            }
            DialError::Frame(error) => {
                matches!(error, FrameError::NoAnswer | FrameError::Truncated { .. })
            }
            _ => false,
        }
    }
}

/// Dials peers in this node's name. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Dialer<N> {
    pub identity: PeerIdentity,
    pub addresses: Addresses,
    /// The newest protocol version that this node speaks.
    pub version_max: u16,
    pub timeouts: Timeouts,
    pub net: N,
}

impl<N: Net> Dialer<N> {
    /// Connects to `target` and completes the handshake within the given time.
    pub async fn dial(
        &self,
        target: &Member,
        env: &impl Runtime,
        within: Duration,
    ) -> Result<(Welcome, Reader<N::Stream>, Writer<N::Stream>), DialError> {
        tokio::select! { biased;
            done = self.handshake(target) => done,
            () = env.sleep(within) => Err(DialError::Silent(target.clone())),
        }
    }

    async fn handshake(
        &self,
        target: &Member,
    ) -> Result<(Welcome, Reader<N::Stream>, Writer<N::Stream>), DialError> {
        let addr = self.addresses.of(target);
        let stream = self.net.dial(&addr).await?;
        let hello = Hello {
            version_max: self.version_max,
            cluster: Some(self.identity.cluster),
            node: Some(self.identity.node),
            incarnation: self.identity.incarnation,
            token: self.identity.token.get(),
            ..Hello::new(Service::Peer, format!("node {}", self.identity.node))
        };
        let (frame, reader, writer) =
            exchange(stream, hello.encode().into(), limits::PEER_FRAME_BYTES_MAX).await?;
        let greeting = Greeting::decode(frame.kind, frame.body)?;
        let welcome = greeting.into_result().map_err(DialError::Refused)?;
        if welcome.node != target.id || welcome.cluster != self.identity.cluster {
            let (found, cluster) = (welcome.node, welcome.cluster);
            return Err(DialError::Stranger { addr, found, cluster });
        }
        if welcome.newest > self.version_max {
            let (peer, newest) = (target.id, welcome.newest);
            debug!(%peer, newest, "a peer speaks a newer protocol version than this node");
        }
        Ok((welcome, reader, writer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::TlsError;

    #[test]
    fn a_refused_certificate_is_no_sign_of_a_dead_process() {
        let refusal = || io::Error::from(TlsError::new("expired", "renew it"));
        for (error, refused, cut) in [
            (DialError::Unreachable(refusal()), false, false),
            (DialError::Frame(refusal().into()), false, false),
            (DialError::Unreachable(io::ErrorKind::ConnectionRefused.into()), true, false),
            (DialError::Unreachable(io::ErrorKind::ConnectionAborted.into()), false, true),
            (DialError::Frame(FrameError::NoAnswer), false, true),
        ] {
            assert_eq!((error.is_refused(), error.is_cut()), (refused, cut), "{error}");
        }
    }
}
