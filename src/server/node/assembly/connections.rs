//! Serves a connection that a listener has admitted: as a session, or through the relay.

use super::Node;
use crate::adapters::relay::{RELAYED_WAIT, Relay};
use crate::core::consensus::{ClientRoute, Member, RaftRuntime, route};
use crate::core::session;
use crate::core::storage::Identity;
use crate::transport::{ByteStream, Net, Reader, Writer};
use crate::types::{Code, Rejection, limits};
use crate::wire::{ClientOrigin, Greeting, Hello, Welcome};

/// A connection whose hello has not been answered yet.
pub type Unanswered<S> = (Hello, Reader<S>, Writer<S>);

impl<N: Net, E: RaftRuntime> Node<N, E> {
    /// The relay, with the current cluster token.
    pub(crate) fn relay(&self) -> Relay<N> {
        let Identity { node, cluster, incarnation } = self.identity;
        Relay { net: self.net.clone(), node, cluster, token: self.replica.token(), incarnation }
    }

    /// Relays a client to `leader`, until the connection or this node's sessions end.
    pub async fn relay_to<S: ByteStream>(
        &self,
        leader: &Member,
        client: Unanswered<S>,
        origin: &ClientOrigin,
    ) {
        let relay = self.relay();
        let leadership = self.replica.leadership();
        let mut shutdown = self.sessions.shutdown.clone();
        tokio::select! { biased;
            _ = shutdown.wait_for(|shutdown| *shutdown) => {}
            () = relay.carry_from(&self.env, &leadership, leader, client, Some(origin)) => {}
        }
    }

    /// Checks that this node can serve a relayed client, which is never relayed a second time. Waits
    /// briefly, because the other node may learn of this node's election before its tenure begins.
    pub async fn admit_relayed(&self) -> Result<(), Rejection> {
        match route(&self.env, &self.replica.leadership(), RELAYED_WAIT).await? {
            ClientRoute::Here => Ok(()),
            ClientRoute::Elsewhere(leader) => {
                let message = format!("node {} does not lead, but {leader}", self.identity.node);
                Err(Rejection::new(Code::NoLeader, message).hint("try again"))
            }
        }
    }

    /// Welcomes a client, and runs its session. Returns how that ended, or `None` if it never began.
    pub async fn serve_session<S: ByteStream>(
        &self,
        (hello, mut reader, mut writer): Unanswered<S>,
        caller: Option<session::Caller>,
        event_bytes_max: usize,
    ) -> Option<session::End> {
        self.send_welcome(&hello, &mut writer, event_bytes_max).await?;
        reader.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
        writer.set_frame_bytes_max(limits::FRAME_BYTES_MAX);
        let options = session::Options { event_bytes_max, ..self.sessions.clone() };
        Some(session::serve_as(reader, writer, &hello, caller, options).await)
    }

    /// Answers a hello. Returns `None` if the connection is lost.
    pub async fn send_welcome<S: ByteStream>(
        &self,
        hello: &Hello,
        writer: &mut Writer<S>,
        event_bytes_max: usize,
    ) -> Option<()> {
        let leads = self.replica.leadership().peek().tenure.is_some();
        let newest = self.replica.protocol_version();
        let welcome = welcome(hello, &self.identity, leads, event_bytes_max as u32, newest);
        writer.write([Greeting::Welcome(welcome).encode().into()]).await.ok()
    }
}

/// The answer to an accepted hello.
pub fn welcome(
    hello: &Hello,
    identity: &Identity,
    leader: bool,
    event_bytes_max: u32,
    newest: u16,
) -> Welcome {
    Welcome {
        version: hello.version(),
        cluster: identity.cluster,
        node: identity.node,
        incarnation: identity.incarnation,
        leader,
        event_bytes_max,
        lane_in_flight_max: limits::LANE_IN_FLIGHT_MAX as u32,
        newest,
    }
}
