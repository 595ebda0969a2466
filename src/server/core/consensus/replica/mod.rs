//! [`Replica`], the handle to this node's Raft replica.

mod keys;
mod options;
mod pages;
mod start;
mod tasks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{Fatal, LinearizableReadError, RaftError};
use openraft::{LinearizerOption, LogIdOptionExt, ServerState};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use crate::core::consensus::election::stall::StallState;
use crate::core::intake::LaneTurns;
use crate::core::machine::{Command, Machine, Reply};
use crate::core::storage::{LogStore, Storage, StorageError};
use crate::support::env::{Watch, WatchSender};
use crate::support::log::error;
use crate::support::planted::{Bug, planted};
use crate::types::{ChannelId, ClusterId, LaneId, NodeId, Payload, PayloadKey, Timestamp};

use super::changes::Changes;
use super::disk::space::DiskSpace;
use super::election::failure_detector::FailureDetector;
use super::election::leadership::Handover;
use super::election::participation::LeaderContact;
use super::election::preparation::Preparation;
use super::election::timeouts::{Timeouts, Times};
use super::error::{ProposeError, StartError};
use super::member::{Leadership, Member, ReplicaStatus, Role};
use super::memory::Shortages;
use super::payload::lookup::PayloadError;
use super::peer::addresses::Addresses;
use super::peer::dial::ASK_ROUND_TRIPS;
use super::peer::link::Link;
use super::peer::links::Links;
use super::peer::rpc::Request;
use super::peer::token::SharedToken;
use super::propose::clock::LogClock;
use super::propose::proposer::{Done, Proposer};
use super::raft::config::RaftRuntime;
use super::raft::instance::Raft;
use super::raft::log_activity::LogActivity;
use super::shared_state::{Audit, SharedState};
use super::snapshot::receive::Inbox;
use super::timings::TimingsRecorder;

pub use options::Options;
pub(crate) use pages::{PageCounts, PageError};
pub use start::start;

/// This node's Raft replica: proposes commands, reads the machine and changes the membership. Cheap
/// to clone.
///
/// Dropping handles stops nothing; [`Replica::shutdown`] does.
pub struct Replica<E: RaftRuntime>(Arc<Inner<E>>);

struct Inner<E: RaftRuntime> {
    cluster: ClusterId,
    member: Member,
    raft: Raft<E>,
    shared: Arc<SharedState>,
    addresses: Addresses,
    version_max: u16,
    token: SharedToken,
    detector: FailureDetector,
    proposer: Proposer,
    clock: LogClock<E>,
    leadership: Watch<Leadership>,
    space: Watch<DiskSpace>,
    /// The reason why publishes are blocked for lack of disk space, if they are.
    write_block: Watch<Option<String>>,
    shortages: Shortages,
    paging: pages::Paging,
    key_index: Arc<crate::core::keys::Index>,
    stop: WatchSender<bool>,
    stopped: Watch<bool>,
    /// Held during a change of the membership.
    changing: Arc<Mutex<()>>,
    inbox: Inbox,
    handover: Handover,
    preparation: Preparation,
    contact: LeaderContact,
    stall_state: StallState,
    timings: TimingsRecorder,
    links: Links<E>,
    timeouts: Timeouts,
    log_activity: LogActivity,
    /// Keeps the directory locked until the end.
    storage: parking_lot::Mutex<Option<Storage>>,
    env: E,
}

/// Asks a member an empty question, and says whether it was answered.
pub(crate) type RoundTrip = Box<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>;

impl<E: RaftRuntime> Clone for Replica<E> {
    fn clone(&self) -> Self {
        Replica(self.0.clone())
    }
}

impl<E: RaftRuntime> Replica<E> {
    /// Makes this node the first and only member of a new cluster; its disk must be empty.
    pub async fn bootstrap(&self) -> Result<(), StartError> {
        let members = BTreeMap::from([(self.me().0, self.0.member.clone())]);
        let done = self.0.raft.initialize(members).await;
        done.map_err(|e| match self.failure().filter(StorageError::is_full) {
            Some(full) => StartError::Full(full),
            None => StartError::Bootstrap(e.to_string()),
        })
    }

