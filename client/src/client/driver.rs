//! The client's background task. It owns the socket and the timer, and drives the conversation.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use super::conversation::{Dial, Step};
use super::handshake::HandshakeError;
use super::shared::Shared;
use super::tls_failures::{Attempt, TlsFailures};
use super::{Options, handshake};
use crate::runtime::Runtime;
use crate::transport::{ByteStream, FrameOut, Net, Reader, Writer};
use crate::types::{Code, Rejection};
use crate::wire::{ServerMessage, Welcome};

/// The driver takes no more messages from the conversation while this many bytes await writing.
const WRITE_BYTES_TARGET: usize = 512 << 10;
/// The most frames decoded before they are passed to the conversation.
const READ_FRAMES_MAX: usize = 64;

/// Why a connection failed or ended.
enum Failure {
    Refused(Rejection),
    Lost(String),
}

/// Drives a conversation until it ends.
pub struct Driver<N, E> {
    pub net: N,
    pub env: E,
    pub options: Options,
    /// The newest protocol version to offer.
    pub version_max: u16,
    pub shared: Arc<Shared>,
}

impl<N: Net, E: Runtime> Driver<N, E> {
    /// Runs until the conversation ends.
    pub async fn run(mut self) {
        let mut timer = Timer::new(self.env.clone());
        let (mut leaderless, mut tls) = (None, TlsFailures::default());
        loop {
            if self.take_next_servers() {
                leaderless = None;
            }
            let step = self.shared.lock().conversation.step(self.shared.now());
            match step {
                Step::Dial(dial) => self.connect(dial, &mut timer, &mut leaderless, &mut tls).await,
                Step::WaitUntil(until) => {
                    let pause = until.saturating_sub(self.env.monotonic());
                    self.ticking(self.env.sleep(pause), &mut timer).await;
                }
                // Only this task dials, so no connection can be in progress here.
                Step::Stay => {
                    self.lost(Failure::Lost("the client lost track of its connection".into()))
                }
                Step::End => return,
            }
        }
    }

    /// Moves to the servers of [`Client::switch_to`](super::Client::switch_to), if any wait.
    fn take_next_servers(&mut self) -> bool {
        let mut state = self.shared.lock();
        let Some(servers) = state.next_servers.take() else { return false };
        self.options.servers.clone_from(&servers);
        state.conversation.set_servers(servers, self.shared.now());
        self.shared.changed.notify_waiters();
        true
    }

    /// Dials a server and runs the connection until it ends.
    ///
    /// `leaderless` holds the last server that reported no leader, with its message. That explains
    /// an outage better than an unreachable server does, so it is kept until that server says
    /// otherwise.
    async fn connect(
        &self,
        dial: Dial,
        timer: &mut Timer<E>,
        leaderless: &mut Option<(usize, String)>,
        tls: &mut TlsFailures,
    ) {
        let Some(addr) = self.options.servers.get(dial.server) else {
            return self.lost(Failure::Lost("no server is known".into()));
        };
        let Some(dialled) = self.ticking(self.dial(addr, dial), timer).await else { return };
        let attempt = self.judge(dial, dialled.as_ref().err());
        if let Some(error) = tls.record(attempt, self.options.servers.len()) {
            return self.apply(|conversation, _| conversation.end(error.rejection()));
        }
        leaderless.take_if(|(server, _)| *server == dial.server || dialled.is_ok());
        let failure = match dialled {
            Ok((welcome, reader, writer)) => {
                self.apply(|c, now| c.connected(addr, welcome, now));
                Failure::Lost(self.run_connection(reader, writer, timer).await)
            }
            Err(HandshakeError::Refused(rejection)) => {
                if rejection.code == Code::NoLeader {
                    *leaderless = Some((dial.server, rejection.message.clone()));
                }
                Failure::Refused(rejection)
            }
            Err(error) => Failure::Lost(match leaderless {
                Some((_, cause)) if error.tls().is_some() => format!("{cause}, and {error}"),
                Some((_, cause)) => format!("{cause}, and {addr} cannot be reached"),
                None => error.to_string(),
            }),
        };
        self.lost(failure);
    }

