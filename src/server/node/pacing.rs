//! Paces relayed connections, so that their bytes do not hold up heartbeats on a narrow link.
//!
//! All connections to one node share a window. When it is used up, they wait for a round trip to that
//! node. The round trip passes the network's queue behind their bytes, so it shows that the queue is
//! empty, and its delay sets the next window. On a fast link the window soon has megabytes.
//!
//! The simulation has no such pacing.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::core::consensus::{Member, Replica, RoundTrip};
use crate::support::env::TokioRuntime;
use crate::transport::Stream;
use crate::types::NodeId;
use crate::types::limits::{FRAME_BYTES_MAX, SMALL_MESSAGE_BYTES};

/// The first and smallest window. It takes about 130 ms on the slowest supported link.
const WINDOW_MIN: usize = 16 << 10;
/// A message of this size never waits, so that pings and acks pass beside large events.
const FREE_BYTES: usize = 1 << 10;
/// The delay in the network's queue above which the window shrinks. Below half of it the window grows.
/// It is well below the shortest election timeout.
const DELAY_MAX: Duration = Duration::from_millis(80);

/// The pacer for each member that this node has relayed to, or for.
#[derive(Default)]
pub struct Pacers(Mutex<BTreeMap<NodeId, (Member, Arc<Pacer>)>>);

impl Pacers {
    /// The pacer of the link to a node, if that is a member.
    pub(super) fn to(&self, node: NodeId, replica: &Replica<TokioRuntime>) -> Option<Arc<Pacer>> {
        let members: Vec<Member> = replica.members().into_iter().map(|info| info.member).collect();
        let mut pacers = self.0.lock();
        pacers.retain(|_, (known, _)| members.contains(known));
        let member = members.into_iter().find(|member| member.id == node)?;
        let new = || (member.clone(), Pacer::new(replica.round_trips_to(member.clone())));
        Some(pacers.entry(node).or_insert_with(new).1.clone())
    }
}

/// Limits the unconfirmed bytes on the link to one node.
pub(super) struct Pacer {
    window: Mutex<Window>,
    /// Locked during a round trip.
    round_trip: tokio::sync::Mutex<RoundTrip>,
}

struct Window {
    bytes: usize,
    /// The bytes that no round trip has followed yet.
    unconfirmed: usize,
    confirmed_at: Instant,
    /// The quickest round trip so far, which counts as the latency of the link.
    latency: Duration,
}

impl Window {
    /// After a pause the window is small again, because the link may have changed.
    fn room(&mut self) -> usize {
        if self.confirmed_at.elapsed() > DELAY_MAX {
            self.bytes = self.bytes.min(SMALL_MESSAGE_BYTES);
        }
        self.bytes.saturating_sub(self.unconfirmed)
    }

    fn adjust(&mut self, took: Duration) {
        self.latency = self.latency.min(took);
        let bytes = match took - self.latency {
            delay if delay > DELAY_MAX => self.bytes / 2,
            delay if delay < DELAY_MAX / 2 => self.bytes * 2,
            _ => self.bytes,
        };
        self.bytes = bytes.clamp(WINDOW_MIN, FRAME_BYTES_MAX);
    }
}

impl Pacer {
    fn new(round_trip: RoundTrip) -> Arc<Pacer> {
        let (confirmed_at, latency) = (Instant::now(), Duration::MAX);
        let window = Window { bytes: WINDOW_MIN, unconfirmed: 0, confirmed_at, latency };
        Arc::new(Pacer { window: window.into(), round_trip: round_trip.into() })
    }

    /// Wraps a stream whose bytes in one direction cross this link.
    pub fn pace(self: Arc<Self>, inner: Stream, direction: Direction) -> Paced {
        Paced { inner, direction, pacer: self, is_large: false, waiting: None }
    }

    /// Makes a round trip, unless that of another connection makes room first. One that fails frees the
    /// window too: the connections have timeouts of their own.
    async fn make_room(self: Arc<Self>) {
        let round_trip = self.round_trip.lock().await;
        let (room, sent) = {
            let mut window = self.window.lock();
            (window.room(), window.unconfirmed)
        };
        if room == 0 {
            let began = Instant::now();
            let is_answered = round_trip().await;
            let mut window = self.window.lock();
            window.unconfirmed -= sent;
            window.confirmed_at = Instant::now();
            if is_answered {
                window.adjust(began.elapsed());
            }
        }
    }
}

/// The direction of a stream that is paced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    /// A relaying node reads its client's bytes, and sends them on.
    Read,
    /// The leader writes to a relaying node.
    Write,
}

/// A stream that keeps to the window of a [`Pacer`].
pub(super) struct Paced {
    inner: Stream,
    direction: Direction,
    pacer: Arc<Pacer>,
    /// Whether the latest transfer used all that it was allowed, so that more probably follows.
    is_large: bool,
    /// A task, so that other connections do not depend on this one being polled.
    waiting: Option<JoinHandle<()>>,
}

