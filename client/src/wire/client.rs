//! The messages that a client sends on a data connection.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::block::EventsBlock;
use super::codec::{Payload, WireError, messages, put_head, take_head};
use super::failures::SettleReported;
use super::leases::{Claim, Hangup, PullLeased, PullNamed, SettleAndPull, TouchDelivery};
use super::notices::WatchMembers;
use super::transact::{Transact, TransactIf};
use crate::types::{
    Code, LaneId, Lease, Name, Opener, ProxyId, Qos, Rejection, Seq, SeqRanges, Start,
    Subscription, limits,
};

messages! {
    /// A message from client to server.
    ClientMessage {
        0x10 OpenLane head,
        0x11 Publish tail,
        0x12 Skip head,
        0x13 Serve head,
        0x14 Polled head,
        0x18 Attach head,
        0x19 Credit head,
        0x1c Detach head,
        0x1f Ping head,
        0x20 Claim head,
        0x23 Hangup head,
        0x24 WatchMembers head,
        0x25 PullNamed head (0x1a Pull, 0x21 PullLeased),
        0x26 SettleReported head (0x1b Settle, 0x1d SettleDelivery, 0x22 TouchDelivery),
        0x27 Transact tail,
        0x28 SettleAndPull head,
        0x15 CloseLane head,
        0x29 TransactIf tail,
    }
}

/// Opens a lane on a channel. Answered by `LaneOpened` or `Failed`. A request that arrives after a
/// later one of the same client, on any connection, is refused and fences no publisher.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenLane {
    /// The request id, chosen by the client and repeated in the answer.
    pub request: u32,
    /// The channel to publish to.
    pub channel: Name,
    /// The lane to open.
    pub target: LaneTarget,
    /// The client's id and attempt number.
    pub opener: Opener,
    /// The supplier admin that a new lane joins, and that an existing lane must belong to.
    pub admin: Option<Name>,
}

/// Which lane to open.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LaneTarget {
    /// A new, unnamed lane.
    Fresh,
    /// The channel's lane of this name, created if necessary.
    Named(Name),
    /// An existing lane. Refused with `unknown_lane` if it has expired.
    Existing(LaneId),
    /// A lane that this client had open on an earlier connection. If another client has opened it
    /// since, that client keeps it and the request is refused with `lane_fenced`.
    Reopened(LaneId),
}

/// Publishes consecutive events of one lane. Answered by `PublishAck`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publish {
    /// The lane to publish on.
    pub lane: LaneId,
    /// The lane's epoch, from `LaneOpened`.
    pub epoch: u32,
    /// Lane sequence of the first event; lane sequences count from 1.
    pub first_sequence: u64,
    /// How many events follow, at most [`limits::FRAME_EVENTS_MAX`].
    pub count: u32,
    /// The unvalidated events, which follow the head as raw bytes. See [`EventsBlock::check`].
    #[serde(skip)]
    pub events: Bytes,
}

/// Lets the cluster forget a lane whose publishes are all answered, unless it has a name or settings.
/// Answered by `Done` or `Failed`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CloseLane {
    /// The request id.
    pub request: u32,
    /// The lane.
    pub lane: LaneId,
    /// The lane's epoch.
    pub epoch: u32,
}

impl CloseLane {
    /// The request to close `lane`, which this connection has opened in `epoch`.
    pub fn new(request: u32, lane: LaneId, epoch: u32) -> CloseLane {
        CloseLane { request, lane, epoch }
    }
}

/// Skips lane sequences that will not be published. Answered by `Done` or `Failed`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    /// The request id.
    pub request: u32,
    /// The lane.
    pub lane: LaneId,
    /// The lane's epoch.
    pub epoch: u32,
    /// The last sequence to skip.
    pub through: u64,
}

/// Asks the server to poll an open lane. Answered only when polling ends, by `Failed`: for example,
/// because the lane was removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Serve {
    /// The request id.
    pub request: u32,
    /// The lane to poll.
    pub lane: LaneId,
    /// The lane's epoch.
    pub epoch: u32,
}