    fn judge(&self, dial: Dial, error: Option<&HandshakeError>) -> Attempt {
        match error {
            None => Attempt::Connected,
            Some(HandshakeError::Refused(_)) => Attempt::Undecided,
            Some(HandshakeError::Timeout { .. })
                if dial.within < self.options.handshake_timeout =>
            {
                Attempt::Undecided
            }
            Some(error) => error.tls().cloned().map_or(Attempt::Unreachable, Attempt::Tls),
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
        handshake::dial_at_most(
            &self.net,
            &self.env,
            addr,
            &options,
            dial.leader_only,
            self.version_max,
        )
        .await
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
        mut reader: Reader<S>,
        mut writer: Writer<S>,
        timer: &mut Timer<E>,
    ) -> String {
        let mut held = 0;
        loop {
            let grown = reader.held_bytes() > std::mem::replace(&mut held, reader.held_bytes());
            let wake_at = match self.fill(&mut writer, grown) {
                Ok(wake_at) => wake_at,
                Err(reason) => return reason,
            };
            let pending = writer.pending_bytes();
            tokio::select! {
                biased;
                read = reader.read() => match read {
                    Ok(Some(frame)) => if let Err(reason) = self.receive_frames(frame, &mut reader) {
                        return reason;
                    },
                    Ok(None) => return "the server closed the connection".into(),
                    Err(error) => return error.to_string(),
                },
                flushed = writer.flush(), if pending > 0 => if let Err(error) = flushed {
                    return error.to_string();
                },
                _ = self.shared.wake.notified(), if pending < WRITE_BYTES_TARGET => {
                    // Let other ready tasks publish or settle first, so that they share the frame.
                    Yield::default().await;
                }
                _ = timer.at(wake_at) => {}
            }
        }
    }

    /// Queues the conversation's outgoing messages on the writer, and returns its next wake-up
    /// time. `receives` means that more of an incomplete frame has arrived.
    fn fill<S: ByteStream>(
        &self,
        writer: &mut Writer<S>,
        receives: bool,
    ) -> Result<Option<Duration>, String> {
        let mut state = self.shared.lock();
        let now = self.shared.now();
        if receives {
            state.conversation.receives(now);
        }
        state.conversation.tick(now);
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
        // A lane or consumer may have failed because the server is too old for it.
        state.notify_handles(&self.shared);
        Ok(state.conversation.wake_at())
    }

    /// Decodes the buffered frames without the lock, then passes them to the conversation.
    fn receive_frames<S: ByteStream>(
        &self,
        first: crate::transport::Frame,
        reader: &mut Reader<S>,
    ) -> Result<(), String> {
        let mut messages = Vec::new();
        let mut next = Some(first);
        while let Some(frame) = next {
            let message = ServerMessage::decode(frame.kind, frame.body);
            messages.push(message.map_err(|error| error.to_string())?);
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
    /// The deadline, and the sleep that ends at it.
    set: Option<(Duration, Sleep)>,
}

type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

impl<E: Runtime> Timer<E> {
    fn new(env: E) -> Timer<E> {
        Timer { env, set: None }
    }

    /// Completes at `at` or earlier, and never if `at` is `None`. Cancel-safe.
    async fn at(&mut self, at: Option<Duration>) {
        let Some(at) = at else { return std::future::pending().await };
        if self.set.as_ref().is_none_or(|(deadline, _)| *deadline > at) {
            let pause = at.saturating_sub(self.env.monotonic());
            self.set = Some((at, Box::pin(self.env.sleep(pause))));
        }
        if let Some((_, sleep)) = &mut self.set {
            sleep.await;
        }
        self.set = None;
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
