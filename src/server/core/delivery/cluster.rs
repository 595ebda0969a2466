//! The interface of sessions and delivery to replication. `consensus::Replica` implements it; tests
//! use a single machine instead.

use std::collections::BTreeSet;
use std::future::Future;
use std::ops::Range;

use futures::future::BoxFuture;

use super::MachinePair;
use crate::core::consensus::Prepare;
use crate::core::machine::{Command, Machine, Reply};
use crate::core::pager::{Budget, TaskEnd};
use crate::types::{
    ChannelId, ClusterId, Code, EventBytes, Payload, PayloadKey, Rejection, Seq, Tenure, Timestamp,
};

/// Called with a command's reply, or with the reason why it was not or may not have been applied.
/// Must be quick.
pub type Done = Box<dyn FnOnce(Result<Reply, Rejection>) + Send>;

/// The replicated state machine as seen from one node.
pub trait Cluster: Clone + Send + Sync + 'static {
    type Changes: Changes;

    /// Queues a command; `done` may be called before this returns. Commands of one source keep
    /// their order, and sources get fair shares.
    fn submit(&self, source: u64, command: Command, done: Done);

    /// Lets the commands that `submit` queues share the next log entry, without waiting for others.
    fn submit_together(&self, submit: impl FnOnce()) {
        submit();
    }

    /// Like [`Cluster::submit`], but a quota's rate takes all events of a publish or none.
    fn submit_whole(&self, source: u64, command: Command, done: Done) {
        self.submit(source, command, done);
    }

    /// Whether the proposal queue is so long that pull suppliers should not be polled.
    fn is_congested(&self) -> bool;

    /// What may stay in memory.
    fn page_budget(&self) -> Budget {
        Budget { records_max: u64::MAX, cached_bytes: u64::MAX }
    }

    /// The refusal of a command with events while memory is short. The log applies it by itself.
    fn refuse_for_memory(&self, _command: &Command) -> Option<Rejection> {
        None
    }

    /// Loads the page that has this event, if it is sealed.
    fn load_page(&self, _channel: ChannelId, _seq: Seq) -> BoxFuture<'_, TaskEnd> {
        Box::pin(std::future::ready(TaskEnd::Done))
    }

    /// Reads the records of the page that has this event, if it is sealed.
    fn read_page(&self, _channel: ChannelId, _seq: Seq) -> BoxFuture<'_, TaskEnd> {
        Box::pin(std::future::ready(TaskEnd::Done))
    }

    /// A key's first event in a range.
    fn first_of_key<'a>(
        &'a self,
        _channel: ChannelId,
        _key: &'a str,
        _range: Range<Seq>,
    ) -> BoxFuture<'a, Result<Option<(Seq, EventBytes)>, Rejection>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The sequence of a key's last event before `end` that is retained and not erased, or 0.
    fn key_version<'a>(
        &'a self,
        _channel: ChannelId,
        _key: &'a str,
        _end: Seq,
    ) -> BoxFuture<'a, Result<Seq, Rejection>> {
        let refusal = Rejection::new(Code::BadRequest, "this cluster has no index of keys");
        Box::pin(std::future::ready(Err(refusal)))
    }

    /// Whether every member lacks these payloads, which could not be read.
    fn are_lost(&self, _keys: Vec<PayloadKey>) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(true))
    }

    /// Registers the step that precedes every planned change of leader.
    fn before_handover(&self, _prepare: Prepare) {}

    /// The cluster's id.
    fn cluster_id(&self) -> ClusterId {
        ClusterId(0)
    }

    /// Reads the replicated machine. Keep the closure short: it blocks applying.
    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T;

    /// Like [`Cluster::read`], together with the in-memory machine of best-effort channels.
    fn read_pair<T>(&self, read: impl FnOnce(MachinePair<'_>) -> T) -> T {
        self.read(|machine| read(MachinePair::new(machine, None)))
    }

    /// Replicated time, as the leader would stamp it now.
    fn now(&self) -> Timestamp;

    /// This node's own clock.
    fn wall(&self) -> Timestamp {
        self.now()
    }

    /// The members' advertised client addresses.
    fn client_addresses(&self) -> Vec<String> {
        Vec::new()
    }

    /// The tenure this node serves, if it does.
    fn tenure(&self) -> Option<Tenure>;

    /// Whether this node became leader through a handover.
    fn was_handed_over(&self) -> bool;

    /// For how many milliseconds a leader goes on after it has last heard from a majority.
    fn leader_patience_ms(&self) -> u64;

    /// Waits until the tenure served differs from `seen`, and returns it. Also returns `None` when
    /// the node stops.
    fn tenure_after(&self, seen: Option<Tenure>) -> impl Future<Output = Option<Tenure>> + Send;

    /// Confirms with a majority that this node leads and has applied everything acknowledged before
    /// the call. This exposes a deposed leader that has not yet heard of its successor.
    fn confirm(&self) -> impl Future<Output = Result<(), Rejection>> + Send;

    /// The rejection for clients while this node does not serve; it names the leader if known.
    fn not_serving(&self) -> Rejection;

    /// Subscribes to the channels whose state changes from now on.
    fn changes(&self) -> Self::Changes;

    /// A payload that is in memory.
    fn cached_payload(&self, key: PayloadKey) -> Option<Payload>;

    /// Reads payloads from memory or disk, in the order of the keys. An error is the reason why
    /// that payload cannot be read.
    fn payloads(
        &self,
        keys: Vec<PayloadKey>,
    ) -> impl Future<Output = Vec<Result<Payload, String>>> + Send;
}

/// A coalesced stream of changed channels.
pub trait Changes: Send + 'static {
    /// The channels changed since the last call; waits for some. `None`: no more will come.
    /// Cancel-safe.
    fn next(&mut self) -> impl Future<Output = Option<BTreeSet<ChannelId>>> + Send;
}
