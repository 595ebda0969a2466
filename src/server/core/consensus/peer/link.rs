//! One outbound connection to a peer. It is dialled on demand and matches responses by request id.
//!
//! A link never retries a request; openraft does. A connection counts as dead when the stream ends,
//! a write fails, requests go unanswered for [`SILENCE_MAX`], the peer has a new address, or another
//! link finds that the peer has restarted ([`PeerRun`]). The link then fails all pending requests and
//! redials for the next one.
//!
//! Requests are written in the order of the calls, within a [window](super::window), and a large one
//! in [parts](super::parts). A time limit counts from the latest answer on the link, so a request
//! waits as long as the link makes progress.
//!
//! When a link narrows, a part that was sized for the wider link can take longer than any sensible
//! timeout for a dead peer. The timeout of a large request is therefore twice the time that the
//! previous one took, answered or not, so that retries eventually succeed.

mod writing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use thiserror::Error;
use tokio::sync::{Notify, mpsc, oneshot};

use crate::support::env::Runtime;
use crate::support::log::debug;
use crate::support::planted::{Bug, planted};
use crate::transport::{Net, Reader, Writer};
use crate::types::limits::{SLOWEST_SHARE_BYTES_PER_S, SMALL_MESSAGE_BYTES};
use crate::wire::Welcome;

use self::writing::CallWriter;
use super::appending::IN_FLIGHT_MAX;
use super::dial::Dialer;
use super::restarts::PeerRun;
use super::rpc::{self, Request, Response};
use super::window::Window;
use crate::core::consensus::election::timeouts::Timeouts;
use crate::core::consensus::member::Member;

/// Frame kinds of the peer protocol.
pub(crate) const REQUEST: u8 = 0x40;
pub(crate) const RESPONSE: u8 = 0x41;

/// Longest time to connect and shake hands, unless timing is stretched.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// A connection on which nothing was heard for this long while requests wait is given up.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// A timer and the clock may differ by this much.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);
/// Requests waiting to be written to one peer.
const QUEUE_MAX: usize = 2 * IN_FLIGHT_MAX;

/// Why a request has no answer.
#[derive(Debug, Clone, Error)]
pub(crate) enum CallError {
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    #[error("{0}")]
    Unreachable(String),
}

/// A handle to the connection. Cheap to clone; the connection closes with the last clone.
pub(crate) struct Link<E> {
    calls: mpsc::Sender<Call>,
    shared: Arc<Shared>,
    env: E,
}

struct Call {
    id: u64,
    head: Bytes,
    bulk: Vec<Bytes>,
}

type Answer = Result<(Response, Bytes), CallError>;

struct Shared {
    peer: u64,
    peer_run: PeerRun,
    timeouts: Timeouts,
    inner: Mutex<Inner>,
    /// Notified by a caller that timed out on a silent connection.
    silent: Notify,
    /// Notified when the window may have room again.
    room: Notify,
}

struct Inner {
    next_id: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Answer>>,
    window: Window,
    connected_at: Duration,
    /// When the latest response arrived.
    answered_at: Duration,
    /// Whether a response has arrived on the connection that is open now.
    is_answering: bool,
    /// When the wait for the next response began, if requests are pending.
    asked_at: Option<Duration>,
    /// How long the last large request was waited for.
    large_took: Duration,
}

impl Inner {
    fn take_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    fn answer(&self, id: u64, answer: Answer) {
        let waiting = self.lock().waiting.remove(&id);
        if let Some(tell) = waiting {
            let _ = tell.send(answer);
        }
    }

    /// Whether requests wait and nothing was heard for too long.
    fn is_silent(&self, now: Duration) -> bool {
        self.lock().asked_at.is_some_and(|at| now + TIMER_RESOLUTION >= at + SILENCE_MAX)
    }

    fn fail_all(&self, error: &CallError) {
        let waiting = {
            let mut inner = self.lock();
            inner.asked_at = None;
            inner.is_answering = false;
            inner.window.disconnected();
            std::mem::take(&mut inner.waiting)
        };
        for tell in waiting.into_values() {
            let _ = tell.send(Err(error.clone()));
        }
    }
}

/// Forgets a request whose caller gave up.
struct CallGuard(Arc<Shared>, u64);

impl Drop for CallGuard {
    fn drop(&mut self) {
        self.0.lock().waiting.remove(&self.1);
    }
}

impl<E: Runtime> Link<E> {
    /// A link to `target`; nothing is dialled before the first request.
    pub fn new<N: Net>(target: Member, dialer: Dialer<N>, env: E) -> Link<E> {
        Link::sharing(PeerRun::new(), target, dialer, env)
    }

