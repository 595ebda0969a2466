//! The session's protocol state, without I/O: client messages in, effects out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::authz::Caller;
use super::consumers::Consumer;
use super::lane::Lane;
use super::member_watch::MemberWatch;
use super::moves::AttachedProxies;
use super::refusals::Refusals;
use super::sources::Source;
use super::subscriber_limit::SubscriberCount;
use super::supplier_filter::FilterQueue;
use super::supplier_limit::SupplierKey;
use super::suppliers::Suppliers;
use super::view::View;
use crate::core::access::{Need, Principal};
use crate::core::delivery::{Request, SessionId};
use crate::core::machine::{Command, Reply};
use crate::types::{
    ChannelId, ClusterId, Code, LaneId, MemberCluster, Name, Rejection, Tenure, TokenDigest,
    advice, limits,
};
use crate::wire::{Attach, ClientMessage, Failed, Goodbye, Pong, ServerMessage, TransactIf};

/// The parameters that the handshake fixes for a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionParams {
    /// The cluster of this node.
    pub home: ClusterId,
    /// Largest event taken, in bytes.
    pub event_bytes_max: usize,
    /// The token digest, if the client is a member cluster.
    pub member: Option<TokenDigest>,
}

/// The protocol state of one client connection.
#[derive(Debug)]
pub struct Session {
    pub(super) id: SessionId,
    pub(super) tenure: Tenure,
    pub(super) params: SessionParams,
    pub(super) lanes: BTreeMap<LaneId, Lane>,
    /// Lanes that may have answers to hand out.
    pub(super) answered: BTreeSet<LaneId>,
    pub(super) filter_queue: FilterQueue,
    /// Lanes that are polled.
    pub(super) sources: BTreeMap<LaneId, Source>,
    pub(super) suppliers: Suppliers,
    pub(super) subscribers: SubscriberCount,
    pub(super) refusals: Refusals,
    /// Who the client is. Without it the client is root, or the member cluster of `params`.
    pub(super) caller: Option<Arc<Caller>>,
    /// The client's member cluster record, as of its first message.
    pub(super) member_at_start: Option<Arc<MemberCluster>>,
    /// Whether a lane was opened with only the right `append`. Other publishers are spared its check.
    pub(super) has_appended: bool,
    pub(super) consumers: BTreeMap<u32, Consumer>,
    pub(super) proxies: AttachedProxies,
    /// Bytes of publishes that wait for their answer.
    pub(super) publish_bytes: usize,
    /// The number of proposals in flight, other than publishes.
    pub(super) requests: usize,
    /// The handles of the consumers that have claimed events.
    pub(super) claims: BTreeSet<u32>,
    /// Whether the relaying node has said that the client is gone.
    pub(super) has_hung_up: bool,
    /// Whether the client has attached to the proxy of a bridge.
    pub(super) is_bridge: bool,
    /// Set once the client has asked for the members.
    pub(super) member_watch: Option<MemberWatch>,
    pub(super) effects: Vec<Effect>,
    closed: bool,
}

/// An action for the session's task. Effects must be carried out in order.
#[derive(Debug, PartialEq)]
pub enum Effect {
    /// Propose the command and hand its reply to [`Session::on_outcome`] with `pending`.
    Propose { command: Command, pending: Pending },
    /// Send a request to the delivery task.
    Ask(Request),
    /// Send these requests to the delivery task as one input.
    SettleAndPull(Vec<Request>),
    /// Check a transaction, and pass it to delivery.
    Transact(Box<TransactIf>, Principal),
    /// Send a message to the client.
    Send(ServerMessage),
    /// Send the reason to the client and end the session. No effect follows.
    Close(Rejection),
}

