//! The history of a run: records stamped by a single clock. It is the only input of the invariants.
//!
//! An invocation and its outcome are separate records. An outcome is unknown if it says so or was
//! never recorded. On disk a history is JSONL, one [`Record`] per line.

pub mod body;
pub mod content;
mod file;
mod once;
pub mod predicate;
mod quality;

use aqueduct::wire::admin::{Answer, Members, Role};
use serde::{Deserialize, Serialize};

pub use content::Content;
pub use file::{Writer, is_torn, read};
pub use once::{Once, ScheduleCounts};
pub use predicate::Predicate;
pub use quality::{
    Cut, Definition, DropReason, Ending, EventQos, ON_FILTER_ERROR, QosProperties, is_exclusive,
};

/// Identifies an event within a run. Its [`body`] begins with it.
pub type EventId = u64;

/// The name of a consumer that takes each event as soon as it is due, and whose proxy nobody changes.
pub const PUNCTUAL: &str = "punctual";

/// One entry of a history.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// Microseconds since the run began, on the one clock of the recorder.
    pub at: u64,
    /// The actor: `supplier-1`, `worker/2`, `node-3`, `observer`, `nemesis`.
    pub by: String,
    #[serde(flatten)]
    pub what: What,
}

/// The payload of a record. Nodes are identified by id, durable consumers by the name of their
/// proxy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum What {
    /// The run entered a phase.
    Phase {
        phase: Phase,
    },
    /// The date on the recorder's machine, in microseconds since the Unix epoch.
    Date {
        unix_us: u64,
    },
    /// The channel has these limits from now on. It has no events or consumers yet.
    Quota {
        channel: String,
        max_bytes: Option<u64>,
        max_events_per_s: Option<u64>,
    },
    /// The limits are about to be removed.
    QuotaLifted,

    /// A supplier is about to publish an event: number `number` of `lane`. An event published again
    /// on the same lane with the same number is the same event. Over HTTP there is no lane: its name
    /// is empty.
    Publish {
        event: EventId,
        channel: String,
        lane: String,
        number: u64,
        digest: u64,
        bytes: u32,
        #[serde(default, skip_serializing_if = "EventQos::is_none")]
        asks: EventQos,
    },
    /// The outcome of a `Publish`.
    Published {
        event: EventId,
        outcome: Outcome<Place>,
    },

    /// A durable consumer exists from here on and is offered every event with a larger sequence.
    Subscribed {
        consumer: String,
        channel: String,
        after: u64,
        max_deliveries: Option<u32>,
        /// The lease of a delivery, after which an unsettled event is redelivered.
        ack_wait_ms: u64,
        /// The limit on unsettled deliveries; 0 if unknown.
        #[serde(default)]
        max_in_flight: u32,
        /// The most deliveries that are on their way to one client or wait there; 0 if unknown.
        #[serde(default)]
        credit: u32,
        /// The QoS of the consumer's proxy.
        #[serde(default, skip_serializing_if = "QosProperties::is_empty")]
        qos: QosProperties,
    },
    /// A durable consumer or a listener begins with this filter. It is recorded before any publish.
    Filtering {
        consumer: String,
        channel: String,
        filter: Predicate,
    },
    /// An operator is about to reconfigure the consumer's proxy.
    Redefine {
        ask: u64,
        consumer: String,
        to: Definition,
    },
    /// The outcome of a `Redefine`.
    Redefined {
        ask: u64,
        outcome: Outcome<Cut>,
    },
    /// The client named in `by` attached to the consumer or detached from it.
    Attached {
        consumer: String,
    },
    Detached {
        consumer: String,
        why: String,
    },
    /// An event reached a client of the consumer.
    Delivered {
        consumer: String,
        channel: String,
        seq: u64,
        /// Lane and number as the delivery names them; both 0 over HTTP.
        lane: u64,
        number: u64,
        /// As read from the body; `None` if the body is not one of ours.
        event: Option<EventId>,
        digest: u64,
        /// The delivery count that it carries, from 1.
        delivery: u32,
        /// Whether it is marked as a possible duplicate.
        marked: bool,
        /// The tenure it was delivered in; 0: not known.
        #[serde(default)]
        tenure: u64,
        /// When it was accepted, by the time of the cluster, in microseconds; 0: not known.
        #[serde(default)]
        accepted_us: u64,
        /// The fencing token of an exclusive consumer's holder; 0 for other consumers.
        #[serde(default, skip_serializing_if = "is_none")]
        fencing: u64,
    },
    /// Follows the `Delivered` of a consumer with long leases: its client begins a job on the event.
    Leased {
        consumer: String,
        seq: u64,
        /// The tenure of the delivery; 0 for a webhook.
        tenure: u64,
        delivery: u32,
        kind: LeaseKind,
    },
    /// A worker has pulled these keys and sequences, and certainly holds them for `leased_ms`.
    KeysTaken {
        consumer: String,
        jobs: Vec<(String, u64)>,
        limit: u32,
        is_ordered: bool,
        leased_ms: u64,
    },
    /// It is about to acknowledge one of them, or to give it back.
    KeyJobEnded {
        consumer: String,
        seq: u64,
        is_done: bool,
    },
    /// A job with a key was accepted.
    KeyJobPublished {
        key: String,
        seq: u64,
    },
    /// A proxy with `rate_limit_per_key` has answered a pull that was sent `took_us` ago, perhaps with nothing.
    RatedPull {
        consumer: String,
        jobs: Vec<(String, u64)>,
        took_us: u64,
        interval_us: u64,
        is_ordered: bool,
    },
    /// A client of a consumer has a connection again, after so long without one.
    Reconnected {
        consumer: String,
        away_ms: u64,
    },
    /// A client is about to settle events.
    Settle {
        consumer: String,
        seqs: Vec<u64>,
        verdict: Verdict,
    },
    /// The outcome of a `Settle`; `Ok` means committed.
    Settled {
        consumer: String,
        seqs: Vec<u64>,
        verdict: Verdict,
        outcome: Outcome<()>,
    },

    /// The consumer's event with this sequence was found in the dead-letter channel after the
    /// drain.
    DeadLetter {
        consumer: String,
        channel: String,
        seq: u64,
    },

    /// A record of the workloads for transactions, schedules and subjects.
    Once(Once),

    /// An observer is about to ask for a linearizable status.
    AskStatus {
        ask: u64,
        via: u64,
    },
    /// The outcome of an `AskStatus`.
    Status {
        ask: u64,
        outcome: Outcome<ClusterView>,
    },
    /// An observer is about to ask who the members are.
    AskMembers {
        ask: u64,
        via: u64,
    },
    /// The outcome of an `AskMembers`.
    Members {
        ask: u64,
        outcome: Outcome<MembersView>,
    },
    /// One node's view of itself.
    Node {
        node: u64,
        view: NodeView,
    },
    /// A node that cannot be reached, or whose process is not there.
    NodeDown {
        node: u64,
    },
    /// A node's state after applying exactly the entries up to `index`.
    StateHash {
        node: u64,
        index: u64,
        hash: u64,
        ledger_ok: bool,
    },
    /// A node holds this entry, and knows it is committed.
    Committed {
        node: u64,
        index: u64,
        term: u64,
        digest: u64,
    },
    /// A log entry in which a leader dropped events of a consumer, for the reason in `judgement`.
    /// It may have had no effect, if the events were settled first.
    Judged {
        index: u64,
        tenure: u64,
        /// The entry's timestamp in cluster time, in microseconds.
        stamp_us: u64,
        consumer: String,
        judgement: DropReason,
        seqs: Vec<u64>,
    },
    /// A log entry in which a leader settled events of a consumer because of its filters. It has no
    /// effect if the filters changed first.
    Excluded {
        index: u64,
        consumer: String,
        ending: Ending,
        seqs: Vec<u64>,
    },
    /// A node read an event that it retains, or failed to for the reason in `problem`. Node 0 is
    /// whichever node served a replay.
    Stored {
        node: u64,
        channel: String,
        seq: u64,
        event: Option<EventId>,
        digest: u64,
        problem: Option<String>,
    },
    /// The resource usage of a node's process.
    Usage {
        node: u64,
        rss_bytes: u64,
        descriptors: u64,
        disk_bytes: u64,
    },

    /// A fault begins, changes or ends.
    Fault {
        fault: String,
        targets: Vec<u64>,
        stage: Stage,
        detail: String,
    },
    /// Acknowledged data on this node's disk was damaged while the node was down: from its next
    /// start on it must not vote, lead or serve until it was wiped.
    Damaged {
        node: u64,
        file: String,
        how: String,
    },
    /// Bytes on this node's disk were changed while it was down. The node need not notice. If the
    /// change is `harmless`, it must continue normally.
    Touched {
        node: u64,
        file: String,
        how: String,
        harmless: bool,
    },
    /// A node's process exited by itself, other than after its removal from the cluster.
    Exited {
        node: u64,
        how: String,
    },
    /// The ids in a node's data directory.
    Identity {
        node: u64,
        cluster: String,
    },
    /// All nodes, which have these ids, passed `/readyz`. The members were asked for afterwards.
    AllReady {
        nodes: Vec<u64>,
        members: MembersView,
    },
    /// The node's disk was wiped; it may join again under another id.
    Wiped {
        node: u64,
    },
    /// A damaged node reported that it was removed and has cleared its data. Its process is a
    /// different node from now on.
    Cleared {
        node: u64,
    },
    /// The disks of these nodes, out of the given total, are full from now on. An empty list means
    /// that space is about to be freed.
    Filled {
        nodes: Vec<u64>,
        of: usize,
    },
    /// Syncs of a node's log files failed. Counts the writes of the same process to those files
    /// afterwards.
    LogSyncFailed {
        node: u64,
        writes_after: u64,
    },
    /// A node installed a snapshot. Gives the bytes received from all senders, and the size of the
    /// resulting files.
    SnapshotReceived {
        node: u64,
        arrived_bytes: u64,
        stored_bytes: u64,
    },
    /// Somebody is about to remove a channel.
    RemoveChannel {
        channel: String,
    },
    /// What had filled the nodes has gone. Gives the refusal that a publish had got, and how much later
    /// publishes began to succeed for good.
    PressureEased {
        refusal: Option<String>,
        resumed_after_ms: Option<u64>,
        has_restarts: bool,
    },
    /// What a node wrote in half a minute, after a minute without work.
    Idled {
        node: u64,
        bytes: u64,
        entries: u64,
    },
    /// An event was corrupted on a node's disk. Says whether it was repaired in time.
    Rotted {
        node: u64,
        file: String,
        repaired: bool,
    },
    /// A node was started on a file in a newer format. `refusal` is its error message if it exited
    /// with one, and `kept` says whether the file is unchanged.
    NewerMet {
        node: u64,
        file: String,
        refusal: Option<String>,
        kept: bool,
    },
    /// A node got SIGHUP after a change of its certificate files. `problem` is what it then does
    /// wrong.
    Reloaded {
        node: u64,
        problem: Option<String>,
    },
    /// The nodes have reloaded their certificates, with no other fault at the time. Gives the node
    /// and port of each connection that closed meanwhile, and the terms before and after.
    AfterReload {
        closed: Vec<(u64, u16)>,
        terms: [u64; 2],
    },
    /// All nodes and archivers are about to be killed.
    SiteLost,
    /// What a new cluster got from the archive after that, or why it could not be restored and read.
    Restored {
        result: Result<Restored, String>,
    },
    /// A violation by events that are not in the history: those that cross a bridge.
    Violated {
        invariant: String,
        detail: String,
    },
    /// A remark for readers, or a coverage count.
    Note {
        key: String,
        count: u64,
        text: String,
    },
}

