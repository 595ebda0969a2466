//! openraft's network: sends its requests to other members.
//!
//! Each peer has three connections, so that small messages never wait behind large ones: one for
//! log entries and votes, one for heartbeats and handovers, and one for snapshots. They outlive
//! elections. Every transport failure is reported as `Unreachable`, because openraft backs off
//! after that error and retries any other at once.
//!
//! A new leader finds where a peer's log matches its own by binary search, and openraft attaches
//! entries to each probe. Entries that would have to be read from disk are omitted until the peer
//! is known to lack them.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::Stream;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkV2};

use crate::support::planted::{Bug, planted};
use crate::transport::Net;
use crate::types::NodeId;

use super::appending::{self, Answers};
use super::dial::Dialer;
use super::link::{CallError, Link};
use super::restarts::PeerRun;
use super::rpc::{AppendHead, Appended, EntryHead, Request, Response};
use crate::core::consensus::election::log_regression::Confirmed;
use crate::core::consensus::member::Member;
use crate::core::consensus::raft::config::{
    RaftEntry, RaftLogId, RaftRuntime, RaftVote, Timing, Types,
};
use crate::core::consensus::raft::entry::{is_unread, pack};
use crate::core::consensus::raft::log_store::RaftLog;
use crate::core::consensus::snapshot::build::{RaftSnapshot, SnapshotData};
use crate::core::consensus::snapshot::send::SnapshotSender;

/// Bytes of entry bodies in one append; a single entry may exceed it.
const APPEND_BYTES_MAX: usize = 4 << 20;
/// A follower whose disk stalls is waited for this long before its entries are sent again.
const APPEND_WAIT_MIN: Duration = Duration::from_secs(1);

/// Which of a peer's connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LinkKind {
    Log,
    Heartbeat,
    Snapshot,
}

/// Creates a [`Peer`] for each of openraft's clients, and caches the connections.
pub(crate) struct Peers<N, E> {
    dialer: Dialer<N>,
    env: E,
    links: BTreeMap<(u64, LinkKind), (Member, Link<E>)>,
    peer_runs: BTreeMap<u64, PeerRun>,
    confirmed: Confirmed,
    sender: SnapshotSender,
    timing: Timing,
}

impl<N: Net, E: RaftRuntime> Peers<N, E> {
    pub fn new(dialer: Dialer<N>, env: E, sender: SnapshotSender, timing: Timing) -> Peers<N, E> {
        let (links, peer_runs, confirmed) = Default::default();
        Peers { dialer, env, links, peer_runs, confirmed, sender, timing }
    }

    fn link(&mut self, target: u64, member: &Member, link_kind: LinkKind) -> Link<E> {
        match self.links.get(&(target, link_kind)) {
            Some((known, link)) if known == member => link.clone(),
            _ => {
                let peer_run = self.peer_runs.entry(target).or_insert_with(PeerRun::new).clone();
                let (dialer, env) = (self.dialer.clone(), self.env.clone());
                let link = Link::sharing(peer_run, member.clone(), dialer, self.timing, env);
                self.links.insert((target, link_kind), (member.clone(), link.clone()));
                link
            }
        }
    }

    fn peer(&mut self, target: u64, member: &Member, link_kind: LinkKind) -> Peer<E> {
        let [link, heartbeats] =
            [link_kind, LinkKind::Heartbeat].map(|link_kind| self.link(target, member, link_kind));
        let (env, confirmed) = (self.env.clone(), self.confirmed.clone());
        Peer { target, link, heartbeats, env, link_kind, confirmed, sender: self.sender.clone() }
    }
}

impl<N: Net, E: RaftRuntime> RaftNetworkFactory<Types<E>> for Peers<N, E> {
    type Network = Peer<E>;

