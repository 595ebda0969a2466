//! One outbound connection to a peer. It is dialled on demand and matches responses by request id.
//!
//! A link never retries a request; openraft does. A connection counts as dead when the stream ends,
//! a write fails, requests go unanswered for [`SILENCE_MAX`], the peer has a new address, or another
//! link finds that the peer has restarted ([`PeerRun`]). The link then fails all pending requests and
//! redials for the next one.
//!
//! A request that would occupy the network for long goes in [parts](super::parts). An older peer
//! gets it whole, which can take longer than any sensible timeout for a dead peer. The timeout of a
//! large request is therefore twice the time that the previous one took, answered or not, so that
//! retries eventually succeed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join;
use parking_lot::{Mutex, MutexGuard};
use thiserror::Error;
use tokio::sync::{Notify, mpsc, oneshot};

use crate::support::env::Runtime;
use crate::support::planted::{Bug, planted};
use crate::transport::{FrameError, FrameOut, Net, Reader, Writer};
use crate::types::limits::{SLOWEST_SHARE_BYTES_PER_S, SMALL_MESSAGE_BYTES};
use crate::wire::Welcome;

use super::dial::Dialer;
use super::parts::{PART_BYTES_MIN, PartSize, take_front};
use super::restarts::PeerRun;
use super::rpc::{self, PartHead, Request, Response};
use crate::core::consensus::member::Member;
use crate::core::consensus::raft::config::Timing;

/// Frame kinds of the peer protocol.
pub(crate) const REQUEST: u8 = 0x40;
pub(crate) const RESPONSE: u8 = 0x41;

/// Longest time to connect and shake hands.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// A connection on which nothing was heard for this long while requests wait is given up.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Requests waiting to be written to one peer.
const QUEUE_MAX: usize = 64;

/// Why a request has no answer.
#[derive(Debug, Clone, Error)]
pub(crate) enum CallError {
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    #[error("{0}")]
    Unreachable(String),
    #[error("the peer speaks an older version that lacks this request")]
    Unspoken,
}

/// A handle to the connection. Cheap to clone; the connection closes with the last clone.
pub(crate) struct Link<E> {
    calls: mpsc::Sender<Call>,
    shared: Arc<Shared>,
    env: E,
}

struct Call {
    id: u64,
    /// The lowest protocol version that has this request.
    since: u16,
    frame: FrameOut,
}

type Answer = Result<(Response, Bytes), CallError>;

struct Shared {
    inner: Mutex<Inner>,
    part_size: Mutex<PartSize>,
    /// Notified by a caller that timed out on a silent connection.
    silent: Notify,
}

#[derive(Default)]
struct Inner {
    next_id: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Answer>>,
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
        self.lock().asked_at.is_some_and(|at| now >= at + SILENCE_MAX)
    }

    fn fail_all(&self, error: &CallError) {
        let waiting = {
            let mut inner = self.lock();
            inner.asked_at = None;
            std::mem::take(&mut inner.waiting)
        };
        for tell in waiting.into_values() {
            let _ = tell.send(Err(error.clone()));
        }
    }
}

/// Forgets a request whose caller gave up.
struct CallGuard<'a>(&'a Shared, u64);

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().waiting.remove(&self.1);
    }
}

impl<E: Runtime> Link<E> {
    /// A link to `target`; nothing is dialled before the first request.
    pub fn new<N: Net>(target: Member, dialer: Dialer<N>, env: E) -> Link<E> {
        Link::sharing(PeerRun::new(), target, dialer, Timing::default(), env)
    }

    /// Like [`Link::new`], but shares `peer_run` with other links to the peer to learn of its restarts,
    /// and sizes its parts for the heartbeats of `timing`.
    pub fn sharing<N: Net>(
        peer_run: PeerRun,
        target: Member,
        dialer: Dialer<N>,
        timing: Timing,
        env: E,
    ) -> Link<E> {
        let (calls, queue) = mpsc::channel(QUEUE_MAX);
        let part_size = Mutex::new(PartSize::new(Duration::from_millis(timing.heartbeat_ms)));
        let shared = Arc::new(Shared { inner: Mutex::default(), part_size, silent: Notify::new() });
        let task =
            Task { target, peer_run, dialer, env: env.clone(), shared: shared.clone(), queue };
        env.spawn(task.run());
        Link { calls, shared, env }
    }

