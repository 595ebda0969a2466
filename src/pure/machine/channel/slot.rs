//! A slot, the metadata of one retained event, and tallies of events.

use serde::{Deserialize, Serialize};

use crate::types::{EventQos, LaneQos, OrderKey, PayloadKey, Timestamp, TypeId, TypeRef, limits};

/// What the machine knows of one retained event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    pub index: u64,
    pub position: u32,
    /// Size of the event in bytes, header and body. It is 0 only for an erased event.
    pub size: u32,
    /// When it was accepted.
    pub accepted: Timestamp,
    pub mark: DeliveryAttributes,
    /// The number of its type in its channel.
    pub kind: TypeId,
    /// What it is ordered by.
    pub order_key: OrderKey,
    /// Durable proxies that have not settled it.
    pub waiting: u32,
}

/// An event's priority and times, with its lane's defaults applied. Fixed on acceptance, unless it is
/// started early; all zero for most events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryAttributes {
    /// Greater is more urgent.
    pub priority: i16,
    /// Not to be delivered before; 0: at once. Dead letters and replays have no start time, and
    /// keep `Slot::since_first` here, which as a time is long past.
    pub start: Timestamp,
    /// The earlier of its stop time and its timeout; 0: never.
    pub stop: Timestamp,
    /// The event is a replayed dead letter: it may have been delivered before, and its payload is
    /// older than those of the events before it.
    pub again: bool,
}

impl DeliveryAttributes {
    /// The attributes of an event that is accepted `now`, and starts at `earliest` or later. `supply` has the
    /// defaults. Its timeout counts from the start, unless it `includes_delay` as an event's own does.
    pub fn new(
        asks: EventQos,
        supply: &LaneQos,
        (now, earliest): (Timestamp, Timestamp),
        includes_delay: bool,
    ) -> DeliveryAttributes {
        let moment = |ms: u64| (ms > 0).then(|| Timestamp(0).plus_millis(ms));
        let start = moment(asks.start_ms).unwrap_or_default().max(earliest);
        let (from, timeout_ms) = match asks.timeout_ms {
            0 if includes_delay => (now, supply.timeout_ms),
            0 => (now.max(start), supply.timeout_ms),
            own => (now, own.into()),
        };
        let timeout = (timeout_ms > 0).then(|| from.plus_millis(timeout_ms));
        DeliveryAttributes {
            priority: if asks.priority == 0 { supply.priority } else { asks.priority },
            start,
            stop: moment(asks.stop_ms).into_iter().chain(timeout).min().unwrap_or_default(),
            again: false,
        }
    }
}

/// An event on its way into a channel.
#[derive(Debug, Clone, Copy)]
pub struct Arrival<'a> {
    /// Bytes, header and body.
    pub size: u32,
    pub mark: DeliveryAttributes,
    pub kind: TypeRef<'a>,
    pub order_key: OrderKey,
}

/// Limits on pending events, which apply while a proxy waits; 0 events: no limit.
#[derive(Debug, Clone, Copy)]
pub struct QueueLimit {
    pub bytes: u64,
    pub events: u64,
    pub types: TypeLimit,
    /// Whether the limits also apply to the events that wait for a first proxy.
    pub holds_unclaimed: bool,
}

/// What a new type does at the limit on types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TypeLimit {
    Ignored,
    /// It trims the history, if that frees a type.
    Trims,
    Refuses,
}

/// The limit that an event exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExceededLimit {
    Room,
    /// The number of distinct types.
    Types,
    /// `max_subjects`.
    Subjects,
    /// `keep_last_bytes`.
    KeptBytes,
}

impl QueueLimit {
    /// Refuses nothing.
    pub const NONE: QueueLimit = QueueLimit {
        bytes: u64::MAX,
        events: 0,
        types: TypeLimit::Ignored,
        holds_unclaimed: false,
    };

    pub fn is_full(self, pending: Tally, size: u32) -> bool {
        pending.bytes.saturating_add(u64::from(size)) > self.bytes
            || (self.events > 0 && pending.events >= self.events)
    }
}

impl Slot {
    /// Whether its stop time or its timeout has passed.
    pub(super) fn has_stopped(&self, now: Timestamp) -> bool {
        self.mark.stop > Timestamp(0) && self.mark.stop <= now
    }

    /// This event as an arrival in another channel, with new attributes.
    pub(crate) fn arrival<'a>(&self, mark: DeliveryAttributes, kind: TypeRef<'a>) -> Arrival<'a> {
        Arrival { size: self.size, mark, kind, order_key: self.order_key }
    }

    /// For a replay, how far its sequence is above that of the event as it was published; 0 if that
    /// is unknown. A dead letter has the value of the event that it was made of.
    pub(super) fn since_first(&self) -> u64 {
        self.mark.start.0
    }

    /// Whether it is the copy that the replay of a dead letter has appended, and so no part of the history. An event
    /// in a `dead_letter_channel` is not: it has `again` too, but no original in its channel.
    pub fn is_replay(&self) -> bool {
        self.mark.again && self.since_first() > 0
    }

    /// Whether it has or had to wait for its start time.
    pub(crate) fn is_delayed(&self) -> bool {
        self.mark.start > self.accepted
    }

    /// Whether it has yet to start, or has only just started. A plain subscriber that resumes is owed it then.
    pub(crate) fn starts_lately(&self, now: Timestamp) -> bool {
        self.is_delayed() && self.mark.start.plus_millis(limits::RESUME_STARTS_MS) > now
    }

    /// Whether the event was erased. It then has no payload, and every reader passes it.
    pub fn is_erased(&self) -> bool {
        self.size == 0
    }

    /// Where the event's bytes are found.
    pub fn key(&self) -> PayloadKey {
        PayloadKey { index: self.index, position: self.position }
    }
}

/// A number of events and their bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    pub events: u64,
    pub bytes: u64,
}

impl Tally {
    pub(crate) fn plus(self, other: Tally) -> Tally {
        let events = self.events.saturating_add(other.events);
        Tally { events, bytes: self.bytes.saturating_add(other.bytes) }
    }

    /// The greater of each figure.
    pub(crate) fn max(self, other: Tally) -> Tally {
        Tally { events: self.events.max(other.events), bytes: self.bytes.max(other.bytes) }
    }

    pub(crate) fn minus(self, other: Tally) -> Tally {
        let events = self.events.saturating_sub(other.events);
        Tally { events, bytes: self.bytes.saturating_sub(other.bytes) }
    }

    pub fn add(&mut self, size: u32) {
        self.events += 1;
        self.bytes += u64::from(size);
    }

    pub fn remove(&mut self, size: u32) {
        self.events = self.events.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(u64::from(size));
    }
}
