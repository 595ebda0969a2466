//! openraft's network: sends its requests to other members.
//!
//! Every transport failure is reported as `Unreachable`, because openraft backs off after that error
//! and retries any other at once. The time limits are our own, which stretch, and not openraft's.
//!
//! A new leader finds where a peer's log matches its own by binary search, and openraft attaches
//! entries to each probe. Entries that would have to be read from disk are omitted until the peer
//! is known to lack them. Of those in memory, only the last few are tried first.

use std::future::Future;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::Stream;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkV2};

use crate::core::consensus::divergence::KeyEntry;
use crate::support::env::Watch;
use crate::support::log::info;
use crate::support::planted::{Bug, planted};
use crate::types::NodeId;

use super::appending::{self, Answers};
use super::link::{CallError, Link};
use super::links::{LinkKind, Links};
use super::rpc::{AppendHead, Appended, EntryHead, Request, Response};
use crate::core::consensus::catch_up::read_ahead::ReadAhead;
use crate::core::consensus::election::log_regression::Confirmed;
use crate::core::consensus::election::timeouts::Timeouts;
use crate::core::consensus::member::Member;
use crate::core::consensus::raft::config::{
    Proposal, RaftEntry, RaftLogId, RaftPayload, RaftRuntime, RaftVote, Types,
};
use crate::core::consensus::raft::entry::{entry_id, is_unread, pack};
use crate::core::consensus::raft::log_activity::LogActivity;
use crate::core::consensus::snapshot::build::{RaftSnapshot, SnapshotData};
use crate::core::consensus::snapshot::send::SnapshotSender;

/// Bytes of entry bodies in one append; a single entry may exceed it.
const APPEND_BYTES_MAX: usize = 4 << 20;
/// Bytes of the last entries that a probe tries first. A follower mostly lacks no more.
const PROBE_BYTES: usize = 16 << 10;

/// Creates a [`Peer`] for each of openraft's clients.
#[derive(Clone)]
pub(crate) struct Peers<E> {
    pub links: Links<E>,
    pub timeouts: Timeouts,
    pub log_activity: LogActivity,
    pub confirmed: Confirmed,
    pub sender: SnapshotSender,
    pub env: E,
}

impl<E: RaftRuntime> Peers<E> {
    fn peer(&self, target: u64, member: &Member, link_kind: LinkKind) -> Peer<E> {
        let Peers { links, timeouts, log_activity, confirmed, sender, env } = self.clone();
        let link = links.get(member, link_kind);
        let heartbeats = links.get(member, LinkKind::Heartbeat);
        Peer {
            target,
            link,
            heartbeats,
            link_kind,
            timeouts,
            log_activity,
            confirmed,
            sender,
            ahead: ReadAhead::default(),
            env,
        }
    }
}

impl<E: RaftRuntime> RaftNetworkFactory<Types<E>> for Peers<E> {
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
    link_kind: LinkKind,
    timeouts: Timeouts,
    log_activity: LogActivity,
    confirmed: Confirmed,
    sender: SnapshotSender,
    ahead: ReadAhead,
    pub(crate) env: E,
}

impl<E: RaftRuntime> Peer<E> {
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

    /// The latency that further requests in flight can hide.
    pub(super) fn hidable_latency(&self) -> Duration {
        self.timeouts.round_trip_to(self.target)
    }

    /// Watches the index after this node's last entry.
    pub(super) fn log_end(&self) -> Watch<u64> {
        self.log_activity.end()
    }

    /// Whether the request is a probe with more entries than the peer is likely to lack.
    pub(super) fn is_long_probe(&self, rpc: &AppendEntriesRequest<Types<E>>) -> bool {
        rpc.prev_log_id > self.confirmed.by(self.target, &rpc.vote) && probe_start(&rpc.entries) > 0
    }

    /// Sends the end of a long probe, and all of it only if the peer lacks more. A log that has an
    /// entry has all before it, so a success holds for the whole request.
    pub(super) async fn probe(&self, rpc: AppendEntriesRequest<Types<E>>) -> appending::Answer<E> {
        let (skipped, entries) = rpc.entries.split_at(probe_start(&rpc.entries));
        let prev_log_id = skipped.last().map(|entry| entry.log_id).or(rpc.prev_log_id);
        let end = AppendEntriesRequest { prev_log_id, entries: entries.to_vec(), ..rpc };
        match self.send_append(end).await? {
            Err(AppendError::Conflict { .. }) => self.send_append(rpc).await,
            response => Ok(response),
        }
    }