impl Paced {
    /// Waits for room, and calls `transfer` with the most bytes that it may move.
    fn poll_paced(
        &mut self,
        cx: &mut Context<'_>,
        direction: Direction,
        transfer: impl FnOnce(Pin<&mut Stream>, &mut Context<'_>, usize) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if direction != self.direction {
            return transfer(Pin::new(&mut self.inner), cx, usize::MAX);
        }
        let allowed = loop {
            if let Some(waiting) = &mut self.waiting {
                ready!(Pin::new(waiting).poll(cx))?;
                self.waiting = None;
            }
            let room = self.pacer.window.lock().room();
            if room > 0 || !self.is_large {
                break room.max(FREE_BYTES);
            }
            self.waiting = Some(tokio::spawn(self.pacer.clone().make_room()));
        };
        let moved = ready!(transfer(Pin::new(&mut self.inner), cx, allowed))?;
        self.is_large = moved == allowed;
        self.pacer.window.lock().unconfirmed += moved;
        Poll::Ready(Ok(moved))
    }
}

impl AsyncRead for Paced {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self.poll_paced(cx, Direction::Read, |inner, cx, allowed| {
            let before = into.filled().len();
            if into.remaining() <= allowed {
                ready!(inner.poll_read(cx, into))?;
            } else {
                let mut part = ReadBuf::new(into.initialize_unfilled_to(allowed));
                ready!(inner.poll_read(cx, &mut part))?;
                let read = part.filled().len();
                into.advance(read);
            }
            Poll::Ready(Ok(into.filled().len() - before))
        });
        read.map_ok(drop)
    }
}

impl AsyncWrite for Paced {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_paced(cx, Direction::Write, |inner, cx, mut allowed| {
            if slices.iter().map(|slice| slice.len()).sum::<usize>() <= allowed {
                return inner.poll_write_vectored(cx, slices);
            }
            let mut parts = Vec::new();
            for slice in slices {
                let length = slice.len().min(allowed);
                parts.push(IoSlice::new(&slice[..length]));
                allowed -= length;
            }
            inner.poll_write_vectored(cx, &parts)
        })
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// A pacer whose round trips each take one permit, and their number.
    fn pacer(permits: usize) -> (Arc<Pacer>, Arc<tokio::sync::Semaphore>, Arc<AtomicUsize>) {
        let (gate, count) =
            (Arc::new(tokio::sync::Semaphore::new(permits)), Arc::<AtomicUsize>::default());
        let shared = (gate.clone(), count.clone());
        let pacer = Pacer::new(Box::new(move || {
            let (gate, count) = shared.clone();
            count.fetch_add(1, Ordering::Relaxed);
            Box::pin(async move { gate.acquire().await.map(|permit| permit.forget()).is_ok() })
        }));
        (pacer, gate, count)
    }

    /// Sends `bytes` through a paced stream. Returns the end at which they arrive.
    async fn send(pacer: &Arc<Pacer>, direction: Direction, bytes: Vec<u8>) -> Stream {
        let (near, far) = tokio::io::duplex(bytes.len());
        let paced = Stream::local(pacer.clone().pace(Stream::local(near), direction));
        let (mut from, to) = match direction {
            Direction::Write => (paced, Stream::local(far)),
            Direction::Read => (Stream::local(far), paced),
        };
        tokio::spawn(async move { from.write_all(&bytes).await });
        to
    }

    #[tokio::test]
    async fn a_large_message_waits_for_round_trips_and_a_small_one_passes_it() {
        for direction in [Direction::Read, Direction::Write] {
            let (pacer, gate, round_trips) = pacer(0);
            let large: Vec<u8> = (0..1_000_000u32).map(|n| (n % 251) as u8).collect();
            let mut end = send(&pacer, direction, large.clone()).await;
            let reading = tokio::spawn(async move {
                let mut arrived = Vec::new();
                end.read_to_end(&mut arrived).await.map(|_| arrived)
            });
            while round_trips.load(Ordering::Relaxed) == 0 {
                tokio::task::yield_now().await;
            }
            assert!(pacer.window.lock().unconfirmed <= WINDOW_MIN + FREE_BYTES);
            assert_eq!(send(&pacer, direction, vec![7]).await.read_u8().await.unwrap(), 7);
            assert!(!reading.is_finished());
            gate.add_permits(1_000);
            assert!(reading.await.unwrap().unwrap() == large);
        }
    }

    #[test]
    fn the_window_fits_the_rate_of_a_link_whatever_its_latency() {
        for (bytes_per_s, latency_ms) in [(400_000, 0), (400_000, 50), (100_000_000, 50)] {
            let pacer = pacer(0).0;
            let mut window = pacer.window.lock();
            let transfer = |bytes: usize| Duration::from_secs(bytes as u64) / bytes_per_s;
            for _ in 0..20 {
                let took = transfer(window.bytes) + Duration::from_millis(latency_ms);
                window.adjust(took);
            }
            let queued = transfer(window.bytes);
            assert!(DELAY_MAX / 2 <= queued && queued < 2 * DELAY_MAX, "{queued:?}");
        }
    }
}
