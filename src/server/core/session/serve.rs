//! Runs a [`Session`] over a connection, as one task per client.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

use super::authz::Caller;
use super::liveness::Liveness;
use super::moves::AttachedProxies;
use super::protocol::{Effect, Pending, Session, SessionParams, Step, ends_session, goodbye};
use super::refusals::Refusals;
use super::subscriber_limit::SubscriberCount;
use super::supplier_filter::Failure;
use super::suppliers::Suppliers;
use super::transactions::{self, Admitted};
use super::view::{
    ChannelView, ConsumerLimitView, ProxyView, SupplierFilterView, SupplierLimitView, View,
};
use super::writer::Writer;
use crate::core::access::{Need, Principal};
use crate::core::delivery::{Cluster, Connection, Handle, Outbox, SessionKind};
use crate::core::dispatch::Departure;
use crate::core::intake::SourceId;
use crate::core::machine::Reply;
use crate::support::env::{Runtime, Watch};
use crate::transport::{Frame, FrameError, FrameReader, FrameWriter};
use crate::types::{
    ChannelId, ClusterId, Code, LaneId, LaneQos, MemberCluster, Name, ProxyId, Rejection, Seq,
    Tenure, Timestamp, TokenDigest, limits,
};
use crate::wire::admin::ConnectionReport;
use crate::wire::{ClientMessage, Hello, OpenLane, Pong, RECORDED_LEASES_SINCE, Service, Transact};

/// Frames taken from the read buffer before their effects are carried out.
const BURST_FRAMES: usize = 64;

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
    /// The client stopped reading for too long, its outbox overflowed, or it is a bridge that has
    /// fallen silent.
    Stalled,
    /// The server ended the session and sent the reason.
    Closed(Rejection),
}

/// Serves a client whose handshake was `hello`, until either side ends the session.
pub async fn serve<R, W, C, E>(
    reader: FrameReader<R>,
    frames: FrameWriter<W>,
    hello: &Hello,
    options: Options<C, E>,
) -> End
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
    C: Cluster,
    E: Runtime,
{
    serve_as(reader, frames, hello, None, options).await
}

/// Like [`serve()`], for an authenticated client. Without `caller` a token in the hello is taken for a
/// member cluster's.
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
    let (version, member) = (hello.version(), hello.member.filter(|_| !is_user));
    let params = SessionParams { version, home, event_bytes_max, member };
    let outbox = Outbox::default();
    let connection = delivery.connect(outbox.clone());
    introduce(&connection, hello, caller.as_ref());
    let (proxies, caller) = (AttachedProxies::default(), caller.map(Arc::new));
    let mut writer = Writer {
        frames,
        outbox: outbox.clone(),
        cluster: cluster.clone(),
        delivery: delivery.clone(),
        session: connection.id(),
        version,
        env: env.clone(),
        caller: caller.clone(),
        proxies: proxies.clone(),
        unreadable: BTreeSet::new(),
    };
    let mut write = pin!(writer.run());
    let mut is_client_gone = hello.service != Service::RelayData;
    let end = match cluster.tenure() {
        Some(tenure) => {
            let mut session =
                Session::new(connection.id(), tenure, params, (suppliers, audience, refusals));
            (session.proxies, session.caller) = (proxies, caller);
            let (replies_in, replies) = mpsc::unbounded_channel();
            let mut read_loop = ReadLoop {
                session,
                reader,
                outbox: outbox.clone(),
                cluster,
                delivery,
                env: env.clone(),
                replies_in,
                replies,
                liveness: Liveness::new(version),
            };
            let end = tokio::select! { biased;
                end = &mut write => end,
                end = read_loop.run(tenure, shutdown) => end,
            };
            is_client_gone |= read_loop.session.has_hung_up;
            end
        }
        None => End::Closed(cluster.not_serving()),
    };
    if let End::Closed(reason) = &end {
        outbox.send(goodbye(reason.clone()));
        outbox.finish();
        let patience = env.sleep(Duration::from_millis(limits::SESSION_FAREWELL_MS));
        tokio::select! { biased; _ = write => {}, () = patience => {} }
    }
    let may_return = match &end {
        // An operator closes a connection to free its events.
        End::Closed(reason) if reason.message == ConnectionReport::CLOSED_BY_OPERATOR => false,
        End::Closed(reason) => ends_session(reason.code),
        // Otherwise the node that relayed the client has gone.
        End::PeerGone => !is_client_gone && version >= RECORDED_LEASES_SINCE,
        End::Broken(_) | End::Stalled => false,
    };
    if may_return {
        connection.await_claims().await;
    }
    let departure = match &end {
        // The server is stopping, so the open deliveries do not count as failed attempts.
        End::Closed(reason) if reason.code == Code::ShuttingDown => Departure::Returned,
        _ => Departure::Lost,
    };
    connection.leave(departure).await;
    end
}