    async fn new_client(&mut self, target: u64, member: &Member) -> Peer<E> {
        self.peer(target, member, LinkKind::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Peer<E> {
        self.peer(target, member, LinkKind::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, member: &Member) -> Peer<E> {
        self.peer(target, member, LinkKind::Snapshot)
    }
}

/// One connection to one peer, as openraft uses it.
pub(crate) struct Peer<E> {
    target: u64,
    link: Link<E>,
    heartbeats: Link<E>,
    pub(crate) env: E,
    link_kind: LinkKind,
    confirmed: Confirmed,
    sender: SnapshotSender,
}

impl<E: RaftRuntime> Peer<E> {
    async fn ask(
        &self,
        request: Request,
        bulk: Vec<Bytes>,
        ttl: Duration,
    ) -> Result<Response, RPCError<Types<E>>> {
        match self.link.call(&request, bulk, ttl).await {
            Ok((Response::Failed(reason), _)) => Err(unreachable_peer(reason).into()),
            Ok((response, _)) => Ok(response),
            Err(error) => Err(unreachable_peer(error).into()),
        }
    }

    /// Refuses to send entries to a follower that should get a snapshot instead. This goes by what
    /// the follower has confirmed, because a leader's probes may reach further back.
    fn check_reach(&self, vote: &RaftVote) -> Result<(), RPCError<Types<E>>> {
        match self.confirmed.by(self.target, vote) {
            Some(last) if self.sender.has_left_behind(last.index) => {
                let reason =
                    format!("node {} lacks all after {last}: it gets a snapshot", self.target);
                Err(unreachable_peer(reason).into())
            }
            _ => Ok(()),
        }
    }

    /// Whether this node has applied the entry, so that no commit depends on this peer having it.
    pub(crate) fn is_applied(&self, entry: Option<RaftLogId>) -> bool {
        entry.is_some_and(|entry| self.sender.has_applied(entry.index))
    }

    fn append_ttl(&self, option: &RPCOption) -> Duration {
        match self.link_kind {
            LinkKind::Heartbeat => option.soft_ttl(),
            _ => option.hard_ttl().max(APPEND_WAIT_MIN),
        }
    }
}

pub(crate) fn unreachable_peer<E: RaftRuntime>(reason: impl ToString) -> Unreachable<Types<E>> {
    Unreachable::from_string(reason)
}

fn unexpected<E: RaftRuntime>(response: &Response) -> RPCError<Types<E>> {
    unreachable_peer(format!("unexpected response from the peer: {response:?}")).into()
}

impl<E: RaftRuntime> RaftNetworkV2<Types<E>> for Peer<E> {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types<E>>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types<E>>, RPCError<Types<E>>> {
        if !rpc.entries.is_empty() {
            self.check_reach(&rpc.vote)?;
        }
        match rpc.entries.first().is_some_and(is_unread) {
            true => self.append_unread(rpc, &option).await,
            false => self.append(rpc, &option).await,
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s, E>, RPCError<Types<E>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types<E>>> + OptionalSend + Unpin + 'static,
    {
        let answers = appending::answers(self, input, option);
        Box::pin(std::future::ready(Ok(answers)))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types<E>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<E>>, RPCError<Types<E>>> {
        self.ask_vote(rpc, false, option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types<E>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<E>>, RPCError<Types<E>>> {
        self.ask_vote(rpc, true, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types<E>>, StreamingError<Types<E>>> {
        let (link, env, ttl) = (&self.link, &self.env, option.hard_ttl());
        let sent = self.sender.send(link, env, vote, snapshot, ttl);
        let sent = tokio::select! { biased;
            closed = cancel => return Err(closed.into()),
            sent = sent => sent,
        };
        sent.map(SnapshotResponse::new).map_err(|reason| unreachable_peer(reason).into())
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types<E>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<E>>, RPCError<Types<E>>> {
        if planted(Bug::SuccessorUntold) {
            return Ok(Ok(()));
        }
        let (from, last) = (*rpc.from_leader(), rpc.last_log_id().copied());
        let request = Request::Transfer { from, to: *rpc.to_node_id(), last };
        // The peer answers once it has the last entry, so this request must not block the log's
        // link.
        let answer = self.heartbeats.call(&request, Vec::new(), option.soft_ttl()).await;
        match answer.map_err(unreachable_peer::<E>)?.0 {
            Response::Transferred(Ok(())) => Ok(Ok(())),
            Response::Transferred(Err(reason)) => {
                tracing::info!(reason, "the peer did not take over leadership");
                Ok(Err(TransferLeaderError::LogNotFlushed { expected: last, actual: None }))
            }
            other => Err(unexpected(&other)),
        }
    }
}

impl<E: RaftRuntime> Peer<E> {
    /// Sends as many of the entries as go in a frame.
    async fn append(
        &self,
        rpc: AppendEntriesRequest<Types<E>>,
        option: &RPCOption,
    ) -> Result<AppendEntriesResponse<Types<E>>, RPCError<Types<E>>> {
        let total = rpc.entries.len();
        let (mut heads, mut bulk, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut last = None;
        for entry in rpc.entries {
            let log_id = entry.log_id;
            let entry = pack(entry);
            bytes += entry.body.len();
            if bytes > APPEND_BYTES_MAX && !heads.is_empty() {
                break;
            }
            heads.push(EntryHead { id: entry.id, kind: entry.kind, len: entry.body.len() as u32 });
            bulk.push(entry.body);
            last = Some(log_id);
        }
        let partial = heads.len() < total;
        let (vote, prev) = (rpc.vote, rpc.prev_log_id);
        let head = AppendHead {
            vote: rpc.vote,
            prev: rpc.prev_log_id,
            commit: rpc.leader_commit,
            held: self.confirmed.by(self.target, &vote),
            entries: heads,
        };
        let ttl = self.append_ttl(option);
        let answer = self.ask(Request::Append(head), bulk, ttl).await;
        if planted(Bug::SilenceIsConsent) && answer.is_err() && !partial {
            return Ok(AppendEntriesResponse::Success);
        }
        match answer? {
            Response::Appended(Appended::Success) => {
                self.confirm(vote, last.or(prev));
                Ok(match partial {
                    true => AppendEntriesResponse::PartialSuccess(last),
                    false => AppendEntriesResponse::Success,
                })
            }
            Response::Appended(Appended::Partial(upto)) => {
                self.confirm(vote, upto);
                Ok(AppendEntriesResponse::PartialSuccess(upto))
            }
            Response::Appended(Appended::Conflict) => Ok(AppendEntriesResponse::Conflict),
            Response::Appended(Appended::HigherVote(vote)) => {
                Ok(AppendEntriesResponse::HigherVote(vote))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Records that the peer has everything up to `upto`. Heartbeat responses may arrive out of
    /// order.
    fn confirm(&self, vote: RaftVote, upto: Option<RaftLogId>) {
        self.confirmed.note(self.target, vote, upto);
        if let Some(last) = self.confirmed.by(self.target, &vote) {
            self.sender.keep_for(NodeId(self.target), last.index);
        }
    }

    /// Sends the request without its entries first. They are read from disk only if the peer
    /// answers and had already confirmed everything before them.
    async fn append_unread(
        &self,
        rpc: AppendEntriesRequest<Types<E>>,
        option: &RPCOption,
    ) -> Result<AppendEntriesResponse<Types<E>>, RPCError<Types<E>>> {
        let is_guess = rpc.prev_log_id > self.confirmed.by(self.target, &rpc.vote);
        match self.append(AppendEntriesRequest { entries: Vec::new(), ..rpc }, option).await? {
            AppendEntriesResponse::Success if is_guess => {
                return Ok(AppendEntriesResponse::PartialSuccess(rpc.prev_log_id));
            }
            AppendEntriesResponse::Success => {}
            refused => return Ok(refused),
        }
        let entries = self.read(&rpc.entries).await?;
        let last = entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id);
        Ok(match self.append(AppendEntriesRequest { entries, ..rpc }, option).await? {
            AppendEntriesResponse::Success => AppendEntriesResponse::PartialSuccess(last),
            other => other,
        })
    }

    /// Reads a prefix of the placeholder entries from disk, as much as fits in one append. It stops
    /// at the first entry that another leader has overwritten.
    async fn read(&self, unread: &[RaftEntry]) -> Result<Vec<RaftEntry>, Unreachable<Types<E>>> {
        let log = self.sender.shared.upgrade().map(|shared| shared.payloads.log.clone());
        let log = log.ok_or_else(|| unreachable_peer("this node has stopped"))?;
        let start = unread.first().map_or(0, |entry| entry.log_id.index);
        let log = RaftLog::new(log, self.env.clone());
        let read =
            log.read_append(start, start + unread.len() as u64).await.map_err(unreachable_peer)?;
        let meant = read.into_iter().zip(unread).take_while(|(is, was)| is.log_id == was.log_id);
        Ok(meant.map(|(entry, _)| entry).collect())
    }

    async fn ask_vote(
        &self,
        rpc: VoteRequest<Types<E>>,
        pre: bool,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<E>>, RPCError<Types<E>>> {
        let request = Request::Vote {
            pre,
            vote: rpc.vote,
            last: rpc.last_log_id,
            leadership_transfer: rpc.leadership_transfer,
        };
        match self.ask(request, Vec::new(), option.soft_ttl()).await? {
            Response::Voted { vote, last, granted } => Ok(VoteResponse::new(vote, last, granted)),
            other => Err(unexpected(&other)),
        }
    }
}

impl From<CallError> for String {
    fn from(error: CallError) -> String {
        error.to_string()
    }
}
