//! The client's background task. It owns the socket and the timer, and drives the conversation.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use super::conversation::{Dial, Step};
use super::fallback::{Connected, Fallback};
use super::handshake::HandshakeError;
use super::shared::Shared;
use super::tls_failures::{Attempt, TlsFailures};
use super::{KnownMembers, Options, handshake};
use crate::runtime::Runtime;
use crate::transport::{ByteStream, FrameOut, Net, Reader, Writer};
use crate::types::{ClusterId, Code, Rejection};
use crate::wire::{Payload, ServerMessage, WatchMembers, Welcome};

/// The driver takes no more messages from the conversation while this many bytes await writing.
const WRITE_BYTES_TARGET: usize = 512 << 10;
/// The most frames decoded before they are passed to the conversation.
const READ_FRAMES_MAX: usize = 64;

/// A timer that is later than this shows that the client has stalled.
const TIMER_SLACK: Duration = Duration::from_millis(50);

/// Why a connection failed or ended.
enum Failure {
    Refused(Rejection),
    Lost(String),
}

/// What the attempts to connect have found so far.
struct Search<N: Net, E> {
    /// The last server that reported no leader, with its message. That explains an outage better than
    /// an unreachable server does, so it is kept until that server says otherwise.
    leaderless: Option<(usize, String)>,
    tls: TlsFailures,
    fallback: Fallback<N, E>,
}

/// Drives a conversation until it ends.
pub struct Driver<N, E> {
    pub net: N,
    pub env: E,
    pub options: Options,
    pub members: KnownMembers,
    pub shared: Arc<Shared>,
}

impl<N, E> Drop for Driver<N, E> {
    /// Without its task, the client's calls would wait for ever.
    fn drop(&mut self) {
        let reason = Rejection::new(Code::ShuttingDown, "the client's runtime has ended");
        self.shared.end_with(reason.hint("connect a client in the runtime that uses it"));
    }
}

impl<N: Net, E: Runtime> Driver<N, E> {
    /// Runs until the conversation ends.
    pub async fn run(mut self) {
        let mut timer = Timer::new(self.env.clone());
        let dialer = (self.net.clone(), self.env.clone(), self.options.clone());
        let fallback = Fallback::new(dialer, self.members.clone());
        let mut search = Search { leaderless: None, tls: TlsFailures::default(), fallback };
        loop {
            // Before the step, which starts the time limit of the handshake.
            if let Some(source) = &self.options.token_source {
                self.ticking(source.refresh(&self.env, Duration::MAX), &mut timer).await;
            }
            if self.take_next_servers() {
                search.leaderless = None;
                search.fallback.reset();
            }
            let step = self.shared.lock().conversation.step(self.shared.now());
            let connected = match step {
                Step::Dial(dial) => self.connect(dial, &mut timer, &mut search).await,
                Step::WaitUntil(until) => {
                    let pause = until.saturating_sub(self.env.monotonic());
                    // The head start of the given addresses counts from their first attempt.
                    let has_begun = search.fallback.has_begun();
                    let waited = async {
                        tokio::select! { biased;
                            () = self.env.sleep(pause) => None,
                            connected = search.fallback.next(), if has_begun => Some(connected),
                        }
                    };
                    self.ticking(waited, &mut timer).await.flatten()
                }
                // Only this task dials, so no connection can be in progress here.
                Step::Stay => {
                    self.lost(Failure::Lost("the client lost track of its connection".into()));
                    None
                }
                Step::End => return,
            };
            let Some((addr, (welcome, reader, mut writer))) = connected else { continue };
            search.leaderless = None;
            search.tls.record(Attempt::Connected, 0);
            search.fallback.reset();
            if let Some(source) = &self.options.token_source {
                source.note_admission();
            }
            if self.members.connected(&addr, &welcome) {
                // An empty message is within every limit.
                let _ = writer.feed(WatchMembers {}.encode().into());
            }
            self.apply(|c, now| c.connected(&addr, welcome, now));
            let reason = self.run_connection(welcome.cluster, reader, writer, &mut timer).await;
            self.lost(Failure::Lost(reason));
        }
    }

    /// Moves to the servers of [`Client::switch_to`](super::Client::switch_to), if any wait.
    fn take_next_servers(&mut self) -> bool {
        let mut state = self.shared.lock();
        let Some(servers) = state.next_servers.take() else { return false };
        self.options.servers.clone_from(&servers);
        self.members.reset(&servers);
        state.conversation.set_servers(servers, self.shared.now());
        self.shared.changed.notify_waiters();
        true
    }

