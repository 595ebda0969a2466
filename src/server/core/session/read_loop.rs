//! Feeds a [`Session`] with frames and replies, and carries out its effects.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use tokio::io::AsyncRead;
use tokio::sync::{Semaphore, mpsc};

use super::End;
use super::expect::{self, Expected};
use super::lazy_view::LazyView;
use super::liveness::{BRIDGE_SILENCE_MS, Liveness};
use super::protocol::{Effect, Pending, Session};
use super::supplier_filter::Failure;
use super::transactions::{self, Admitted};
use crate::core::access::Principal;
use crate::core::delivery::{Cluster, Handle, NewFilter, Outbox};
use crate::core::intake::SourceId;
use crate::core::machine::Reply;
use crate::support::env::{Runtime, Watch};
use crate::transport::{Frame, FrameError, FrameReader};
use crate::types::{ChannelId, Code, Rejection, Seq, Tenure, limits};
use crate::wire::{AttachTarget, ClientMessage, Payload, Pong, Publish, Transact, TransactIf};

/// Frames taken from the read buffer before their effects are carried out.
const BURST_FRAMES: usize = 64;
/// A larger message without events waits for room in the queue of delivery before it is decoded, because
/// its lists can take thirty times their bytes.
const SMALL_MESSAGE_BYTES_MAX: usize = 512;

/// The half of a session that reads client frames and the replies to its proposals.
pub(super) struct ReadLoop<R, C, E> {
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
    /// Whether the client is outside this node. Only then is its silence reported.
    is_remote: bool,
    /// Whether delivery was last told that the client is silent.
    is_silent: bool,
    /// An attach whose start lies in a sealed page, with that page. No later frame is read before it.
    awaiting_page: Option<(ClientMessage, ChannelId, Seq)>,
    /// A large message that is not decoded yet. No later frame is read before it.
    awaiting_room: Option<Frame>,
    /// The bytes that further transactions may have while their versions are looked up.
    expecting_room: Arc<Semaphore>,
}

type Answer = (Pending, Result<Reply, Rejection>);

impl<R: AsyncRead + Unpin, C: Cluster, E: Runtime> ReadLoop<R, C, E> {
    pub fn new(
        session: Session,
        reader: FrameReader<R>,
        outbox: Outbox,
        cluster: C,
        delivery: Handle,
        env: E,
    ) -> Self {
        let (replies_in, replies) = mpsc::unbounded_channel();
        let is_remote =
            session.caller.as_ref().is_none_or(|caller| caller.registration.client().is_remote());
        ReadLoop {
            session,
            reader,
            outbox,
            cluster,
            delivery,
            env,
            replies_in,
            replies,
            liveness: Liveness::default(),
            is_remote,
            is_silent: false,
            awaiting_page: None,
            awaiting_room: None,
            expecting_room: Arc::new(Semaphore::new(limits::SESSION_PUBLISH_BYTES_MAX)),
        }
    }

    /// Whether the client itself is known to have ended the connection, and not its relay.
    pub fn has_hung_up(&self) -> bool {
        self.session.has_hung_up
    }

    /// Whether this node has just stood still for so long that a consumer may have hung up for that reason.
    pub fn has_stalled(&mut self) -> bool {
        self.liveness.has_stalled(self.env.monotonic())
    }

