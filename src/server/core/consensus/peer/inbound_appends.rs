//! The appends that arrive on one connection.
//!
//! They go to openraft in order and without waiting for earlier answers, so that those which arrive
//! during a sync share the next one.
//!
//! A heartbeat is answered at once. It confirms only that this node has voted for no later leader,
//! so slow disks delay neither reads nor the detection of a lost majority. If the disk is hung, the
//! heartbeat is refused, and the leader no longer counts this node.

use std::collections::VecDeque;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use tokio::sync::mpsc;

use super::appending::{IN_FLIGHT_BYTES_MAX, IN_FLIGHT_MAX};
use super::network::entry_bytes;
use super::rpc::{AppendHead, Appended, Response};
use crate::core::consensus::divergence::LeaderLog;
use crate::core::consensus::election::log_regression::check_confirmed;
use crate::core::consensus::raft::config::{RaftEntry, RaftRuntime, RaftVote, Types};
use crate::core::consensus::raft::entry::entry_id;
use crate::core::consensus::raft::log_store::saved_vote;
use crate::core::consensus::replica::Replica;

type Request<E> = AppendEntriesRequest<Types<E>>;

/// The appends of one connection that are not answered yet.
pub(super) struct Appends<'a, E: RaftRuntime> {
    replica: &'a Replica<E>,
    stream: Option<RaftStream<E>>,
    /// The id and the bytes of each request, oldest first.
    unanswered: VecDeque<(u64, usize)>,
    bytes: usize,
    /// Whether any request had entries. If none has, this is the connection for heartbeats.
    carries_entries: bool,
    /// The latest heartbeat's leader, and its arrival.
    heartbeat: Option<(RaftVote, Duration)>,
}

/// openraft's stream of appends. It ends with the first that is refused.
struct RaftStream<E: RaftRuntime> {
    requests: mpsc::UnboundedSender<Request<E>>,
    results: BoxStream<'static, Result<AppendResult<Types<E>>, String>>,
}

impl<'a, E: RaftRuntime> Appends<'a, E> {
    pub fn new(replica: &'a Replica<E>) -> Appends<'a, E> {
        Appends {
            replica,
            stream: None,
            unanswered: VecDeque::new(),
            bytes: 0,
            carries_entries: false,
            heartbeat: None,
        }
    }

    /// Whether the connection may be read. A leader keeps below these limits.
    pub fn has_room(&self) -> bool {
        self.unanswered.len() < 2 * IN_FLIGHT_MAX && self.bytes < 2 * IN_FLIGHT_BYTES_MAX
    }

    /// Takes a request. Returns its answer, unless that comes from [`Appends::next`].
    pub fn take(
        &mut self,
        id: u64,
        head: &AppendHead,
        entries: Vec<RaftEntry>,
    ) -> Option<Response> {
        let replica = self.replica;
        let shown =
            LeaderLog { keys: &[], committed: head.commit, prev: head.prev, entries: &entries };
        if let Err(evidence) = replica.check_leader(&head.vote, shown) {
            return Some(Response::Failed(evidence));
        }
        replica.detector().withdraw(&head.vote);
        let stopping = replica.clone();
        let stop = move || stopping.stop_now();
        if let Err(reason) = check_confirmed(replica.log(), &head.vote, head.held, stop) {
            return Some(Response::Failed(reason));
        }
        let followed = saved_vote(replica.log());
        if head.vote < followed {
            // openraft would refuse the request too, but act on the commit that it has heard of. After
            // a disk was reverted, this log may have other entries up to that index.
            return Some(Response::Appended(Appended::HigherVote(followed)));
        }
        replica.note_contact(head.vote, head.commit.map_or(0, |id| id.index));
        self.time_heartbeat(head);
        let request = Request::<E> {
            vote: head.vote,
            prev_log_id: head.prev,
            entries,
            leader_commit: head.commit,
        };
        if self.needs_no_disk(head) {
            if replica.log_activity().hung_for(replica.env().monotonic()).is_some() {
                return Some(Response::Failed("its disk hangs".into()));
            }
            // openraft still learns the vote and the commit index.
            let raft = replica.raft().clone();
            replica.env().spawn(async move { drop(raft.append_entries(request).await) });
            return Some(Response::Appended(Appended::Success));
        }
        let bytes = request.entries.iter().map(entry_bytes).sum();
        self.bytes += bytes;
        self.unanswered.push_back((id, bytes));
        let stream = self.stream.get_or_insert_with(|| RaftStream::new(replica));
        // If the stream has ended, `next` says so.
        let _ = stream.requests.send(request);
        None
    }

    /// Records the time between heartbeats. A leader sends the next after the answer to the last, so
    /// it shows a long link as well as a slow leader.
    fn time_heartbeat(&mut self, head: &AppendHead) {
        self.carries_entries |= !head.entries.is_empty();
        if self.carries_entries {
            return;
        }
        let now = self.replica.env().monotonic();
        let before = self.heartbeat.replace((head.vote, now));
        if let Some((_, at)) = before.filter(|(leader, _)| *leader == head.vote) {
            self.replica.timeouts().heartbeat_after(now.saturating_sub(at));
        }
    }

    /// Whether a success would confirm no entry that this node has not confirmed already.
    fn needs_no_disk(&self, head: &AppendHead) -> bool {
        let log = self.replica.log();
        let has_prev = head.prev.is_none_or(|prev| log.id(prev.index) == Some(entry_id(&prev)));
        head.entries.is_empty() && head.prev <= head.held && has_prev
    }

    /// Waits for the next answers, with the ids of their requests. Cancel-safe.
    pub async fn next(&mut self) -> Vec<(u64, Response)> {
        let Some(stream) = self.stream.as_mut().filter(|_| !self.unanswered.is_empty()) else {
            return std::future::pending().await;
        };
        let response = match stream.results.next().await {
            Some(Ok(Ok(_))) => Response::Appended(Appended::Success),
            Some(Ok(Err(AppendError::Conflict { .. }))) => Response::Appended(Appended::Conflict),
            Some(Ok(Err(AppendError::HigherVote(vote)))) => {
                Response::Appended(Appended::HigherVote(vote))
            }
            Some(Err(fatal)) => Response::Failed(fatal),
            None => Response::Failed("consensus has stopped".into()),
        };
        let mut count = 1;
        if response != Response::Appended(Appended::Success) {
            self.stream = None;
            count = self.unanswered.len();
        }
        let refused = || Response::Failed("an earlier append was refused".into());
        let responses = std::iter::once(response).chain(std::iter::repeat_with(refused));
        let answered = self.unanswered.drain(..count).map(|(id, bytes)| {
            self.bytes -= bytes;
            id
        });
        answered.zip(responses).collect()
    }
}

impl<E: RaftRuntime> RaftStream<E> {
    fn new(replica: &Replica<E>) -> RaftStream<E> {
        let (requests, mut queue) = mpsc::unbounded_channel();
        let results = replica.raft().stream_append(stream::poll_fn(move |cx| queue.poll_recv(cx)));
        let results = results.map(|result| result.map_err(|fatal| fatal.to_string())).boxed();
        RaftStream { requests, results }
    }
}
