//! Runs a [`Session`] over a connection, as one task per client.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};

use super::authz::Caller;
use super::moves::AttachedProxies;
use super::protocol::{Session, SessionParams, ends_session, goodbye};
use super::read_loop::ReadLoop;
use super::refusals::Refusals;
use super::subscriber_limit::SubscriberCount;
use super::suppliers::Suppliers;
use super::writer::Writer;
use crate::core::access::{Need, Principal};
use crate::core::delivery::{Cluster, Connection, Handle, Outbox, SessionKind};
use crate::core::dispatch::Departure;
use crate::support::env::{Runtime, Watch};
use crate::transport::{FrameError, FrameReader, FrameWriter};
use crate::types::{Cause, ClusterId, Code, Rejection, limits};
use crate::wire::{Hello, Service};

/// What all sessions of a node share.
#[derive(Clone)]
pub struct Options<C, E> {
    pub cluster: C,
    pub delivery: Handle,
    /// The registry of open lanes.
    pub suppliers: Suppliers,
    /// Counts plain subscribers.
    pub audience: SubscriberCount,
    /// Counts the refusals of member clusters.
    pub refusals: Refusals,
    pub env: E,
    /// The cluster of this node.
    pub home: ClusterId,
    /// Largest event taken, in bytes.
    pub event_bytes_max: usize,
    /// Turns true when the node stops.
    pub shutdown: Watch<bool>,
}

/// How a session ended.
#[derive(Debug)]
pub enum End {
    /// The client disconnected, or its connection broke.
    PeerGone,
    /// A frame was invalid.
    Broken(FrameError),
    /// The client stopped reading for too long, its outbox overflowed, or it has fallen silent as a
    /// bridge or inside a large frame.
    Stalled,
    /// The server ended the session and sent the reason.
    Closed(Rejection),
}

/// Serves a client whose handshake was `hello`, until either side ends the session. Without `caller`,
/// a token in the hello is taken for a member cluster's.
pub async fn serve_as<R, W, C, E>(
    reader: FrameReader<R>,
    frames: FrameWriter<W>,
    hello: &Hello,
    caller: Option<Caller>,
    options: Options<C, E>,
) -> End
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
    C: Cluster,
    E: Runtime,
{
    let Options {
        cluster,
        delivery,
        suppliers,
        audience,
        refusals,
        env,
        home,
        event_bytes_max,
        shutdown,
    } = options;
    let is_user = caller.as_ref().is_some_and(|caller| caller.user_token().is_some());
    let member = hello.member.filter(|_| !is_user);
    let params = SessionParams { home, event_bytes_max, member };
    let outbox = Outbox::default();
    let connection = delivery.connect(outbox.clone());
    introduce(&connection, hello, caller.as_ref());
    let (proxies, caller) = (AttachedProxies::default(), caller.map(Arc::new));
    let mut writer = Writer {
        frames,
        room: reader.room().cloned(),
        outbox: outbox.clone(),
        cluster: cluster.clone(),
        delivery: delivery.clone(),
        session: connection.id(),
        env: env.clone(),
        caller: caller.clone(),
        proxies: proxies.clone(),
        unreadable: BTreeSet::new(),
        interrupted: BTreeSet::new(),
    };
    let mut write = pin!(writer.run());
    let mut is_client_gone = hello.service != Service::RelayData;
    let mut has_writer_ended = false;
    let end = match cluster.tenure() {
        Some(tenure) => {
            let mut session =
                Session::new(connection.id(), tenure, params, (suppliers, audience, refusals));
            (session.proxies, session.caller) = (proxies, caller);
            let mut read_loop =
                ReadLoop::new(session, reader, outbox.clone(), cluster, delivery, env.clone());
            let end = tokio::select! { biased;
                end = &mut write => {
                    has_writer_ended = true;
                    end
                }
                end = read_loop.run(tenure, shutdown) => end,
            };
            is_client_gone |= read_loop.has_hung_up();
            // A client that has given up on this node has not crashed.
            is_client_gone &= !read_loop.has_stalled();
            end
        }
        None => End::Closed(cluster.not_serving()),
    };
    if let End::Closed(reason) = &end
        && !has_writer_ended
    {
        outbox.send(goodbye(reason.clone()));
        outbox.finish();
        let patience = env.sleep(Duration::from_millis(limits::SESSION_FAREWELL_MS));
        tokio::select! { biased; _ = write => {}, () = patience => {} }
    }
    leave(connection, &end, !is_client_gone).await;
    end
}

/// Tells delivery who the client is.
fn introduce(connection: &Connection, hello: &Hello, caller: Option<&Caller>) {
    connection.set_kind(match caller.map(|caller| &*caller.registration.client().adapter) {
        Some("local") => SessionKind::Internal,
        _ => SessionKind::Claiming,
    });
    let name = if hello.name.is_empty() { "a client" } else { &hello.name };
    let Some(Caller { registration, .. }) = caller else {
        return connection.describe(name.to_string());
    };
    let (client, user) = (registration.client(), registration.client().principal.name());
    registration.set_session(connection.id().0);
    connection.describe(match client.principal {
        Principal::Root => format!("{name} at {}", client.addr),
        _ => format!("{name} ({user}) at {}", client.addr),
    });
    connection.set_user(user.clone());
    if !client.principal.meets(Need::Operator) {
        connection.restrict_to(user);
    }
}

/// Tells delivery that the session has ended. `may_be_alive` says that a lost connection may only mean
/// a lost relay or a stall of this node, so that its client will return and claim its leases.
async fn leave(connection: Connection, end: &End, may_be_alive: bool) {
    if may_return(end, may_be_alive) {
        connection.await_claims().await;
    }
    let departure = match end {
        // The server is the cause, so the open deliveries do not count as failed attempts.
        End::Closed(reason) if matches!(reason.code, Code::ShuttingDown | Code::Overloaded) => {
            Departure::Returned
        }
        _ => Departure::Lost,
    };
    connection.leave(departure).await;
}

/// Whether the client of a session that has ended in this way may come back and claim its leases.
fn may_return(end: &End, may_be_alive: bool) -> bool {
    match end {
        // An operator closes a connection to free its events.
        End::Closed(reason) if reason.cause() == Some(&Cause::ClosedByOperator) => false,
        // A client whose token has ended returns with its next one.
        End::Closed(reason) => {
            ends_session(reason.code)
                || matches!(reason.code, Code::Unauthorized | Code::Overloaded)
        }
        End::PeerGone => may_be_alive,
        End::Broken(_) | End::Stalled => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::access::unknown_user;

    #[test]
    fn leases_wait_for_a_client_whose_token_has_ended_or_whose_node_is_overloaded() {
        assert!(may_return(&End::Closed(unknown_user()), false));
        assert!(may_return(&End::Closed(Rejection::new(Code::Overloaded, "no memory")), false));
        assert!(!may_return(&End::Closed(Cause::ClosedByOperator.rejection()), true));
        assert!(!may_return(&End::Closed(Rejection::new(Code::NotAllowed, "no right")), true));
    }
}