/// Identifies the request that a proposed command belongs to.
#[derive(Debug, Clone, PartialEq)]
pub enum Pending {
    OpenLane {
        request: u32,
        seat: SupplierKey,
        best_effort: bool,
    },
    Publish {
        lane: LaneId,
        epoch: u32,
        ticket: u64,
        bytes: usize,
    },
    Skip {
        request: u32,
    },
    /// Binds a member to its cluster id, or creates its admin. The reply is ignored; a failure
    /// shows in the client's next request.
    Bind,
    Attach {
        attach: Box<Attach>,
        channel: ChannelId,
    },
}

impl Session {
    /// Creates a session in `tenure`. The node-wide registries in the last argument track its
    /// lanes, its subscribers and its refusals.
    pub fn new(
        id: SessionId,
        tenure: Tenure,
        params: SessionParams,
        (suppliers, subscribers, refusals): (Suppliers, SubscriberCount, Refusals),
    ) -> Session {
        Session {
            id,
            tenure,
            params,
            lanes: BTreeMap::new(),
            answered: BTreeSet::new(),
            filter_queue: FilterQueue::default(),
            sources: BTreeMap::new(),
            suppliers,
            subscribers,
            refusals,
            caller: None,
            member_at_start: None,
            has_appended: false,
            consumers: BTreeMap::new(),
            proxies: AttachedProxies::default(),
            publish_bytes: 0,
            requests: 0,
            claims: BTreeSet::new(),
            has_hung_up: false,
            is_bridge: false,
            member_watch: None,
            effects: Vec::new(),
            closed: false,
        }
    }

    /// Handles a message from the client.
    pub fn on_message(&mut self, message: ClientMessage, view: &impl View) {
        let principal = match self.principal(Need::of_message(&message), view) {
            Ok(principal) => principal,
            Err(rejection) => return self.close(rejection),
        };
        if !self.authorize(&principal, &message, view) {
            return;
        }
        let member =
            if let Principal::Cluster(member) = &principal { Some(&**member) } else { None };
        match message {
            ClientMessage::OpenLane(mut open) => {
                if let Some(member) = member
                    && let Err(rejection) = self.scope_lane(member, &mut open, view)
                {
                    return self.fail(open.request, rejection);
                }
                self.open_lane(open, &principal, view);
            }
            ClientMessage::Publish(publish) => self.publish(publish, member, view),
            ClientMessage::Transact(transact) => {
                let transact = TransactIf::new(transact, Vec::new());
                self.effect(Effect::Transact(Box::new(transact), principal.clone()))
            }
            ClientMessage::TransactIf(transact) => {
                self.effect(Effect::Transact(Box::new(transact), principal.clone()))
            }
            ClientMessage::Skip(skip) => self.skip(skip),
            ClientMessage::CloseLane(close) => self.close_lane(close),
            ClientMessage::Serve(serve) => self.serve_source(serve),
            ClientMessage::Polled(polled) => self.polled(polled),
            ClientMessage::Attach(mut attach) => {
                match &principal {
                    Principal::Cluster(member) => self.scope_attach(member, &mut attach, view),
                    // So that no other user can pass for this consumer.
                    Principal::User(user) => attach.client = user.scoped_client(attach.client),
                    Principal::Root | Principal::Node => {}
                }
                self.attach(attach, view);
            }
            ClientMessage::Credit(credit) => self.credit(credit),
            ClientMessage::SettleReported(reported) => self.settle(reported),
            ClientMessage::Detach(detach) => self.detach(detach.consumer),
            ClientMessage::Claim(mut claim) => {
                if let Principal::User(user) = &principal {
                    claim.identity.client = user.scoped_client(claim.identity.client);
                }
                self.claim(claim);
            }
            ClientMessage::PullNamed(pull) => self.pull(pull, &principal),
            ClientMessage::SettleAndPull(both) => self.settle_and_pull(both, view),
            ClientMessage::Hangup(_) => self.has_hung_up = true,
            ClientMessage::WatchMembers(_) => {
                self.member_watch.get_or_insert_default();
            }
            ClientMessage::Ping(ping) => self.send(Pong { nonce: ping.nonce }),
        }
    }