    /// Queues a request behind the earlier ones, and returns the future of its response. One with
    /// [unread](is_unread) entries is queued only when the future is polled.
    pub(super) fn send_append(
        &self,
        rpc: AppendEntriesRequest<Types<E>>,
    ) -> BoxFuture<'_, appending::Answer<E>> {
        let Some(first) = rpc.entries.first() else { return self.append(rpc).boxed() };
        if let Err(error) = self.check_reach(&rpc.vote) {
            return std::future::ready(Err(error)).boxed();
        }
        if is_unread(first) { self.append_unread(rpc).boxed() } else { self.append(rpc).boxed() }
    }
}

/// The position from which `entries` have at most [`PROBE_BYTES`].
fn probe_start(entries: &[RaftEntry]) -> usize {
    let mut bytes = 0;
    let too_far = entries.iter().rposition(|entry| {
        bytes += entry_bytes(entry);
        bytes > PROBE_BYTES
    });
    too_far.map_or(0, |position| position + 1)
}

/// The bytes of an entry's commands.
pub(super) fn entry_bytes(entry: &RaftEntry) -> usize {
    match &entry.payload {
        RaftPayload::Normal(Proposal(bytes)) => bytes.len(),
        _ => 0,
    }
}

pub(crate) fn unreachable_peer<E: RaftRuntime>(reason: impl ToString) -> Unreachable<Types<E>> {
    Unreachable::from_string(reason)
}

fn unexpected<E: RaftRuntime>(response: &Response) -> RPCError<Types<E>> {
    if let Response::Failed(reason) = response {
        return unreachable_peer(reason).into();
    }
    unreachable_peer(format!("unexpected response from the peer: {response:?}")).into()
}