    /// Dials a given server, unless a learned one accepts the client first. Tells the conversation of
    /// a failure.
    async fn connect(
        &self,
        dial: Dial,
        timer: &mut Timer<E>,
        Search { leaderless, tls, fallback }: &mut Search<N, E>,
    ) -> Option<Connected<N::Stream>> {
        let Some(addr) = self.options.servers.get(dial.server) else {
            self.lost(Failure::Lost("no server is known".into()));
            return None;
        };
        let either = async {
            tokio::select! { biased;
                dialled = self.dial(addr, dial) => dialled.map(|given| (addr.clone(), given)),
                connected = fallback.next() => Ok(connected),
            }
        };
        let error = match self.ticking(either, timer).await? {
            Ok(connected) => return Some(connected),
            Err(error) => error,
        };
        let tls_error = tls.record(self.judge(dial, &error), self.options.servers.len());
        // These end a client, but the address may only have passed to another cluster.
        let ends = [Code::WrongCluster, Code::Unauthorized, Code::UnknownCluster];
        if (tls_error.is_some()
            || matches!(&error, HandshakeError::Refused(refusal) if ends.contains(&refusal.code)))
            && self.members.head_start().is_some()
            && let Ok(connected) = self.ticking(fallback.round_after(Duration::ZERO), timer).await?
        {
            return Some(connected);
        }
        if let Some(error) = tls_error {
            self.apply(|conversation, _| conversation.end(error.rejection()));
            return None;
        }
        leaderless.take_if(|(server, _)| *server == dial.server);
        self.lost(match error {
            HandshakeError::Refused(rejection) => {
                if rejection.code == Code::NoLeader {
                    *leaderless = Some((dial.server, rejection.message.clone()));
                }
                Failure::Refused(self.tell_token_source(rejection))
            }
            error => {
                let cause = leaderless.as_ref().map(|(_, cause)| cause);
                Failure::Lost(match cause.or(fallback.refusal.as_ref()) {
                    Some(cause) if error.tls().is_some() => format!("{cause}, and {error}"),
                    Some(cause) => format!("{cause}, and {addr} cannot be reached"),
                    None => error.to_string(),
                })
            }
        });
        None
    }

    /// Tells a token source that its token was refused, and adds what that knows to the refusal.
    fn tell_token_source(&self, refusal: Rejection) -> Rejection {
        let source = self.options.token_source.as_ref();
        let Some(source) = source.filter(|_| refusal.code == Code::Unauthorized) else {
            return refusal;
        };
        let refusal = source.explain(refusal);
        if source.note_refusal() && self.options.logs_outages && self.shared.lock().ever_connected {
            let reason = &refusal.message;
            tracing::warn!(?reason, "the cluster refuses the token; waiting for another");
        }
        refusal
    }

    fn judge(&self, dial: Dial, error: &HandshakeError) -> Attempt {
        match error {
            HandshakeError::Refused(_) => Attempt::Undecided,
            HandshakeError::Timeout { .. } if dial.within < self.options.handshake_timeout => {
                Attempt::Undecided
            }
            error => error.tls().cloned().map_or(Attempt::Unreachable, Attempt::Tls),
        }
    }

    fn lost(&self, failure: Failure) {
        self.apply(|conversation, now| match failure {
            Failure::Refused(rejection) => conversation.refused(rejection, now),
            Failure::Lost(reason) => conversation.disconnected(reason, now),
        });
    }

    /// Applies an input to the conversation, and passes the results on to the handles.
    fn apply(&self, input: impl FnOnce(&mut super::conversation::Conversation, Duration)) {
        let mut state = self.shared.lock();
        input(&mut state.conversation, self.shared.now());
        state.notify_handles(&self.shared);
    }

    /// Connects and performs the handshake within the attempt's time limit.
    async fn dial(
        &self,
        addr: &str,
        dial: Dial,
    ) -> Result<(Welcome, Reader<N::Stream>, Writer<N::Stream>), HandshakeError> {
        let options = Options { handshake_timeout: dial.within, ..self.options.clone() };
        handshake::dial(&self.net, &self.env, addr, &options, dial.leader_only).await
    }

    /// Awaits `work` while running the conversation's timers. Returns `None` if the conversation
    /// ends or is to move to other servers.
    async fn ticking<T>(&self, work: impl Future<Output = T>, timer: &mut Timer<E>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        loop {
            let wake_at = {
                let mut state = self.shared.lock();
                state.conversation.tick(self.shared.now());
                state.notify_handles(&self.shared);
                if state.conversation.ended().is_some() || state.next_servers.is_some() {
                    return None;
                }
                state.conversation.wake_at()
            };
            tokio::select! {
                biased;
                done = &mut work => return Some(done),
                _ = self.shared.wake.notified() => {}
                _ = timer.at(wake_at) => {}
            }
        }
    }

