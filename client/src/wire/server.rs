//! The messages that a server sends on a data connection.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::codec::{Payload, WireError, messages};
use super::deliver::Deliver;
use super::failures::Suspect;
use super::notices::{ExpiredOnArrival, MemberAddresses};
use super::predecessors::Predecessors;
use super::transact::Transacted;
use crate::types::{
    FilterErrors, LaneId, Outcome, ProxyId, Rejection, Seq, SeqRange, Tenure, Timestamp,
};

messages! {
    /// A message from server to client.
    ServerMessage {
        0x40 LaneOpened head,
        0x41 PublishAck head,
        0x42 Done head,
        0x43 Failed head,
        0x44 Poll head,
        0x45 Backlog head,
        0x48 Attached head,
        0x49 Deliver tail,
        0x4a PullDone head,
        0x4b SettleConfirmed head,
        0x4c Closed head,
        0x4d Gap head,
        0x4e Goodbye head,
        0x4f Pong head,
        0x50 FilterFailed head,
        0x51 Moved head,
        0x52 MemberAddresses head,
        0x53 ExpiredOnArrival head,
        0x54 Predecessors head,
        0x55 Suspect head,
        0x56 Transacted head,
    }
}

/// The answer to `OpenLane`. The lane's previous publisher is now fenced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneOpened {
    /// The id of the request.
    pub request: u32,
    /// The lane's id.
    pub lane: LaneId,
    /// The lane's new epoch, which increases with every opening.
    pub epoch: u32,
    /// The epoch since which only this client has opened the lane. If it is later than an epoch
    /// that the client held before, another client had the lane in between.
    pub held_since: u32,
    /// The last accepted lane sequence, or 0 if there is none. The client resends what follows it.
    pub last_sequence: u64,
    /// False if the channel has no durable proxy and no plain subscriber.
    pub channel_interest: bool,
    /// Whether the channel is best-effort. Events that an earlier leader acknowledged may then be
    /// lost, and `last_sequence` does not reflect them.
    pub best_effort: bool,
}

/// Asks a pull supplier for events. The client publishes them on the lane and then sends `Polled`.
/// The lane is not polled again before that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Poll {
    /// The polled lane.
    pub lane: LaneId,
    /// The lane's epoch.
    pub epoch: u32,
    /// The number of this poll among the lane's polls on this connection.
    pub poll: u32,
    /// The most events wanted.
    pub most: u32,
}

/// The answer to one or more publishes of a lane. After a refusal, the lane expects the first
/// refused sequence again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishAck {
    /// The lane.
    pub lane: LaneId,
    /// The epoch of the publishes. The client may have reopened the lane since.
    pub epoch: u32,
    /// The accepted events, in lane order.
    pub runs: Vec<AckRun>,
    /// The reason why the rest of a publish was refused, if it was.
    pub refused: Option<Rejection>,
}

/// Accepted events that are consecutive in both the lane and the channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckRun {
    /// The lane sequence of the first event.
    pub first_sequence: u64,
    /// The number of events.
    pub count: u32,
    /// The channel sequence of the first event, or 0 if the cluster no longer remembers it.
    pub first_seq: Seq,
    /// Whether an earlier publish was accepted. `first_seq` is then the original sequence.
    pub duplicate: bool,
}

/// The answer to a successful request that has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Done {
    /// The id of the request.
    pub request: u32,
}

/// The answer to a refused request. The connection stays open.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    /// The id of the request.
    pub request: u32,
    /// The reason.
    pub rejection: Rejection,
}

/// The answer to `Attach`. Deliveries may follow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attached {
    /// The id of the request.
    pub request: u32,
    /// The consumer's handle.
    pub consumer: u32,
    /// The durable proxy to name in `Settle`, or `None` for a plain subscriber.
    pub proxy: Option<ProxyId>,
    /// The revision of the proxy's definition. For a plain subscriber, the channel's id, which
    /// reveals a recreated channel. 0 if not reported.
    pub revision: u64,
    /// The sequence of the channel's next event.
    pub next_seq: Seq,
    /// The leader's tenure.
    pub tenure: Tenure,
    /// Whether the channel is best-effort, so that a leader's events are lost with it, without
    /// notice.
    pub best_effort: bool,
}

/// The progress of a durable proxy, sent ahead of its deliveries. Also sent to a plain
/// subscriber whose filter has skipped many events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// The consumer's handle.
    pub consumer: u32,
    /// Every sequence below this one is settled.
    pub settled_below: Seq,
    /// The number of unsettled events.
    pub pending: u64,
    /// The cluster's current time.
    pub now: Timestamp,
    /// The lease of the deliveries, in milliseconds.
    pub ack_wait_ms: u64,
    /// For bridges: the bytes of events that the type filter kept from being sent.
    pub spared_bytes: u64,
}

/// Completes a `Pull`, after all its deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullDone {
    /// The id of the request.
    pub request: u32,
    /// The consumer's handle.
    pub consumer: u32,
    /// The number of events delivered.
    pub delivered: u32,
}

/// The answer to a batch of verdicts: it was committed, unless `refused` is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettleConfirmed {
    /// The id of the batch.
    pub batch: u64,
    /// The proxy that the batch named.
    pub proxy: ProxyId,
    /// The number of events that the batch settled.
    pub settled: u64,
    /// Sequences that were already settled, with their outcome if it is still known. Also those
    /// that the batch would have terminated, but that another consumer now holds.
    pub already: Vec<(SeqRange, Option<Outcome>)>,
    /// The reason why the whole batch was refused, if it was.
    pub refused: Option<Rejection>,
}

/// A consumer has ended; no deliveries for it follow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closed {
    /// The consumer's handle.
    pub consumer: u32,
    /// The reason, or `None` if the client detached the consumer.
    pub reason: Option<Rejection>,
}

/// Reports events that a plain subscriber missed because they are no longer retained.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The consumer's handle.
    pub consumer: u32,
    /// The missed sequences.
    pub missed: SeqRange,
}

/// Tells a plain subscriber that its filter failed on some events. Sent at most four times a
/// second.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilterFailed {
    /// The consumer's handle.
    pub consumer: u32,
    /// The totals since the consumer attached on this connection.
    pub errors: FilterErrors,
}

/// Says that a consumer's durable proxy was moved to another position, which gave it a new id.
/// Precedes every `Attached` for such a proxy, and the `Closed` that the move causes, after which
/// the client attaches again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    /// The consumer's handle.
    pub consumer: u32,
    /// The id with which the proxy was created. A deleted and recreated proxy has another.
    pub first_id: ProxyId,
}

/// Announces that the server is closing the connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goodbye {
    /// The reason. If it is retryable, the client should reconnect.
    pub reason: Rejection,
}

/// The answer to `Ping`, or a heartbeat from a server that is slow to read events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pong {
    /// The ping's nonce, 0 for a heartbeat, or `u64::MAX` while a frame of the client is arriving.
    pub nonce: u64,
}

impl Pong {
    /// Says that more of the client's frame has arrived.
    #[doc(hidden)]
    pub const RECEIVING: Pong = Pong { nonce: u64::MAX };
}