    /// Sends a request and waits up to `ttl` for the response, or as long for each of its parts. A
    /// large `bulk` may extend the wait by its transfer time on the slowest supported link. The bulk
    /// follows the head in the frame and is not copied.
    pub async fn call(&self, request: &Request, bulk: Vec<Bytes>, ttl: Duration) -> Answer {
        let bytes = length(&bulk);
        if bytes <= PART_BYTES_MIN || planted(Bug::PatienceIsFlat) {
            return self.call_within(request, bulk, ttl).await;
        }
        let is_large = bytes > SMALL_MESSAGE_BYTES;
        let slowest = Duration::from_secs_f64(bytes as f64 / SLOWEST_SHARE_BYTES_PER_S as f64);
        let ttl = match is_large {
            true => (2 * self.shared.lock().large_took).clamp(ttl, ttl + slowest),
            false => ttl,
        };
        let mut began = self.env.monotonic();
        let answer = if bytes <= self.next_part_bytes() {
            self.call_measured(request, bulk, ttl).await
        } else {
            match self.send_all_but_last_part(request, &bulk, ttl).await {
                Ok((last, part)) => {
                    began = self.env.monotonic();
                    self.call_measured(&last, part, ttl).await
                }
                Err(CallError::Unspoken) => self.call_measured(request, bulk, ttl).await,
                Err(error) => Err(error),
            }
        };
        if is_large && !matches!(answer, Err(CallError::Unreachable(_))) {
            self.shared.lock().large_took = self.env.monotonic().saturating_sub(began).min(ttl);
        }
        answer
    }

    /// Sends parts of a request, one at a time, until the rest fits in one. Returns that last part.
    async fn send_all_but_last_part(
        &self,
        request: &Request,
        bulk: &[Bytes],
        ttl: Duration,
    ) -> Result<(Request, Vec<Bytes>), CallError> {
        let id = self.shared.lock().take_id();
        let head = rpc::encode(id, request).map_err(|e| CallError::Unreachable(e.to_string()))?;
        let total = u32::try_from(head.len() + length(bulk))
            .map_err(|_| CallError::Unreachable("the request is too large".into()))?;
        let mut rest: VecDeque<_> = std::iter::once(head).chain(bulk.iter().cloned()).collect();
        let mut offset = 0;
        loop {
            let part = Request::Part(PartHead { request: id, offset, total });
            let bytes = self.next_part_bytes();
            if (total - offset) as usize <= bytes {
                return Ok((part, rest.into()));
            }
            let began = self.env.monotonic();
            let probe = async {
                self.call_within(&part, Vec::new(), ttl).await?;
                self.shared.part_size.lock().probed(self.env.monotonic().saturating_sub(began));
                Ok(())
            };
            let sent = self.call_measured(&part, take_front(&mut rest, bytes), ttl);
            // `join` polls in order, so the probe is sent first.
            let (probed, sent): (Result<(), CallError>, _) = join(probe, sent).await;
            match probed.and(sent)?.0 {
                Response::Stored => offset += bytes as u32,
                other => return Err(CallError::Unreachable(format!("a part got {other:?}"))),
            }
        }
    }

    fn next_part_bytes(&self) -> usize {
        self.shared.part_size.lock().next(self.env.monotonic())
    }

    /// Sends one message, and adjusts the size of parts to the time that it takes.
    async fn call_measured(&self, request: &Request, bulk: Vec<Bytes>, ttl: Duration) -> Answer {
        let (bytes, began) = (length(&bulk), self.env.monotonic());
        let answer = self.call_within(request, bulk, ttl).await;
        let (now, mut size) = (self.env.monotonic(), self.shared.part_size.lock());
        match answer {
            // The time of a few bytes is that of the peer's disk, not of the link.
            Ok(_) if bytes >= PART_BYTES_MIN => {
                size.answered(bytes, now.saturating_sub(began), now)
            }
            Err(CallError::Timeout(_)) => size.timed_out(),
            _ => {}
        }
        answer
    }