fn is_none(token: &u64) -> bool {
    *token == 0
}

/// The parts of a run, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Cluster and clients come up.
    Setup,
    /// Load, and faults.
    Faults,
    /// All faults are over; load goes on.
    Heal,
    /// No more publishing; consumers settle everything.
    Drain,
    /// Final observations.
    End,
}

/// The beginning or end of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    Begin,
    End,
}

/// How an invocation ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome<T> {
    Ok(T),
    /// It certainly did not happen. Holds the error code.
    Fail(String),
    /// It may have happened, or may still happen. Holds the reason for the uncertainty.
    Unknown(String),
}

/// The position of an accepted event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The sequence in the channel; 0 if the event was accepted but its sequence is no longer
    /// known.
    pub seq: u64,
    /// It had been accepted by an earlier attempt.
    pub duplicate: bool,
}

/// A cluster that was restored from an archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The newest date that the archive called restorable, in milliseconds since the Unix epoch.
    pub until_ms: u64,
    /// The events that were read from it. Each also has a [`What::Stored`].
    pub events: Vec<EventId>,
}

/// How a consumer settles an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Ack,
    Nack,
    Terminate,
}

/// How a client got an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaseKind {
    Pushed,
    Pulled,
    /// By a pull that was answered after its leases were committed.
    Committed,
    /// In a request of a webhook.
    Posted,
}

