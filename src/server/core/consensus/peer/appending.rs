//! The stream of AppendEntries requests to one peer.
//!
//! One request is in flight, and one more for each millisecond of the round trip. So on a short link
//! the next request fills while the peer syncs, and on a long one no entry waits for an earlier
//! answer. The link's [window](super::window) limits the bytes.
//!
//! A request that carries only a newer commit index waits briefly for entries to travel with. Under
//! load this halves the messages between members. The delay is harmless: followers serve no clients,
//! and heartbeats carry the commit index too.
//!
//! A follower whose last answer was not needed for the quorum also waits briefly, then receives
//! everything new in one request and syncs once. The fastest majority thus sets the pace, and the
//! other followers cost little. This is decided anew with each answer, so a slow or dead member of
//! the majority is replaced within one pause.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::LogIdOptionExt;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};

use super::network::{Peer, entry_bytes};
use crate::core::consensus::raft::config::{RaftLogId, RaftRuntime, Types};
use crate::core::consensus::raft::entry::is_unread;
use crate::support::env::Watch;

/// How long a request with only a commit index waits for entries.
const COMMIT_PAUSE: Duration = Duration::from_millis(10);
/// Pause before the next request to a follower that was not needed for the last commit.
const SPARE_PAUSE: Duration = Duration::from_millis(10);
/// The most requests in flight.
pub(super) const IN_FLIGHT_MAX: usize = 256;
/// No further request is sent while this many bytes of entries are in flight.
pub(super) const IN_FLIGHT_BYTES_MAX: usize = 16 << 20;

type Request<E> = AppendEntriesRequest<Types<E>>;

/// The result of one request. A success names the entry up to which the peer's log is ours.
pub(super) type Answer<E> = Result<AppendResult<Types<E>>, RPCError<Types<E>>>;

/// The answers to the requests of a stream, in their order. It ends with the first that is not a
/// full success.
pub(crate) type Answers<'s, E> = BoxStream<'s, Answer<E>>;

/// Sends the requests of `input` to `peer`.
pub(crate) fn answers<'s, E, S>(peer: &'s Peer<E>, input: S) -> Answers<'s, E>
where
    E: RaftRuntime,
    S: Stream<Item = Request<E>> + Send + Unpin + 'static,
{
    let session = AppendStream {
        peer,
        input: input.fuse().boxed(),
        log_end: peer.log_end(),
        in_flight: VecDeque::new(),
        matched: None,
        spare: false,
        ended: false,
    };
    stream::unfold(session, async |mut session| Some((session.step().await?, session))).boxed()
}

struct AppendStream<'s, E: RaftRuntime> {
    peer: &'s Peer<E>,
    input: BoxStream<'s, Request<E>>,
    log_end: Watch<u64>,
    in_flight: VecDeque<InFlight<'s, E>>,
    /// How far the peer's log agrees with ours, once it has said so.
    matched: Option<RaftLogId>,
    /// The entries that the peer confirmed last were already committed and applied without it.
    spare: bool,
    ended: bool,
}

struct InFlight<'s, E: RaftRuntime> {
    prev: Option<RaftLogId>,
    last: Option<RaftLogId>,
    bytes: usize,
    /// Whether no request may follow before its answer.
    is_final: bool,
    response: BoxFuture<'s, Answer<E>>,
}

impl<E: RaftRuntime> AppendStream<'_, E> {
    /// The next answer; `None` at the end.
    async fn step(&mut self) -> Option<Answer<E>> {
        while !self.ended {
            if self.in_flight.is_empty() {
                let request = self.next_on_idle_link().await?;
                self.send(request);
            }
            let room_after = self.room_after();
            let oldest = self.in_flight.front_mut()?;
            // Only new entries are worth a further request, not a new commit index.
            let further = async {
                let end = room_after?;
                self.log_end.wait_for(|log_end| *log_end > end).await?;
                self.input.next().await
            };
            let response = tokio::select! { biased;
                response = &mut oldest.response => response,
                Some(request) = further => {
                    self.send(request);
                    continue;
                }
            };
            self.answered(&response);
            return Some(response);
        }
        None
    }

    /// If a further request may be sent, the index at which its entries begin.
    fn room_after(&self) -> Option<u64> {
        let newest = self.in_flight.back().filter(|newest| !newest.is_final)?;
        let depth = (1 + self.peer.hidable_latency().as_millis() as usize).min(IN_FLIGHT_MAX);
        let bytes = || self.in_flight.iter().map(|request| request.bytes).sum::<usize>();
        let has_room = self.in_flight.len() < depth && bytes() < IN_FLIGHT_BYTES_MAX;
        has_room.then(|| newest.last.next_index())
    }

    fn send(&mut self, request: Request<E>) {
        let prev = request.prev_log_id;
        let is_first = self.matched.is_none() && self.in_flight.is_empty();
        let is_probe = is_first && self.peer.is_long_probe(&request);
        self.in_flight.push_back(InFlight {
            prev,
            last: request.entries.last().map_or(prev, |entry| Some(entry.log_id)),
            bytes: request.entries.iter().map(entry_bytes).sum(),
            is_final: is_probe || request.entries.first().is_some_and(is_unread),
            response: if is_probe {
                self.peer.probe(request).boxed()
            } else {
                self.peer.send_append(request)
            },
        });
    }

    /// Handles the answer to the oldest request.
    fn answered(&mut self, answer: &Answer<E>) {
        let (Some(InFlight { prev, last, .. }), Ok(Ok(matched))) =
            (self.in_flight.pop_front(), answer)
        else {
            self.ended = true;
            return;
        };
        // A stream's first request may be a new leader's probe, which must not be delayed.
        let streams = std::mem::replace(&mut self.matched, *matched).is_some();
        let whole = *matched == last;
        self.ended = !whole;
        let is_last = self.in_flight.is_empty();
        self.spare = streams && whole && is_last && last != prev && self.peer.is_applied(last);
    }

    async fn next_on_idle_link(&mut self) -> Option<Request<E>> {
        if std::mem::take(&mut self.spare) {
            self.peer.env.sleep(SPARE_PAUSE).await;
        }
        let request = self.input.next().await?;
        let probes = self.matched.is_none() || request.prev_log_id != self.matched;
        if probes || !request.entries.is_empty() {
            return Some(request);
        }
        tokio::select! { biased;
            next = self.input.next() => next.or(Some(request)),
            () = self.peer.env.sleep(COMMIT_PAUSE) => Some(request),
        }
    }
}