    async fn call_within(&self, request: &Request, bulk: Vec<Bytes>, ttl: Duration) -> Answer {
        let (tell, told) = oneshot::channel();
        let id = {
            let mut inner = self.shared.lock();
            let id = inner.take_id();
            inner.waiting.insert(id, tell);
            inner.asked_at.get_or_insert(self.env.monotonic());
            id
        };
        let _forget = CallGuard(&self.shared, id);
        let head = rpc::encode(id, request).map_err(|e| CallError::Unreachable(e.to_string()))?;
        let parts = std::iter::once(head).chain(bulk).collect();
        let asked = async {
            let call = Call { id, since: request.since(), frame: FrameOut::new(REQUEST, parts) };
            let gone = || CallError::Unreachable("the link is closed".into());
            self.calls.send(call).await.map_err(|_| gone())?;
            told.await.unwrap_or_else(|_| Err(gone()))
        };
        tokio::select! { biased;
            answer = asked => answer,
            () = self.env.sleep(ttl) => {
                self.suspect();
                Err(CallError::Timeout(ttl))
            }
        }
    }

    fn suspect(&self) {
        if self.shared.is_silent(self.env.monotonic()) {
            self.shared.silent.notify_one();
        }
    }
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
    peer_run: PeerRun,
    dialer: Dialer<N>,
    env: E,
    shared: Arc<Shared>,
    queue: mpsc::Receiver<Call>,
}

impl<N: Net, E: Runtime> Task<N, E> {
    async fn run(mut self) {
        while let Some(first) = self.queue.recv().await {
            let addr = self.dialer.addresses.of(&self.target);
            let end = match self.dialer.dial(&self.target, &self.env, CONNECT_MAX).await {
                Ok((welcome, reader, writer)) => {
                    self.peer_run.observe(welcome.incarnation);
                    self.exchange_frames(first, (&addr, &welcome), reader, writer).await
                }
                Err(error) => error.to_string(),
            };
            tracing::debug!(peer = %self.target.id, reason = end, "peer connection ended");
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
        shared.lock().asked_at = Some(self.env.monotonic());
        let calls = (first, &mut self.queue);
        // A connection that outlived its address would hide that nobody else can reach the peer.
        let has_moved = || self.dialer.addresses.has_left(self.target.id, addr);
        let writing = write_calls(calls, welcome.version, &has_moved, shared, &mut writer);
        tokio::select! { biased;
            end = read_answers(shared, &self.env, &mut reader) => end,
            end = writing => end,
            () = self.peer_run.ended(welcome.incarnation) => "the peer has restarted".to_string(),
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

async fn write_calls<S: crate::transport::ByteStream>(
    (first, queue): (Call, &mut mpsc::Receiver<Call>),
    version: u16,
    has_moved: &(dyn Fn() -> bool + Sync),
    shared: &Shared,
    writer: &mut Writer<S>,
) -> String {
    let mut next = Some(first);
    while let Some(Call { id, since, frame }) = next {
        if has_moved() {
            return "the peer has a new address".to_string();
        }
        if since > version {
            shared.answer(id, Err(CallError::Unspoken));
            next = queue.recv().await;
            continue;
        }
        match writer.write([frame]).await {
            Ok(()) => {}
            // The caller's fault, not the connection's.
            Err(error @ FrameError::Oversized { .. }) => {
                shared.answer(id, Err(CallError::Unreachable(error.to_string())));
            }
            Err(error) => return error.to_string(),
        }
        next = queue.recv().await;
    }
    "the link is no longer used".to_string()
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
                {
                    let mut inner = shared.lock();
                    let more = inner.waiting.keys().any(|other| *other != id);
                    inner.asked_at = more.then(|| env.monotonic());
                }
                shared.answer(id, Ok((response, bulk)));
            }
            Err(error) => return error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests;