impl<E: RaftRuntime> RaftNetworkV2<Types<E>> for Peer<E> {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types<E>>,
        _: RPCOption,
    ) -> appending::Answer<E> {
        self.send_append(rpc).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s, E>, RPCError<Types<E>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types<E>>> + OptionalSend + Unpin + 'static,
    {
        let answers = appending::answers(self, input);
        Box::pin(std::future::ready(Ok(answers)))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types<E>>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types<E>>, RPCError<Types<E>>> {
        let times = self.timeouts.current();
        // Connects for the entries that follow a victory, or finds that the connection is dead.
        let connected = self.link.call(&Request::Room, Vec::new(), times.patience());
        self.env.spawn(connected.map(drop));
        let node = rpc.vote.leader_id.node_id;
        self.heartbeats.tell(&Request::Candidate { node, keys: self.key_entries() });
        let request = Request::Vote {
            pre: false,
            vote: rpc.vote,
            last: rpc.last_log_id,
            leadership_transfer: rpc.leadership_transfer_from.is_some(),
        };
        let answer = self.heartbeats.call(&request, Vec::new(), times.disk_stall()).await;
        match answer.map_err(unreachable_peer::<E>)?.0 {
            Response::Voted { vote, last, granted } => Ok(VoteResponse::new(vote, last, granted)),
            other => Err(unexpected(&other)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types<E>>, StreamingError<Types<E>>> {
        self.send_key_entries(vote);
        let (link, env, ttl) = (&self.link, &self.env, option.hard_ttl());
        let sent = self.sender.send(NodeId(self.target), link, env, vote, snapshot, ttl);
        let sent = tokio::select! { biased;
            closed = cancel => return Err(closed.into()),
            sent = sent => sent,
        };
        sent.map(SnapshotResponse::new).map_err(|reason| unreachable_peer(reason).into())
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types<E>>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<E>>, RPCError<Types<E>>> {
        if planted(Bug::SuccessorUntold) {
            return Ok(Ok(()));
        }
        let (from, last) = (*rpc.from_leader(), rpc.last_log_id().copied());
        let request = Request::Transfer { from, to: *rpc.to_node_id(), last };
        // The peer answers once it has the last entry, so this request must not block the log's
        // link.
        let ttl = self.timeouts.current().disk_stall();
        let answer = self.heartbeats.call(&request, Vec::new(), ttl).await;
        match answer.map_err(unreachable_peer::<E>)?.0 {
            Response::Transferred(Ok(())) => Ok(Ok(())),
            Response::Transferred(Err(reason)) => {
                info!(reason, "the peer did not take over leadership");
                Ok(Err(TransferLeaderError::LogNotFlushed { expected: last, actual: None }))
            }
            other => Err(unexpected(&other)),
        }
    }
}

impl<E: RaftRuntime> Peer<E> {
    /// Queues as many of the entries as go in a frame, and returns the future of the response.
    fn append(
        &self,
        rpc: AppendEntriesRequest<Types<E>>,
    ) -> impl Future<Output = appending::Answer<E>> + Send + '_ {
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
        let bytes: u64 = heads.iter().map(|head| u64::from(head.len)).sum();
        let (vote, prev) = (rpc.vote, rpc.prev_log_id);
        let head = AppendHead {
            vote: rpc.vote,
            prev: rpc.prev_log_id,
            commit: rpc.leader_commit.filter(|commit| self.has_logged(commit)),
            held: self.confirmed.by(self.target, &vote),
            entries: heads,
        };
        if head.held.is_none() || !self.link.is_in_contact(self.timeouts.current().lease()) {
            self.send_key_entries(vote);
        }
        let request = Request::Append(head);
        let asked = if self.link_kind == LinkKind::Heartbeat {
            self.link.ping(&request).left_future()
        } else {
            self.link.call(&request, bulk, self.timeouts.current().patience()).right_future()
        };
        asked.map(move |answer| {
            if planted(Bug::SilenceIsConsent) && answer.is_err() && !partial {
                return Ok(Ok(last.or(prev)));
            }
            let (response, _) = answer.map_err(unreachable_peer::<E>)?;
            if matches!(response, Response::Appended(Appended::Success)) {
                self.sender.note_stored(NodeId(self.target), bytes, self.env.monotonic());
            }
            let matched = match (response, prev) {
                (Response::Appended(Appended::Success), _) => last.or(prev),
                (Response::Appended(Appended::Partial(upto)), _) => upto,
                (Response::Appended(Appended::Conflict), Some(log_id)) => {
                    return Ok(Err(AppendError::Conflict { log_id, hint: None }));
                }
                (Response::Appended(Appended::HigherVote(vote)), _) => {
                    return Ok(Err(AppendError::HigherVote(vote)));
                }
                (other, _) => return Err(unexpected(&other)),
            };
            self.confirm(vote, matched);
            Ok(Ok(matched))
        })
    }

    /// Whether the entry is in this node's log, or was purged from it.
    ///
    /// A new leader repeats the last commit that it has heard of. If a reverted disk has helped to
    /// elect it, its log may lack that entry. The peer would then count entries as applied that have
    /// yet to be written, and skip them.
    fn has_logged(&self, entry: &RaftLogId) -> bool {
        self.sender.shared.upgrade().is_some_and(|shared| {
            let log = &shared.payloads.log;
            log.id(entry.index) == Some(entry_id(entry))
                || log.state().purged.is_some_and(|purged| entry.index < purged.index)
        })
    }

    /// Queues this node's key entries. The answer is not needed, because
    /// a peer whose entries differ refuses the next request too.
    fn send_key_entries(&self, vote: RaftVote) {
        self.link.tell(&Request::KeyEntries { vote, keys: self.key_entries() });
    }

    fn key_entries(&self) -> Vec<KeyEntry> {
        let shared = self.sender.shared.upgrade();
        shared.map(|shared| shared.committed.lock().key_entries()).unwrap_or_default()
    }

    /// Records that the peer has everything up to `upto`. Heartbeat responses may arrive out of
    /// order.
    fn confirm(&self, vote: RaftVote, upto: Option<RaftLogId>) {
        self.confirmed.note(self.target, vote, upto);
        if let Some(last) = self.confirmed.by(self.target, &vote) {
            self.sender.note_confirmed(NodeId(self.target), self.link.incarnation(), last.index);
        }
    }

    /// Reads the entries from disk only for a peer that answers and has confirmed everything before
    /// them. Until both are known, the request goes without them.
    async fn append_unread(&self, rpc: AppendEntriesRequest<Types<E>>) -> appending::Answer<E> {
        let is_guess = rpc.prev_log_id > self.confirmed.by(self.target, &rpc.vote);
        if is_guess || !self.link.has_answered_within(self.timeouts.current().lease()) {
            let answer = self.append(AppendEntriesRequest { entries: Vec::new(), ..rpc }).await?;
            if is_guess || answer.is_err() {
                return Ok(answer);
            }
        }
        let entries = self.read(&rpc.entries).await?;
        self.append(AppendEntriesRequest { entries, ..rpc }).await
    }

    /// Reads a prefix of the placeholder entries from disk, as much as fits in one append. It stops
    /// at the first entry that another leader has overwritten.
    async fn read(&self, unread: &[RaftEntry]) -> Result<Vec<RaftEntry>, Unreachable<Types<E>>> {
        let log = self.sender.shared.upgrade().map(|shared| shared.payloads.log.clone());
        let log = log.ok_or_else(|| unreachable_peer("this node has stopped"))?;
        let start = unread.first().map_or(0, |entry| entry.log_id.index);
        let read = self.ahead.read(&log, start..start + unread.len() as u64, &self.env).await;
        let read = read.map_err(unreachable_peer)?;
        let meant = read.into_iter().zip(unread).take_while(|(is, was)| is.log_id == was.log_id);
        Ok(meant.map(|(entry, _)| entry).collect())
    }
}

impl From<CallError> for String {
    fn from(error: CallError) -> String {
        error.to_string()
    }
}