    /// The cluster token that this node presents; empty if the cluster has none.
    pub fn token(&self) -> String {
        self.0.token.get()
    }

    /// Replaces the cluster token for all later connections.
    pub(crate) fn set_token(&self, token: impl Into<String>) {
        self.0.token.set(token.into());
    }

    /// Whether the disk knows a configuration: bootstrapped, or joined.
    pub async fn is_initialized(&self) -> bool {
        self.0.raft.is_initialized().await.unwrap_or(false)
    }

    /// This node's id.
    pub fn me(&self) -> NodeId {
        self.0.member.id
    }

    /// This node, as it was started.
    pub fn member(&self) -> &Member {
        &self.0.member
    }

    /// Proposes a command on behalf of `source` (fairness is between sources) and waits for its
    /// reply. Dropping the future does not take the command back.
    pub async fn execute(&self, source: u64, command: Command) -> Result<Reply, ProposeError> {
        let (tell, told) = oneshot::channel();
        let done = move |result| {
            let _ = tell.send(result);
        };
        self.enqueue(source, command, Box::new(done));
        told.await.unwrap_or(Err(ProposeError::TenureLost))
    }

    /// Like [`Replica::execute`], with a callback that must be quick and may run before this
    /// returns. A command above the log's level is rejected, and does not enter the log.
    pub fn enqueue(&self, source: u64, command: Command, done: Done) {
        if let Err(rejection) = self.check_command(&command) {
            return done(Ok(Reply::Rejected(rejection)));
        }
        // A seal writes little and frees memory, so it does not wait for disk space.
        let mut needs_space =
            command.events().is_some() && !matches!(command, Command::Announce(_));
        if planted(Bug::GateShutsAll) {
            needs_space = true;
        }
        if needs_space && let Some(lack) = self.0.write_block.peek() {
            return done(Err(ProposeError::NoRoom(lack)));
        }
        if needs_space
            && command.events().is_some()
            && let Some(rejection) = self.refuse_for_memory(&command)
        {
            return done(Ok(Reply::Rejected(rejection)));
        }
        self.submit_with_pages(source, command, done);
    }

    /// Lets the commands that `enqueue` queues share the next entry. Only for the delivery task.
    pub(crate) fn enqueue_together(&self, enqueue: impl FnOnce()) {
        self.0.proposer.submit_together(enqueue);
    }

    /// Scheduling statistics of these lanes in the proposal queue.
    pub fn lane_turns(&self, lanes: &[(ChannelId, LaneId)]) -> Vec<LaneTurns> {
        self.0.proposer.lane_turns(lanes)
    }