/// Completes a `Poll`, after all its events have been published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Polled {
    /// The polled lane.
    pub lane: LaneId,
    /// The lane's epoch.
    pub epoch: u32,
    /// The number of the poll.
    pub poll: u32,
    /// The number of events published for the poll; may be 0.
    pub count: u32,
}

/// Attaches a consumer. Answered by `Attached` or `Failed`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attach {
    /// The request id.
    pub request: u32,
    /// The client's handle for this consumer, unique on the connection.
    pub consumer: u32,
    /// The channel to consume from.
    pub channel: Name,
    /// The durable proxy or plain subscriber to attach to.
    pub target: AttachTarget,
    /// Push or pull.
    pub mode: FlowMode,
    /// The client's id across all its connections, chosen at random when it starts.
    pub client: u64,
}

/// What a consumer attaches to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttachTarget {
    /// A plain subscriber in the leader's memory, whose deliveries are not settled.
    Volatile {
        /// The start position.
        start: Start,
        /// The last sequence received before a reconnection. It overrides `start`.
        resume_after: Option<Seq>,
        /// The event types to deliver. Empty means all.
        types: Subscription,
    },
    /// A durable proxy, created if necessary. Its clients compete for its events.
    Durable {
        /// The proxy's name.
        name: Name,
        /// The start position of a new proxy.
        start: Start,
        /// The consumer admin that a new proxy joins, and that an existing proxy must belong to.
        admin: Option<Name>,
        /// The QoS properties of a new proxy. An existing proxy must already have these values.
        qos: Qos,
        /// The event types of a new proxy, which an existing proxy must have too. Empty means all
        /// types for a new proxy, and any for an existing one.
        types: Subscription,
    },
}

/// The flow control of a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FlowMode {
    /// The server sends while the consumer has credit. It starts with these amounts, and only
    /// `Credit` adds to them.
    Push { credit_events: u32, credit_bytes: u64 },
    /// The server sends only in response to `Pull`.
    Pull,
}

/// Adds credit to a push consumer. The total is capped at [`limits::CREDIT_EVENTS_MAX`] and
/// [`limits::CREDIT_BYTES_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credit {
    /// The consumer's handle.
    pub consumer: u32,
    /// The credit to add, in events.
    pub events: u32,
    /// The credit to add, in bytes.
    pub bytes: u64,
}

/// Asks for events. Answered by any number of `Deliver`, then `PullDone`; or by `Failed`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pull {
    /// The request id.
    pub request: u32,
    /// The consumer's handle.
    pub consumer: u32,
    /// The most events to deliver.
    pub events_max: u32,
    /// The most bytes to deliver. The first event is delivered even if it is larger.
    pub bytes_max: u64,
    /// How long to wait for a first event, in milliseconds.
    pub wait_ms: u64,
}

/// A batch of verdicts for one proxy, accepted on any connection. Answered by `SettleConfirmed`
/// once committed; the client resends it until then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settle {
    /// The batch id, chosen by the client and repeated in the answer.
    pub batch: u64,
    /// The proxy that made the deliveries.
    pub proxy: ProxyId,
    /// The fencing token of the deliveries if the proxy is exclusive, otherwise 0. A batch with an
    /// outdated token is refused with `fenced`.
    pub fencing: u64,
    /// Events that were processed.
    #[serde(with = "super::ranges")]
    pub acks: SeqRanges,
    /// Events to redeliver.
    pub nacks: Vec<Nack>,
    /// Events to move to the dead-letter channel.
    pub terms: Vec<Terminate>,
    /// Events whose leases restart. Touches are not confirmed.
    #[serde(with = "super::ranges")]
    pub touches: SeqRanges,
}

/// A verdict on one delivery, from the holder of its token. Refused with `lease_ended` if the event
/// has been redelivered since or, for a nack or touch, is no longer in flight. Always answered by
/// `SettleConfirmed`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettleDelivery {
    /// The delivery that the verdict is about.
    pub lease: Lease,
    /// The verdict, which names one event.
    pub settle: Settle,
}