/// A node's own view.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    /// Counts the node's restarts, as far as the recorder knows.
    pub life: u64,
    /// `leader`, `follower`, `candidate`, `learner`, `quarantined`, `stopped`.
    pub role: String,
    pub term: u64,
    pub leader: Option<u64>,
    /// The tenure it serves, if it does.
    pub tenure: Option<u64>,
    pub applied: u64,
    pub committed: u64,
    pub snapshot_index: u64,
}

/// A cluster's status as an administrator sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterView {
    pub answered_by: u64,
    pub linearizable: bool,
    pub leader: Option<u64>,
    pub term: u64,
    pub channels: Vec<ChannelView>,
}

/// The membership according to the leader. It may not be committed yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersView {
    pub answered_by: u64,
    pub linearizable: bool,
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
}

impl From<Answer<Members>> for MembersView {
    fn from(answer: Answer<Members>) -> MembersView {
        let (learners, voters): (Vec<_>, Vec<_>) =
            answer.value.members.iter().partition(|member| member.role == Role::Learner);
        MembersView {
            answered_by: answer.answered_by.0,
            linearizable: answer.linearizable,
            voters: voters.iter().map(|member| member.id.0).collect(),
            learners: learners.iter().map(|member| member.id.0).collect(),
        }
    }
}

/// A channel's ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelView {
    pub name: String,
    pub accepted: u64,
    pub last_seq: u64,
    pub retained: u64,
    pub proxies: Vec<ProxyView>,
}

/// A durable consumer's ledger. `offered` must equal the sum of the other counters except
/// `in_flight`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyView {
    pub name: String,
    pub offered: u64,
    pub acked: u64,
    pub filtered: u64,
    pub expired: u64,
    pub discarded: u64,
    pub dead_lettered: u64,
    pub skipped: u64,
    pub pending: u64,
    pub in_flight: u64,
}

/// Stamps records with the run's clock and stores them. Records of one caller keep their order.
pub trait Recorder: Send + Sync + 'static {
    fn record(&self, by: &str, what: What);
}