    /// Like [`Link::new`], but shares `peer_run` with other links to the peer.
    pub fn sharing<N: Net>(
        peer_run: PeerRun,
        target: Member,
        dialer: Dialer<N>,
        env: E,
    ) -> Link<E> {
        let (calls, queue) = mpsc::channel(QUEUE_MAX);
        let inner = Inner {
            next_id: 0,
            waiting: BTreeMap::new(),
            window: Window::new(dialer.timeouts.current().heartbeat()),
            connected_at: Duration::ZERO,
            answered_at: Duration::ZERO,
            is_answering: false,
            asked_at: None,
            large_took: Duration::ZERO,
        };
        let shared = Arc::new(Shared {
            peer: target.id.0,
            peer_run,
            timeouts: dialer.timeouts.clone(),
            inner: Mutex::new(inner),
            silent: Notify::new(),
            room: Notify::new(),
        });
        env.spawn(Task { target, dialer, env: env.clone(), shared: shared.clone(), queue }.run());
        Link { calls, shared, env }
    }

    /// Queues a request at once. The future gives the response, unless the link has no answer for
    /// `ttl`. The bulk follows the head in the frame and is not copied.
    pub fn call(
        &self,
        request: &Request,
        bulk: Vec<Bytes>,
        ttl: Duration,
    ) -> impl Future<Output = Answer> + Send + use<E> {
        self.send(request, bulk, ttl, matches!(request, Request::Append(_)))
    }

    /// Queues a request whose answer is not needed.
    pub fn tell(&self, request: &Request) {
        drop(self.queue(request, Vec::new(), self.env.monotonic()));
    }

    fn send(
        &self,
        request: &Request,
        bulk: Vec<Bytes>,
        ttl: Duration,
        needs_disk: bool,
    ) -> impl Future<Output = Answer> + Send + use<E> {
        let link = self.clone();
        let began = self.env.monotonic();
        let bytes = length(&bulk);
        let is_flat = planted(Bug::PatienceIsFlat);
        let is_large = bytes > SMALL_MESSAGE_BYTES && !is_flat;
        let needs_disk = needs_disk && !is_flat;
        let mut ttl = ttl;
        if is_large {
            let slowest = Duration::from_secs_f64(bytes as f64 / SLOWEST_SHARE_BYTES_PER_S as f64);
            ttl = (2 * self.shared.lock().large_took).clamp(ttl, ttl + slowest);
        }
        let queued = self.queue(request, bulk, began);
        async move {
            let (_forget, told) = queued?;
            let answer = tokio::select! { biased;
                answer = told => answer.unwrap_or_else(|_| Err(closed())),
                () = link.time_out(began, ttl, needs_disk) => Err(CallError::Timeout(ttl)),
            };
            if is_large && !matches!(answer, Err(CallError::Unreachable(_))) {
                link.shared.lock().large_took = link.env.monotonic().saturating_sub(began).min(ttl);
            }
            answer
        }
    }

    /// Makes a call that the peer answers without its disk, and records the round trip.
    pub fn ping(&self, request: &Request) -> impl Future<Output = Answer> + Send + use<E> {
        let link = self.clone();
        let began = self.env.monotonic();
        let asked =
            self.send(request, Vec::new(), self.shared.timeouts.current().patience(), false);
        async move {
            let answer = asked.await;
            let Shared { peer, timeouts, .. } = &*link.shared;
            let sent_at = began.max(link.shared.lock().connected_at);
            let took = link.env.monotonic().saturating_sub(sent_at);
            match answer {
                // More than the time limit is a pause of this process.
                Ok(_) => timeouts.answered(*peer, took.min(timeouts.current().patience())),
                Err(_) => timeouts.unanswered(*peer),
            }
            answer
        }
    }

    /// Whether the peer has answered on any of its links within `time`.
    pub fn has_answered_within(&self, time: Duration) -> bool {
        self.shared.peer_run.answered_at().is_some_and(|at| self.env.monotonic() < at + time)
    }

    /// Whether the next request goes to a process that has answered within `time`. After a pause of this
    /// process, the latest answer can be an old one, from a peer that has restarted since.
    pub fn is_in_contact(&self, time: Duration) -> bool {
        let is_answering = self.shared.lock().is_answering;
        is_answering && self.has_answered_within(time)
    }

    /// The peer's incarnation, as the latest handshake on any link reported it.
    pub fn incarnation(&self) -> u64 {
        self.shared.peer_run.incarnation()
    }

    fn queue(
        &self,
        request: &Request,
        bulk: Vec<Bytes>,
        now: Duration,
    ) -> Result<(CallGuard, oneshot::Receiver<Answer>), CallError> {
        let (tell, told) = oneshot::channel();
        let mut inner = self.shared.lock();
        let id = inner.take_id();
        inner.waiting.insert(id, tell);
        inner.asked_at.get_or_insert(now);
        drop(inner);
        let guard = CallGuard(self.shared.clone(), id);
        let head = rpc::encode(id, request).map_err(|e| CallError::Unreachable(e.to_string()))?;
        match self.calls.try_send(Call { id, head, bulk }) {
            Ok(()) => Ok((guard, told)),
            Err(mpsc::error::TrySendError::Closed(_)) => Err(closed()),
            Err(_) => Err(CallError::Unreachable(format!("{QUEUE_MAX} requests wait already"))),
        }
    }

