//! The stream of AppendEntries requests to one peer.
//!
//! One request is in flight at a time, and the next one fills meanwhile. A request that carries
//! only a newer commit index waits briefly for entries to travel with. Under load this halves the
//! messages between members. The delay is harmless: followers serve no clients, and heartbeats
//! carry the commit index too.
//!
//! A follower whose last answer was not needed for the quorum also waits briefly, then receives
//! everything new in one request and syncs once. The fastest majority thus sets the pace, and the
//! other followers cost little. This is decided anew with each answer, so a slow or dead member of
//! the majority is replaced within one pause.
//!
//! A peer before protocol 14 gets every request whole. So a large one (over 64 KiB) may take twice
//! as long as the previous one: at least a second, and at most what a fifth of 1 Mbit/s needs. A
//! slow follower's dead connection may therefore be noticed only after minutes.

use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::RaftNetworkV2;
use openraft::errors::RPCError;
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, StreamAppendResult};

use super::network::Peer;
use crate::core::consensus::raft::config::{RaftLogId, RaftRuntime, Types};

/// How long a request with only a commit index waits for entries.
const COMMIT_PAUSE: Duration = Duration::from_millis(10);
/// Pause before the next request to a follower that was not needed for the last commit.
const SPARE_PAUSE: Duration = Duration::from_millis(10);

/// The result of one request.
type Answer<E> = Result<StreamAppendResult<Types<E>>, RPCError<Types<E>>>;

/// The answers to the requests of a stream, in their order. It ends with the first that is not a
/// full success.
pub(crate) type Answers<'s, E> = BoxStream<'s, Answer<E>>;

/// Sends the requests of `input` to `peer`.
pub(crate) fn answers<'s, E, S>(
    peer: &'s mut Peer<E>,
    input: S,
    option: RPCOption,
) -> Answers<'s, E>
where
    E: RaftRuntime,
    S: Stream<Item = AppendEntriesRequest<Types<E>>> + Send + Unpin + 'static,
{
    let session = AppendStream {
        peer,
        input,
        option,
        matched: None,
        spare: false,
        drained: false,
        ended: false,
    };
    stream::unfold(session, async |mut session| Some((session.step().await?, session))).boxed()
}

struct AppendStream<'s, E, S> {
    peer: &'s mut Peer<E>,
    input: S,
    option: RPCOption,
    /// How far the peer's log agrees with ours, once it has said so.
    matched: Option<RaftLogId>,
    /// The entries that the peer confirmed last were already committed and applied without it.
    spare: bool,
    /// `input` has ended.
    drained: bool,
    ended: bool,
}

impl<E: RaftRuntime, S> AppendStream<'_, E, S>
where
    S: Stream<Item = AppendEntriesRequest<Types<E>>> + Unpin,
{
    /// The answer to the next request; `None` at the end.
    async fn step(&mut self) -> Option<Answer<E>> {
        if self.ended {
            return None;
        }
        if std::mem::take(&mut self.spare) {
            self.peer.env.sleep(SPARE_PAUSE).await;
        }
        let request = self.next().await?;
        let prev = request.prev_log_id;
        let last = request.entries.last().map_or(prev, |entry| Some(entry.log_id));
        self.ended = true;
        let answer = match self.peer.append_entries(request, self.option.clone()).await {
            Ok(answer) => answer,
            Err(error) => return Some(Err(error)),
        };
        let whole = match &answer {
            AppendEntriesResponse::PartialSuccess(upto) => *upto == last,
            answer => answer.is_success(),
        };
        let result = answer.into_stream_result(prev, last);
        if let Ok(matched) = &result {
            // A stream's first request may be a new leader's probe, which must not be delayed.
            let streams = std::mem::replace(&mut self.matched, *matched).is_some();
            self.ended = !whole;
            self.spare = streams && whole && last != prev && self.peer.is_applied(last);
        }
        Some(Ok(result))
    }

    async fn next(&mut self) -> Option<AppendEntriesRequest<Types<E>>> {
        if self.drained {
            return None;
        }
        let request = self.input.next().await?;
        let probes = self.matched.is_none() || request.prev_log_id != self.matched;
        if probes || !request.entries.is_empty() {
            return Some(request);
        }
        tokio::select! { biased;
            next = self.input.next() => {
                // A stream must not be polled after its end.
                self.drained = next.is_none();
                next.or(Some(request))
            }
            () = self.peer.env.sleep(COMMIT_PAUSE) => Some(request),
        }
    }
}