    /// Runs until the session, the tenure or the node ends.
    pub async fn run(&mut self, tenure: Tenure, mut shutdown: Watch<bool>) -> End {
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
        let mut room = None;
        loop {
            self.report_silence();
            let poll_pause = self.poll_sources();
            evaluation = evaluation.or_else(|| self.start_evaluation());
            self.tell_members(false);
            if let Some(end) = self.carry_out().await {
                self.tell_members(true);
                return end;
            }
            if let Some((message, channel, seq)) = self.awaiting_page.take() {
                // Without the records, the subscriber begins at the page, and is told that it has missed it.
                let _ = cluster.load_page(channel, seq).await;
                let view = LazyView { cluster: &self.cluster, delivery: &self.delivery };
                self.session.on_message(message, &view);
                continue;
            }
            if let Some(room) = room.take() {
                self.delivery.release(room).await;
            }
            if let Some(frame) = self.awaiting_room.take() {
                room = self.delivery.room_for(frame.body.len()).await;
                self.decode(frame);
                continue;
            }
            let may_read = self.may_read();
            if !may_read {
                self.liveness.heard();
            }
            let may_hold = self.is_remote && !self.is_silent && !self.session.proxies.is_empty();
            let now = self.env.monotonic();
            self.liveness.waits(now, may_hold);
            let check_pause = (self.session.is_bridge || may_hold || self.reader.has_room_taken())
                .then(|| self.liveness.pause(now));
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
                    if self.liveness.check(self.env.monotonic()) && self.must_yield().await {
                        return End::Stalled;
                    }
                }
            }
        }
    }

    /// Tells delivery when the client falls silent or is heard again. Otherwise a client whose host or
    /// relay is gone would hold an exclusive proxy until its connection times out.
    fn report_silence(&mut self) {
        let is_silent = self.is_remote && self.liveness.is_silent_for(limits::HOLDER_RETURN_MS);
        if std::mem::replace(&mut self.is_silent, is_silent) != is_silent {
            self.delivery.set_silent(self.session.id, is_silent);
        }
    }

    /// Whether the client is a bridge that has fallen silent while another waits for its proxies. Its
    /// leader hangs, or a balancer keeps a dead connection open. A copy of its cluster takes nothing
    /// this way from a bridge that works.
    ///
    /// A client that has stopped inside a large frame yields too, because others need that memory.
    async fn must_yield(&mut self) -> bool {
        if self.reader.has_room_taken() && self.liveness.is_silent_for(limits::SESSION_STALL_MS) {
            return true;
        }
        if !self.session.is_bridge || !self.liveness.is_silent_for(BRIDGE_SILENCE_MS) {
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
            self.session.on_outcome(pending, outcome, &view);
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
            let waits = self.awaiting_page.is_some() || self.awaiting_room.is_some();
            if !self.may_read() || self.session.ends_burst() || waits {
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
        let has_events = [Publish::KIND, Transact::KIND, TransactIf::KIND].contains(&frame.kind);
        if has_events || frame.body.len() <= SMALL_MESSAGE_BYTES_MAX {
            self.decode(frame);
        } else {
            self.awaiting_room = Some(frame);
        }
    }

    fn decode(&mut self, frame: Frame) {
        let view = LazyView { cluster: &self.cluster, delivery: &self.delivery };
        match ClientMessage::decode(frame.kind, frame.body) {
            Ok(message) => match self.page_of_start(&message) {
                Some((channel, seq)) => self.awaiting_page = Some((message, channel, seq)),
                None => self.session.on_message(message, &view),
            },
            Err(error) => self.session.close(error.into()),
        }
    }

    /// The sealed page within which a new plain subscriber's start time lies.
    fn page_of_start(&self, message: &ClientMessage) -> Option<(ChannelId, Seq)> {
        let ClientMessage::Attach(attach) = message else { return None };
        let AttachTarget::Volatile { start, resume_after: None, .. } = attach.target else {
            return None;
        };
        self.cluster.read(|machine| {
            let channel = machine.channel_by_name(&attach.channel)?;
            Some((channel.id(), channel.page_of_start(machine.calendar().log_start(start))?))
        })
    }

    /// Answers a transaction, or passes it to delivery. The session reads nothing while a supplier filter
    /// is evaluated for it, which keeps transactions in order. Others may overtake one with expected versions.
    async fn transact(&mut self, whole: &TransactIf, principal: &Principal) {
        self.outbox.expect_confirmation();
        let message = &whole.transact;
        let params = self.session.params;
        let mut expected = Vec::new();
        let mut bytes = 0;
        let admitted = transactions::validate(message, params).and_then(|events| {
            expected = Expected::of(&whole.versions, &events)?;
            bytes = events.iter().map(|event| event.len()).sum();
            self.cluster
                .read(|machine| transactions::admit(machine, principal, whole, events, params.home))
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
        let (session, request) = (self.session.id(), message.request);
        if expected.is_empty() {
            return self.delivery.transact(session, request, transact).await;
        }
        let (cluster, delivery, outbox) =
            (self.cluster.clone(), self.delivery.clone(), self.outbox.clone());
        // This bounds their bytes. The session also stops reading while it owes too many answers.
        let bytes = bytes.min(limits::SESSION_PUBLISH_BYTES_MAX) as u32;
        let room = self.expecting_room.clone().acquire_many_owned(bytes).await;
        self.env.spawn(async move {
            let _room = room;
            if let Some(result) =
                expect::commit(&cluster, (&delivery, session), transact, &expected).await
            {
                outbox.answer_transaction(request, result);
            }
        });
    }

    async fn carry_out(&mut self) -> Option<End> {
        for effect in self.session.take_effects() {
            match effect {
                Effect::Propose { command, pending } => {
                    let replies = self.replies_in.clone();
                    if matches!(pending, Pending::Attach { .. })
                        && let Some(filter) =
                            self.cluster.read(|machine| NewFilter::of(machine, &command).pop())
                        && let Err(refusal) = filter.check(&self.cluster, &self.env).await
                    {
                        let _ = replies.send((pending, Err(refusal)));
                        continue;
                    }
                    let creation = self.session.creation_record(&pending);
                    let done = move |outcome: Result<Reply, Rejection>| {
                        if let Some(creation) = creation
                            && matches!(outcome, Ok(Reply::ProxyReady { created: true, .. }))
                        {
                            creation.write();
                        }
                        // The session may have ended meanwhile.
                        let _ = replies.send((pending, outcome));
                    };
                    let source = SourceId::Session(self.session.id().0).into();
                    if self.session.serves_requests() {
                        self.cluster.submit_whole(source, command, Box::new(done));
                    } else {
                        self.cluster.submit(source, command, Box::new(done));
                    }
                }
                Effect::Ask(request) => {
                    if request.is_confirmed() {
                        self.outbox.expect_confirmation();
                    }
                    self.delivery.ask(request).await;
                }
                Effect::SettleAndPull(requests) => {
                    for _ in requests.iter().filter(|request| request.is_confirmed()) {
                        self.outbox.expect_confirmation();
                    }
                    self.delivery.settle_and_pull(requests).await;
                }
                Effect::Transact(message, principal) => self.transact(&message, &principal).await,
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
