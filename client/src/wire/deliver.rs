//! The `Deliver` message: the heads of all its deliveries, then their events in the same order.

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::codec::{Payload, WireError, put_head, take_head};
use crate::types::{EventBytes, LaneId, Name, Seq, Tenure, Timestamp, limits};

/// Events up to this size are copied together; larger ones are shared.
const COPY_BYTES_MAX: usize = 1 << 10;

/// Events for one consumer, in delivery order.
#[derive(Debug, Clone, PartialEq)]
pub struct Deliver {
    /// The consumer's handle.
    pub consumer: u32,
    /// The tenure of the delivering leader.
    pub tenure: Tenure,
    /// The deliveries: at most [`limits::FRAME_EVENTS_MAX`].
    pub events: Vec<Delivery>,
}

/// An event delivered to a consumer, with its position and delivery metadata.
#[derive(Debug, Clone, PartialEq)]
pub struct Delivery {
    /// The event's sequence in the channel, by which it is settled.
    pub seq: Seq,
    /// The tenure of the leader that made the delivery.
    pub tenure: Tenure,
    /// The lane that the event was published on.
    pub lane: LaneId,
    /// The event's sequence on that lane.
    pub sequence: u64,
    /// The delivery attempt, from 1. Attempts under an earlier leader may not be counted.
    pub delivery: u32,
    /// Whether the event may have been delivered before, by this leader or an earlier one.
    pub maybe_redelivered: bool,
    /// The fencing token of an exclusive proxy, otherwise 0. It increases with each new holder, so
    /// an external store can use it to refuse the writes of a former holder.
    pub fencing: u64,
    /// When the channel accepted the event.
    pub accepted: Timestamp,
    /// The event's origin, if this is a dead-letter channel.
    pub dead_letter: Option<Box<DeadLetter>>,
    /// The durable proxy has settled, and committed, every sequence below this one. Taken from the
    /// latest [`Backlog`]; 0 if there was none.
    ///
    /// [`Backlog`]: super::Backlog
    pub settled_below: Seq,
    /// The number of events that the proxy had not settled, including this one; 0 if not reported.
    pub pending: u64,
    /// The cluster's time when the event was sent, comparable with `accepted`; 0 if not reported.
    pub now: Timestamp,
    /// The encoded event.
    pub event: EventBytes,
}

/// The origin of an event in a dead-letter channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeadLetter {
    /// The channel that the event was published to.
    pub channel: Name,
    /// The proxy whose deliveries of the event failed.
    pub proxy: Name,
    /// The event's sequence in that channel.
    pub seq: Seq,
    /// The number of delivery attempts.
    pub attempts: u32,
    /// Why the event was dead-lettered.
    pub reason: String,
}

#[derive(Serialize, Deserialize)]
struct DeliverHead {
    consumer: u32,
    tenure: Tenure,
    count: u32,
}

/// A [`Delivery`] as encoded: the event is replaced by its length.
#[derive(Serialize, Deserialize)]
struct DeliveryHead<D> {
    seq: Seq,
    lane: LaneId,
    sequence: u64,
    delivery: u32,
    maybe_redelivered: bool,
    fencing: u64,
    accepted: Timestamp,
    dead_letter: Option<D>,
    event_bytes: u32,
}

impl Delivery {
    fn head(&self) -> DeliveryHead<&DeadLetter> {
        DeliveryHead {
            seq: self.seq,
            lane: self.lane,
            sequence: self.sequence,
            delivery: self.delivery,
            maybe_redelivered: self.maybe_redelivered,
            fencing: self.fencing,
            accepted: self.accepted,
            dead_letter: self.dead_letter.as_deref(),
            event_bytes: self.event.len() as u32,
        }
    }
}

impl DeliveryHead<Box<DeadLetter>> {
    fn with(self, tenure: Tenure, event: EventBytes) -> Delivery {
        Delivery {
            seq: self.seq,
            tenure,
            lane: self.lane,
            sequence: self.sequence,
            delivery: self.delivery,
            maybe_redelivered: self.maybe_redelivered,
            fencing: self.fencing,
            accepted: self.accepted,
            dead_letter: self.dead_letter,
            settled_below: 0,
            now: Timestamp(0),
            pending: 0,
            event,
        }
    }
}

impl Payload for Deliver {
    const KIND: u8 = 0x49;

    fn encode_body(&self) -> Vec<Bytes> {
        let (consumer, tenure) = (self.consumer, self.tenure);
        let count = self.events.len() as u32;
        let small = self.events.iter().map(|d| 48 + d.event.len().min(COPY_BYTES_MAX)).sum();
        let mut heads =
            put_head(Vec::with_capacity(small), &DeliverHead { consumer, tenure, count });
        for delivery in &self.events {
            heads = put_head(heads, &delivery.head());
        }
        gather(heads, self.events.iter().map(|delivery| delivery.event.as_bytes()))
    }

    fn decode_body(body: Bytes) -> Result<Deliver, WireError> {
        let kind = Self::KIND;
        let (head, mut at) = take_head::<DeliverHead>(kind, &body)?;
        let (found, max) = (head.count as usize, limits::FRAME_EVENTS_MAX);
        if found > max {
            return Err(WireError::TooMany { kind, what: "events", found, max });
        }
        let mut heads = Vec::with_capacity(found.min(body.len()));
        for _ in 0..found {
            let rest = body.get(at..).unwrap_or_default();
            let (delivery, used) = take_head::<DeliveryHead<Box<DeadLetter>>>(kind, rest)?;
            heads.push(delivery);
            at += used;
        }
        let events = attach_events(head.tenure, heads, body.slice(at..))?;
        Ok(Deliver { consumer: head.consumer, tenure: head.tenure, events })
    }
}

/// Appends the events to `bytes`, copying small ones and sharing large ones.
fn gather<'a>(bytes: Vec<u8>, events: impl Iterator<Item = &'a Bytes>) -> Vec<Bytes> {
    let mut parts = Vec::new();
    let mut gathered = BytesMut::from(Bytes::from(bytes));
    for event in events {
        if event.len() <= COPY_BYTES_MAX {
            gathered.extend_from_slice(event);
        } else {
            parts.push(gathered.split().freeze());
            parts.push(event.clone());
        }
    }
    if !gathered.is_empty() {
        parts.push(gathered.freeze());
    }
    parts
}

/// Splits the tail into the events that the heads announce. It must hold exactly those.
fn attach_events(
    tenure: Tenure,
    heads: Vec<DeliveryHead<Box<DeadLetter>>>,
    mut tail: Bytes,
) -> Result<Vec<Delivery>, WireError> {
    let mut events = Vec::with_capacity(heads.len());
    for (position, head) in heads.into_iter().enumerate() {
        let len = head.event_bytes as usize;
        if len > tail.len() {
            return Err(WireError::Block { position });
        }
        let event = EventBytes::check(tail.split_to(len), limits::EVENT_BYTES_CEILING)
            .map_err(|error| WireError::Event { position, error })?;
        events.push(head.with(tenure, event));
    }
    match tail.len() {
        0 => Ok(events),
        bytes => Err(WireError::Trailing { kind: Deliver::KIND, bytes }),
    }
}