    /// Completes when the link has had no answer for `ttl`. A request that `needs_disk` waits longer
    /// while the peer answers on another link, because its disk may be slow.
    async fn time_out(&self, began: Duration, ttl: Duration, needs_disk: bool) {
        let mut pause = (began + ttl).saturating_sub(self.env.monotonic());
        loop {
            self.env.sleep(pause).await;
            let progress_at = began.max(self.shared.lock().answered_at);
            let mut deadline = progress_at + ttl;
            if let Some(alive_at) = self.shared.peer_run.answered_at().filter(|_| needs_disk) {
                let hung_at = progress_at + self.shared.timeouts.current().disk_stall();
                deadline = deadline.max(hung_at.min(alive_at + ttl));
            }
            pause = deadline.saturating_sub(self.env.monotonic());
            if pause < TIMER_RESOLUTION {
                break;
            }
        }
        self.shared.lock().window.timed_out();
        if self.shared.is_silent(self.env.monotonic()) {
            self.shared.silent.notify_one();
        }
    }
}

fn closed() -> CallError {
    CallError::Unreachable("the link is closed".into())
}

fn length(bulk: &[Bytes]) -> usize {
    bulk.iter().map(Bytes::len).sum()
}

impl<E: Clone> Clone for Link<E> {
    fn clone(&self) -> Self {
        Link { calls: self.calls.clone(), shared: self.shared.clone(), env: self.env.clone() }
    }
}

struct Task<N, E> {
    target: Member,
    dialer: Dialer<N>,
    env: E,
    shared: Arc<Shared>,
    queue: mpsc::Receiver<Call>,
}

impl<N: Net, E: Runtime> Task<N, E> {
    async fn run(mut self) {
        while let Some(first) = self.queue.recv().await {
            let addr = self.dialer.addresses.of(&self.target);
            let within = self.shared.timeouts.current().scale(CONNECT_MAX);
            let end = match self.dialer.dial(&self.target, &self.env, within).await {
                Ok((welcome, reader, writer)) => {
                    self.shared.peer_run.observe(welcome.incarnation);
                    self.exchange_frames(first, (&addr, &welcome), reader, writer).await
                }
                Err(error) => error.to_string(),
            };
            debug!(peer = %self.target.id, reason = end, "peer connection ended");
            while self.queue.try_recv().is_ok() {}
            self.shared.fail_all(&CallError::Unreachable(end));
        }
    }

    /// Writes requests and reads responses until the connection ends, and returns the reason.
    async fn exchange_frames(
        &mut self,
        first: Call,
        (addr, welcome): (&str, &Welcome),
        mut reader: Reader<N::Stream>,
        mut writer: Writer<N::Stream>,
    ) -> String {
        let shared = &self.shared;
        // The time it took to connect does not count.
        let now = self.env.monotonic();
        shared.lock().asked_at = Some(now);
        shared.lock().connected_at = now;
        let env = &self.env;
        let mut writer = CallWriter { writer: &mut writer, shared, env };
        let writing = async {
            let mut next = Some(first);
            while let Some(call) = next {
                // A connection that outlived its address would hide that nobody else can reach the peer.
                if self.dialer.addresses.has_left(self.target.id, addr) {
                    return "the peer has a new address".to_string();
                }
                if let Err(reason) = writer.write(call).await {
                    return reason;
                }
                next = self.queue.recv().await;
            }
            "the link is no longer used".to_string()
        };
        tokio::select! { biased;
            end = read_answers(shared, &self.env, &mut reader) => end,
            end = writing => end,
            () = shared.peer_run.ended(welcome.incarnation) => "the peer has restarted".to_string(),
            () = silence(shared, &self.env) => "the peer has stopped answering".to_string(),
        }
    }
}

/// Completes when a caller has timed out and the connection has been silent for too long.
async fn silence(shared: &Shared, env: &impl Runtime) {
    loop {
        shared.silent.notified().await;
        if shared.is_silent(env.monotonic()) {
            return;
        }
    }
}

async fn read_answers<S: crate::transport::ByteStream>(
    shared: &Shared,
    env: &impl Runtime,
    reader: &mut Reader<S>,
) -> String {
    loop {
        let frame = match reader.read().await {
            Ok(Some(frame)) if frame.kind == RESPONSE => frame,
            Ok(Some(frame)) => return format!("it sent a frame of kind {:#04x}", frame.kind),
            Ok(None) => return "it closed the connection".to_string(),
            Err(error) => return error.to_string(),
        };
        match rpc::decode::<Response>(frame.body) {
            Ok((id, response, bulk)) => {
                let now = env.monotonic();
                {
                    let mut inner = shared.lock();
                    let more = inner.waiting.keys().any(|other| *other != id);
                    inner.asked_at = more.then_some(now);
                    inner.answered_at = now;
                    inner.is_answering = true;
                    let under_way = inner.window.under_way();
                    inner.window.answered(id, now);
                    shared.peer_run.delivered(under_way - inner.window.under_way());
                }
                shared.peer_run.answered(now);
                shared.room.notify_one();
                shared.answer(id, Ok((response, bulk)));
            }
            Err(error) => return error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests;