/// Tells delivery who the client is.
fn introduce(connection: &Connection, hello: &Hello, caller: Option<&Caller>) {
    connection.set_kind(match caller.map(|caller| &*caller.registration.client().adapter) {
        Some("local") => SessionKind::Internal,
        _ if hello.version() >= RECORDED_LEASES_SINCE => SessionKind::Claiming,
        _ => SessionKind::Older,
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

/// The half of a session that reads client frames and the replies to its proposals.
struct ReadLoop<R, C, E> {
    session: Session,
    reader: FrameReader<R>,
    outbox: Outbox,
    cluster: C,
    delivery: Handle,
    env: E,
    replies_in: mpsc::UnboundedSender<Answer>,
    /// Bounded by what the session has in flight.
    replies: mpsc::UnboundedReceiver<Answer>,
    liveness: Liveness,
}

type Answer = (Pending, Result<Reply, Rejection>);

impl<R: AsyncRead + Unpin, C: Cluster, E: Runtime> ReadLoop<R, C, E> {
    async fn run(&mut self, tenure: Tenure, mut shutdown: Watch<bool>) -> End {
        let cluster = self.cluster.clone();
        let mut stopping = pin!(shutdown.wait_for(|stop| *stop));
        let mut tenure_over = pin!(cluster.tenure_after(Some(tenure)));
        // The client may have had acks confirmed by a newer leader. A deposed leader that has not
        // noticed yet would deliver those events again.
        let confirmed = tokio::select! { biased;
            _ = &mut tenure_over => Err(cluster.not_serving()),
            confirmed = cluster.confirm() => confirmed,
        };
        if let Err(rejection) = confirmed {
            return End::Closed(rejection);
        }
        let caller = self.session.caller.clone();
        let closed = OptionFuture::from(caller.as_ref().map(|caller| caller.registration.closed()));
        let mut closed = pin!(closed.fuse());
        let mut evaluation = None;
        loop {
            let poll_pause = self.poll_sources();
            evaluation = evaluation.or_else(|| self.start_evaluation());
            self.tell_members(false);
            if let Some(end) = self.carry_out().await {
                self.tell_members(true);
                return end;
            }
            let may_read = self.may_read();
            if !may_read {
                self.liveness.heard();
            }
            let check_pause =
                self.session.is_bridge.then(|| self.liveness.pause(self.env.monotonic()));
            let pause = poll_pause.into_iter().chain(check_pause).min();
            tokio::select! { biased;
                stop = &mut stopping => {
                    // A dropped sender also means shutdown.
                    let _ = stop;
                    self.session.close(shutting_down());
                }
                _ = &mut tenure_over => self.session.close(self.cluster.not_serving()),
                Some(reason) = &mut closed => self.session.close(reason),
                reply = self.replies.recv() => self.handle_replies(reply),
                Some(result) = OptionFuture::from(evaluation.as_mut()) => {
                    evaluation = None;
                    match result {
                        Some(failure) => self.session.on_evaluated(failure),
                        None => self.session.close(evaluation_aborted()),
                    }
                }
                frame = self.reader.read_some(), if may_read => match frame {
                    Ok(Some(Some(frame))) => {
                        self.liveness.heard();
                        self.handle_frames(frame);
                    }
                    Ok(Some(None)) => if self.liveness.receives(self.env.monotonic()) {
                        self.outbox.send(Pong::RECEIVING);
                    },
                    Ok(None) | Err(FrameError::Io(_)) => return End::PeerGone,
                    Err(FrameError::Truncated { .. }) => {
                        // A relay's `Hangup` is lost in the frame that its client did not finish.
                        self.session.has_hung_up = true;
                        return End::PeerGone;
                    }
                    Err(error) => self.session.close(bad_frame(&error)),
                },
                () = self.outbox.emptied(), if !may_read => {}
                () = self.env.sleep(pause.unwrap_or_default()), if pause.is_some() => {
                    if self.must_yield().await {
                        return End::Stalled;
                    }
                }
            }
        }
    }

    /// Whether the client is a bridge that has fallen silent while another waits for its proxies. Its
    /// leader hangs, or a balancer keeps a dead connection open. A copy of its cluster takes nothing
    /// this way from a bridge that works.
    async fn must_yield(&mut self) -> bool {
        if !self.session.is_bridge || !self.liveness.is_silent(self.env.monotonic()) {
            return false;
        }
        let stats = self.delivery.proxy_stats(self.session.proxies.of_bridges()).await;
        stats.iter().any(|proxy| !proxy.standby.is_empty())
    }

    fn tell_members(&mut self, ends: bool) {
        if let Some(watch) = &mut self.session.member_watch
            && let Some(news) = watch.news(&self.cluster, self.env.monotonic(), ends)
        {
            self.outbox.send(news);
        }
    }

    /// Starts to evaluate the next publish that must pass a filter, if there is one.
    fn start_evaluation(&mut self) -> Option<BoxFuture<'static, Option<Option<Failure>>>> {
        let view = LazyView { cluster: &self.cluster, delivery: &self.delivery };
        let job = self.session.next_evaluation(&view)?;
        let env = self.env.clone();
        Some(async move { env.blocking(|| job.run()).await }.boxed())
    }

    /// Polls the sources that are due, and returns the time until the next one is.
    fn poll_sources(&mut self) -> Option<Duration> {
        self.session.next_poll()?;
        let now = self.env.monotonic();
        if self.may_read() {
            let view = LazyView { cluster: &self.cluster, delivery: &self.delivery };
            self.session.poll_sources(now, &view);
        }
        let retry = Duration::from_millis(limits::POLL_RETRY_MS);
        let pause = |at: Duration| if at > now { at - now } else { retry };
        self.session.next_poll().map(pause)
    }

    /// Whether the session's limits allow reading more from the client.
    fn may_read(&self) -> bool {
        self.session.publish_bytes() < limits::SESSION_PUBLISH_BYTES_MAX
            && self.session.requests() < limits::SESSION_FRAMES_MAX / 2
            && !self.outbox.is_crowded()
    }

    fn handle_replies(&mut self, first: Option<Answer>) {
        let view = LazyView { cluster: &self.cluster, delivery: &self.delivery };
        let mut next = first;
        while let Some((pending, outcome)) = next {
            self.session.on_reply(pending, outcome, &view);
            next = self.replies.try_recv().ok();
        }
    }

    /// Handles a frame, and the frames already buffered behind it.
    fn handle_frames(&mut self, first: Frame) {
        for consumer in self.outbox.take_closed() {
            self.session.on_consumer_closed(consumer);
        }
        self.handle_frame(first);
        for _ in 1..BURST_FRAMES {
            if !self.may_read() {
                return;
            }
            match self.reader.buffered() {
                Ok(Some(frame)) => self.handle_frame(frame),
                Ok(None) => return,
                Err(error) => return self.session.close(bad_frame(&error)),
            }
        }
    }

    fn handle_frame(&mut self, frame: Frame) {
        let view = LazyView { cluster: &self.cluster, delivery: &self.delivery };
        match ClientMessage::decode(frame.kind, frame.body) {
            Ok(message) => self.session.on_message(message, &view),
            Err(error) => self.session.close(error.into()),
        }
    }

    /// Answers a transaction, or passes it to delivery. The session reads nothing while a supplier filter
    /// is evaluated for it, which keeps transactions in order.
    async fn transact(&mut self, message: &Transact, principal: &Principal) {
        self.outbox.expect_confirmation();
        let params = self.session.params;
        let admitted = transactions::validate(message, params).and_then(|events| {
            self.cluster.read(|machine| {
                transactions::admit(machine, principal, message, events, params.home)
            })
        });
        let (transact, filters) = match admitted {
            Ok(Admitted::New(transact, filters)) => (transact, filters),
            Ok(Admitted::Repeat(first)) => {
                return self.outbox.answer_transaction(message.request, Ok(first));
            }
            Err(refused) => return self.outbox.answer_transaction(message.request, Err(refused)),
        };
        if !filters.is_empty() {
            let checked = self.env.blocking(|| filters.check()).await;
            if let Err(refused) = checked.unwrap_or_else(|| Err(evaluation_aborted().into())) {
                return self.outbox.answer_transaction(message.request, Err(refused));
            }
        }
        if !transact.publishes.is_empty() {
            self.session.suppliers.publish();
        }
        self.delivery.transact(self.session.id(), message.request, transact).await;
    }

    async fn carry_out(&mut self) -> Option<End> {
        for step in self.session.take_steps() {
            let effect = match step {
                Step::Effect(effect) => effect,
                Step::Transact(message, principal) => {
                    self.transact(&message, &principal).await;
                    continue;
                }
                Step::Ask(request) => {
                    if request.is_confirmed() {
                        self.outbox.expect_confirmation();
                    }
                    self.delivery.ask_about_leases(self.session.id(), request).await;
                    continue;
                }
            };
            match effect {
                Effect::Propose { command, pending } => {
                    let replies = self.replies_in.clone();
                    let done = move |outcome| {
                        // The session may have ended meanwhile.
                        let _ = replies.send((pending, outcome));
                    };
                    let source = SourceId::Session(self.session.id().0).into();
                    self.cluster.submit(source, command, Box::new(done));
                }
                Effect::Ask(request) => {
                    if request.is_confirmed() {
                        self.outbox.expect_confirmation();
                    }
                    self.delivery.ask(request).await;
                }
                Effect::Send(message) => self.outbox.send(message),
                Effect::Close(reason) => return Some(End::Closed(reason)),
            }
        }
        self.outbox.overflowed().then_some(End::Stalled)
    }
}

fn shutting_down() -> Rejection {
    Rejection::new(Code::ShuttingDown, "the node is stopping").hint("use another node")
}

fn evaluation_aborted() -> Rejection {
    Rejection::new(Code::Overloaded, "the evaluation of a supplier admin's filter was aborted")
        .hint("connect again and resend")
}

fn bad_frame(error: &FrameError) -> Rejection {
    Rejection::new(Code::BadRequest, error.to_string())
}

/// A [`View`] that locks the machine only when queried; most messages do not need it.
struct LazyView<'a, C> {
    cluster: &'a C,
    delivery: &'a Handle,
}

impl<C: Cluster> View for LazyView<'_, C> {
    fn channel(&self, name: &Name) -> Option<ChannelView> {
        self.cluster.read(|machine| View::channel(machine, name))
    }

    fn first_seq(&self, channel: ChannelId) -> Seq {
        self.cluster.read_pair(|machines| View::first_seq(machines.of(channel), channel))
    }

    fn next_seq(&self, channel: ChannelId) -> Seq {
        self.cluster.read_pair(|machines| View::next_seq(machines.of(channel), channel))
    }

    fn now(&self) -> Timestamp {
        self.cluster.now()
    }

    fn wall(&self) -> Timestamp {
        self.cluster.wall()
    }

    fn retained_from(&self, channel: ChannelId, from: Seq) -> Seq {
        self.cluster.read_pair(|machines| View::retained_from(machines.of(channel), channel, from))
    }

    fn retained_since(&self, channel: ChannelId, ms: u64) -> Seq {
        self.cluster.read_pair(|machines| View::retained_since(machines.of(channel), channel, ms))
    }

    fn proxy(&self, channel: ChannelId, name: &Name) -> Option<ProxyView> {
        self.cluster.read(|machine| View::proxy(machine, channel, name))
    }

    fn proxy_filter(&self, channel: ChannelId, name: &Name) -> Option<String> {
        self.cluster.read(|machine| View::proxy_filter(machine, channel, name))
    }

    fn place_of(&self, proxy: ProxyId) -> Option<(Name, Name)> {
        self.cluster.read(|machine| View::place_of(machine, proxy))
    }

    fn member_cluster(&self, token: &TokenDigest) -> Option<Arc<MemberCluster>> {
        let now = self.cluster.now();
        self.cluster.read(|machine| machine.member_by_token(token, now).cloned())
    }

    fn may_relay(&self, member: &Name) -> bool {
        self.cluster.read(|machine| View::may_relay(machine, member))
    }

    fn principal(&self, token: &TokenDigest) -> Option<Principal> {
        let now = self.cluster.now();
        self.cluster.read(|machine| Principal::of_token(machine, token, now))
    }

    fn channel_name(&self, channel: ChannelId) -> Option<Name> {
        self.cluster.read(|machine| View::channel_name(machine, channel))
    }

    fn proxy_name(&self, proxy: ProxyId) -> Option<Name> {
        self.cluster.read(|machine| View::proxy_name(machine, proxy))
    }

    fn places(&self, channel: ChannelId) -> Option<ConsumerLimitView> {
        self.cluster.read(|machine| View::places(machine, channel))
    }

    fn seating(&self, open: &OpenLane) -> Option<SupplierLimitView> {
        self.cluster.read(|machine| View::seating(machine, open))
    }

    fn supply(&self, lane: LaneId) -> Result<LaneQos, Rejection> {
        let supply =
            self.cluster.read_pair(|machines| View::supply(machines.of_lane(lane), lane))?;
        match self.cluster.is_congested() {
            true => Err(Rejection::new(Code::Overloaded, "the proposal queue is congested")),
            false => Ok(supply),
        }
    }

    fn common_version(&self) -> u16 {
        self.cluster.common_version()
    }

    fn has_interest(&self, channel: ChannelId) -> bool {
        self.delivery.has_subscribers(channel)
            || self.cluster.read(|machine| View::has_interest(machine, channel))
    }

    fn check_version(&self, since: u16, feature: &str) -> Result<(), Rejection> {
        self.cluster.check_version(since, feature)
    }

    fn first_proxy_id(&self, channel: ChannelId, name: &Name) -> Option<ProxyId> {
        self.cluster.read(|machine| View::first_proxy_id(machine, channel, name))
    }

    fn moved_to(&self, former: ProxyId) -> Option<ProxyId> {
        self.cluster.read(|machine| View::moved_to(machine, former))
    }

    fn supplier_filter(&self, lane: LaneId) -> Option<SupplierFilterView> {
        self.cluster.read_pair(|machines| View::supplier_filter(machines.of_lane(lane), lane))
    }
}