    /// The time, in seconds since the Unix epoch, before which all deleted events have left this node's
    /// files. It is 0 until the first such removal since the start.
    pub(crate) fn erased_at_s(&self) -> u64 {
        self.shared().erased_at_s.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Bytes of commands that wait for a log entry.
    pub fn waiting_bytes(&self) -> usize {
        self.0.proposer.waiting_bytes()
    }

    /// Who leads, and whether this node may serve.
    pub fn leadership(&self) -> Watch<Leadership> {
        self.0.leadership.clone()
    }

    /// The step before every planned change of leader.
    pub(crate) fn preparation(&self) -> &Preparation {
        &self.0.preparation
    }

    /// The newest protocol version that this node speaks.
    pub(crate) fn protocol_version(&self) -> u16 {
        self.0.version_max
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> ClusterId {
        self.0.cluster
    }

    /// Reads the machine. Keep the closure short: no entries are applied while it runs.
    pub fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        read(&self.0.shared.read())
    }

    /// Subscribes to the channels whose state changes from now on.
    pub fn changes(&self) -> Changes {
        self.0.shared.changes.subscribe()
    }

    /// The payload, if it is among the newest in memory. Never blocks.
    pub fn cached_payload(&self, key: PayloadKey) -> Option<Payload> {
        self.0.shared.payloads.cache.get(key)
    }

    /// Like [`Replica::payloads`], but asks no other member.
    pub(super) async fn local_payloads(
        &self,
        keys: Vec<PayloadKey>,
    ) -> Vec<Result<Payload, PayloadError>> {
        let payloads = self.0.shared.payloads.clone();
        let stopping = |key: &PayloadKey| {
            Err(PayloadError::Unavailable { key: *key, reason: "the node is stopping".into() })
        };
        let asked = keys.clone();
        match self.0.env.blocking(move || payloads.read(&keys)).await {
            Some(found) => found,
            None => asked.iter().map(stopping).collect(),
        }
    }

    /// Waits until this node has applied everything acknowledged anywhere before the call (it
    /// must lead, and asks a majority). Returns the index that was reached.
    pub async fn linearize(&self) -> Result<u64, ProposeError> {
        if planted(Bug::StatusWithoutReadIndex) {
            return Ok(self.read(Machine::applied));
        }
        // No earlier answer counts, which makes this a read index.
        let read_index = LinearizerOption::new(Some(Duration::ZERO), self.may_send_heartbeats())
            .with_wait_timeout(self.times().lease());
        match self.0.raft.ensure_linearizable(read_index).await {
            Ok(read) => Ok(read.index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(ProposeError::NotLeader { leader: forward.leader_node })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(ProposeError::NotLeader { leader: None })
            }
            Err(RaftError::Fatal(Fatal::StorageError(error))) => {
                Err(ProposeError::Storage(error.to_string()))
            }
            Err(RaftError::Fatal(_)) => Err(ProposeError::ShuttingDown),
        }
    }

    /// This node's wall-clock time.
    pub fn wall(&self) -> Timestamp {
        self.0.clock.wall()
    }

    /// Log time: the clock that stamps entries while this node leads.
    pub fn now(&self) -> Timestamp {
        self.0.clock.now()
    }

    /// This node's result for the checkpoint at `index`, once computed. Only the last few are kept.
    pub fn audit_local(&self, index: u64) -> Option<Audit> {
        self.0.shared.audit_at(index)
    }

    /// All results that are kept, with their log indexes, the oldest first.
    pub(crate) fn recent_audits(&self) -> Vec<(u64, Audit)> {
        self.0.shared.recent_audits()
    }

    /// The current status of this replica.
    pub fn status(&self) -> ReplicaStatus {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let role = match metrics.state {
            _ if metrics.running_state.is_err() => Role::Stopped,
            ServerState::Learner => Role::Learner,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Leader => Role::Leader,
            ServerState::Shutdown => Role::Stopped,
        };
        let payloads = &self.0.shared.payloads;
        let failure = self.0.shared.failure();
        let stopped = metrics.running_state.as_ref().err().map(|error| error.to_string());
        let applied = self.0.shared.read().applied();
        // openraft reports a commit before the log is truncated and written for it. Its report is
        // needed only for a snapshot, whose commit the log is not told.
        let reported = metrics.local_committed.index().unwrap_or(0).min(applied);
        ReplicaStatus {
            role,
            term: metrics.current_term,
            leader: metrics.current_leader.map(NodeId),
            tenure: self.0.leadership.peek().tenure,
            applied,
            committed: reported.max(self.0.log_activity.committed()),
            committed_anywhere: metrics.cluster_committed.index().unwrap_or(0),
            last_log: metrics.last_log_index.unwrap_or(0),
            purged: metrics.purged.index().unwrap_or(0),
            snapshot_index: metrics.snapshot.index().unwrap_or(0),
            log_bytes: payloads.log.bytes(),
            store_bytes: payloads.store.bytes(),
            damage: payloads.store.damage().peek(),
            snapshots: self.0.shared.transfers.counts(),
            scrubbed_bytes: self.0.shared.scrubbed.load(Ordering::Relaxed),
            room: self.room(),
            failure: failure
                .map(|error| error.to_string())
                .or(stopped)
                .or_else(|| self.divergence()),
        }
    }

    /// The latest measurement of this node's free disk space.
    pub fn room(&self) -> DiskSpace {
        self.0.space.peek()
    }

    /// The reason why publishes are blocked for lack of disk space, if they are.
    pub fn lacks_room(&self) -> Option<String> {
        self.0.write_block.peek()
    }

    /// For how long this node has slowed the suppliers, so that followers caught up.
    pub(crate) fn suppliers_slowed(&self) -> Duration {
        self.0.shared.throttle.slowed()
    }

    /// Where this node's scheduling delay is recorded.
    pub(crate) fn timings_recorder(&self) -> &TimingsRecorder {
        &self.0.timings
    }

    /// The storage error that stopped this replica, if any.
    pub fn failure(&self) -> Option<StorageError> {
        self.0.shared.failure()
    }

    /// Completes when this replica has stopped: shut down, or its storage failed.
    pub async fn stopped(&self) {
        self.0.stopped.clone().wait_for(|stopped| *stopped).await;
    }

    /// Fails pending proposals, stops openraft and closes the log. Idempotent.
    pub async fn shutdown(&self) {
        self.stop_now();
        if let Err(error) = self.0.raft.shutdown().await {
            error!(%error, "openraft did not end cleanly");
        }
        self.0.links.close();
        let storage = self.0.storage.lock().take();
        let closed = self.0.env.blocking(move || storage.map(|storage| storage.log.close()));
        closed.await;
    }

    pub(super) fn stop_now(&self) {
        self.0.proposer.stop();
        self.0.shared.changes.close();
        self.0.stop.set(true);
    }

    pub(super) fn raft(&self) -> &Raft<E> {
        &self.0.raft
    }

    pub(super) fn link_to(&self, member: Member) -> Link<E> {
        self.0.links.separate(member)
    }

    pub(super) fn links(&self) -> &Links<E> {
        &self.0.links
    }

    /// The time limits of consensus that apply now.
    pub(crate) fn times(&self) -> Times {
        self.0.timeouts.current()
    }

    /// Adapts the time limit for connecting to a member and asking it, to the timing and the link.
    /// It grows only so far, because a status waits that long for a hung member.
    pub(crate) fn time_to_ask(&self, member: NodeId, limit: Duration) -> Duration {
        self.times().scale(limit).min(2 * limit)
            + ASK_ROUND_TRIPS * self.0.timeouts.round_trip_to(member.0)
    }

    pub(crate) fn timeouts(&self) -> &Timeouts {
        &self.0.timeouts
    }

    pub(super) fn log_activity(&self) -> &LogActivity {
        &self.0.log_activity
    }

    /// Makes round trips to a member, on a connection of their own. Each ends within the patience.
    pub(crate) fn round_trips_to(&self, member: Member) -> RoundTrip {
        let link = self.link_to(member);
        let timeouts = self.0.timeouts.clone();
        Box::new(move || {
            let asked = link.call(&Request::Room, Vec::new(), timeouts.current().patience());
            Box::pin(async move { asked.await.is_ok() })
        })
    }

    pub(super) fn patience(&self) -> Duration {
        self.times().patience()
    }

    pub(super) fn inbox(&self) -> &Inbox {
        &self.0.inbox
    }

    pub(super) fn handover(&self) -> &Handover {
        &self.0.handover
    }

    pub(super) fn contact(&self) -> &LeaderContact {
        &self.0.contact
    }

    pub(super) fn shortages(&self) -> &Shortages {
        &self.0.shortages
    }

    pub(super) fn stall_state(&self) -> &StallState {
        &self.0.stall_state
    }

    pub(super) fn detector(&self) -> &FailureDetector {
        &self.0.detector
    }

    pub(super) fn addresses(&self) -> &Addresses {
        &self.0.addresses
    }

    pub(super) fn shared(&self) -> &SharedState {
        &self.0.shared
    }

    pub(crate) fn log(&self) -> &LogStore {
        &self.0.shared.payloads.log
    }

    pub(super) fn env(&self) -> &E {
        &self.0.env
    }

    /// The greatest node id that was ever a member, as far as this node has applied the log.
    pub(crate) fn last_node(&self) -> u64 {
        self.0.shared.last_node()
    }

    pub(crate) async fn membership_lock(&self) -> OwnedMutexGuard<()> {
        self.0.changing.clone().lock_owned().await
    }
}
