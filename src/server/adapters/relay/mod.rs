//! Relays a client's connection from a follower to the leader.
//!
//! After the handshake the two streams are spliced, and the relay does not parse what passes. When
//! the leader changes or is lost, the relay closes both ends and the client reconnects. A stream is
//! never moved to another leader. When the client goes, the relay says so with `Hangup`, because
//! the leader keeps the client's leases for a while if it is the relay that has gone.
//!
//! Admin connections are not relayed. [`crate::operations::admin`] forwards their requests one by one, because
//! some are meant for the receiving node.

use std::time::Duration;

use crate::core::access::unknown_user;
use crate::core::consensus::{Leadership, Member};
use crate::support::env::{Runtime, Watch};
use crate::support::log::debug;
use crate::transport::{ByteStream, Net, Reader, Writer, exchange};
use crate::types::{ClusterId, Code, NodeId, Rejection, TokenDigest, limits};
use crate::wire::{ClientOrigin, Greeting, Hangup, Hello, Payload, Service};
use aqueduct_client::unstable::debug_without_token;
use aqueduct_client::unstable::splice_with_last;

/// The time limit for connecting to the leader, including the handshake: [`RELAYED_WAIT`] and three
/// long round trips.
const DIAL_MAX: Duration = Duration::from_secs(2);
/// How long a relayed client waits for this node's tenure to begin. Shorter than the relay's own
/// time limit.
pub const RELAYED_WAIT: Duration = Duration::from_millis(800);

fn no_leader(why: impl Into<String>) -> Rejection {
    Rejection::new(Code::NoLeader, why).hint("try again in a moment, or through another node")
}

/// The network and identity with which a node relays clients.
#[derive(Clone)]
pub struct Relay<N> {
    pub net: N,
    pub node: NodeId,
    pub cluster: ClusterId,
    /// The cluster token; empty if the cluster has none.
    pub token: String,
    /// The incarnation of this process, which it presents to peers.
    pub incarnation: u64,
}

debug_without_token!(Relay<N> { net, node, cluster, incarnation });

impl<N: Net> Relay<N> {
    /// Relays the client's connection to `leader` until either end closes it or `leadership` no
    /// longer names that leader. The client's hello has been read but not answered. A client that
    /// insists on a direct connection is refused with the leader's address. The leader is told where the
    /// client is.
    pub(crate) async fn carry_from<S: ByteStream, E: Runtime>(
        &self,
        env: &E,
        leadership: &Watch<Leadership>,
        leader: &Member,
        client: (Hello, Reader<S>, Writer<S>),
        origin: Option<&ClientOrigin>,
    ) {
        let (hello, reader, mut writer) = client;
        let mut leadership = leadership.clone();
        let has_moved = |now: &Leadership| now.leader.as_ref().map(|l| l.id) != Some(leader.id);
        let greeted = if hello.leader_only {
            Err(no_leader(format!("node {} does not lead, but {leader}", self.node)))
        } else {
            tokio::select! { biased;
                greeted = self.greet_in_time(env, leader, &hello, origin) => greeted,
                _ = leadership.wait_for(has_moved) => Err(no_leader(format!("{leader} leads no longer"))),
            }
        };
        let (welcome, upstream) = match greeted {
            Ok(greeted) => greeted,
            Err(rejection) => {
                // A failed write means that the client is gone too.
                let _ = writer.write([Greeting::Refused(rejection).encode().into()]).await;
                let _ = writer.close().await;
                return;
            }
        };
        let carried = async {
            writer.write([welcome.encode().into()]).await.ok()?;
            let hangup = Hangup::default().encode().into();
            let patience =
                async { env.sleep(Duration::from_millis(limits::SESSION_FAREWELL_MS)).await };
            Some(splice_with_last((reader, writer), upstream, Some(hangup), patience).await)
        };
        tokio::select! { biased;
            _ = leadership.wait_for(has_moved) => debug!(%leader, client = hello.name, "the leader changed under a relay"),
            end = carried => debug!(?end, %leader, client = hello.name, "a relay ended"),
        }
    }

    /// Asks `leader` whether it admits this client, and closes the connection again.
    pub async fn verify<E: Runtime>(
        &self,
        env: &E,
        leader: &Member,
        client: &Hello,
    ) -> Result<(), Rejection> {
        self.greet_in_time(env, leader, client, client.origin.as_ref()).await.map(drop)
    }

    async fn greet_in_time<E: Runtime>(
        &self,
        env: &E,
        leader: &Member,
        client: &Hello,
        origin: Option<&ClientOrigin>,
    ) -> Result<(Greeting, (Reader<N::Stream>, Writer<N::Stream>)), Rejection> {
        tokio::select! { biased;
            greeted = self.greet(leader, client, origin) => greeted,
            () = env.sleep(DIAL_MAX) => Err(no_leader(format!("{leader} does not answer"))),
        }
    }

    /// Performs the handshake with the leader on the client's behalf.
    async fn greet(
        &self,
        leader: &Member,
        client: &Hello,
        origin: Option<&ClientOrigin>,
    ) -> Result<(Greeting, (Reader<N::Stream>, Writer<N::Stream>)), Rejection> {
        // The relay parses nothing, so client and leader may agree on any version.
        let hello = Hello {
            version_min: client.version_min,
            version_max: client.version(),
            service: Service::RelayData,
            cluster: Some(self.cluster),
            node: Some(self.node),
            incarnation: self.incarnation,
            token: self.token.clone(),
            name: client.name.clone(),
            member: client.member,
            origin: origin.cloned(),
            signed_in: client.signed_in.clone(),
            leader_only: false,
        };
        let failed = |why: String| no_leader(format!("{leader} cannot be reached: {why}"));
        let stream = self.net.dial(&leader.peer_addr).await.map_err(|e| failed(e.to_string()))?;
        let answer = exchange(stream, hello.encode().into(), limits::HANDSHAKE_BYTES_MAX).await;
        let (frame, reader, writer) = answer.map_err(|e| failed(e.to_string()))?;
        match Greeting::decode(frame.kind, frame.body).map_err(|e| failed(e.to_string()))? {
            // The leader has only the digest, which does not tell whose token it was meant to be.
            Greeting::Refused(rejection)
                if rejection.code == Code::UnknownCluster
                    && (client.signed_in.is_some()
                        || TokenDigest::of_user(&client.token).is_some()) =>
            {
                Err(unknown_user())
            }
            Greeting::Refused(rejection)
                if rejection.code.retryable() || rejection.code == Code::UnknownCluster =>
            {
                Err(rejection)
            }
            // Not the client's fault: the two nodes do not agree.
            Greeting::Refused(rejection) => {
                Err(no_leader(format!("{leader} refuses relayed clients: {rejection}")))
            }
            welcome => Ok((welcome, (reader, writer))),
        }
    }
}

#[cfg(test)]
mod tests;