/// Events to redeliver after a delay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nack {
    /// The events' channel sequences.
    #[serde(with = "super::ranges")]
    pub sequences: SeqRanges,
    /// The delay in milliseconds, at most [`limits::NACK_DELAY_MS_MAX`], or [`Nack::RELEASE`].
    pub delay_ms: u64,
}

impl Nack {
    /// A special `delay_ms` for events that were never processed: they are redelivered at once, and
    /// no failed attempt is counted.
    pub const RELEASE: u64 = u64::MAX;
    /// A special `delay_ms`: the proxy's delays, or without any, one that doubles from a second to a
    /// minute.
    #[doc(hidden)]
    pub const BACK_OFF: u64 = u64::MAX - 1;
    /// The shortest `delay_ms`, which declines the proxy's pause. No later event passes meanwhile.
    #[doc(hidden)]
    pub const AT_ONCE: u64 = 1;
    /// Added to a `delay_ms`, so that no failed attempt is counted.
    const SNOOZE: u64 = 1 << 62;
    /// Added to a sequence, to release the events and to get none after that sequence.
    const END: u64 = 1 << 63;
    /// The greatest such sequence.
    const LAST_MAX: u64 = (1 << 62) - 1;

    /// The `delay_ms` of a failed attempt. A longer delay is refused, because to cut it would run the job too early.
    pub(crate) fn checked_ms(delay: Duration) -> Result<u64, Rejection> {
        let delay_ms = u64::try_from(delay.as_millis()).ok();
        delay_ms.filter(|ms| *ms <= limits::NACK_DELAY_MS_MAX).ok_or_else(|| {
            Rejection::new(Code::BadRequest, "a pause can last at most seven days")
                .hint("publish a job with a delay instead")
        })
    }

    /// The `delay_ms` of a snooze, from that of [`Nack::checked_ms`].
    pub(crate) fn snooze(delay_ms: u64) -> u64 {
        Nack::SNOOZE + delay_ms
    }

    /// The `delay_ms` of a release by a consumer that takes no event after `last`.
    pub(crate) fn end_after(last: u64) -> u64 {
        Nack::END + last.min(Nack::LAST_MAX)
    }

    /// The last event that the consumer takes, if this is such a release.
    #[doc(hidden)]
    pub fn last_taken(&self) -> Option<u64> {
        self.delay_ms.checked_sub(Nack::END).filter(|last| *last <= Nack::LAST_MAX)
    }

    /// The delay in milliseconds, if this is a snooze.
    #[doc(hidden)]
    pub fn snooze_ms(&self) -> Option<u64> {
        self.delay_ms.checked_sub(Nack::SNOOZE).filter(|ms| *ms <= limits::NACK_DELAY_MS_MAX)
    }
}

/// Events to move to the dead-letter channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terminate {
    /// The events' channel sequences.
    #[serde(with = "super::ranges")]
    pub sequences: SeqRanges,
    /// The reason, which is stored with each dead letter.
    pub reason: String,
}

/// Detaches a consumer. Answered by `Closed` after its last delivery. The unsettled deliveries of a
/// durable push consumer go to other consumers at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detach {
    /// The consumer's handle.
    pub consumer: u32,
}

/// A liveness check. Answered by `Pong`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ping {
    /// A number that the answer repeats.
    pub nonce: u64,
}

impl Publish {
    /// Creates the message that publishes `block`.
    pub fn new(lane: LaneId, epoch: u32, first_sequence: u64, block: EventsBlock) -> Publish {
        let (count, events) = (block.count(), block.into_bytes());
        Publish { lane, epoch, first_sequence, count, events }
    }
}

impl Payload for Publish {
    const KIND: u8 = 0x11;

    fn encode_body(&self) -> Vec<Bytes> {
        vec![Bytes::from(put_head(Vec::new(), self)), self.events.clone()]
    }

    fn decode_body(body: Bytes) -> Result<Publish, WireError> {
        let (head, used) = take_head::<Publish>(Self::KIND, &body)?;
        let (found, max) = (head.count as usize, limits::FRAME_EVENTS_MAX);
        if found > max {
            return Err(WireError::TooMany { kind: Self::KIND, what: "events", found, max });
        }
        Ok(Publish { events: body.slice(used..), ..head })
    }
}