    /// Exchanges messages until the connection must be closed, and returns the reason.
    async fn run_connection<S: ByteStream>(
        &self,
        cluster: ClusterId,
        mut reader: Reader<S>,
        mut writer: Writer<S>,
        timer: &mut Timer<E>,
    ) -> String {
        let mut held = 0;
        let mut read_until = Duration::ZERO;
        loop {
            let grown = reader.held_bytes() > std::mem::replace(&mut held, reader.held_bytes());
            let wake_at = match self.fill(&mut writer, grown, read_until) {
                Ok(wake_at) => wake_at,
                Err(reason) => return reason,
            };
            let pending = writer.pending_bytes();
            tokio::select! {
                biased;
                read = reader.read() => match read {
                    Ok(Some(frame)) => if let Err(reason) = self.receive_frames(cluster, frame, &mut reader) {
                        return reason;
                    },
                    Ok(None) => return "the server closed the connection".into(),
                    Err(error) => return error.to_string(),
                },
                flushed = writer.flush(), if pending > 0 => if let Err(error) = flushed {
                    return error.to_string();
                },
                // The socket has nothing to read, or its branch would have won.
                polled = timer.at(wake_at) => read_until = polled,
                _ = self.shared.wake.notified(), if pending < WRITE_BYTES_TARGET => {
                    // Let other ready tasks publish or settle first, so that they share the frame.
                    // A lone request is sent at once, because yielding wakes another thread.
                    let is_busy = self.shared.lock().conversation.awaits_answer();
                    if is_busy {
                        Yield::default().await;
                    }
                }
            }
        }
    }

    /// Queues the conversation's outgoing messages on the writer, and returns its next wake-up
    /// time. `receives` means that more of an incomplete frame has arrived.
    fn fill<S: ByteStream>(
        &self,
        writer: &mut Writer<S>,
        receives: bool,
        read_until: Duration,
    ) -> Result<Option<Duration>, String> {
        let _sending = self.shared.sending.lock();
        let mut state = self.shared.lock();
        let now = self.shared.now();
        if receives {
            state.conversation.receives(now);
        }
        state.conversation.tick_having_read(now, read_until);
        let ended = state.conversation.ended().map(Rejection::to_string);
        let switches = state.next_servers.as_ref().map(|_| "the client switches to other servers");
        let reason = state.conversation.should_leave().or(switches).map(str::to_string).or(ended);
        state.notify_handles(&self.shared);
        if let Some(reason) = reason {
            return Err(reason);
        }
        while writer.pending_bytes() < WRITE_BYTES_TARGET {
            let Some(message) = state.conversation.transmit(now) else { break };
            let before = writer.pending_bytes();
            writer.feed(FrameOut::from(message.encode())).map_err(|error| error.to_string())?;
            state.conversation.wrote(writer.pending_bytes() - before, now);
        }
        // Sending is news too: a touch is done once it is sent.
        state.notify_handles(&self.shared);
        Ok(state.conversation.wake_at())
    }

    /// Decodes the buffered frames without the lock, then passes them to the conversation.
    fn receive_frames<S: ByteStream>(
        &self,
        cluster: ClusterId,
        first: crate::transport::Frame,
        reader: &mut Reader<S>,
    ) -> Result<(), String> {
        let mut messages = Vec::new();
        let mut next = Some(first);
        while let Some(frame) = next {
            let message = ServerMessage::decode(frame.kind, frame.body);
            let message = message.map_err(|error| error.to_string())?;
            if let ServerMessage::MemberAddresses(members) = &message {
                let addresses = members.addresses.clone();
                self.members.learn((&self.net, &self.env), cluster, addresses, Vec::new());
            }
            messages.push(message);
            if messages.len() >= READ_FRAMES_MAX {
                break;
            }
            next = reader.buffered().map_err(|error| error.to_string())?;
        }
        self.apply(|conversation, now| {
            messages.into_iter().for_each(|message| conversation.message(message, now));
        });
        Ok(())
    }
}

/// A timer that is not reset when its deadline moves later, because most deadlines never fire.
struct Timer<E> {
    env: E,
    /// The deadline, the time at which it was set, and the sleep that ends at it.
    set: Option<(Duration, Duration, Sleep)>,
}

type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

impl<E: Runtime> Timer<E> {
    fn new(env: E) -> Timer<E> {
        Timer { env, set: None }
    }

    /// Completes at `at` or earlier, and never if `at` is `None`. Returns a time after which the
    /// runtime has polled its sockets. Cancel-safe.
    async fn at(&mut self, at: Option<Duration>) -> Duration {
        let Some(at) = at else { return std::future::pending().await };
        let (deadline, set_at, sleep) = match &mut self.set {
            Some(set) if set.0 <= at => set,
            set => {
                let now = self.env.monotonic();
                set.insert((at, now, Box::pin(self.env.sleep(at.saturating_sub(now)))))
            }
        };
        sleep.await;
        // A process that was stopped fires its timers before it looks at its sockets.
        let is_late = self.env.monotonic() > deadline.saturating_add(TIMER_SLACK);
        let polled = if is_late { *set_at } else { *deadline };
        self.set = None;
        polled
    }
}

/// Lets other tasks run once.
#[derive(Default)]
struct Yield {
    yielded: bool,
}

impl Future for Yield {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut std::task::Context<'_>) -> std::task::Poll<()> {
        if std::mem::replace(&mut self.yielded, true) {
            return std::task::Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        std::task::Poll::Pending
    }
}