    /// Handles the outcome of a proposed command.
    pub fn on_outcome(
        &mut self,
        pending: Pending,
        outcome: Result<Reply, Rejection>,
        view: &impl View,
    ) {
        let reply = match outcome {
            Ok(Reply::Rejected(rejection)) => Err(rejection),
            other => other,
        };
        self.release(&pending);
        if let Err(rejection) = &reply
            && ends_session(rejection.code)
        {
            return self.close(rejection.clone());
        }
        match pending {
            Pending::OpenLane { request, seat, best_effort } => {
                self.lane_opened(request, (seat, best_effort), reply, view);
            }
            Pending::Publish { lane, epoch, ticket, .. } => {
                self.published(lane, epoch, ticket, reply);
            }
            Pending::Skip { request } => self.skipped(request, reply),
            Pending::Bind => {}
            Pending::Attach { attach, channel } => {
                self.proxy_ready(*attach, channel, reply, view);
            }
        }
    }

    /// Delivery ended a consumer; the client has been or will be told.
    pub fn on_consumer_closed(&mut self, consumer: u32) {
        self.consumers.remove(&consumer);
    }

    /// Ends the session after the answers that are ready.
    pub fn close(&mut self, reason: Rejection) {
        if !self.closed {
            self.collect_answers();
            self.closed = true;
            self.effects.push(Effect::Close(reason));
        }
    }

    /// Takes the effects since the last call. The pending answers of each lane are merged.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        self.collect_answers();
        std::mem::take(&mut self.effects)
    }

    /// Bytes of publishes in flight.
    pub fn publish_bytes(&self) -> usize {
        self.publish_bytes
    }

    /// The number of proposals in flight, other than publishes.
    pub fn requests(&self) -> usize {
        self.requests
    }

    /// Which session this is.
    pub fn id(&self) -> SessionId {
        self.id
    }

    fn release(&mut self, pending: &Pending) {
        match pending {
            Pending::Publish { bytes, .. } => self.publish_bytes -= bytes,
            _ => self.requests -= 1,
        }
    }

    pub(super) fn effect(&mut self, effect: Effect) {
        if !self.closed {
            self.effects.push(effect);
        }
    }

    pub(super) fn propose(&mut self, command: Command, pending: Pending) {
        if self.closed {
            return;
        }
        match &pending {
            Pending::Publish { bytes, .. } => self.publish_bytes += bytes,
            _ => self.requests += 1,
        }
        self.effect(Effect::Propose { command, pending });
    }

    pub(super) fn send(&mut self, message: impl Into<ServerMessage>) {
        self.effect(Effect::Send(message.into()));
    }

    pub(super) fn fail(&mut self, request: u32, rejection: Rejection) {
        self.send(Failed { request, rejection });
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.suppliers.left(self.id, self.lanes.keys());
    }
}

/// The final message of a session.
pub(super) fn goodbye(reason: Rejection) -> ServerMessage {
    Goodbye { reason }.into()
}

/// Whether the client must resume elsewhere after this error: the outcome is unknown, or this node
/// can commit nothing more. A full disk does not end the session, so its consumers continue.
pub(super) fn ends_session(code: Code) -> bool {
    matches!(code, Code::NoLeader | Code::TenureLost | Code::ShuttingDown | Code::Quarantined)
}

/// The rejection for a reply that does not match its command, which is a server bug.
pub(super) fn unexpected(reply: &Reply) -> Rejection {
    Rejection::new(Code::BadRequest, format!("the command had an unexpected reply: {reply:?}"))
        .hint("this is a fault of the server; please report it")
}

pub(super) fn unknown_channel(name: &Name) -> Rejection {
    if name.is_system() {
        return crate::core::machine::no_system_channel();
    }
    Rejection::new(Code::UnknownChannel, format!("there is no channel '{name}'")).hint(
        match name.as_str().ends_with(limits::DEAD_LETTER_SUFFIX) {
            true => "it is created with the first dead letter".to_string(),
            false => {
                format!("create it with {}, or check the spelling", advice!(channel_create, name))
            }
        },
    )
}
